//! Handles channel commands such as pause, resume, skip and rewind. Any node accepts a command, and forwards
//! it to the node that serves the direction's target, which carries it out.

use std::sync::PoisonError;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use weft_actors::direction::message::Command;
use weft_actors::direction_report::status::Phase;
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::CallError;
use weft_actors::site::Group;
use weft_core::apply::hold::release::WayOut;
use weft_core::cluster::site::SiteCommand;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopKind;
use weft_core::transport::channel::repeat_doubt::RepeatDecision;

use crate::admin::{ChannelCommand, ChannelVerb, CommandError};
use crate::node::neighbours::reports::PeerReports;
use crate::node::rpc::{NodeRequest, RequestKind, Rpc, RpcError};
use crate::node::runtime::CurrentRuntime;

/// How often a command may be forwarded: first to the target's site, and then to its serving node.
const HOPS_MAX: u8 = 3;
/// How long a decision of the site may take to reach this node.
const AGREED_WITHIN: Duration = Duration::from_secs(5);
/// How long another node's status may take to reach this node.
const TOLD_WITHIN: Duration = Duration::from_secs(3);
/// How long a stopped direction may take to show that the cause is gone. A call between nodes ends after 5 s.
const CONTINUES_WITHIN: Duration = Duration::from_millis(3_500);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Carries out channel commands, or forwards them.
pub struct Orders {
    pub site: String,
    pub current: CurrentRuntime,
    pub group: Group,
    pub rpc: Rpc,
    /// The latest status reports of the other nodes.
    pub heard: PeerReports,
}

/// A command on its way to the node that carries it out.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForwardedCommand {
    command: ChannelCommand,
    hops: u8,
    /// The operator gave the SCN. Otherwise it is the one that the direction was stopped at.
    #[serde(default)]
    is_scn_named: bool,
}

impl NodeRequest for ForwardedCommand {
    const KIND: RequestKind = RequestKind::Orders;
    type Answer = Result<(), CommandError>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(CommandError::Conflict(refusal)))
    }
}

impl Orders {
    /// Carries out an operator's command, on whichever node serves its target.
    ///
    /// # Errors
    /// The command is refused.
    pub async fn take(&self, command: ChannelCommand) -> Result<(), CommandError> {
        let to = self.target(&command)?;
        let is_scn_named = command.scn.is_some();
        let scn = match (command.scn, command.verb) {
            (_, ChannelVerb::Pause | ChannelVerb::PassHeld | ChannelVerb::SkipHeld) => None,
            (Some(scn), _) => Some(scn),
            (None, verb) => self.settle(&command.channel, &to, verb).await?,
        };
        let command = ChannelCommand { to: Some(to), scn, ..command };
        self.route(ForwardedCommand { command, hops: 0, is_scn_named }).await
    }

    /// Returns the SCN of the change at which the direction is stopped now. It is determined only once, so
    /// that a command which is delivered twice cannot skip a second change.
    async fn settle(
        &self,
        channel: &str,
        to: &str,
        verb: ChannelVerb,
    ) -> Result<Option<String>, CommandError> {
        let began = Instant::now();
        loop {
            let scn = self.stopped_at(channel, to);
            if scn.is_some() || verb != ChannelVerb::Skip {
                return Ok(scn);
            }
            // The operator may have seen the stop at another node, whose status takes a moment to arrive.
            if began.elapsed() >= TOLD_WITHIN + self.current.broker_delay() {
                return Err(CommandError::Conflict(format!(
                    "channel {channel} to {to} is not stopped at a change, so there is nothing to skip. \
                     Check its state in weft status"
                )));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the SCN at which the direction is stopped, according to the node that serves its target.
    fn stopped_at(&self, channel: &str, to: &str) -> Option<String> {
        let runtime = self.current.get();
        if let Some(worker) =
            runtime.workers.iter().find(|worker| worker.instance == to && worker.is_served())
        {
            let mut stopped = worker.directions.iter().filter(|direction| direction.channel == channel);
            return stopped
                .find_map(|direction| direction.status_cell.get().stopped_at)
                .map(|scn| scn.to_string());
        }
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let living = heard.values().filter(|(_, at)| at.is_recent());
        let mut channels = living.flat_map(|(report, _)| &report.channels);
        channels.find(|one| one.name == channel && one.to == to)?.stopped_at.clone()
    }

    /// Returns the target to which a command applies. If the command names none, that is the target at this
    /// site, or else the channel's only target.
    pub fn target(&self, command: &ChannelCommand) -> Result<String, CommandError> {
        let runtime = self.current.get();
        let deployment = &runtime.neighbours.deployment;
        let named = command.to.as_ref();
        let all = deployment.directions().filter(|(channel, _)| channel.name == command.channel);
        let meant: Vec<&str> = all
            .map(|(_, direction)| direction.to.as_str())
            .filter(|to| named.is_none_or(|named| named == to))
            .collect();
        let here: Vec<&str> =
            meant.iter().copied().filter(|to| deployment.instances[*to].site == self.site).collect();
        match if here.is_empty() { meant.as_slice() } else { here.as_slice() } {
            [] => Err(CommandError::NotFound(format!(
                "there is no channel {}{}. To list the channels and their directions, run weft status",
                command.channel,
                named.map(|to| format!(" with the target {to}")).unwrap_or_default()
            ))),
            [one] => Ok((*one).to_owned()),
            several => Err(CommandError::Conflict(format!(
                "channel {} has several directions. Choose a target with --to: {}",
                command.channel,
                several.join(", ")
            ))),
        }
    }

    /// Carries the command out, or forwards it toward the node that serves its target.
    pub async fn route(&self, forwarded: ForwardedCommand) -> Result<(), CommandError> {
        let ForwardedCommand { command, hops, is_scn_named } = forwarded;
        let to = command.to.clone().unwrap_or_default();
        if let Some(worker) =
            self.current.get().workers.iter().find(|worker| worker.instance == to && worker.is_served())
        {
            return self.carry_out(worker, &command, is_scn_named).await;
        }
        let nobody = |why: &str| {
            Err(CommandError::Conflict(format!(
                "no node serves {to} at the moment: {why}. Repeat the command later"
            )))
        };
        if hops >= HOPS_MAX {
            return nobody("it is moving to another node");
        }
        let Some(next) = self.current.get().neighbours.toward(&to) else {
            return nobody("no node of its site is reachable");
        };
        match self.rpc.ask(&next, &ForwardedCommand { command, hops: hops + 1, is_scn_named }).await {
            Ok(done) => done,
            Err(error @ RpcError::Unreadable { .. }) => Err(CommandError::Conflict(error.to_string())),
            Err(RpcError::Call(CallError::Unheard(cause))) => {
                nobody(&format!("node {} is unreachable ({cause})", next.name))
            }
            Err(RpcError::Call(CallError::Unanswered(error))) => Err(CommandError::Conflict(format!(
                "node {} did not confirm the command ({error}), but it may have been carried out. Check \
                 weft status before you repeat it",
                next.name
            ))),
        }
    }

    async fn carry_out(
        &self,
        worker: &InstanceWorker,
        command: &ChannelCommand,
        is_scn_named: bool,
    ) -> Result<(), CommandError> {
        let refused = |why: &dyn std::fmt::Display| CommandError::Conflict(why.to_string());
        let scn = command.scn.as_ref().map(|text| text.parse::<Scn>()).transpose();
        let scn = scn.map_err(|error| refused(&error))?;
        let meant = worker.directions.iter().filter(|direction| direction.channel == command.channel);
        let required = |what: &str| scn.ok_or_else(|| refused(&format!("the command lacks the SCN {what}")));
        let verb = match command.verb {
            ChannelVerb::Pause => Command::Pause,
            ChannelVerb::Resume => Command::Resume(scn),
            ChannelVerb::Skip => Command::Skip(required("of the change to skip")?),
            ChannelVerb::SkipStatements => Command::SkipStatements(required("up to which to skip")?),
            ChannelVerb::Rewind => Command::Rewind(required("to rewind to")?),
            ChannelVerb::MayRewind => Command::MayRewind(required("to rewind to")?),
            ChannelVerb::RunUntil => Command::RunUntil(required("at which to pause")?),
            ChannelVerb::PassHeld => Command::WayOut(command.held.unwrap_or_default(), WayOut::Pass),
            ChannelVerb::SkipHeld => Command::WayOut(command.held.unwrap_or_default(), WayOut::Skip),
        };
        for direction in meant {
            let was_paused = self.group.state().borrow().paused.contains(&direction.name());
            let stop_kind = direction.status_cell.get().stop_kind;
            let was_at_statement = stop_kind == Some(StopKind::Ddl);
            // A plain resume must never count increments twice.
            let verb = match verb {
                Command::Resume(Some(scn)) if is_scn_named && stop_kind == Some(StopKind::InDoubt) => {
                    Command::Decide(scn, RepeatDecision::Apply)
                }
                verb => verb,
            };
            if matches!(command.verb, ChannelVerb::Pause | ChannelVerb::Resume | ChannelVerb::RunUntil) {
                self.agree(direction, command.verb != ChannelVerb::Resume).await?;
            }
            direction.command(verb).await.map_err(CommandError::Conflict)?;
            if matches!(verb, Command::Resume(_)) && !was_paused && !was_at_statement {
                require_running(direction).await?;
            }
        }
        Ok(())
    }

    /// Stores the pause or resumption in the site's shared state, so that it still applies when another node
    /// takes over.
    async fn agree(&self, direction: &RunningDirection, pause: bool) -> Result<(), CommandError> {
        let name = direction.name();
        let order = if pause { SiteCommand::Pause } else { SiteCommand::Resume };
        let failed = |error: &dyn std::fmt::Display| CommandError::Conflict(error.to_string());
        self.group.propose(order(name.clone())).await.map_err(|error| failed(&error))?;
        let mut state = self.group.state();
        let known = state.wait_for(|state| state.paused.contains(&name) == pause);
        match timeout(AGREED_WITHIN, known).await {
            Ok(Ok(state)) => {
                direction.heed(&state);
                Ok(())
            }
            _ => Err(failed(&format!(
                "site {} accepted the command, but the node that serves {} has not received the \
                 confirmation. Check the channel's state in weft status",
                self.site, direction.to
            ))),
        }
    }
}

/// Resuming a direction that is not paused only makes it try again at once, which does nothing while the cause remains.
async fn require_running(direction: &RunningDirection) -> Result<(), CommandError> {
    let until = Instant::now() + CONTINUES_WITHIN;
    loop {
        let status = direction.status_cell.get();
        if status.phase != Phase::Stopped {
            return Ok(());
        } else if Instant::now() >= until {
            let RunningDirection { channel, to, .. } = direction;
            return Err(CommandError::Conflict(format!(
                "channel {channel} to {to} was not paused, and is still stopped: {}",
                status.reason.map(|reason| reason.to_string()).unwrap_or_default()
            )));
        }
        sleep(LOOK_EVERY).await;
    }
}

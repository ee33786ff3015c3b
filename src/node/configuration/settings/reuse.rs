//! Lets a channel with `start = "copy"` take the name of a removed channel.
//!
//! The instances store a channel's positions and copies under its name. The new channel would resume at the old positions and
//! skip its copy, so those rows are deleted before any site agrees on the configuration.
//!
//! The start position at the source is deleted last. It is the evidence by which a used name is refused, so an attempt that
//! fails halfway leaves the name protected, and can be repeated.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use weft_core::cluster::site::{Member, SiteCommand};
use weft_core::common::instance::DirectionName;
use weft_mysql::conn::Conn;
use weft_mysql::connect::{SessionRole, cause, connect};
use weft_mysql::removed_channel::{clear_source, clear_target};
use weft_mysql::servers::Servers;

use super::ClusterSettings;
use crate::admin::CommandError;
use crate::check;
use crate::config::{Deployment, Instance, ServerAccess};
use crate::node::rpc::{NodeRequest, RequestKind};

/// A node gives a request up before its caller does, so that no delete happens after the new channel has started.
const WORK_MAX: Duration = Duration::from_millis(3500);

/// What a node of an instance's site is asked about removed channels.
#[derive(Serialize, Deserialize)]
pub enum RemovedChannelRequest {
    /// Which channels have ever started at this source instance.
    Started(String),
    ClearTarget(DirectionName),
    ClearSource(DirectionName),
}

/// The names for [`RemovedChannelRequest::Started`], and none for the other requests.
type ChannelNames = BTreeSet<String>;

impl NodeRequest for RemovedChannelRequest {
    const KIND: RequestKind = RequestKind::RemovedChannels;
    type Answer = Result<ChannelNames, String>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(refusal))
    }
}

impl RemovedChannelRequest {
    fn instance(&self) -> &str {
        match self {
            RemovedChannelRequest::Started(instance) => instance,
            RemovedChannelRequest::ClearTarget(direction) => &direction.to,
            RemovedChannelRequest::ClearSource(direction) => &direction.from,
        }
    }
}

/// The directions that `new` adds to `running`, in channels with `start = "copy"`.
fn added_with_copy(running: &Deployment, new: &Deployment) -> Vec<DirectionName> {
    new.directions()
        .filter(|(channel, direction)| channel.copies && !running.reads(&channel.name, &direction.from))
        .map(|(channel, direction)| DirectionName {
            channel: channel.name.clone(),
            from: direction.from.clone(),
            to: direction.to.clone(),
        })
        .collect()
}

impl ClusterSettings {
    /// The channels that `new` adds with `start = "copy"` under a name that was used before. A source that cannot be asked
    /// contributes none, so the nodes that try the configuration still refuse its used names.
    pub(super) async fn reused_names(&self, new: &Deployment) -> ChannelNames {
        let added = added_with_copy(&self.running(), new);
        let sources: BTreeSet<String> = added.iter().map(|direction| direction.from.clone()).collect();
        let (mut asking, patience) = (Vec::new(), WORK_MAX + self.current.broker_delay());
        for source in &sources {
            asking
                .push(timeout(patience, self.ask_site(new, RemovedChannelRequest::Started(source.clone()))));
        }
        let answers = join_all(asking).await;
        let mut reused = ChannelNames::new();
        for (source, answer) in sources.iter().zip(answers) {
            let Ok(Ok(started)) = answer else { continue };
            let used = added.iter().filter(|one| one.from == *source && started.contains(&one.channel));
            reused.extend(used.map(|one| one.channel.clone()));
        }
        reused
    }

    /// Deletes what the removed channels of these names left at the instances of the new ones.
    ///
    /// # Errors
    /// An instance cannot be reached, or its site still runs the old channel.
    pub(super) async fn clear_removed(
        &self,
        new: &Deployment,
        reused: &ChannelNames,
    ) -> Result<(), CommandError> {
        let mut added = added_with_copy(&self.running(), new);
        added.retain(|direction| reused.contains(&direction.channel));
        let mut requests: Vec<_> = added.iter().cloned().map(RemovedChannelRequest::ClearTarget).collect();
        requests.extend(added.into_iter().map(RemovedChannelRequest::ClearSource));
        for request in requests {
            let instance = request.instance().to_owned();
            if let Err(why) = self.ask_site(new, request).await {
                let names = Vec::from_iter(reused.iter().cloned()).join(", ");
                return Err(CommandError::Conflict(format!(
                    "nothing was applied, because the positions of the removed channel {names} cannot be deleted at \
                     {instance}: {why}. Apply the configuration again when that is fixed, or give the channel a new name"
                )));
            }
        }
        Ok(())
    }

    /// Asks the nodes of the instance's site until one succeeds. They are asked in turn: a slow node must not delete
    /// anything after another one has answered.
    async fn ask_site(
        &self,
        new: &Deployment,
        request: RemovedChannelRequest,
    ) -> Result<ChannelNames, String> {
        let site = new.instances[request.instance()].site.clone();
        let mut last = Err(format!("no node of site {site} is running"));
        if site == self.node.site {
            last = self.carry_out(&request).await;
        }
        for node in self.other_nodes(&site) {
            if last.is_ok() {
                break;
            }
            last = match self.rpc.ask(&node, &request).await {
                Ok(answer) => answer,
                Err(error) => Err(error.to_string()),
            };
        }
        last
    }

    /// The site's nodes other than this one, with those that respond first.
    fn other_nodes(&self, site: &str) -> Vec<Member> {
        let neighbours = self.current.get().neighbours.clone();
        let mut nodes = neighbours.all();
        nodes.retain(|id, _| *id != self.node.id && neighbours.site_of(id).as_deref() == Some(site));
        let mut nodes: Vec<Member> =
            nodes.into_iter().map(|(name, peer)| Member { name, peer, zone: String::new() }).collect();
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        nodes.sort_by_key(|node| heard.get(&node.name).is_none_or(|(_, at)| !at.is_recent()));
        nodes
    }

    fn running(&self) -> Arc<Deployment> {
        self.current.get().neighbours.deployment.clone()
    }

    /// Handles a [`RemovedChannelRequest`] from another node.
    pub async fn answer_about_removed(&self, request: RemovedChannelRequest) -> Result<ChannelNames, String> {
        self.carry_out(&request).await
    }

    async fn carry_out(&self, request: &RemovedChannelRequest) -> Result<ChannelNames, String> {
        let late =
            format!("the database or the site's leader did not respond to node {} in time", self.node.id);
        timeout(WORK_MAX, self.work_on(request)).await.unwrap_or(Err(late))
    }

    async fn work_on(&self, request: &RemovedChannelRequest) -> Result<ChannelNames, String> {
        let (running, name, node) = (self.running(), request.instance(), &self.node.id);
        let Some(instance) = running.instances.get(name) else {
            return Err(format!("the configuration that node {node} runs has no instance {name}"));
        };
        match request {
            RemovedChannelRequest::Started(_) => {
                let started = check::started_channels(&running, instance)
                    .await
                    .map_err(|error| error.problem.to_string())?;
                return started.ok_or_else(|| format!("node {node} cannot read weft.start at {name}"));
            }
            RemovedChannelRequest::ClearTarget(direction) | RemovedChannelRequest::ClearSource(direction)
                if running.reads(&direction.channel, &direction.from) =>
            {
                return Err(format!("node {node} still runs channel {}", direction.channel));
            }
            RemovedChannelRequest::ClearTarget(direction) => {
                // A pause of the removed channel would otherwise apply to the new one.
                self.group
                    .propose(SiteCommand::Resume(direction.clone()))
                    .await
                    .map_err(|error| error.to_string())?;
                let mut conn = connect_primary(instance).await?;
                clear_target(&mut conn, direction).await.map_err(|error| cause(&error))?;
            }
            RemovedChannelRequest::ClearSource(direction) => {
                for database in running.databases_of(instance) {
                    let mut conn = connect_primary(database).await?;
                    clear_source(&mut conn, direction).await.map_err(|error| cause(&error))?;
                }
                tracing::info!(%direction, "deleted the positions of a removed channel, because its name is used again");
            }
        }
        Ok(ChannelNames::new())
    }
}

async fn connect_primary(instance: &Instance) -> Result<Conn, String> {
    let access = instance.servers().map_err(|error| error.problem.to_string())?;
    let servers = Servers::new(&instance.name, access.iter().map(ServerAccess::endpoint).collect());
    if !servers.is_known() {
        servers.find(None).await.map_err(|error| error.to_string())?;
    }
    connect(&servers.primary().endpoint, SessionRole::Control).await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn only_new_directions_of_channels_that_copy_are_cleared() {
        let text = include_str!("../../../../tests/data/two-sites.toml");
        let parse =
            |text: &str| Deployment::parse(Path::new("weft.toml"), text).expect("a valid configuration");
        let without = parse(text.split_once("[channels.").expect("it has a channel").0);
        let (plain, copying) = (parse(text), parse(&format!("{text}\nstart = \"copy\"\n")));
        let sources: Vec<String> =
            added_with_copy(&without, &copying).into_iter().map(|one| one.from).collect();
        assert_eq!(sources, ["sh.main", "bj.main"]);
        assert!(added_with_copy(&without, &plain).is_empty(), "without a copy it would lack rows");
        assert!(added_with_copy(&plain, &copying).is_empty(), "the channel is running");
    }
}

//! Simulates an operator who resynchronizes after a gap, by running `weft copy start` for each channel that
//! asks for it while writes and faults continue. The comparison of tables is not simulated, so only later
//! writes must end up equal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::Rng;
use weft_actors::binlog::gap;
use weft_actors::node::direction::RunningDirection;
use weft_core::common::scn::Scn;

use super::World;
use super::faults::Faults;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::BinlogEvent;
use crate::sim::oracle::{Failure, Violation, gaps};
use crate::sim::row::{self, WITH_UNIQUE};
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// Applications write for so long while the operator is at work, and once more afterwards.
const LOAD_MS: u64 = 4_000;
/// A copy asks a direction so often, and so many times before it begins with the captures again.
const ASK_EVERY_MS: u64 = 1_000;
const REACH_TRIES: u32 = 10;

/// The commands that were given and are not carried out yet, by channel.
#[derive(Default)]
pub(super) struct Operator {
    bridges: BTreeMap<String, GapSkip>,
}

/// The first step of a copy, which moves a channel's directions past a gap.
struct GapSkip {
    /// Those of the channel, as (source, target).
    directions: Vec<(ModelInstanceId, ModelInstanceId)>,
    /// Of those that have not come to their source's tip yet, the last first. Empty: the captures are asked next.
    tips: Vec<Scn>,
    tries: u32,
    /// What the direction that was asked last has answered.
    has_reached: Arc<AtomicBool>,
}

impl World {
    /// Resynchronizes the sites. Call it once they are idle and something has stopped at a gap.
    pub(super) fn resync(&mut self, faults: &mut Faults) -> Result<(), Failure> {
        self.journal.note("an operator comes");
        faults.spare_history();
        self.operator = Some(Operator::default());
        self.has_stale_tables = self.setup.is_one_way();
        self.load_until(now_ms() + LOAD_MS, faults)?;
        self.settle()?;
        self.operator = None;
        self.gap_losses_are_on_record()?;

        // What is written from here on is newer than any version that a site has missed.
        self.pass(self.setup.skew_ms)?;
        self.journal.note("all directions run again");
        let lengths = self.binlog_lengths();
        self.load_until(now_ms() + LOAD_MS, faults)?;
        self.settle()?;
        if self.waits_for_operator() {
            return Err(Failure::new(Violation::StoppedForNothing, "there is a gap again"));
        }
        self.later_writes_are_equal(&lengths)
    }

    /// As a copy does until it has compared them, which here is for ever. Each process has to be told.
    pub(super) fn signal_stale_tables(&self) {
        for direction in self.directions().filter_map(|(from, to)| self.direction(from, to)) {
            direction.copy.stale.set([row::name(WITH_UNIQUE)].into_iter().collect());
        }
    }

    /// One step of each command, and new ones for channels that ask for it.
    pub(super) fn operate(&mut self) {
        let Some(mut operator) = self.operator.take_if(|_| now_ms().is_multiple_of(ASK_EVERY_MS)) else {
            return;
        };
        for (from, to) in self.directions() {
            if self.direction(from, to).is_some_and(|direction| direction.is_at_gap()) {
                operator.bridges.entry(to.channel(from.site)).or_insert_with(|| {
                    let of_channel = self.directions().filter(|one| [(from, to), (to, from)].contains(one));
                    GapSkip {
                        directions: of_channel.collect(),
                        tips: Vec::new(),
                        tries: 0,
                        has_reached: Arc::default(),
                    }
                });
            }
        }
        operator.bridges.retain(|_, bridge| !self.advance(bridge));
        self.operator = Some(operator);
    }

    /// What the operator still has to do, if there is one.
    pub(super) fn left_to_operate(&self) -> Option<String> {
        let ordered = self.operator.as_ref()?.bridges.keys().next();
        let ordered = ordered.map(|channel| format!("the copy of {channel} does not get over the gap"));
        ordered.or_else(|| self.waits_for_operator().then(|| "no channel tells of its gap".to_owned()))
    }

    /// Sometimes kills a node that has just restarted capture after a gap.
    pub(super) fn inject_at_gap_ends(&mut self, faults: &mut Faults) {
        for one in self.sites.iter_mut().flat_map(|site| &mut site.instances) {
            let count = one.instance.server().gap_ends.len();
            if std::mem::replace(&mut one.gap_ends, count) < count
                && let Some(node) = one.serving.node()
                && self.rng.random_bool(0.4)
            {
                saw(Situation::KilledAtGapEnd);
                faults.kill_soon(&self.setup, (one.instance.place.site, node), &mut self.rng);
            }
        }
    }

    /// True: all directions of the channel have come to where their sources were.
    fn advance(&self, bridge: &mut GapSkip) -> bool {
        if std::mem::take(&mut bridge.has_reached).load(Ordering::Relaxed) {
            bridge.tries = 0;
            bridge.tips.pop();
            if bridge.tips.is_empty() {
                return true;
            }
        }
        if bridge.tips.is_empty() || bridge.tries == REACH_TRIES {
            let tips: Option<Vec<Scn>> = bridge.directions.iter().map(|(from, _)| self.tip(*from)).collect();
            (bridge.tips, bridge.tries) = (tips.into_iter().flatten().rev().collect(), 0);
        }
        let Some(&tip) = bridge.tips.last() else { return false };
        let (from, to) = bridge.directions[bridge.directions.len() - bridge.tips.len()];
        bridge.tries += 1;
        let process = self.sites[to.site].serving(to.group).and_then(|(machine, _)| machine.awake());
        if let Some((process, direction)) = process.zip(self.direction(from, to)) {
            let has_reached = bridge.has_reached.clone();
            process.host.handle().spawn(async move {
                has_reached.store(direction.reach(tip).await == Ok(true), Ordering::Relaxed);
            });
        }
        false
    }

    fn tip(&self, place: ModelInstanceId) -> Option<Scn> {
        let (_, worker) = self.sites[place.site].serving(place.group)?;
        gap::tip_after_gap(&worker.captured.as_ref()?.args)
    }

    /// As (source, target).
    fn directions(&self) -> impl Iterator<Item = (ModelInstanceId, ModelInstanceId)> {
        self.places().flat_map(|to| self.agreed.sources(to.site).map(move |from| (to.at(from), to)))
    }

    fn direction(&self, from: ModelInstanceId, to: ModelInstanceId) -> Option<Arc<RunningDirection>> {
        let (_, worker) = self.sites[to.site].serving(to.group)?;
        worker.directions.iter().find(|direction| direction.from == from.name()).cloned()
    }

    fn gap_losses_are_on_record(&self) -> Result<(), Failure> {
        let instances = || self.sites.iter().flat_map(|site| &site.instances);
        for one in instances() {
            let mut elsewhere = std::collections::BTreeSet::new();
            for other in instances().filter(|other| other.instance.name != one.instance.name) {
                elsewhere.extend(gaps::common_rows_changed(&other.instance.server().database.binlog));
            }
            let server = one.instance.server();
            let mut events = server.database.binlog.iter().flat_map(|logged| &logged.events);
            let has_record = events.any(|event| matches!(event, BinlogEvent::Conflict { .. }));
            saw_if(self.has_stale_tables && has_record, Situation::StaleRowEvicted);
            if let Some(end) = server.gap_ends.first() {
                let gap = one.frames.before_gap..end.skipped;
                gaps::losses_are_on_record(&one.instance.name, &server.database.binlog, gap, &elsewhere)?;
            }
        }
        Ok(())
    }

    /// By site; the scene has one instance at each.
    fn binlog_lengths(&self) -> Vec<usize> {
        self.sites.iter().map(|site| site.instances[0].instance.server().database.binlog.len()).collect()
    }

    fn later_writes_are_equal(&self, lengths: &[usize]) -> Result<(), Failure> {
        let servers: Vec<_> = self.sites.iter().map(|site| site.instances[0].instance.server()).collect();
        let later =
            servers.iter().zip(lengths).flat_map(|(server, length)| &server.database.binlog[*length..]);
        let written = later.filter(|logged| !logged.foreign).flat_map(|logged| logged.changes());
        let databases: Vec<_> = servers.iter().map(|server| &server.database).enumerate().collect();
        written.into_iter().try_for_each(|(place, _)| self.versions[0].settled_at(&databases, place))
    }
}

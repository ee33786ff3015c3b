//! The second phase of a simulation run. It waits until all directions are idle, and then checks that the
//! sites are equal and that every lost write is recorded.

use weft_actors::direction_report::status::{DirectionStatus, Phase};
use weft_actors::ports::{EventBuffer, WatermarkStore};

use super::{LOOK_EVERY_MS, World};
use crate::sim::database::{Database, MarkId};
use crate::sim::mutation::Mutation;
use crate::sim::oracle::stops::{lacks_history, waits_for_server};
use crate::sim::oracle::{Failure, Violation, binlogs, foreign_keys};
use crate::sim::setup::Scene;
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// After the faults have stopped, the sites may be busy without progress for this long.
const STALLED_MAX_MS: u64 = 60_000;
/// In a mesh, the results of a cascade wait so long for a removal that a halted site never sends. A conflict rule waits
/// as long for a change that it cannot find in the conflict log.
const CAUSE_AWAITED_MS: u64 = 60_000;
/// Even with progress, they must be idle within this many more ticks.
const BACKLOG_TICKS: u64 = 60_000;
/// They also get this many network delays, because with a small window a backlog needs one for every few
/// changes.
const BACKLOG_WAYS: u64 = 2_000;
/// They must stay idle for this long. That covers several heartbeats, none of which may cause a mark to be
/// written.
const STEADY_MS: u64 = 3_000;

impl World {
    /// Waits until all is at rest and stays so; gives how many milliseconds that took.
    pub(super) fn settle(&mut self) -> Result<u64, Failure> {
        let began = now_ms();
        let backlog_ms = BACKLOG_TICKS * self.setup.tick_ms + BACKLOG_WAYS * self.setup.distance_ms;
        let awaits_causes = self.setup.is_linked() || self.setup.rule.is_some();
        let stalled_max_ms = STALLED_MAX_MS + if awaits_causes { CAUSE_AWAITED_MS } else { 0 };
        let (mut rests_since, mut applied, mut may_write) = (None, (0, began), false);
        loop {
            self.tick()?;
            let now = now_ms();
            if !now.is_multiple_of(LOOK_EVERY_MS) {
                continue;
            }
            let binlogs = self.sites.iter().filter(|site| !site.is_halted()).flat_map(|site| &site.instances);
            let (written, changed) = binlogs.fold((began, began), |(written, changed), one| {
                (written.max(one.binlog.written_ms), changed.max(one.binlog.changed_ms))
            });
            // A copy that nobody waits for may end all the same, between two looks.
            let could_write = std::mem::replace(&mut may_write, self.is_cut_off() || self.is_any_unfilled());
            if rests_since.take_if(|since| changed > *since).is_some() && !could_write && !may_write {
                return Err(Failure::new(
                    Violation::NotQuiet,
                    "rows were written after all had been applied",
                ));
            }
            let unsettled = self.unsettled();
            rests_since = unsettled.is_none().then(|| rests_since.unwrap_or(now));
            // A timeout that began before may still lead to a recovery, and its marks.
            if let Some(since) = rests_since.filter(|since| now - written.max(*since) >= STEADY_MS) {
                return Ok(since - began);
            }
            // A backlog of changes that all lose gets on without a row written.
            if let Some(count) = Some(self.transactions_applied()).filter(|count| *count != applied.0) {
                applied = (count, now);
            }
            if now - changed.max(applied.1) > stalled_max_ms || now - began > stalled_max_ms + backlog_ms {
                return Err(match unsettled {
                    Some(what) => Failure::new(
                        Violation::NoEnd,
                        format!("{} ms after the last fault {what}", now - began),
                    ),
                    None => Failure::new(Violation::NotQuiet, "marks are written for ever"),
                });
            }
        }
    }

    /// The instances whose nodes run.
    pub(super) fn places(&self) -> impl Iterator<Item = ModelInstanceId> {
        let sites = self.sites.iter().filter(|site| site.stage.has_nodes());
        sites.flat_map(|site| &site.instances).map(|one| one.instance.place)
    }

    /// By all directions, as their status has it.
    fn transactions_applied(&self) -> u64 {
        let workers = self.places().filter_map(|place| self.sites[place.site].serving(place.group));
        workers
            .flat_map(|(_, worker)| &worker.directions)
            .map(|one| one.status_cell.get().transactions_applied)
            .sum()
    }

    /// Something that is left to do.
    fn unsettled(&self) -> Option<String> {
        let changing = (0..self.sites.len()).find(|site| self.is_changing(*site));
        let changing = changing.map(|site| format!("site {site} has another configuration"));
        let at_places = || self.places().find_map(|place| self.unsettled_at(place));
        changing.or_else(|| self.left_to_operate()).or_else(at_places)
    }

    /// Nobody waits for a site that stands still until a person comes, but what was captured there before continues to
    /// the others.
    pub(super) fn unsettled_at(&self, place: ModelInstanceId) -> Option<String> {
        let site = &self.sites[place.site];
        if site.serving(place.group).is_none() {
            return Some(format!("{} is served by nobody", place.name()));
        }
        if site.is_halted() {
            return None;
        }
        if let Some(pending) = self.held_at(place).or_else(|| self.undecided_at(place)) {
            return Some(pending);
        }
        if let Some(from) = site.topology.sources(place.site).find(|from| !self.has_applied(*from, place)) {
            return Some(format!("{} is {:?}", place.direction(from), self.status(from, place)));
        }
        if self.is_unfilled(place) && !self.waits_for_operator() {
            return Some(format!("{} is not filled", place.name()));
        }
        let is_quiet = site.instances[place.group].instance.server().database.is_quiet();
        (!is_quiet || !self.is_captured(place))
            .then(|| format!("{} is not captured to its end", place.name()))
    }

    fn is_any_unfilled(&self) -> bool {
        self.places().any(|place| self.is_unfilled(place))
    }

    fn is_unfilled(&self, place: ModelInstanceId) -> bool {
        self.setup.is_filled(place.site)
            && !self.sites[place.site].instances[place.group].instance.server().is_filled()
    }

    /// Whether all but heartbeats was read of the server that answers now.
    pub(super) fn is_captured(&self, place: ModelInstanceId) -> bool {
        let site = &self.sites[place.site];
        let Some((_, worker)) = site.serving(place.group) else { return false };
        let Some(captured) = &worker.captured else { return true };
        let (one, ledger) = (&site.instances[place.group], &captured.args.ledger);
        let database = &one.instance.server().database;
        let last = database.binlog.iter().rfind(|logged| !logged.is_heartbeat());
        let is_read =
            ledger.server_id() == database.server_id && last.is_none_or(|last| ledger.read_to() >= last.end);
        is_read && captured.args.status_cell.get().running && !one.frames.lacks
    }

    fn status(&self, from: usize, to: ModelInstanceId) -> Option<DirectionStatus> {
        let (_, worker) = self.sites[to.site].serving(to.group)?;
        let source = to.at(from).name();
        Some(worker.directions.iter().find(|direction| direction.from == source)?.status_cell.get())
    }

    /// Whether the direction has applied all that it will ever get of what was captured.
    pub(super) fn has_applied(&self, from: usize, to: ModelInstanceId) -> bool {
        let (source, target) = (&self.sites[from], &self.sites[to.site]);
        let Some((machine, _)) = target.serving(to.group) else { return false };
        if self.is_refused(from, to) {
            return true;
        }
        // The status keeps a watermark for a moment that a recovery has found void.
        let stored = machine.disk.instances[to.group].store.load(&to.direction(from));
        let server = target.instances[to.group].instance.server();
        let has_session =
            |shard| server.database.is_owned(MarkId { source: to.at(from).id().0 as u16, line: None, shard });
        match stored {
            Some(stored) => {
                stored.watermark >= source.instances[to.group].frames.newest_change
                    && ((0..self.setup.shards).all(has_session) || self.setup.has(Mutation::NoFence))
                    && (self.status(from, to).is_some_and(|status| status.phase == Phase::Running)
                        || source.is_halted())
            }
            None => false,
        }
    }

    /// Whether the direction wants what cannot be had: history that went with a server or its last commits, or
    /// anything of a server at which capture is halted.
    fn is_refused(&self, from: usize, to: ModelInstanceId) -> bool {
        let source = &self.sites[from];
        let server = source.instances[to.group].instance.server();
        let has_cause = server.retired.is_some() || server.may_have_gap();
        let held =
            source.serving(to.group).map(|(machine, _)| machine.disk.instances[to.group].buffer.newest());
        // Frames that a node has lost are not read again from a binlog that is purged.
        let are_frames_gone =
            server.purged > 0 && held.flatten() < Some(source.instances[to.group].frames.newest_change);
        has_cause
            && self.status(from, to).is_some_and(|status| {
                let waits = waits_for_server(&status, self.sites[to.site].is_halted());
                lacks_history(&status) || source.is_halted() && (waits || are_frames_gone)
            })
    }

    /// Whether some direction is refused for good.
    pub(super) fn is_cut_off(&self) -> bool {
        self.places()
            .any(|to| self.sites[to.site].topology.sources(to.site).any(|from| self.is_refused(from, to)))
    }

    /// Compares the sites that have to be equal. True: some need not be, until a person comes.
    pub(super) fn compare(&self) -> Result<bool, Failure> {
        let (halted, running): (Vec<_>, Vec<_>) =
            self.places().partition(|place| self.sites[place.site].is_halted());
        // A halted site may have made, or may owe, a correction that only some of the others have.
        if self.is_cut_off()
            || self.setup.is_linked() && !halted.is_empty()
            || running.iter().any(|place| self.is_unfilled(*place))
            || halted.iter().any(|place| self.sites[place.site].topology.passes_on(place.site))
        {
            return Ok(true);
        }
        for (group, versions) in self.versions.iter().enumerate() {
            let sites = running.iter().filter(|place| place.group == group).map(|place| place.site);
            let servers: Vec<_> =
                sites.map(|site| (site, self.sites[site].instances[group].instance.server())).collect();
            let databases: Vec<(usize, &Database)> =
                servers.iter().map(|(site, server)| (*site, &server.database)).collect();
            for (site, database) in databases.iter().filter(|(site, _)| self.setup.is_source(*site)) {
                let frames = &self.sites[*site].instances[group].frames;
                if let Some(lost) = database
                    .binlog
                    .iter()
                    .find(|one| !frames.has(one) && !one.is_chunk() && !one.changes().is_empty())
                {
                    return Err(Failure::new(
                        Violation::Lost,
                        format!("nobody captured {:?} of site {site}", lost.end),
                    ));
                }
            }
            versions.settled(&databases)?;
            // A dump brings no versions.
            let mut knowing = databases
                .iter()
                .filter(|(site, database)| self.setup.is_source(*site) && database.loaded.is_empty());
            knowing.try_for_each(|(site, _)| versions.knows_all(*site))?;
            binlogs::settled(&self.setup, &databases)?;
        }
        // A server at which capture is halted has lost commits, with their records, and its last writes reach nobody.
        if halted.is_empty() {
            self.losses_are_on_record()?;
        }
        Ok(!halted.is_empty())
    }

    /// Also at a site that has left. Merging has its own oracle of what is lost, and one way nothing is decided.
    fn losses_are_on_record(&self) -> Result<(), Failure> {
        if self.setup.merges || self.setup.is_one_way() {
            return Ok(());
        }
        self.versions.iter().enumerate().try_for_each(|(group, versions)| {
            let servers: Vec<_> =
                self.sites.iter().map(|site| site.instances[group].instance.server()).collect();
            let databases: Vec<_> = servers.iter().map(|server| &server.database).collect();
            if self.setup.is_linked() {
                foreign_keys::orphans_are_reported(&self.setup.foreign_keys, &databases)?;
                return foreign_keys::losses_are_on_record(&databases);
            }
            // A dump brings no versions: once ledgers forget, nothing tells which write a writer saw in it.
            let has_dump = databases.iter().any(|database| !database.loaded.is_empty());
            if has_dump && self.setup.scene == Scene::Window {
                return Ok(());
            }
            versions.losses_are_on_record(&databases)
        })
    }
}

//! Applies a scheduled fault to the simulated nodes, servers, links and clocks. It skips the combinations
//! that the product is known not to survive, each with its reason.

use std::time::Duration;

use rand::Rng;
use weft_actors::ports::EventBuffer;
use weft_actors::testing::buffer::ModelBuffer;
use weft_core::capture::buffer::frame;
use weft_core::common::scn::Scn;

use super::World;
use super::faults::{FaultEvent, Faults, NodeEvent, ServerEvent};
use super::site::{ModelSite, WatchedInstance};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::instance::ModelServer;
use crate::sim::node::disk::Disk;
use crate::sim::node::log;
use crate::sim::oracle::Failure;
use crate::sim::setup::{Scene, Setup};
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

impl World {
    pub(super) fn inject_fault(&mut self, event: &FaultEvent) -> Result<(), Failure> {
        // It may take the evidence with it.
        self.watch_frames()?;
        self.watch_instances()?;
        self.journal.note(format!("{event:?}"));
        match event {
            FaultEvent::Node(site, node, event) => self.inject_node_fault(*site, *node, *event),
            FaultEvent::Server(place, event) => self.inject_server_fault(*place, *event),
            FaultEvent::Cut(links) => links.iter().for_each(|(from, to)| self.net.cut(from, to)),
            FaultEvent::Heal(links) => links.iter().for_each(|(from, to)| self.net.heal(from, to)),
            FaultEvent::Delays(delays_ms) => self.net.set_delays_ms(*delays_ms),
            FaultEvent::Clocks { site, nodes, servers } => {
                let site = &self.sites[*site];
                site.machines.iter().for_each(|machine| machine.clock.jump(*nodes));
                site.instances.iter().for_each(|one| one.instance.clock.jump(*servers));
                saw_if(*servers, Situation::ClockAhead);
            }
        }
        Ok(())
    }

    /// The moment between an epoch's beginning and its first copy is too short for a fault that is drawn by the clock.
    pub(super) fn inject_at_new_epochs(&mut self, faults: &mut Faults) {
        for site in 0..self.sites.len() {
            let one = &mut self.sites[site].instances[0];
            let Some(epoch) = one.instance.server().capture.as_ref().map(|start| start.epoch) else {
                continue;
            };
            if one.epoch.replace(epoch).is_some_and(|before| before < epoch)
                && let Some(node) = one.serving.node()
                && self.rng.random_bool(0.8)
            {
                faults.hide_epoch(&self.sites, (site, node), &mut self.rng);
            }
        }
    }

    fn inject_node_fault(&mut self, site: usize, node: usize, event: NodeEvent) {
        let ModelSite { machines, instances, .. } = &mut self.sites[site];
        let machine = &mut machines[node];
        machine.is_on |= event == NodeEvent::Start;
        if matches!(event, NodeEvent::FillDisk | NodeEvent::FreeDisk) {
            return machine.disk.set_full(event == NodeEvent::FillDisk);
        }
        let Some(process) = &mut machine.process else { return };
        match (event, machine.frozen_at) {
            (NodeEvent::Kill | NodeEvent::PowerOff | NodeEvent::Replace, _) => {
                if event != NodeEvent::Kill {
                    self.net.set_powered_off(&machine.name, true);
                }
                self.net.hang_up(&machine.name);
                machine.end_process();
                machine.is_on = false;
                saw(Situation::NodeCrash);
                let keeps_frames =
                    instances.iter().any(|one| must_keep_frames(&self.setup, &one.instance.server()));
                match event {
                    NodeEvent::PowerOff if !keeps_frames => {
                        for (files, one) in machine.disk.instances.iter_mut().zip(instances.iter_mut()) {
                            if self.rng.random_bool(if self.setup.is_storm { 0.7 } else { 0.3 }) {
                                let frames =
                                    replaceable_frames(&self.setup, &files.buffer, &one.instance.server());
                                files.buffer.forget_syncs(frames.min(100));
                                let is_refilled = frames > 0 && files.buffer.oldest() > Some(Scn::ZERO);
                                one.frames.may_lack_bases |= is_refilled;
                                if is_refilled {
                                    files.refill_to = files.refill_to.max(files.buffer.newest());
                                }
                                saw_if(is_refilled, Situation::BothEndsLost);
                            }
                        }
                        machine.disk.lose_power(&mut self.rng);
                    }
                    NodeEvent::Replace => machine.disk = Disk::new(site, self.setup.groups, &self.tap),
                    _ => {}
                }
            }
            (NodeEvent::Leave, None) => {
                process.leave();
                machine.is_on = false;
            }
            (NodeEvent::Freeze, None) => machine.frozen_at = Some(now_ms()),
            (NodeEvent::Thaw, Some(since)) => {
                machine.frozen_at = None;
                log::speaks(&machine.name);
                process.host.was_stopped(Duration::from_millis(now_ms() - since));
            }
            (NodeEvent::ResetLinks, _) => saw_if(self.net.reset(&machine.name), Situation::LinkCut),
            // Something else happened to it meanwhile.
            _ => {}
        }
    }

    fn inject_server_fault(&mut self, place: ModelInstanceId, event: ServerEvent) {
        let ModelSite { machines, instances, .. } = &mut self.sites[place.site];
        let WatchedInstance { instance, frames, binlog, .. } = &mut instances[place.group];
        let mut server = instance.server();
        let lost_max = match event {
            ServerEvent::Start => return server.is_down = false,
            ServerEvent::Slow(slow_ms) => return server.slow_ms = slow_ms,
            ServerEvent::CutDumps => return server.dumps_cut += 1,
            // What `replaceable_frames` leaves out, in the other order.
            ServerEvent::PurgeBinlogs | ServerEvent::Promote(_)
                if machines.iter().any(|machine| machine.disk.instances[place.group].awaits_refill()) =>
            {
                return;
            }
            ServerEvent::PurgeBinlogs => return server.purge_binlogs(),
            // A server that lost commits gives their GTIDs to others, and to its replicas.
            ServerEvent::Promote(_) if server.is_set_back && server.shows_reused_gtids() => {
                saw(Situation::PromotedWithReusedGtids);
                0
            }
            _ if server.is_set_back => return,
            ServerEvent::Crash(lost_max) | ServerEvent::Promote(lost_max) => lost_max,
        };
        // Not what the node has lost too: see `must_keep_frames`.
        let held = machines[0].disk.instances[place.group].buffer.newest();
        let needed = if held < Some(frames.newest) { server.sent } else { 0 };
        // Nor a promotion before it has read that again.
        let has_lost_frames = held.unwrap_or(Scn::ZERO) < frames.newest;
        if matches!(event, ServerEvent::Promote(_)) && has_lost_frames && self.setup.may_apply_again() {
            return;
        }
        let length = server.database.binlog.len();
        // A real server syncs each binlog file that it closes. Only an archive relies on that.
        let (file, is_archived) =
            (server.database.position().log_index, self.setup.service == Some(Scene::Archive));
        let closed =
            server.database.binlog.partition_point(|logged| is_archived && logged.end.log_index < file);
        let kept = length.saturating_sub(lost_max).max(server.synced).max(needed).max(closed);
        frames.loses(kept);
        binlog.loses(kept);
        let [whole, lacking, lacking_captured] = if let ServerEvent::Promote(_) = event {
            server.promote(kept);
            [Situation::Promoted, Situation::PromotedLacking, Situation::PromotedLackingCaptured]
        } else {
            server.crash(kept);
            [Situation::DatabaseCrash, Situation::LastCommitsLost, Situation::CapturedCommitsLost]
        };
        saw(match (length - kept, frames.lacks) {
            (0, _) => whole,
            (_, false) => lacking,
            (_, true) => lacking_captured,
        });
        self.journal.note(format!("{} has {kept} of {length} transactions left", instance.name));
    }
}

/// Whether the product is known not to survive a loss of frames that other sites may have.
fn must_keep_frames(setup: &Setup, server: &ModelServer) -> bool {
    // What neither node nor server has any more only a reader can miss, and none does at a promoted server.
    server.is_set_back || (setup.may_apply_again() && (setup.fails_over || server.retired.is_some()))
}

/// How many of its last frames a buffer may lose though they were synced. Beyond that a stop would be right.
fn replaceable_frames(setup: &Setup, buffer: &ModelBuffer, server: &ModelServer) -> usize {
    let Some(oldest) = buffer.oldest() else { return 0 };
    let mut reader = buffer.reader(oldest).expect("it begins there");
    let frames = std::iter::from_fn(|| reader.next().expect("it is in memory"));
    match server.retired {
        _ if server.may_have_gap() => 0,
        // Without its beginning it needs the server that they are from: a limit of the product.
        _ if oldest > Scn::ZERO && (setup.loses_racks || server.retired.is_some()) => 0,
        // An empty one begins with the newest epoch, and refuses what is older.
        Some(_) => {
            let ends = |frame: &[u8]| frame::peek(frame).is_ok_and(|prefix| prefix.completes().is_some());
            frames.skip_while(|frame| !ends(frame)).skip(1).count()
        }
        None => frames.count(),
    }
}

//! Passes what has happened in a simulation run to the oracles: new frames, the serving nodes, and new binlog
//! entries.

use weft_core::capture::ledger::LedgerView;

use super::World;
use super::site::ModelSite;
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::oracle::{Failure, Violation, frames};
use crate::sim::setup::Scene;
use crate::sim::time::BEGINNING;
use crate::sim::topology::ModelInstanceId;

impl World {
    pub(super) fn watch_frames(&mut self) -> Result<(), Failure> {
        while let Ok((id, frames)) = self.appended.try_recv() {
            let place = ModelInstanceId::of(id);
            let one = &mut self.sites[place.site].instances[place.group];
            let Some((logged, frames)) = one.frames.appended(&self.setup, &one.instance, frames)? else {
                continue;
            };
            let versions = &mut self.versions[place.group];
            if !logged.is_heartbeat() {
                let scn = frames[0].header.scn;
                self.journal.note(format!(
                    "{} captured {scn} {}",
                    one.instance.name,
                    versions.brief(&frames)
                ));
            }
            versions.captured(place, &logged, &frames)?;
        }
        Ok(())
    }

    pub(super) fn watch_serving(&mut self) -> Result<(), Failure> {
        let mut claims = Vec::new();
        for ModelSite { machines, instances, .. } in &mut self.sites {
            for one in instances {
                claims.clear();
                for (node, machine) in machines.iter().enumerate() {
                    if let Some(process) = machine.awake()
                        && let Some(epoch) = process.serves(one.instance.place.group)
                    {
                        claims.push((epoch, node));
                        if self.setup.loses_racks {
                            one.stops.overtaken(&process.workers()[one.instance.place.group])?;
                        }
                    }
                }
                let name = &one.instance.name;
                if one.serving.look(&claims) {
                    let node = one.serving.node().map_or("nobody", |node| &machines[node].name);
                    self.journal.note(format!("{name} is served by {node}"));
                }
                let mut awake = machines.iter().filter_map(|machine| machine.awake());
                if one
                    .serving
                    .overstays_long(awake.any(|process| process.overstays(one.instance.place.group)))
                {
                    return Err(Failure::new(
                        Violation::Overstayed,
                        format!("{name} is served without a lease"),
                    ));
                }
                if one.serving.is_broken(&claims) && self.setup.scene != Scene::TwoOwners {
                    return Err(Failure::new(
                        Violation::ServedTwice,
                        format!("{name}, by epoch and node: {claims:?}"),
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn watch_instances(&mut self) -> Result<(), Failure> {
        for ModelSite { machines, instances, .. } in &mut self.sites {
            for (group, one) in instances.iter_mut().enumerate() {
                one.binlog.look(&self.setup, &one.instance)?.iter().for_each(|news| self.journal.note(news));
                for (node, machine) in machines.iter().enumerate() {
                    if let Some(frame) = machine.disk.instances[group].buffer.waiting()
                        && let Some(worker) = machine.awake().and_then(|process| process.workers().get(group))
                        && let Some(captured) = &worker.captured
                    {
                        frames::waits(&one.instance, &captured.args, frame)?;
                    }
                    if let Some(process) = machine.awake().filter(|process| process.serves(group).is_some()) {
                        for news in one.stops.look(&one.instance, node, &process.workers()[group])? {
                            self.journal.note(news);
                        }
                    }
                }
                let process = one.serving.node().and_then(|node| machines[node].awake());
                let Some(worker) = process.and_then(|process| process.workers().get(group)) else { continue };
                if let Some(captured) = worker.captured.as_ref().filter(|_| self.setup.scene == Scene::Window)
                {
                    let ledger = captured.args.ledger.read();
                    let (horizon, entries) =
                        std::mem::replace(&mut one.ledger, (ledger.horizon(), ledger.len()));
                    // Only one that is above something that was written counts.
                    saw_if(ledger.horizon() > horizon.max(BEGINNING), Situation::HorizonRaised);
                    saw_if(ledger.horizon() > BEGINNING && ledger.len() < entries, Situation::EntriesExpired);
                }
            }
        }
        Ok(())
    }
}

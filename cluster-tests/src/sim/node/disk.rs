//! The disk of a simulated node, which survives the process. It holds the event buffers, stored state and
//! archives, and it can fill up or lose unsynced data.

use std::collections::VecDeque;

use rand::Rng;
use rand::rngs::StdRng;
use weft_actors::ports::{CaptureStore, EventBuffer};
use weft_actors::testing::buffer::{BufferTap, ModelBuffer};
use weft_actors::testing::group::ModelRaftDisk;
use weft_actors::testing::store::ModelStore;
use weft_core::common::scn::Scn;

use crate::sim::coverage::{Situation, saw_if};
use crate::sim::services::archive_disk::ArchiveDisk;
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// Clones have the same content.
#[derive(Clone)]
pub struct Disk {
    pub raft: ModelRaftDisk,
    /// By group.
    pub instances: Vec<InstanceFiles>,
}

/// What a machine keeps of an instance.
#[derive(Clone)]
pub struct InstanceFiles {
    pub buffer: ModelBuffer,
    pub store: ModelStore,
    pub archive: ArchiveDisk,
    /// When, in milliseconds, the buffer ended with what.
    ends: VecDeque<(u64, Scn)>,
    /// Where the buffer had ended when, without its beginning, it lost frames that were synced.
    pub refill_to: Option<Scn>,
}

impl InstanceFiles {
    /// Whether its ledger needs frames that only the binlog has.
    pub fn awaits_refill(&self) -> bool {
        self.buffer.newest() < self.refill_to
    }
}

impl Disk {
    /// An empty one. Its buffers report to the tap under the ids of their instances.
    pub fn new(site: usize, groups: usize, tap: &BufferTap) -> Disk {
        let files = |group| InstanceFiles {
            buffer: ModelBuffer::tapped(ModelInstanceId { site, group }.id().0 as usize, tap.clone()),
            store: ModelStore::default(),
            archive: ArchiveDisk::default(),
            ends: VecDeque::new(),
            refill_to: None,
        };
        Disk { raft: ModelRaftDisk::default(), instances: (0..groups).map(files).collect() }
    }

    /// Simulates a power loss, which keeps only some of the unsynced data.
    pub fn lose_power(&self, rng: &mut StdRng) {
        for InstanceFiles { buffer, store, archive, .. } in &self.instances {
            let before = buffer.newest();
            buffer.lose_power(|unsynced| rng.random_range(0..=unsynced));
            store.lose_power(|unsynced| rng.random_range(0..=unsynced));
            archive.lose_power(rng);
            saw_if(buffer.newest() < before, Situation::FramesLost);
        }
    }

    /// For the event buffers alone.
    pub fn set_full(&self, is_full: bool) {
        self.instances.iter().for_each(|files| files.buffer.set_disk_full(is_full));
    }

    /// The event buffers drop what they have held for so long, as far as they may.
    pub fn reclaim(&mut self, held_ms: u64) {
        for InstanceFiles { buffer, ends, .. } in &mut self.instances {
            ends.extend(buffer.newest().map(|newest| (now_ms(), newest)));
            while let Some((_, end)) = ends.pop_front_if(|(at, _)| *at + held_ms <= now_ms()) {
                let end = end.min(buffer.kept_after());
                // Nothing is dropped if the buffer was reset meanwhile.
                if buffer.oldest().is_some_and(|oldest| oldest < end) && buffer.newest() > Some(end) {
                    buffer.forget_up_to(end);
                }
            }
        }
    }

    pub fn forget_stamps(&self) {
        for files in &self.instances {
            files
                .store
                .forget_stamps(Scn::of_transaction(Scn::EPOCH_MAX, 0, 0))
                .expect("memory does not fail");
        }
    }
}

//! An in-memory data directory for tests and the simulator. It can simulate a full disk, a crash and a power
//! failure.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

use weft_core::capture::binlog::log_file::LogFiles;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;

use crate::ports::{CaptureStore, Spill, SpilledChunks, StoreError, WatermarkStore};

/// A data directory that survives whatever a test does to the actors. Clones share the content.
#[derive(Debug, Clone, Default)]
pub struct ModelStore(Arc<Mutex<StoreContent>>);

#[derive(Debug, Default)]
struct StoreContent {
    ledger: Option<Vec<Vec<u8>>>,
    stamps: BTreeMap<Scn, Micros>,
    /// Stamps after this one do not survive a loss of power.
    synced: Scn,
    files: LogFiles,
    replacement: Option<Vec<Vec<u8>>>,
    is_full: bool,
    /// So many changes are still made, and then none; None: all are.
    changes_left: Option<u32>,
    resets: u32,
    watermarks: HashMap<String, StoredWatermark>,
}

impl ModelStore {
    /// How often everything was dropped, for a copy to begin or because one was not finished.
    pub fn resets(&self) -> u32 {
        self.kept().resets
    }

    /// From now on there is no room for another list of files, or there is again.
    pub fn fill(&self, is_full: bool) {
        self.kept().is_full = is_full;
    }

    /// Simulates a power failure. `kept` gets the number of stamps since the last checkpoint, and returns how
    /// many of them survive.
    pub fn lose_power(&self, kept: impl FnOnce(usize) -> usize) {
        let mut store = self.kept();
        let synced = store.synced;
        let unsynced: Vec<Scn> = store.stamps.keys().filter(|scn| **scn > synced).copied().collect();
        for lost in &unsynced[kept(unsynced.len())..] {
            store.stamps.remove(lost);
        }
    }

    /// Makes the process crash after this many more changes. `None` simulates a new process, which does not
    /// crash.
    pub fn dies_after(&self, changes: Option<u32>) {
        self.kept().changes_left = changes;
    }

    fn kept(&self) -> MutexGuard<'_, StoreContent> {
        self.0.lock().expect("no holder of the lock panics")
    }

    /// For a change, while the process lives.
    fn change(&self) -> Result<MutexGuard<'_, StoreContent>, StoreError> {
        let mut kept = self.kept();
        match &mut kept.changes_left {
            Some(0) => return Err(StoreError { path: "memory".into(), cause: "the process died".into() }),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(kept)
    }
}

impl CaptureStore for ModelStore {
    fn load_ledger(&self) -> Result<Option<Vec<Vec<u8>>>, StoreError> {
        Ok(self.kept().ledger.clone())
    }

    fn save_ledger(&self, chunks: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), StoreError> {
        let chunks = chunks.collect();
        let mut kept = self.change()?;
        kept.ledger = Some(chunks);
        kept.synced = kept.stamps.last_key_value().map_or(Scn::ZERO, |(scn, _)| *scn);
        Ok(())
    }

    fn spill(&self) -> Result<Box<dyn Spill>, StoreError> {
        Ok(Box::new(ModelSpill::default()))
    }

    fn record_stamp(&self, scn: Scn, time: Micros) -> Result<(), StoreError> {
        self.change()?.stamps.entry(scn).or_insert(time);
        Ok(())
    }

    fn stamps_after(&self, after: Scn, count_max: usize) -> Result<Vec<(Scn, Micros)>, StoreError> {
        let kept = self.kept();
        let found = kept.stamps.iter().filter(|(scn, _)| **scn > after).take(count_max);
        Ok(found.map(|(scn, time)| (*scn, *time)).collect())
    }

    fn forget_stamps(&self, before: Scn) -> Result<(), StoreError> {
        self.kept().stamps.retain(|scn, _| *scn >= before);
        Ok(())
    }

    fn log_files(&self) -> Result<LogFiles, StoreError> {
        Ok(self.kept().files.clone())
    }

    fn save_log_files(&self, files: &LogFiles) -> Result<(), StoreError> {
        let mut kept = self.change()?;
        if kept.is_full {
            return Err(StoreError { path: "binlogs".into(), cause: "no space is left".into() });
        }
        kept.files = files.clone();
        Ok(())
    }

    fn replace_by(&self, parts: SpilledChunks<'_>) -> Result<(), StoreError> {
        let parts = parts.collect::<Result<_, _>>()?;
        self.change()?.replacement = Some(parts);
        Ok(())
    }

    fn replacement(&self) -> Result<SpilledChunks<'_>, StoreError> {
        let parts = self.change()?.replacement.clone().unwrap_or_default();
        Ok(Box::new(parts.into_iter().map(Ok)))
    }

    fn forget(&self) -> Result<(), StoreError> {
        let mut kept = self.change()?;
        let (watermarks, replacement) = (std::mem::take(&mut kept.watermarks), kept.replacement.take());
        let (resets, is_full, changes_left) = (kept.resets + 1, kept.is_full, kept.changes_left);
        *kept = StoreContent {
            replacement,
            resets,
            is_full,
            changes_left,
            watermarks,
            ..StoreContent::default()
        };
        Ok(())
    }

    fn replaced(&self) -> Result<(), StoreError> {
        self.change()?.replacement = None;
        Ok(())
    }

    fn is_void(&self) -> Result<bool, StoreError> {
        Ok(self.kept().replacement.is_some())
    }
}

impl WatermarkStore for ModelStore {
    fn load(&self, direction: &str) -> Option<StoredWatermark> {
        self.kept().watermarks.get(direction).cloned()
    }

    fn save(&self, direction: &str, stored: StoredWatermark) {
        self.kept().watermarks.insert(direction.to_owned(), stored);
    }
}

#[derive(Default)]
struct ModelSpill(Vec<Vec<u8>>);

impl Spill for ModelSpill {
    fn push(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        self.0.push(chunk.to_vec());
        Ok(())
    }

    fn chunks(&mut self) -> Result<SpilledChunks<'static>, StoreError> {
        Ok(Box::new(self.0.clone().into_iter().map(Ok)))
    }
}

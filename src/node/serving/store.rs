//! Implements the actors' storage ports on the node's data directory: ledger checkpoints, stamps, spilled
//! transactions and watermarks.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use weft_actors::binlog::checkpoint;
use weft_actors::ports::{CaptureStore, Clock, Spill, SpilledChunks, StoreError, WatermarkStore};
use weft_core::capture::binlog::log_file::LogFiles;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;

use crate::node::error::NodeError;
use crate::node::wall_clock::WallClock;
use weft_storage::buffer::MmapBuffer;
use weft_storage::data::files::remove_if_there;
use weft_storage::data::records::RecordError;
use weft_storage::data::remedy::Remedy;
use weft_storage::data::spill::SpillFile;
use weft_storage::data::stamps::{RaisedStamp, StampError, StampLog};
use weft_storage::data::watermarks;
use weft_storage::data::{DataDir, chunk_file, log_files};

fn store_error(path: impl Into<PathBuf>, cause: impl Remedy) -> StoreError {
    StoreError { path: path.into().display().to_string(), cause: cause.line() }
}

/// The stored state of one instance, apart from its event buffer.
pub struct InstanceStore {
    data: Arc<DataDir>,
    /// Frees disk space for a checkpoint. Without a new checkpoint, the buffer could not drop any newer
    /// segment.
    buffer: Arc<MmapBuffer>,
    ledger: PathBuf,
    binlogs: PathBuf,
    copying: PathBuf,
    stamps: Mutex<StampLog>,
}

impl InstanceStore {
    /// Opens the files of the instance with this full name.
    ///
    /// # Errors
    /// They cannot be read or written.
    pub fn open(
        data: Arc<DataDir>,
        instance: &str,
        buffer: Arc<MmapBuffer>,
    ) -> Result<InstanceStore, NodeError> {
        let (ledger, binlogs) = (data.ledger(instance), data.binlogs(instance));
        let path = data.stamps(instance);
        let stamps = StampLog::open(&path, saved_to(&ledger)).map_err(|error| store_error(&path, error))?;
        let copying = data.copying(instance);
        Ok(InstanceStore { ledger, binlogs, copying, data, buffer, stamps: Mutex::new(stamps) })
    }
}

/// Returns the SCN of the saved ledger, if it is readable. All earlier stamps had been synced when it was
/// saved.
fn saved_to(ledger: &Path) -> Option<Scn> {
    let first = chunk_file::load(ledger, chunk_file::LEDGER).ok()??.next()?.ok()?;
    checkpoint::read_reached(&first).map(|reached| reached.scn)
}

impl InstanceStore {
    fn stamps(&self) -> std::sync::MutexGuard<'_, StampLog> {
        self.stamps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CaptureStore for InstanceStore {
    fn load_ledger(&self) -> Result<Option<Vec<Vec<u8>>>, StoreError> {
        // The error has no advice for the operator, because the ledger is rebuilt from the event buffer.
        let failed = |error: RecordError| StoreError {
            path: self.ledger.display().to_string(),
            cause: error.to_string(),
        };
        let Some(chunks) = chunk_file::load(&self.ledger, chunk_file::LEDGER).map_err(failed)? else {
            return Ok(None);
        };
        chunks.collect::<Result<Vec<_>, _>>().map(Some).map_err(failed)
    }

    fn save_ledger(&self, chunks: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), StoreError> {
        // The lock is released before the sync, because capture waits for it.
        let stamps = self.stamps().file();
        stamps.and_then(|file| file.sync_data()).map_err(|error| store_error(self.data.path(), error))?;
        chunk_file::save(&self.ledger, chunk_file::LEDGER, chunks.map(Ok), &|| self.buffer.make_room())
            .map_err(|error| store_error(&self.ledger, error))
    }

    fn spill(&self) -> Result<Box<dyn Spill>, StoreError> {
        let file = self.data.spill().map_err(|error| store_error(self.data.path(), error))?;
        Ok(Box::new(Spilled { file, path: self.data.path().to_owned() }))
    }

    fn record_stamp(&self, scn: Scn, time: Micros) -> Result<(), StoreError> {
        let mut stamps = self.stamps();
        // A transaction that is captured again already has the same recorded stamp.
        if stamps.newest().is_some_and(|newest| scn <= newest) {
            return Ok(());
        }
        stamps.append(&[RaisedStamp { scn, time }]).map_err(|error| store_error(self.data.path(), error))
    }

    fn stamps_after(&self, after: Scn, count_max: usize) -> Result<Vec<(Scn, Micros)>, StoreError> {
        let found =
            self.stamps().after(after, count_max).map_err(|error| store_error(self.data.path(), error))?;
        Ok(found.into_iter().map(|stamp| (stamp.scn, stamp.time)).collect())
    }

    fn forget_stamps(&self, before: Scn) -> Result<(), StoreError> {
        let failed = |error: StampError| store_error(self.data.path(), error);
        let rest = self.stamps().rest(before).map_err(failed)?;
        let Some(rest) = rest else { return Ok(()) };
        let copy = rest.copy().map_err(|error| failed(error.into()))?;
        self.stamps().replace(&rest, copy).map_err(failed)
    }

    fn log_files(&self) -> Result<LogFiles, StoreError> {
        log_files::load(&self.binlogs).map_err(|error| store_error(&self.binlogs, error))
    }

    fn save_log_files(&self, files: &LogFiles) -> Result<(), StoreError> {
        log_files::save(&self.binlogs, files).map_err(|error| store_error(&self.binlogs, error))
    }

    fn replace_by(&self, parts: SpilledChunks<'_>) -> Result<(), StoreError> {
        let parts = parts.map(|part| part.map_err(std::io::Error::other));
        chunk_file::save(&self.copying, chunk_file::REPLACEMENT, parts, &|| false)
            .map_err(|error| store_error(&self.copying, error))
    }

    fn replacement(&self) -> Result<SpilledChunks<'_>, StoreError> {
        let failed = |error| store_error(&self.copying, error);
        match chunk_file::load(&self.copying, chunk_file::REPLACEMENT) {
            Ok(parts) => Ok(Box::new(parts.into_iter().flatten().map(move |part| part.map_err(failed)))),
            Err(RecordError::Io(error)) => Err(failed(error.into())),
            // The caller gets the error when it reads the first part. The previous release left an empty file
            // here.
            Err(error) => Ok(Box::new(std::iter::once(Err(failed(error))))),
        }
    }

    fn forget(&self) -> Result<(), StoreError> {
        self.stamps().clear().map_err(|error| store_error(self.data.path(), error))?;
        for path in [&self.ledger, &self.binlogs] {
            remove_if_there(path).map_err(|error| store_error(path, error))?;
        }
        Ok(())
    }

    fn replaced(&self) -> Result<(), StoreError> {
        remove_if_there(&self.copying).map_err(|error| store_error(&self.copying, error))
    }

    fn is_void(&self) -> Result<bool, StoreError> {
        self.copying.try_exists().map_err(|error| store_error(&self.copying, error))
    }
}

/// One large transaction on disk.
struct Spilled {
    file: SpillFile,
    path: PathBuf,
}

impl Spill for Spilled {
    fn push(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        self.file.append(chunk).map_err(|error| store_error(&self.path, error))
    }

    fn chunks(&mut self) -> Result<SpilledChunks<'static>, StoreError> {
        let path = self.path.clone();
        let chunks = self.file.chunks().map_err(|error| store_error(&path, error))?;
        Ok(Box::new(chunks.map(move |chunk| chunk.map_err(|error| store_error(&path, error)))))
    }
}

/// Stores the watermarks of the directions in the data directory.
pub struct WatermarkFile(Mutex<watermarks::Watermarks>);

impl WatermarkFile {
    /// Opens the file in the data directory.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn open(data: &DataDir) -> Result<Arc<WatermarkFile>, NodeError> {
        let path = data.watermarks();
        let file = watermarks::Watermarks::open(&path).map_err(|error| store_error(&path, error))?;
        Ok(Arc::new(WatermarkFile(Mutex::new(file))))
    }

    /// Writes the latest watermarks to disk.
    pub fn flush(&self) {
        self.write(watermarks::Watermarks::save);
    }

    /// A failure is only logged, because losing the file only means that some transactions are read again.
    fn write<T>(&self, how: impl FnOnce(&mut watermarks::Watermarks) -> std::io::Result<T>) {
        let mut file = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = how(&mut file) {
            tracing::warn!(
                error = error.line(),
                "the watermarks could not be saved. After a restart, the node may read some transactions \
                 again"
            );
        }
    }
}

impl WatermarkStore for WatermarkFile {
    fn load(&self, direction: &str) -> Option<StoredWatermark> {
        let file = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        file.get(direction).cloned()
    }

    fn save(&self, direction: &str, stored: StoredWatermark) {
        self.write(|file| {
            // A recovery invalidates what was stored before it.
            let recovered = file.get(direction).is_none_or(|known| known.epoch != stored.epoch);
            file.set(direction, stored);
            if recovered { file.save().map(|()| true) } else { file.save_if_due(WallClock.now()) }
        });
    }
}

#[cfg(test)]
mod tests {
    use weft_storage::buffer::BufferOptions;

    use super::*;

    fn store(path: &std::path::Path) -> InstanceStore {
        let data = DataDir::open(path, "sh-1", "shop").expect("a directory of its own");
        let options =
            BufferOptions { instance: "sh.main".into(), budget_bytes: 1 << 20, segment_bytes: 4096 };
        let (buffer, _) = MmapBuffer::open(&data.buffer("sh.main"), options).expect("readable");
        InstanceStore::open(Arc::new(data), "sh.main", Arc::new(buffer)).expect("readable")
    }

    #[test]
    fn what_is_kept_is_void_until_it_is_replaced_whatever_dies() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let at = |pos| Scn::of_transaction(1, 1, pos);
        let before = store(place.path());
        before.record_stamp(at(9), Micros(7)).expect("writable");
        before.save_ledger(&mut std::iter::once(vec![1])).expect("writable");
        let parts = || [vec![1], vec![], vec![2; 99]].into_iter().map(Ok);
        let failing = parts().chain([Err(store_error("spill", RecordError::Kind))]);
        before.replace_by(Box::new(failing)).expect_err("not all of it can be read");
        assert_eq!((before.is_void(), before.load_ledger()), (Ok(false), Ok(Some(vec![vec![1]]))));
        before.replace_by(Box::new(parts())).expect("writable");
        before.forget().expect("writable");
        before.record_stamp(at(5), Micros(6)).expect("writable");
        drop(before);
        let after = store(place.path());
        assert_eq!((after.is_void(), after.load_ledger()), (Ok(true), Ok(None)));
        assert!(after.replacement().expect("readable").eq(parts()));
        assert_eq!(after.stamps_after(Scn::ZERO, 9), Ok(vec![(at(5), Micros(6))]), "only what was copied");
        after.replaced().expect("writable");
        drop(after);
        assert_eq!(store(place.path()).is_void(), Ok(false));
    }
}

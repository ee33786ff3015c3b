//! Opens an event buffer, runs crash recovery, and reports what was recovered and what was lost.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, RwLock};
use std::{fmt, fs, io};

use weft_actors::ports::BufferError;
use weft_core::common::scn::Scn;

use super::{MmapBuffer, Synced};
use crate::buffer::appender::Appender;
use crate::buffer::catalog::Catalog;
use crate::buffer::layout::{META_KIND, Meta, NAME_BYTES_MAX, read_archive};
use crate::buffer::recover::{Recovered, recover};
use crate::buffer::ring::{BufferOptions, Ring};
use crate::data::files::{remove_unfinished, write_atomically};
use crate::data::records::{self, RecordReader};
use crate::data::remedy::REBUILD_DATA;

/// What recovery found and discarded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveryReport {
    /// The recovered history, as `EventBuffer::oldest` and `newest` return it.
    pub oldest: Option<Scn>,
    pub newest: Option<Scn>,
    /// How many bytes after the last complete transaction were discarded.
    pub cut_bytes: u64,
    /// Segments that were dropped because they, or what leads to them, are damaged.
    pub dropped_segments: u64,
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.oldest, self.newest) {
            (Some(oldest), Some(newest)) => {
                write!(out, "it contains the transactions after SCN {oldest} up to SCN {newest}")?
            }
            _ => out.write_str("it is empty")?,
        }
        if self.cut_bytes > 0 || self.dropped_segments > 0 {
            let RecoveryReport { cut_bytes, dropped_segments, .. } = self;
            write!(
                out,
                "; {cut_bytes} bytes of unfinished writes and {dropped_segments} damaged segments were \
                 discarded"
            )?;
        }
        Ok(())
    }
}

impl MmapBuffer {
    /// Opens or creates the buffer in `directory`, which the caller must have locked.
    ///
    /// # Errors
    /// Returns `Damaged` if the buffer belongs to another instance or release, and `Write` if it cannot be
    /// read or written.
    ///
    /// # Panics
    /// The options are outside their documented ranges, which the configuration does not allow.
    pub fn open(
        directory: &Path,
        options: BufferOptions,
    ) -> Result<(MmapBuffer, RecoveryReport), BufferError> {
        assert!(options.segment_bytes >= 4096 && options.instance.len() <= NAME_BYTES_MAX);
        let ring = Ring {
            directory: directory.to_owned(),
            options,
            segments: RwLock::default(),
            newest: RwLock::new(None),
            kept_after: RwLock::new(None),
            waits: AtomicBool::new(false),
        };
        let failed = |error: io::Error| ring.write_error(&error);
        fs::create_dir_all(directory).and_then(|()| remove_unfinished(directory)).map_err(failed)?;
        check_meta(&ring)?;
        let catalog = Catalog::open(&directory.join("catalog")).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => ring.damaged(format!(
                "its catalog of table definitions is not in the format of this release; {REBUILD_DATA}"
            )),
            _ => failed(error),
        })?;
        let recovered = recover(directory, &ring.options.instance, catalog.len()).map_err(failed)?;
        let Recovered { chain, segments, on_disk, cut_bytes, dropped_segments } = recovered;
        // A segment's header has this SCN even if the transaction was evicted. Capture resumes there.
        if let (Some(newest), Some(_)) = (chain.whole, chain.last_frame) {
            ring.set_newest(newest);
        }
        let appender = Appender::resume(chain, segments.last()).map_err(failed)?;
        let appender = Arc::new(Mutex::new(appender));
        let first_number = segments.first().map_or(0, |segment| segment.head.number);
        let synced = Synced { segment: first_number + on_disk, offset: 0 };
        segments.into_iter().for_each(|segment| ring.push(segment));
        let (oldest, newest) = (ring.oldest(), ring.newest());
        let report = RecoveryReport { oldest, newest, cut_bytes, dropped_segments };
        if report.cut_bytes > 0 || report.dropped_segments > 0 {
            tracing::warn!(directory = %directory.display(), %report, "the event buffer lost part of its history");
        }
        let synced = Mutex::new(synced);
        Ok((MmapBuffer { ring: Arc::new(ring), appender, catalog, synced }, report))
    }
}

/// Refuses another instance's buffer; writes the meta file where there is none.
fn check_meta(ring: &Ring) -> Result<(), BufferError> {
    let path = ring.directory.join("meta");
    let own = Meta { instance: ring.options.instance.clone() };
    let found = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let write = || {
                let archive = rkyv::to_bytes::<rkyv::rancor::Error>(&own).map_err(io::Error::other)?;
                let mut file = META_KIND.head().to_vec();
                records::put(&mut file, &archive)?;
                write_atomically(&path, &file)
            };
            return write().map_err(|error| ring.write_error(&error));
        }
        Err(error) => return Err(ring.write_error(&error)),
    };
    let record = RecordReader::new(&found[..], META_KIND).ok().and_then(|mut records| records.next()?.ok());
    match record.and_then(|bytes| read_archive::<Meta>(&bytes)) {
        Some(meta) if meta == own => Ok(()),
        Some(meta) => {
            let whose = format!("it belongs to instance {}, not to {}", meta.instance, own.instance);
            Err(ring.damaged(format!("{whose}; {REBUILD_DATA}")))
        }
        None => {
            Err(ring.damaged(format!("its meta file is not in the format of this release; {REBUILD_DATA}")))
        }
    }
}

//! The file in which a node saves the watermark of each direction.
//!
//! Filtered and skipped transactions advance a watermark without a write to the target. If this file is lost, they are
//! read again.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rkyv::rancor::Error;
use rkyv::util::AlignedVec;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::legacy::PackedWatermark;
use weft_core::transport::channel::recovery::{StoredWatermark, WatermarkRecord};

use super::files::write_atomically;
use super::records::{self, FileKind, RecordReader};

const KIND: FileKind = FileKind { magic: *b"WEFTWTRM", version: 3 };
/// What releases 43a3a41 and e7a59f37 wrote.
const LEGACY_KIND: FileKind = FileKind { version: 2, ..KIND };
/// The file is written at most this often.
const SAVE_EVERY_US: u64 = 1_000_000;

/// The watermarks of this node's directions, keyed by a name that identifies the channel and direction.
#[derive(Debug)]
pub struct Watermarks {
    path: PathBuf,
    of: BTreeMap<String, StoredWatermark>,
    changed: bool,
    saved_at: Option<Micros>,
}

impl Watermarks {
    /// Reads the file at `path`. A missing or damaged file counts as empty.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn open(path: &Path) -> io::Result<Watermarks> {
        let of = match fs::read(path) {
            Ok(file) => decode(&file).unwrap_or_else(|| {
                tracing::warn!(path = %path.display(), "the file of saved watermarks is damaged; channels \
                     will resume from the positions in weft.mark at their targets");
                BTreeMap::new()
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        Ok(Watermarks { path: path.to_owned(), of, changed: false, saved_at: None })
    }

    pub fn get(&self, channel: &str) -> Option<&StoredWatermark> {
        self.of.get(channel)
    }

    /// Sets a watermark in memory.
    pub fn set(&mut self, channel: &str, watermark: StoredWatermark) {
        if self.get(channel) != Some(&watermark) {
            self.of.insert(channel.to_owned(), watermark);
            self.changed = true;
        }
    }

    /// Writes and syncs the file if something has changed and the last attempt was at least a second ago.
    /// Returns whether it wrote.
    ///
    /// # Errors
    /// A file operation failed. A call after another second tries again.
    pub fn save_if_due(&mut self, now: Micros) -> io::Result<bool> {
        let early = self.saved_at.is_some_and(|saved| saved <= now && now.since(saved) < SAVE_EVERY_US);
        if !self.changed || early {
            return Ok(false);
        }
        self.saved_at = Some(now);
        self.save().map(|()| true)
    }

    /// Writes the file now.
    ///
    /// # Errors
    /// A file operation failed.
    pub fn save(&mut self) -> io::Result<()> {
        let all = Vec::from_iter(self.of.iter().map(|(name, stored)| WatermarkRecord::new(name, stored)));
        let archive = rkyv::to_bytes::<Error>(&all).map_err(io::Error::other)?;
        let mut file = KIND.head().to_vec();
        records::put(&mut file, &archive)?;
        write_atomically(&self.path, &file)?;
        self.changed = false;
        Ok(())
    }
}

fn decode(file: &[u8]) -> Option<BTreeMap<String, StoredWatermark>> {
    let all = match archive_in(file, KIND) {
        Some(archive) => rkyv::from_bytes::<Vec<WatermarkRecord>, Error>(&archive).ok()?,
        None => {
            let archive = archive_in(file, LEGACY_KIND)?;
            let packed = rkyv::from_bytes::<Vec<PackedWatermark>, Error>(&archive).ok()?;
            packed.into_iter().map(WatermarkRecord::from).collect()
        }
    };
    Some(all.into_iter().map(WatermarkRecord::into_stored).collect())
}

fn archive_in(file: &[u8], kind: FileKind) -> Option<AlignedVec<16>> {
    let payload = RecordReader::new(file, kind).ok()?.next()?.ok()?;
    let mut aligned = AlignedVec::<16>::with_capacity(payload.len());
    aligned.extend_from_slice(&payload);
    Some(aligned)
}

#[cfg(test)]
mod tests {
    use weft_core::capture::mark::Epoch;
    use weft_core::capture::mark::gtids::{GtidSeries, PulledGtid};
    use weft_core::common::scn::Scn;

    use super::*;

    fn at(pos: u64) -> StoredWatermark {
        let (scn, time) = (Scn::of_transaction(1, 1, pos), Micros(pos));
        let mut stored = StoredWatermark::new(scn, time, Epoch(3), vec![scn]);
        let gtid =
            PulledGtid { epoch: 1, series: GtidSeries(5), number: pos, commit_time: time, last_change: pos };
        stored.gtids.add_up_to(&gtid);
        stored
    }

    /// The types with which the releases wrote version 2.
    #[derive(rkyv::Archive, rkyv::Serialize)]
    struct ReleasedLine {
        channel: String,
        watermark: ReleasedWatermark,
    }

    #[derive(rkyv::Archive, rkyv::Serialize)]
    struct ReleasedWatermark {
        scn: Scn,
        time: Micros,
        epoch: u64,
        committed: Vec<Scn>,
    }

    #[test]
    fn a_file_of_release_e7a59f37_opens_with_its_gtids() {
        let holding = |bytes: [u8; 12]| {
            let mut all = Scn::ZERO.with_row(u32::MAX).to_bytes();
            all[4..16].copy_from_slice(&bytes);
            Scn::from_bytes(&all)
        };
        // The numbers 1 to 40 of series 5.
        let gtids =
            [[1, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 1], [40, 1, 3, 39, 0, 0, 0, 0, 0, 0, 0, 0]].map(holding);
        let scn = Scn::of_transaction(1, 1, 40);
        let committed = vec![scn, gtids[0], gtids[1]];
        let watermark = ReleasedWatermark { scn, time: Micros(40), epoch: 3, committed };
        let lines = vec![ReleasedLine { channel: "orders/sh.main/bj.main".to_owned(), watermark }];
        let mut file = FileKind { magic: *b"WEFTWTRM", version: 2 }.head().to_vec();
        records::put(&mut file, &rkyv::to_bytes::<Error>(&lines).expect("serializable")).expect("short");
        assert_eq!(decode(&file), Some(BTreeMap::from([("orders/sh.main/bj.main".to_owned(), at(40))])));
    }

    #[test]
    fn watermarks_are_written_once_a_second_at_most_and_come_back() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("watermarks");
        let mut marks = Watermarks::open(&path).expect("new");
        let save = |marks: &mut Watermarks, now| marks.save_if_due(Micros(now)).expect("writable");
        assert!(!save(&mut marks, 0), "nothing changed");
        marks.set("orders/sh.main/bj.main", at(1));
        assert!(save(&mut marks, 5));
        marks.set("orders/sh.main/bj.main", at(2));
        assert!(!save(&mut marks, 900_000), "too early");
        assert_eq!(Watermarks::open(&path).expect("sound").get("orders/sh.main/bj.main"), Some(&at(1)));
        assert!(save(&mut marks, 1_000_005));
        marks.set("orders/sh.main/bj.main", at(2));
        assert!(!save(&mut marks, 9_000_000), "nothing changed");
        marks.set("orders/bj.main/sh.main", at(7));
        assert!(save(&mut marks, 3), "a clock that went back does not silence it");
        let marks = Watermarks::open(&path).expect("sound");
        assert_eq!(marks.get("orders/sh.main/bj.main"), Some(&at(2)));
        assert_eq!(marks.get("orders/bj.main/sh.main"), Some(&at(7)));
        assert_eq!(marks.get("other"), None);
    }

    #[test]
    fn a_damaged_file_reads_as_empty() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("watermarks");
        let mut marks = Watermarks::open(&path).expect("new");
        marks.set("orders", at(1));
        marks.save().expect("writable");
        let whole = fs::read(&path).expect("readable");
        for cut in 0..whole.len() {
            fs::write(&path, &whole[..cut]).expect("writable");
            assert_eq!(Watermarks::open(&path).expect("readable").get("orders"), None);
        }
    }
}

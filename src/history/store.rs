//! Stores the history on disk, in one file per hour, which is named after the number of hours since 1970.
//! This is format 1.
//!
//! Each file consists of [`records`]. A record is one line followed by JSON: either a channel's name and a
//! [`HistoryPoint`], or an empty line and a [`HistoryEvent`]. Nothing is synced, because data lost in a crash
//! only leaves a gap in a chart.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use weft_storage::data::records::{self, FileKind, RecordError, RecordReader};

use super::observer::ChannelPoint;
use super::report::{DAY_MS, HistoryEvent, HistoryReport};

const KIND: FileKind = FileKind { magic: *b"WEFTHIST", version: 1 };
const HOUR_MS: u64 = 3_600_000;
/// Once an hour's file has this size, further records are dropped.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Writes the files. All its methods may block on the disk.
pub struct HistoryStore {
    directory: PathBuf,
    /// The hour that is being written, its file, and the file's length.
    open: Option<(u64, File, u64)>,
}

impl HistoryStore {
    pub fn new(directory: PathBuf) -> HistoryStore {
        HistoryStore { directory, open: None }
    }

    /// # Errors
    /// These points and events were not stored. A later call may succeed.
    pub fn append(
        &mut self,
        points: &[ChannelPoint],
        events: &[HistoryEvent],
        now_ms: u64,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        for (channel, point) in points {
            records::put(&mut bytes, format!("{channel}\n{}", serde_json::to_string(point)?).as_bytes())?;
        }
        for event in events {
            records::put(&mut bytes, format!("\n{}", serde_json::to_string(event)?).as_bytes())?;
        }
        let hour = now_ms / HOUR_MS;
        // After a failure, the file is reopened, which truncates any partial record.
        let (_, mut file, mut length) = match self.open.take() {
            Some(open) if open.0 == hour => open,
            _ => self.begin(hour)?,
        };
        if length < FILE_BYTES_MAX {
            file.write_all(&bytes)?;
            length += bytes.len() as u64;
        }
        self.open = Some((hour, file, length));
        Ok(())
    }

    /// Deletes the files that are older than a day, and opens the hour's file after its last complete record.
    fn begin(&self, hour: u64) -> io::Result<(u64, File, u64)> {
        fs::create_dir_all(&self.directory)?;
        for entry in fs::read_dir(&self.directory)?.flatten() {
            let of = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
            if of.is_some_and(|of| of.abs_diff(hour) > DAY_MS / HOUR_MS) {
                fs::remove_file(entry.path())?;
            }
        }
        let path = self.directory.join(hour.to_string());
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
        let whole = match RecordReader::new(BufReader::new(&file), KIND) {
            Ok(mut reader) => {
                reader.by_ref().for_each(drop);
                reader.whole_bytes()
            }
            Err(RecordError::Io(error)) => return Err(error),
            // The file is new, or has another release's format. Losing that hour is better than not recording
            // this one.
            Err(RecordError::Kind | RecordError::Torn { .. }) => 0,
        };
        file.set_len(whole)?;
        if whole == 0 {
            file.write_all(&KIND.head())?;
        }
        Ok((hour, file, whole))
    }
}

/// All events of the last day, and the points of a channel. What cannot be read is left out.
pub fn read(directory: &Path, channel: Option<&str>, now_ms: u64) -> HistoryReport {
    let mut report = HistoryReport { now_ms, ..HistoryReport::default() };
    let since_ms = now_ms.saturating_sub(DAY_MS);
    for hour in since_ms / HOUR_MS..=now_ms / HOUR_MS {
        let Ok(file) = File::open(directory.join(hour.to_string())) else { continue };
        let Ok(reader) = RecordReader::new(BufReader::new(file), KIND) else { continue };
        for record in reader.flatten() {
            match str::from_utf8(&record).ok().and_then(|text| text.split_once('\n')) {
                Some(("", event)) => report.events.extend(serde_json::from_str(event).ok()),
                Some((of, point)) if Some(of) == channel => {
                    report.points.extend(serde_json::from_str(point).ok())
                }
                _ => {}
            }
        }
    }
    report.points.retain(|point| point.time_ms >= since_ms);
    report.events.retain(|event| event.time_ms >= since_ms);
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::report::{HistoryEventKind, HistoryPoint};

    fn write(store: &mut HistoryStore, time_ms: u64) {
        let point = |channel: &str| (channel.to_owned(), HistoryPoint { time_ms, ..HistoryPoint::default() });
        let event = HistoryEvent::new(time_ms, HistoryEventKind::Pause, "a\nb".to_owned());
        store.append(&[point("orders"), point("other")], &[event], time_ms).expect("writable");
    }

    fn times(directory: &Path, now_ms: u64) -> Vec<u64> {
        let HistoryReport { points, events, .. } = read(directory, Some("orders"), now_ms);
        assert_eq!(points.len(), events.len());
        points.iter().map(|point| point.time_ms).collect()
    }

    #[test]
    fn a_restart_goes_on_behind_what_a_crash_left_whole() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        write(&mut HistoryStore::new(directory.path().to_owned()), 1);
        let mut file = OpenOptions::new().append(true).open(directory.path().join("0")).expect("it is there");
        file.write_all(b"torn").expect("writable");
        write(&mut HistoryStore::new(directory.path().to_owned()), 2);
        assert_eq!(times(directory.path(), 3), [1, 2]);
    }

    #[test]
    fn a_day_is_kept_and_a_file_of_another_format_is_passed_over() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut store = HistoryStore::new(directory.path().to_owned());
        (0..40).for_each(|hour| write(&mut store, hour * HOUR_MS));
        assert_eq!(fs::read_dir(directory.path()).expect("it is there").count(), 25);
        assert_eq!(times(directory.path(), 39 * HOUR_MS + 1).len(), 24);
        let mut bytes = fs::read(directory.path().join("30")).expect("it is there");
        bytes[..records::HEAD_BYTES].copy_from_slice(&FileKind { version: 2, ..KIND }.head());
        fs::write(directory.path().join("30"), bytes).expect("writable");
        assert_eq!(times(directory.path(), 39 * HOUR_MS + 1).len(), 23);
    }
}

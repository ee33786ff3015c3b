//! Tests binlog archives and their readers on real directories.

use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use weft_actors::archive::reader::{ArchiveReadError, ArchiveReader, ReadProgress};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::outputs::archive::listing::ReaderBound;
use weft_core::outputs::archive::testing::{TestLog, at, file};
use weft_core::outputs::serve::options::{ClientGtids, DumpError, DumpOptions, MariaDbState};

use super::*;

fn loaded(directory: &Path) -> Arc<DiskArchive> {
    let archive = DiskArchive::new(directory);
    archive.load().expect("it can be read");
    Arc::new(archive)
}

/// Files of so many transactions each; all but the last end with their rotation.
fn filled(transactions: &[u64]) -> (TempDir, Arc<DiskArchive>, Vec<TestLog>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (archive, mut logs, mut sequence) = (loaded(directory.path()), Vec::<TestLog>::new(), 0);
    for (number, count) in (1..).zip(transactions) {
        let (mut log, before) = (TestLog::default(), archive.listing().gtids.to_string());
        let follows = logs.last().map(|last| at(number - 1, last.end()));
        archive.begin(ArchiveFile { follows, ..file(number, &before) }, &log.bytes).expect("it has room");
        let head = log.bytes.len();
        for _ in 0..*count {
            sequence += 1;
            log.transaction(&format!("0-1-{sequence}"));
        }
        if (number as usize) < transactions.len() {
            log.rotate(&format!("binlog.{:06}", number + 1));
        }
        log.bytes[head..].chunks(1_000).try_for_each(|piece| archive.append(piece)).expect("it has room");
        logs.push(log);
    }
    (directory, archive, logs)
}

fn bytes(archive: &DiskArchive, number: u32, from: u64, to: u64) -> Result<Vec<u8>, StoreError> {
    let mut bytes = vec![0; (to - from) as usize];
    archive.open(number)?.read(from, &mut bytes).map(|()| bytes)
}

#[test]
fn a_compressed_file_is_read_from_anywhere_and_by_zstd_itself_and_damage_is_told() {
    let (directory, archive, logs) = filled(&[14_000, 1]);
    let (stored, more) = archive.tidy(u64::MAX).expect("it has room");
    let (plain, path) = (&logs[0].bytes, directory.path().join("000001.zst"));
    assert!(plain.len() > 2 << 20 && stored < plain.len() as u64 / 2 && !more, "{stored} of {}", plain.len());
    let mut packed = std::fs::read(&path).expect("it is there");
    assert!(zstd::decode_all(&packed[..]).expect("it is zstd") == *plain);
    let again = loaded(directory.path());
    assert_eq!(again.listing().files, archive.listing().files);
    for (from, to) in [(0, plain.len()), ((1 << 20) - 1, (1 << 20) + 1), (plain.len() - 1, plain.len())] {
        assert!(bytes(&again, 1, from as u64, to as u64).as_deref() == Ok(&plain[from..to]), "{from}..{to}");
    }
    assert!(bytes(&again, 1, logs[0].end() - 1, logs[0].end() + 1).is_err());
    packed[5_000] ^= 1;
    std::fs::write(&path, packed).expect("it has room");
    assert!(bytes(&again, 1, 4, 100).is_err_and(|error| error.cause.contains("damaged")));
}

#[test]
fn whatever_a_crash_leaves_of_the_newest_file_the_archive_ends_with_a_whole_transaction_and_goes_on() {
    let (directory, archive, logs) = filled(&[2, 2]);
    archive.tidy(u64::MAX).expect("it has room");
    let about = archive.written().expect("it has files").0;
    for length in (0..logs[1].bytes.len()).step_by(7) {
        std::fs::write(directory.path().join("000002"), [&logs[1].bytes[..length], &[0; 40]].concat())
            .expect("room");
        let archive = loaded(directory.path());
        let (newest, written) = archive.written().expect("the first file is there");
        let log = &logs[newest.number as usize - 1];
        assert_eq!(archive.listing().end(), Some(at(newest.number, written)));
        archive.append(&log.bytes[written as usize..]).expect("it continues from there");
        if newest.number == 1 {
            archive.begin(about.clone(), &logs[1].bytes).expect("it has room");
        }
        let listing = archive.listing();
        assert_eq!((listing.history().count(), listing.gtids.to_string()), (2, "0-1-4".into()), "{length}");
    }
}

/// A regression test: a node hung for ever if it read the listing twice while another thread changed it.
#[test]
fn whoever_holds_a_listing_holds_up_no_change_and_sees_none() {
    let (_directory, archive, _) = filled(&[1]);
    let before = archive.listing();
    archive.share(Some(at(1, 4)));
    assert_eq!((before.shared, archive.listing().shared), (None, Some(at(1, 4))));
}

#[test]
fn the_file_before_one_that_is_dropped_grows_again_also_where_it_was_compressed() {
    let (_directory, archive, logs) = filled(&[3, 1]);
    archive.tidy(u64::MAX).expect("it has room");
    archive.drop_newest().expect("it can be deleted");
    let (newest, written) = archive.written().expect("one is left");
    assert_eq!((newest.number, archive.listing().gtids.to_string()), (1, "0-1-3".into()));
    archive.append(&logs[0].bytes[written as usize..]).expect("its rotation comes again");
    assert!(bytes(&archive, 1, 0, logs[0].end()).as_ref() == Ok(&logs[0].bytes));
}

async fn reader(
    archive: &Arc<DiskArchive>,
    file: &str,
    position: u64,
) -> Result<ArchiveReader, ArchiveReadError> {
    let terms = DumpOptions::all(file.into(), position, ClientGtids::None);
    ArchiveReader::open(archive.clone(), terms, ReaderBound::Shared, Duration::from_secs(10)).await
}

fn read_on(reader: &mut ArchiveReader) -> Result<ReadProgress, ArchiveReadError> {
    loop {
        match reader.read(&mut Events::default()) {
            Ok(ReadProgress::More) => {}
            other => return other,
        }
    }
}

#[tokio::test]
async fn a_file_that_is_given_up_while_it_is_read_is_read_to_its_end() {
    let (_directory, archive, logs) = filled(&[5_000, 1, 1]);
    let mut reading = reader(&archive, "binlog.000001", 4).await.expect("it is there");
    assert_eq!(reading.read(&mut Events::default()), Ok(ReadProgress::More));
    assert_eq!(archive.tidy(0).map(|(bytes, _)| bytes), Ok(logs[2].end()), "the newest stays");
    assert_eq!(read_on(&mut reading), Err(DumpError::Missing { file: "binlog.000001".into() }.into()));
    assert_eq!(reading.dump().place(), at(1, logs[0].end()));
}

#[tokio::test]
async fn at_a_gap_a_client_that_has_what_is_missing_is_to_come_again_and_another_is_refused() {
    let missing = DumpError::Missing { file: "binlog.000001".into() };
    for (position, end) in [("0-1-2,7-1-5", ArchiveReadError::Ahead), ("0-1-2,7-1-4", missing.into())] {
        let (_directory, archive, _) = filled(&[2]);
        let state =
            MariaDbState { position: position.parse().expect("a position"), ..MariaDbState::default() };
        let terms = DumpOptions::all(String::new(), 4, ClientGtids::MariaDb(state));
        let mut reading = ArchiveReader::open(archive.clone(), terms, ReaderBound::Primary, Duration::ZERO)
            .await
            .expect("it is found");
        assert_eq!(read_on(&mut reading), Ok(ReadProgress::CaughtUp));
        archive.begin(file(5, "0-1-2,7-1-5"), &TestLog::default().bytes).expect("it has room");
        assert_eq!(read_on(&mut reading), Err(end), "{position}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_ahead_waits_and_one_within_an_event_is_refused() {
    let (_directory, archive, mut logs) = filled(&[2]);
    let (end, later) = (logs[0].end(), logs[0].transaction("0-1-3"));
    assert_eq!(reader(&archive, "binlog.000001", later).await.err(), Some(ArchiveReadError::Ahead));
    let (found, ()) = tokio::join!(reader(&archive, "binlog.000001", later), async {
        tokio::time::sleep(Duration::from_secs(9)).await;
        archive.append(&logs[0].bytes[end as usize..]).expect("it has room");
    });
    assert_eq!(read_on(&mut found.expect("it has come")), Ok(ReadProgress::CaughtUp));
    let begins: Vec<u64> = logs[0].events(4).iter().map(|(at, _)| *at).collect();
    for position in (begins[1]..later).filter(|position| !begins.contains(position)) {
        let read =
            read_on(&mut reader(&archive, "binlog.000001", position).await.expect("the file has that byte"));
        assert!(
            matches!(read, Err(ArchiveReadError::Dump(DumpError::Unreadable { .. }))),
            "{position}: {read:?}"
        );
    }
}

//! Tests binlog dumps of hand-built files. The tests on real servers compare dumps with the servers' own.

use proptest::prelude::*;

use super::dump::ServedDump;
use super::options::{ClientGtids, DumpError, DumpOptions, MariaDbState};
use crate::capture::binlog::control_events::{GtidEvent, Rotate};
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::event_batch::Events;
use crate::capture::binlog::format::verify_checksum;
use crate::common::gtid::{Gtid, GtidState};
use crate::outputs::archive::file::ArchiveFile;
use crate::outputs::archive::listing::{ListedFile, Listing, ReaderBound, ReaderStep};
use crate::outputs::archive::testing::{TestLog, at, file};

/// Files with their bytes.
struct TestArchive {
    listing: Listing,
    logs: Vec<TestLog>,
}

impl TestArchive {
    fn of_one(gtids: &[&str]) -> TestArchive {
        let mut log = TestLog::default();
        for gtid in gtids {
            log.transaction(gtid);
        }
        let files = vec![ListedFile { file: file(1, ""), length: log.end() }];
        let gtids = gtids.join(",").parse().expect("a state");
        TestArchive { listing: Listing { files, gtids, ..Listing::default() }, logs: vec![log] }
    }

    fn log(&self, number: u32) -> &TestLog {
        &self.logs[self.listing.files.iter().position(|one| one.file.number == number).expect("it is listed")]
    }

    fn dump(&self, terms: DumpOptions) -> Result<Vec<Vec<u8>>, DumpError> {
        let (first, position) = self.listing.find(&terms).expect("it is found");
        let (mut dump, mut out) =
            (ServedDump::new(terms, first, position, &self.listing.gtids), Events::default());
        dump.enter(first, position, &self.log(first.number).events(4)[0].1, &mut out)?;
        while !dump.is_done() {
            match self.listing.next_step(dump.place(), ReaderBound::All) {
                ReaderStep::Read(end) => {
                    let events = self.log(dump.place().number).events(dump.place().position);
                    events
                        .iter()
                        .filter(|(at, _)| *at < end)
                        .try_for_each(|(_, event)| dump.event(event, &mut out))?;
                }
                ReaderStep::Enter(next) => {
                    _ = dump.enter(next, next.start, &self.log(next.number).events(4)[0].1, &mut out)?
                }
                _ => break,
            }
        }
        Ok(out.iter().map(<[u8]>::to_vec).collect())
    }
}

fn header(event: &[u8]) -> EventHeader {
    EventHeader::parse(event).expect("it has one")
}

/// Returns the transactions of a dump, each with the client's file and position after it.
fn transactions(events: &[Vec<u8>]) -> Vec<(Gtid, String, u64)> {
    let (mut all, mut name, mut open) = (Vec::new(), String::new(), None);
    for event in events {
        let content = &event[..event.len() - if verify_checksum(event).is_ok() { 4 } else { 0 }];
        match header(event).kind {
            EventType::Rotate => name = Rotate::parse(content).expect("it is whole").file,
            EventType::Gtid => open = Some(GtidEvent::parse(content).expect("it is whole").gtid),
            EventType::Xid => {
                all.push((open.take().expect("it began"), name.clone(), header(event).log_pos.into()))
            }
            _ => {}
        }
    }
    all
}

fn by_state(state: MariaDbState) -> DumpOptions {
    DumpOptions::all(String::new(), 4, ClientGtids::MariaDb(state))
}

fn state(position: &str) -> MariaDbState {
    MariaDbState { position: position.parse().expect("a position"), ..MariaDbState::default() }
}

fn sent(archive: &TestArchive, state: MariaDbState) -> Result<String, DumpError> {
    let gtids: Vec<String> =
        transactions(&archive.dump(by_state(state))?).iter().map(|one| one.0.to_string()).collect();
    Ok(gtids.join(" "))
}

proptest! {
    /// The promoted replica committed the two domains in another order, and the archive may have reached any
    /// point.
    #[test]
    fn over_a_seam_every_client_gets_each_transaction_once_wherever_it_comes_back(
        domains in proptest::collection::vec(0u32..2, 1..12), order in proptest::collection::vec(any::<bool>(), 12),
        archived in 0usize..12,
    ) {
        let sequence = |index: usize| domains[..=index].iter().filter(|domain| **domain == domains[index]).count();
        let written: Vec<Gtid> = (0..domains.len()).map(|index| Gtid::mariadb(domains[index], 1, sequence(index) as u64)).collect();
        let (mut old, mut had) = (TestLog::default(), GtidState::default());
        for gtid in written.iter().take(archived) {
            old.transaction(&gtid.to_string());
            had.advance(gtid);
        }
        let mut queues = [0, 1].map(|of| written.iter().zip(&domains).filter(move |(_, domain)| **domain == of).map(|one| one.0));
        let mut replayed: Vec<Gtid> = order.iter().filter_map(|which| queues[usize::from(*which)].next().cloned()).collect();
        replayed.extend(queues.into_iter().flatten().cloned().chain([Gtid::mariadb(0, 2, 50)]));
        let (mut new, mut start, mut end) = (TestLog::default(), None, had.clone());
        for gtid in &replayed {
            if !had.has(gtid) {
                start.get_or_insert(new.end());
                end.advance(gtid);
            }
            new.transaction(&gtid.to_string());
        }
        let (follows, start) = (Some(at(1, old.end())), start.expect("one is new"));
        let seam = ArchiveFile { follows, start, before: had.clone(), had: Some(had), ..file(1_000_001, "") };
        let files = vec![ListedFile { file: file(1, ""), length: old.end() }, ListedFile { file: seam, length: new.end() }];
        let archive = TestArchive { listing: Listing { files, gtids: end, ..Listing::default() }, logs: vec![old, new] };

        let dump = |terms| transactions(&archive.dump(terms).expect("it is given"));
        let all = dump(DumpOptions::all(String::new(), 4, ClientGtids::None));
        prop_assert_eq!(all.len(), replayed.len());
        prop_assert!(replayed.iter().all(|gtid| all.iter().any(|one| one.0 == *gtid)));
        let mut client = MariaDbState::default();
        for (index, (gtid, name, position)) in all.iter().enumerate() {
            client.position.advance(gtid);
            prop_assert_eq!(&dump(DumpOptions::all(name.clone(), *position, ClientGtids::None))[..], &all[index + 1..]);
            prop_assert_eq!(&dump(by_state(client.clone()))[..], &all[index + 1..]);
        }
        let whole = dump(DumpOptions::all("binlog.1000001".into(), 4, ClientGtids::None));
        prop_assert!(whole.iter().map(|one| &one.0).eq(&replayed), "who begins before the seam gets the file as it is");
    }
}

#[test]
fn an_absent_domain_is_sent_whole_and_a_hole_is_refused_only_to_the_strict() {
    let archive = TestArchive::of_one(&["0-1-1", "7-1-1", "0-1-3", "7-1-2", "0-2-4"]);
    assert_eq!(sent(&archive, state("0-1-3")).as_deref(), Ok("7-1-1 7-1-2 0-2-4"));
    assert_eq!(sent(&archive, state("0-1-2,7-1-2")).as_deref(), Ok("0-1-3 0-2-4"));
    let strict = MariaDbState { is_strict: true, ..state("0-1-2,7-1-2") };
    assert_eq!(sent(&archive, strict), Err(DumpError::Hole("0-1-2".into())));
    let by_sequence = MariaDbState { ignores_duplicates: true, ..state("0-1-3,7-9-5") };
    assert_eq!(sent(&archive, by_sequence).as_deref(), Ok("0-2-4"));
}

#[test]
fn a_domain_that_comes_to_be_written_by_another_server_is_not_skipped_for_ever() {
    let mut archive = TestArchive::of_one(&["0-1-1", "5-1-1", "5-1-2"]);
    archive.listing.gtids = "0-1-1".parse().expect("a state");
    assert_eq!(sent(&archive, state("0-1-1,5-9-2")), Err(DumpError::Diverged("5-9-2".into())));
}

#[test]
fn a_dump_until_some_gtids_ends_there_and_says_so() {
    let archive = TestArchive::of_one(&["0-1-1", "7-1-1", "0-1-2", "7-1-2", "0-1-3"]);
    let until =
        |text: &str, stops_before| MariaDbState { until: text.parse().ok(), stops_before, ..state("") };
    assert_eq!(sent(&archive, until("0-1-2,7-1-1", false)).as_deref(), Ok("0-1-1 7-1-1 0-1-2"));
    assert_eq!(sent(&archive, until("0-1-2", true)).as_deref(), Ok("0-1-1"));
    for asked in [until("0-1-2", false), until("0-1-2", true), until("", false)] {
        let events = archive.dump(by_state(asked)).expect("it is given");
        let last = events.last().expect("there are some");
        assert_eq!((header(last).kind, last[22] & 0x10), (EventType::GtidList, 0x10));
    }
}

#[test]
fn who_counts_bytes_gets_as_many_as_the_file_has_and_who_knows_no_checksums_nothing() {
    let archive = TestArchive::of_one(&["0-1-1"]);
    let old = DumpOptions {
        capability: 0,
        annotations: false,
        ..DumpOptions::all(String::new(), 4, ClientGtids::None)
    };
    let events = archive.dump(old.clone()).expect("it is given");
    assert_eq!(events[1..].concat().len() as u64, archive.logs[0].end() - 4);
    assert!(
        events[1..].iter().all(|event| header(event).kind.code() < 160 && verify_checksum(event).is_ok())
    );
    assert_eq!(archive.dump(DumpOptions { checksum: None, ..old }), Err(DumpError::UnknownChecksum));
}

#[test]
fn no_heartbeat_names_a_place_within_a_transaction_that_is_left_out() {
    let archive = TestArchive::of_one(&["0-1-1"]);
    let (file, events) = (&archive.listing.files[0].file, archive.logs[0].events(4));
    let (mut dump, mut out) =
        (ServedDump::new(by_state(state("0-1-1")), file, 4, &archive.listing.gtids), Events::default());
    dump.enter(file, 4, &events[0].1, &mut out).expect("it is sound");
    events[1..4].iter().try_for_each(|(_, event)| dump.event(event, &mut out)).expect("they are sound");
    dump.heartbeat(&mut out);
    assert_eq!(out.iter().last().map(|beat| u64::from(header(beat).log_pos)), Some(events[2].0));
}

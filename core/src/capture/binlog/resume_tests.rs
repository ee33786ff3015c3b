//! Tests of where capture resumes after restarts, failovers and lost transactions.

use super::*;
use crate::common::stop::{Reason, StopCode};

fn gtids(text: &str) -> GtidPosition {
    text.parse().expect("a GTID position")
}

fn captured() -> CaptureProgress {
    let server = CapturedServer { epoch: 1, server_id: 11, log_base: "binlog".into() };
    CaptureProgress {
        scn: Scn::of_transaction(1, 7, 1_234),
        server,
        gtids: gtids("11-11-500"),
        begun: gtids("11-11-3"),
        overtaken_by: None,
        gap_end: None,
        unrecorded: None,
        flavour: Some(Flavour::MariaDb),
        lost: false,
    }
}

/// The history of server 11 up to this transaction, in epoch 1.
fn held(newest: u64) -> BufferedHistory {
    let gtid = format!("11-11-{newest}");
    BufferedHistory {
        scn: Scn::of_transaction(1, 7, newest),
        server: Some(CapturedServer { epoch: 1, server_id: 11, log_base: "binlog".into() }),
        gtids: gtids(&gtid),
        newest: Some(Gtid::mariadb(11, 11, newest)),
    }
}

/// Another node captured up to transaction 100 of server 11 and moved on.
fn begun(epoch: u32, server_id: u32) -> NewestEpoch {
    let server = CapturedServer { epoch, server_id, log_base: "log".into() };
    let switch = |epoch| EpochBoundary { epoch, starts_at_position: false, gtids: gtids("11-11-100") };
    let earlier = (2..epoch).map(switch).fold(EarlierEpochs::default(), EarlierEpochs::then);
    NewestEpoch { server, scn: Scn::of_transaction(epoch, 0, 0), gtids: gtids("11-11-100"), earlier }
}

/// The same in epoch 4, at server 12.
fn begun_behind(earlier: &str) -> NewestEpoch {
    NewestEpoch { earlier: earlier.parse().expect("beginnings"), ..begun(4, 12) }
}

/// How a node with this buffer resumes at server `server_id`, where other nodes captured up to 300.
fn returns(held: Option<BufferedHistory>, begun: NewestEpoch, server_id: u32) -> Resume {
    let captured = CaptureProgress::new(begun, held, Some(Flavour::MariaDb));
    let server = server(server_id, "11-12-300");
    resume(
        &captured,
        &ConnectedServer { server, file: "log.000009".into(), position: 9_999, ends: Vec::new() },
    )
}

fn after(position: &str, epoch: u32) -> Resume {
    Resume::After { gtids: gtids(position), epoch, log_base: "log".into() }
}

/// It followed up to transaction 50 and was cut off; then the instance got another server, once or more
/// often, and the same one again. Readers have come to any place in the epochs that it missed.
#[test]
fn a_node_that_missed_a_switch_captures_what_it_lacks_in_an_epoch_of_its_own() {
    assert_eq!(returns(Some(held(50)), begun(2, 12), 12), after("11-11-50", 3));
    assert_eq!(returns(Some(held(50)), begun(3, 11), 11), after("11-11-50", 4), "there and back");
    assert_eq!(returns(Some(held(50)), begun(2, 12), 13), after("11-11-50", 3), "and now a third");
}

/// The server lost transactions 48 to 50, and reused their GTIDs. The process that resynchronized died before
/// it, or a follower, had replaced its buffer.
#[test]
fn a_node_that_missed_the_beginning_anew_does_not_go_on_by_its_gtids() {
    let anew = || NewestEpoch { scn: Scn::of_transaction(2, 9, 4_000), ..begun(2, 11) };
    for newest in [50, 100, 120] {
        let resumed = returns(Some(held(newest)), anew(), 11);
        assert!(matches!(&resumed, Resume::BeforeGap(why) if why.is_gap()), "{resumed:?}");
    }
    assert_eq!(returns(None, anew(), 11), Resume::At { file: "log.000009".into(), position: 4_000 });
}

#[test]
fn a_node_that_has_all_from_before_the_switch_goes_on_in_the_same_epoch_as_the_others() {
    assert_eq!(returns(Some(held(100)), begun(2, 12), 12), after("11-11-100", 2));
    assert_eq!(returns(Some(held(100)), begun(3, 11), 11), after("11-11-100", 3), "there and back");
    assert_eq!(returns(None, begun(2, 12), 12), after("11-11-100", 2), "it holds nothing");
}

/// The former serving node had captured up to 120 when it was cut off. The follower took over at 100.
#[test]
fn a_node_that_held_more_than_was_gone_on_with_is_set_back() {
    assert!(
        matches!(returns(Some(held(120)), begun(2, 12), 12), Resume::SetBack { reason, .. } if reason.text.contains("epoch 2"))
    );
    // What left no frame is read again nowhere.
    let silent = BufferedHistory { gtids: gtids("11-11-120"), ..held(100) };
    assert_eq!(returns(Some(silent), begun(2, 12), 12), after("11-11-120", 2));
}

/// The node once resumed after 120, and readers in the other node's epoch never saw the transactions in
/// between.
#[test]
fn so_is_one_that_has_only_a_first_copy_of_more() {
    let copy = |newest| BufferedHistory { newest: None, ..held(newest) };
    assert!(matches!(returns(Some(copy(120)), begun(2, 12), 12), Resume::SetBack { .. }));
    assert_eq!(returns(Some(copy(100)), begun(2, 12), 12), after("11-11-100", 2));
    let went_on_itself = BufferedHistory { server: Some(begun(2, 12).server), ..copy(120) };
    assert_eq!(returns(Some(went_on_itself), begun(2, 12), 12), after("11-11-120", 2));
}

/// A reader was in epoch 2 at transaction 30. It was served from after 50, and never got the transactions in
/// between.
#[test]
fn a_node_is_set_back_to_the_earliest_beginning_of_all_epochs_that_it_missed() {
    let set_back_to = |held, earlier| match returns(Some(held), begun_behind(earlier), 12) {
        Resume::SetBack { to, .. } => Some(to),
        _ => None,
    };
    for earlier in ["2 after 11-11-20\n3 after 11-11-40", "2 after 11-11-40\n3 after 11-11-20"] {
        for held in [held(30), held(50), held(100), held(120), BufferedHistory { newest: None, ..held(50) }] {
            assert_eq!(set_back_to(held, earlier), Some(gtids("11-11-20")), "{earlier}");
        }
        let set_back = BufferedHistory { newest: None, ..held(20) };
        assert_eq!(returns(Some(set_back), begun_behind(earlier), 12), after("11-11-20", 5));
    }
    let in_epoch_2 = BufferedHistory { scn: Scn::of_transaction(2, 3, 400), ..held(50) };
    assert_eq!(set_back_to(in_epoch_2, "1 anew \n2 after 11-11-20\n3 after 11-11-50"), None);
}

#[test]
fn a_node_that_missed_a_hundred_switches_is_set_back_to_the_earliest_of_them() {
    let first = EpochBoundary { epoch: 2, starts_at_position: false, gtids: gtids("11-11-20") };
    let newest = begun(100, 12);
    let later = newest.earlier.iter().skip(1).cloned();
    let earlier = later.fold(EarlierEpochs::default().then(first), EarlierEpochs::then);
    let resumed = returns(Some(held(50)), NewestEpoch { earlier, ..newest }, 12);
    assert!(matches!(&resumed, Resume::SetBack { to, .. } if *to == gtids("11-11-20")), "{resumed:?}");
}

/// An older release shortened the list, or the account could not add the column.
#[test]
fn a_node_that_missed_a_switch_which_is_not_recorded_does_not_capture() {
    for earlier in ["", "3 after 11-11-100"] {
        let resumed = returns(Some(held(50)), begun_behind(earlier), 12);
        let names_it = |why: &Reason| why.text.contains("epoch 2") && why.is_gap();
        assert!(matches!(&resumed, Resume::BeforeGap(why) if names_it(why)), "{resumed:?}");
    }
    let was_there = BufferedHistory { server: Some(begun(3, 11).server), ..held(50) };
    assert_eq!(returns(Some(was_there), begun_behind(""), 12), after("11-11-50", 5));
    assert_eq!(returns(None, begun_behind(""), 12), after("11-11-100", 4), "older readers are refused");
}

#[test]
fn a_switch_behind_a_gap_does_not_hide_it_from_a_node_that_missed_both() {
    let returns = |held| returns(Some(held), begun_behind("1 anew \n2 anew 11-11-60\n3 after 11-11-70"), 12);
    assert!(matches!(returns(held(50)), Resume::BeforeGap(why) if why.text.contains("epoch 2")));
    let behind_it = BufferedHistory { scn: Scn::of_transaction(2, 3, 400), ..held(65) };
    assert_eq!(returns(behind_it), after("11-11-65", 5));
}

#[test]
fn a_node_in_the_newest_epoch_goes_on_at_its_place() {
    let server = CapturedServer { epoch: 2, server_id: 12, log_base: "log".into() };
    let held = BufferedHistory { scn: Scn::of_transaction(2, 3, 400), server: Some(server), ..held(200) };
    let at = Resume::At { file: "log.000003".into(), position: 400 };
    assert_eq!(returns(Some(held.clone()), begun(2, 12), 12), at);
    assert_eq!(returns(Some(held), begun(2, 12), 13), after("11-11-200", 3));
}

fn server(server_id: u32, position: &str) -> Candidate {
    Candidate {
        address: "db:3306".into(),
        server_id,
        flavour: Flavour::MariaDb,
        writable: true,
        replicates_from: Vec::new(),
        gtids: gtids(position),
        written: Vec::new(),
    }
}

fn connected() -> ConnectedServer {
    let (server, file) = (server(11, "11-11-500"), "binlog.000007".to_owned());
    ConnectedServer { server, file, position: 1_234, ends: ends(7, 1_234) }
}

/// Of the oldest file.
fn ends(log_index: u32, log_pos: u64) -> Vec<LogPosition> {
    vec![LogPosition { log_index, log_pos }]
}

#[test]
fn the_same_server_goes_on_at_the_place() {
    let at = Resume::At { file: "binlog.000007".into(), position: 1_234 };
    assert_eq!(resume(&captured(), &connected()), at);
    let later = ConnectedServer { file: "binlog.000009".into(), position: 4, ..connected() };
    assert_eq!(resume(&captured(), &later), at);
}

/// All was captured, the nodes were stopped, and the binlog was flushed and purged meanwhile.
#[test]
fn a_place_in_a_purged_file_is_found_by_gtid_in_the_same_epoch() {
    let purged = ConnectedServer { file: "binlog.000009".into(), ends: ends(8, 500), ..connected() };
    let after = Resume::After { gtids: gtids("11-11-500"), epoch: 1, log_base: "binlog".into() };
    assert_eq!(resume(&captured(), &purged), after);
    let without_gtids = CaptureProgress { gtids: gtids(""), ..captured() };
    assert!(matches!(resume(&without_gtids, &purged), Resume::At { .. }), "the server says that it is gone");
    let kept = ConnectedServer { ends: ends(7, 1_234), ..purged };
    assert!(matches!(resume(&captured(), &kept), Resume::At { .. }));
}

#[test]
fn a_server_that_lost_its_last_transactions_stops_capture() {
    let back = ConnectedServer { position: 1_000, ..connected() };
    assert!(
        matches!(resume(&captured(), &back), Resume::Lost { reason, certain: true } if reason.code == StopCode::TransactionsLost)
    );
    let reset = ConnectedServer { file: "binlog.000001".into(), position: 9_999, ..connected() };
    assert!(matches!(resume(&captured(), &reset), Resume::Lost { certain: true, .. }));
}

/// Its GTIDs and its place are beyond what was captured when it is first looked at.
#[test]
fn a_file_that_a_crash_cut_short_stops_capture_also_once_it_is_purged() {
    let grown =
        ConnectedServer { file: "binlog.000008".into(), server: server(11, "11-11-900"), ..connected() };
    let cut = ConnectedServer { ends: ends(7, 1_233), ..grown.clone() };
    assert!(matches!(resume(&captured(), &cut), Resume::Lost { certain: true, .. }));
    let purged = ConnectedServer { ends: ends(8, 1_234), ..grown.clone() };
    assert!(matches!(resume(&CaptureProgress { lost: true, ..captured() }, &purged), Resume::Lost { .. }));
    let unreadable = ConnectedServer { ends: ends(7, 0), ..grown };
    assert!(matches!(resume(&captured(), &unreadable), Resume::At { .. }), "the dump says what it is");
}

#[test]
fn a_binlog_that_was_reset_and_has_grown_past_the_place_stops_capture() {
    let reset =
        ConnectedServer { file: "binlog.000009".into(), server: server(11, "11-11-20"), ..connected() };
    assert!(
        matches!(resume(&captured(), &reset), Resume::Lost { reason, certain: true } if reason.code == StopCode::TransactionsLost)
    );
    let empty = ConnectedServer { server: server(11, ""), ..reset };
    assert!(matches!(resume(&captured(), &empty), Resume::Lost { certain: true, .. }));
    // Two servers of one domain that replicate from each other number without regard to the other.
    let interleaved = ConnectedServer { server: server(11, "11-12-499"), ..connected() };
    assert!(matches!(resume(&captured(), &interleaved), Resume::At { .. }));
}

#[test]
fn another_server_goes_on_by_gtid_in_the_next_epoch_if_it_has_everything() {
    let other = ConnectedServer { server: server(12, "11-12-501"), file: "log.000002".into(), ..connected() };
    let after = Resume::After { gtids: gtids("11-11-500"), epoch: 2, log_base: "log".into() };
    assert_eq!(resume(&captured(), &other), after);
    let behind = ConnectedServer { server: server(12, "11-12-499"), ..other };
    assert!(
        matches!(resume(&captured(), &behind), Resume::Stop(reason) if reason.code == StopCode::TransactionsLost)
    );
}

/// Transactions of MySQL may have no GTIDs, and an empty position is contained in any other.
#[test]
fn a_server_of_the_other_flavour_stops_capture() {
    let of_mysql = CaptureProgress { gtids: gtids(""), flavour: Some(Flavour::MySql), ..captured() };
    let other = ConnectedServer { server: server(12, "11-12-501"), ..connected() };
    assert!(
        matches!(resume(&of_mysql, &other), Resume::Stop(reason) if reason.is_gap() && reason.text.contains("MariaDB server"))
    );
}

/// Capture moved to server 12 in epoch 2, and the connection broke before a transaction arrived. The newest
/// SCN is a position in the files of server 11, which were longer.
#[test]
fn a_switch_after_which_nothing_was_captured_yet_goes_on_by_gtid_in_the_same_epoch() {
    let server = CapturedServer { epoch: 2, server_id: 12, log_base: "log".into() };
    let captured = CaptureProgress { server, ..captured() };
    let other =
        ConnectedServer { server: self::server(12, "11-12-501"), file: "log.000002".into(), ..connected() };
    let after = Resume::After { gtids: gtids("11-11-500"), epoch: 2, log_base: "log".into() };
    assert_eq!(resume(&captured, &other), after);
    let forgotten = CaptureProgress { scn: Scn::of_transaction(2, 0, 0), ..captured.clone() };
    assert_eq!(resume(&forgotten, &other), after, "as it is stored in the instance");
    let behind = ConnectedServer { server: self::server(12, "11-11-499"), ..other };
    assert!(matches!(resume(&captured, &behind), Resume::Lost { certain: true, .. }));
}

#[test]
fn what_mysql_does_not_list_yet_is_looked_for_again() {
    let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    let of_mysql = CaptureProgress {
        gtids: gtids(&format!("{uuid}:1-500")),
        flavour: Some(Flavour::MySql),
        ..captured()
    };
    let server = Candidate { flavour: Flavour::MySql, ..server(11, &format!("{uuid}:1-499")) };
    let late = ConnectedServer { server, ..connected() };
    assert!(matches!(resume(&of_mysql, &late), Resume::Lost { certain: false, .. }));
    let shorter = ConnectedServer { position: 1_000, ..late.clone() };
    assert!(matches!(resume(&of_mysql, &shorter), Resume::Lost { certain: true, .. }));
    let known = CaptureProgress { lost: true, ..of_mysql };
    assert!(matches!(resume(&known, &late), Resume::Lost { certain: true, .. }));
}

#[test]
fn a_server_that_lost_transactions_is_known_for_it_when_it_has_as_many_again() {
    let captured = CaptureProgress { lost: true, ..captured() };
    assert!(matches!(resume(&captured, &connected()), Resume::Lost { certain: true, .. }));
    let promoted = ConnectedServer { server: server(12, "11-11-500"), ..connected() };
    assert!(matches!(resume(&captured, &promoted), Resume::After { .. }), "another has them");
}

#[test]
fn history_of_an_older_server_has_no_place() {
    let server = CapturedServer { epoch: 2, server_id: 12, log_base: "log".into() };
    let place = server.place_after(Scn::of_transaction(2, 3, 400));
    assert_eq!(place, Some(("log.000003".into(), 400)));
    assert_eq!(server.place_after(Scn::of_transaction(1, 7, 1_234)), None);
}

/// A new site whose primary was switched before its first frame refused the backlog of the others as too old.
#[test]
fn only_a_node_that_had_not_come_to_an_epoch_forgets_the_versions_from_before_it() {
    let begun = gtids("0-11-7");
    let horizon = |versions_to, reached: Option<&str>| {
        horizon_without_frames(&begun, Micros(versions_to), reached.map(gtids).as_ref())
    };
    assert_eq!(horizon(50, None), Some(Micros(51)));
    assert_eq!(horizon(50, Some("0-11-6")), Some(Micros(51)));
    assert_eq!(horizon(50, Some("0-11-7")), None);
    assert_eq!(horizon(0, None), None, "the first epoch has nothing before it");
}

/// A dump would wait for ever for a place that is not there, or find other transactions at it.
#[test]
fn only_the_captured_server_has_a_place_and_only_in_a_file_that_reaches_it() {
    let CaptureProgress { server, scn, .. } = captured();
    let has = |scn, id, log_index, log_pos| server.still_has(scn, id, &[LogPosition { log_index, log_pos }]);
    assert!(has(scn, 11, 7, 1_234));
    assert!(!has(scn, 13, 7, 1_234) && !has(scn, 11, 7, 1_233) && !has(scn, 11, 8, 1_234));
    assert!(!has(Scn::of_transaction(2, 7, 1_234), 11, 7, 1_234));
}

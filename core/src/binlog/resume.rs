//! Where capture goes on after a start or a lost connection: a pure decision over what was captured
//! and who answers behind the address now.

use std::borrow::Borrow;

use super::format::Format;
use super::primary::{Candidate, LastCaptured};
use crate::catalog::{CatalogEntry, CatalogItem};
use crate::flavour::Flavour;
use crate::gtid::{Gtid, GtidPosition};
use crate::scn::{LogPosition, Scn};
use crate::stop::BEGIN_ANEW;

/// The server that an epoch is captured from.
#[derive(Debug, Clone, PartialEq)]
pub struct CapturedServer {
    pub epoch: u32,
    pub server_id: u32,
    /// Names of binlog files without the number: `binlog` for `binlog.000007`.
    pub log_base: String,
}

impl CapturedServer {
    /// The one that the schema history names last; None: it names none yet.
    pub fn newest_of(catalog: &[impl Borrow<CatalogEntry>]) -> Option<CapturedServer> {
        CapturedServer::all_of(catalog).next()
    }

    /// All that it names, the newest first.
    pub fn all_of(catalog: &[impl Borrow<CatalogEntry>]) -> impl Iterator<Item = CapturedServer> {
        catalog.iter().rev().map(Borrow::borrow).filter_map(|entry| match &entry.what {
            CatalogItem::Server { server_id, log_base } => Some(CapturedServer {
                epoch: entry.began.epoch,
                server_id: *server_id,
                log_base: log_base.clone(),
            }),
            _ => None,
        })
    }

    /// File and position from which the history after this SCN can be read again; None: it was captured
    /// from an older server of the instance, whose positions say nothing any more.
    pub fn place_after(&self, after: Scn) -> Option<(String, u64)> {
        (after.epoch == self.epoch && after.log_index > 0)
            .then(|| (log_name(&self.log_base, after.log_index), after.log_pos))
    }
}

/// Where the newest epoch of an instance's history begins: what the instance itself says.
#[derive(Debug, Clone, PartialEq)]
pub struct Begun {
    pub server: CapturedServer,
    /// File number 0: after `gtids`, wherever that is in the files.
    pub scn: Scn,
    pub gtids: GtidPosition,
}

/// What a node holds of an instance's history.
#[derive(Debug, Clone, PartialEq)]
pub struct BufferedHistory {
    /// End of the newest transaction that the buffer holds.
    pub scn: Scn,
    /// Whom the node went on from last; None: its schema history names nobody.
    pub server: Option<CapturedServer>,
    /// GTIDs up to `scn`, and of what passed since without a frame.
    pub gtids: GtidPosition,
    /// Of the newest transaction in the buffer, if it has one.
    pub newest: Option<Gtid>,
}

/// What was captured so far.
#[derive(Debug, Clone, PartialEq)]
pub struct CaptureProgress {
    /// End of the newest transaction that the buffer holds, or where history begins. Of an older epoch
    /// than the server's where nothing of that server was captured yet, or with file number 0: only `gtids` say where it begins.
    pub scn: Scn,
    /// Whom capture went on from last, here or at another node.
    pub server: CapturedServer,
    /// GTIDs up to `scn`.
    pub gtids: GtidPosition,
    /// What was captured before the epoch of `server` began: by another node, maybe, that had come further.
    pub begun: GtidPosition,
    /// The buffer holds more than that, of an older epoch.
    pub overtook: bool,
    /// Of the server's kind; None: nothing was captured yet.
    pub flavour: Option<Flavour>,
    /// The server was seen to lack some of it.
    pub lost: bool,
}

impl CaptureProgress {
    /// Puts together what the node holds and what the instance says. A node that was away while capture moved
    /// to another server knows nothing of the newest epoch.
    pub fn new(begun: Begun, held: Option<BufferedHistory>, flavour: Option<Flavour>) -> CaptureProgress {
        let Begun { server, scn: beginning, gtids: start } = begun;
        let (scn, server, gtids, overtook) = match held {
            None => (beginning, server, start.clone(), false),
            Some(BufferedHistory { scn, gtids, newest, .. }) if scn.epoch < server.epoch => {
                let overtook = newest.is_some_and(|newest| !start.has(&newest));
                (scn, server, gtids, overtook)
            }
            Some(BufferedHistory { scn, server: known, gtids, .. }) => {
                // What the checkpoint does not say any more, if it was lost.
                let mut all = if scn.epoch == server.epoch { start.clone() } else { GtidPosition::default() };
                all.follow(&gtids);
                (scn, known.unwrap_or(server), all, false)
            }
        };
        CaptureProgress { scn, server, gtids, begun: start, overtook, flavour, lost: false }
    }
}

/// Who answers now.
#[derive(Debug, Clone, PartialEq)]
pub struct Answering {
    pub server: Candidate,
    /// Binlog file being written, and the position in it.
    pub file: String,
    pub position: u64,
    /// Where each of its binlog files ends, the oldest first; empty: not known.
    pub ends: Vec<LogPosition>,
}

/// How to go on.
#[derive(Debug, Clone, PartialEq)]
pub enum Resume {
    /// The same server: at this place of its binlog.
    At { file: String, position: u64 },
    /// Another server that has all that was captured, or the same one where no file has the place any more, or
    /// where capture had moved to it and got no further: after the GTIDs, in this epoch.
    After { gtids: GtidPosition, epoch: u32, log_base: String },
    /// What is held is not the beginning of the instance's history any more: another node, which had not come
    /// as far, went on from before its end. It is to be dropped, as reading those transactions again would
    /// give them other versions.
    Anew(String),
    /// Changes were lost; a person must see to it. One line: what and what to do.
    Stop(String),
    /// The same, and the captured server itself lost them. It is to be remembered: once it has written as
    /// much again, nothing else shows it. If it is not `certain` it is to be looked for again after a while:
    /// MySQL lists a transaction when it has committed, and that may be long after its dumps had it, where
    /// it waits for the word of a semi-synchronous replica.
    Lost { reason: String, certain: bool },
}

/// The flavour of the server that wrote what was captured last; None: nothing was captured yet.
pub fn captured_flavour(catalog: &[impl Borrow<CatalogEntry>]) -> Option<Flavour> {
    catalog.iter().rev().map(Borrow::borrow).find_map(|entry| match &entry.what {
        CatalogItem::Format(event) => Format::parse(event).ok().map(|format| format.flavour),
        _ => None,
    })
}

/// Decides how capture goes on.
pub fn resume(captured: &CaptureProgress, answering: &Answering) -> Resume {
    match by_what_it_says(captured, answering) {
        Resume::At { .. } | Resume::After { .. }
            if captured.lost && answering.server.server_id == captured.server.server_id =>
        {
            let reason = format!(
                "{} lacked transactions that were captured when it was looked at before, and has written others since: \
                 the server lost its last transactions, or its binlog was reset; promote a server that has them, or \
                 {BEGIN_ANEW}",
                answering.server.address
            );
            Resume::Lost { reason, certain: true }
        }
        Resume::Lost { reason, certain } => Resume::Lost { reason, certain: certain || captured.lost },
        otherwise => otherwise,
    }
}

fn by_what_it_says(captured: &CaptureProgress, answering: &Answering) -> Resume {
    if let Some(flavour) = captured.flavour.filter(|flavour| *flavour != answering.server.flavour) {
        return Resume::Stop(format!(
            "{} is a {} server, and {flavour} was captured: neither reads the other's GTIDs; give the instance back to \
             its server, or {BEGIN_ANEW}",
            answering.server.address, answering.server.flavour
        ));
    }
    let Some((log_base, log_index)) = split_log_name(&answering.file) else {
        return Resume::Stop(format!("the binlog file '{}' has no number at its end", answering.file));
    };
    // The switch to this server was noted, and nothing came since, or not to this node: `scn` is a place in
    // another server's files, or none.
    if answering.server.server_id != captured.server.server_id
        || captured.scn.epoch < captured.server.epoch
        || captured.scn.log_index == 0
    {
        return by_gtid(captured, &answering.server, log_base);
    }
    let gtids = &answering.server.gtids;
    if (log_index, answering.position) < (captured.scn.log_index, captured.scn.log_pos) {
        let reason = format!(
            "the binlog ends at {}:{}, before {} that was already captured: the server lost its last transactions \
             or its binlog was reset; {BEGIN_ANEW}",
            answering.file, answering.position, captured.scn
        );
        return Resume::Lost { reason, certain: true };
    }
    // After a crash the server goes on in a new file, and gives the GTIDs that it lost to other transactions. Only
    // the length of the old file shows it, and only until that is purged. One that cannot be opened is listed with 0.
    let is_cut = |end: &&LogPosition| {
        end.log_index == captured.scn.log_index
            && end.log_index < log_index
            && (1..captured.scn.log_pos).contains(&end.log_pos)
    };
    if let Some(end) = answering.ends.iter().find(is_cut) {
        let reason = format!(
            "{} ends at {}, before {} that was already captured: the server lost its last transactions; promote a \
             server that has them, or {BEGIN_ANEW}",
            log_name(log_base, end.log_index),
            end.log_pos,
            captured.scn
        );
        return Resume::Lost { reason, certain: true };
    }
    // A binlog that was reset begins again at its first file, and after a while it is longer than what was
    // captured; its GTIDs begin again too.
    if !gtids.can_follow(&captured.gtids) {
        let reason = format!(
            "the server's GTIDs '{}' do not contain '{}' that were captured: its binlog was reset, or it was set back \
             to an older state; {BEGIN_ANEW}",
            gtids, captured.gtids
        );
        return Resume::Lost { reason, certain: lists_at_once(&answering.server) };
    }
    // What is purged may all have been captured, and the GTIDs tell: the server refuses them where it was not.
    let is_purged = answering.ends.first().is_some_and(|oldest| oldest.log_index > captured.scn.log_index);
    if is_purged && !captured.gtids.is_empty() {
        let (gtids, epoch) = (captured.gtids.clone(), captured.server.epoch);
        return Resume::After { gtids, epoch, log_base: log_base.to_owned() };
    }
    Resume::At { file: log_name(log_base, captured.scn.log_index), position: captured.scn.log_pos }
}

/// On a server whose files are others, the place is known by GTID alone.
fn by_gtid(captured: &CaptureProgress, answering: &Candidate, log_base: &str) -> Resume {
    let is_server = answering.server_id == captured.server.server_id;
    if !answering.holds(&captured.gtids) {
        let last = LastCaptured { server_id: captured.server.server_id, gtids: captured.gtids.clone() };
        let reason = answering.lost(&last);
        return match is_server {
            true => Resume::Lost { reason, certain: lists_at_once(answering) },
            false => Resume::Stop(reason),
        };
    }
    if captured.overtook {
        return Resume::Anew(format!(
            "another node went on with the instance in epoch {} from '{}', before the end of what is held here: that is \
             dropped",
            captured.server.epoch, captured.begun
        ));
    }
    // What a node lacks from before an epoch comes behind all readers that have got into that one, or they
    // would never see it.
    let continues = is_server && captured.gtids.contains(&captured.begun);
    let epoch = captured.server.epoch + u32::from(!continues);
    Resume::After { gtids: captured.gtids.clone(), epoch, log_base: log_base.to_owned() }
}

/// Whether the server's GTIDs are never behind what its dumps had.
fn lists_at_once(server: &Candidate) -> bool {
    server.flavour == Flavour::MariaDb
}

/// Base and number of a binlog file's name: `binlog.000007` is (`binlog`, 7).
pub fn split_log_name(name: &str) -> Option<(&str, u32)> {
    let (base, number) = name.rsplit_once('.')?;
    Some((base, number.parse().ok()?))
}

/// The inverse of [`split_log_name`], with the six digits that servers write.
pub fn log_name(base: &str, index: u32) -> String {
    format!("{base}.{index:06}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
            overtook: false,
            flavour: Some(Flavour::MariaDb),
            lost: false,
        }
    }

    /// Of server 11 up to this transaction, in epoch 1.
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
    fn begun(epoch: u32, server_id: u32) -> Begun {
        let server = CapturedServer { epoch, server_id, log_base: "log".into() };
        Begun { server, scn: Scn::of_transaction(epoch, 0, 0), gtids: gtids("11-11-100") }
    }

    /// How a node goes on that holds this much, and finds server `server_id` where others captured up to 300.
    fn returns(held: Option<BufferedHistory>, begun: Begun, server_id: u32) -> Resume {
        let captured = CaptureProgress::new(begun, held, Some(Flavour::MariaDb));
        let server = server(server_id, "11-12-300");
        resume(&captured, &Answering { server, file: "log.000009".into(), position: 9_999, ends: Vec::new() })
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

    #[test]
    fn a_node_that_has_all_from_before_the_switch_goes_on_in_the_same_epoch_as_the_others() {
        assert_eq!(returns(Some(held(100)), begun(2, 12), 12), after("11-11-100", 2));
        assert_eq!(returns(Some(held(100)), begun(3, 11), 11), after("11-11-100", 3), "there and back");
        assert_eq!(returns(None, begun(2, 12), 12), after("11-11-100", 2), "it holds nothing");
    }

    /// The former master had captured up to 120 when it was cut off; the follower, at 100, moved on.
    #[test]
    fn a_node_that_held_more_than_was_gone_on_with_begins_anew() {
        assert!(
            matches!(returns(Some(held(120)), begun(2, 12), 12), Resume::Anew(why) if why.contains("epoch 2"))
        );
        // What left no frame is read again nowhere.
        let silent = BufferedHistory { gtids: gtids("11-11-120"), ..held(100) };
        assert_eq!(returns(Some(silent), begun(2, 12), 12), after("11-11-120", 2));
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

    fn answering() -> Answering {
        let (server, file) = (server(11, "11-11-500"), "binlog.000007".to_owned());
        Answering { server, file, position: 1_234, ends: ends(7, 1_234) }
    }

    /// Of the oldest file.
    fn ends(log_index: u32, log_pos: u64) -> Vec<LogPosition> {
        vec![LogPosition { log_index, log_pos }]
    }

    #[test]
    fn the_same_server_goes_on_at_the_place() {
        let at = Resume::At { file: "binlog.000007".into(), position: 1_234 };
        assert_eq!(resume(&captured(), &answering()), at);
        let later = Answering { file: "binlog.000009".into(), position: 4, ..answering() };
        assert_eq!(resume(&captured(), &later), at);
    }

    /// All was captured, the nodes were stopped, and the binlog was flushed and purged meanwhile.
    #[test]
    fn a_place_in_a_purged_file_is_found_by_gtid_in_the_same_epoch() {
        let purged = Answering { file: "binlog.000009".into(), ends: ends(8, 500), ..answering() };
        let after = Resume::After { gtids: gtids("11-11-500"), epoch: 1, log_base: "binlog".into() };
        assert_eq!(resume(&captured(), &purged), after);
        let without_gtids = CaptureProgress { gtids: gtids(""), ..captured() };
        assert!(
            matches!(resume(&without_gtids, &purged), Resume::At { .. }),
            "the server says that it is gone"
        );
        let kept = Answering { ends: ends(7, 1_234), ..purged };
        assert!(matches!(resume(&captured(), &kept), Resume::At { .. }));
    }

    #[test]
    fn a_server_that_lost_its_last_transactions_stops_capture() {
        let back = Answering { position: 1_000, ..answering() };
        assert!(
            matches!(resume(&captured(), &back), Resume::Lost { reason, certain: true } if reason.contains("lost its last"))
        );
        let reset = Answering { file: "binlog.000001".into(), position: 9_999, ..answering() };
        assert!(matches!(resume(&captured(), &reset), Resume::Lost { certain: true, .. }));
    }

    /// Its GTIDs and its place are beyond what was captured when it is first looked at.
    #[test]
    fn a_file_that_a_crash_cut_short_stops_capture_also_once_it_is_purged() {
        let grown =
            Answering { file: "binlog.000008".into(), server: server(11, "11-11-900"), ..answering() };
        let cut = Answering { ends: ends(7, 1_233), ..grown.clone() };
        assert!(matches!(resume(&captured(), &cut), Resume::Lost { certain: true, .. }));
        let purged = Answering { ends: ends(8, 1_234), ..grown.clone() };
        assert!(matches!(
            resume(&CaptureProgress { lost: true, ..captured() }, &purged),
            Resume::Lost { .. }
        ));
        let unreadable = Answering { ends: ends(7, 0), ..grown };
        assert!(matches!(resume(&captured(), &unreadable), Resume::At { .. }), "the dump says what it is");
    }

    #[test]
    fn a_binlog_that_was_reset_and_has_grown_past_the_place_stops_capture() {
        let reset = Answering { file: "binlog.000009".into(), server: server(11, "11-11-20"), ..answering() };
        assert!(
            matches!(resume(&captured(), &reset), Resume::Lost { reason, certain: true } if reason.contains("was reset"))
        );
        let empty = Answering { server: server(11, ""), ..reset };
        assert!(matches!(resume(&captured(), &empty), Resume::Lost { certain: true, .. }));
        // Two servers of one domain that replicate from each other number without regard to the other.
        let interleaved = Answering { server: server(11, "11-12-499"), ..answering() };
        assert!(matches!(resume(&captured(), &interleaved), Resume::At { .. }));
    }

    #[test]
    fn another_server_goes_on_by_gtid_in_the_next_epoch_if_it_has_everything() {
        let other = Answering { server: server(12, "11-12-501"), file: "log.000002".into(), ..answering() };
        let after = Resume::After { gtids: gtids("11-11-500"), epoch: 2, log_base: "log".into() };
        assert_eq!(resume(&captured(), &other), after);
        let behind = Answering { server: server(12, "11-12-499"), ..other };
        assert!(
            matches!(resume(&captured(), &behind), Resume::Stop(reason) if reason.contains("do not contain"))
        );
    }

    /// Transactions of MySQL may have no GTIDs, and an empty position is contained in any other.
    #[test]
    fn a_server_of_the_other_flavour_stops_capture() {
        let of_mysql = CaptureProgress { gtids: gtids(""), flavour: Some(Flavour::MySql), ..captured() };
        let other = Answering { server: server(12, "11-12-501"), ..answering() };
        assert!(
            matches!(resume(&of_mysql, &other), Resume::Stop(reason) if reason.contains("MariaDB server, and MySQL was"))
        );
    }

    /// Capture went on at server 12 in epoch 2, and the connection broke before a transaction came: the
    /// newest SCN is a place in the files of server 11, which were longer.
    #[test]
    fn a_switch_after_which_nothing_was_captured_yet_goes_on_by_gtid_in_the_same_epoch() {
        let server = CapturedServer { epoch: 2, server_id: 12, log_base: "log".into() };
        let captured = CaptureProgress { server, ..captured() };
        let other =
            Answering { server: self::server(12, "11-12-501"), file: "log.000002".into(), ..answering() };
        let after = Resume::After { gtids: gtids("11-11-500"), epoch: 2, log_base: "log".into() };
        assert_eq!(resume(&captured, &other), after);
        let forgotten = CaptureProgress { scn: Scn::of_transaction(2, 0, 0), ..captured.clone() };
        assert_eq!(resume(&forgotten, &other), after, "as it is stored in the instance");
        let behind = Answering { server: self::server(12, "11-11-499"), ..other };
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
        let late = Answering { server, ..answering() };
        assert!(matches!(resume(&of_mysql, &late), Resume::Lost { certain: false, .. }));
        let shorter = Answering { position: 1_000, ..late.clone() };
        assert!(matches!(resume(&of_mysql, &shorter), Resume::Lost { certain: true, .. }));
        let known = CaptureProgress { lost: true, ..of_mysql };
        assert!(matches!(resume(&known, &late), Resume::Lost { certain: true, .. }));
    }

    #[test]
    fn a_server_that_lost_transactions_is_known_for_it_when_it_has_as_many_again() {
        let captured = CaptureProgress { lost: true, ..captured() };
        assert!(matches!(resume(&captured, &answering()), Resume::Lost { certain: true, .. }));
        let promoted = Answering { server: server(12, "11-11-500"), ..answering() };
        assert!(matches!(resume(&captured, &promoted), Resume::After { .. }), "another has them");
    }

    #[test]
    fn history_of_an_older_server_has_no_place() {
        let server = CapturedServer { epoch: 2, server_id: 12, log_base: "log".into() };
        let place = server.place_after(Scn::of_transaction(2, 3, 400));
        assert_eq!(place, Some(("log.000003".into(), 400)));
        assert_eq!(server.place_after(Scn::of_transaction(1, 7, 1_234)), None);
    }
}

//! Decides which server of an instance is its primary, from what was captured and from what the servers
//! report. Weft never promotes a server. It only detects that one was promoted.

use crate::common::flavour::Flavour;
use crate::common::gtid::{Gtid, GtidPosition, MariaDbGtid};
use crate::common::stop::{Reason, StopCode};

/// The state that one server of the instance reports.
#[derive(Debug, Clone, PartialEq)]
pub struct Candidate {
    /// `host:port`, for messages.
    pub address: String,
    pub server_id: u32,
    pub flavour: Flavour,
    /// Whether the server accepts writes from ordinary accounts.
    pub writable: bool,
    /// Server ids that it replicates from natively, or tries to.
    pub replicates_from: Vec<u32>,
    /// Where its binlog ends.
    pub gtids: GtidPosition,
    /// The newest GTID of each domain and server that its binlog ever held; empty where the flavour's
    /// position says that already.
    pub written: Vec<Gtid>,
}

/// The server that was captured last, and the GTIDs that were captured.
#[derive(Debug, Clone, PartialEq)]
pub struct LastCaptured {
    pub server_id: u32,
    pub gtids: GtidPosition,
}

/// The result of choosing a primary. Each text is one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PrimaryChoice {
    /// Index of the candidate to work with.
    Server(usize),
    /// No server has taken over yet, so the servers must be asked again.
    Nobody(String),
    /// An operator must intervene.
    Stop(Reason),
}

impl Candidate {
    /// Whether the server has all captured transactions. Comparing the sequence numbers of a domain is not
    /// enough, because a server that lacks the end of another's history soon reaches the same numbers with
    /// its own writes.
    ///
    /// MySQL may log transactions without GTIDs, which cannot be found on another server. MariaDB always logs
    /// GTIDs, so there an empty position means that nothing was captured.
    pub fn holds(&self, captured: &GtidPosition) -> bool {
        if captured.is_empty() {
            return self.flavour == Flavour::MariaDb;
        }
        let covers = |ours: &Gtid, theirs: &MariaDbGtid| match ours {
            Gtid::MariaDb(ours) => {
                let same_server = ours.domain == theirs.domain && ours.server_id == theirs.server_id;
                same_server && ours.sequence >= theirs.sequence
            }
            Gtid::MySql(_) => false,
        };
        let wrote = |theirs: &MariaDbGtid| self.written.iter().any(|ours| covers(ours, theirs));
        self.gtids.contains(captured) && (self.written.is_empty() || captured.domains().values().all(wrote))
    }

    /// The reason for stopping if the server lacks captured transactions.
    pub(super) fn lost(&self, last: &LastCaptured) -> Reason {
        if last.gtids.is_empty() {
            return StopCode::TransactionsLost.because(format!(
                "{} (server {}) has replaced server {}, but the captured transactions have no GTIDs by \
                 which Weft could find its position. Point the instance back to server {}, or set \
                 gtid_mode = ON and resynchronize",
                self.address, self.server_id, last.server_id, last.server_id
            ));
        }
        StopCode::TransactionsLost.because(format!(
            "{} (server {}) has replaced server {}, but its GTIDs '{}' do not contain the captured GTIDs \
             '{}', so changes were lost. Promote a server that has them, or resynchronize",
            self.address, self.server_id, last.server_id, self.gtids, last.gtids
        ))
    }
}

/// Chooses among the servers that replied, in the order of the configuration.
///
/// The captured server is kept while it is the primary, and afterwards until another one is, because the end
/// of its binlog may not be captured yet. A writable server that replicates from another candidate was not
/// promoted, and is writable only by mistake.
pub fn choose(last: Option<&LastCaptured>, candidates: &[Candidate]) -> PrimaryChoice {
    let others = |index: usize| candidates.iter().enumerate().filter(move |(other, _)| *other != index);
    let promoted = |index: usize| {
        let this = &candidates[index];
        let of_last = last.filter(|last| last.server_id != this.server_id).map(|last| last.server_id);
        let mut masters = others(index).map(|(_, other)| other.server_id).chain(of_last);
        this.writable && !masters.any(|master| this.replicates_from.contains(&master))
    };
    let current = last.and_then(|last| candidates.iter().position(|one| one.server_id == last.server_id));
    if let Some(current) = current.filter(|current| promoted(*current)) {
        return PrimaryChoice::Server(current);
    }
    let primaries: Vec<usize> = (0..candidates.len()).filter(|index| promoted(*index)).collect();
    match (primaries.as_slice(), current, last) {
        ([], Some(current), _) => PrimaryChoice::Server(current),
        ([], None, _) => PrimaryChoice::Nobody(nobody(candidates)),
        ([one], _, Some(last)) if !candidates[*one].holds(&last.gtids) => {
            PrimaryChoice::Stop(candidates[*one].lost(last))
        }
        ([one], _, _) => PrimaryChoice::Server(*one),
        ([one, other, ..], _, _) => PrimaryChoice::Stop(StopCode::SeveralPrimaries.because(format!(
            "both {} and {} accept writes, and neither replicates from the other. Run this on every server \
             of the instance except its primary: SET GLOBAL read_only = ON",
            candidates[*one].address, candidates[*other].address
        ))),
    }
}

/// Whether another server has replaced a primary, even if it lacks transactions.
#[derive(Debug, Clone, PartialEq)]
pub enum Promotion {
    Of(Candidate),
    None,
    /// A server that may have been promoted does not reply.
    Unknown,
}

/// Checks whether the server `old` was replaced. `answered` are those of the instance's `servers` that
/// replied. `seen` is the server that was last found promoted, if that is known.
pub fn promotion_over(old: u32, answered: &[Candidate], servers: usize, seen: Option<u32>) -> Promotion {
    let others = || answered.iter().filter(|one| one.server_id != old);
    let is_known = others().count() + 1 >= servers || others().any(|one| Some(one.server_id) == seen);
    match choose(None, answered) {
        PrimaryChoice::Server(index) if answered[index].server_id == old => Promotion::None,
        PrimaryChoice::Server(index) if !answered[index].replicates_from.contains(&old) => {
            Promotion::Of(answered[index].clone())
        }
        PrimaryChoice::Server(_) | PrimaryChoice::Nobody(_) if is_known => Promotion::None,
        _ => Promotion::Unknown,
    }
}

fn nobody(candidates: &[Candidate]) -> String {
    let states: Vec<String> = candidates
        .iter()
        .map(|one| {
            let why = if one.writable { "replicates from another server" } else { "is read-only" };
            format!("{} {why}", one.address)
        })
        .collect();
    let leave = candidates.first().map_or("", |one| one.flavour.leave_replication());
    format!(
        "the instance has no primary: {}. To promote a server, run this on it: {leave}; SET GLOBAL \
         read_only = OFF; Weft then continues automatically",
        states.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gtids(text: &str) -> GtidPosition {
        text.parse().expect("a GTID position")
    }

    /// A server whose binlog ends at `position` and held what `written` says.
    fn server(server_id: u32, writable: bool, position: &str, written: &str) -> Candidate {
        let of_server = |gtid: &str| Gtid::MariaDb(gtid.parse().expect("a GTID"));
        Candidate {
            address: format!("db{server_id}:3306"),
            server_id,
            flavour: Flavour::MariaDb,
            writable,
            replicates_from: Vec::new(),
            gtids: gtids(position),
            written: written.split(',').map(of_server).collect(),
        }
    }

    fn replica_of(master: u32, server: Candidate) -> Candidate {
        Candidate { replicates_from: vec![master], ..server }
    }

    fn of_mysql(server: Candidate) -> Candidate {
        Candidate { flavour: Flavour::MySql, written: Vec::new(), ..server }
    }

    fn last() -> LastCaptured {
        LastCaptured { server_id: 1, gtids: gtids("7-1-500") }
    }

    #[test]
    fn the_captured_server_stays_while_it_is_the_primary_whatever_else_is_writable() {
        let servers = [server(2, true, "7-2-900", "7-1-500,7-2-900"), server(1, true, "7-1-600", "7-1-600")];
        assert_eq!(choose(Some(&last()), &servers), PrimaryChoice::Server(1));
    }

    /// One slow reply was once mistaken for the end of a promotion, and replicas got what the new primary
    /// lacked.
    #[test]
    fn a_promotion_is_taken_back_only_by_the_word_of_who_may_be_promoted() {
        let one = |id, writable| server(id, writable, "7-1-400", "7-1-400");
        let over = |answered: &[Candidate], servers, seen| promotion_over(1, answered, servers, seen);
        assert_eq!(over(&[one(2, true)], 3, None), Promotion::Of(one(2, true)));
        assert_eq!(over(&[], 2, Some(2)), Promotion::Unknown);
        assert_eq!(over(&[one(3, false)], 3, Some(2)), Promotion::Unknown);
        assert_eq!(over(&[one(2, false)], 3, None), Promotion::Unknown);
        assert_eq!(over(&[one(2, true), one(3, true)], 3, Some(2)), Promotion::Unknown);
        assert_eq!(over(&[one(2, false)], 3, Some(2)), Promotion::None);
        assert_eq!(over(&[one(2, false)], 2, None), Promotion::None);
        assert_eq!(over(&[replica_of(1, one(2, true))], 2, None), Promotion::None);
        assert_eq!(over(&[one(1, true)], 2, Some(2)), Promotion::None);
    }

    #[test]
    fn a_demoted_server_is_captured_to_its_end_until_another_is_promoted() {
        let old = server(1, false, "7-1-600", "7-1-600");
        let new = server(2, false, "7-1-600", "7-1-600");
        assert_eq!(choose(Some(&last()), &[old.clone(), new.clone()]), PrimaryChoice::Server(0));
        let open = replica_of(1, Candidate { writable: true, ..new.clone() });
        assert_eq!(choose(Some(&last()), &[old.clone(), open]), PrimaryChoice::Server(0), "not promoted");
        let promoted = Candidate { writable: true, ..new };
        assert_eq!(choose(Some(&last()), &[old, promoted]), PrimaryChoice::Server(1));
    }

    #[test]
    fn a_replica_is_not_taken_for_the_primary_while_that_one_only_restarts() {
        let replica = replica_of(1, server(2, true, "7-1-600", "7-1-600"));
        assert!(matches!(choose(Some(&last()), &[replica]), PrimaryChoice::Nobody(_)));
        let read_only = server(2, false, "7-1-600", "7-1-600");
        assert!(
            matches!(choose(Some(&last()), &[read_only]), PrimaryChoice::Nobody(why) if why.contains("is read-only"))
        );
    }

    #[test]
    fn a_promoted_server_that_lacks_what_was_captured_stops_capture_by_name() {
        let behind = server(2, true, "7-1-499", "7-1-499");
        let PrimaryChoice::Stop(reason) = choose(Some(&last()), &[behind]) else {
            panic!("changes were lost")
        };
        assert_eq!(reason.code, StopCode::TransactionsLost);
        assert!(reason.text.contains("'7-1-499'") && reason.text.contains("'7-1-500'"), "{reason}");
    }

    /// The replica lacked 498 to 500, was promoted, and numbers its own writes from 498 on.
    #[test]
    fn a_lost_end_is_seen_when_the_new_server_has_grown_past_its_numbers() {
        let grown = server(2, true, "7-2-900", "7-1-497,7-2-900");
        assert!(matches!(choose(Some(&last()), &[grown]), PrimaryChoice::Stop(_)));
    }

    /// MySQL with gtid_mode = OFF: an empty set is contained in any other.
    #[test]
    fn what_was_captured_without_gtids_is_found_at_no_other_server() {
        let last = LastCaptured { server_id: 1, gtids: gtids("") };
        let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        for position in [String::new(), format!("{uuid}:1-5")] {
            let other = of_mysql(server(2, true, &position, "7-1-1"));
            let PrimaryChoice::Stop(reason) = choose(Some(&last), &[other]) else {
                panic!("nobody knows the place")
            };
            assert!(
                reason.code == StopCode::TransactionsLost && reason.text.contains("gtid_mode"),
                "{reason}"
            );
        }
    }

    #[test]
    fn where_mariadb_has_logged_nothing_yet_any_server_of_the_instance_has_all_of_it() {
        let last = LastCaptured { server_id: 1, gtids: gtids("") };
        for (position, written) in [("", None), ("7-2-5", Some("7-2-5"))] {
            let other = server(2, true, position, written.unwrap_or("7-2-1"));
            let other = if written.is_some() { other } else { Candidate { written: Vec::new(), ..other } };
            assert_eq!(choose(Some(&last), &[other]), PrimaryChoice::Server(0));
        }
    }

    #[test]
    fn sets_of_mysql_tell_who_has_what_was_captured() {
        let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let last = LastCaptured { server_id: 1, gtids: gtids(&format!("{uuid}:1-500")) };
        let with = |position: &str| of_mysql(server(2, true, &format!("{uuid}:{position}"), "7-1-1"));
        assert_eq!(choose(Some(&last), &[with("1-500:900")]), PrimaryChoice::Server(0));
        let lacking = choose(Some(&last), &[with("1-499:501-900")]);
        assert!(matches!(lacking, PrimaryChoice::Stop(reason) if reason.code == StopCode::TransactionsLost));
    }

    #[test]
    fn two_primaries_are_one_too_many() {
        let (two, three) = (server(2, true, "7-1-600", "7-1-600"), server(3, true, "7-1-600", "7-1-600"));
        let both = choose(Some(&last()), &[two.clone(), three.clone()]);
        let PrimaryChoice::Stop(reason) = both else { panic!("{both:?}") };
        assert_eq!(reason.code, StopCode::SeveralPrimaries);
        assert!(reason.text.contains("db2:3306 and db3:3306"), "{reason}");
        assert!(matches!(choose(None, &[two.clone(), three.clone()]), PrimaryChoice::Stop(_)));
        assert_eq!(choose(None, &[two, replica_of(2, three)]), PrimaryChoice::Server(0));
    }

    #[test]
    fn the_first_start_takes_the_one_that_is_writable() {
        let (replica, primary) =
            (server(2, false, "7-1-600", "7-1-600"), server(1, true, "7-1-600", "7-1-600"));
        assert_eq!(choose(None, &[replica.clone(), primary]), PrimaryChoice::Server(1));
        assert!(matches!(choose(None, &[replica]), PrimaryChoice::Nobody(_)));
    }
}

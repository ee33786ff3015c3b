//! Checks whether the server that an operator has named can become an instance's primary without losing
//! transactions. The decision uses only what was captured and what the servers report.

use super::primary::{Candidate, LastCaptured};
use crate::common::flavour::Flavour;

/// What was captured of the instance.
#[derive(Debug, Clone, PartialEq)]
pub struct CapturedHistory {
    pub last: LastCaptured,
    /// `None` if nothing was captured yet.
    pub flavour: Option<Flavour>,
}

/// Checks the `new` server, and returns the indexes of the `others` that remain as its replicas, which is all
/// of them except `new` itself. `captured` is `None` if no channel reads from the instance.
///
/// # Errors
/// One line that says why the server cannot take over, and what to do.
pub fn check_successor(
    captured: Option<&CapturedHistory>,
    new: &Candidate,
    others: &[Candidate],
) -> Result<Vec<usize>, String> {
    let address = &new.address;
    if let Some(known) = captured.and_then(|captured| captured.flavour).filter(|known| *known != new.flavour)
    {
        let (is, was) = (new.flavour, known);
        return Err(format!(
            "{address} is a {is} server, but the instance runs {was}; specify one of the instance's replicas"
        ));
    }
    if !new.writable {
        return Err(format!(
            "{address} is read-only, so it has not been promoted; first run this on it: {}; SET GLOBAL \
             read_only = OFF",
            new.flavour.leave_replication()
        ));
    }
    if let Some(last) = captured.map(|captured| &captured.last) {
        if new.replicates_from.contains(&last.server_id) {
            return Err(replicates(new, &format!("server {}", last.server_id)));
        }
        if new.server_id != last.server_id && !new.holds(&last.gtids) {
            return Err(new.lost(last).text);
        }
    }
    for other in others.iter().filter(|other| other.server_id != new.server_id) {
        if new.replicates_from.contains(&other.server_id) {
            return Err(replicates(new, &other.address));
        }
        if other.writable && !other.replicates_from.contains(&new.server_id) {
            return Err(format!(
                "{} still accepts writes, which would be lost; run SET GLOBAL read_only = ON on it, wait \
                 until {address} has caught up, and try again",
                other.address
            ));
        }
        // A replica of the new server cannot be ahead of it, whatever GTIDs it reports.
        if !other.replicates_from.contains(&new.server_id) && !new.holds(&other.gtids) {
            return Err(format!(
                "{address} lacks transactions of {}: its GTIDs '{}' do not contain '{}'; let it replicate \
                 them first, or shut down {} if you accept losing them",
                other.address, new.gtids, other.gtids, other.address
            ));
        }
    }
    Ok((0..others.len()).filter(|index| others[*index].server_id != new.server_id).collect())
}

fn replicates(new: &Candidate, from: &str) -> String {
    format!(
        "{} replicates from {from}, so it has not been promoted; first run this on it: {}",
        new.address,
        new.flavour.leave_replication()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::gtid::Gtid;

    fn server(server_id: u32, writable: bool, gtids: &str) -> Candidate {
        Candidate {
            address: format!("db{server_id}:3306"),
            server_id,
            flavour: Flavour::MariaDb,
            writable,
            replicates_from: Vec::new(),
            gtids: gtids.parse().expect("a position"),
            written: gtids.split(',').map(|gtid| Gtid::MariaDb(gtid.parse().expect("a GTID"))).collect(),
        }
    }

    fn captured() -> CapturedHistory {
        let last = LastCaptured { server_id: 1, gtids: "7-1-500".parse().expect("a position") };
        CapturedHistory { last, flavour: Some(Flavour::MariaDb) }
    }

    fn refused(new: &Candidate, others: &[Candidate], said: &str) {
        let reason = check_successor(Some(&captured()), new, others).expect_err(said);
        assert!(reason.contains(said) && !reason.contains('\n'), "{reason}");
    }

    #[test]
    fn a_promoted_replica_that_has_everything_takes_over_and_the_others_stay_as_replicas() {
        let new = server(2, true, "7-1-510");
        let (old, third) = (server(1, false, "7-1-510"), server(3, false, "7-1-505"));
        assert_eq!(check_successor(Some(&captured()), &new, &[old, new.clone(), third]), Ok(vec![0, 2]));
        assert_eq!(check_successor(Some(&captured()), &new, &[]), Ok(vec![]), "the old one is gone");
        assert_eq!(
            check_successor(None, &server(2, true, "7-1-1"), &[]),
            Ok(vec![]),
            "nothing reads from it"
        );
    }

    #[test]
    fn a_server_that_cannot_take_over_is_refused_with_what_to_do() {
        refused(&server(2, false, "7-1-510"), &[], "is read-only");
        refused(&server(2, true, "7-1-499"), &[], "changes were lost");
        let replica = Candidate { replicates_from: vec![1], ..server(2, true, "7-1-510") };
        refused(&replica, &[], "replicates from server 1");
        let mysql = Candidate { flavour: Flavour::MySql, ..server(2, true, "7-1-510") };
        refused(&mysql, &[], "is a MySQL server, but the instance runs MariaDB");
    }

    #[test]
    fn what_an_old_server_would_lose_is_told_while_it_answers() {
        let new = server(2, true, "7-1-510");
        refused(&new, &[server(1, true, "7-1-510")], "db1:3306 still accepts writes");
        refused(&new, &[server(1, false, "7-1-511")], "lacks transactions of db1:3306");
        let demoted = Candidate { replicates_from: vec![2], ..server(1, true, "7-1-510") };
        assert_eq!(check_successor(Some(&captured()), &new, &[demoted]), Ok(vec![0]));
    }
}

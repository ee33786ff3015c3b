//! What the merger of a global instance reports about itself.

use serde::{Deserialize, Serialize};

use super::order::MergeWait;
use super::schema::UnfinishedChange;
use crate::common::stop::{Reason, StopCode};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MergerStatus {
    /// The node that merges.
    pub node: String,
    /// It is 0 while the merger starts.
    pub term: u64,
    /// The newest round of barriers that was started.
    pub round: u64,
    /// How far clients can read, as `file:position`.
    pub position: Option<String>,
    /// The same as a GTID position.
    pub gtid: String,
    /// What the log has been waiting for, if that has lasted a second or more.
    pub wait: Option<LogWait>,
    pub members: Vec<MergedMember>,
    pub unfinished: Vec<UnfinishedChange>,
    pub counters: MergeCounters,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogWait {
    pub code: StopCode,
    /// One line with the cause, and with what to do.
    pub reason: String,
    pub member: Option<String>,
    /// The XA transaction that cannot be written.
    pub xid: Option<String>,
    /// How long it has lasted, in seconds.
    pub since_s: u64,
    /// Whether `weft instance skip` abandons it.
    pub can_skip: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct MergedMember {
    pub name: String,
    /// Whether the member's changes enter the log.
    pub is_joined: bool,
    /// How far its history is merged.
    pub scn: String,
    /// The time since the start of the oldest round whose barrier the log has not passed at this member.
    pub lag_seconds: f64,
}

/// Counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MergeCounters {
    /// Transactions with rows, including XA transactions.
    pub transactions: u64,
    pub xa_transactions: u64,
    pub rows: u64,
    pub statements: u64,
    /// Transactions that wrote to `weft.omit`.
    pub omitted: u64,
    /// XA transactions of which one branch was committed and another rolled back.
    pub partial_xa: u64,
    /// Transactions whose binlog may not show everything that they wrote.
    pub inexact: u64,
    pub skips: u64,
}

impl LogWait {
    /// A wait that `skip` does not end.
    pub fn of(reason: &Reason, member: Option<&str>) -> LogWait {
        let member = member.map(str::to_owned);
        LogWait {
            code: reason.code,
            reason: reason.text.clone(),
            member,
            xid: None,
            since_s: 0,
            can_skip: false,
        }
    }

    /// Describes a wait of the order. `trouble` is why the awaited member cannot be read or written, and `circle` has
    /// the XA transactions at all cursors.
    pub fn of_order(
        instance: &str,
        wait: &MergeWait,
        member: &str,
        trouble: Option<&Reason>,
        circle: &[String],
    ) -> LogWait {
        let skip = format!("run `weft instance skip {instance}`");
        let reason = match wait {
            MergeWait::Decision { xid, .. } => StopCode::XaUndecided.because(format!(
                "XA transaction {xid} is committed at one member, but its branch at {member} is still prepared. Find it \
                 there with XA RECOVER and commit it, or {skip} to log the branches separately"
            )),
            MergeWait::Cursor { .. } => StopCode::XaMisused.because(format!(
                "the XA transactions {} wait for each other, because an id was reused or a branch was committed before \
                 all were prepared. To log the branches of the first separately, {skip}",
                circle.join(" and ")
            )),
            MergeWait::Barrier { xid, .. } => {
                let what = xid.as_ref().map_or("the log".to_owned(), |xid| format!("XA transaction {xid}"));
                let text = format!("{what} waits for a barrier from {member}");
                match trouble {
                    Some(trouble) => trouble.clone().context(text),
                    None => StopCode::HistoryUnavailable.because(format!("{text}, whose binlog has not been read that far")),
                }
            }
        };
        let xid = wait.xid().map(ToString::to_string);
        LogWait { can_skip: xid.is_some(), xid, ..LogWait::of(&reason, Some(member)) }
    }
}

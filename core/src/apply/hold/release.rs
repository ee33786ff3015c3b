//! Describes a hold, which is the change or statement at which a held-table queue waits. It also decides how
//! often a hold is retried, and what an operator's `pass` or `skip` does.

use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use super::delete_guard::MINUTE_US;
use super::queue::{ChangeRange, GuardTrip, QueueId, QueueOrder};
use crate::capture::quoting::shell_word;
use crate::common::scn::Scn;
use crate::common::stop::Reason;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::transport::channel::repeat_doubt::RepeatDecision;
use crate::transport::delivery::Consistency;

/// The pause between retries is at least this many times as long as a retry, because each may lock or read a
/// whole table.
const REST_TIMES: u32 = 10;
/// The pause between retries grows with the age of the hold, up to this.
const RETRY_MAX: Duration = Duration::from_secs(20);

/// The change or statement that some tables wait at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub scn: Scn,
    pub kind: HoldKind,
    pub why: Reason,
    pub statement: Option<String>,
    /// How many rows it deletes at the target, where that was counted.
    pub rows: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HoldKind {
    /// A statement that an operator may pass. `destroys` says that it deletes rows or drops tables.
    Passable {
        destroys: bool,
    },
    /// A statement that Weft cannot run, or that was passed already and is refused by the target.
    Unrunnable,
    /// A change that also affects another queue's tables. It is decided once both queues have reached it.
    Shared,
    /// A statement that is running at the target now.
    Running,
    Fuse(GuardTrip),
    /// Rows that the target refuses. `missing` is Some if that is because it does not have this table.
    RefusedRows {
        missing: Option<TableName>,
    },
    /// The source has lost the changes after the queue's watermark.
    Gap,
    /// Changes that may have been merged before a failover: see [`crate::transport::channel::repeat_doubt`].
    InDoubt,
}

impl HoldKind {
    /// The pause before the next try. `usual` is the pause after other stops, `waited` is the age of the hold, and `took` is
    /// the duration of the last try.
    pub fn retry_after(&self, usual: Duration, waited: Duration, took: Duration) -> Duration {
        match self {
            HoldKind::Running => usual / 3,
            _ => (waited / REST_TIMES).clamp(usual, RETRY_MAX).max(took * REST_TIMES),
        }
    }
}

/// How an operator's command about a hold is carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HoldRelease {
    /// The queue is given this decision about the changes that are in doubt.
    Decide(RepeatDecision),
    /// The queue's tables are marked as unverified, and it continues from the main queue's watermark.
    SkipGap,
    /// The order is stored with the queue. For a skip, `record` is the text for the conflict log.
    Order { order: QueueOrder, record: Option<String> },
}

/// The direction in which tables are held.
#[derive(Debug, Clone, Copy)]
pub struct HeldIn<'a> {
    /// Its name in logs.
    pub direction: &'a str,
    pub channel: &'a str,
    /// Full name of the instance.
    pub target: &'a str,
    pub two_way: bool,
}

/// What is left out when an operator skips the change at `scn`: its whole transaction, unless transactions may be split.
pub fn skipped_with(scn: Scn, consistency: Consistency) -> Scn {
    if consistency == Consistency::Row { scn } else { scn.transaction() }
}

/// An operator's command about a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WayOut {
    Pass,
    Skip,
}

impl WayOut {
    pub const fn as_str(self) -> &'static str {
        match self {
            WayOut::Pass => "pass",
            WayOut::Skip => "skip",
        }
    }
}

impl Hold {
    /// A hold that names no statement and has no count of rows.
    pub fn new(scn: Scn, kind: HoldKind, why: Reason) -> Hold {
        Hold { scn, kind, why, statement: None, rows: None }
    }

    /// The six-digit number by which an operator names the hold. It is derived from the waiting change, so
    /// every node computes the same one, and a repeated command cannot affect a later hold.
    pub fn number(&self, direction: &str, line: QueueId) -> u32 {
        100_000 + (xxh3_64(format!("{direction} {line} {}", self.scn).as_bytes()) % 900_000) as u32
    }

    /// Describes what this command would do. Returns `None` if it is not possible for this hold.
    pub fn outcome(&self, way: WayOut, of: HeldIn<'_>) -> Option<String> {
        let HeldIn { channel, target, two_way, .. } = of;

        Some(match (&self.kind, way) {
            (HoldKind::Passable { destroys: true }, WayOut::Pass) if two_way => {
                format!(
                    "runs the statement at {target}. This may also delete rows that were written at \
                     {target} after the statement ran at the source, so the table is unverified until Weft \
                     has compared it"
                )
            }
            (HoldKind::Passable { .. }, WayOut::Pass) => {
                format!("runs the statement at {target}, even if it locks the table")
            }
            (HoldKind::Passable { .. } | HoldKind::Unrunnable, WayOut::Skip) => {
                format!(
                    "continues without running the statement at {target}, which keeps the table as it is. \
                     The sites then differ, unless you make the same change at {target}"
                )
            }
            (HoldKind::Fuse(_), WayOut::Pass) => format!("deletes the rows at {target} too"),
            (HoldKind::Fuse(GuardTrip { table, .. }), WayOut::Skip) if two_way => format!(
                "keeps the rows at {target}. To restore them at the other sites, run weft repair {channel} \
                 --table {} --right {target} --undo --apply",
                shell_word(&table.to_string())
            ),
            (HoldKind::Fuse(_), WayOut::Skip) => {
                format!("keeps the rows at {target}, which then differs from its source")
            }
            (HoldKind::RefusedRows { missing: Some(table) }, WayOut::Skip) => {
                format!(
                    "continues without the waiting rows of {table}, and records them in the conflict log. \
                     The sites differ until you run weft copy start {channel} --to {target}"
                )
            }
            (HoldKind::RefusedRows { .. }, WayOut::Skip) => {
                format!(
                    "continues without this change, and records its rows in the conflict log. The sites \
                     differ until you run weft repair {channel} --apply"
                )
            }
            (HoldKind::Gap, WayOut::Skip) => {
                format!(
                    "continues from the current position. The sites differ until you run weft copy start \
                     {channel} --to {target}"
                )
            }
            (HoldKind::InDoubt, WayOut::Pass) => {
                format!("merges all these changes. Use this only if {target} does not have them yet")
            }
            (HoldKind::InDoubt, WayOut::Skip) => format!(
                "continues without these changes, and records their rows in the conflict log. Use this if \
                 {target} already has them, which is the usual case"
            ),
            _ => return None,
        })
    }

    /// How to carry out a command for which the hold has an [outcome](Hold::outcome). All changes up to `waiting_to`
    /// (inclusive) are waiting now.
    pub fn release(&self, way: WayOut, waiting_to: Scn, consistency: Consistency) -> HoldRelease {
        match (&self.kind, way) {
            (HoldKind::InDoubt, WayOut::Pass) => HoldRelease::Decide(RepeatDecision::Apply),
            (HoldKind::InDoubt, WayOut::Skip) => HoldRelease::Decide(RepeatDecision::Skip),
            (HoldKind::Gap, _) => HoldRelease::SkipGap,
            _ => {
                let record = (way == WayOut::Skip).then(|| match &self.statement {
                    Some(statement) => format!("skipped: {statement}: {}", self.why.text),
                    None => format!("skipped: {}", self.why.text),
                });
                HoldRelease::Order { order: self.order(way, waiting_to, consistency), record }
            }
        }
    }

    /// The order with which the queue carries out the command. See [`Hold::release`].
    pub fn order(&self, way: WayOut, waiting_to: Scn, consistency: Consistency) -> QueueOrder {
        let first = self.scn.transaction();
        let stretch = |table: &TableName, until| ChangeRange {
            table: table.clone(),
            first,
            last: waiting_to.max(first),
            until,
        };
        match (&self.kind, way) {
            // A mistaken delete is often many small transactions, so the order covers a minute. Later deletes
            // are counted again.
            (HoldKind::Fuse(blown), WayOut::Pass) => {
                QueueOrder::PassDeletes(stretch(&blown.table, blown.time.plus(MINUTE_US)))
            }
            (HoldKind::Fuse(blown), WayOut::Skip) => {
                QueueOrder::SkipDeletes(stretch(&blown.table, blown.time.plus(MINUTE_US)))
            }
            (HoldKind::RefusedRows { missing: Some(table) }, _) => {
                QueueOrder::SkipRows(stretch(table, Micros(u64::MAX)))
            }
            (HoldKind::RefusedRows { .. } | HoldKind::Gap, _) => {
                QueueOrder::SkipChange(skipped_with(self.scn, consistency))
            }
            (_, WayOut::Pass) => QueueOrder::PassStatement(first),
            (_, WayOut::Skip) => QueueOrder::SkipStatement(first),
        }
    }
}

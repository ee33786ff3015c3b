//! What a side line waits at, and the ways out.

use xxhash_rust::xxh3::xxh3_64;

use super::fuse::MINUTE_US;
use super::line::{BlownFuse, LineId, LineOrder, Stretch};
use crate::delivery::Consistency;
use crate::paste::shell_word;
use crate::scn::Scn;
use crate::stop::Reason;
use crate::tables::TableName;
use crate::time::Micros;

/// The change or statement that some tables wait at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub scn: Scn,
    pub kind: HoldKind,
    pub why: Reason,
    pub statement: Option<String>,
    /// How many rows it takes away at the target, where that was counted.
    pub rows: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HoldKind {
    /// A statement that an operator may have run. `destroys`: it takes rows or tables away.
    Passable {
        destroys: bool,
    },
    /// One that nobody can have run, or that was passed already and is refused by the target.
    Unrunnable,
    /// One that is about another line's tables too: it is judged once both lines stand at it.
    Shared,
    /// One that runs at the target now.
    Running,
    Fuse(BlownFuse),
    /// Rows that the target does not take; `missing`: as it does not have this table.
    Misfit {
        missing: Option<TableName>,
    },
    /// The source has lost the changes behind the line's watermark.
    Gap,
    /// Changes that may have been merged before a failover: see [`crate::channel::repeat_doubt`].
    InDoubt,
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

/// What an operator says.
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

    /// Six digits that an operator names it by. They follow from what waits, so every node gives the same, and a command
    /// that is repeated means nothing else that waits by then.
    pub fn number(&self, direction: &str, line: LineId) -> u32 {
        100_000 + (xxh3_64(format!("{direction} {line} {}", self.scn).as_bytes()) % 900_000) as u32
    }

    /// What this way out does; None: it is not possible for this hold.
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
            (HoldKind::Fuse(BlownFuse { table, .. }), WayOut::Skip) if two_way => format!(
                "keeps the rows at {target}. To restore them at the other sites, run weft repair {channel} \
                 --table {} --right {target} --undo --apply",
                shell_word(&table.to_string())
            ),
            (HoldKind::Fuse(_), WayOut::Skip) => {
                format!("keeps the rows at {target}, which then differs from its source")
            }
            (HoldKind::Misfit { missing: Some(table) }, WayOut::Skip) => {
                format!(
                    "continues without the waiting rows of {table}, and records them in the conflict log. \
                     The sites differ until you run weft copy start {channel} --to {target}"
                )
            }
            (HoldKind::Misfit { .. }, WayOut::Skip) => {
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

    /// What the line is to do for this way out, which is one. `waiting_to`: everything up to here waits for it now.
    pub fn order(&self, way: WayOut, waiting_to: Scn, consistency: Consistency) -> LineOrder {
        let first = self.scn.transaction();
        let stretch = |table: &TableName, until| Stretch {
            table: table.clone(),
            first,
            last: waiting_to.max(first),
            until,
        };
        match (&self.kind, way) {
            // A mistake is often many small transactions. What comes later is counted anew.
            (HoldKind::Fuse(blown), WayOut::Pass) => {
                LineOrder::PassDeletes(stretch(&blown.table, blown.time.plus(MINUTE_US)))
            }
            (HoldKind::Fuse(blown), WayOut::Skip) => {
                LineOrder::SkipDeletes(stretch(&blown.table, blown.time.plus(MINUTE_US)))
            }
            (HoldKind::Misfit { missing: Some(table) }, _) => {
                LineOrder::SkipRows(stretch(table, Micros(u64::MAX)))
            }
            (HoldKind::Misfit { .. } | HoldKind::Gap, _) => {
                LineOrder::SkipChange(skipped_with(self.scn, consistency))
            }
            (_, WayOut::Pass) => LineOrder::PassStatement(first),
            (_, WayOut::Skip) => LineOrder::SkipStatement(first),
        }
    }
}

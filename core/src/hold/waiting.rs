//! What a side line waits at, and the ways out.

use xxhash_rust::xxh3::xxh3_64;

use super::fuse::MINUTE_US;
use super::line::{BlownFuse, LineId, LineOrder, Stretch};
use crate::scn::Scn;
use crate::tables::TableName;
use crate::time::Micros;

/// The change or statement that some tables wait at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    pub scn: Scn,
    pub kind: HoldKind,
    pub why: String,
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
    /// One that nobody can.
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
    /// Six digits that an operator names it by. They follow from what waits, so every node gives the same, and a command
    /// that is repeated means nothing else that waits by then.
    pub fn number(&self, direction: &str, line: LineId) -> u32 {
        100_000 + (xxh3_64(format!("{direction} {line} {}", self.scn).as_bytes()) % 900_000) as u32
    }

    /// What this way out does at `target`; None: it is none here.
    pub fn outcome(&self, way: WayOut, target: &str, two_way: bool) -> Option<String> {
        let then_repair = "the sites differ until weft repair";
        Some(match (&self.kind, way) {
            (HoldKind::Passable { destroys: true }, WayOut::Pass) if two_way => {
                format!("runs it at {target}; where that site wrote to the table since, {then_repair}")
            }
            (HoldKind::Passable { .. }, WayOut::Pass) => {
                format!("runs it at {target}, also where it locks the table")
            }
            (HoldKind::Passable { .. } | HoldKind::Unrunnable, WayOut::Skip) => {
                format!("goes on without it; {target} keeps the table as it is")
            }
            (HoldKind::Fuse(_), WayOut::Pass) => format!("deletes the rows at {target} too"),
            (HoldKind::Fuse(_), WayOut::Skip) => {
                format!(
                    "{target} keeps the rows; weft repair --right {target} --undo brings them back elsewhere"
                )
            }
            (HoldKind::Misfit { missing: Some(table) }, WayOut::Skip) => {
                format!("goes on without the rows of {table} that wait; {then_repair}")
            }
            (HoldKind::Misfit { .. }, WayOut::Skip) => format!("goes on without this change; {then_repair}"),
            (HoldKind::Gap, WayOut::Skip) => {
                "goes on from now; the sites differ until weft copy start".to_owned()
            }
            _ => return None,
        })
    }

    /// What the line is to do for this way out, which is one. `waiting_to`: everything up to here waits for it now.
    pub fn order(&self, way: WayOut, waiting_to: Scn) -> LineOrder {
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
            (HoldKind::Misfit { .. } | HoldKind::Gap, _) => LineOrder::SkipChange(self.scn),
            (_, WayOut::Pass) => LineOrder::PassStatement(first),
            (_, WayOut::Skip) => LineOrder::SkipStatement(first),
        }
    }
}

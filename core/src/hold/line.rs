//! Side lines as the target stores them, and whose a table is.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::binlog::classify::ALL_TABLES;
use crate::scn::Scn;
use crate::stop::Reason;
use crate::tables::TableName;
use crate::time::Micros;

/// With so many side lines, the next one takes all tables that are left: each costs a pull and a session.
pub const LINES_MAX: usize = 32;

/// Never used twice: the time of the parting, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineId(pub u64);

/// The name that its marks stand under, in the place of the channel's.
impl fmt::Display for LineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line/{}", self.0)
    }
}

/// A row of `weft.line`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SideLine {
    pub id: LineId,
    /// By the source's names. `shop.*` and `*.*` stand for those that no line names more closely.
    pub tables: Vec<TableName>,
    /// Everything up to here (inclusive) was applied when it parted.
    pub begins: Scn,
    /// The transaction that it parted for.
    pub held_at: Scn,
    pub why: Reason,
    /// The oldest first.
    pub orders: Vec<LineOrder>,
}

impl SideLine {
    /// It may not end before its watermark is here: the main line knows nothing of its orders.
    pub fn lasts_to(&self) -> Scn {
        let place = |order: &LineOrder| match order {
            LineOrder::Blown(BlownFuse { scn, .. })
            | LineOrder::PassStatement(scn)
            | LineOrder::SkipStatement(scn)
            | LineOrder::SkipChange(scn)
            | LineOrder::Remade(_, scn) => scn.transaction(),
            LineOrder::PassDeletes(of) | LineOrder::SkipDeletes(of) | LineOrder::SkipRows(of) => of.last,
        };
        self.orders.iter().map(place).fold(self.held_at, Scn::max)
    }

    /// The single changes that it is to skip.
    pub fn skipped(&self) -> impl Iterator<Item = Scn> {
        self.orders
            .iter()
            .filter_map(|order| if let LineOrder::SkipChange(scn) = order { Some(*scn) } else { None })
    }
}

/// What a line is to do at some place of its source's history, whoever runs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineOrder {
    /// Stand before this transaction, until its deletes are passed or skipped. A line that begins anew could not count
    /// what led up to it.
    Blown(BlownFuse),
    PassDeletes(Stretch),
    SkipDeletes(Stretch),
    PassStatement(Scn),
    SkipStatement(Scn),
    SkipChange(Scn),
    /// Of a table that the target does not have.
    SkipRows(Stretch),
    /// A statement made that table anew, or may have: rows behind it are not skipped.
    Remade(TableName, Scn),
}

/// The transaction with which a table would lose more than the fuse allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlownFuse {
    pub table: TableName,
    pub scn: Scn,
    /// At the source.
    pub time: Micros,
    /// The table that would lose them, by its name at the target, if a cascade from `table` would delete them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cascades_into: Option<TableName>,
}

/// The changes of a table in the transactions from `first` to `last`, as far as they were committed by `until`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stretch {
    pub table: TableName,
    pub first: Scn,
    pub last: Scn,
    pub until: Micros,
}

impl Stretch {
    pub fn covers(&self, table: &TableName, scn: Scn, time: Micros) -> bool {
        (self.first..=self.last).contains(&scn) && time <= self.until && self.table == *table
    }
}

/// Stands for all tables of all schemas.
pub fn everything() -> TableName {
    TableName::new(ALL_TABLES, ALL_TABLES)
}

/// Whether `name` is among the tables that `pattern` stands for.
pub(super) fn is_within(name: &TableName, pattern: &TableName) -> bool {
    name == pattern || pattern.is_schema() && (pattern.schema == name.schema || pattern.schema == ALL_TABLES)
}

/// All side lines of a direction. Here and below, the line `None` is the main one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SideLines(pub Vec<SideLine>);

impl SideLines {
    pub fn get(&self, id: LineId) -> Option<&SideLine> {
        self.0.iter().find(|line| line.id == id)
    }

    /// The line that names the table most closely.
    pub fn owner(&self, table: &TableName) -> Option<LineId> {
        let named = self.0.iter().flat_map(|line| line.tables.iter().map(|pattern| (line.id, pattern)));
        let covering = named.filter(|(_, pattern)| is_within(table, pattern));
        let widest = |pattern: &TableName| (pattern.is_schema(), pattern.schema == ALL_TABLES);
        covering.min_by_key(|(_, pattern)| widest(pattern)).map(|(id, _)| id)
    }

    /// The lines that have any of the tables that these stand for.
    pub fn owners(&self, tables: &[TableName]) -> BTreeSet<Option<LineId>> {
        let has_some = |line: &&SideLine| {
            line.tables.iter().any(|name| tables.iter().any(|pattern| is_within(name, pattern)))
        };
        let within = self.0.iter().filter(has_some).map(|line| Some(line.id));
        tables.iter().map(|table| self.owner(table)).chain(within).collect()
    }

    /// Whether its tables would be the main line's without it, and not those of a line that has a whole schema.
    pub fn may_join(&self, id: LineId) -> bool {
        let others = SideLines(self.0.iter().filter(|line| line.id != id).cloned().collect());
        self.get(id).is_some_and(|line| line.tables.iter().all(|table| others.owner(table).is_none()))
    }

    /// What a new line takes so that these tables wait: those that are the main line's. With `all`, or where there are
    /// too many lines, it takes everything.
    pub fn to_part(&self, tables: impl IntoIterator<Item = TableName>, all: bool) -> Vec<TableName> {
        let own: BTreeSet<TableName> = tables.into_iter().filter(|name| self.owner(name).is_none()).collect();
        match !own.is_empty() && (all || self.0.len() >= LINES_MAX) {
            true => vec![everything()],
            false => own.into_iter().collect(),
        }
    }
}

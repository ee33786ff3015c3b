//! Held-table queues as the target stores them in `weft.line`, with the orders that operators have given for
//! them. It also decides which queue a table belongs to.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::capture::binlog::classify::ALL_TABLES;
use crate::common::scn::Scn;
use crate::common::stop::Reason;
use crate::common::tables::TableName;
use crate::common::time::Micros;

/// With this many held-table queues, the next one takes all remaining tables, because each needs its own pull
/// and session.
pub const HELD_QUEUES_MAX: usize = 32;

/// The id of a held-table queue. It is the time of the queue's creation in microseconds, and is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueId(pub u64);

/// The name under which the queue's marks are stored, instead of the channel's name.
impl fmt::Display for QueueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line/{}", self.0)
    }
}

/// A held-table queue, which is a row of `weft.line`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldQueue {
    pub id: QueueId,
    /// By the source's names. `shop.*` and `*.*` mean the tables that no queue names more specifically.
    pub tables: Vec<TableName>,
    /// Everything up to here (inclusive) was applied when the queue was created.
    pub begins: Scn,
    /// The transaction for which the queue was created.
    pub held_at: Scn,
    pub why: Reason,
    /// The oldest first.
    pub orders: Vec<QueueOrder>,
}

impl HeldQueue {
    /// The queue must not end before its watermark has reached this SCN, because the main queue does not know
    /// its orders.
    pub fn lasts_to(&self) -> Scn {
        let place = |order: &QueueOrder| match order {
            QueueOrder::Blown(GuardTrip { scn, .. })
            | QueueOrder::PassStatement(scn)
            | QueueOrder::SkipStatement(scn)
            | QueueOrder::SkipChange(scn)
            | QueueOrder::Remade(_, scn) => scn.transaction(),
            QueueOrder::PassDeletes(of) | QueueOrder::SkipDeletes(of) | QueueOrder::SkipRows(of) => of.last,
        };
        self.orders.iter().map(place).fold(self.held_at, Scn::max)
    }

    /// The single changes that it is to skip.
    pub fn skipped(&self) -> impl Iterator<Item = Scn> {
        self.orders
            .iter()
            .filter_map(|order| if let QueueOrder::SkipChange(scn) = order { Some(*scn) } else { None })
    }
}

/// What a queue must do at some point in its source's history, whichever node runs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QueueOrder {
    /// Stop before this transaction until its deletes are passed or skipped. After a restart, the queue could
    /// not count the earlier deletes that tripped the guard.
    Blown(GuardTrip),
    PassDeletes(ChangeRange),
    SkipDeletes(ChangeRange),
    PassStatement(Scn),
    SkipStatement(Scn),
    SkipChange(Scn),
    /// Skip the rows of a table that the target does not have.
    SkipRows(ChangeRange),
    /// A statement has, or may have, created that table again, so later rows are not skipped.
    Remade(TableName, Scn),
}

/// The transaction with which a table would lose more rows than the mass-delete guard allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardTrip {
    pub table: TableName,
    pub scn: Scn,
    /// The commit time at the source.
    pub time: Micros,
    /// The table that would lose them, by its name at the target, if a cascade from `table` would delete them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cascades_into: Option<TableName>,
}

/// The changes of a table in the transactions from `first` to `last`, as far as they were committed by `until`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRange {
    pub table: TableName,
    pub first: Scn,
    pub last: Scn,
    pub until: Micros,
}

impl ChangeRange {
    pub fn covers(&self, table: &TableName, scn: Scn, time: Micros) -> bool {
        (self.first..=self.last).contains(&scn) && time <= self.until && self.table == *table
    }
}

/// The pattern for all tables of all schemas.
pub fn everything() -> TableName {
    TableName::new(ALL_TABLES, ALL_TABLES)
}

/// Whether `pattern` includes the table `name`.
pub(super) fn is_within(name: &TableName, pattern: &TableName) -> bool {
    name == pattern || pattern.is_schema() && (pattern.schema == name.schema || pattern.schema == ALL_TABLES)
}

/// All held-table queues of a direction. Wherever a queue's id is optional, `None` means the main queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldQueues(pub Vec<HeldQueue>);

impl HeldQueues {
    pub fn get(&self, id: QueueId) -> Option<&HeldQueue> {
        self.0.iter().find(|line| line.id == id)
    }

    /// The queue that names the table most specifically.
    pub fn owner(&self, table: &TableName) -> Option<QueueId> {
        let named = self.0.iter().flat_map(|line| line.tables.iter().map(|pattern| (line.id, pattern)));
        let covering = named.filter(|(_, pattern)| is_within(table, pattern));
        let widest = |pattern: &TableName| (pattern.is_schema(), pattern.schema == ALL_TABLES);
        covering.min_by_key(|(_, pattern)| widest(pattern)).map(|(id, _)| id)
    }

    /// The queues that have any of these tables, which may be patterns.
    pub fn owners(&self, tables: &[TableName]) -> BTreeSet<Option<QueueId>> {
        let has_some = |line: &&HeldQueue| {
            line.tables.iter().any(|name| tables.iter().any(|pattern| is_within(name, pattern)))
        };
        let within = self.0.iter().filter(has_some).map(|line| Some(line.id));
        tables.iter().map(|table| self.owner(table)).chain(within).collect()
    }

    /// Whether the queue's tables would return to the main queue without it, and not to a queue that has a
    /// whole schema.
    pub fn may_join(&self, id: QueueId) -> bool {
        let others = HeldQueues(self.0.iter().filter(|line| line.id != id).cloned().collect());
        self.get(id).is_some_and(|line| line.tables.iter().all(|table| others.owner(table).is_none()))
    }

    /// The tables that a new queue takes so that these tables wait, which are those still in the main queue.
    /// With `all`, or if there are too many queues, it takes everything.
    pub fn tables_to_split_off(
        &self,
        tables: impl IntoIterator<Item = TableName>,
        all: bool,
    ) -> Vec<TableName> {
        let own: BTreeSet<TableName> = tables.into_iter().filter(|name| self.owner(name).is_none()).collect();
        match !own.is_empty() && (all || self.0.len() >= HELD_QUEUES_MAX) {
            true => vec![everything()],
            false => own.into_iter().collect(),
        }
    }
}

//! One table of the log, and the shards' tables that are merged into it.

use serde::{Deserialize, Serialize};

use super::column::ColumnId;
use super::initial::AddedValue;
use super::table::TableSpec;
use super::{LoggedStatement, UnfinishedChange, combine, difference};
use crate::common::tables::TableName;

/// The most shards that a report names, and the most dropped shards that are remembered.
const NAMED_MAX: usize = 10;
const DROPPED_MAX: usize = 4_096;

/// A table at a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ShardName {
    pub member: String,
    pub table: TableName,
}

impl std::fmt::Display for ShardName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.table, self.member)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ShardTable {
    pub name: ShardName,
    /// The merged table to which its name leads. That is another one while a `RENAME TABLE` is unfinished.
    pub destination: TableName,
    pub spec: TableSpec,
    /// The columns that it has dropped and others still have. A new column of the same name is another column.
    lost: Vec<ColumnId>,
    /// How many of its `TRUNCATE` statements are not in the log yet.
    pub truncations: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MergedTable {
    pub name: TableName,
    /// The definition that the log's readers have.
    pub spec: TableSpec,
    /// The one that was altered last comes first.
    pub shards: Vec<ShardTable>,
    /// Shards that were dropped. Their rows are still in the merged table.
    dropped: Vec<ShardName>,
    columns_numbered: u32,
    /// How a shard's rows have changed without row events, until an operator accepts that.
    pub damage: Option<String>,
    /// Whether an operator has chosen to leave its rows out until the shards agree.
    pub is_omitted: bool,
}

impl MergedTable {
    /// `spec` has fresh ids.
    pub fn new(name: TableName, first: ShardName, spec: TableSpec) -> MergedTable {
        let mut table = MergedTable {
            name,
            spec: TableSpec { columns: Vec::new(), indexes: Vec::new(), collation: String::new() },
            shards: Vec::new(),
            dropped: Vec::new(),
            columns_numbered: 0,
            damage: None,
            is_omitted: false,
        };
        table.add_shard(first, spec);
        table.spec = table.shards[0].spec.clone();
        table
    }

    pub fn position(&self, name: &ShardName) -> Option<usize> {
        self.shards.iter().position(|shard| shard.name == *name)
    }

    /// `spec` has fresh ids. A shard that is created again after it was dropped counts as truncated.
    pub fn add_shard(&mut self, name: ShardName, mut spec: TableSpec) {
        self.number_columns(&mut spec, &[]);
        let pending = self.shards.iter().map(|shard| shard.truncations).max().unwrap_or(0);
        let truncations = pending.max(self.dropped.contains(&name).into());
        self.dropped.retain(|dropped| *dropped != name);
        self.shards.push(ShardTable {
            name,
            destination: self.name.clone(),
            spec,
            lost: Vec::new(),
            truncations,
        });
    }

    pub fn drop_shard(&mut self, at: usize) {
        self.dropped.drain(..(self.dropped.len() + 1).saturating_sub(DROPPED_MAX));
        self.dropped.push(self.shards.remove(at).name);
    }

    /// Matches each column that has a fresh id with the column of that name at other shards, or gives it a new id.
    /// Returns the name of a column whose existing rows get another value than they have in the merged table.
    fn number_columns(&mut self, spec: &mut TableSpec, lost: &[ColumnId]) -> Option<String> {
        let mut differing = None;
        for at in 0..spec.columns.len() {
            let column = &spec.columns[at];
            if column.id < ColumnId::FRESH {
                continue;
            }
            let tables = [&self.spec].into_iter().chain(self.shards.iter().map(|shard| &shard.spec));
            let mut known = tables.filter_map(|table| table.named(&column.name)).map(|known| known.id);
            let id = known.find(|id| !lost.contains(id) && spec.column(*id).is_none()).unwrap_or_else(|| {
                self.columns_numbered += 1;
                ColumnId(self.columns_numbered)
            });
            let mut others = self.shards.iter().filter_map(|shard| shard.spec.column(id));
            let logged = self.spec.column(id).map(|one| &one.added);
            let is_logged_otherwise =
                logged.is_some_and(|one| *one != column.added || *one == AddedValue::Unknown);
            if is_logged_otherwise || logged.is_none() && others.any(|one| one.added != column.added) {
                differing = Some(column.name.clone());
            }
            let fresh = column.id;
            spec.renumber(fresh, id);
        }
        differing
    }

    /// Gives a shard the definition that an `ALTER TABLE` has produced.
    pub fn alter(&mut self, at: usize, mut spec: TableSpec) -> Vec<LoggedStatement> {
        let mut shard = self.shards.remove(at);
        shard
            .lost
            .extend(shard.spec.columns.iter().map(|one| one.id).filter(|id| spec.column(*id).is_none()));
        if let Some(column) = self.number_columns(&mut spec, &shard.lost) {
            let name = &shard.name;
            self.damage =
                Some(format!("{name} added the column {column} with another default than the other shards"));
        }
        let before = std::mem::replace(&mut shard.spec, spec);
        self.shards.insert(0, shard);
        self.settle_after(Some(&before))
    }

    /// Returns the statements that have become due.
    pub fn settle(&mut self) -> Vec<LoggedStatement> {
        self.settle_after(None)
    }

    /// `before` is the previous definition of the first shard, if that was just altered.
    fn settle_after(&mut self, before: Option<&TableSpec>) -> Vec<LoggedStatement> {
        let (mut log, name) = (Vec::new(), self.name.quoted());
        let truncations = self.shards.iter().map(|shard| shard.truncations).min().unwrap_or(0);
        if truncations > 0 {
            self.shards.iter_mut().for_each(|shard| shard.truncations -= truncations);
            self.dropped.clear();
            log.push(format!("TRUNCATE TABLE {name}"));
        }
        let specs: Vec<&TableSpec> = self.shards.iter().map(|shard| &shard.spec).collect();
        let next = combine::next(&self.spec, &specs, before.zip(specs.first().copied()));
        let clauses = difference::clauses(&self.spec, &next);
        if !clauses.is_empty() {
            log.push(format!("ALTER TABLE {name} {}", clauses.join(", ")));
        }
        let known: Vec<ColumnId> =
            specs.iter().flat_map(|spec| &spec.columns).map(|column| column.id).collect();
        self.shards.iter_mut().for_each(|shard| shard.lost.retain(|id| known.contains(id)));
        self.spec = next;
        self.is_omitted &= self.has_obstacle();
        log.into_iter().map(|sql| LoggedStatement::about(&self.name, sql)).collect()
    }

    pub fn has_obstacle(&self) -> bool {
        self.shards.iter().any(|shard| self.obstacle(shard).is_some())
    }

    /// Why the shard's rows cannot be written to the merged table.
    pub fn obstacle(&self, shard: &ShardTable) -> Option<String> {
        let (name, merged) = (&shard.name, &self.spec);
        if shard.truncations > 0 {
            return Some(format!("{name} was truncated, but other shards were not"));
        } else if shard.spec.primary_key() != merged.primary_key() {
            return Some(format!("{name} has another primary key than the merged table"));
        }
        for column in &shard.spec.columns {
            match merged.column(column.id) {
                Some(wide) if wide.holds(column) && (wide.nullable || !column.nullable) => {}
                Some(other) => {
                    return Some(format!(
                        "{name} has the column {}, but the merged table has {}",
                        column.sql(),
                        other.sql()
                    ));
                }
                None => {
                    let column = column.sql();
                    return Some(format!(
                        "{name} has the column {column}, which can be logged only when all shards have it"
                    ));
                }
            }
        }
        // Replicas find the rows of such a table by all their values.
        let needed =
            shard.lost.iter().find_map(|id| merged.column(*id)).filter(|_| merged.primary_key().is_none());
        needed.map(|column| format!("{name} has no primary key and has dropped the column {}", column.name))
    }

    pub fn unfinished(&self) -> Option<UnfinishedChange> {
        let newest = self.shards.first()?;
        let behind = |is_behind: &dyn Fn(&ShardTable) -> bool| {
            Vec::from_iter(self.shards.iter().filter(|one| is_behind(one)))
        };
        let renamed = self.shards.iter().find(|shard| shard.destination != self.name);
        let differing = behind(&|shard| !shard.spec.agrees_with(&newest.spec));
        let (what, waiting) = if let Some(damage) = &self.damage {
            (damage.clone(), Vec::new())
        } else if self.shards.iter().any(|shard| shard.truncations > 0) {
            ("TRUNCATE TABLE".to_owned(), behind(&|shard| shard.truncations == 0))
        } else if let Some(other) = differing.first() {
            (difference::clauses(&other.spec, &newest.spec).join(", "), differing)
        } else if let Some(ShardTable { destination, .. }) = renamed {
            (
                format!("RENAME TO {}", destination.quoted()),
                behind(&|shard| shard.destination != *destination),
            )
        } else if self.is_omitted {
            ("its definition must be read again".to_owned(), Vec::new())
        } else {
            return None;
        };
        let mut waits_for: Vec<String> = waiting.iter().map(|shard| shard.name.to_string()).collect();
        waits_for.sort_unstable();
        waits_for.truncate(NAMED_MAX);
        waits_for.extend((waiting.len() > NAMED_MAX).then(|| format!("{} more", waiting.len() - NAMED_MAX)));
        Some(UnfinishedChange { table: self.name.to_string(), what, waits_for, is_omitted: self.is_omitted })
    }
}

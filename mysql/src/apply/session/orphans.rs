//! Finds child rows that an eviction has left without their parent.
//!
//! The applier does not check foreign keys, so the children of an evicted row stay. Each site looks after it has committed an
//! eviction. The site where a child was written had the parent, and so it finds that child.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use mysql_async::Error;
use weft_actors::metrics;
use weft_core::common::catalog::{TableVersion, is_same_column};
use weft_core::common::tables::{TableName, quote};
use weft_core::transport::filter::resolver::Row;

use crate::apply::{TargetOptions, json};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::definition::{Aspect, Definitions, Reference, Scope};

/// The server's foreign keys are read again after so long. MariaDB opens every table to list them.
const REFERENCES_KEPT: Duration = Duration::from_secs(10);
/// Evicted rows that one statement asks about.
const ROWS_MAX: usize = 100;

/// A row that lost a unique value, and was deleted for it.
#[derive(Debug)]
pub(super) struct EvictedRow {
    /// The primary key as JSON, for the log.
    key: String,
    /// The columns of its keys that are not NULL, with their values as SQL.
    literals: Vec<(String, String)>,
}

impl EvictedRow {
    /// Of a row of the target's `table`, as the conflict log shows it.
    pub(super) fn of(table: &TableVersion, shown: &str) -> Option<EvictedRow> {
        let row: Row = serde_json::from_str(shown).ok()?;
        let keyed = table.unique_keys.iter().flat_map(|key| &key.columns).chain(&table.primary_key);
        let literals = keyed.map(|at| &table.columns[usize::from(*at)]).filter_map(|column| {
            let (_, text) = row.iter().find(|(name, _)| is_same_column(name, &column.name))?;
            Some((column.name.clone(), json::literal_of(column, text.as_deref()?)?))
        });
        Some(EvictedRow { literals: literals.collect(), key: json::key_in(table, shown).unwrap_or_default() })
    }

    /// The condition that rows of `child` refer to this row's values, and that no other row has those now. None: nothing
    /// can refer to them.
    fn has_orphans(&self, child: &TableName, reference: &Reference) -> Option<String> {
        let (mut of_child, mut of_parent) = (Vec::new(), Vec::new());
        for (column, referred) in &reference.columns {
            let (_, literal) = self.literals.iter().find(|(name, _)| is_same_column(name, referred))?;
            of_child.push(format!("{}={literal}", quote(column)));
            of_parent.push(format!("{}={literal}", quote(referred)));
        }
        Some(format!(
            "EXISTS(SELECT 1 FROM {} WHERE {}) AND NOT EXISTS(SELECT 1 FROM {} WHERE {})",
            child.quoted(),
            of_child.join(" AND "),
            reference.parent.quoted(),
            of_parent.join(" AND ")
        ))
    }
}

/// What a session needs to look for orphans.
#[derive(Debug, Default)]
pub(super) struct OrphanSearch {
    /// The foreign keys of all tables, and when they were read.
    references: Option<(Instant, Definitions)>,
}

impl OrphanSearch {
    /// Logs and counts the rows that have left orphans. A failure does not concern the batch, which is committed.
    pub(super) async fn report(
        &mut self,
        conn: &mut Conn,
        options: &TargetOptions,
        evicted: BTreeMap<TableName, Vec<EvictedRow>>,
    ) {
        for (table, rows) in evicted {
            if let Err(error) = self.report_table(conn, options, &table, &rows).await {
                tracing::warn!(channel = options.channel, instance = options.target, %table, %error,
                    "cannot check whether the evicted rows of this table had child rows");
            }
        }
    }

    async fn report_table(
        &mut self,
        conn: &mut Conn,
        options: &TargetOptions,
        table: &TableName,
        rows: &[EvictedRow],
    ) -> Result<(), Error> {
        let TargetOptions { channel, source, target, .. } = options;
        let of = [("channel", channel.as_str()), ("source", source), ("target", target)];
        for (child, reference) in self.references_to(conn, table).await? {
            for rows in rows.chunks(ROWS_MAX) {
                let Some(query) = orphaning(rows, &child, &reference) else { continue };
                let found: Vec<u64> = conn.query(query).await?;
                metrics::SHARD_ORPHANING_EVICTIONS.counter(&of).increment(found.len() as u64);
                for row in found.into_iter().filter_map(|number| rows.get(number as usize)) {
                    tracing::warn!(channel, source, target, %table, key = row.key, %child, foreign_key = reference.name,
                        "this row was evicted in a conflict, and rows of the child table still refer to it");
                }
            }
        }
        Ok(())
    }

    /// The foreign keys that refer to the table, each with its child table.
    async fn references_to(
        &mut self,
        conn: &mut Conn,
        table: &TableName,
    ) -> Result<Vec<(TableName, Reference)>, Error> {
        if self.references.as_ref().is_none_or(|(read, _)| read.elapsed() > REFERENCES_KEPT) {
            let all = Definitions::read(conn, Scope::All, &[Aspect::References]).await?;
            self.references = Some((Instant::now(), all));
        }
        let mut found = Vec::new();
        for (child, definition) in self.references.iter().flat_map(|(_, all)| all.tables()) {
            let references = definition.references.iter().filter(|reference| reference.parent == *table);
            found.extend(references.map(|reference| (child.clone(), reference.clone())));
        }
        Ok(found)
    }
}

/// A query for the numbers of those `rows` that have left orphans in `child`.
fn orphaning(rows: &[EvictedRow], child: &TableName, reference: &Reference) -> Option<String> {
    let queries = rows.iter().enumerate().filter_map(|(number, row)| {
        Some(format!("SELECT {number} FROM DUAL WHERE {}", row.has_orphans(child, reference)?))
    });
    Some(Vec::from_iter(queries).join(" UNION ALL ")).filter(|query| !query.is_empty())
}

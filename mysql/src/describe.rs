//! Reads a table's current columns, unique keys and foreign keys for capture, because the binlog does not
//! contain all of them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use futures::FutureExt;
use weft_actors::ports::{SourceError, TableFacts};
use weft_core::common::catalog::UniqueKey;
use weft_core::common::tables::TableName;

use super::collation::CollationCache;
use super::conn::Conn;
use super::definition::Reference;
use super::definition::binlog_layout::{self, LoggedTable};
use super::definition::create_table::{DefinitionDigest, forbids_overlaps};
use super::foreign_keys::{self, ParentFacts};
use super::reusable_session::ReusableSession;

/// The definition of one table.
#[derive(Debug)]
struct DescribedTable {
    table: LoggedTable,
    /// The table has a `WITHOUT OVERLAPS` key.
    forbids_overlaps: bool,
    references: Vec<(Reference, ParentFacts)>,
}

/// A cache of one server's table definitions.
#[derive(Debug, Default)]
pub(super) struct DefinitionCache {
    collations: CollationCache,
    /// Keyed by digest, so that only one of many identical tables is read. A table with foreign keys is not
    /// cached, because its description also depends on its parents.
    alike: Mutex<HashMap<DefinitionDigest, Arc<DescribedTable>>>,
}

impl DefinitionCache {
    /// The cache's limit. Frequent DDL would otherwise make it grow for ever.
    const KEPT_MAX: usize = 1_000;

    fn of(&self, definition: DefinitionDigest) -> Option<Arc<DescribedTable>> {
        self.alike.lock().unwrap_or_else(PoisonError::into_inner).get(&definition).cloned()
    }

    fn keep(&self, definition: DefinitionDigest, read: &Arc<DescribedTable>) {
        let mut alike = self.alike.lock().unwrap_or_else(PoisonError::into_inner);
        if alike.len() >= DefinitionCache::KEPT_MAX {
            alike.clear();
        }
        alike.insert(definition, Arc::clone(read));
    }
}

/// Returns the table's current columns and keys, or `None` if it does not exist.
///
/// A unique key on an expression is returned without parts, and a warning is logged, because row images do
/// not contain its values.
pub(super) async fn describe(
    session: &ReusableSession,
    described: &Arc<DefinitionCache>,
    table: &TableName,
) -> Result<Option<TableFacts>, SourceError> {
    let asked = session
        .run("describing a table", |conn| read(conn, described.clone(), table.clone()).boxed())
        .await?;
    match asked {
        DescribeResult::Found(read) => Ok(Some(facts(table, &read))),
        DescribeResult::Missing => Ok(None),
        DescribeResult::Unsettled => Err(SourceError::Unreachable(format!(
            "{table} at {} is being altered faster than Weft can read its definition",
            session.endpoint().address()
        ))),
    }
}

/// The result of trying to describe a table.
enum DescribeResult {
    Found(Arc<DescribedTable>),
    Missing,
    /// The table was altered during every attempt.
    Unsettled,
}

/// Reads a consistent set of columns and keys. If the digest changes between the reads, the table was altered
/// and is read again.
async fn read(
    conn: &mut Conn,
    described: Arc<DefinitionCache>,
    table: TableName,
) -> Result<DescribeResult, mysql_async::Error> {
    const LOOKS_MAX: usize = 5;
    let name = (table.schema.as_str(), table.table.as_str());
    let mut definition = DefinitionDigest::read(conn, &table).await?;
    for _ in 0..LOOKS_MAX {
        let Some(before) = definition else { return Ok(DescribeResult::Missing) };
        if let Some(read) = described.of(before) {
            return Ok(DescribeResult::Found(read));
        }
        let read = binlog_layout::read(conn, &described.collations, name.0, &[name.1]).await?;
        let read = read.into_iter().next().unwrap_or_default();
        let forbids_overlaps = forbids_overlaps(conn, &table, read.key_types()).await?;
        let references = foreign_keys::read(conn, &table).await?;
        definition = DefinitionDigest::read(conn, &table).await?;
        if definition == Some(before) {
            let read = Arc::new(DescribedTable { table: read, forbids_overlaps, references });
            if read.references.is_empty() {
                described.keep(before, &read);
            }
            return Ok(DescribeResult::Found(read));
        }
    }
    Ok(DescribeResult::Unsettled)
}

fn facts(
    table: &TableName,
    DescribedTable { table: read, forbids_overlaps, references }: &DescribedTable,
) -> TableFacts {
    let mut unique_keys = read.unique_keys.clone();
    if *forbids_overlaps {
        // Such a key does not compare plain column values, so it is listed without columns.
        unique_keys.push(UniqueKey { name: "WITHOUT OVERLAPS".to_owned(), columns: Vec::new() });
    }
    for key in unique_keys.iter().filter(|key| key.parts().is_empty()) {
        tracing::warn!(%table, key = key.name,
            "the table has a unique key on an expression or a period; a one-way channel \
             applies its rows serially, and a two-way channel stops at them");
    }
    let place: BTreeMap<&str, u16> =
        read.columns.iter().zip(0..).map(|(column, at)| (column.name.as_str(), at)).collect();
    TableFacts {
        columns: read.columns.clone(),
        primary_key: read.primary_key.clone(),
        unique_keys,
        foreign_keys: foreign_keys::known(table, &read.types, &place, references),
    }
}

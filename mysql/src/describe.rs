//! What the server says of a table now: what the binlog does not carry.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use futures::FutureExt;
use weft_actors::ports::{SourceError, TableFacts};
use weft_core::catalog::UniqueKey;
use weft_core::tables::TableName;

use super::collation::KnownCollations;
use super::conn::Conn;
use super::definition::Reference;
use super::definition::create_table::{DefinitionDigest, forbids_overlaps};
use super::definition::logged::{self, LoggedTable};
use super::foreign::{self, ParentFacts};
use super::lane::Lane;

/// What is read of a table.
#[derive(Debug)]
struct DescribedTable {
    table: LoggedTable,
    /// A key of it is over periods that must not overlap.
    forbids_overlaps: bool,
    references: Vec<(Reference, ParentFacts)>,
}

/// What was read of a server's tables.
#[derive(Debug, Default)]
pub(super) struct Described {
    collations: KnownCollations,
    /// Where a thousand customers have a table each, one of them is read. A table with foreign keys is read each time:
    /// they say something of their parents too.
    alike: Mutex<HashMap<DefinitionDigest, Arc<DescribedTable>>>,
}

impl Described {
    /// Definitions that are kept, of which a busy schema makes new ones for ever.
    const KEPT_MAX: usize = 1_000;

    fn of(&self, definition: DefinitionDigest) -> Option<Arc<DescribedTable>> {
        self.alike.lock().unwrap_or_else(PoisonError::into_inner).get(&definition).cloned()
    }

    fn keep(&self, definition: DefinitionDigest, read: &Arc<DescribedTable>) {
        let mut alike = self.alike.lock().unwrap_or_else(PoisonError::into_inner);
        if alike.len() >= Described::KEPT_MAX {
            alike.clear();
        }
        alike.insert(definition, Arc::clone(read));
    }
}

/// The table's columns and keys as they stand; None if there is no such table.
///
/// A unique key on an expression comes without parts, and with a warning in the log: row images do not hold its values.
pub(super) async fn describe(
    lane: &Lane,
    described: &Arc<Described>,
    table: &TableName,
) -> Result<Option<TableFacts>, SourceError> {
    let asked =
        lane.run("describing a table", |conn| read(conn, described.clone(), table.clone()).boxed()).await?;
    match asked {
        TableAnswer::Found(read) => Ok(Some(facts(table, &read))),
        TableAnswer::Missing => Ok(None),
        TableAnswer::Unsettled => Err(SourceError::Unreachable(format!(
            "{table} at {} is being altered faster than Weft can read its definition",
            lane.endpoint().address()
        ))),
    }
}

/// What comes of a question for a table.
enum TableAnswer {
    Found(Arc<DescribedTable>),
    Missing,
    /// It is altered all the time.
    Unsettled,
}

/// Columns and keys that belong together: a statement that alters the table between the reads shows in its definition.
async fn read(
    conn: &mut Conn,
    described: Arc<Described>,
    table: TableName,
) -> Result<TableAnswer, mysql_async::Error> {
    const LOOKS_MAX: usize = 5;
    let name = (table.schema.as_str(), table.table.as_str());
    let mut definition = DefinitionDigest::read(conn, &table).await?;
    for _ in 0..LOOKS_MAX {
        let Some(before) = definition else { return Ok(TableAnswer::Missing) };
        if let Some(read) = described.of(before) {
            return Ok(TableAnswer::Found(read));
        }
        let read = logged::read(conn, &described.collations, name.0, &[name.1]).await?;
        let read = read.into_iter().next().unwrap_or_default();
        let forbids_overlaps = forbids_overlaps(conn, &table, read.key_types()).await?;
        let references = foreign::read(conn, &table).await?;
        definition = DefinitionDigest::read(conn, &table).await?;
        if definition == Some(before) {
            let read = Arc::new(DescribedTable { table: read, forbids_overlaps, references });
            if read.references.is_empty() {
                described.keep(before, &read);
            }
            return Ok(TableAnswer::Found(read));
        }
    }
    Ok(TableAnswer::Unsettled)
}

fn facts(
    table: &TableName,
    DescribedTable { table: read, forbids_overlaps, references }: &DescribedTable,
) -> TableFacts {
    let mut unique_keys = read.unique_keys.clone();
    if *forbids_overlaps {
        // What the server compares is none of the keys' values.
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
        foreign_keys: foreign::known(table, &read.types, &place, references),
    }
}

//! Finds out whether the source's table names are case-sensitive (`lower_case_table_names`). Table patterns
//! and the names in statements are compared in the same way.

use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::catalog::CatalogItem;
use weft_core::common::tables::{NameCase, TableName};

use super::args::ReplicatorArgs;
use crate::ports::SourceError;

/// Names are case-sensitive if a captured table name has capital letters. Otherwise the server is asked.
///
/// # Errors
/// The server cannot be asked.
pub async fn name_case(args: &ReplicatorArgs) -> Result<NameCase, SourceError> {
    let has_capitals = |name: &TableName| NameCase::Ignored.name(name.clone()) != *name;
    let tables = args.buffer.catalog();
    let shows = |item: &CatalogItem| matches!(item, CatalogItem::Table(table) if has_capitals(&table.name));
    match tables.iter().any(|entry| shows(&entry.what)) {
        true => Ok(NameCase::Matters),
        false => args.source.metadata.name_case().await,
    }
}

/// Converts a reader's filter to lower case if the server ignores the case of table names.
///
/// # Errors
/// The server must be asked, and cannot be.
pub async fn filter(args: &ReplicatorArgs, filter: RowFilter) -> Result<RowFilter, SourceError> {
    let lower = RowFilter {
        tables: filter.tables.in_lower_case(),
        direct: filter.direct.iter().map(|(origin, tables)| (*origin, tables.in_lower_case())).collect(),
        target: filter.target,
    };
    if lower == filter {
        return Ok(filter);
    }
    Ok(match name_case(args).await? {
        NameCase::Matters => filter,
        NameCase::Ignored => lower,
    })
}

//! Counts the rows of a statement's tables at the target, as far as they decide whether the statement runs.

use weft_core::hold::intake::ArrivedStatement;

use crate::direction::holding::Holding;
use crate::ports::TargetError;
use crate::ports::holding::TableLook;

/// The rows that a statement would delete are counted up to this number.
const COUNTED_MAX: u64 = 1_000_000;

#[derive(Debug, Default)]
pub struct TableSizes {
    /// For a statement that deletes all rows: the rows of each of its tables that exists.
    pub deleted: Vec<u64>,
    /// For a statement that may delete rows or a column of their key, or confuse rows: whether there are any.
    /// For a database, whether it has any table.
    pub has_rows: bool,
    /// The statement drops a database that the target does not have.
    pub lacks_schema: bool,
    /// For a statement that may block writes: the channel's `ddl_rows_max`, if the table has more rows.
    pub exceeded_limit: Option<u64>,
}

pub async fn measure(
    holding: &Holding,
    statement: &ArrivedStatement,
    look: &TableLook,
) -> Result<TableSizes, TargetError> {
    let ArrivedStatement { change, tables, is_passed, .. } = statement;
    let mut sizes = TableSizes::default();
    if change.takes_all_rows() {
        let may_wait = !is_passed && (holding.two_way || holding.fuse.is_some());
        let most = if may_wait { COUNTED_MAX.max(holding.fuse.map_or(0, |fuse| fuse.rows + 1)) } else { 1 };
        for table in tables {
            sizes.deleted.extend(holding.target.count(table, most).await?);
        }
        sizes.has_rows = sizes.deleted.iter().any(|rows| *rows > 0);
    } else if change.may_delete_rows()
        || change.drops_key_column(&look.key)
        || holding.two_way && change.confuses_rows(&look.key)
    {
        for table in tables {
            let rows = holding.target.count(table, 1).await?;
            sizes.has_rows |= rows > Some(0);
            sizes.lacks_schema = rows.is_none() && change.drops_schema();
        }
    } else if let Some((limit, table)) = holding.ddl_rows_max.zip(tables.first())
        && !is_passed
        && change.may_block_writes()
    {
        let rows = holding.target.count(table, limit + 1).await?;
        sizes.exceeded_limit = (rows > Some(limit)).then_some(limit);
    }
    Ok(sizes)
}

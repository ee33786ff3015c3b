//! Which rows must be counted at the target to decide whether a statement runs, and what the counts mean.

use super::StatementCase;
use super::facts::TableAtServer;
use crate::common::tables::TableName;

/// The rows that a statement would delete are counted up to this number.
const COUNTED_MAX: u64 = 1_000_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableSizes {
    /// For a statement that deletes all rows: the rows of each of its tables that exists.
    pub(super) deleted: Vec<u64>,
    /// For a statement that may delete rows or a column of their key, or confuse rows: whether there are any.
    /// For a database, whether it has any table.
    pub(super) has_rows: bool,
    /// The statement drops a database that the target does not have.
    pub(super) lacks_schema: bool,
    /// For a statement that may block writes: the channel's `ddl_rows_max`, if the table has more rows.
    pub(super) exceeded_limit: Option<u64>,
}

enum SizeQuestion {
    /// How many rows would the statement delete?
    Deleted,
    /// Do the tables have any rows?
    AnyRows,
    /// Does the first table have more rows than this?
    MoreThan(u64),
}

impl<'a> StatementCase<'a> {
    /// The tables whose rows must be counted, and the number at which each count may stop.
    pub fn rows_to_count(&self, look: &TableAtServer) -> (&'a [TableName], u64) {
        let StatementCase { rules, statement } = *self;
        let tables = statement.tables.as_slice();
        let may_wait = !statement.is_passed && (rules.two_way || rules.fuse.is_some());
        match self.size_question(look) {
            Some(SizeQuestion::Deleted) if may_wait => {
                (tables, COUNTED_MAX.max(rules.fuse.map_or(0, |fuse| fuse.rows + 1)))
            }
            Some(SizeQuestion::Deleted | SizeQuestion::AnyRows) => (tables, 1),
            Some(SizeQuestion::MoreThan(limit)) => (&tables[..1], limit + 1),
            None => (&tables[..0], 0),
        }
    }

    /// `counts` has an entry for each table of [`StatementCase::rows_to_count`], which is None if it does not exist.
    pub fn sizes(&self, look: &TableAtServer, counts: &[Option<u64>]) -> TableSizes {
        let most = counts.iter().flatten().max().copied().unwrap_or(0);
        let mut sizes = TableSizes::default();
        match self.size_question(look) {
            Some(SizeQuestion::Deleted) => {
                sizes.deleted = counts.iter().flatten().copied().collect();
                sizes.has_rows = most > 0;
            }
            Some(SizeQuestion::AnyRows) => {
                sizes.has_rows = most > 0;
                sizes.lacks_schema = counts.last() == Some(&None) && self.statement.change.drops_schema();
            }
            Some(SizeQuestion::MoreThan(limit)) => sizes.exceeded_limit = (most > limit).then_some(limit),
            None => {}
        }
        sizes
    }

    fn size_question(&self, look: &TableAtServer) -> Option<SizeQuestion> {
        let StatementCase { rules, statement } = *self;
        let change = &statement.change;
        if change.removes_all_rows() {
            Some(SizeQuestion::Deleted)
        } else if change.may_delete_rows()
            || change.drops_key_column(&look.key)
            || rules.two_way && change.confuses_rows(&look.key)
        {
            Some(SizeQuestion::AnyRows)
        } else if !statement.tables.is_empty() && !statement.is_passed && change.may_block_writes() {
            rules.ddl_rows_max.map(SizeQuestion::MoreThan)
        } else {
            None
        }
    }
}

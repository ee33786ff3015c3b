//! Models tables that differ between sites: a site preserves its values in columns that a row's source lacks,
//! and makes compensating writes.
//!
//! All sites really have the same table, so the extra columns are imaginary. The placeholder that a
//! compensating write replaces appears in `a`, as the number of its column.

use weft_core::apply::applier::compensation::StepWrites;
use weft_core::apply::applier::compensation_versions::CompensationVersions;
use weft_core::apply::applier::step::{RowWrite, WriteOp};
use weft_core::capture::mark::Mark;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::version::Version;

use super::table::Row;

/// A bit for each further column that a site has.
pub type Columns = u8;

const TAKEN_AWAY: i64 = 100;

/// Of the transaction under way at the target.
#[derive(Debug, Clone, Default)]
pub struct Kept {
    pub here: Columns,
    pub at_source: Columns,
    pub mark: Option<Mark>,
    again: Vec<(Row, (KeyHash, Version))>,
}

impl Kept {
    /// The row as one of a step's writes leaves it.
    pub fn written(&mut self, write: &RowWrite, step: &[RowWrite], row: Row) -> Row {
        let only_here = self.here & !self.at_source;
        let WriteOp::Update { before, .. } = write.op else { return row };
        let before = Row::read(write.delivery.transaction.bytes(before));
        let changes_table = || before.a < TAKEN_AWAY || self.here >> (before.a - TAKEN_AWAY) & 1 == 1;
        if only_here == 0 || !StepWrites::new(step).needs_compensation(write, changes_table) {
            return row;
        }
        self.again.push((row, (write.key, write.version)));
        Row { a: TAKEN_AWAY + i64::from(only_here.trailing_zeros()), ..row }
    }

    /// The mark that precedes the compensating writes, and their rows.
    pub fn answers(&mut self, target: InstanceId) -> Option<(Mark, Vec<Row>)> {
        let (rows, changes): (Vec<Row>, Vec<_>) = std::mem::take(&mut self.again).into_iter().unzip();
        let mark = self.mark.take().filter(|_| !rows.is_empty())?;
        Some((
            Mark { named: CompensationVersions::default().compensate(changes.into_iter(), target), ..mark },
            rows,
        ))
    }
}

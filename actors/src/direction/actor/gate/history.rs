//! Reads the target's recent DDL statements from its event buffer. They show whether an incoming statement
//! has already run there, or competes with a local one.

use weft_core::capture::ddl::history::{PAIRED_WITHIN_US, TableHistory};
use weft_core::common::moment::Moment;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use crate::binlog::buffer_search::committed_by;
use crate::direction::args::DirectionArgs;
use crate::direction::holding::Holding;

/// The target's statements on these tables, starting a day before `time`. It is empty if the target is not
/// captured.
pub(super) fn history_of(
    args: &DirectionArgs,
    holding: &Holding,
    tables: &[TableName],
    time: Micros,
) -> TableHistory {
    let Some(buffer) = holding.history.as_deref() else { return TableHistory::default() };
    let since = committed_by(buffer, Moment::Time(time.minus(PAIRED_WITHIN_US))).ok().flatten();
    TableHistory::of(&buffer.catalog(), (args.apply.target, since.unwrap_or_default()), tables)
}

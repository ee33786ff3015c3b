//! Which rows of a history a reader is given.

use rkyv::{Archive, Deserialize, Serialize};

use crate::instance::InstanceId;
use crate::tables::{TableFilter, TableName, may_be_chosen};

/// Which rows travel: of the channel's tables, and not those that the target gets directly from
/// their origin.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct RowFilter {
    pub tables: TableFilter,
    /// The target of the channel.
    pub target: InstanceId,
    /// Rows of these origins reach the target by a direct channel, for the tables chosen. Evictions
    /// go on all the same.
    pub direct: Vec<(InstanceId, TableFilter)>,
}

impl RowFilter {
    /// Whether the target has the changes of this origin to these tables without this direction.
    pub fn comes_otherwise(&self, origin: InstanceId, tables: &[TableName]) -> bool {
        let mut direct = self.direct.iter().filter(|(from, _)| *from == origin);
        origin == self.target
            || direct.any(|(_, filter)| tables.iter().any(|table| may_be_chosen(filter, table)))
    }
}

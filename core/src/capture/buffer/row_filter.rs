//! The filter that a direction sends to its source's node, to say which rows it needs.

use rkyv::{Archive, Deserialize, Serialize};

use crate::common::instance::InstanceId;
use crate::common::tables::{TableFilter, TableName, may_be_chosen};

/// Selects the rows of the channel's tables, except those that the target gets directly from their origin.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct RowFilter {
    pub tables: TableFilter,
    /// The target of the channel.
    pub target: InstanceId,
    /// The origins and tables whose rows reach the target through a direct channel. Their evictions are sent
    /// anyway.
    pub direct: Vec<(InstanceId, TableFilter)>,
}

impl RowFilter {
    /// Whether the target gets this origin's changes to these tables without this direction.
    pub fn has_other_route(&self, origin: InstanceId, tables: &[TableName]) -> bool {
        let mut direct = self.direct.iter().filter(|(from, _)| *from == origin);
        origin == self.target
            || direct.any(|(_, filter)| tables.iter().any(|table| may_be_chosen(filter, table)))
    }
}

//! What the conflicts of a transaction have lost. It is told behind the commit, as what is rolled back is met again.

use std::collections::BTreeMap;

use weft_actors::metrics;
use weft_core::tables::TableName;

use super::orphans::EvictedRow;
use crate::apply::TargetOptions;

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Conflicts of two rows that were both inserted.
    pub inserts: u64,
    /// Merged rows of which something was left out, as it did not fit.
    pub unfit: u64,
    /// Rows of the tables of `alert_losses` that lost something, each with its primary key as JSON.
    pub watched: Vec<(TableName, String)>,
    /// Rows that were evicted two ways, by table.
    pub evicted: BTreeMap<TableName, Vec<EvictedRow>>,
}

impl Losses {
    pub(super) fn tell(self, options: &TargetOptions) {
        if self.inserts + self.unfit == 0 && self.watched.is_empty() {
            return;
        }
        let TargetOptions { channel, source, target, .. } = options;
        let of = [("channel", channel.as_str()), ("source", source), ("target", target)];
        metrics::SHARD_INSERTS_MET.counter(&of).increment(self.inserts);
        metrics::SHARD_MERGES_UNFIT.counter(&of).increment(self.unfit);
        metrics::SHARD_LOSSES.counter(&of).increment(self.watched.len() as u64);
        for (table, key) in self.watched {
            tracing::warn!(channel, source, target, %table, key,
                "a write to this row was lost in a conflict");
        }
    }
}

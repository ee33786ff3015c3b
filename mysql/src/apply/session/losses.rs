//! Collects the writes that a transaction's conflicts have lost. They are logged and counted after the
//! commit, because a transaction that is rolled back has the same conflicts again.

use std::collections::BTreeMap;

use weft_actors::metrics;
use weft_core::common::tables::TableName;

use super::orphans::EvictedRow;
use crate::apply::TargetOptions;

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Conflicts of two rows that were both inserted.
    pub inserts: u64,
    /// Merged rows from which a value was omitted because it did not fit.
    pub unfit: u64,
    /// Rows of the tables of `alert_losses` that lost something, each with its primary key as JSON.
    pub watched: Vec<(TableName, String)>,
    /// Rows that were evicted in a two-way channel, by table.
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

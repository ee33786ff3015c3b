//! Computes the new marks when a held-table queue is split off or two queues are joined. Each of these
//! changes is one transaction at the target.

use super::queue::{QueueId, QueueOrder};
use crate::capture::mark::{Epoch, Mark};
use crate::common::scn::Scn;
use crate::common::stop::Reason;
use crate::common::tables::TableName;
use crate::transport::channel::recovery::{StoredWatermark, gtids_of, start_after};

/// A queue, and its position as its node has seen it.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueAt {
    /// `None` is the main queue.
    pub line: Option<QueueId>,
    pub stored: StoredWatermark,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Regroup {
    /// A new held-table queue takes these tables, starting at the main queue's position.
    Part { main: StoredWatermark, tables: Vec<TableName>, held_at: Scn, why: Reason, orders: Vec<QueueOrder> },
    /// `from` gives its tables to `into`, and ends. Neither has anything left to do below the other's watermark.
    Join { from: (QueueId, StoredWatermark), into: QueueAt },
}

/// The marks of a queue, after its previous owner has been fenced off.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueMarks {
    pub epoch: Epoch,
    pub marks: Vec<(u16, Mark)>,
}

impl QueueMarks {
    /// Advances the marks to the node's stored watermark, provided that the target still has the commits that
    /// led there. A new queue starts with the same marks, because their runs were applied for its tables too.
    #[must_use]
    pub fn with(mut self, stored: &StoredWatermark) -> QueueMarks {
        let start = start_after(self.epoch, &self.marks, &[], Some(stored));
        for (_, mark) in &mut self.marks {
            (mark.watermark, mark.watermark_time) = (start.watermark.scn, start.watermark.time);
            mark.runs.retain(|run| run.last.transaction() > start.watermark.scn);
            mark.gtids.unite(&start.gtids);
        }
        self
    }

    /// Whether the marks are exactly at the position that the node has seen. The target may have lost commits
    /// since.
    fn is_at(&self, stored: &StoredWatermark) -> bool {
        let is_there = |mark: &Mark| mark.watermark == stored.watermark && mark.runs.is_empty();
        self.epoch == stored.epoch && self.marks.iter().all(|(_, mark)| is_there(mark))
    }
}

/// The marks of `into` once it has the tables of `from`. Returns `None` if either queue is not where its node
/// has seen it.
pub fn joined(
    (from, from_stored): (QueueMarks, &StoredWatermark),
    (into, into_stored): (QueueMarks, &StoredWatermark),
) -> Option<QueueMarks> {
    let (from, mut into) = (from.with(from_stored), into.with(into_stored));
    if !from.is_at(from_stored) || !into.is_at(into_stored) {
        return None;
    }
    let watermark = from_stored.watermark.max(into_stored.watermark);
    let gtids = gtids_of(&from.marks).joined_with(&gtids_of(&into.marks), watermark.epoch);
    for (_, mark) in &mut into.marks {
        mark.watermark = watermark;
        mark.gtids = gtids.clone();
        mark.watermark_time = from_stored.time.min(into_stored.time);
    }
    Some(into)
}

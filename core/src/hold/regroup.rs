//! Parting and joining: what one transaction at the target makes of the marks of two lines.

use super::line::{LineId, LineOrder};
use crate::channel::recovery::{StoredWatermark, gtids_of, start_after};
use crate::mark::{Epoch, Mark};
use crate::scn::Scn;
use crate::stop::Reason;
use crate::tables::TableName;

/// A line, and how far its node has seen it come.
#[derive(Debug, Clone, PartialEq)]
pub struct LineAt {
    /// None: the main line.
    pub line: Option<LineId>,
    pub stored: StoredWatermark,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Regroup {
    /// A new side line takes these tables, from where the main line is.
    Part { main: StoredWatermark, tables: Vec<TableName>, held_at: Scn, why: Reason, orders: Vec<LineOrder> },
    /// `from` gives its tables to `into`, and ends. Neither has anything left to do below the other's watermark.
    Join { from: (LineId, StoredWatermark), into: LineAt },
}

/// The marks of a line whose owner is shut out.
#[derive(Debug, Clone, PartialEq)]
pub struct LineMarks {
    pub epoch: Epoch,
    pub marks: Vec<(u16, Mark)>,
}

impl LineMarks {
    /// With all that the node has passed without a write, as far as the target still has what led there. A new line
    /// begins with the same: what the runs name was applied of its tables too.
    #[must_use]
    pub fn with(mut self, stored: &StoredWatermark) -> LineMarks {
        let start = start_after(self.epoch, &self.marks, &[], Some(stored));
        for (_, mark) in &mut self.marks {
            (mark.watermark, mark.watermark_time) = (start.watermark.scn, start.watermark.time);
            mark.runs.retain(|run| run.last.transaction() > start.watermark.scn);
            mark.gtids.unite(&start.gtids);
        }
        self
    }

    /// Whether the line is where its node has seen it, and has nothing beyond: a target may have lost commits since.
    fn is_at(&self, stored: &StoredWatermark) -> bool {
        let is_there = |mark: &Mark| mark.watermark == stored.watermark && mark.runs.is_empty();
        self.epoch == stored.epoch && self.marks.iter().all(|(_, mark)| is_there(mark))
    }
}

/// The marks of `into` once it has the tables of `from`; None: one of them is not where it was seen.
pub fn joined(
    (from, from_stored): (LineMarks, &StoredWatermark),
    (into, into_stored): (LineMarks, &StoredWatermark),
) -> Option<LineMarks> {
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

//! The position in a server's binlog at which capture starts a dump, together with the GTIDs captured before
//! it.

use weft_core::capture::binlog::start_position::StartPosition;
use weft_core::capture::pipeline::ListedGtids;
use weft_core::common::gtid::GtidPosition;

use crate::ports::StreamFrom;

/// Where capture resumes.
#[derive(Debug, Clone, PartialEq)]
pub struct DumpPosition {
    pub from: StreamFrom,
    pub epoch: u32,
    pub server_id: u32,
    /// The file number and position of `from`. Both are zero for a dump by GTID, which reports its own
    /// position.
    pub log_index: u32,
    pub log_pos: u64,
    pub gtids: GtidPosition,
    /// The server's own GTIDs, which complete `gtids`. A dump by position does not send the transactions that
    /// those lack.
    pub listed: Option<ListedGtids>,
}

impl DumpPosition {
    /// Whether capture has already passed `other`, which is a position in the current primary's files. After
    /// a switch to a new server, only the GTIDs can be compared.
    pub(super) fn is_after(&self, other: &StartPosition) -> bool {
        match self.from {
            StreamFrom::Position { .. } => (self.log_index, self.log_pos) > other.order(),
            StreamFrom::Gtid(_) => !other.gtids.contains(&self.gtids),
        }
    }
}

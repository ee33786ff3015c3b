//! A place in a server's binlog, with what was captured before it.

use weft_core::binlog::begin::BinlogPlace;
use weft_core::capture::ListedGtids;
use weft_core::gtid::GtidPosition;

use crate::ports::StreamFrom;

/// Where capture goes on.
#[derive(Debug, Clone, PartialEq)]
pub struct Place {
    pub from: StreamFrom,
    pub epoch: u32,
    pub server_id: u32,
    /// Of `from`; zero where the dump begins by GTID and will say itself.
    pub log_index: u32,
    pub log_pos: u64,
    pub gtids: GtidPosition,
    /// What completes them, where the dump begins at a position and so sends none that they lack.
    pub listed: Option<ListedGtids>,
}

impl Place {
    /// Whether what was captured ends behind `other`, which is a place in the files of the server that
    /// answers. In a new server's files the end of it is known by GTIDs alone.
    pub(super) fn is_behind(&self, other: &BinlogPlace) -> bool {
        match self.from {
            StreamFrom::Position { .. } => (self.log_index, self.log_pos) > other.order(),
            StreamFrom::Gtid(_) => !other.gtids.contains(&self.gtids),
        }
    }
}

//! Describes one file of the binlog archive, and defines how archived files are named.
//!
//! The files of an instance's first server keep that server's names. For a later server, one million is added
//! to the file number for each epoch after the first. The numbers therefore always increase, which clients
//! rely on, and nodes never give the same name to two different files, even if they have never been in
//! contact.

use serde::{Deserialize, Serialize};

use crate::capture::binlog::resume::{log_name, split_log_name};
use crate::common::flavour::Flavour;
use crate::common::gtid::GtidState;

/// What every binlog file begins with.
pub const MAGIC: [u8; 4] = *b"\xfebin";
const FILES_PER_EPOCH: u32 = 1_000_000;

/// A position between two events in the archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ArchivePosition {
    /// The file's number in the archive.
    pub number: u32,
    /// The byte offset in the file.
    pub position: u64,
}

/// The server variables that clients query before a binlog dump. They are stored so that Weft can reply while
/// the server is down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerFacts {
    pub server_id: u32,
    pub flavour: Flavour,
    /// The result of `VERSION()`.
    pub version: String,
    pub binlog_checksum: String,
    /// This is empty on MariaDB.
    pub server_uuid: String,
    pub gtid_mode: String,
    /// Only MariaDB has this variable.
    pub gtid_domain_id: u32,
}

impl ServerFacts {
    /// Whether each of its transactions has a GTID.
    pub fn has_gtids(&self) -> bool {
        self.flavour == Flavour::MariaDb || self.gtid_mode == "ON"
    }
}

/// The metadata of an archived file. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveFile {
    pub number: u32,
    /// The base of the file's name in the archive, which is the binlog base name of the first server.
    pub base: String,
    /// The file's name at the server.
    pub log_name: String,
    /// When the server made it, in seconds since 1970.
    pub made_s: u32,
    pub server: ServerFacts,
    /// Where the history before this file ends, or `None` if that history is unknown.
    pub follows: Option<ArchivePosition>,
    /// The offset at which the history continues in this file. It is the first event, or the first new
    /// transaction after a change of server.
    pub start: u64,
    /// The GTIDs of all transactions before `start`.
    pub before: GtidState,
    /// After a change of server, the GTIDs that the archive already had. The new server's binlog contains
    /// those transactions too, and not always before all new ones.
    pub had: Option<GtidState>,
    /// The [id of the instance](ArchiveFile::instance_server_id), where that is not the id of this file's server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_server_id: Option<u32>,
    /// In a global binlog, the term of the merger that wrote the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
}

impl ArchiveFile {
    /// The `@@server_id` that clients are told. Each file inherits it from the one before, so that it survives a
    /// promotion: Maxwell stores its position under this id. It begins as the id of the archived server, so that a
    /// client that moves from the database to Weft keeps its position too.
    pub fn instance_server_id(&self) -> u32 {
        self.inherited_server_id.unwrap_or(self.server.server_id)
    }

    /// Whether both describe the same bytes. A copy that an older release has made lacks the inherited id.
    pub fn is_same_file(&self, other: &ArchiveFile) -> bool {
        *self == ArchiveFile { inherited_server_id: self.inherited_server_id, ..other.clone() }
    }

    pub fn name(&self) -> String {
        log_name(&self.base, self.number)
    }

    /// Returns the position at which the history continues in this file.
    pub fn beginning(&self) -> ArchivePosition {
        ArchivePosition { number: self.number, position: self.start }
    }

    /// Returns the offset that the archive adds to the numbers of this server's files.
    pub fn shift(&self) -> u32 {
        split_log_name(&self.log_name).map_or(0, |(_, index)| self.number.saturating_sub(index))
    }

    /// Returns the archive's name for another file of this server, or `None` if `at_server` is not a binlog
    /// file name.
    pub fn rename(&self, at_server: &str) -> Option<String> {
        let (_, index) = split_log_name(at_server)?;
        Some(log_name(&self.base, index.checked_add(self.shift())?))
    }
}

/// Returns the offset for the file numbers of a server that capture began to read in this epoch.
pub fn shift_of_epoch(epoch: u32) -> u32 {
    epoch.saturating_sub(1).saturating_mul(FILES_PER_EPOCH)
}

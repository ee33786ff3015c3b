//! The options of a client's binlog dump, which come from its dump command and the user variables that it set
//! before, and the errors that end a dump.

use std::collections::BTreeMap;
use std::time::Duration;

use super::primary::PrimaryGtids;
use super::request::DumpCommand;
use crate::capture::binlog::format::{Checksum, EventError};
use crate::common::byte_cursor::Malformed;
use crate::common::flavour::Flavour;
use crate::common::gtid::{Gtid, GtidPosition, GtidSet, GtidState, MariaDbGtid, NotAGtid};

/// The flag, in both flavours, that ends the dump at the end of the binlog.
const NON_BLOCK: u16 = 1;
/// On MariaDB this flag requests annotations. On MySQL it requests version 2 heartbeats.
const BY_FLAVOUR: u16 = 2;
/// The `@mariadb_slave_capability` of a client that supports MariaDB's GTIDs.
pub(super) const KNOWS_GTIDS: u8 = 4;

/// A permanent failure of a dump, which the client gets as error 1236. Where clients match a server's error
/// text, the message starts with that text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DumpError {
    #[error(
        "Could not find first log file name in binary log index file: Weft's archive has {first} to {last}"
    )]
    NoSuchFile { first: String, last: String },
    #[error("Client requested source to start replication from impossible position: {file} ends at {end}")]
    Impossible { file: String, end: u64 },
    #[error(
        "Could not find GTID state requested by slave in any binlog files. Probably the slave state is too \
         old and required binlog files have been purged: Weft's archive begins after '{begins}'"
    )]
    PurgedState { begins: String },
    #[error(
        "Cannot replicate because the source purged required binary logs: Weft's archive does not have '{missing}'"
    )]
    PurgedSet { missing: String },
    #[error("Could not open log file: the file after {file} is not in Weft's archive")]
    Missing { file: String },
    #[error(
        "the client has read transactions from {file} that the instance's primary does not have; rebuild \
         the client from a new copy of the data"
    )]
    Astray { file: String },
    #[error("Error: connecting slave requested to start from GTID {0}, which is not in the master's binlog")]
    Diverged(String),
    #[error(
        "The binlog on the master is missing the GTID {0} requested by the slave, and GTID strict mode is enabled"
    )]
    Hole(String),
    #[error("a binlog dump by GTID requires gtid_mode = ON at the source, and a GTID for every transaction")]
    Anonymous,
    #[error(
        "the binlog has checksums, but the client did not set @master_binlog_checksum to show that it \
         supports them"
    )]
    UnknownChecksum,
    #[error("bogus data in log event of {file} at {position}: {cause}")]
    Unreadable { file: String, position: u64, cause: EventError },
    #[error(transparent)]
    Gtids(#[from] NotAGtid),
    /// This becomes `Unreadable` once the file and position are known.
    #[error(transparent)]
    Event(#[from] EventError),
}

impl DumpError {
    /// Returns whether the error may be wrong until the primary has been asked for its unlogged GTIDs.
    pub fn depends_on_primary(&self) -> bool {
        matches!(self, DumpError::Diverged(_) | DumpError::Hole(_))
    }
}

impl From<Malformed> for DumpError {
    fn from(error: Malformed) -> DumpError {
        DumpError::Event(error.into())
    }
}

/// What a client has already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientGtids {
    /// The client uses a file and position instead.
    None,
    MySql(GtidSet),
    MariaDb(MariaDbState),
}

/// `@slave_connect_state` and the related variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MariaDbState {
    pub position: GtidPosition,
    pub is_strict: bool,
    /// Only sequences count, whichever server wrote them.
    pub ignores_duplicates: bool,
    pub until: Option<GtidPosition>,
    /// The transactions in `until` are not sent themselves.
    pub stops_before: bool,
}

impl MariaDbState {
    /// Returns whether the client wants nothing of this GTID's domain. A server that lacks the client's GTID
    /// but has its `UNTIL` position assumes that the client is past that position.
    pub(super) fn is_past_its_end(&self, gtid: &MariaDbGtid, archived: &GtidState) -> bool {
        let has = |gtid: &MariaDbGtid| archived.has(&Gtid::MariaDb(*gtid));
        let Some(newest) = archived.position().domains().get(&gtid.domain) else { return false };
        let may_be_ahead = self.ignores_duplicates && newest.sequence < gtid.sequence;
        let is_logged = |until: &GtidPosition| until.domains().get(&gtid.domain).is_none_or(has);
        !has(gtid) && !may_be_ahead && self.until.as_ref().is_some_and(is_logged)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DumpOptions {
    /// If this is empty, the dump starts at the first file or where the GTIDs indicate.
    pub file: String,
    pub position: u64,
    pub gtids: ClientGtids,
    /// This is `None` if the primary was not asked, or is down.
    pub primary: Option<PrimaryGtids>,
    /// The dump ends at the end of the binlog instead of waiting for more.
    pub ends: bool,
    /// The heartbeat period. Zero turns heartbeats off.
    pub heartbeat: Duration,
    pub heartbeat_v2: bool,
    /// The checksum algorithm of the first rotate event, or `None` if the client does not support checksums.
    pub checksum: Option<Checksum>,
    /// `@mariadb_slave_capability`. A client supports annotations from 1, holes from 2, checkpoints from 3
    /// and GTIDs from 4.
    pub capability: u8,
    pub annotations: bool,
    /// The client does not want events that were logged under `skip_replication`.
    pub skips_marked: bool,
    /// The client expects the two-byte semi-synchronous header before each event.
    pub is_semi_sync: bool,
    /// Send the files with the names and transactions that they have at their server.
    pub as_at_server: bool,
}

impl DumpOptions {
    /// Returns the options for an unfiltered dump from a position or after some GTIDs.
    pub fn all(file: String, position: u64, gtids: ClientGtids) -> DumpOptions {
        DumpOptions {
            file,
            position,
            gtids,
            primary: None,
            ends: false,
            heartbeat: Duration::ZERO,
            heartbeat_v2: false,
            checksum: Some(Checksum::None),
            capability: KNOWS_GTIDS,
            annotations: true,
            skips_marked: false,
            is_semi_sync: false,
            as_at_server: false,
        }
    }

    /// `variables` are the session's user variables, by their names in lower case without `@`.
    ///
    /// # Errors
    /// A variable that must hold GTIDs cannot be parsed.
    pub fn of(
        flavour: Flavour,
        command: DumpCommand,
        variables: &BTreeMap<String, String>,
    ) -> Result<DumpOptions, DumpError> {
        let text = |names: &[&str]| names.iter().find_map(|name| variables.get(*name));
        let number = |names: &[&str]| text(names).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let DumpCommand { flags, server_id, mut file, position, gtids } = command;
        let is_mariadb = flavour == Flavour::MariaDb;
        let gtids = match (gtids, text(&["slave_connect_state"])) {
            (_, Some(state)) if is_mariadb => {
                file.clear();
                ClientGtids::MariaDb(MariaDbState {
                    position: state.parse()?,
                    is_strict: number(&["slave_gtid_strict_mode"]) != 0,
                    ignores_duplicates: number(&["slave_gtid_ignore_duplicates"]) != 0,
                    until: text(&["slave_until_gtid"]).map(|until| until.parse()).transpose()?,
                    stops_before: number(&["slave_gtid_until_before_gtids"]) != 0,
                })
            }
            (Some(set), _) => ClientGtids::MySql(set),
            (None, _) => ClientGtids::None,
        };
        let checksum =
            |name: &String| if name.eq_ignore_ascii_case("CRC32") { Checksum::Crc32 } else { Checksum::None };
        Ok(DumpOptions {
            ends: flags & NON_BLOCK != 0 || server_id == 0,
            heartbeat: Duration::from_nanos(number(&["source_heartbeat_period", "master_heartbeat_period"])),
            heartbeat_v2: !is_mariadb && flags & BY_FLAVOUR != 0,
            checksum: text(&["source_binlog_checksum", "master_binlog_checksum"]).map(checksum),
            capability: number(&["mariadb_slave_capability"]).min(KNOWS_GTIDS.into()) as u8,
            annotations: is_mariadb && flags & BY_FLAVOUR != 0,
            is_semi_sync: number(&["rpl_semi_sync_replica", "rpl_semi_sync_slave"]) != 0,
            ..DumpOptions::all(file, position, gtids)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_flag_means_annotations_to_mariadb_and_other_heartbeats_to_mysql() {
        let command =
            DumpCommand { flags: 2, server_id: 9, file: "b.000001".into(), position: 4, gtids: None };
        let [mariadb, mysql] = [Flavour::MariaDb, Flavour::MySql].map(|flavour| {
            DumpOptions::of(flavour, command.clone(), &BTreeMap::new()).expect("it has no GTIDs")
        });
        assert_eq!(
            [mariadb.annotations, mariadb.heartbeat_v2, mysql.annotations, mysql.heartbeat_v2],
            [true, false, false, true]
        );
        assert_eq!((mysql.checksum, mysql.ends), (None, false));
    }
}

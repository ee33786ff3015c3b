//! Finds a channel's `start` position by reading binlog events from the beginning of a file. It is a state
//! machine that does no I/O.
//!
//! A position is valid only between two transactions. A GTID set is valid only if it contains every
//! transaction before some position, and none after it.

use super::control_events::{GtidEvent, Rotate, parse_gtid_list};
use super::event::{self, EventHeader, EventType};
use super::mysql_gtid::MySqlGtidEvent;
use super::start_position::{FIRST_EVENT, StartAt, StartPosition};
use crate::common::byte_cursor::Malformed;
use crate::common::gtid::{GtidPosition, GtidSet};

/// Why the start position was not found. Each message is one line, and says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocateError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("{0} is in the middle of a transaction; use a position that the server or a dump reported")]
    InTransaction(String),
    #[error("no event ends at {0}; use a position that the server or a dump reported")]
    InEvent(String),
    #[error(
        "{place} is beyond the end of that file, which has {end} bytes. Either the file was truncated, or \
         the position is from another server"
    )]
    Beyond { place: String, end: u64 },
    #[error(
        "the server has no binlog file {file}, only {first} to {last}, so the position is from another \
         server"
    )]
    NoSuchFile { file: String, first: String, last: String },
    #[error(
        "the binlog files before {first} have been purged, including {missing}; take a new dump, and start \
         from its position"
    )]
    Purged { first: String, missing: String },
    #[error("the server has none of these GTIDs in its binlog, so they are from another server")]
    Foreign,
    #[error(
        "{missing} are not in the server's binlog. Either the server has lost its last transactions, or \
         these GTIDs are from another server. Omit the GTIDs that the server never wrote, or make the sites \
         equal and use a new position"
    )]
    Ahead { missing: String },
    #[error(
        "these GTIDs do not match a single position in the binlog, because they include only some of the \
         transactions after {place}. Let the replica that reported them run until it has no gaps, or start \
         from a file and position"
    )]
    Scattered { place: String },
}

/// What is looked for.
#[derive(Debug)]
enum Target {
    Position(u64),
    Gtids(GtidPosition),
}

/// Reads the events from the beginning of a binlog file on.
#[derive(Debug)]
pub struct StartFinder {
    target: Target,
    file: String,
    /// Where the last event ended.
    end: u64,
    gtids: GtidPosition,
    /// Whether the event that lists the GTIDs before this file has been read.
    listed: bool,
    /// Whether the wanted position was reached before that event.
    met: bool,
}

impl StartFinder {
    /// Begins in `file`. `purged` is what is in no file of the binlog.
    pub fn new(wanted: &StartAt, file: &str, purged: GtidPosition) -> StartFinder {
        let target = match wanted {
            StartAt::Gtids(gtids) => Target::Gtids(gtids.clone()),
            StartAt::File { position, .. } => Target::Position(*position),
        };
        StartFinder {
            target,
            file: file.to_owned(),
            end: FIRST_EVENT,
            gtids: purged,
            listed: false,
            met: false,
        }
    }

    /// Accepts the next canonical event, and returns the position once it is known.
    ///
    /// # Errors
    /// The position does not exist.
    pub fn event(&mut self, event: &[u8]) -> Result<Option<StartPosition>, LocateError> {
        use EventType::*;
        let header = EventHeader::parse(event)?;
        match header.kind {
            // The dump has reached the end of the binlog.
            Heartbeat | HeartbeatV2 => return self.caught_up(),
            Rotate if header.is_artificial() || header.log_pos == 0 => return self.next_file(event),
            _ => {}
        }
        if let Some(place) = self.before(event, header)? {
            return Ok(Some(place));
        }
        if !header.is_artificial() {
            self.advance(header, event.len());
        }
        match header.kind {
            GtidList => self.list(parse_gtid_list(event)?),
            PreviousGtids => self.list(GtidPosition::from(GtidSet::decode(event::body(event))?)),
            _ => {}
        }
        self.behind()
    }

    /// Checks whether the wanted position is just before this event.
    fn before(&mut self, event: &[u8], header: EventHeader) -> Result<Option<StartPosition>, LocateError> {
        let gtid = match header.kind {
            EventType::Gtid => Some(Some(GtidEvent::parse(event)?.gtid)),
            EventType::MysqlGtid | EventType::MysqlAnonymousGtid | EventType::MysqlTaggedGtid => {
                Some(MySqlGtidEvent::parse(event)?.gtid)
            }
            _ => None,
        };
        match (&self.target, &gtid) {
            (Target::Position(wanted), _) if *wanted == self.end => {
                if gtid.is_none() && !is_between_transactions(header.kind) {
                    return Err(LocateError::InTransaction(self.here()));
                }
                self.met = true;
                if self.listed {
                    return Ok(Some(self.place()));
                }
            }
            (Target::Gtids(wanted), Some(gtid)) if !gtid.as_ref().is_some_and(|gtid| wanted.has(gtid)) => {
                return Ok(Some(self.place()));
            }
            _ => {}
        }
        if let Some(Some(gtid)) = gtid {
            self.gtids.advance(&gtid);
        }
        Ok(None)
    }

    /// Checks whether the wanted position is reached, or was missed, after the last event.
    fn behind(&self) -> Result<Option<StartPosition>, LocateError> {
        match &self.target {
            Target::Position(_) if self.met => Ok(self.listed.then(|| self.place())),
            Target::Position(wanted) if self.end > *wanted => {
                Err(LocateError::InEvent(format!("{}:{wanted}", self.file)))
            }
            _ => Ok(None),
        }
    }

    fn caught_up(&self) -> Result<Option<StartPosition>, LocateError> {
        match &self.target {
            Target::Gtids(_) => Ok(Some(self.place())),
            Target::Position(wanted) if *wanted == self.end => Ok(Some(self.place())),
            Target::Position(wanted) => {
                Err(LocateError::Beyond { place: format!("{}:{wanted}", self.file), end: self.end })
            }
        }
    }

    /// The dump names the file whose events follow.
    fn next_file(&mut self, event: &[u8]) -> Result<Option<StartPosition>, LocateError> {
        let rotate = Rotate::parse(event)?;
        if rotate.file == self.file {
            return Ok(None);
        }
        let ended = self.end;
        if let Target::Position(wanted) = self.target
            && wanted != ended
        {
            return Err(LocateError::Beyond { place: format!("{}:{wanted}", self.file), end: ended });
        }
        (self.file, self.end) = (rotate.file, FIRST_EVENT);
        Ok(matches!(self.target, Target::Position(_)).then(|| self.place()))
    }

    fn list(&mut self, before: GtidPosition) {
        self.gtids.follow(&before);
        self.listed = true;
    }

    /// A header has only the low 32 bits of the position, or no position at all.
    fn advance(&mut self, header: EventHeader, bytes: usize) {
        if header.log_pos == 0 {
            self.end += bytes as u64;
            return;
        }
        let wrapped = (self.end & !0xffff_ffff) | u64::from(header.log_pos);
        self.end = if wrapped >= self.end { wrapped } else { wrapped + (1 << 32) };
    }

    fn here(&self) -> String {
        format!("{}:{}", self.file, self.end)
    }

    fn place(&self) -> StartPosition {
        let position = match self.target {
            Target::Position(wanted) if self.met => wanted,
            _ => self.end,
        };
        StartPosition { file: self.file.clone(), position, gtids: self.gtids.clone() }
    }
}

/// Whether events of this type occur only outside transactions.
fn is_between_transactions(kind: EventType) -> bool {
    use EventType::*;
    matches!(
        kind,
        FormatDescription | PreviousGtids | GtidList | BinlogCheckpoint | StartEncryption | Rotate | Stop
    )
}

/// Whether `wanted` contains all GTIDs `before` a binlog file. The position is then in that file or in a
/// later one.
pub fn is_not_before(wanted: &GtidPosition, before: &GtidPosition) -> bool {
    wanted.contains(before)
}

/// Checks that the position that was found matches the wanted GTIDs. `executed` is all that the server has.
///
/// GTIDs of servers and domains that the server does not know are ignored, because a replica also has GTIDs
/// of its own.
///
/// # Errors
/// The position does not match.
pub fn judge(
    wanted: &GtidPosition,
    found: &StartPosition,
    executed: &GtidPosition,
) -> Result<(), LocateError> {
    let shared = wanted.shared_with(executed);
    if shared.is_empty() {
        return Err(LocateError::Foreign);
    }
    let ahead = shared.beyond(executed);
    if !ahead.is_empty() {
        return Err(LocateError::Ahead { missing: ahead.to_string() });
    }
    let is_the_place = match shared.set().is_empty() {
        true => shared.domains().iter().all(|(domain, gtid)| found.gtids.domains().get(domain) == Some(gtid)),
        false => found.gtids.set().contains(shared.set()),
    };
    match is_the_place {
        true => Ok(()),
        false => Err(LocateError::Scattered { place: format!("{}:{}", found.file, found.position) }),
    }
}

#[cfg(test)]
#[path = "locate_tests.rs"]
mod tests;

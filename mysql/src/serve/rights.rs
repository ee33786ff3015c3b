//! A client gets from the archive what its account would get from the database. The database is asked for something that
//! takes the same right, so that roles and the differences of versions are its own business.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use mysql_async::Error;
use mysql_common::packets::ComRegisterSlave;

use super::replies::Refused;
use super::upstream::Upstream;
use crate::connect::{Endpoint, cause, is_connection_lost};
use crate::wire::{SessionTraits, serialized};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BinlogRight {
    /// `SHOW BINARY LOGS`.
    Files,
    /// `SHOW BINLOG EVENTS`.
    Events,
    /// Asking for it changes the session: nothing else may be run there afterwards.
    Dump,
}

impl BinlogRight {
    pub(super) const ALL: [BinlogRight; 3] = [BinlogRight::Files, BinlogRight::Events, BinlogRight::Dump];

    fn command(self) -> Vec<u8> {
        match self {
            BinlogRight::Files => b"\x03SHOW BINARY LOGS".to_vec(),
            BinlogRight::Events => b"\x03SHOW BINLOG EVENTS LIMIT 1".to_vec(),
            // With the id of a replica it would take that one off the server's list.
            BinlogRight::Dump => serialized(&ComRegisterSlave::new(rand::random::<u32>() | 0x8000_0000)),
        }
    }
}

/// Is told all that is granted, a line each, whenever that changes.
type KeepRights = Box<dyn Fn(&str) + Send + Sync>;

/// What the database granted when it was asked last: that counts while it is down.
pub struct GrantedRights {
    granted: Mutex<BTreeSet<String>>,
    keep: KeepRights,
}

fn line(user: &str, right: BinlogRight) -> String {
    let name = match right {
        BinlogRight::Files => "files",
        BinlogRight::Events => "events",
        BinlogRight::Dump => "dump",
    };
    format!("{name} {}", user.escape_default())
}

impl GrantedRights {
    /// `kept`: what `keep` was told last.
    pub fn new(kept: &str, keep: KeepRights) -> GrantedRights {
        GrantedRights { granted: Mutex::new(kept.lines().map(str::to_owned).collect()), keep }
    }

    pub(super) fn note(&self, user: &str, right: BinlogRight, has: bool) {
        let mut granted = self.granted.lock().unwrap_or_else(PoisonError::into_inner);
        if if has { granted.insert(line(user, right)) } else { granted.remove(&line(user, right)) } {
            (self.keep)(&granted.iter().map(|line| format!("{line}\n")).collect::<String>());
        }
    }

    /// With [`BinlogRight::Files`] it gives the database's newest.
    ///
    /// # Errors
    /// The database's own refusal; or, while it is down, that it was not seen to grant this.
    pub(super) async fn require(
        &self,
        user: &str,
        right: BinlogRight,
        upstream: Option<&mut Upstream>,
    ) -> Result<Option<String>, Refused> {
        let Some(upstream) = upstream else {
            let has =
                self.granted.lock().unwrap_or_else(PoisonError::into_inner).contains(&line(user, right));
            let unknown = || {
                Refused::for_now(format!(
                    "the database is down, and Weft has no record that user '{user}' has the privilege for \
                     this command"
                ))
            };
            return has.then_some(None).ok_or_else(unknown);
        };
        let asked = upstream.ask(&right.command()).await;
        if asked.as_ref().err().is_none_or(is_denial) {
            self.note(user, right, asked.is_ok());
        }
        Ok(asked?)
    }
}

/// `ER_ACCESS_DENIED_ERROR` and `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
fn is_denial(error: &Error) -> bool {
    matches!(error, Error::Server(server) if matches!(server.code, 1045 | 1227))
}

/// Those that the endpoint's account has there; None: the server is not reached.
///
/// # Errors
/// Why it refuses the account.
pub async fn rights_at(endpoint: &Endpoint) -> Result<Option<Vec<BinlogRight>>, String> {
    let mut upstream = match Upstream::open(endpoint, &SessionTraits::default(), None).await {
        Ok(Some(upstream)) => upstream,
        Err(error) if !is_connection_lost(&error) => return Err(cause(&error)),
        Ok(None) | Err(_) => return Ok(None),
    };
    let mut rights = Vec::new();
    for right in BinlogRight::ALL {
        rights.extend(upstream.ask(&right.command()).await.is_ok().then_some(right));
    }
    upstream.quit().await;
    Ok(Some(rights))
}

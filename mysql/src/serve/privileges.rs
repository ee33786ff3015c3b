//! Checks whether a client's account may list or read binlogs.
//!
//! A client gets from the archive only what its account would get from the database. Weft runs a command that
//! requires the same privilege at the database, so it need not interpret roles or version differences itself.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use mysql_async::Error;
use mysql_common::packets::ComRegisterSlave;

use super::replies::ErrorReply;
use super::upstream::Upstream;
use crate::connect::{Endpoint, cause, is_connection_lost};
use crate::wire::{SessionTraits, serialized};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BinlogPrivilege {
    /// `SHOW BINARY LOGS`.
    Files,
    /// `SHOW BINLOG EVENTS`.
    Events,
    /// A binlog dump. Checking this privilege changes the database session, so nothing else may run in it
    /// afterwards.
    Dump,
}

impl BinlogPrivilege {
    pub(super) const ALL: [BinlogPrivilege; 3] =
        [BinlogPrivilege::Files, BinlogPrivilege::Events, BinlogPrivilege::Dump];

    fn command(self) -> Vec<u8> {
        match self {
            BinlogPrivilege::Files => b"\x03SHOW BINARY LOGS".to_vec(),
            BinlogPrivilege::Events => b"\x03SHOW BINLOG EVENTS LIMIT 1".to_vec(),
            // Uses a random id, because a real replica's id would remove that replica from the server's list.
            BinlogPrivilege::Dump => serialized(&ComRegisterSlave::new(rand::random::<u32>() | 0x8000_0000)),
        }
    }
}

/// Called whenever the granted privileges change, with one line for each, so that they can be stored.
type StorePrivileges = Box<dyn Fn(&str) + Send + Sync>;

/// The privileges that the database granted at the last check. They apply while it is down.
pub struct PrivilegeCache {
    granted: Mutex<BTreeSet<String>>,
    keep: StorePrivileges,
}

fn line(user: &str, right: BinlogPrivilege) -> String {
    let name = match right {
        BinlogPrivilege::Files => "files",
        BinlogPrivilege::Events => "events",
        BinlogPrivilege::Dump => "dump",
    };
    format!("{name} {}", user.escape_default())
}

impl PrivilegeCache {
    /// `kept` is the text that was last passed to `keep`.
    pub fn new(kept: &str, keep: StorePrivileges) -> PrivilegeCache {
        PrivilegeCache { granted: Mutex::new(kept.lines().map(str::to_owned).collect()), keep }
    }

    pub(super) fn note(&self, user: &str, right: BinlogPrivilege, has: bool) {
        let mut granted = self.granted.lock().unwrap_or_else(PoisonError::into_inner);
        if if has { granted.insert(line(user, right)) } else { granted.remove(&line(user, right)) } {
            (self.keep)(&granted.iter().map(|line| format!("{line}\n")).collect::<String>());
        }
    }

    /// Checks the privilege. For [`BinlogPrivilege::Files`], also returns the name of the database's newest
    /// binlog file.
    ///
    /// # Errors
    /// The database denies the privilege, or it is down and is not known to have granted it.
    pub(super) async fn require(
        &self,
        user: &str,
        right: BinlogPrivilege,
        upstream: Option<&mut Upstream>,
    ) -> Result<Option<String>, ErrorReply> {
        let Some(upstream) = upstream else {
            let has =
                self.granted.lock().unwrap_or_else(PoisonError::into_inner).contains(&line(user, right));
            let unknown = || {
                ErrorReply::for_now(format!(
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

/// Lists the privileges that the endpoint's account has. Returns `None` if the server cannot be reached.
///
/// # Errors
/// Why the server rejects the account.
pub async fn privileges_at(endpoint: &Endpoint) -> Result<Option<Vec<BinlogPrivilege>>, String> {
    let mut upstream = match Upstream::open(endpoint, &SessionTraits::default(), None).await {
        Ok(Some(upstream)) => upstream,
        Err(error) if !is_connection_lost(&error) => return Err(cause(&error)),
        Ok(None) | Err(_) => return Ok(None),
    };
    let mut rights = Vec::new();
    for right in BinlogPrivilege::ALL {
        rights.extend(upstream.ask(&right.command()).await.is_ok().then_some(right));
    }
    upstream.quit().await;
    Ok(Some(rights))
}

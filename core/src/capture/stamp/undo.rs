//! Rewinds a ledger to before some captured transactions, so that they get the same stamps when they are read
//! again.
//!
//! The base of a row is the version that its key had before. A key that got its versions without a row is
//! simply forgotten. No stamp of these transactions depends on it, and reading them again restores it.

use super::heartbeat_time;
use super::statement::may_rekey;
use crate::capture::ledger::rekeyed::entries_of;
use crate::capture::ledger::{Ledger, LedgerView};
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Rows, Transaction};
use crate::common::version::Version;

/// Collects what the last transactions of a history did to the ledger.
#[derive(Debug, Default)]
pub struct LedgerUndo {
    keys: KeyMap<Touched>,
    /// The last heartbeat before the undone transactions, or else the first among them.
    heartbeat_before: Option<Micros>,
    last_heartbeat: Option<Micros>,
}

#[derive(Debug, Clone, Copy)]
enum Touched {
    /// A row changed the key, and the first such row had this base.
    ByRow(Option<Version>),
    /// The key got versions up to this one without a row.
    Silently(Version),
}

impl LedgerUndo {
    /// Notes a frame that precedes the undone ones.
    pub fn stays(&mut self, transaction: &Transaction) {
        self.heartbeat_before = heartbeat_of(transaction).or(self.heartbeat_before);
    }

    /// Notes the next frame to undo.
    pub fn goes(&mut self, transaction: &Transaction) {
        self.last_heartbeat = heartbeat_of(transaction).or(self.last_heartbeat);
        self.heartbeat_before = self.heartbeat_before.or(self.last_heartbeat);
        if let Some(rows) = transaction.rows() {
            self.rows_go(rows);
        }
        if matches!(&transaction.header.body, Body::Ddl(ddl) if may_rekey(ddl)) {
            self.keys.extend(entries_of(transaction.header.scn).map(|key| (key, Touched::ByRow(None))));
        }
    }

    pub(super) fn rows_go(&mut self, rows: &Rows) {
        for silent in &rows.silent {
            let touched = self.keys.entry(silent.key).or_insert(Touched::Silently(silent.version));
            if let Touched::Silently(version) = touched {
                *version = silent.version.max(*version);
            }
        }
        for row in &rows.rows {
            let moved = row.moved.as_ref().map(|moved| (moved.key, moved.base));
            for (key, base) in moved.into_iter().chain([(row.key, row.base)]) {
                if !matches!(self.keys.get(&key), Some(Touched::ByRow(_))) {
                    self.keys.insert(key, Touched::ByRow(base));
                }
            }
        }
    }

    /// Returns the ledger as it was at `to`, given the ledger of the whole history.
    pub fn ledger_at(&self, to: Scn, whole: &Ledger) -> Ledger {
        let before = |(key, touched): (&KeyHash, &Touched)| match *touched {
            Touched::ByRow(base) => (*key, base),
            Touched::Silently(version) => (*key, whole.newest(key).filter(|newest| *newest > version)),
        };
        // If the ledger has another heartbeat, it ignored the last one here, and also those around it.
        let is_theirs = self.last_heartbeat.is_some() && self.last_heartbeat == whole.heartbeat();
        let heartbeat = if is_theirs { self.heartbeat_before } else { whole.heartbeat() };
        whole.set_back(to, heartbeat, &self.keys.iter().map(before).collect())
    }
}

fn heartbeat_of(transaction: &Transaction) -> Option<Micros> {
    match transaction.header.body {
        Body::Heartbeat { written } => Some(heartbeat_time(written, transaction.header.commit_time)),
        Body::Rows(_) | Body::Ddl(_) => None,
    }
}

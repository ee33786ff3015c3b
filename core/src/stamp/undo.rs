//! Takes captured transactions out of a ledger, so that they get the same stamps when they are read again.
//!
//! A row's base says what its key had before. A key that got its versions without a row is forgotten instead: no stamp
//! among these transactions hangs on it, and they bring it back.

use super::heartbeat_time;
use super::statement::may_rekey;
use crate::key_hash::{KeyHash, KeyMap};
use crate::ledger::rekeyed::entries_of;
use crate::ledger::{Ledger, LedgerView};
use crate::scn::Scn;
use crate::time::Micros;
use crate::transaction::{Body, Rows, Transaction};
use crate::version::Version;

/// What the last transactions of a history did to its ledger.
#[derive(Debug, Default)]
pub struct Undo {
    keys: KeyMap<Touched>,
    /// The last one before them, or else their first.
    heartbeat_before: Option<Micros>,
    last_heartbeat: Option<Micros>,
}

#[derive(Debug, Clone, Copy)]
enum Touched {
    /// By a row, the first of which had this base.
    ByRow(Option<Version>),
    /// By none, up to this version.
    Silently(Version),
}

impl Undo {
    /// A frame from before those that are undone.
    pub fn stays(&mut self, transaction: &Transaction) {
        self.heartbeat_before = heartbeat_of(transaction).or(self.heartbeat_before);
    }

    /// The next frame of those that are undone.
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

    /// The ledger of the history up to `to`, from that of all of it.
    pub fn ledger_at(&self, to: Scn, whole: &Ledger) -> Ledger {
        let before = |(key, touched): (&KeyHash, &Touched)| match *touched {
            Touched::ByRow(base) => (*key, base),
            Touched::Silently(version) => (*key, whole.newest(key).filter(|newest| *newest > version)),
        };
        // Any other was not believed, and nor were those around it.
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

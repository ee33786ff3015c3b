//! The model of `weft.credit`, which the merge rule uses. Its rows are transactional, and are protected by
//! the lock on the user's row that they belong to.

use weft_core::apply::applier::merge::Credit;
use weft_core::common::key_hash::KeyHash;

use super::{BinlogEvent, Database, SessionId, StatementFailure, Undo};

impl Database {
    pub fn credit(&self, key: KeyHash) -> Option<Credit> {
        self.credits.get(&key).cloned()
    }

    /// # Errors
    /// The connection is gone.
    pub fn write_credit(
        &mut self,
        session: SessionId,
        key: KeyHash,
        credit: Option<Credit>,
    ) -> Result<(), StatementFailure> {
        let before = self.credit(key);
        let open = self.session(session)?;
        open.undo.push(Undo::Credit(key, before));
        open.events.push(BinlogEvent::Credit(key, credit.clone()));
        self.put_credit(key, credit);
        Ok(())
    }

    pub(super) fn put_credit(&mut self, key: KeyHash, credit: Option<Credit>) {
        match credit {
            Some(credit) => self.credits.insert(key, credit),
            None => self.credits.remove(&key),
        };
    }
}

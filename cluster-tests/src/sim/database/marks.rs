//! The model of `weft.mark`: one row for each shard, fenced by its epoch, and the named locks that the
//! shards' owners hold.

use weft_core::capture::mark::{Epoch, Mark};

use super::{BinlogEvent, Database, IndexId, MarkId, Mode, SessionId, StatementFailure, Undo};

/// A mark row as it is stored, and as open transactions have changed it.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredMark {
    pub epoch: Epoch,
    pub body: Vec<u8>,
    /// What an open transaction found, oldest first.
    pub(super) before: Vec<(Epoch, Vec<u8>)>,
}

impl StoredMark {
    /// The body, read.
    pub fn mark(&self) -> Mark {
        Mark::decode(&self.body).expect("what was encoded is read")
    }
}

impl Database {
    /// Updates a mark row. Returns false, and changes nothing, if the row has a newer epoch.
    ///
    /// # Errors
    /// The statement must wait, or the connection is gone.
    pub fn write_mark(
        &mut self,
        session: SessionId,
        of: MarkId,
        epoch: Epoch,
        mark: &Mark,
        fenced: bool,
    ) -> Result<bool, StatementFailure> {
        self.session(session)?;
        self.lock_record(session, IndexId::Marks(of.line), (of.source, of.shard), Mode::Exclusive)?;
        let body = mark.encode();
        let stored = self.marks.entry(of).or_insert(StoredMark {
            epoch: Epoch(0),
            body: body.clone(),
            before: vec![],
        });
        if fenced && stored.epoch > epoch {
            return Ok(false);
        }
        stored.before.push((stored.epoch, stored.body.clone()));
        (stored.epoch, stored.body) = (epoch, body);
        let mark = stored.mark();
        let open = self.session(session)?;
        open.undo.push(Undo::Mark(of));
        open.events.push(BinlogEvent::Mark { of, epoch, mark: Box::new(mark) });
        open.foreign = true;
        Ok(true)
    }

    /// Locks and reads a mark row; None: there is none.
    ///
    /// # Errors
    /// Waits, or gone.
    pub fn lock_mark(
        &mut self,
        session: SessionId,
        of: MarkId,
    ) -> Result<Option<StoredMark>, StatementFailure> {
        self.session(session)?;
        self.lock_record(session, IndexId::Marks(of.line), (of.source, of.shard), Mode::Exclusive)?;
        Ok(self.marks.get(&of).cloned())
    }

    /// Makes a transaction's writes to marks permanent.
    pub(super) fn settle_marks(&mut self, undo: &[Undo]) {
        for undo in undo {
            if let Undo::Mark(of) = undo {
                self.marks.get_mut(of).expect("what was written is there").before.clear();
            }
        }
    }

    pub(super) fn restore_mark(&mut self, of: MarkId) {
        let stored = self.marks.get_mut(&of).expect("what was written is there");
        (stored.epoch, stored.body) = stored.before.pop().expect("kept when it was written");
        if stored.epoch == Epoch(0) {
            self.marks.remove(&of);
        }
    }

    /// Kills whoever holds the named lock of a shard.
    pub fn kill_owner(&mut self, of: MarkId) {
        if let Some(owner) = self.owner_locks.get(&of).copied() {
            self.disconnect(owner);
        }
    }

    /// Takes the named lock of a shard; false: another session has it.
    pub fn take_owner_lock(&mut self, session: SessionId, of: MarkId) -> bool {
        *self.owner_locks.entry(of).or_insert(session) == session
    }

    /// Whether some session holds the named lock.
    pub fn is_owned(&self, of: MarkId) -> bool {
        self.owner_locks.contains_key(&of)
    }
}

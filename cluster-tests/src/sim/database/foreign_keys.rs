//! Foreign keys in the simulator's model database, as InnoDB enforces them for applications. The rows that a
//! cascade changes are not logged.

use weft_core::apply::applier::step::Isolation;
use weft_core::transport::cascade::ReferentialAction;

use super::{BinlogEvent, Database, IndexId, Mode, SessionId, StatementFailure};
use crate::sim::row::{Row, TableId};
use crate::sim::schema::ModelKey;

impl Database {
    /// Locks the rows that refer to this parent, and with REPEATABLE READ the gaps in which others would.
    ///
    /// # Errors
    /// Waits, or gone.
    pub fn lock_children(
        &mut self,
        session: SessionId,
        table: TableId,
        parent: u16,
    ) -> Result<Vec<Row>, StatementFailure> {
        let repeatable = self.session(session)?.isolation == Isolation::RepeatableRead;
        let (index, last) = (IndexId::Unique(table), (parent, u16::MAX));
        let entries = self.secondary[usize::from(table)].range((parent, 0)..=last);
        let entries: Vec<_> = entries.map(|(entry, live)| (*entry, *live)).collect();
        let mut children = Vec::new();
        for (entry, live) in entries {
            if live || repeatable {
                self.lock_record(session, index, entry, Mode::Exclusive)?;
            } else {
                self.may_lock(session, index, entry, Mode::Exclusive)?;
            }
            if repeatable {
                self.lock_gap_before(session, index, entry);
            }
            if live {
                children.extend(self.lock_by_id(session, table, entry.1)?);
            }
        }
        if repeatable {
            self.lock_gap_before(session, index, last);
        }
        Ok(children)
    }

    /// Whether the row is there. It is read under a shared lock.
    ///
    /// # Errors
    /// Waits, or gone.
    pub fn share_parent(
        &mut self,
        session: SessionId,
        table: TableId,
        id: u16,
    ) -> Result<bool, StatementFailure> {
        let repeatable = self.session(session)?.isolation == Isolation::RepeatableRead;
        let (index, entry) = (IndexId::Primary(table), (id, 0));
        let is_there = self.tables[usize::from(table)].contains_key(&id);
        if is_there || (repeatable && self.marked.contains(&(table, id))) {
            self.lock_record(session, index, entry, Mode::Shared)?;
        } else {
            self.may_lock(session, index, entry, Mode::Shared)?;
        }
        if !is_there && repeatable {
            self.lock_gap_before(session, index, entry);
        }
        Ok(is_there)
    }

    /// Runs one statement of an application. If it fails, only its locks are left.
    ///
    /// # Errors
    /// Those of the statement.
    pub fn atomically(
        &mut self,
        session: SessionId,
        statement: impl FnOnce(&mut Database) -> Result<(), StatementFailure>,
    ) -> Result<(), StatementFailure> {
        let open = self.session(session)?;
        let (undo, events) = (open.undo.len(), open.events.len());
        statement(self).inspect_err(|_| self.undo_to(session, undo, events))
    }

    /// Inserts, updates or deletes a row, checks its reference and cascades. Call it within [`Database::atomically`].
    ///
    /// # Errors
    /// Waits, duplicate, missing, or gone.
    pub(in crate::sim) fn write_checked(
        &mut self,
        session: SessionId,
        keys: &[ModelKey],
        table: TableId,
        (before, after): (Option<Row>, Option<Row>),
    ) -> Result<(), StatementFailure> {
        self.write_row(session, table, before, after)?;
        let entry = |row: Row| (row.unique, row.id);
        if let Some(key) = keys.iter().find(|key| key.child == table)
            && let Some(row) = after.filter(|row| row.unique != 0 && before.map(entry) != Some(entry(*row)))
            && !self.share_parent(session, key.parent, row.unique)?
        {
            return Err(StatementFailure::Missing);
        }
        match (before, after.map(|row| row.id)) {
            (Some(before), to) if to != Some(before.id) => {
                self.cascade(session, keys, (table, before.id), to)
            }
            _ => Ok(()),
        }
    }

    /// Changes a row from one state to another, and looks at no foreign key.
    ///
    /// # Errors
    /// Waits, duplicate, missing, or gone.
    pub fn write_row(
        &mut self,
        session: SessionId,
        table: TableId,
        before: Option<Row>,
        after: Option<Row>,
    ) -> Result<(), StatementFailure> {
        match (before, after) {
            (Some(before), Some(after)) => self.update(session, table, before.id, after),
            (Some(before), None) => self.delete(session, table, before.id),
            (None, Some(after)) => self.insert(session, table, after),
            (None, None) => Err(StatementFailure::Missing),
        }
    }

    /// Deletes a row with `foreign_key_checks = 0`.
    ///
    /// # Errors
    /// Waits, missing, or gone.
    pub fn delete_unchecked(
        &mut self,
        session: SessionId,
        table: TableId,
        id: u16,
    ) -> Result<(), StatementFailure> {
        self.delete(session, table, id)?;
        self.session(session)?.events.push(BinlogEvent::Unchecked);
        Ok(())
    }

    /// The parent has been deleted, or has got the id `to`.
    fn cascade(
        &mut self,
        session: SessionId,
        keys: &[ModelKey],
        (parent, id): (TableId, u16),
        to: Option<u16>,
    ) -> Result<(), StatementFailure> {
        for key in keys.iter().filter(|key| key.parent == parent) {
            let action = if to.is_some() { key.on_update } else { key.on_delete };
            for before in self.lock_children(session, key.child, id)? {
                let after = match action.ok_or(StatementFailure::Missing)? {
                    ReferentialAction::Cascade => to.map(|unique| Row { unique, ..before }),
                    ReferentialAction::SetNull => Some(Row { unique: 0, ..before }),
                };
                self.write_row(session, key.child, Some(before), after)?;
                let event = self.session(session)?.events.last_mut().expect("the row has changed");
                *event = BinlogEvent::Unlogged { table: key.child, before, after };
                if after.is_none() {
                    self.cascade(session, keys, (key.child, before.id), None)?;
                }
            }
        }
        Ok(())
    }
}

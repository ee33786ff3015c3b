//! The assembler's handling of query events: BEGIN, COMMIT, savepoints, DDL, and writes that were logged as
//! statements.

use bytes::Bytes;

use super::{AssembleError, Assembled, Assembler, Ending, RawDdl};
use crate::capture::binlog::classify::{Statement, classify_logged};
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::open_transaction::OpenTransaction;
use crate::capture::binlog::query::{Query, is_plain_begin};
use crate::common::transaction::DdlKind;

impl Assembler {
    pub(super) fn query(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let format = self.format.as_ref().ok_or(AssembleError::NoFormat { kind: header.kind })?;
        if let Some(open) = self.open.as_mut().filter(|open| !open.begun)
            && header.kind == EventType::Query
            && is_plain_begin(event, format)?
        {
            open.begun = true;
            return Ok(());
        }
        let query = Query::parse(event, format)?;
        let statement = classify_logged(&query);
        if let Statement::Xa(xa) = statement {
            let unclear = || AssembleError::Xa { statement: query.statement.chars().take(80).collect() };
            let xa = xa.ok_or_else(unclear)?;
            return self.xa_statement(xa, header, out);
        }
        if let Statement::DataChange(change) = &statement {
            self.open
                .get_or_insert_with(|| OpenTransaction::at(header))
                .missing
                .add_change(change, &query.settings);
        }
        if self.open.as_ref().is_some_and(|open| open.begun) {
            return self.statement_inside((statement, event), header, out);
        }
        if statement == Statement::Begin {
            self.open.get_or_insert_with(|| OpenTransaction::at(header)).begun = true;
            return Ok(());
        }
        // A statement without a GTID event before it is outside any transaction.
        if self.open.is_none() {
            self.begin(OpenTransaction::at(header))?;
        }
        self.statement_alone((statement, event), header, out)
    }

    fn statement_inside(
        &mut self,
        (statement, event): (Statement, &[u8]),
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let Some(open) = self.open.as_mut() else { return Err(AssembleError::NotEnded) };
        match statement {
            Statement::Commit => return self.close(header, Ending::Commit, out),
            Statement::Rollback => return self.close(header, Ending::Rollback, out),
            Statement::Savepoint(name) => open.savepoint(&name),
            Statement::RollbackTo(name) => open.roll_back_to(name)?,
            // Statements on temporary tables have no recognised table name, and are ignored.
            Statement::Ddl(ddl) if ddl.kind == DdlKind::Destructive || !ddl.tables.is_empty() => {
                open.ddl(ddl, event)
            }
            Statement::Ddl(_)
            | Statement::DataChange(_)
            | Statement::Begin
            | Statement::ReleaseSavepoint
            | Statement::Xa(_) => {}
        }
        Ok(())
    }

    fn statement_alone(
        &mut self,
        (statement, event): (Statement, &[u8]),
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let idle_alter = self.open.as_ref().is_some_and(|open| open.idle_alter);
        match statement {
            Statement::Ddl(ddl) if !idle_alter => {
                // No rows may precede a statement outside a transaction, because they would be lost here.
                let alone = |open: &mut OpenTransaction| !open.has_rows && open.chunks == 0;
                let open = self.open.take_if(alone).ok_or(AssembleError::NotEnded)?;
                out.push(Assembled::Ddl(RawDdl {
                    log_index: self.log_index,
                    log_pos: self.log_pos,
                    gtid: open.gtid,
                    server_id: open.server_id,
                    commit_time: open.time,
                    ddl,
                    event: Bytes::copy_from_slice(event),
                }));
                Ok(())
            }
            _ => self.close(header, Ending::Statement, out),
        }
    }
}

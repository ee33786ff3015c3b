//! Runs one or more writes in one database transaction.

use std::sync::Arc;

use weft_core::outputs::gateway::app::{AppSpec, ExposedTable};
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::condition::SqlCondition;
use weft_core::outputs::gateway::rule::{AccessRule, bind_subquery};
use weft_core::outputs::gateway::write::{
    ClientId, ClientRecords, Operation, OperationKind, RowPlan, WriteError, WriteOutcome, WriteTable, Written,
};

use super::ports::{LayoutSource, RowConditions, WriteFault, WriteSession};

/// A write that was admitted.
pub(super) struct AdmittedWrite {
    pub claims: Arc<Claims>,
    pub operations: Vec<Operation>,
    /// The client and its `seq`.
    pub number: Option<(ClientId, u64)>,
    /// Set when the write, running alone, was rejected after it had changed rows. Those changes are rolled back, and the
    /// next transaction only stores the rejection.
    pub rejection: Option<WriteError>,
}

/// Why a transaction must be rolled back.
pub(super) struct AbortedWrites {
    pub fault: WriteFault,
    /// The index of the write that was running.
    pub culprit: Option<usize>,
}

/// The outcomes of a transaction that is ready to commit, each with whether it changed a row.
pub(super) type PreparedOutcomes = Vec<(WriteOutcome, bool)>;

/// Does everything but the commit.
pub(super) async fn prepare<S: WriteSession, L: LayoutSource>(
    session: &mut S,
    spec: &AppSpec,
    layouts: &L,
    writes: &[&AdmittedWrite],
) -> Result<PreparedOutcomes, AbortedWrites> {
    let of_all = |fault| AbortedWrites { fault, culprit: None };
    let clients: Vec<ClientId> = writes.iter().filter_map(|write| Some(write.number?.0)).collect();
    let mut records = ClientRecords::new(session.begin(&clients).await.map_err(of_all)?);
    let mut outcomes = Vec::with_capacity(writes.len());
    let mut tables = Vec::new();
    for (at, write) in writes.iter().enumerate() {
        if let Some(earlier) = write.number.and_then(|(client, seq)| records.recall(client, seq)) {
            outcomes.push((earlier, false));
            continue;
        }
        let mut running = RunningWrite {
            session: &mut *session,
            spec,
            layouts,
            tables: &mut tables,
            claims: &write.claims,
            conditions: None,
            has_written: false,
            has_changed: false,
        };
        let outcome = match running.run(write).await {
            Ok(written) => Ok(written),
            Err(WriteFault::Refused(error)) if !running.has_written => Err(error),
            Err(fault) => return Err(AbortedWrites { fault, culprit: Some(at) }),
        };
        if let Some((client, seq)) = write.number {
            records.record(client, seq, &outcome);
        }
        outcomes.push((outcome, running.has_changed));
    }
    let (new, changed) = records.into_changes();
    session.store(&new, &changed).await.map_err(of_all)?;
    Ok(outcomes)
}

struct RunningWrite<'a, S, L> {
    session: &'a mut S,
    spec: &'a AppSpec,
    layouts: &'a L,
    /// The tables that the transaction has used so far.
    tables: &'a mut Vec<Arc<WriteTable>>,
    claims: &'a Claims,
    /// The rules for the table of the previous operation.
    conditions: Option<(Arc<WriteTable>, Arc<RowConditions>)>,
    has_written: bool,
    /// Whether clients will see a difference.
    has_changed: bool,
}

impl<S: WriteSession, L: LayoutSource> RunningWrite<'_, S, L> {
    async fn run(&mut self, write: &AdmittedWrite) -> Result<Written, WriteFault> {
        if let Some(rejection) = &write.rejection {
            return Err(rejection.clone().into());
        }
        let mut keys = Vec::with_capacity(write.operations.len());
        for Operation { table, action } in &write.operations {
            let spec = self.spec.table(table).ok_or(WriteError::NotFound)?;
            let (table, conditions) = self.open_table(spec).await?;
            keys.push(match self.apply(&table, &conditions, action).await {
                // An absent row cannot be locked, so another writer may have inserted the row that this edit found absent.
                Err(WriteFault::Refused(WriteError::Constraint(_)))
                    if matches!(action, OperationKind::Edit { .. }) =>
                {
                    self.apply(&table, &conditions, action).await?
                }
                applied => applied?,
            });
        }
        Ok(Written { txid: None, keys })
    }

    /// Returns the key of the row.
    async fn apply(
        &mut self,
        table: &WriteTable,
        conditions: &RowConditions,
        action: &OperationKind,
    ) -> Result<Vec<(String, String)>, WriteFault> {
        let key = table.key(action)?;
        let before = match &key {
            Some(key) => self.session.lock_row(table, key, conditions).await?,
            None => None,
        };
        let plan = table.plan(action, before.as_ref())?;
        let mut key = key.unwrap_or_default();
        if plan != RowPlan::Keep {
            let generated = self.session.write_row(table, &key, &plan).await?;
            self.has_written = true;
            if let RowPlan::Insert(values) = &plan {
                key = table.inserted_key(values, generated)?.ok_or(WriteError::Unavailable)?;
            }
        }
        if matches!(plan, RowPlan::Keep | RowPlan::Delete) {
            self.has_changed |= plan == RowPlan::Delete;
            return Ok(before
                .filter(|row| row.is_readable)
                .map(|row| table.key_texts(&row))
                .unwrap_or_default());
        }
        let after = table.confirm(self.session.lock_row(table, &key, conditions).await?)?;
        self.has_changed |= before.is_none_or(|before| before.values != after.values);
        Ok(table.key_texts(&after))
    }

    /// Memberships are read before the row is written. A new row in a membership table must not be its own permission.
    async fn open_table(
        &mut self,
        spec: &Arc<ExposedTable>,
    ) -> Result<(Arc<WriteTable>, Arc<RowConditions>), WriteFault> {
        if let Some(known) = self.conditions.as_ref().filter(|(table, _)| Arc::ptr_eq(&table.spec, spec)) {
            return Ok(known.clone());
        }
        let read_only = || WriteError::Forbidden(format!("table {} is read-only", spec.name));
        let write_rule = spec.write.as_ref().ok_or_else(read_only)?;
        let known = self.tables.iter().find(|table| Arc::ptr_eq(&table.spec, spec)).cloned();
        let table = match known {
            Some(table) => table,
            None => {
                let layout = self.layouts.current_layout(&spec.name).await?;
                let auto_increment = self.session.examine(&spec.name).await?;
                let table = Arc::new(WriteTable { spec: spec.clone(), layout, auto_increment });
                self.tables.push(table.clone());
                table
            }
        };
        let read = self.condition(&spec.read, &table).await?;
        let write =
            if *write_rule == spec.read { read.clone() } else { self.condition(write_rule, &table).await? };
        Ok(self.conditions.insert((table, Arc::new(RowConditions { read, write }))).clone())
    }

    async fn condition(&mut self, rule: &AccessRule, table: &WriteTable) -> Result<SqlCondition, WriteFault> {
        let mut members = Vec::new();
        for subquery in rule.memberships() {
            let layout = self.layouts.current_layout(&subquery.table).await?;
            let condition = bind_subquery(subquery, &layout.version, self.claims)?.sql(&layout.version);
            members.push(self.session.members(&layout, &subquery.column, &condition).await?);
        }
        Ok(rule.bind(&table.layout.version, self.claims, &members)?.sql(&table.layout.version))
    }
}

//! Decides whether an arriving DDL statement concerns this queue. If it does, the intake stops at a gate
//! until the statement is [settled](crate::apply::hold::settle).

use std::sync::Arc;

use super::{Gate, IntakeRules, order};
use crate::apply::hold::queue::{QueueOrder, everything};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::query::{Query, leading};
use crate::capture::binlog::settings::SessionSettings;
use crate::capture::ddl::DdlPolicy;
use crate::capture::ddl::doubt::cause_of_doubt;
use crate::capture::ddl::objects::signature::shortened;
use crate::capture::ddl::objects::statement::{self as objects, ObjectStatement};
use crate::capture::ddl::origin::StatementId;
use crate::capture::ddl::statement::SchemaChange;
use crate::common::scn::Scn;
use crate::common::tables::{TableName, may_be_chosen};
use crate::common::time::Micros;
use crate::common::transaction::{Body, Ddl, DdlKind};
use crate::transport::cascade::may_change_keys;
use crate::transport::delivery::Delivery;

/// A statement at which a queue has stopped.
#[derive(Debug, Clone)]
pub struct ArrivedStatement {
    pub scn: Scn,
    pub time: Micros,
    pub id: StatementId,
    pub change: SchemaChange,
    /// Set if the statement is about stored objects. `change` then has only its text.
    pub object: Option<ObjectStatement>,
    /// `None` if the statement arrived without its binlog event.
    pub settings: Option<SessionSettings>,
    /// The channel's tables that it changes.
    pub tables: Vec<TableName>,
    /// Those tables and the ones that it depends on. They must all be in one queue.
    pub involved: Vec<TableName>,
    /// The statement is the target's own, or reaches the target by another route. In this direction it only
    /// shows that the source has run it.
    pub is_echo: bool,
    /// An operator has passed it.
    pub is_passed: bool,
    pub is_skipped: bool,
    /// New orders, which must be stored before the statement is handled.
    pub orders: Vec<QueueOrder>,
}

pub(super) enum Route {
    Gate(Gate),
    /// There is no statement, or nothing to do about it.
    Settled,
    /// The scheduler decides whether it stops the whole direction or is skipped.
    Scheduler,
}

pub(super) fn route(rules: &IntakeRules, orders: &mut Vec<QueueOrder>, delivery: &Delivery) -> Route {
    let Some((ddl, settings)) = statement_of(delivery) else { return Route::Settled };
    let (header, change) = (&delivery.transaction.header, SchemaChange::read(ddl));
    let scn = header.scn.transaction();
    let id = change.signature().unwrap_or(StatementId { origin: rules.source, scn });
    let object =
        match objects::of(&change.ddl, settings.as_ref()).map(|object| object.within(&rules.filter.tables)) {
            Some(None) => return Route::Settled,
            object => object.flatten(),
        };
    let (id, (tables, mut involved)) = match &object {
        Some(object) => (
            shortened(id),
            (object.table.clone().map_or_else(|| object.queues(), |table| vec![table]), object.involved()),
        ),
        None => (id, tables_of(rules, &change)),
    };
    let is_echo = id.origin != rules.source && rules.filter.has_other_route(id.origin, &tables);
    let is_destructive = change.ddl.kind == DdlKind::Destructive;
    let is_judged = rules.policy == DdlPolicy::Replicate || is_destructive && !is_echo;
    // Such a statement is not run. Its table is only marked as unverified, or copied. Whatever makes a table
    // unverified in a two-way channel does so in a one-way channel too.
    let is_only_marked = !is_judged
        && !is_destructive
        && (change.creates_table() || cause_of_doubt(&change, rules.policy, false).is_some());
    // The removals in the parent that follow it need the same keys at the target.
    let changes_keys =
        !tables.is_empty() && !is_echo && !change.creates_table() && may_change_keys(&change.ddl.statement);
    if is_only_marked && !changes_keys {
        involved.clone_from(&tables);
    }
    // A change of a schema's defaults does not affect its existing tables.
    let owners = match is_destructive {
        true => rules.lines.owners(&involved),
        false => involved.iter().map(|table| rules.lines.owner(table)).collect(),
    };
    if !(is_judged || is_only_marked || changes_keys) || change.is_of_a_copy() || !owners.contains(&rules.own)
    {
        return Route::Settled;
    }
    if is_destructive && owners.len() == 1 && rules.policy == DdlPolicy::Stop && rules.own.is_none() {
        return Route::Scheduler;
    }
    if owners.len() == 1
        && !is_echo
        && object.is_none()
        && let Some(gate) = order::of_statement(rules, (scn, &change), &tables)
    {
        return Route::Gate(gate);
    }
    let ends_skip = |order: &QueueOrder| match order {
        QueueOrder::SkipRows(stretch)
            if object.is_none() && scn > stretch.first && tables.contains(&stretch.table) =>
        {
            Some(QueueOrder::Remade(stretch.table.clone(), scn))
        }
        _ => None,
    };
    let new: Vec<QueueOrder> =
        orders.iter().filter_map(ends_skip).filter(|new| !orders.contains(new)).collect();
    orders.extend(new.clone());
    let statement = Arc::new(ArrivedStatement {
        scn,
        time: header.commit_time,
        id,
        change,
        object,
        settings,
        tables,
        involved,
        is_echo,
        is_passed: orders.contains(&QueueOrder::PassStatement(scn)),
        is_skipped: orders.contains(&QueueOrder::SkipStatement(scn)),
        orders: new,
    });
    Route::Gate(if owners.len() == 1 { Gate::Statement(statement) } else { Gate::Shared(statement) })
}

/// The delivery's statement, or the `CREATE TABLE ... SELECT` that produced its rows.
fn statement_of(delivery: &Delivery) -> Option<(Ddl, Option<SessionSettings>)> {
    let query = leading(&delivery.transaction.raw)
        .and_then(|event| Query::parse(event, &Format::parse(&delivery.format).ok()?).ok());
    match (&delivery.transaction.header.body, query) {
        (Body::Ddl(ddl), query) => Some((ddl.clone(), query.map(|query| query.settings))),
        (Body::Rows(rows), Some(query)) => {
            let Statement::Ddl(mut ddl) = classify(&query.schema, &query.statement) else { return None };
            // Use the table's name as the source's server spells it.
            let made = ddl.tables.first()?.to_string().to_lowercase();
            let table = rows.tables.iter().find(|table| table.name.to_string().to_lowercase() == made)?;
            ddl.tables = vec![table.name.clone()];
            Some((ddl, Some(query.settings)))
        }
        _ => None,
    }
}

/// See [`ArrivedStatement::tables`] and [`ArrivedStatement::involved`].
fn tables_of(rules: &IntakeRules, change: &SchemaChange) -> (Vec<TableName>, Vec<TableName>) {
    // The source's server may store names in lower case.
    let filters = [rules.filter.tables.clone(), rules.filter.tables.in_lower_case()];
    let is_chosen = |name: &&TableName| filters.iter().any(|filter| may_be_chosen(filter, name));
    let tables: Vec<TableName> = change.tables_in(&rules.filter.tables).cloned().collect();
    let involved = match change.ddl.tables.is_empty() {
        true => vec![everything()],
        false => tables.iter().chain(change.related.iter().filter(is_chosen)).cloned().collect(),
    };
    (tables, involved)
}

//! Builds the statements of clients' writes. Names come from the configuration and the server, and every value of a client is
//! a bound parameter.

use mysql_async::Value;
use weft_actors::gateway::writer::ports::RowConditions;
use weft_core::capture::binlog::pack::printed;
use weft_core::common::catalog::Column;
use weft_core::common::tables::{TableName, quote};
use weft_core::outputs::gateway::condition::SqlCondition;
use weft_core::outputs::gateway::rule::MEMBER_VALUES_MAX;
use weft_core::outputs::gateway::write::{BoundValue, ClientId, ClientRecord, RowPlan, WriteTable};

use crate::dialect::IS_OPEN;
use crate::parameters::bound;

/// The text of a statement, and its parameters.
pub(super) type BoundStatement = (String, Vec<Value>);

/// Starts a transaction, asks whether the server accepts writes, and locks the clients' rows, in one round trip. An account
/// with SUPER could otherwise write to a replica.
pub(super) fn begin(clients: &[ClientId]) -> String {
    let mut sql = format!("START TRANSACTION; SELECT {IS_OPEN}");
    if !clients.is_empty() {
        let digests = Vec::from_iter(clients.iter().map(|id| format!("x'{}'", hex::encode(id.0)))).join(", ");
        // A scan would wait for the rows of other transactions.
        sql += &format!(
            "; SELECT `id`, `seq`, `outcome` FROM `weft`.`client` FORCE INDEX (PRIMARY) WHERE `id` IN ({digests}) FOR UPDATE"
        );
    }
    sql
}

pub(super) fn store(records: &[ClientRecord], replaces: bool) -> BoundStatement {
    let rows = vec!["(?, ?, UTC_DATE(), ?)"; records.len()].join(", ");
    let mut sql = format!("INSERT INTO `weft`.`client` (`id`, `seq`, `written`, `outcome`) VALUES {rows}");
    if replaces {
        sql += " ON DUPLICATE KEY UPDATE `seq` = VALUES(`seq`), `written` = UTC_DATE(), `outcome` = VALUES(`outcome`)";
    }
    let values = |record: &ClientRecord| {
        [record.id.0.to_vec().into(), record.seq.into(), record.outcome.as_str().into()]
    };
    (sql, records.iter().flat_map(values).collect())
}

/// Selects one value more than a rule accepts, so that the excess is noticed.
pub(super) fn members(table: &TableName, column: &Column, condition: &SqlCondition) -> BoundStatement {
    let (selected, limit) = (selected(column), MEMBER_VALUES_MAX + 1);
    let sql = format!(
        "SELECT DISTINCT {selected} FROM {} AS t WHERE {} LIMIT {limit} LOCK IN SHARE MODE",
        table.quoted(),
        condition.text
    );
    (sql, bound(&condition.parameters))
}

/// Selects the configured columns, and then `1` or `0` for the read rule and for the write rule.
pub(super) fn lock_row(table: &WriteTable, key: &[BoundValue], conditions: &RowConditions) -> BoundStatement {
    let columns = Vec::from_iter(table.columns().iter().map(selected)).join(", ");
    let RowConditions { read, write } = conditions;
    let sql = format!(
        "SELECT {columns}, IF({}, '1', '0'), IF({}, '1', '0') FROM {} AS t WHERE {} FOR UPDATE",
        read.text,
        write.text,
        table.spec.name.quoted(),
        key_condition(table)
    );
    let mut values = bound(&read.parameters);
    values.extend(bound(&write.parameters).into_iter().chain(key.iter().filter_map(parameter)));
    (sql, values)
}

/// Returns `None` if the row is kept as it is. An insert is never an upsert, which could overwrite another user's row.
pub(super) fn write_row(table: &WriteTable, key: &[BoundValue], plan: &RowPlan) -> Option<BoundStatement> {
    let name = table.spec.name.quoted();
    let assignments = |values: &[(usize, BoundValue)]| {
        let assignment = |(at, value): &(usize, BoundValue)| {
            format!(
                "{} = {}",
                quote(&table.columns()[*at].name),
                if *value == BoundValue::Default { "DEFAULT" } else { "?" }
            )
        };
        Vec::from_iter(values.iter().map(assignment)).join(", ")
    };
    let (sql, values, key): (String, &[(usize, BoundValue)], &[BoundValue]) = match plan {
        RowPlan::Keep => return None,
        RowPlan::Insert(values) if values.is_empty() => {
            (format!("INSERT INTO {name} () VALUES ()"), &[], &[])
        }
        RowPlan::Insert(values) => (format!("INSERT INTO {name} SET {}", assignments(values)), values, &[]),
        RowPlan::Update(values) => {
            (format!("UPDATE {name} SET {} WHERE {}", assignments(values), key_condition(table)), values, key)
        }
        RowPlan::Delete => (format!("DELETE FROM {name} WHERE {}", key_condition(table)), &[], key),
    };
    Some((sql, values.iter().map(|(_, value)| value).chain(key).filter_map(parameter).collect()))
}

fn selected(column: &Column) -> String {
    printed(column, &format!("t.{}", quote(&column.name)))
}

fn key_condition(table: &WriteTable) -> String {
    Vec::from_iter(table.layout.key().map(|at| format!("{} = ?", quote(&table.columns()[at].name))))
        .join(" AND ")
}

fn parameter(value: &BoundValue) -> Option<Value> {
    Some(match value {
        BoundValue::Default => return None,
        BoundValue::Null => Value::NULL,
        BoundValue::Int(number) => Value::Int(*number),
        BoundValue::UInt(number) => Value::UInt(*number),
        BoundValue::Text(text) => Value::from(text.as_str()),
        BoundValue::Bytes(bytes) => Value::Bytes(bytes.clone()),
    })
}

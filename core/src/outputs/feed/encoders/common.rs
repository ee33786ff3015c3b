//! The parts that the formats of Canal and Maxwell have in common: times as the server prints them, the kinds of statements,
//! and the members that Weft adds.

use crate::capture::binlog::sql::SqlTokens;
use crate::capture::binlog::value::Value;
use crate::common::time::civil_date;
use crate::outputs::feed::envelope::AFTER_ID;
use crate::outputs::feed::output::RecordId;
use crate::outputs::feed::position::padded;
use crate::outputs::feed::records::TransactionRecords;
use crate::outputs::feed::select::ShownStatement;
use crate::outputs::feed::value::{json, member};

/// Appends a DATE, TIME, DATETIME or TIMESTAMP as a JSON string. A TIMESTAMP is in UTC. Other values append nothing.
pub(super) fn temporal(out: &mut Vec<u8>, value: &Value<'_>) {
    let (date, clock, micros, decimals) = match *value {
        Value::Date { year, month, day } => (Some([year.into(), month.into(), day.into()]), None, 0, 0),
        Value::Time { hours, minutes, seconds, micros, decimals, .. } => {
            (None, Some([hours.into(), minutes.into(), seconds.into()]), micros, decimals)
        }
        Value::DateTime { year, month, day, hour, minute, second, micros, decimals } => {
            let date = [year.into(), month.into(), day.into()];
            (Some(date), Some([hour, minute, second].map(u32::from)), micros, decimals)
        }
        Value::Timestamp { seconds: 0, micros: 0, decimals } => (Some([0; 3]), Some([0; 3]), 0, decimals),
        Value::Timestamp { seconds, micros, decimals } => {
            let ((year, month, day), clock) = (civil_date(seconds / 86_400), seconds % 86_400);
            let date = [u32::from(year), u32::from(month), u32::from(day)];
            (Some(date), Some([clock / 3_600, clock / 60 % 60, clock % 60]), micros, decimals)
        }
        _ => return,
    };
    out.push(b'"');
    if matches!(value, Value::Time { negative: true, .. }) {
        out.push(b'-');
    }
    if let Some(date) = date {
        three_parts(out, date, 4, b'-');
        out.extend(clock.map(|_| b' '));
    }
    if let Some(clock) = clock {
        three_parts(out, clock, 2, b':');
    }
    if (1..=6).contains(&decimals) {
        out.push(b'.');
        padded(out, micros / 10_u32.pow(6 - u32::from(decimals)), usize::from(decimals));
    }
    out.push(b'"');
}

fn three_parts(out: &mut Vec<u8>, [first, second, third]: [u32; 3], first_width: usize, separator: u8) {
    let digits = |part: u32| [b'0' + (part / 10 % 10) as u8, b'0' + (part % 10) as u8];
    let ([a, b], [c, d]) = (digits(second), digits(third));
    padded(out, first, first_width);
    out.extend_from_slice(&[separator, a, b, separator, c, d]);
}

pub(super) fn bits_as_number(bits: &[u8]) -> u64 {
    bits.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// What a statement does, as far as the two formats tell statements apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatementVerb {
    CreateTable,
    AlterTable,
    RenameTable,
    DropTable,
    Truncate,
    CreateIndex,
    DropIndex,
    CreateSchema,
    AlterSchema,
    DropSchema,
    /// Also a statement whose text is withheld, and a notice.
    Other,
}

impl StatementVerb {
    pub fn of(statement: &ShownStatement) -> StatementVerb {
        const OBJECTS: [&str; 4] = ["TABLE", "INDEX", "DATABASE", "SCHEMA"];
        const VERBS: [&str; 4] = ["CREATE", "ALTER", "RENAME", "DROP"];
        if statement.truncates {
            return StatementVerb::Truncate;
        }
        let mut words = SqlTokens::new(statement.text.as_deref().unwrap_or_default());
        let verb = words.next().and_then(|word| VERBS.into_iter().find(|verb| word.is(verb)));
        // Words such as OR REPLACE UNIQUE may come in between.
        let object = words.take(4).find_map(|word| OBJECTS.into_iter().find(|object| word.is(object)));
        match verb.zip(object) {
            Some(("CREATE", "TABLE")) => StatementVerb::CreateTable,
            Some(("ALTER", "TABLE")) => StatementVerb::AlterTable,
            Some(("RENAME", "TABLE")) => StatementVerb::RenameTable,
            Some(("DROP", "TABLE")) => StatementVerb::DropTable,
            Some(("CREATE", "INDEX")) => StatementVerb::CreateIndex,
            Some(("DROP", "INDEX")) => StatementVerb::DropIndex,
            Some(("CREATE", _)) => StatementVerb::CreateSchema,
            Some(("ALTER", _)) => StatementVerb::AlterSchema,
            Some(("DROP", _)) => StatementVerb::DropSchema,
            _ => StatementVerb::Other,
        }
    }
}

/// The schema and the name of the statement's first table. They are empty if it names none.
pub(super) fn first_table(statement: &ShownStatement) -> (&str, &str) {
    let name = statement.tables.first();
    let table = name.map(|name| name.table.as_str()).filter(|table| *table != "*");
    (name.map_or("", |name| name.schema.as_str()), table.unwrap_or_default())
}

/// Appends the warnings of a statement, which the other programs do not have.
pub(super) fn statement_warnings(out: &mut Vec<u8>, statement: &ShownStatement) {
    if !statement.reload.is_empty() {
        member(out, "reload", &statement.reload.iter().map(ToString::to_string).collect::<Vec<_>>());
    }
    if let Some(cause) = statement.unverified {
        member(out, "unverified", cause.as_str());
    }
}

/// Ends a line with its id.
pub(super) fn close_with_id(out: &mut Vec<u8>, records: &TransactionRecords, existing: Option<&RecordId>) {
    out.extend_from_slice(b",\"weft_id\":\"");
    records.write_id(out, existing);
    out.extend_from_slice(AFTER_ID);
}

/// Returns the text `{"database":…,"table":…`, with which both formats can start an object.
pub(super) fn opening(schema: &str, table: &str) -> Vec<u8> {
    let mut out = b"{\"database\":".to_vec();
    json(&mut out, schema);
    member(&mut out, "table", table);
    out
}

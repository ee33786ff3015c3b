//! Values in columns that the other site does not have yet.
//!
//! Its rows come without them and say nothing of them: they stay. But then the row here is another one than that site
//! wrote, and others may decide by its version against the very change that brought the value. So the row gets a version of
//! its own: the site's change takes one such value away, and behind another mark the value is written again. That
//! [answer](weft_core::sink::answers) is a change of this site, and goes to all others. A row that is deleted for
//! a moment, so that another can take its unique value, gets its values back in the same way.

use std::collections::{BTreeMap, HashMap};

use weft_core::binlog::value::Value;
use weft_core::catalog::Column;
use weft_core::catalog::sql_type::SqlType;
use weft_core::ddl::column_history::keeps_former_key;
use weft_core::instance::InstanceId;
use weft_core::key_hash::{KeyHash, KeyMap};
use weft_core::mark::Mark;
use weft_core::sink::answers::AnswerVersions;
use weft_core::sink::column_default::ColumnDefault;
use weft_core::sink::step::{RowWrite, WriteOp};
use weft_core::tables::quote;
use weft_core::version::Version;

use super::row_group::RowGroup;
use super::{TargetSession, own_values};
use crate::apply::errors::StepFailure;
use crate::apply::mapping::Mapping;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, text_literal};
use crate::apply::{lenient, values};

/// What the transaction under way still owes.
#[derive(Debug, Default)]
pub(super) struct Unsettled {
    /// The transaction's last mark, without what it names; None: it names nothing in any case.
    pub mark: Option<Mark>,
    /// Updates that write kept values again, each with the change that it answers.
    pub again: Vec<(String, (KeyHash, Version))>,
    pub answers: AnswerVersions,
    /// Values that stayed away, as their columns were dropped here.
    pub values_dropped: u64,
}

/// The writes of one step. Of a row's only the last is answered: it may set the column, or delete the row.
pub(super) struct StepWrites<'a> {
    all: &'a [RowWrite],
    /// Each key's last write, and whether it has others; made when it is first asked for.
    last: KeyMap<(&'a RowWrite, bool)>,
}

impl<'a> StepWrites<'a> {
    pub(super) fn new(all: &'a [RowWrite]) -> StepWrites<'a> {
        StepWrites { all, last: KeyMap::default() }
    }

    fn last_of(&mut self, key: KeyHash) -> (&'a RowWrite, bool) {
        if self.last.is_empty() {
            for row in self.all {
                self.last.entry(row.key).and_modify(|last| *last = (row, true)).or_insert((row, false));
            }
        }
        self.last[&key]
    }
}

/// A value to be written again.
pub(super) struct PendingRewrite {
    change: (KeyHash, Version),
    column: String,
    literal: String,
    /// Another value for the column, as an expression.
    other: String,
}

impl PendingRewrite {
    fn new(row: &RowWrite, column: &Column, literal: Option<&str>) -> Option<PendingRewrite> {
        let other = match literal {
            None => own_default(column).or_else(|| other_value(column, "NULL"))?,
            Some(_) if column.nullable => "NULL".to_owned(),
            Some(literal) => other_value(column, literal)?,
        };
        Some(PendingRewrite {
            change: (row.key, row.version),
            column: column.name.clone(),
            literal: literal.unwrap_or("NULL").to_owned(),
            other,
        })
    }

    /// The update of the row with this key to these values, which takes the value away.
    pub(super) fn update(
        &self,
        shape: &Shape,
        mapping: &Mapping<'_>,
        key: &[String],
        mut values: Vec<String>,
    ) -> String {
        let columns: Vec<String> = mapping.columns.iter().chain([&self.column]).cloned().collect();
        values.push(self.other.clone());
        sql::update(&shape.table.name, &mapping.key, key, &columns, &values)
    }
}

impl Unsettled {
    /// Notes how the values of the row with this key come back.
    pub(super) fn owe(
        &mut self,
        kept: &[PendingRewrite],
        shape: &Shape,
        mapping: &Mapping<'_>,
        key: &[String],
    ) {
        let Some(first) = kept.first() else { return };
        // Where a column follows the clock it would change with the others, unless it is set to what it is.
        let value = |column: &Column| match kept.iter().find(|value| value.column == column.name) {
            Some(value) => value.literal.clone(),
            None => quote(&column.name),
        };
        let stored = shape.table.columns.iter().filter(|column| !column.generated);
        let (columns, values): (Vec<String>, Vec<String>) =
            stored.map(|column| (column.name.clone(), value(column))).unzip();
        self.again.push((sql::update(&shape.table.name, &mapping.key, key, &columns, &values), first.change));
    }
}

/// The values to be kept so of the rows that a run updates, or deletes for a moment, by the number of the row in it.
pub(super) async fn find(
    session: &mut TargetSession,
    run: &RowGroup<'_>,
    step: &mut StepWrites<'_>,
    shape: &Shape,
    mapping: &Mapping<'_>,
) -> Result<HashMap<usize, Vec<PendingRewrite>>, StepFailure> {
    let columns: Vec<&Column> = mapping.only_there.iter().map(|at| &shape.table.columns[*at]).collect();
    let mut kept = HashMap::new();
    let inserts = matches!(run.rows[0].op, WriteOp::Insert { .. });
    if session.unsettled.mark.is_none() || columns.is_empty() || inserts || keeps_former_key(&run.table) {
        return Ok(kept);
    }
    let mut asked: BTreeMap<Vec<String>, usize> = BTreeMap::new();
    for (number, row) in run.rows.iter().enumerate() {
        let decode =
            |span| values::decode(&session.options, &run.table, row.delivery.transaction.bytes(span));
        let (last, has_others) = step.last_of(row.key);
        match row.op {
            WriteOp::Update { before, after } if std::ptr::eq(last, row) => {
                let (old, new): (Vec<Value<'_>>, Vec<Value<'_>>) = (decode(before)?, decode(after)?);
                if row.is_to_answer(has_others, || !mapping.is_unchanged(&old, &new)) {
                    asked.insert(mapping.key_literals(&old)?, number);
                }
            }
            WriteOp::Delete { before } if row.is_undone_by(last) => {
                asked.insert(mapping.key_literals(&decode(before)?)?, number);
            }
            _ => {}
        }
    }
    let as_added = |column: &&Column| session.options.history.default_as_added(&shape.table.name, column);
    let defaults: Vec<ColumnDefault> = columns.iter().map(as_added).collect();
    let asked: Vec<(Vec<String>, usize)> = asked.into_iter().collect();
    for (number, literals) in own_values::read(session, &run.table.name, mapping, &columns, &asked).await? {
        let values = columns.iter().zip(&defaults).filter_map(|(column, default)| {
            let literal = literals.get(&column.name)?.as_deref();
            if says_something(column, default, literal) {
                PendingRewrite::new(&run.rows[number], column, literal)
            } else {
                None
            }
        });
        kept.insert(number, values.collect());
    }
    Ok(kept)
}

/// Whether the value may be another one than rows got when the column was added with `default`.
fn says_something(column: &Column, default: &ColumnDefault, literal: Option<&str>) -> bool {
    match (literal, default) {
        // Its literal is the label's number, and a label may look like one.
        (Some(_), _) if SqlType::read(column.column_type.as_deref().unwrap_or_default()).is_labelled() => {
            true
        }
        (Some(literal), ColumnDefault::Constant(text)) => {
            !default.is_number(literal) && literal != text_literal(text)
        }
        (None, ColumnDefault::Null) => false,
        _ => true,
    }
}

/// The column's present default as an expression, unless that is NULL.
fn own_default(column: &Column) -> Option<String> {
    (ColumnDefault::of(column) != ColumnDefault::Null).then(|| "DEFAULT".to_owned())
}

/// An expression that is neither NULL nor what the column holds, which is `literal` now; None: none is known.
fn other_value(column: &Column, literal: &str) -> Option<String> {
    let name = quote(&column.name);
    let either = |one: &str, other: &str| Some(format!("IF({name}={one},{other},{one})"));
    let sql_type = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    let shape = |one: &str, other: &str| {
        let [one, other] =
            [one, other].map(|text| format!("ST_GeomFromText('{text}',IFNULL(ST_SRID({name}),0))"));
        // MariaDB gives no shape at all to the rows that are there when the column is added, and takes that from no statement.
        (literal != "X''").then(|| format!("IF(HEX({name})=HEX({one}),{other},{one})"))
    };
    match sql_type.name {
        // It may have no digit before the point.
        "decimal" | "float" | "double" if sql_type.number(1).is_some_and(|scale| scale > 0) => {
            either("0", "0.1")
        }
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" | "bit"
        | "set" => either("0", "1"),
        // MariaDB's JSON is one of these.
        "longtext" => either("'0'", "'1'"),
        "json" => Some(format!("IF(JSON_TYPE({name})='ARRAY','0','[]')")),
        "enum" if sql_type.labels().len() > 1 => either("1", "2"),
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "varbinary" | "tinyblob" | "blob"
        | "mediumblob" | "longblob" => either("''", "'1'"),
        // It is filled up with zeros.
        "binary" => Some(format!("IF(ASCII({name})=0,'1','')")),
        "date" | "datetime" | "timestamp" => either("'2001-01-01'", "'2002-01-01'"),
        "time" => either("'00:00:00'", "'01:00:00'"),
        "year" => either("2001", "2002"),
        "uuid" => either("'00000000-0000-0000-0000-000000000000'", "'00000000-0000-0000-0000-000000000001'"),
        "inet4" => either("'0.0.0.0'", "'0.0.0.1'"),
        "inet6" => either("'::'", "'::1'"),
        "vector" => {
            let all = |float: &str| Some(format!("REPEAT(X'{float}',{})", sql_type.number(0)?));
            let (zeros, ones) = (all("00000000")?, all("0000803F")?);
            Some(format!("IF(HEX({name})=HEX({zeros}),{ones},{zeros})"))
        }
        "geometry" | "point" => shape("POINT(0 0)", "POINT(1 1)"),
        "linestring" => shape("LINESTRING(0 0,1 1)", "LINESTRING(0 0,2 2)"),
        "polygon" => shape("POLYGON((0 0,0 1,1 1,0 0))", "POLYGON((0 0,0 2,2 2,0 0))"),
        "multipoint" => shape("MULTIPOINT(0 0)", "MULTIPOINT(1 1)"),
        "multilinestring" => shape("MULTILINESTRING((0 0,1 1))", "MULTILINESTRING((0 0,2 2))"),
        "multipolygon" => shape("MULTIPOLYGON(((0 0,0 1,1 1,0 0)))", "MULTIPOLYGON(((0 0,0 2,2 2,0 0)))"),
        "geometrycollection" | "geomcollection" => {
            shape("GEOMETRYCOLLECTION(POINT(0 0))", "GEOMETRYCOLLECTION(POINT(1 1))")
        }
        _ => own_default(column),
    }
}

/// Writes again what was kept, behind a mark of its own.
pub(super) async fn write_again(session: &mut TargetSession) -> Result<(), StepFailure> {
    let again = std::mem::take(&mut session.unsettled.again);
    let Some(mut mark) = session.unsettled.mark.clone().filter(|_| !again.is_empty()) else { return Ok(()) };
    let target = InstanceId::of(&session.options.target);
    mark.named = session.unsettled.answers.answer(again.iter().map(|(_, change)| *change), target);
    session.write_mark(&mark)?;
    let bytes_max = session.packet_bytes / 2;
    let (mut text, mut goes_alone) = (String::new(), false);
    for (statement, _) in again {
        let follows_one_alone = std::mem::replace(&mut goes_alone, lenient::is_needed(&statement));
        if !text.is_empty() && (text.len() + statement.len() > bytes_max || goes_alone || follows_one_alone) {
            write_kept(session, &std::mem::take(&mut text)).await?;
        }
        if !text.is_empty() {
            text.push(';');
        }
        text.push_str(&statement);
    }
    write_kept(session, &text).await
}

async fn write_kept(session: &mut TargetSession, statements: &str) -> Result<(), StepFailure> {
    session.write_rows(statements, "writing kept values").await.map(drop).map_err(|failure| match failure {
        // Whoever took the value meanwhile is seen at the next try.
        StepFailure::DuplicateKey | StepFailure::MissingRow | StepFailure::LockTimedOut => {
            StepFailure::Deadlock
        }
        other => other,
    })
}

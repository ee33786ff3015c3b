//! Handles a source column that the target's table lacks: decides whether a row must wait for the column, and
//! tells the operator how to add it.

use weft_core::apply::applier::column_default::ColumnDefault;
use weft_core::apply::applier::names::NamesDiffer;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::ddl::column_history::ColumnHistory;
use weft_core::capture::quoting::{is_one_expression, sql_line};
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};

use super::TargetOptions;
use super::errors::StepFailure;
use super::shape::Shape;

pub(super) struct MissingColumn {
    at: usize,
    /// The target had the column, and a statement dropped it there.
    pub dropped: bool,
    column: Column,
    /// The value that existing rows get if the column is added as it was at the source.
    default: ColumnDefault,
    /// The target still has the column under this name, which it had earlier at the source.
    former_name: Option<String>,
    /// The target has a column with this name at the same position, and the source does not.
    in_its_place: Option<String>,
}

impl MissingColumn {
    pub(super) fn new(source: &TableVersion, at: usize, dropped: bool, shape: &Shape) -> MissingColumn {
        let (default, history) = ColumnHistory::told(&source.columns[at]);
        let column = Column { default: default.map(str::to_owned), ..source.columns[at].clone() };
        let there = shape.table.columns.get(at).map(|there| there.name.clone());
        let in_its_place = there.filter(|name| source.column(name).is_none());
        let former_name = history.former_name_in(&shape.table);
        MissingColumn { at, dropped, default: ColumnDefault::of(&column), column, former_name, in_its_place }
    }

    /// Whether the row's value could be lost, because adding the column to the target later would not restore
    /// it.
    pub(super) fn may_lose_value(&self, values: &[Value<'_>]) -> bool {
        self.former_name.is_some() || !self.default.is(&values[self.at], &self.column)
    }

    /// The failure for a row whose value could be lost, with advice on how to continue.
    pub(super) fn failure(
        &self,
        options: &TargetOptions,
        table: &TableName,
        values: &[Value<'_>],
    ) -> StepFailure {
        let MissingColumn { column, former_name, in_its_place, .. } = self;
        let has = if values[self.at] == Value::Null {
            "NULL in it, which is not the value that the column was added with"
        } else {
            "a value in it"
        };
        let place = options.place();
        if let Some(former) = former_name.clone() {
            let why = NamesDiffer::Renamed { table: table.clone(), column: column.name.clone(), former };
            return StepFailure::does_not_fit(why.reason().context(place));
        }
        let advice = match in_its_place {
            Some(name) => format!("If the column was renamed to {name}, rename it back. Otherwise, run"),
            None => "Run".to_owned(),
        };
        let name = &column.name;
        let add = sql_line(&format!(
            "ALTER TABLE {} ADD COLUMN {} {}",
            table.quoted(),
            quote(name),
            definition(column)
        ));
        let reason = StopCode::ColumnMissing.because(format!(
            "{table} has no column {name} at {place}, but a row has {has}. {advice} this on that server: \
             {add}; Weft then continues automatically"
        ));
        StepFailure::does_not_fit(reason.about([table]))
    }
}

/// The column's definition for `ADD COLUMN`, such that existing rows get the same value as at the source.
fn definition(column: &Column) -> String {
    let mut text = column.column_type.clone().unwrap_or_else(|| "…".to_owned());
    // MySQL accepts a default for these types only as an expression.
    let is_long = ["text", "blob", "json"].iter().any(|end| text.ends_with(end));
    if !column.nullable {
        text.push_str(" NOT NULL");
    }
    if let Some(default) = column.default.as_deref().filter(|default| *default != "NULL") {
        // MySQL prints string defaults without quotes, just like expressions.
        let is_whole = default.starts_with(['\'', '(']) || default.starts_with("b'");
        let is_now = default.to_ascii_lowercase().starts_with("current_timestamp");
        let quoted = format!(" DEFAULT '{}'", default.replace('\\', r"\\").replace('\'', "''"));
        text.push_str(&match default {
            _ if !is_one_expression(default) => quoted,
            _ if is_long && default.starts_with('\'') => format!(" DEFAULT ({default})"),
            _ if is_whole || is_now => format!(" DEFAULT {default}"),
            _ if default.ends_with(')') && default.contains('(') => format!(" DEFAULT ({default})"),
            _ => quoted,
        });
    }
    text
}

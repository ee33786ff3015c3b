//! Parses an `ALTER TABLE` into the columns that it adds, drops, renames or redefines. The code that tracks
//! the history of columns builds on this.

use super::clause::{self, Clause, added, is_column};
use super::initial_value::InitialValue;
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::tables::{NameCase, TableName};

#[derive(Debug)]
pub(super) enum TableEdit {
    /// A new table. The history of an earlier table with this name no longer applies.
    Create,
    /// The edits apply together, so each uses the column's name from before the statement.
    Alter(Vec<ColumnEdit>),
}

#[derive(Debug)]
pub(super) struct ColumnEdit {
    pub name: String,
    /// With `IF EXISTS` or `IF NOT EXISTS` it may have done nothing.
    pub is_conditional: bool,
    pub kind: EditKind,
}

#[derive(Debug)]
pub(super) enum EditKind {
    Add {
        filling: Option<InitialValue>,
        type_name: Option<String>,
    },
    Drop,
    /// `MODIFY`, `CHANGE` or `RENAME COLUMN`.
    Change {
        to: String,
        definition: Option<Redefinition>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Redefinition {
    /// In lower case.
    pub type_name: String,
    pub is_generated: bool,
}

impl TableEdit {
    /// Returns the table's name in lower case, and the edit. `schema` is the session's default schema.
    pub fn read(schema: &str, statement: &str) -> Option<(TableName, TableEdit)> {
        let tokens = placed_tokens(statement);
        let mut words = TokenCursor::new(statement, &tokens);
        if words.begins(&["SET"]) {
            words = words.behind("FOR")?;
        }
        let creates = words.begins(&["CREATE"]);
        words
            .accept(&["CREATE", "ALTER"])
            .then(|| words.skip(&["OR", "REPLACE", "ONLINE", "OFFLINE", "IGNORE"]))?;
        if !words.accept(&["TABLE"]) || creates && words.begins(&["IF"]) {
            return None;
        }
        words.skip(&["IF", "EXISTS"]);
        let table = NameCase::Ignored.name(words.table(schema)?);
        let waits = words.accept(&["WAIT"]);
        words.take(waits.into());
        words.accept(&["NOWAIT"]);
        let edit = if creates {
            TableEdit::Create
        } else {
            TableEdit::Alter(words.list().flat_map(edits).collect())
        };
        Some((table, edit))
    }
}

fn edits(mut words: TokenCursor<'_>) -> Vec<ColumnEdit> {
    let is_conditional = words.behind("EXISTS").is_some();
    let edit = |name: &str, kind| ColumnEdit { name: name.to_owned(), is_conditional, kind };
    if let Some(list) = added(&mut words) {
        let add = |mut one: TokenCursor<'_>| {
            Some(edit(
                one.name()?,
                EditKind::Add { filling: InitialValue::read(one), type_name: type_name(one) },
            ))
        };
        return list.into_iter().filter(|one| is_column(*one)).filter_map(add).collect();
    }
    match &clause::read(words)[..] {
        [Clause::DropColumn(name)] => vec![edit(name, EditKind::Drop)],
        _ => change(words).map(|(name, kind)| edit(name, kind)).into_iter().collect(),
    }
}

fn change(mut words: TokenCursor<'_>) -> Option<(&str, EditKind)> {
    let keeps_name = words.begins(&["MODIFY"]);
    let is_one =
        words.accept(&["MODIFY", "CHANGE"]) || words.accept(&["RENAME"]) && words.begins(&["COLUMN"]);
    is_one.then(|| words.skip(&["COLUMN", "IF", "EXISTS"]))?;
    let name = words.name()?;
    words.accept(&["TO"]);
    let to = if keeps_name { name } else { words.name()? }.to_owned();
    let is_generated = words.behind("AS").is_some();
    let definition = type_name(words).map(|type_name| Redefinition { type_name, is_generated });
    Some((name, EditKind::Change { to, definition }))
}

/// The type in a column definition that starts after the column's name. It is in lower case, and a synonym is
/// replaced by the name that servers print.
pub(crate) fn type_name(mut definition: TokenCursor<'_>) -> Option<String> {
    definition.accept(&["NATIONAL"]);
    let name = definition.name()?.to_lowercase();
    let character_set = definition.behind("SET").or(definition.behind("CHARSET"));
    let has_bytes = definition.has(&["BYTE"]) || character_set.is_some_and(|set| set.begins(&["BINARY"]));
    let printed = match name.as_str() {
        "char" | "character" | "nchar" if definition.begins(&["VARYING", "VARCHAR"]) => "varchar",
        "char" | "character" if has_bytes => "binary",
        "character" | "nchar" => "char",
        "nvarchar" => "varchar",
        "bool" | "boolean" | "int1" => "tinyint",
        "int2" => "smallint",
        "int3" | "middleint" => "mediumint",
        "int4" | "integer" => "int",
        "int8" | "serial" => "bigint",
        "dec" | "fixed" | "numeric" => "decimal",
        "float4" => "float",
        "float8" | "real" => "double",
        other => other,
    };
    Some(printed.to_owned())
}

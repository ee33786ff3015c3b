//! How the rows of a table appear in the tree, and how values of the tree become values of columns.

use std::sync::Arc;

use super::error::TreeError;
use super::path::TreeKey;
use super::value::{ObjectWriter, TreeValue, exact_integer};
use crate::outputs::gateway::app::ExposedTable;
use crate::outputs::gateway::layout::TableLayout;
use crate::outputs::gateway::row::ShapeRow;
use crate::outputs::gateway::value::WireType;
use crate::outputs::gateway::write::ClientValue;

/// A table with the current types of its columns. A column is named by its index among the configured ones.
#[derive(Debug, Clone)]
pub struct TreeTable {
    pub spec: Arc<ExposedTable>,
    pub layout: Arc<TableLayout>,
}

impl TreeTable {
    /// Returns the columns of the primary key, in its order.
    pub fn key_columns(&self) -> impl Iterator<Item = usize> + '_ {
        self.layout.key()
    }

    /// Returns the column that is a row's whole value, if the table has one.
    pub fn document_column(&self) -> Option<usize> {
        self.layout.exposed_column(self.spec.document.as_ref()?)
    }

    /// Returns the column that appears under this key in a row.
    pub fn column(&self, key: &TreeKey) -> Option<usize> {
        self.spec.columns.iter().position(|column| TreeKey::of_name(column) == *key)
    }

    pub fn wire_type(&self, column: usize) -> WireType {
        self.layout.types[column]
    }

    pub fn key_of(&self, row: &ShapeRow) -> TreeKey {
        TreeKey::of_row(self.key_columns().map(|column| row.value(column).unwrap_or_default()))
    }

    /// Returns the texts of the primary key that a key stands for, or `None` if no row can have that key.
    pub fn primary_key(&self, key: &TreeKey) -> Option<Vec<String>> {
        let parts = key.row_parts().filter(|parts| parts.len() == self.key_columns().count())?;
        let fits = |(column, part): (usize, &String)| match self.wire_type(column) {
            WireType::Int4 | WireType::Int8 => is_integer(part),
            _ => true,
        };
        self.key_columns().zip(&parts).all(fits).then_some(parts)
    }

    /// Returns the value of one column.
    pub fn column_value(&self, column: usize, text: Option<&str>) -> TreeValue {
        let Some(text) = text else { return TreeValue::Absent };
        let parsed = match self.wire_type(column) {
            WireType::Bool => Some(TreeValue::Bool(text == "true")),
            WireType::Int4 | WireType::Int8 => text.parse().ok().map(TreeValue::integer),
            WireType::Float8 => text.parse().ok().map(TreeValue::number),
            WireType::Json => serde_json::from_str(text).ok().map(TreeValue::from_document),
            WireType::Text => None,
        };
        parsed.unwrap_or_else(|| TreeValue::Text(text.to_owned()))
    }

    /// Returns the value at a path below a row. `text_of` returns the text of one of the row's columns.
    pub fn value_at<'a>(&self, text_of: impl Fn(usize) -> Option<&'a str>, keys: &[TreeKey]) -> TreeValue {
        let value_of = |column: usize| self.column_value(column, text_of(column));
        let (value, inside) = match (self.document_column(), keys.split_first()) {
            (Some(document), _) => (value_of(document), keys),
            (None, Some((name, inside))) => (self.column(name).map(value_of).unwrap_or_default(), inside),
            (None, None) => {
                let columns = self.spec.columns.iter().enumerate();
                return TreeValue::object(
                    columns.map(|(column, name)| (TreeKey::of_name(name), value_of(column))),
                );
            }
        };
        if inside.is_empty() { value } else { value.at(inside).clone() }
    }

    /// Returns a row's value as JSON. It is encoded once, however many listeners receive the row.
    pub fn json_of<'a>(&self, row: &'a ShapeRow) -> &'a str {
        row.memo(|| {
            let mut json = Vec::new();
            if let Some(document) = self.document_column() {
                self.column_value(document, row.value(document)).write_json(&mut json);
            } else {
                let mut object = ObjectWriter::new(&mut json);
                for (column, name) in self.spec.columns.iter().enumerate() {
                    let value = self.column_value(column, row.value(column));
                    if !value.is_absent() {
                        value.write_json(object.member(TreeKey::of_name(name).as_str()));
                    }
                }
                object.finish();
            }
            String::from_utf8(json).expect("JSON is UTF-8")
        })
    }

    /// Converts a value for a column.
    ///
    /// # Errors
    /// The column cannot hold such a value.
    pub fn client_value(&self, column: usize, value: &TreeValue) -> Result<ClientValue, TreeError> {
        let wrong = |expected| TreeError::WrongType { column: self.spec.columns[column].clone(), expected };
        let integer = "an integer; send it as a string if it is beyond 2^53";
        Ok(match (self.wire_type(column), value) {
            (_, TreeValue::Absent) => ClientValue::Null,
            (WireType::Json, _) => ClientValue::Text(value.to_document()?.to_string()),
            (WireType::Bool, TreeValue::Bool(flag)) => ClientValue::Bool(*flag),
            (WireType::Bool, _) => return Err(wrong("true or false")),
            (WireType::Int4 | WireType::Int8, TreeValue::Number(number)) => {
                ClientValue::Text(exact_integer(*number).ok_or_else(|| wrong(integer))?.to_string())
            }
            (WireType::Int8, TreeValue::Text(text)) if is_integer(text) => ClientValue::Text(text.clone()),
            (WireType::Int4 | WireType::Int8, _) => return Err(wrong(integer)),
            (WireType::Float8 | WireType::Text, TreeValue::Number(_)) => {
                ClientValue::Text(value.to_document()?.to_string())
            }
            (WireType::Float8, _) => return Err(wrong("a number")),
            (WireType::Text, TreeValue::Text(text)) => ClientValue::Text(text.clone()),
            (WireType::Text, _) => return Err(wrong("a string")),
        })
    }
}

/// Returns whether the text is an integer as the server prints it.
fn is_integer(text: &str) -> bool {
    text.parse::<i128>().is_ok_and(|integer| integer.to_string() == text)
}

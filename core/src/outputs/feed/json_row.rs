//! Encodes the rows of a change as JSON objects, for all JSON formats. The formats differ only in how they write a value.

use std::ops::Range;

use super::change::{FeedTable, RowChange, RowImage, RowOperation};
use super::value::json;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::Column;

/// For each column of a table, the text `"name":` and the form of its bytes.
#[derive(Debug)]
pub(super) struct JsonColumns(Vec<(Vec<u8>, BytesForm)>);

impl JsonColumns {
    pub fn of(table: &FeedTable) -> JsonColumns {
        let field = |column: &Column| {
            let mut name = Vec::new();
            json(&mut name, &column.name);
            name.push(b':');
            (name, BytesForm::of(column))
        };
        JsonColumns(table.version.columns.iter().map(field).collect())
    }

    /// The length of the text before the value of the column at this index.
    pub fn name_len(&self, index: usize) -> usize {
        self.0[index].0.len()
    }
}

/// One row as a JSON object.
#[derive(Debug, Default)]
pub(super) struct JsonRow {
    pub text: Vec<u8>,
    /// For each column, the range of its member without the comma. It is empty if the column has no value.
    places: Vec<Range<usize>>,
}

impl JsonRow {
    #[inline]
    fn fill(
        &mut self,
        columns: &JsonColumns,
        image: RowImage<'_>,
        write: impl Fn(&mut Vec<u8>, &Value<'_>, &Column, BytesForm) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let out = &mut self.text;
        out.push(b'{');
        for (decoded, (name, form)) in image.values().zip(&columns.0) {
            let ((column, value), began) = (decoded?, out.len());
            let Some(value) = value else {
                self.places.push(began..began);
                continue;
            };
            out.extend_from_slice(name);
            write(out, &value, column, *form)?;
            self.places.push(began..out.len());
            out.push(b',');
        }
        close(out);
        Ok(())
    }

    /// The text `"name":value` of the column at this index, which is empty if the column has no value.
    pub fn member(&self, index: usize) -> &[u8] {
        &self.text[self.places[index].clone()]
    }

    fn key_members<'a>(&'a self, table: &'a FeedTable) -> impl Iterator<Item = &'a [u8]> {
        table.version.primary_key.iter().map(|column| self.member(usize::from(*column)))
    }

    /// Appends the primary key as an object, and returns its range. Does nothing if the table has no key.
    pub fn write_key(&self, table: &FeedTable, out: &mut Vec<u8>) -> Option<Range<usize>> {
        (!table.version.primary_key.is_empty()).then(|| {
            let began = out.len();
            object(out, self.key_members(table));
            began..out.len()
        })
    }
}

/// The row before and after the current change. The buffers are reused from one change to the next.
#[derive(Debug, Default)]
pub(super) struct JsonRows {
    pub before: JsonRow,
    pub after: JsonRow,
}

impl JsonRows {
    /// Encodes the rows of the change, and returns its operations.
    #[inline]
    pub fn fill(
        &mut self,
        columns: &JsonColumns,
        change: &RowChange<'_>,
        write: impl Fn(&mut Vec<u8>, &Value<'_>, &Column, BytesForm) -> Result<(), Malformed> + Copy,
    ) -> Result<&'static [RowOperation], Malformed> {
        for (image, row) in [(change.before, &mut self.before), (change.after, &mut self.after)] {
            row.text.clear();
            row.places.clear();
            image.map_or(Ok(()), |image| row.fill(columns, image, write))?;
        }
        Ok(change
            .operations(|| self.before.key_members(change.table).ne(self.after.key_members(change.table))))
    }

    /// The row that the operation leaves, or else the one that it deletes.
    pub fn subject(&self, operation: RowOperation) -> &JsonRow {
        if operation == RowOperation::Delete { &self.before } else { &self.after }
    }

    /// Appends an object with the old values of the columns that an update has changed.
    pub fn write_old_values(&self, out: &mut Vec<u8>) {
        let changed =
            (0..self.before.places.len()).filter(|at| self.before.member(*at) != self.after.member(*at));
        object(out, changed.map(|at| self.before.member(at)));
    }
}

/// Appends an object of the members that are not empty.
fn object<'a>(out: &mut Vec<u8>, members: impl Iterator<Item = &'a [u8]>) {
    out.push(b'{');
    for member in members.filter(|member| !member.is_empty()) {
        out.extend_from_slice(member);
        out.push(b',');
    }
    close(out);
}

/// Ends an object whose members each end with a comma.
fn close(out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(b'}');
}

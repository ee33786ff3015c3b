//! Reproduces the order in which the server sorts a table's primary key, so that a feed can tell whether a
//! changed row is before or after the cursor of its copy.

use crate::apply::applier::printed;
use crate::apply::copy::chunk::KeyCursor;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image::{STRING, Values, real_type};
use crate::capture::binlog::pack;
use crate::capture::binlog::value::Value;
use crate::capture::key::collation::order::{Padded, sort_key};
use crate::capture::key::collation::{BINARY, misorders_char, name_of};
use crate::common::catalog::{Column, TableVersion};
use crate::common::flavour::Flavour;

/// A primary key. Keys of one table compare as they do at the server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey(Vec<KeyPart>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum KeyPart {
    Number(i128),
    Bytes(Vec<Padded>),
}

/// The order of one table's primary key. Its methods return None where the order of a value is not known.
#[derive(Debug)]
pub(super) struct KeyOrder {
    /// As [`KeyCursor::order`].
    description: String,
    /// The columns of the key, each with the form in which its bytes are sorted.
    columns: Vec<(Column, BytesForm)>,
}

impl KeyOrder {
    pub fn of(table: &TableVersion, flavour: Option<Flavour>) -> KeyOrder {
        let sorted = |at: &u16| {
            let column = &table.columns[usize::from(*at)];
            let is_char = real_type(column.type_code, column.meta) == STRING;
            let form = match (BytesForm::of(column), flavour) {
                // Chunks of such a table are read in the order of the bytes.
                (BytesForm::Text(id), Some(flavour)) if is_char && misorders_char(flavour, &name_of(id)) => {
                    BytesForm::Text(BINARY)
                }
                (form, _) => form,
            };
            (column.clone(), form)
        };
        KeyOrder {
            description: KeyCursor::order_of(table),
            columns: table.primary_key.iter().map(sorted).collect(),
        }
    }

    /// Whether the table has the primary key that the order was made for.
    pub fn fits(&self, table: &TableVersion) -> bool {
        KeyCursor::order_of(table) == self.description
    }

    pub fn of_row(&self, table: &TableVersion, image: &[u8]) -> Option<SortKey> {
        self.of_values(&key_values(table, image)?)
    }

    pub fn of_cursor(&self, cursor: &KeyCursor) -> Option<SortKey> {
        let columns: Vec<Column> = self.columns.iter().map(|(column, _)| column.clone()).collect();
        let printed: Vec<_> = cursor.values.iter().cloned().map(Some).collect();
        let image =
            pack::image(&columns, &printed, |_| false).ok().filter(|_| cursor.order == self.description)?;
        self.of_values(&Values::new(&columns, &image).collect::<Result<Vec<_>, _>>().ok()?)
    }

    /// The cursor just after this row.
    pub fn cursor_at(&self, table: &TableVersion, image: &[u8]) -> Option<KeyCursor> {
        let print = |(value, (column, form)): (Value<'_>, &(Column, BytesForm))| match (value, form) {
            (Value::Bytes(bytes), BytesForm::Text(_)) => Some(bytes.to_vec()),
            (Value::Bytes(bytes), BytesForm::Binary(length)) => {
                Some([bytes, &vec![0; length.saturating_sub(bytes.len())][..]].concat())
            }
            (Value::Enum(number), _) => Some(number.to_string().into_bytes()),
            (Value::Set(bits), _) => Some(bits.to_string().into_bytes()),
            (Value::Float(number), _) => Some(f64::from(number).to_string().into_bytes()),
            _ => printed::text(&value, column).map(String::into_bytes),
        };
        let values =
            key_values(table, image)?.into_iter().zip(&self.columns).map(print).collect::<Option<_>>()?;
        Some(KeyCursor { order: self.description.clone(), values })
    }

    fn of_values(&self, values: &[Value<'_>]) -> Option<SortKey> {
        let parts = values.iter().zip(&self.columns).map(|(value, (_, form))| part(*value, *form));
        parts.collect::<Option<_>>().map(SortKey)
    }
}

fn key_values<'a>(table: &'a TableVersion, image: &'a [u8]) -> Option<Vec<Value<'a>>> {
    let needed = usize::from(*table.primary_key.iter().max()?) + 1;
    let values: Vec<Value<'a>> =
        Values::new(&table.columns, image).take(needed).collect::<Result<_, _>>().ok()?;
    table.primary_key.iter().map(|at| values.get(usize::from(*at)).copied()).collect()
}

fn part(value: Value<'_>, form: BytesForm) -> Option<KeyPart> {
    // Each field of a date or time is below 2^20.
    let fields = |fields: &[u32]| fields.iter().fold(0_i128, |sum, field| sum << 20 | i128::from(*field));
    let plain = |bytes: &[u8], padding: &[u8]| {
        Some(KeyPart::Bytes(vec![Padded { bytes: bytes.to_vec(), padding: padding.to_vec() }]))
    };
    let float = |number: f64| i128::from(number.abs().to_bits()) * if number < 0.0 { -1 } else { 1 };
    Some(KeyPart::Number(match value {
        Value::Null => return None,
        Value::Int(number) => number.into(),
        Value::UInt(number) | Value::Set(number) => number.into(),
        Value::Year(number) | Value::Enum(number) => number.into(),
        Value::Float(number) => float(number.into()),
        Value::Double(number) => float(number),
        Value::Date { year, month, day } => fields(&[year.into(), month.into(), day.into()]),
        Value::Time { negative, hours, minutes, seconds, micros, .. } => {
            fields(&[hours.into(), minutes.into(), seconds.into(), micros]) * if negative { -1 } else { 1 }
        }
        Value::DateTime { year, month, day, hour, minute, second, micros, .. } => {
            let date = u32::from(month) << 8 | u32::from(day);
            fields(&[year.into(), date, hour.into(), minute.into(), second.into(), micros])
        }
        Value::Timestamp { seconds, micros, .. } => fields(&[seconds, micros]),
        Value::Decimal { packed: bytes, .. } | Value::Bit(bytes) => return plain(bytes, &[]),
        Value::Bytes(bytes) => {
            return match form {
                BytesForm::Text(collation) => sort_key(collation, bytes).map(KeyPart::Bytes),
                BytesForm::Binary(0) => plain(bytes, &[]),
                BytesForm::Binary(_) | BytesForm::Address("inet4" | "inet6") => plain(bytes, &[0]),
                // The order of MariaDB's UUID depends on the version of the server that created the table.
                _ => None,
            };
        }
    }))
}

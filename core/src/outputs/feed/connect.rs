//! Converts the lines of a feed to the format of Kafka Connect's JSON converter.
//!
//! Each message carries its schema, which uses Debezium's type names, and each value is converted to a form
//! that its type allows.

use std::ops::Range;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hashbrown::HashMap;
use serde::de::IgnoredAny;
use serde_json::{Value as Json, json};

use super::envelope::is_shown;
use super::value;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::column_text;
use crate::capture::binlog::image::{self, real_type};
use crate::common::catalog::{Column, TableVersion};

/// No TIMESTAMP has this value, as the first one is a second later.
const EPOCH: &[u8] = b"\"1970-01-01T00:00:00Z\"";

/// The schemas of one table's keys and values, and the columns whose values need another form.
pub(super) struct ConnectTable {
    key_schema: String,
    value_schema: String,
    /// The conversions, keyed by the column's name as JSON.
    conversions: HashMap<Vec<u8>, Conversion>,
}

/// How a value of a line is changed for Connect.
#[derive(Clone, Copy)]
enum Conversion {
    /// The digits lose their quotes. The converter reads such a number exactly.
    Decimal,
    /// A date that no calendar has becomes null. In a NOT NULL column it stays text, which keeps keys distinct and
    /// which the converter reads as 1970-01-01.
    NullableDate,
    /// The zero TIMESTAMP becomes null, or else [`EPOCH`].
    Timestamp { is_nullable: bool },
    /// Text that a line has as bytes becomes a string. In a key that is the bytes in base64, so that keys stay distinct.
    Text { collation: u16, is_key: bool },
}

impl ConnectTable {
    /// `topic` names the schemas. Keys have a string for each of `more_in_key` after their columns.
    pub fn new(topic: &str, table: &TableVersion, more_in_key: &[&str]) -> ConnectTable {
        let columns = || (0..).zip(&table.columns).filter(|(_, column)| is_shown(column));
        let key = table.primary_key.iter().map(|at| of_column(&table.columns[usize::from(*at)]));
        let key = key.chain(more_in_key.iter().map(|name| field(name, "string"))).collect();
        let row = |side| {
            let fields = columns().map(|(_, column)| of_column(column)).collect();
            of_struct(Some(side), &format!("{topic}.Value"), fields)
        };
        let conversions = columns().filter_map(|(at, column)| {
            let conversion = Conversion::of(column, table.primary_key.contains(&at))?;
            Some((json!(column.name).to_string().into_bytes(), conversion))
        });
        ConnectTable {
            key_schema: of_struct(None, &format!("{topic}.Key"), key).to_string(),
            value_schema: envelope(&format!("{topic}.Envelope"), vec![row("before"), row("after")]),
            conversions: conversions.collect(),
        }
    }

    pub fn key(&self, key: &[u8]) -> Bytes {
        self.message(&self.key_schema, key, std::iter::once(0..key.len()))
    }

    /// Converts the line of a row, whose first members are `key`, `before` and `after`.
    pub fn value(&self, line: &[u8]) -> Bytes {
        self.message(&self.value_schema, line, members(line, 0).take(3).map(|(_, row)| row))
    }

    fn message(&self, schema: &str, payload: &[u8], rows: impl Iterator<Item = Range<usize>>) -> Bytes {
        let (mut converted, mut copied) = (Vec::with_capacity(payload.len()), 0);
        for (name, value) in rows.flat_map(|row| members(payload, row.start)) {
            if let Some(conversion) = self.conversions.get(&payload[name]) {
                converted.extend_from_slice(&payload[copied..value.start]);
                copied = value.end;
                conversion.write(&mut converted, &payload[value]);
            }
        }
        converted.extend_from_slice(&payload[copied..]);
        with_schema(schema, &converted)
    }
}

impl Conversion {
    fn of(column: &Column, is_key: bool) -> Option<Conversion> {
        match (real_type(column.type_code, column.meta), BytesForm::of(column)) {
            (image::NEWDECIMAL, _) => Some(Conversion::Decimal),
            (image::DATE | image::NEWDATE | image::DATETIME | image::DATETIME2, _) => {
                column.nullable.then_some(Conversion::NullableDate)
            }
            (image::TIMESTAMP | image::TIMESTAMP2, _) => {
                Some(Conversion::Timestamp { is_nullable: column.nullable })
            }
            (_, BytesForm::Text(collation)) => Some(Conversion::Text { collation, is_key }),
            _ => None,
        }
    }

    fn write(self, out: &mut Vec<u8>, text: &[u8]) {
        match (self, text) {
            (Conversion::Decimal, [b'"', digits @ .., b'"']) => out.extend_from_slice(digits),
            (Conversion::NullableDate, [b'"', ..]) => out.extend_from_slice(b"null"),
            (Conversion::Timestamp { is_nullable }, [b'"', b'0', ..]) => {
                out.extend_from_slice(if is_nullable { b"null" } else { EPOCH });
            }
            (Conversion::Text { collation, is_key }, [b'{', ..]) => {
                let text: Json = serde_json::from_slice(text).unwrap_or_default();
                let base64 = text["base64"].as_str().unwrap_or_default();
                match STANDARD.decode(base64) {
                    Ok(bytes) if !is_key => value::json(out, &column_text::approximate(collation, &bytes)),
                    _ => value::json(out, base64),
                }
            }
            _ => out.extend_from_slice(text),
        }
    }
}

/// Returns the ranges of the names and values of the object at `start`, in JSON without whitespace. Null has
/// no members. The values are not parsed, because that would round numbers.
fn members(text: &[u8], start: usize) -> impl Iterator<Item = (Range<usize>, Range<usize>)> {
    let value_at = move |start: usize| {
        let mut values = serde_json::Deserializer::from_slice(text.get(start..)?).into_iter::<IgnoredAny>();
        values.next()?.ok().map(|_| start..start + values.byte_offset())
    };
    let mut at = start;
    std::iter::from_fn(move || {
        text.get(at).filter(|byte| matches!(byte, b'{' | b','))?;
        let name = value_at(at + 1)?;
        let value = value_at(name.end + 1)?;
        at = value.end;
        Some((name, value))
    })
}

/// Converts the line of a `TRUNCATE` or another statement. Debezium's JDBC sink distinguishes the two by the
/// names of the schemas.
pub(super) fn statement(line: &[u8]) -> Bytes {
    static TRUNCATE: LazyLock<String> = LazyLock::new(|| {
        let no_row = |side| of_struct(Some(side), "weft.Truncate.Value", Vec::new());
        envelope("weft.Truncate.Envelope", vec![no_row("before"), no_row("after")])
    });
    static OTHER: LazyLock<String> = LazyLock::new(|| {
        let list = |name| {
            let mut list = field(name, "array");
            list["items"] = json!({ "type": "string", "optional": false });
            list
        };
        let fields = vec![
            field("ddl", "string"),
            field("destructive", "boolean"),
            field("databaseName", "string"),
            list("tables"),
            list("reload"),
            field("unverified", "string"),
            source(),
            field("ts_ms", "int64"),
            field("id", "string"),
        ];
        of_struct(None, "weft.SchemaChangeValue", fields).to_string()
    });
    with_schema(if line.starts_with(b"{\"ddl\"") { &OTHER } else { &TRUNCATE }, line)
}

/// Converts the `END` line of a transaction.
pub(super) fn end(line: &[u8]) -> Bytes {
    static END: LazyLock<String> = LazyLock::new(|| {
        let fields = [
            ("status", "string"),
            ("id", "string"),
            ("event_count", "int64"),
            ("position", "string"),
            ("copying", "boolean"),
        ];
        of_struct(None, "weft.TransactionMetadataValue", fields.map(|(name, kind)| field(name, kind)).into())
            .to_string()
    });
    with_schema(&END, line)
}

fn with_schema(schema: &str, payload: &[u8]) -> Bytes {
    [&b"{\"schema\":"[..], schema.as_bytes(), b",\"payload\":", payload, b"}"].concat().into()
}

fn decimal(parameters: Json) -> Json {
    let mut schema =
        json!({ "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "version": 1 });
    schema["parameters"] = parameters;
    schema
}

pub(super) fn of_column(column: &Column) -> Json {
    let plain = |kind: &str| json!({ "type": kind });
    let named =
        |kind: &str, name: &str| json!({ "type": kind, "name": format!("io.debezium.{name}"), "version": 1 });
    let mut field = match (real_type(column.type_code, column.meta), column.unsigned) {
        (image::TINY, _) | (image::SHORT, false) => plain("int16"),
        (image::SHORT | image::INT24, _) | (image::LONG, false) => plain("int32"),
        // As int64 the converter would make the upper half negative.
        (image::LONGLONG, true) => decimal(json!({ "scale": "0" })),
        (image::LONG | image::LONGLONG, _) => plain("int64"),
        (image::FLOAT, _) => plain("float"),
        (image::DOUBLE, _) => plain("double"),
        (image::NEWDECIMAL, _) => {
            let [precision, scale] = column.meta.to_le_bytes().map(|number| number.to_string());
            decimal(json!({ "scale": scale, "connect.decimal.precision": precision }))
        }
        (image::ENUM | image::SET, _) => plain("string"),
        (image::YEAR, _) => named("int32", "time.Year"),
        (image::DATE | image::NEWDATE, _) => named("int32", "time.Date"),
        (image::TIME | image::TIME2, _) => named("int64", "time.MicroTime"),
        (image::DATETIME2, _) if column.meta > 3 => named("int64", "time.MicroTimestamp"),
        (image::DATETIME | image::DATETIME2, _) => named("int64", "time.Timestamp"),
        (image::TIMESTAMP | image::TIMESTAMP2, _) => named("string", "time.ZonedTimestamp"),
        (image::BIT, _) if column.meta == 1 => plain("boolean"),
        (image::BIT, _) => {
            let (mut schema, [bits, bytes]) = (named("bytes", "data.Bits"), column.meta.to_le_bytes());
            schema["parameters"] = json!({ "length": (u16::from(bytes) * 8 + u16::from(bits)).to_string() });
            schema
        }
        _ => match BytesForm::of(column) {
            BytesForm::Binary(_) => plain("bytes"),
            BytesForm::Document => named("string", "data.Json"),
            BytesForm::Vector => {
                let mut vector = named("array", "data.FloatVector");
                vector["items"] = json!({ "type": "float", "optional": false });
                vector
            }
            BytesForm::Geometry => {
                let mut geometry = named("struct", "data.geometry.Geometry");
                geometry["fields"] = json!([field("wkb", "bytes"), field("srid", "int32")]);
                geometry
            }
            BytesForm::Point => {
                let mut point = named("struct", "data.geometry.Point");
                point["fields"] = json!([
                    field("x", "double"),
                    field("y", "double"),
                    field("wkb", "bytes"),
                    field("srid", "int32")
                ]);
                point
            }
            BytesForm::Text(_) | BytesForm::Address(_) => plain("string"),
        },
    };
    (field["field"], field["optional"]) = (json!(column.name), json!(column.nullable || column.generated));
    field
}

fn field(name: &str, kind: &str) -> Json {
    json!({ "field": name, "type": kind, "optional": true })
}

fn of_struct(field: Option<&str>, name: &str, fields: Vec<Json>) -> Json {
    let mut schema = json!({ "type": "struct", "name": name, "optional": field.is_some(), "fields": fields });
    field.into_iter().for_each(|field| schema["field"] = json!(field));
    schema
}

fn source() -> Json {
    let texts = ["connector", "name", "instance", "origin", "db", "table", "snapshot", "gtid", "scn"];
    let fields = texts.map(|name| field(name, "string")).into_iter();
    let fields = fields.chain(["server_id", "ts_ms"].map(|name| field(name, "int64"))).collect();
    of_struct(Some("source"), "weft.Source", fields)
}

/// The schema of a line with an `op`, given the fields for its `before` and `after`.
fn envelope(name: &str, mut fields: Vec<Json>) -> String {
    let block =
        vec![field("id", "string"), field("total_order", "int64"), field("data_collection_order", "int64")];
    fields.extend([
        source(),
        field("op", "string"),
        field("ts_ms", "int64"),
        of_struct(Some("transaction"), "event.block", block),
        field("unlogged_cascade", "boolean"),
        field("id", "string"),
    ]);
    of_struct(None, name, fields).to_string()
}

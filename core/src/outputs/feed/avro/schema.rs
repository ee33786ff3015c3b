//! The Avro schemas of a table's keys and values. They are Kafka Connect's schemas, converted as Confluent's `AvroConverter`
//! does it.
//!
//! Every field may be null and has the default null. A registry therefore accepts a version that adds or drops a column.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use xxhash_rust::xxh3::xxh3_128;

use crate::capture::binlog::bytes_form::BytesForm;
use crate::common::catalog::system::is_shown;
use crate::common::catalog::{Column, TableVersion};
use crate::outputs::feed::connect;

/// The digits of the largest BIGINT UNSIGNED.
const UNSIGNED_DIGITS: u32 = 20;

/// A schema, and the subject under which it is registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubjectSchema {
    pub subject: String,
    /// The schema as JSON.
    pub text: String,
    /// A hash of both, so that the schema's id can be looked up quickly for each message.
    pub digest: u128,
}

/// The schemas of the messages of one version of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AvroSchemas {
    /// It is `None` if the table has no primary key.
    pub key: Option<SubjectSchema>,
    pub value: SubjectSchema,
}

impl AvroSchemas {
    /// If other tables share the topic, keys have a string for each of `more_in_key` after their columns, and each table has
    /// its own subjects.
    pub(in crate::outputs::feed) fn new(
        topic: &str,
        table: &TableVersion,
        more_in_key: &[&str],
    ) -> AvroSchemas {
        let is_shared = !more_in_key.is_empty();
        let of_table =
            [table.name.schema.as_str(), table.name.table.as_str()].into_iter().filter(|_| is_shared);
        let namespace = topic.split('.').chain(of_table).map(legal_name).collect::<Vec<_>>().join(".");
        let registered = |name: &str, role: &str, fields: Vec<Json>| {
            let subject =
                if is_shared { format!("{topic}-{namespace}.{name}") } else { format!("{topic}-{role}") };
            let text = record(&format!("{namespace}.{name}"), fields).to_string();
            SubjectSchema { digest: xxh3_128(format!("{subject} {text}").as_bytes()), subject, text }
        };
        let key = table.primary_key.iter().map(|at| &table.columns[usize::from(*at)]);
        let row_name = format!("{namespace}.Value");
        let row = record(&row_name, fields_of(table.columns.iter(), &[]));
        AvroSchemas {
            key: (!table.primary_key.is_empty())
                .then(|| registered("Key", "key", fields_of(key, more_in_key))),
            value: registered("Envelope", "value", envelope(row, json!(row_name))),
        }
    }
}

/// The encoder writes the fields in this order.
fn envelope(before: Json, after: Json) -> Vec<Json> {
    let of_type =
        |kind: &str, names: &[&str]| names.iter().map(|name| field(name, json!(kind))).collect::<Vec<_>>();
    let source = [
        of_type("string", &["connector", "name", "instance", "db", "table", "origin", "snapshot", "gtid"]),
        of_type("long", &["server_id", "ts_ms"]),
        of_type("string", &["scn"]),
    ];
    let block = [of_type("string", &["id"]), of_type("long", &["total_order", "data_collection_order"])];
    vec![
        field("before", before),
        field("after", after),
        field("source", record("weft.Source", source.concat())),
        field("op", json!("string")),
        field("ts_ms", json!("long")),
        field("transaction", record("event.block", block.concat())),
        field("unlogged_cascade", json!("boolean")),
        field("id", json!("string")),
    ]
}

fn record(full_name: &str, fields: Vec<Json>) -> Json {
    let (namespace, name) = full_name.rsplit_once('.').unwrap_or(("", full_name));
    json!({ "type": "record", "name": name, "namespace": namespace, "connect.name": full_name, "fields": fields })
}

fn field(name: &str, kind: Json) -> Json {
    json!({ "name": name, "type": [Json::from("null"), kind], "default": null })
}

/// The fields of the columns that readers see, followed by a string for each of `more`.
fn fields_of<'a>(columns: impl Iterator<Item = &'a Column>, more: &[&str]) -> Vec<Json> {
    let (mut names, mut has_geometry) = (BTreeSet::new(), false);
    let columns = columns.filter(|column| is_shown(column));
    let columns = columns.map(|column| (column.name.as_str(), type_of(column, &mut has_geometry)));
    let all = columns.chain(more.iter().map(|name| (*name, json!("string"))));
    all.map(|(name, kind)| {
        let mut name = legal_name(name);
        while !names.insert(name.clone()) {
            name.push('_');
        }
        field(&name, kind)
    })
    .collect()
}

/// A record may be defined only once in a schema, and `has_geometry` says whether that for geometries has been.
fn type_of(column: &Column, has_geometry: &mut bool) -> Json {
    const GEOMETRY: &str = "io.debezium.data.geometry.Geometry";
    // The binlog does not always tell a POINT from another geometry, and a column must keep its type.
    if matches!(BytesForm::of(column), BytesForm::Geometry | BytesForm::Point) {
        return match std::mem::replace(has_geometry, true) {
            true => json!(GEOMETRY),
            false => record(GEOMETRY, vec![field("wkb", json!("bytes")), field("srid", json!("int"))]),
        };
    }
    let connect = connect::of_column(column);
    let mut avro = match connect["type"].as_str() {
        Some("int16") => json!({ "type": "int", "connect.type": "int16" }),
        Some("int32") => json!({ "type": "int" }),
        Some("int64") => json!({ "type": "long" }),
        Some("array") => json!({ "type": "array", "items": "float" }),
        other => json!({ "type": other }),
    };
    for property in ["name", "version", "parameters"] {
        if let Some(value) = connect.get(property) {
            avro[format!("connect.{property}")] = value.clone();
        }
    }
    let parameter =
        |name: &str| connect["parameters"][name].as_str().and_then(|text| text.parse::<u32>().ok());
    if let Some(scale) = parameter("scale") {
        let precision = parameter("connect.decimal.precision").unwrap_or(UNSIGNED_DIGITS);
        (avro["logicalType"], avro["scale"], avro["precision"]) =
            (json!("decimal"), json!(scale), json!(precision));
    }
    if avro.as_object().is_some_and(|properties| properties.len() == 1) { avro["type"].take() } else { avro }
}

/// Avro allows ASCII letters, digits and `_`, but no digit first. Any other character becomes `_u` and its code point.
fn legal_name(name: &str) -> String {
    let mut legal = String::from(if name.starts_with(|c: char| !c.is_ascii_digit()) { "" } else { "_" });
    for c in name.chars() {
        match c {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => legal.push(c),
            _ => legal += &format!("_u{:04x}", u32::from(c)),
        }
    }
    legal
}

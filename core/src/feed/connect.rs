//! The schema that Kafka Connect's JSON converter wants beside a message, by Debezium's names for its types.

use serde_json::{Value as Json, json};

use crate::binlog::bytes_form::BytesForm;
use crate::binlog::image::{self, real_type};
use crate::catalog::Column;

fn of_column(column: &Column) -> Json {
    let plain = |kind: &str| json!({ "type": kind });
    let named =
        |kind: &str, name: &str| json!({ "type": kind, "name": format!("io.debezium.{name}"), "version": 1 });
    let mut field = match (real_type(column.type_code, column.meta), column.unsigned) {
        (image::TINY, _) | (image::SHORT, false) => plain("int16"),
        (image::SHORT | image::INT24, _) | (image::LONG, false) => plain("int32"),
        // As int64 the converter would make the upper half negative.
        (image::LONGLONG, true) => {
            let name = "org.apache.kafka.connect.data.Decimal";
            json!({ "type": "bytes", "name": name, "version": 1, "parameters": { "scale": "0" } })
        }
        (image::LONG | image::LONGLONG, _) => plain("int64"),
        (image::FLOAT, _) => plain("float"),
        (image::DOUBLE, _) => plain("double"),
        (image::NEWDECIMAL | image::ENUM | image::SET, _) => plain("string"),
        (image::YEAR, _) => named("int32", "time.Year"),
        (image::DATE | image::NEWDATE, _) => named("int32", "time.Date"),
        (image::TIME | image::TIME2, _) => named("int64", "time.MicroTime"),
        (image::DATETIME2, _) if column.meta > 3 => named("int64", "time.MicroTimestamp"),
        (image::DATETIME | image::DATETIME2, _) => named("int64", "time.Timestamp"),
        (image::TIMESTAMP | image::TIMESTAMP2, _) => named("string", "time.ZonedTimestamp"),
        (image::BIT, _) if column.meta == 1 => plain("boolean"),
        (image::BIT, _) => named("bytes", "data.Bits"),
        _ => match BytesForm::of(column) {
            BytesForm::Binary(_) => plain("bytes"),
            BytesForm::Document => named("string", "data.Json"),
            BytesForm::Vector => json!({ "type": "array", "items": { "type": "float", "optional": false } }),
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

/// Of the key and of the line; `topic` names them.
pub(super) fn schemas(topic: &str, columns: &[&Column], key: &[&Column]) -> [String; 2] {
    let fields = |columns: &[&Column]| columns.iter().copied().map(of_column).collect();
    let row = |side| of_struct(Some(side), &format!("{topic}.Value"), fields(columns));
    let texts = ["connector", "name", "instance", "origin", "db", "table", "snapshot", "gtid", "scn"];
    let source = texts.map(|name| field(name, "string")).into_iter();
    let source = source.chain(["server_id", "ts_ms"].map(|name| field(name, "int64"))).collect();
    let block =
        vec![field("id", "string"), field("total_order", "int64"), field("data_collection_order", "int64")];
    let envelope = vec![
        row("before"),
        row("after"),
        of_struct(Some("source"), "weft.Source", source),
        field("op", "string"),
        field("ts_ms", "int64"),
        of_struct(Some("transaction"), "event.block", block),
    ];
    [("Key", fields(key)), ("Envelope", envelope)]
        .map(|(name, fields)| of_struct(None, &format!("{topic}.{name}"), fields).to_string())
}

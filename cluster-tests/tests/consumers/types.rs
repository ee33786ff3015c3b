//! Tests that the formats of Canal and Maxwell have every type in the form that the manual gives, by asking the server whether
//! the row has that value.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::types::TypeColumn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

use crate::site::{LENIENT, Site, feed};

on_both_flavours! {
    the_server_finds_every_value_by_its_form_in_canals_and_maxwells_messages
}

const GEOMETRIES: [&str; 4] = ["POINT", "LINESTRING", "POLYGON", "GEOMETRY"];

fn hex(bytes: impl IntoIterator<Item = u8>) -> String {
    bytes.into_iter().map(|byte| format!("{byte:02X}")).collect()
}

/// A condition that holds where the column `v` has the value that a message has as this JSON.
fn found_by(column: &TypeColumn, flavour: Flavour, is_canal: bool, json: &str) -> String {
    let value: Value = serde_json::from_str(json).expect(json);
    let kind = column.definition.split([' ', '(']).next().unwrap_or_default();
    let is_binary =
        kind.ends_with("BINARY") || kind.ends_with("BLOB") || column.definition.ends_with("SET binary");
    let is_geometry = GEOMETRIES.iter().any(|name| kind.contains(name));
    let is_text = |text: &str| format!("HEX(CONVERT(CONCAT(v) USING utf8mb4)) = '{}'", hex(text.bytes()));
    // Canal has numbers in quotes, and Maxwell without.
    let number = if is_canal { value.as_str() } else { Some(json).filter(|_| value.is_number()) };
    let float = |text: &str| text.parse::<f32>().expect(text);
    match (kind, &value, number) {
        ("JSON", ..) if !flavour.is_mariadb() => {
            let document = if is_canal { value.as_str().unwrap_or("null") } else { json };
            format!(
                "COALESCE(v, CAST('null' AS JSON)) = CAST(CONVERT(x'{}' USING utf8mb4) AS JSON)",
                hex(document.bytes())
            )
        }
        (_, Value::Null, _) => "v IS NULL".to_owned(),
        ("FLOAT", _, Some(number)) => format!("v = {:e}", f64::from(float(number))),
        ("DOUBLE", _, Some(number)) => format!("v = {:e}", number.parse::<f64>().expect(number)),
        ("DECIMAL", _, Some(number)) => format!("v = {number}"),
        ("BIT" | "YEAR" | "BOOLEAN", _, Some(number)) => format!("CAST(v + 0 AS DECIMAL(21)) = {number}"),
        ("ENUM" | "SET", _, Some(number)) if is_canal => format!("CAST(v AS UNSIGNED) = {number}"),
        (_, _, Some(number)) if kind.ends_with("INT") && !is_geometry => format!("v + 0 = {number}"),
        (_, Value::String(bytes), _) if is_canal && (is_binary || is_geometry || kind == "VECTOR") => {
            format!("HEX(v) = '{}'", hex(bytes.chars().map(|c| u8::try_from(c).expect("ISO 8859-1"))))
        }
        (_, Value::String(_), _) if is_binary => format!("HEX(v) = HEX(FROM_BASE64({json}))"),
        (_, Value::String(text), _) if is_geometry => {
            let without_srid = |geometry: &str| format!("HEX(SUBSTRING(CAST({geometry} AS BINARY), 5))");
            format!("{} = {}", without_srid("v"), without_srid(&format!("ST_GeomFromText('{text}')")))
        }
        ("SET", Value::Array(labels), _) => {
            is_text(&Vec::from_iter(labels.iter().filter_map(Value::as_str)).join(","))
        }
        ("VECTOR", Value::Array(_), _) => {
            let floats = json.trim_matches(['[', ']']).split(',').map(float);
            format!("HEX(v) = '{}'", hex(floats.flat_map(f32::to_le_bytes)))
        }
        (_, Value::String(text), _) => is_text(text),
        _ => "FALSE".to_owned(),
    }
}

async fn the_server_finds_every_value_by_its_form_in_canals_and_maxwells_messages(flavour: Flavour) {
    let site = Site::start(flavour, "DO 1", &feed("orders", "", "")).await;
    let columns = site.write_every_type().await;
    let rows: usize = columns.iter().map(|(_, column)| column.values.len()).sum();
    let (mut conn, mut wrong) = (site.server.conn().await, Vec::new());
    conn.query_drop(LENIENT).await.expect("the session is set up");
    for (format, after_row) in [("canal", "}],\"old\":"), ("maxwell", "},\"weft_id\":")] {
        let text = site
            .read("orders", &format!("format={format}&after=oldest&limit={}", rows + columns.len()))
            .await;
        let lines = text.lines().filter_map(|line| Some((line, serde_json::from_str::<Value>(line).ok()?)));
        let lines = Vec::from_iter(lines.filter(|(_, message)| !message["data"].is_null()));
        assert_eq!(lines.len(), rows, "{format}");
        for (line, message) in lines {
            let row = message["data"].get(0).unwrap_or(&message["data"]);
            let table = message["table"].as_str().expect("text");
            let (_, column) = columns.iter().find(|(number, _)| table == format!("t{number}")).expect("ours");
            // The value is taken from the text, because a parser of JSON may round.
            let (_, data) = line.split_once(",\"data\":").expect("it has a row");
            let value = data.split_once(",\"v\":").and_then(|(_, rest)| rest.rsplit_once(after_row));
            let value = value.map_or("null", |(value, _)| value);
            let condition = found_by(column, flavour, format == "canal", value);
            let found = conn.query_first::<u8, _>(format!(
                "SELECT 1 FROM {table} WHERE id = {} AND {condition}",
                row["id"]
            ));
            let found = found.await;
            if !matches!(found, Ok(Some(_))) {
                wrong.push(format!(
                    "{format} {:.50}, row {}: {value:.80} {found:?}",
                    column.definition, row["id"]
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

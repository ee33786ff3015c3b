//! Tests that a feed encodes every column type as the manual says, and precisely enough that the server finds
//! the row again by that value.

use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Flavour;
use cluster_tests::types::{TypeColumn, columns, unknown_types};
use mysql_async::prelude::Queryable;
use serde_json::Value;

use super::site::{FEED, Site, ask_until_served};
use crate::types::run_all;

on_both_flavours! {
    every_value_is_found_again_by_its_line_as_a_change_and_as_an_existing_row
    every_character_is_what_the_server_takes_it_for_or_comes_as_bytes
}

fn hex(bytes: impl IntoIterator<Item = u8>) -> String {
    bytes.into_iter().map(|byte| format!("{byte:02X}")).collect()
}

/// A condition that holds where the column `v` has just the value that a line has as this text.
fn found_by(column: &TypeColumn, flavour: Flavour, text: &str) -> String {
    let value: Value = serde_json::from_str(text).expect(text);
    let mut parts = column.definition.split([' ', '(', ')']);
    let (kind, decimals) =
        (parts.next().unwrap_or_default(), parts.next().and_then(|n| n.parse::<u8>().ok()));
    let is_text = |text: &str| format!("HEX(CONVERT(CONCAT(v) USING utf8mb4)) = '{}'", hex(text.bytes()));
    let is_bytes = |of: &str, base64: &Value| format!("HEX({of}) = HEX(FROM_BASE64({base64}))");
    let is_binary =
        kind.ends_with("BINARY") || kind.ends_with("BLOB") || column.definition.ends_with("SET binary");
    let float = |text: &str| text.parse::<f32>().expect(text);
    match (kind, &value) {
        (_, Value::Null) => "v IS NULL".to_owned(),
        ("FLOAT", Value::Number(_)) => format!("v = {:e}", f64::from(float(text))),
        ("DOUBLE", Value::Number(_)) => format!("v = {:e}", text.parse::<f64>().expect(text)),
        ("DECIMAL", Value::String(digits)) => format!("v = {digits}"),
        ("BIT", Value::Bool(_)) => format!("v = {text}"),
        ("BIT", Value::String(_)) => is_bytes("REVERSE(CAST(v AS BINARY))", &value),
        ("DATE", Value::Number(_)) => format!("v = DATE'1970-01-01' + INTERVAL {text} DAY"),
        ("TIME", Value::Number(_)) => format!("v = SEC_TO_TIME({text} * 0.000001)"),
        ("DATETIME", Value::Number(_)) => {
            let unit = if decimals.unwrap_or(0) <= 3 { 1_000 } else { 1 };
            format!("v = TIMESTAMP'1970-01-01 00:00:00' + INTERVAL {text} * {unit} MICROSECOND")
        }
        ("TIMESTAMP", Value::String(time)) => is_text(&time.replace('T', " ").replace('Z', "")),
        ("JSON", Value::String(json)) if !flavour.is_mariadb() => {
            format!("v = CAST(CONVERT(x'{}' USING utf8mb4) AS JSON)", hex(json.bytes()))
        }
        ("VECTOR", Value::Array(_)) => {
            let floats = text.trim_matches(['[', ']']).split(',').map(float);
            format!("HEX(v) = '{}'", hex(floats.flat_map(f32::to_le_bytes)))
        }
        (_, Value::String(_)) if is_binary => is_bytes("v", &value),
        (_, Value::Number(_)) if kind.ends_with("INT") || ["BOOLEAN", "YEAR"].contains(&kind) => {
            format!("v + 0 = {text}")
        }
        (_, Value::Object(shape)) if shape.contains_key("wkb") => {
            let srid = shape["srid"].as_u64().unwrap_or(0);
            format!("ST_SRID(v) = {srid} AND {}", is_bytes("SUBSTRING(CAST(v AS BINARY), 5)", &shape["wkb"]))
        }
        (_, Value::Object(text)) => is_bytes("v", &text["base64"]),
        (_, Value::String(text)) => is_text(text),
        _ => "FALSE".to_owned(),
    }
}

async fn every_value_is_found_again_by_its_line_as_a_change_and_as_an_existing_row(flavour: Flavour) {
    let site = Site::start(flavour, "ALTER DATABASE shop CHARACTER SET utf8mb4", FEED).await;
    let unknown = unknown_types(&site.server).await;
    let is_known = |column: &TypeColumn| !unknown.iter().any(|kind| column.definition.starts_with(kind));
    let columns: Vec<_> = columns([flavour; 2]).filter(|(_, column)| is_known(column)).collect();
    let settings = "USE shop; SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";
    let statements = columns.iter().flat_map(|(number, column)| {
        let rows =
            Vec::from_iter(column.values.iter().zip(0..).map(|(value, id)| format!("({id}, 0, {value})")));
        [
            format!("CREATE TABLE t{number} (id INT PRIMARY KEY, n INT, v {})", column.definition),
            format!("INSERT INTO t{number} (id, n, v) VALUES {}", rows.join(",")),
        ]
    });
    run_all(&site.server, settings, statements).await;
    let rows: usize = columns.iter().map(|(_, column)| column.values.len()).sum();
    let (mut conn, mut wrong) = (site.server.conn().await, Vec::new());
    conn.query_drop(settings).await.expect("the session is set up");
    for query in [format!("oldest&limit={}", rows + columns.len()), format!("copy&limit={rows}")] {
        let (_, text) = ask_until_served(&site.nodes, 0, &format!("orders/changes?after={query}")).await;
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("{\"key\"")).collect();
        assert_eq!(lines.len(), rows, "{:?}", text.lines().last());
        for line in lines {
            let row: Value = serde_json::from_str(line).expect(line);
            let (table, id) = (row["source"]["table"].as_str().expect("text"), &row["key"]["id"]);
            let (_, column) = columns.iter().find(|(number, _)| table == format!("t{number}")).expect("ours");
            // As it stands there: a parser of JSON may round.
            let value = line.split_once(",\"v\":").and_then(|(_, rest)| rest.rsplit_once("},\"source\":"));
            let value = value.map_or("null", |(value, _)| value);
            let sql =
                format!("SELECT 1 FROM {table} WHERE id = {id} AND {}", found_by(column, flavour, value));
            let found = conn.query_first::<u8, _>(sql).await;
            if !matches!(found, Ok(Some(_))) {
                let written = column.values[id.as_u64().expect("a number") as usize];
                wrong.push(format!(
                    "{} {:.50} {written:.60}: {value:.80} {found:?}",
                    row["op"], column.definition
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

async fn every_character_is_what_the_server_takes_it_for_or_comes_as_bytes(flavour: Flavour) {
    let bytes = Vec::from_iter((0..=255).map(|byte| format!("({byte})"))).join(",");
    let create = format!("CREATE TABLE n (i INT PRIMARY KEY); INSERT INTO n VALUES {bytes}");
    let site = Site::start(flavour, &create, FEED).await;
    let sets = "SELECT character_set_name, maxlen FROM information_schema.character_sets WHERE character_set_name NOT \
                REGEXP '^(utf|ucs|binary)'";
    // Rows of the tables that have symbols.
    let leads = if is_quick_profile() { "IN (0x81, 0xa1, 0xa2)" } else { "> 127" };
    let mut records = 0;
    for (set, width) in site.server.query::<(String, u8)>(sets).await {
        let codes = format!(
            "SELECT CHAR(i) b FROM n UNION ALL SELECT CHAR(a.i, b.i) FROM n a, n b WHERE {width} > 1 AND a.i {leads} UNION \
             ALL SELECT CHAR(143, a.i, b.i) FROM n a, n b WHERE {width} = 3 AND a.i {leads}"
        );
        let value = format!("CONVERT(b USING {set})");
        let sql = format!(
            "USE shop; SET sql_mode = ''; CREATE TABLE t_{set} (b VARBINARY(3) PRIMARY KEY, v VARCHAR(1) CHARSET {set}, u \
             VARCHAR(1) CHARSET utf8mb4); INSERT INTO t_{set} SELECT b, {value}, {value} FROM ({codes}) codes WHERE \
             HEX({value}) = HEX(b) AND CHAR_LENGTH({value}) = 1"
        );
        site.server.execute(&sql).await;
        records += 1 + site.server.query::<u64>(&format!("SELECT COUNT(*) FROM shop.t_{set}")).await[0];
    }
    let lines = site.read(&format!("after=oldest&limit={records}")).await;
    let rows = || {
        lines.iter().map(|line| (&line["source"]["table"], &line["after"])).filter(|(_, row)| row.is_object())
    };
    // What the server has no character for says nothing.
    let is_right = |row: &Value| row["v"] == row["u"] || row["v"]["base64"] == row["b"] || row["u"] == "?";
    let wrong: Vec<_> = rows().filter(|(_, row)| !is_right(row)).take(20).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
    let as_bytes = rows().filter(|(_, row)| row["v"].is_object() && row["u"] != "?").count();
    assert!(as_bytes * 5 < rows().count(), "{as_bytes} come as bytes");
}

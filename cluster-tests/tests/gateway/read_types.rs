//! Every column type has the same text in a snapshot and in a change, and a condition on that text selects the same rows at the
//! server as in the window.

use std::collections::BTreeMap;

use cluster_tests::gateway::{GatewayPlan, GatewayWorld};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::types::{TypeColumn, columns, unknown_types};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

on_both_flavours! {
    every_type_has_the_same_text_in_snapshots_changes_and_conditions
    values_have_the_documented_types_and_texts
    snapshots_continue_after_composite_keys_and_large_rows
}

const SETTINGS: &str =
    "USE shop; SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";

/// What a client has received for one shape.
#[derive(Debug, Default)]
struct Received {
    /// The value and the hash of each row, by its key.
    rows: BTreeMap<String, (Value, Value)>,
    offset: String,
    schema: Value,
    pages: usize,
}

/// Reads until the shape is up to date. The error is the status and the body of a refusal.
async fn read(world: &GatewayWorld, shape: &[(&str, &str)], offset: &str) -> Result<Received, (u16, String)> {
    let mut received = Received { offset: offset.to_owned(), ..Received::default() };
    loop {
        let request = world.deployment.client.get(format!("{}/shape", world.app_url(0))).query(shape);
        let request = request.query(&[("offset", received.offset.as_str()), ("fresh", "true")]);
        let response = request.timeout(PATIENCE).send().await.expect("the gateway responds");
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let body = response.text().await.expect("the body arrives");
        if status != 200 {
            return Err((status, body));
        }
        let header = |name: &str| headers[name].to_str().expect("it is ASCII");
        received.schema = serde_json::from_str(header("electric-schema")).expect("it is JSON");
        (received.offset, received.pages) = (header("electric-offset").to_owned(), received.pages + 1);
        for message in serde_json::from_str::<Vec<Value>>(&body).expect("it is JSON") {
            let row = (message["value"].clone(), message["headers"]["hash"].clone());
            received.rows.extend(message["key"].as_str().map(|key| (key.to_owned(), row)));
        }
        if headers.contains_key("electric-up-to-date") {
            return Ok(received);
        }
    }
}

fn public(table: &str, columns: &[&str], index: &[&str]) -> String {
    format!(
        "[apps.shop.tables.\"shop.{table}\"]\ncolumns = {columns:?}\nread = \"public\"\nindex = {index:?}\n"
    )
}

async fn every_type_has_the_same_text_in_snapshots_changes_and_conditions(flavour: Flavour) {
    let plan = GatewayPlan::new("CREATE DATABASE shop CHARACTER SET utf8mb4", "");
    let mut world = GatewayPlan { flavour, ..plan }.prepare().await;
    let (unknown, mut conn) = (unknown_types(&world.servers[0]).await, world.servers[0].conn().await);
    let is_known = |column: &TypeColumn| !unknown.iter().any(|kind| column.definition.starts_with(kind));
    let tables: Vec<_> = columns([flavour; 2]).filter(|(_, column)| is_known(column)).collect();
    conn.query_drop(SETTINGS).await.expect("the session is set up");
    for (number, column) in &tables {
        let create = format!(
            "CREATE TABLE t{number} (id INT PRIMARY KEY, n INT, touched INT, v {})",
            column.definition
        );
        conn.query_drop(&create).await.expect(&create);
        world.edit_config(|text| text + &public(&format!("t{number}"), &["id", "touched", "v"], &["v"]));
    }
    world.start_nodes().await;
    let (mut wrong, mut conditions) = (Vec::new(), 0);
    for (number, column) in tables {
        match check_type(&world, &mut conn, &format!("t{number}"), column).await {
            Ok(count) => conditions += count,
            Err(why) => wrong.push(format!("{:.60}: {why:.400}", column.definition)),
        }
    }
    assert!(wrong.is_empty() && conditions > 200, "{conditions} conditions were compared: {wrong:#?}");
}

/// Returns how many conditions were compared.
async fn check_type(
    world: &GatewayWorld,
    conn: &mut mysql_async::Conn,
    table: &str,
    column: &TypeColumn,
) -> Result<usize, String> {
    let (whole, refused) = ([("table", table)], |refusal: (u16, String)| format!("{refusal:?}"));
    let empty = read(world, &whole, "-1").await.map_err(refused)?;
    let rows =
        Vec::from_iter(column.values.iter().zip(0..).map(|(value, id)| format!("({id}, 0, 0, {value})")));
    let insert = format!("INSERT INTO {table} (id, n, touched, v) VALUES {}", rows.join(","));
    conn.query_drop(insert).await.map_err(|error| error.to_string())?;
    let changes = read(world, &whole, &empty.offset).await.map_err(refused)?.rows;
    let snapshot = read(world, &whole, "-1").await.map_err(refused)?.rows;
    if changes.len() != rows.len() || changes != snapshot {
        let differing = changes.values().zip(snapshot.values()).find(|(change, row)| change != row);
        let shown = differing
            .map(|(change, row)| format!("{:.150} and {:.150}", change.0.to_string(), row.0.to_string()));
        return Err(format!("{} changes and {} rows: {shown:?}", changes.len(), snapshot.len()));
    }
    let mut shapes = Vec::new();
    for (key, (row, _)) in &snapshot {
        let Some(text) = row["v"].as_str().filter(|text| text.len() < 500) else { continue };
        for condition in ["v = $1", "v < $1"] {
            let shape = [("table", table), ("where", condition), ("params[1]", text)];
            match read(world, &shape, "-1").await {
                // As in SQL, a FLOAT seldom equals its text. A boolean's text stands for 1, and a code without a character
                // is sent in hexadecimal.
                Ok(found)
                    if condition == "v = $1" && !found.rows.contains_key(key) && is_exact(column, text) =>
                {
                    return Err(format!("{shape:?} does not find its own row"));
                }
                Ok(found) => shapes.push((shape, found)),
                Err((400, _)) => {}
                Err(refusal) => return Err(refused(refusal)),
            }
        }
    }
    let keep = if column.definition.contains("ON UPDATE") { ", v = v" } else { "" };
    conn.query_drop(format!("UPDATE {table} SET touched = 1{keep}"))
        .await
        .map_err(|error| error.to_string())?;
    for (shape, selected) in &shapes {
        let changed = read(world, shape, &selected.offset).await.map_err(refused)?.rows;
        if !changed.keys().eq(selected.rows.keys()) {
            return Err(format!(
                "{shape:?} selects {:?}, but gets changes of {:?}",
                selected.rows.keys(),
                changed.keys()
            ));
        }
    }
    Ok(shapes.len())
}

fn is_exact(column: &TypeColumn, text: &str) -> bool {
    let is_binary = ["BINARY", "BLOB", "binary"].iter().any(|word| column.definition.contains(word));
    !column.definition.starts_with("FLOAT") && text != "true" && (is_binary || !text.starts_with("0x"))
}

async fn values_have_the_documented_types_and_texts(flavour: Flavour) {
    let documented = [
        ("k", "TINYINT(1) PRIMARY KEY", "2", "int4", json!("2")),
        ("flag", "BOOL", "5", "bool", json!("true")),
        ("bit1", "BIT(1)", "0", "bool", json!("false")),
        ("year", "YEAR", "2026", "int4", json!("2026")),
        ("big", "BIGINT UNSIGNED", "18446744073709551615", "int8", json!("18446744073709551615")),
        ("ratio", "FLOAT", "0.1", "float8", json!("0.1")),
        ("price", "DECIMAL(6,2)", "-1.5", "text", json!("-1.50")),
        ("doc", "JSON", "'[1]'", "json", json!("[1]")),
        ("at", "TIMESTAMP(3) NULL", "'2026-01-31 09:30:00.5'", "text", json!("2026-01-31 09:30:00.500")),
        ("raw", "BINARY(3)", "x'0aff'", "text", json!("0x0AFF00")),
        ("名前", "VARCHAR(9) CHARACTER SET latin1", "'é\"'", "text", json!("é\"")),
        ("nothing", "INT", "NULL", "int4", Value::Null),
    ];
    let definitions =
        documented.each_ref().map(|(name, definition, ..)| format!("`{name}` {definition}")).join(",");
    let values = documented.each_ref().map(|(_, _, value, ..)| *value).join(",");
    let tables = format!(
        "CREATE DATABASE shop; {SETTINGS}; CREATE TABLE t ({definitions}); INSERT INTO t VALUES ({values})"
    );
    let config = public("t", &documented.each_ref().map(|(name, ..)| *name), &[]);
    let world = GatewayWorld::start(flavour, &tables, &config).await;
    let received = read(&world, &[("table", "t")], "-1").await.expect("the table is public");
    let (row, _) = &received.rows[r#""shop"."t"/"2""#];
    for (name, _, _, wire, text) in documented {
        assert_eq!((&received.schema[name]["type"], &row[name]), (&json!(wire), &text), "{name}");
    }
    assert_eq!(received.schema["k"]["pk_index"], 0);
}

async fn snapshots_continue_after_composite_keys_and_large_rows(flavour: Flavour) {
    let tables = "CREATE DATABASE shop CHARACTER SET utf8mb4; USE shop; CREATE TABLE number (n INT PRIMARY KEY); \
        INSERT INTO number WITH RECURSIVE up (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM up WHERE n < 39) SELECT n FROM up; \
        CREATE TABLE pair (hidden INT, raw BINARY(2), name VARCHAR(20), kind ENUM('z', 'a', 'm'), PRIMARY KEY (kind, name, raw)); \
        INSERT INTO pair SELECT 1, CHAR(a.n), CONCAT(IF(b.n % 2, 'É''', 'e'), b.n), c.n + 1 \
          FROM number a, number b, number c WHERE c.n < 3; \
        CREATE TABLE large (id INT PRIMARY KEY, body MEDIUMTEXT); INSERT INTO large SELECT n, REPEAT('x', 300000) FROM number";
    let config = public("pair", &["name", "raw", "kind"], &[]) + &public("large", &["id", "body"], &[]);
    let world = GatewayWorld::start(flavour, tables, &config).await;
    for (table, rows) in [("pair", 4_800), ("large", 40)] {
        let received = read(&world, &[("table", table)], "-1").await.expect("the table is public");
        assert_eq!((received.rows.len(), received.pages), (rows, 3), "{table}");
    }
}

#[tokio::test]
async fn clients_that_do_not_read_their_large_pages_lose_them() {
    let tables = "CREATE DATABASE shop; CREATE TABLE shop.large (id INT PRIMARY KEY, body LONGTEXT); \
                  INSERT INTO shop.large VALUES (1, REPEAT('x', 15000000))";
    let world = GatewayWorld::start(Flavour::MariaDb, tables, &public("large", &["id", "body"], &[])).await;
    let mut stalled = Vec::new();
    for _ in 0..6 {
        let mut socket = TcpStream::connect(("127.0.0.1", world.port(0))).await.expect("the gateway listens");
        let request = b"GET /v1/apps/shop/shape?table=large&offset=-1 HTTP/1.1\r\nhost: localhost\r\n\r\n";
        socket.write_all(request).await.expect("the request is small");
        stalled.push(socket);
    }
    let look = async || {
        let metrics = world.deployment.metrics(0).await?;
        let closed = metrics
            .lines()
            .find_map(|line| line.strip_prefix("weft_gateway_slow_clients_closed_total{app=\"shop\"} "));
        closed
            .and_then(|count| count.parse::<u32>().ok())
            .filter(|count| *count >= 2)
            .ok_or(format!("{closed:?}"))
    };
    wait_until(PATIENCE, "the pages beyond 64 MiB are dropped", look).await;
    drop(stalled);
    let received = read(&world, &[("table", "large")], "-1").await.expect("a client that reads is served");
    assert_eq!(
        received.rows.values().map(|(row, _)| row["body"].as_str().map(str::len)).collect::<Vec<_>>(),
        [Some(15_000_000)]
    );
}

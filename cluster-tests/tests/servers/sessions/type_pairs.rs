//! Tests every pair of column types. A value that arrives in a column of the other type must either wait, or
//! leave the sites equal once both have altered the table, in either order. The server's own `ALTER` gives
//! the expected result.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use weft_actors::ports::Session;
use weft_core::apply::applier::step::Outcome;
use weft_core::capture::ddl::column_history::ColumnHistory;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::stop::StopKind;
use weft_core::transport::delivery::Delivery;

use crate::sessions::support::{Pair, Way, apply_altered, execute};

on_both_flavours! {
    a_value_waits_or_ends_alike_whichever_site_alters_its_column_later
}

const TEXTS: &str = "''|'7'|'007'|'+7'|' 7'|'7.50'|'7.5'|'1e1'|'-0'|'2020'|'a'|'A'|'a '|'b,a'|'é'|'2020-01-02'|'2020-1-2'|\
                     '2020-01-02 03:04:05'|'2020-01-02T03:04:05'|'03:04:05'|'3:4'|'[1,2]'|'::1'|'0::1'|\
                     '123E4567-E89B-12D3-A456-426614174000'|'123e4567-e89b-12d3-a456-426614174000'";

/// With their values.
const TYPES: [(&str, &str); 44] = [
    ("INT", "NULL|0|1|-7|70|2020|200102|20200102"),
    ("BIGINT UNSIGNED", "1|20200102030405|18446744073709551615"),
    ("TINYINT", "0|1|-7|70"),
    ("SMALLINT UNSIGNED", "1|2020|65535"),
    ("MEDIUMINT", "-7|200102"),
    ("BIGINT", "-7|20200102030405|-9223372036854775808"),
    ("INT(5) ZEROFILL", "7"),
    ("DECIMAL(10,2)", "0|1|7.5|2020"),
    ("FLOAT", "1|0.1|7.5|1e20|16777216"),
    ("DOUBLE", "1|0.1|7.5|1e20"),
    ("FLOAT(9,2)", "1|0.1|1234567.5"),
    ("DOUBLE(9,2)", "1|0.1"),
    ("DECIMAL(5,1) ZEROFILL", "7"),
    ("TINYTEXT CHARSET utf16", "'7'|'a '"),
    ("TINYTEXT", "'a'"),
    ("BIT(16)", "0|1|55|2020"),
    ("YEAR", "0|2020"),
    ("DATE", "'2020-01-02'"),
    ("TIME", "'03:04:05'|'-100:00:00'"),
    ("TIME(3)", "'03:04:05'|'-100:00:00.5'"),
    ("DATETIME", "'2020-01-02'|'2020-01-02 03:04:05'"),
    ("DATETIME(3)", "'2020-01-02 03:04:05.678'"),
    ("TIMESTAMP NULL", "NULL|'2020-01-02'|'2020-01-02 08:00:00'"),
    ("TIMESTAMP(3) NULL", "'2020-01-02 03:04:05.678'"),
    ("TIMESTAMP NOT NULL DEFAULT '2020-01-02'", "'2020-01-02 03:04:05'"),
    ("CHAR(40)", "'7'|'007'|'a'"),
    ("VARCHAR(40)", TEXTS),
    ("VARCHAR(40) CHARSET latin1", "'a '|'é'|'Ã©'"),
    ("TEXT", "'007'|'a '|'[1,2]'|'😀'|RPAD('a', 300, ' ')"),
    ("BINARY(3)", "'a'|'007'"),
    ("VARBINARY(40)", "''|'a'|'a '|'007'|'7.5'|'2020'|'2020-01-02'|'2020-01-02 03:04:05.5'|'é'|X'FF'"),
    ("BLOB", "'a '|'007'|X'FF'"),
    ("ENUM('a','7','1','2020')", "'a'|'7'|'1'|'2020'"),
    ("SET('a','b','1')", "''|'a'|'a,b'|'1'"),
    ("SET('B','a')", "'B,a'"),
    ("JSON", r#"'7'|'7.5'|'"a"'|'[1,2]'"#),
    ("UUID", "'123e4567-e89b-12d3-a456-426614174000'"),
    ("INET4", "'1.2.3.4'"),
    ("INET6", "'::1'"),
    ("POINT", "POINT(1, 2)"),
    ("LINESTRING", "LINESTRING(POINT(1, 2), POINT(3, 4))"),
    ("GEOMETRY", "POINT(1, 2)|ST_GeomFromText('POINT(1 2)', 4326)|LINESTRING(POINT(1, 2), POINT(3, 4))"),
    ("VECTOR(1)", "X'30303037'"),
    ("VECTOR(2)", "X'0000803F00000040'"),
];

/// By the place of their values in the type's list.
type Rows = BTreeMap<usize, Option<Vec<u8>>>;

async fn take_rows(conn: &mut Conn) -> Rows {
    let rows: Vec<(usize, _)> = conn.query("SELECT id, c FROM t").await.expect("the table is there");
    execute(conn, "DELETE FROM t").await;
    rows.into_iter().collect()
}

fn create(kind: &str) -> String {
    format!("DROP TABLE IF EXISTS s.t; CREATE TABLE s.t (id INT PRIMARY KEY, c {kind}) CHARSET utf8mb4")
}

fn insert((id, value): (usize, &str)) -> String {
    format!("INSERT INTO t VALUES ({id}, {value})")
}

/// What becomes of the rows. One that the server refuses is left out, as it differs nowhere without a word; the others go one by
/// one then, so that it hides none of them.
async fn altered(conn: &mut Conn, kind: &str) -> Rows {
    execute(conn, "DROP TABLE IF EXISTS kept; CREATE TABLE kept LIKE t; INSERT INTO kept SELECT * FROM t")
        .await;
    let alter = format!("ALTER TABLE t MODIFY c {kind}");
    if conn.query_drop(&alter).await.is_ok() {
        return take_rows(conn).await;
    }
    let (mut rows, mut is_altered) = (Rows::new(), false);
    for id in take_rows(conn).await.keys() {
        let anew = if is_altered { "DROP TABLE t; CREATE TABLE t LIKE kept" } else { "DELETE FROM t" };
        execute(conn, &format!("{anew}; INSERT INTO t SELECT * FROM kept WHERE id = {id}")).await;
        is_altered = conn.query_drop(&alter).await.is_ok();
        if is_altered {
            rows.extend(take_rows(conn).await);
        }
    }
    rows
}

async fn write(session: &mut Box<dyn Session>, deliveries: &[Arc<Delivery>], wrong: &mut Vec<String>) {
    for delivery in deliveries {
        match apply_altered(session, delivery).await {
            // MariaDB's JSON has a check.
            Outcome::Ok | Outcome::BreaksCheck(..) => {}
            Outcome::Refused(stop) if stop.kind == StopKind::DoesNotFit => {}
            other => wrong.push(format!("it would not go on by itself: {other:?}")),
        }
    }
}

/// As the source tells it where its column has its type from an `ALTER`.
fn retyped(delivery: &Arc<Delivery>) -> Arc<Delivery> {
    let mut table = (*delivery.tables[0]).clone();
    let told = table.columns[1].column_type.as_deref().expect("the server was asked");
    let retyped_to = Some(SqlType::read(told).name.to_owned());
    ColumnHistory { retyped_to, ..ColumnHistory::default() }.tell(&mut table.columns[1]);
    Arc::new(Delivery { tables: vec![Arc::new(table)].into(), ..(**delivery).clone() })
}

async fn a_value_waits_or_ends_alike_whichever_site_alters_its_column_later(flavour: Flavour) {
    let zone = "SET GLOBAL time_zone = '+08:00'; SET time_zone = '+08:00'";
    let pair = Pair::start_on(flavour, zone).await;
    let mut session = pair.session(Way::Replay).await;
    let conn = &mut Conn::new(pair.target.opts()).await.expect("it runs");
    execute(conn, "USE s; SET sql_mode = 'STRICT_ALL_TABLES'").await;
    let mut unknown = Vec::new();
    for kind in ["UUID", "INET4", "INET6", "VECTOR(1)", "VECTOR(2)"] {
        if conn.query_drop(create(kind)).await.is_err() {
            unknown.push(kind);
        }
    }
    let types = TYPES.into_iter().filter(|(kind, _)| !unknown.contains(kind));
    let (mut wrong, mut compared) = (Vec::new(), 0);
    for (from, values) in types.clone() {
        let values: Vec<&str> = values.split('|').collect();
        let inserts: Vec<String> = values.iter().copied().enumerate().map(insert).collect();
        pair.source.execute(&create(from)).await;
        let mut deliveries = Vec::new();
        for insert in &inserts {
            deliveries.push(pair.capture(insert).await);
        }
        execute(conn, &format!("{}; {}", create(from), inserts.join("; "))).await;
        let written = take_rows(conn).await;
        for (to, _) in types.clone() {
            execute(conn, &create(to)).await;
            write(&mut session, &deliveries, &mut wrong).await;
            let arrived = take_rows(conn).await;
            assert!(from != to || arrived == written, "{from} arrives as {arrived:?}");
            write(&mut session, &deliveries.iter().map(retyped).collect::<Vec<_>>(), &mut wrong).await;
            let target_later = ("target", written.clone(), altered(conn, from).await);
            let again = arrived.keys().map(|id| inserts[*id].clone());
            execute(conn, &[create(from)].into_iter().chain(again).collect::<Vec<_>>().join("; ")).await;
            let source_later = ("source", altered(conn, to).await, arrived);
            for (later, source, mut target) in [target_later, source_later] {
                target.retain(|id, _| source.contains_key(id));
                compared += target.len();
                for (id, there) in target.iter().filter(|(id, there)| source[*id] != **there) {
                    let [here, there] =
                        [&source[id], there].map(|value| value.as_deref().unwrap_or(b"NULL").escape_ascii());
                    wrong.push(format!("{from} {} into {to}, {later} later: {here} is {there}", values[*id]));
                }
            }
        }
    }
    eprintln!("{compared} values compared");
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n"));
    assert!(compared > 1_000, "only {compared} values did not wait");
}

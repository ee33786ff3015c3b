//! Lets Apache Flink compute totals from each JSON format, while the table is written to during its copy.

use std::process::Command;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use rand::{Rng, SeedableRng};
use weft_actors::status::ChannelState;
use weft_sinks::testing::MockKafka;

use crate::site::{Site, consumers, feed, printed, source_of};

const FORMATS: [&str; 3] = ["debezium", "canal", "maxwell"];
const ROWS: u32 = 20_000;
const PARTITIONS: i32 = 8;
const COLUMNS: &str = "id INT, k INT, amount DECIMAL(12,2), note VARCHAR(20)";
const TOTALS: &str = "COUNT(*), SUM(id), SUM(k), SUM(amount), COUNT(note), SUM(CHAR_LENGTH(note))";

fn random_write(random: &mut impl Rng) -> String {
    let id = random.random_range(1..ROWS);
    match random.random_range(0..5) {
        0 => format!("UPDATE t SET k = k + 7 WHERE id BETWEEN {id} AND {id} + 3"),
        1 => format!(
            "UPDATE t SET amount = amount - 0.25, note = IF(note IS NULL, 'é\"', NULL) WHERE id = {id}"
        ),
        2 => format!("DELETE FROM t WHERE id = {id}"),
        3 => format!("UPDATE IGNORE t SET id = {} WHERE id = {id}", random.random_range(1..2 * ROWS)),
        _ => format!("REPLACE INTO t VALUES ({id}, 3, 9.99, 'new')"),
    }
}

#[tokio::test]
async fn flink_computes_the_tables_totals_from_each_format_although_it_was_written_to_during_the_copy() {
    let kafka = MockKafka::start();
    let config = FORMATS.map(|format| {
        kafka.create_topic(format, PARTITIONS);
        feed(
            format,
            "start = 'copy'",
            &format!("url = '{}'\ntopic = '{format}'\nformat = '{format}'", kafka.url()),
        )
    });
    let fill =
        format!("INSERT INTO t SELECT seq, seq % 100, seq / 100, NULLIF(seq % 3, 0) FROM seq_1_to_{ROWS}");
    let create = format!("CREATE TABLE t ({COLUMNS}, PRIMARY KEY (id)); {fill}");
    let mut site = Site::new(Flavour::MariaDb, &create, &config.concat()).await;
    let mut conn = site.server.conn().await;
    conn.query_drop("USE shop; SET NAMES utf8mb4").await.expect("the session is set up");
    site.nodes.start(0);
    let writing = async {
        let mut random = rand::rngs::StdRng::seed_from_u64(7);
        loop {
            conn.query_drop(random_write(&mut random)).await.expect("it is valid");
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    let copying = async {
        for format in FORMATS {
            site.wait_for(format, ChannelState::Running, u64::from(ROWS / 2)).await;
        }
    };
    tokio::select! {
        () = writing => {}
        () = copying => {}
    }
    conn.query_drop("INSERT INTO t VALUES (0, 0, 0, 'the end')").await.expect("it is new");

    let mut flink = Command::new("java");
    flink
        .arg("-cp")
        .arg(consumers().join("flink/pyflink/lib/*"))
        .arg(source_of("Totals.java"))
        .args([COLUMNS, TOTALS]);
    for format in FORMATS {
        let has_all = async || {
            let records = kafka.records(format);
            let has_end = records
                .iter()
                .any(|record| record.value.as_ref().is_some_and(|value| value.contains("the end")));
            // The other partitions are read again, because they may have been read before their last messages arrived.
            has_end
                .then_some(records.len())
                .filter(|count| *count == kafka.records(format).len())
                .ok_or(String::new())
        };
        wait_until(PATIENCE, "Kafka has the last row", has_all).await;
        let values = Vec::from_iter(kafka.records(format).into_iter().filter_map(|record| record.value));
        let file = site.nodes.directory.path().join(format);
        std::fs::write(&file, values.join("\n")).expect("writable");
        flink.arg(format!("{format}-json")).arg(file);
    }
    let is_copied = |value: &String| value.contains(r#""op":"r""#);
    let first_partition = kafka.records("debezium").into_iter().filter(|record| record.partition == 0);
    let values = Vec::from_iter(first_partition.filter_map(|record| record.value));
    let during_copy = &values[..values.iter().rposition(is_copied).expect("rows were copied")];
    assert!(!during_copy.iter().all(is_copied), "no change arrived during the copy, so nothing is shown");
    let totals = site.server.text(&format!("SELECT {TOTALS} FROM shop.t")).await.concat();
    assert_eq!(printed(&mut flink), [&*totals; 3]);
}

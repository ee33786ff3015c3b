//! Replays what Canal, Maxwell and Flink CDC send when they connect, before and after a promotion and while the database is down.
//! The statements were read from the programs' sources.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;

use super::dumps::{CANAL, MAXWELL};
use super::site::{BINLOG, Site, wait_replicated, with_standby};
use super::wire::{ENDS, RawClient, by_position};
use crate::switch::promote;

on_both_flavours! {
    canal_maxwell_and_flink_cdc_get_the_databases_answers_and_keep_their_position_after_a_promotion
}

/// Canal asks for several statements in a query, whatever the server offers.
const CANAL_CAPABILITIES: u32 = 0x0009_a605;
const CANAL_METADATA: &str = "show variables like 'binlog_format'; show variables like 'binlog_row_image'; \
    select @@version_comment; show variables like 'server_id'; show master status; show binary log status; show databases; \
    show full tables from `shop` where Table_type = 'BASE TABLE'; show create table `shop`.`t`";
const CANAL_TABLES: &str = "show create table `shop`.`t`;show create table `shop`.`u`;";
const MAXWELL_METADATA: &str = "SHOW VARIABLES LIKE 'binlog_row_image'; SHOW BINLOG STATUS; \
    SELECT SCHEMA_NAME, DEFAULT_CHARACTER_SET_NAME FROM INFORMATION_SCHEMA.SCHEMATA";
const FLINK_CDC: &str = "SELECT VERSION(); SHOW GLOBAL VARIABLES LIKE 'binlog_format'; \
    SHOW GLOBAL VARIABLES LIKE 'binlog_row_image'; SHOW GLOBAL VARIABLES LIKE 'binlog_row_value_options'; \
    SELECT TIME_TO_SEC(TIMEDIFF(NOW(), UTC_TIMESTAMP())); SHOW GRANTS FOR CURRENT_USER; \
    SHOW VARIABLES WHERE Variable_name IN ('character_set_server','collation_server'); SHOW DATABASES; \
    SHOW FULL TABLES IN `shop` where Table_Type = 'BASE TABLE'; SHOW CREATE TABLE `shop`.`t`; \
    SELECT MIN(`id`), MAX(`id`) FROM `shop`.`t`; SHOW MASTER STATUS; SHOW BINARY LOG STATUS; SELECT * FROM `shop`.`t`; \
    SHOW GLOBAL VARIABLES LIKE 'GTID_MODE'; SELECT @@global.gtid_purged; SHOW BINARY LOGS; \
    show global variables like 'binlog_checksum'; set @master_binlog_checksum= @@global.binlog_checksum; select @@server_id";

/// The handshakes. Canal's settings come last in its own, because they change the character set of the answers.
fn programs() -> [String; 3] {
    [format!("{CANAL_METADATA}; {CANAL}"), format!("{MAXWELL_METADATA}; {MAXWELL}"), FLINK_CDC.to_owned()]
}

/// Whether the answer names files or the server, which Weft renames after a promotion.
fn is_renamed(statement: &str) -> bool {
    ["server_id", " status", " logs", " events", "gtid_purged"]
        .iter()
        .any(|word| statement.to_lowercase().contains(word))
}

/// Runs each handshake at Weft and at the database, and then a dump at Weft from `from`, which must contain `value`.
fn replay(port: u16, server: &Server, is_promoted: bool, from: &(String, u64), value: &[u8]) {
    for program in programs() {
        let [mut ours, mut theirs] =
            [port, server.port()].map(|port| RawClient::connect_with(port, CANAL_CAPABILITIES));
        let tables = ours.query_all(CANAL_TABLES);
        assert_eq!((tables.as_ref().map(Vec::len), &tables), (Ok(2), &theirs.query_all(CANAL_TABLES)));
        for statement in program.split("; ") {
            let (answer, expected) = (ours.query(statement), theirs.query(statement));
            if is_promoted && is_renamed(statement) {
                assert_eq!(answer.err(), expected.err(), "{statement}");
            } else {
                assert_eq!(answer, expected, "{statement}");
            }
        }
        let events = ours.dump(&by_position(from, ENDS, 99)).expect("the position is valid");
        assert!(events.concat().windows(value.len()).any(|bytes| bytes == value), "{program}");
    }
}

async fn canal_maxwell_and_flink_cdc_get_the_databases_answers_and_keep_their_position_after_a_promotion(
    flavour: Flavour,
) {
    let (mut first, second) = with_standby(flavour).await;
    let mut site = Site::new(1, &[&first, &second], "heartbeat = 'off'", BINLOG);
    site.nodes.start_all().await;
    let (port, start) = (site.port(0), first.binlog_position().await);
    first
        .execute("CREATE TABLE shop.u (id INT PRIMARY KEY); INSERT INTO shop.t VALUES (1, 'at the first')")
        .await;
    wait_replicated(&first, &second).await;
    let stored = site.wait_archived(0, &first).await;
    replay(port, &first, false, &start, b"at the first");

    first.kill9();
    let mut waiting = RawClient::connect(port);
    let mut canal = RawClient::connect_with(port, CANAL_CAPABILITIES);
    assert_eq!(
        [&mut waiting, &mut canal].map(|client| client.query("select @@version_comment")),
        [Err(1105), Err(1105)]
    );
    for statement in CANAL.split("; ") {
        assert_eq!(canal.query(statement).err(), None, "{statement}");
    }
    assert!(canal.dump(&by_position(&start, ENDS, 99)).is_ok_and(|events| events.len() > 3));

    promote(&second).await;
    second.execute("INSERT INTO shop.t VALUES (2, 'at the second')").await;
    site.wait_archived(0, &second).await;
    let is_sent_away =
        async || Some(waiting.query("SELECT 1")).filter(|answer| *answer == Err(1053)).ok_or(String::new());
    wait_until(PATIENCE, "a session without a database is ended", is_sent_away)
        .await
        .expect_err("it is an error");
    replay(port, &second, true, &stored, b"at the second");
    // Maxwell stores its position under this id, and Canal searches by time if it changes.
    let mut client = RawClient::connect(port);
    assert_eq!(client.query("SELECT @@server_id as server_id"), Ok(vec!["11".to_owned()]));
    assert_eq!(client.query("show variables like 'server_id'"), Ok(vec!["server_id|11".to_owned()]));
}

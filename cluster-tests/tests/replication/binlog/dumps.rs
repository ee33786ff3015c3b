//! Sends the handshakes of many binlog clients to both Weft and the database, and requires the same replies
//! and events.

use cluster_tests::servers::{Flavour, Server};
use cluster_tests::{on_both_flavours, on_mariadb11};

use super::site::{Site, options, primary, write_kinds};
use super::wire::{ENDS, ErrorCode, RawClient, by_position, by_set};

on_both_flavours! {
    every_handshake_gets_the_answers_and_the_events_of_the_database
}

on_mariadb11! {
    every_handshake_gets_the_answers_and_the_events_of_the_database
}

const CHECKSUM: &str = "SET @master_binlog_checksum= @@global.binlog_checksum";
const MARIADB_REPLICA: &str = "SHOW VARIABLES LIKE 'SERVER_ID'; SET @master_heartbeat_period= 30000001024; \
    SET @master_binlog_checksum= @@global.binlog_checksum; SELECT @master_binlog_checksum; SET @mariadb_slave_capability=4; \
    SELECT @@GLOBAL.gtid_domain_id; SHOW VARIABLES LIKE 'rpl_semi_sync_master_enabled'";
const MYSQL_REPLICA: &str = "SELECT @@GLOBAL.SERVER_ID; SET @master_heartbeat_period = 30000001024, @source_heartbeat_period = \
    30000001024; SET @master_binlog_checksum = @@global.binlog_checksum, @source_binlog_checksum = @@global.binlog_checksum; \
    SELECT @source_binlog_checksum; SELECT @@GLOBAL.GTID_MODE; SELECT @@GLOBAL.SERVER_UUID; \
    SET @slave_uuid = '3e11fa47-71ca-11e1-9e33-c80aa9429562', @replica_uuid = '3e11fa47-71ca-11e1-9e33-c80aa9429562'";
const BINLOG_TOOL: &str = "SELECT VERSION(); SET @master_binlog_checksum = 'NONE', @source_binlog_checksum = 'NONE'; \
    SET @mariadb_slave_capability=4";
/// With mysql-binlog-connector-java, which Debezium has too.
pub const MAXWELL: &str = "SHOW VARIABLES LIKE 'server_id'; SHOW VARIABLES LIKE 'log_bin'; SHOW VARIABLES LIKE 'binlog_format'; \
    SHOW VARIABLES LIKE 'read_only'; SHOW VARIABLES LIKE 'gtid_mode'; SELECT @@server_id as server_id; \
    select @@lower_case_table_names; select @@character_set_server; SHOW MASTER STATUS; SHOW BINARY LOG STATUS; SHOW BINARY LOGS; \
    show global variables like 'gtid_purged'; SELECT @@global.gtid_purged; show global variables like 'binlog_checksum'; \
    set @master_binlog_checksum= @@global.binlog_checksum; select @@server_id; set @master_heartbeat_period=10000000000; \
    set net_write_timeout=600";
pub const CANAL: &str = "set wait_timeout=9999999; set net_write_timeout=7200; set net_read_timeout=7200; set names 'binary'; \
    set @master_binlog_checksum= @@global.binlog_checksum; set @slave_uuid=uuid(); SET @mariadb_slave_capability='4'; \
    SET @master_heartbeat_period=15000000000; select @@global.binlog_checksum; show binlog events limit 1";
const GO_MYSQL: &str = "SHOW GLOBAL VARIABLES LIKE 'BINLOG_CHECKSUM'; SET @master_binlog_checksum='NONE', \
    @source_binlog_checksum='NONE'; SET @mariadb_slave_capability=4; SET @slave_uuid = 'a', @replica_uuid = 'a'; SELECT nonsense";

type Exchange = (Vec<Result<Vec<String>, ErrorCode>>, Result<Vec<String>, ErrorCode>);

fn exchange(port: u16, statements: &str, dump: &[u8]) -> Exchange {
    let mut client = RawClient::connect(port);
    let answers = statements.split("; ").map(|statement| client.query(statement)).collect();
    assert_eq!(client.register(99), Ok(()));
    (answers, client.dump(dump).map(|events| events.iter().map(|event| comparable(event)).collect()))
}

/// What stands in for an event has a comment in other words.
fn comparable(event: &[u8]) -> String {
    let is_dummy = event[4] == 2 && event.get(33) == Some(&b'#');
    let shown = if is_dummy { &event[..34] } else { event };
    format!("type {} of {}: {}", event[4], event.len(), shown.escape_ascii())
}

/// Statements, and the command behind them.
async fn handshakes(server: &Server) -> Vec<(String, Vec<u8>)> {
    let files = server.binlog_files().await;
    let events = server.text(&format!("SHOW BINLOG EVENTS IN '{}'", files[1])).await;
    let begins = |row: &String| row.split('|').nth(1).expect("a position").parse::<u64>().expect("a number");
    let inside =
        begins(events.iter().filter(|row| row.contains("|Gtid|")).nth(2).expect("it has transactions"));
    let (first, middle, end) =
        ((files[0].clone(), 4), (files[1].clone(), inside), server.binlog_position().await);
    let replica = if server.flavour().is_mariadb() { MARIADB_REPLICA } else { MYSQL_REPLICA };
    let mut all = Vec::new();
    for place in [&first, &middle, &end, &(String::new(), 4)] {
        for (statements, flags) in
            [(replica, 2), (BINLOG_TOOL, 2), (MAXWELL, 0), (CANAL, 2), (GO_MYSQL, 0), ("SELECT 1", 0)]
        {
            all.push((statements.to_owned(), by_position(place, ENDS | flags, 99)));
        }
    }
    for refused in [
        ("binlog.000000".to_owned(), 4),
        ("other.000001".to_owned(), 4),
        (files[0].clone(), 1 << 20),
        (files[1].clone(), inside + 1),
    ] {
        all.push((replica.to_owned(), by_position(&refused, ENDS, 99)));
    }
    all.push((
        format!("{replica}; SHOW BINLOG EVENTS IN 'none.000001'"),
        by_position(&(format!("{}\0\0\0", files[2]), 4), 0, 0),
    ));
    match server.flavour().is_mariadb() {
        true => all.extend(of_mariadb(server, &first, &middle).await),
        false => all.extend(of_mysql(server).await),
    }
    all
}

async fn of_mariadb(
    server: &Server,
    first: &(String, u64),
    (file, position): &(String, u64),
) -> Vec<(String, Vec<u8>)> {
    let capabilities =
        (0..4).map(|capability| format!("{CHECKSUM}; SET @mariadb_slave_capability={capability}"));
    let marked = format!(
        "{MARIADB_REPLICA}; SET skip_replication=1; SELECT binlog_gtid_pos('{file}',{position}); SELECT binlog_gtid_pos('x',4)"
    );
    let mut all: Vec<_> =
        capabilities.chain([marked]).map(|statements| (statements, by_position(first, ENDS, 99))).collect();
    let at = async |file: &str, position| {
        server.text(&format!("SELECT BINLOG_GTID_POS('{file}', {position})")).await.concat()
    };
    let (head, middle, end) = (
        at(file, 4).await,
        at(file, *position).await,
        server.text("SELECT @@gtid_binlog_pos").await.concat(),
    );
    for (state, more) in [
        ("", ""),
        (&head, ""),
        (&middle, "; SET @slave_gtid_strict_mode=1"),
        (&format!("{middle},7-11-1,9-9-9"), ""),
        (&end, ""),
        (&middle, "; SET @slave_gtid_ignore_duplicates=1"),
    ] {
        let statements = format!("{MARIADB_REPLICA}; SET @slave_connect_state='{state}'{more}");
        all.push((statements, by_position(&(String::new(), 0), ENDS | 2, 99)));
    }
    all
}

async fn of_mysql(server: &Server) -> Vec<(String, Vec<u8>)> {
    let (uuid, end) = (
        server.text("SELECT @@server_uuid").await.concat(),
        server.text("SELECT @@gtid_executed").await.concat(),
    );
    let other = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5";
    let sets = [String::new(), format!("{uuid}:1-3"), format!("{uuid}:1-17:19,{other}"), end];
    let handshakes = sets.iter().flat_map(|set| {
        [(MYSQL_REPLICA, 2), (CANAL, 4), (GO_MYSQL, 0)]
            .map(|(said, flags)| (said.to_owned(), by_set(set, ENDS | flags, 99)))
    });
    handshakes.collect()
}

async fn every_handshake_gets_the_answers_and_the_events_of_the_database(flavour: Flavour) {
    // By its index of GTIDs MariaDB 11 begins within a file, where Weft begins at its head.
    let server = primary(options(flavour, 11).arg("--loose-binlog-gtid-index=OFF")).await;
    let site = Site::quiet(&server).await;
    // MariaDB 10 breaks a dump off at XA for who knows no GTIDs, and 11 does not.
    write_kinds(&server, flavour != Flavour::MariaDb).await;
    site.wait_archived(0, &server).await;
    assert_eq!(RawClient::greeted(site.port(0)).version, RawClient::connect(server.port()).version);
    let mut differences = Vec::new();
    for (statements, dump) in handshakes(&server).await {
        let [theirs, ours] = [server.port(), site.port(0)].map(|port| exchange(port, &statements, &dump));
        let answers = statements.split("; ").zip(theirs.0.iter().zip(&ours.0));
        differences.extend(
            answers.filter(|(_, (theirs, ours))| theirs != ours).map(|differs| format!("{differs:?}")),
        );
        let differs = match (&theirs.1, &ours.1) {
            (Ok(theirs), Ok(ours)) => (0..theirs.len().max(ours.len()))
                .find(|at| theirs.get(*at) != ours.get(*at))
                .map(|at| format!("event {at}:\n{:.300?}\n{:.300?}", theirs.get(at), ours.get(at))),
            (theirs, ours) => (theirs != ours)
                .then(|| format!("{:?}, {:?}", theirs.as_ref().map(Vec::len), ours.as_ref().map(Vec::len))),
        };
        let last = statements.rsplit("; ").take(2).collect::<Vec<_>>();
        differences.extend(differs.map(|differs| format!("{last:.60?} {}: {differs}", dump.escape_ascii())));
    }
    assert!(differences.is_empty(), "the database's, then Weft's:\n{}", differences.join("\n"));

    // Weft names fewer flags.
    let first = format!("SHOW BINLOG EVENTS IN '{}' LIMIT 1, 1000", server.binlog_files().await[0]);
    let [theirs, ours] = [server.port(), site.port(0)]
        .map(|port| RawClient::connect(port).query(&first).expect("it is shown"));
    assert_eq!(theirs.len(), ours.len());
    for (theirs, ours) in theirs.iter().zip(&ours) {
        assert!(theirs.starts_with(ours), "{theirs}\n{ours}");
    }
}

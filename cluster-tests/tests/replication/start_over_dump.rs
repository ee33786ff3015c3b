//! Tests starting a channel from a loaded dump while the source takes writes, with the commands in the
//! manual.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::oracle;
use cluster_tests::servers::{Flavour, Server, has_mysql};
use cluster_tests::wait::wait_until;
use cluster_tests::workload::{TABLES, TABLES_SQL, WorkloadWriter};
use cluster_tests::{on_both_flavours, on_mariadb11};
use weft_actors::status::ChannelState;

use super::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH};

on_both_flavours! {
    one_way_over_a_dump_by_position_every_change_arrives_once
    two_ways_over_a_dump_by_gtid_nothing_is_lost_and_the_load_does_not_flow_back
}

on_mariadb11! {
    one_way_over_a_dump_by_position_every_change_arrives_once
    two_ways_over_a_dump_by_gtid_nothing_is_lost_and_the_load_does_not_flow_back
}

fn dump_options(flavour: Flavour) -> &'static str {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => {
            "--single-transaction --master-data=2 --gtid --databases shop"
        }
        Flavour::MySql => "--single-transaction --source-data=2 --set-gtid-purged=COMMENTED --databases shop",
    }
}

fn table_options(flavour: Flavour) -> &'static str {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => "--single-transaction",
        Flavour::MySql => "--single-transaction --set-gtid-purged=OFF",
    }
}

#[test]
fn the_guide_gives_the_commands_that_are_tested() {
    const GUIDE: &str = concat!(
        include_str!("../../../docs/guides/start-from-a-dump.md"),
        include_str!("../../../docs/guides/reload-a-table.md"),
        include_str!("../../../docs/guides/migrate-from-native-replication.md"),
    );
    for flavour in [Flavour::MariaDb, Flavour::MySql] {
        let words = super::start_beside_native::words(flavour);
        for command in [dump_options(flavour), table_options(flavour)].into_iter().chain(words) {
            assert!(GUIDE.contains(command), "{command}");
        }
    }
}

async fn run(mut command: Command) {
    let ended = tokio::task::spawn_blocking(move || command.output().expect("it runs"));
    let ended = ended.await.expect("running a program does not panic");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

/// Dumps the schema `shop` into the file, as the guide says.
pub async fn dump(server: &Server, file: &Path) {
    let mut command = server.aim(server.flavour().dump_program());
    command.args(dump_options(server.flavour()).split(' '));
    command.stdout(File::create(file).expect("writable"));
    run(command).await;
}

/// Adds a dump of one table to the file; likewise.
pub async fn dump_table(server: &Server, schema: &str, table: &str, file: &Path) {
    let mut command = server.aim(server.flavour().dump_program());
    command.args(table_options(server.flavour()).split(' ')).args([schema, table]);
    command.stdout(File::options().append(true).open(file).expect("it is there"));
    run(command).await;
}

pub async fn load(server: &Server, file: &Path) {
    let mut command = server.aim(server.flavour().client_program());
    command.stdin(Stdio::from(File::open(file).expect("the dump is there")));
    run(command).await;
}

/// What stands between two texts of the dump's head.
fn between<'a>(dump: &'a str, before: &str, behind: &str) -> &'a str {
    let found = dump.split_once(before).and_then(|(_, rest)| rest.split_once(behind));
    let head: Vec<&str> = dump.lines().take(40).collect();
    found.unwrap_or_else(|| panic!("{before}…{behind} is not in {}", head.join("\n"))).0
}

/// The place of the dump as `start` takes it.
pub fn place(flavour: Flavour, dump: &str, by_gtid: bool) -> String {
    let gtids = match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => ["gtid_slave_pos='", "'"],
        Flavour::MySql => ["GTID_PURGED='+", "'"],
    };
    let words = match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => ["MASTER_LOG_FILE='", "MASTER_LOG_POS="],
        Flavour::MySql => ["SOURCE_LOG_FILE='", "SOURCE_LOG_POS="],
    };
    if by_gtid {
        return format!("gtid:{}", between(dump, gtids[0], gtids[1]).replace('\n', ""));
    }
    format!("file:{}:{}", between(dump, words[0], "'"), between(dump, words[1], ";"))
}

/// A server with writers at it, and one that has what a dump says of it; the channel's start is set.
async fn loaded(flavours: [Flavour; 2], channels: &str, by_gtid: bool) -> (Pair, WorkloadWriter) {
    // What the flavours have other defaults for, and what must fit into the other.
    let arguments = [
        "--character-set-server=utf8mb4",
        "--collation-server=utf8mb4_general_ci",
        "--max-allowed-packet=64M",
    ];
    let pair = Pair::with_of(flavours, &arguments, "", channels).await;
    pair.sh.execute(TABLES_SQL).await;
    let writer = WorkloadWriter::start(&pair.sh, 1, 1);
    tokio::time::sleep(Duration::from_millis(700)).await;
    let file = pair.deployment.directory.path().join("shop.sql");
    dump(&pair.sh, &file).await;
    load(&pair.bj, &file).await;
    // Some more that is in neither the dump nor the future.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let text = std::fs::read_to_string(&file).expect("SQL is text here");
    begin_at(&pair, &format!("{{ \"sh.main\" = \"{}\" }}", place(flavours[0], &text, by_gtid)));
    (pair, writer)
}

/// Writes the channel's start into the configuration.
pub fn begin_at(pair: &Pair, start: &str) {
    let config = pair.deployment.config();
    let text = std::fs::read_to_string(&config).expect("readable");
    let lines = text.lines().filter(|line| !line.starts_with("start = "));
    let text = lines.collect::<Vec<_>>().join("\n");
    let text = text.replace("[channels.orders]", &format!("[channels.orders]\nstart = {start}"));
    std::fs::write(config, text + "\n").expect("writable");
}

/// Runs `weft check`; gives its status and what it says of starts.
pub fn check(pair: &Pair) -> (Option<i32>, String) {
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["check", "--config", &config.display().to_string()]);
    let said = out.lines().filter(|line| line.contains("[start") || line.contains("[closes-ring]"));
    (status, said.collect::<Vec<_>>().join("\n") + &err)
}

/// No change of the users' tables is in the server's binlog twice.
pub async fn assert_once(server: &Server) {
    let changes = oracle::changes(server).await;
    let repeated = changes.iter().find(|(key, of_key)| key.contains("log") && of_key.len() > 1);
    assert!(repeated.is_none(), "at {}: {repeated:?}", server.server_id());
    assert!(changes.len() > 50, "{} keys at {}", changes.len(), server.server_id());
}

/// One way: the nodes start, and what was written before, meanwhile and after arrives once.
pub async fn all_arrives_once(mut pair: Pair, writer: WorkloadWriter) {
    assert_eq!(check(&pair), (Some(0), String::new()));
    pair.deployment.start_all().await;
    let journal = writer.finish().await;
    wait_equal(&[&pair.sh, &pair.bj], &TABLES).await;
    oracle::assert_holds(&pair.bj, &[journal]).await;
    assert_once(&pair.bj).await;
    let direction = pair.state(ChannelState::Running).await;
    assert_eq!((direction.rows_skipped, direction.conflicts), (0, 0), "{direction:?}");
    assert!(direction.transactions_applied > 0, "{direction:?}");
}

/// Two ways: both sites end with what was written at both.
pub async fn both_hold_all(pair: &Pair, writers: [WorkloadWriter; 2]) {
    let [here, there] = writers;
    let journals = [here.finish().await, there.finish().await];
    wait_equal(&[&pair.sh, &pair.bj], &TABLES).await;
    for server in [&pair.sh, &pair.bj] {
        oracle::assert_holds(server, &journals).await;
        assert_once(server).await;
    }
    let direction = pair.deployment.direction(BJ, "orders", "sh.main").await.expect("it runs");
    assert!(direction.transactions_applied > 0, "{direction:?}");
}

async fn one_way_over_a_dump_by_position_every_change_arrives_once(flavour: Flavour) {
    let (pair, writer) = loaded([flavour; 2], ONE_WAY, false).await;
    all_arrives_once(pair, writer).await;
}

async fn two_ways_over_a_dump_by_gtid_nothing_is_lost_and_the_load_does_not_flow_back(flavour: Flavour) {
    let (mut pair, here) = loaded([flavour; 2], BOTH_WAYS, true).await;
    assert_eq!(check(&pair), (Some(0), String::new()));
    pair.deployment.start_all().await;
    wait_until(PATIENCE, "the other direction has read what was loaded", async || {
        let back = pair.deployment.direction(SH, "orders", "bj.main").await?;
        let said = format!("{back:?}");
        let runs = back.state == ChannelState::Running && back.watermark.is_some();
        assert_eq!((back.rows_applied, back.rows_skipped), (0, 0), "{said}");
        if runs { Ok(()) } else { Err(said) }
    })
    .await;
    let there = WorkloadWriter::start(&pair.bj, 2, 2);
    // The sites are disconnected for a while, and a node restarts.
    pair.deployment.kill9(SH);
    pair.deployment.start(SH);
    pair.deployment.wait_ready(SH).await;
    both_hold_all(&pair, [here, there]).await;
}

/// The tables of a dump of the other flavour, by the place that it names in the source's binlog.
async fn over_a_dump_of_the_other_flavour(flavours: [Flavour; 2]) {
    let (mut pair, writer) = loaded(flavours, ONE_WAY, false).await;
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["check", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
    pair.deployment.start_all().await;
    let journal = writer.finish().await;
    for table in TABLES {
        let rows = format!("SELECT * FROM {table} ORDER BY id");
        wait_until(PATIENCE, table, async || {
            let (sh, bj) = (pair.sh.text(&rows).await, pair.bj.text(&rows).await);
            if sh == bj { Ok(()) } else { Err(format!("{} and {} rows", sh.len(), bj.len())) }
        })
        .await;
    }
    oracle::assert_holds(&pair.bj, &[journal]).await;
    let direction = pair.state(ChannelState::Running).await;
    assert_eq!((direction.rows_skipped, direction.conflicts), (0, 0), "{direction:?}");
    assert!(direction.transactions_applied > 0, "{direction:?}");
}

#[tokio::test]
async fn a_mysql_server_goes_on_over_a_dump_of_mariadb() {
    if has_mysql("a_mysql_server_goes_on_over_a_dump_of_mariadb") {
        over_a_dump_of_the_other_flavour([Flavour::MariaDb, Flavour::MySql]).await;
    }
}

#[tokio::test]
async fn a_mariadb_server_goes_on_over_a_dump_of_mysql() {
    if has_mysql("a_mariadb_server_goes_on_over_a_dump_of_mysql") {
        over_a_dump_of_the_other_flavour([Flavour::MySql, Flavour::MariaDb]).await;
    }
}

//! Tests that this build reads what released builds stored: data directories with undelivered changes, and
//! the schema `weft`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests::nodes::{first_release, program, released, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::oracle;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};

use crate::copy::weft;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, insert_many, wait_rows};
use crate::refill::{QUICK_HEARTBEAT, purge, terminate_during_heartbeat, wait_captured};
use crate::start_over_dump::load;

on_both_flavours! {
    history_that_only_the_buffer_of_the_released_build_has_is_delivered_whole
    history_that_only_the_buffer_of_the_first_release_has_is_delivered_whole
    capture_goes_on_by_gtid_where_the_last_file_that_the_released_build_read_is_purged
}

/// Data directories of both nodes and dumps of both servers, as `leave` left them.
const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/stored-by-43a3a41.tar.gz");
const TABLES: [&str; 4] = ["shop.t", "shop.u", "shop.log", "shop.large"];

async fn history_that_only_the_buffer_of_the_released_build_has_is_delivered_whole(flavour: Flavour) {
    let Some(released) = released("history_that_only_the_buffer_of_the_released_build_has") else { return };
    assert_buffered_history_is_delivered(flavour, &released).await;
}

async fn history_that_only_the_buffer_of_the_first_release_has_is_delivered_whole(flavour: Flavour) {
    let Some(released) = first_release("history_that_only_the_buffer_of_the_first_release_has") else {
        return;
    };
    assert_buffered_history_is_delivered(flavour, &released).await;
}

async fn assert_buffered_history_is_delivered(flavour: Flavour, released: &Path) {
    let mut pair = leave(flavour, BOTH_WAYS, released).await;
    write(&pair.bj, 2).await;
    assert_delivered(&mut pair).await;
}

/// One way and without heartbeats, the released node writes nothing behind what it has read.
async fn capture_goes_on_by_gtid_where_the_last_file_that_the_released_build_read_is_purged(
    flavour: Flavour,
) {
    let Some(released) = first_release("capture_goes_on_by_gtid_where_the_last_file") else { return };
    let mut pair = leave_bj_behind(flavour, "heartbeat = 'off'", ONE_WAY, &released).await;
    wait_captured(&pair.deployment, &pair.sh).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.sh.execute("FLUSH BINARY LOGS").await;
    purge(&pair.sh).await;
    assert_delivered(&mut pair).await;
}

#[tokio::test]
async fn rows_that_lost_conflicts_are_replayed_whichever_release_recorded_them() {
    let Some(released) = released("rows_that_lost_conflicts_are_replayed") else { return };
    let mut pair = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))", "", BOTH_WAYS).await;
    pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    pair.deployment.start_all().await;
    for (id, build) in [(1, released), (2, program())] {
        assert_eq!([SH, BJ].map(|site| pair.deployment.terminate(site)), [Some(0); 2]);
        pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'lost')")).await;
        let later = "SET timestamp = UNIX_TIMESTAMP() + 5";
        pair.bj.execute(&format!("{later}; INSERT INTO shop.t VALUES ({id}, 'won')")).await;
        pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&build));
        pair.deployment.start_all().await;
        for server in [&pair.sh, &pair.bj] {
            wait_rows(server, "SELECT COUNT(*) FROM weft.conflict", &[&id.to_string()]).await;
        }
    }
    pair.untroubled(SH, "bj.main").await;
    pair.untroubled(BJ, "sh.main").await;
    for id in pair.bj.text("SELECT id FROM weft.conflict").await {
        weft(&pair.deployment, &format!("conflicts replay bj.main {id}"), 0).await;
    }
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &["1|lost", "2|lost"]).await;
    }
}

/// A history that is kept with the tests, for who has no released program. That program wrote it, by
/// `WEFT_WRITE_STORED=1 cargo nextest run --workspace -E 'test(upgrade::stored::kept)'`. One way: two ways, changes older
/// than the conflict window are refused, and it only gets older.
#[tokio::test]
async fn kept_history_of_the_released_build_is_delivered_whole() {
    if std::env::var_os("WEFT_WRITE_STORED").is_some() {
        let released = first_release("kept_history_of_the_released_build").expect("it is to write");
        keep(&leave(Flavour::MariaDb, ONE_WAY, &released).await).await;
    }
    let mut pair = Pair::bare([Flavour::MariaDb; 2], ONE_WAY).await;
    let directory = pair.deployment.directory.path();
    run(Command::new("tar").arg("-xzf").arg(KEPT).arg("-C").arg(directory));
    for (server, dump) in [(&pair.sh, "sh.sql"), (&pair.bj, "bj.sql")] {
        load(server, &directory.join(dump)).await;
    }
    pair.sh.execute("FLUSH BINARY LOGS").await;
    purge(&pair.sh).await;
    assert_delivered(&mut pair).await;
}

/// Two sites whose released nodes have ended. Of what sh wrote since the one of bj did, nothing but the event buffer
/// knows any more.
async fn leave(flavour: Flavour, channels: &str, released: &Path) -> Pair {
    let mut pair = leave_bj_behind(flavour, QUICK_HEARTBEAT, channels, released).await;
    // The released node leaves its last heartbeat unread, so that must be in a file that stays.
    pair.sh.execute("FLUSH BINARY LOGS").await;
    wait_captured(&pair.deployment, &pair.sh).await;
    terminate_during_heartbeat(&mut pair.deployment, SH, &pair.sh).await;
    purge(&pair.sh).await;
    pair
}

/// Two sites of released nodes. The one of bj has ended, and sh has written since.
async fn leave_bj_behind(flavour: Flavour, instance: &str, channels: &str, released: &Path) -> Pair {
    let mut pair = Pair::with_of([flavour; 2], &[], instance, channels).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(TABLES_SQL).await;
        server.execute("CREATE TABLE shop.large (id INT PRIMARY KEY, v VARCHAR(2000))").await;
    }
    pair.deployment.sites.iter_mut().for_each(|site| site.program = released.to_owned());
    pair.deployment.start_all().await;
    write(&pair.sh, 1).await;
    wait_equal(&[&pair.sh, &pair.bj], &TABLES).await;
    assert_eq!(pair.deployment.terminate(BJ), Some(0));
    // It is kept in parts.
    let large = insert_many(flavour, "shop.large", "seq, REPEAT('x', 2000)", 1_500);
    pair.sh.execute(&format!("USE shop; {large}")).await;
    write(&pair.sh, 3).await;
    pair
}

/// Writes for a moment, as the writer of this number.
async fn write(server: &Server, number: u32) {
    let writer = WorkloadWriter::start(server, number, 1);
    tokio::time::sleep(Duration::from_millis(700)).await;
    writer.finish().await;
}

/// Starts nodes of this build, which bring bj all that it lacks, once, and go on.
async fn assert_delivered(pair: &mut Pair) {
    let count = "SELECT COUNT(*) FROM shop.large";
    assert_eq!((pair.sh.query(count).await, pair.bj.query(count).await), (vec![1_500], vec![0]));
    pair.deployment.sites.iter_mut().for_each(|site| site.program = program());
    pair.deployment.start_all().await;
    wait_equal(&[&pair.sh, &pair.bj], &TABLES).await;
    pair.sh.execute("INSERT INTO shop.log VALUES (0, 'behind it')").await;
    wait_equal(&[&pair.sh, &pair.bj], &TABLES).await;
    oracle::assert_logged_once(&pair.bj).await;
    let config = pair.deployment.config().display().to_string();
    let (status, out, err) = run_program(&["verify", "--config", &config]);
    assert_eq!(status, Some(0), "{out}{err}");
}

/// Packs what is left: of the servers a dump each, which loads without a trace in the binlog, and continues with its
/// GTIDs.
async fn keep(pair: &Pair) {
    let directory = pair.deployment.directory.path();
    for (server, name) in [(&pair.sh, "sh.sql"), (&pair.bj, "bj.sql")] {
        let mut dump = Flavour::MariaDb.dump_program();
        dump.args(["--no-defaults", "--host=127.0.0.1", "--protocol=tcp", "--user=root", "--hex-blob"]);
        dump.arg(format!("--port={}", server.port())).args(["--databases", "shop", "weft"]);
        let dump = String::from_utf8(run(&mut dump)).expect("SQL is text here");
        let gtids = server.text("SELECT @@gtid_binlog_state").await.concat();
        let all =
            format!("SET sql_log_bin = 0;\n{dump}RESET MASTER;\nSET GLOBAL gtid_binlog_state = '{gtids}';\n");
        std::fs::write(directory.join(name), all).expect("writable");
    }
    let data = pair.deployment.sites.iter().map(|site| site.data.strip_prefix(directory).expect("there"));
    let mut tar = Command::new("tar");
    tar.args(["--sparse", "-czf", KEPT, "-C"]).arg(directory).args(["sh.sql", "bj.sql"]).args(data);
    run(&mut tar);
}

/// Runs a program that must do it; gives what it printed.
fn run(command: &mut Command) -> Vec<u8> {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

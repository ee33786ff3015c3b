//! Tests `weft repair` on sites whose rows were changed without being logged, or that missed changes.

use cluster_tests::nodes::{Deployment, PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_core::capture::mark::Mark;
use weft_core::common::time::Micros;

use crate::mesh::{SITES, assert_alike, mesh};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_metric, wait_rows};
use crate::relay::chain;
use crate::support::finish;

on_both_flavours! {
    damage_is_listed_and_then_mended_on_record
    tables_with_columns_that_the_server_fills_are_repaired
}

const USERS: &str = "CREATE TABLE shop.users (id INT PRIMARY KEY, v VARCHAR(20) NOT NULL, u INT UNIQUE); \
                     INSERT INTO shop.users VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', 3), (4, 'd', 4), (5, 'e', 5)";
const ALL_USERS: &str = "SELECT * FROM shop.users ORDER BY id";
/// A row is changed, two swap their unique values, and one gives way to another.
const DAMAGE: &str = "SET sql_log_bin = 0; USE shop; UPDATE users SET v = 'x' WHERE id = 1; DELETE FROM users WHERE \
                      id IN (2, 3, 4); INSERT INTO users VALUES (2, 'b', 3), (3, 'c', 2), (-9, 'x', 4)";

/// Runs `weft repair` at the first node, which must end with this status; gives what it printed.
pub async fn repair(deployment: &Deployment, arguments: &str, status: i32) -> String {
    let line = format!("repair {arguments} --admin {}", deployment.admin_url(SH));
    let ran = tokio::task::spawn_blocking(move || run_program(&line.split(' ').collect::<Vec<_>>()));
    let (ended, out, err) = ran.await.expect("it ran");
    // Hundreds of repaired keys would hide the one line that matters.
    let others: Vec<&str> =
        out.lines().filter(|line| !line.contains("; written at") && !line.contains("; deleted at")).collect();
    assert_eq!(ended, Some(status), "repair {arguments}: {}{err}", others.join("\n"));
    out + &err
}

pub fn assert_says(said: &str, lines: &[&str]) {
    assert!(lines.iter().all(|line| said.contains(line)), "{lines:#?} in\n{said}");
}

async fn damage_is_listed_and_then_mended_on_record(flavour: Flavour) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], USERS, BOTH_WAYS).await;
    sh.execute("UPDATE shop.users SET v = 'new' WHERE id = 3").await;
    wait_equal(&[sh, bj], &["shop.users"]).await;
    assert_eq!(repair(deployment, "orders", 0).await, "identical: 1 table, 5 rows\n");
    sh.execute(DAMAGE).await;
    let (wrong, right) = (sh.text(ALL_USERS).await, bj.text(ALL_USERS).await);

    let undecided = ["key (id = 1) differs in v; Weft cannot tell", "0 of 5 keys repaired"];
    assert_says(&repair(deployment, "orders --apply", 1).await, &undecided);
    let listed = [
        "shop.users: key (id = 4) is missing at sh.main; bj.main is correct, because it was chosen to win; \
         to be written at sh.main",
        "shop.users: key (id = -9) is missing at bj.main; bj.main is correct, because it was chosen to win; \
         to be deleted at sh.main",
    ];
    assert_says(&repair(deployment, "orders --right bj.main", 1).await, &listed);
    assert_says(
        &repair(deployment, "orders --table users --key 1)OR(1", 3).await,
        &["is not a valid primary key"],
    );
    assert_says(&repair(deployment, "orders --table user", 3).await, &["has no table user"]);
    assert_eq!(sh.text(ALL_USERS).await, wrong);

    let with_its_rival = repair(deployment, "orders --table users --key -9 --right bj.main --apply", 0).await;
    assert_says(&with_its_rival, &["2 of 2 keys repaired"]);
    assert_says(
        &repair(deployment, "orders --right bj.main --apply", 0).await,
        &["identical: 3 of 3 keys repaired"],
    );
    assert_eq!((&sh.text(ALL_USERS).await, &bj.text(ALL_USERS).await), (&right, &right));
    let record = "SELECT source, verdict, ruled_by, JSON_VALUE(incoming, '$.v'), JSON_VALUE(local, '$.v'), \
                  (SELECT COUNT(*) FROM weft.conflict) FROM weft.conflict WHERE local_time = incoming_time";
    assert_eq!(bj.text(record).await, ["sh.main|repaired|loopback|c|new|5"]);
    assert_eq!(sh.text("SELECT verdict FROM weft.conflict").await, [""; 0]);
    let asked = |words: &[&str]| run_program(&[words, &["--admin", &deployment.admin_url(SH)]].concat()).1;
    assert_says(
        &asked(&["audit"]),
        &["repair channel orders", "users; bj.main has the correct rows; key (-9)"],
    );
    assert_says(&asked(&["conflicts", "list", "bj.main"]), &["repaired"]);
    wait_metric(deployment, SH, "weft_repair_rows_total", |rows| rows == 5.0).await;

    sh.execute("UPDATE shop.users SET v = 'later'").await;
    wait_rows(bj, "SELECT DISTINCT v FROM shop.users", &["later"]).await;
}

async fn tables_with_columns_that_the_server_fills_are_repaired(flavour: Flavour) {
    let own = match flavour.is_mariadb() {
        true => {
            "CREATE TABLE a (id INT PRIMARY KEY, v TEXT) WITH SYSTEM VERSIONING; \
                 CREATE TABLE b (id INT PRIMARY KEY, v TEXT UNIQUE)"
        }
        false => {
            "SET sql_generate_invisible_primary_key = ON; CREATE TABLE a (id INT, v TEXT); \
                  CREATE TABLE b (id INT PRIMARY KEY, v CHAR(9), KEY ((UPPER(v))))"
        }
    };
    let each = |sql: &str| ["a", "b", "c"].map(|table| sql.replace('?', table)).join("; ");
    let create = format!(
        "{own}; CREATE TABLE c (id INT PRIMARY KEY, v LONGTEXT NOT NULL, n INT AS (LENGTH(v)), KEY (n)); {}",
        each("INSERT INTO ? (id, v) VALUES (1, 'a'), (2, 'b')")
    );
    // MySQL's invisible primary key is an AUTO_INCREMENT column.
    let channel = format!("{BOTH_WAYS}accept = ['auto-increment']\n");
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &create, &channel).await;
    let damage =
        each("DELETE FROM ? WHERE id = 1; UPDATE ? SET v = 'a'; INSERT INTO ? (id, v) VALUES (3, 'b')");
    bj.execute(&format!("SET sql_log_bin = 0; USE shop; {damage}")).await;
    sh.execute("SET sql_log_bin = 0; INSERT INTO shop.c (id, v) VALUES (4, REPEAT('long', 1000000))").await;
    assert_says(&repair(deployment, "orders --right sh.main --apply", 0).await, &["10 of 10 keys"]);
    for table in ["a", "b", "c"] {
        assert_eq!(
            bj.text(&format!("SELECT id, v FROM shop.{table} WHERE id < 4 ORDER BY id")).await,
            ["1|a", "2|b"]
        );
    }
    assert_eq!(bj.text("SELECT id FROM shop.c WHERE n = 4000000").await, ["4"]);
}

/// The rule prefers the site that missed the changes.
#[tokio::test]
async fn what_was_skipped_is_found_by_its_version_and_no_rule_undoes_the_repair() {
    let channel =
        format!("{BOTH_WAYS}conflict = 'site-priority'\nsite_priority = ['bj', 'sh']\ndecides = 'bj'\n");
    let pair = Pair::start(USERS, &channel).await;
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("UPDATE shop.users SET v = 'bj'").await;
    wait_equal(&[sh, bj], &["shop.users"]).await;
    sh.execute("CREATE TABLE shop.new (id INT PRIMARY KEY); BEGIN; INSERT INTO shop.new VALUES (1); UPDATE shop.users \
                SET v = 'sh' WHERE id = 1; DELETE FROM shop.users WHERE id IN (2, 3); COMMIT").await;
    pair.stopped().await;
    assert_says(
        &repair(deployment, "orders --apply", 3).await,
        &["orders from sh.main to bj.main is not running"],
    );
    pair.channel("skip");
    pair.state(ChannelState::Running).await;

    let refused = ["shop.new: the table is missing at bj.main", "sh.main has a newer change", "0 of 3 keys"];
    assert_says(&repair(deployment, "orders --right bj.main --apply", 1).await, &refused);
    bj.execute("CREATE TABLE shop.new (id INT PRIMARY KEY)").await;
    repair(deployment, "orders --table shop.users --key id=3 --right bj.main --apply", 0).await;
    assert_says(
        &repair(deployment, "orders --apply", 0).await,
        &["sh.main is correct, because it has the newest", "3 of 3"],
    );
    for server in [sh, bj] {
        assert_eq!(server.text(ALL_USERS).await, ["1|sh|1", "3|bj|3", "4|bj|4", "5|bj|5"]);
        assert_eq!(
            server
                .text(
                    "SELECT DISTINCT verdict FROM weft.conflict WHERE verdict NOT IN ('skipped', 'discarded')"
                )
                .await,
            ["repaired"]
        );
    }
}

#[tokio::test]
async fn a_write_that_meets_a_repair_is_kept_and_a_site_that_is_away_ends_it() {
    let mut pair = Pair::start(USERS, BOTH_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    bj.execute("SET sql_log_bin = 0; UPDATE shop.users SET v = 'x' WHERE id = 1").await;
    let mut application = bj.conn().await;
    application
        .query_drop("BEGIN; UPDATE shop.users SET v = 'meanwhile' WHERE id = 1")
        .await
        .expect("it is free");
    let commit = async {
        wait_rows(sh, "SELECT verdict FROM weft.conflict", &["repaired"]).await;
        application.query_drop("COMMIT").await.expect("it holds the row");
    };
    tokio::join!(repair(deployment, "orders --right sh.main --apply", 0), commit);
    for server in [sh, bj] {
        wait_rows(server, "SELECT v FROM shop.users WHERE id = 1", &["meanwhile"]).await;
    }
    pair.deployment.kill9(BJ);
    assert_says(
        &repair(&pair.deployment, "orders --right sh.main --apply", 3).await,
        &["node bj-1 did not respond"],
    );
}

#[tokio::test]
async fn a_one_way_target_is_repaired_through_its_transform() {
    let transform = "[[channels.orders.transform]]\ntable = 'shop.users'\nrename_table = 'shop.members'\n\
                     rename_columns = { u = 'code' }\nwhere = 'id < 5'\nmask = { v = 'redact' }\n";
    let members = "CREATE TABLE members (id INT PRIMARY KEY, v VARCHAR(20), code INT UNIQUE)";
    let pair = Pair::start(&format!("{USERS}; {members}"), &format!("{ONE_WAY}{transform}")).await;
    let Pair { bj, deployment, .. } = &pair;
    bj.execute("INSERT INTO shop.members VALUES (1, 'a', 1), (2, '***', 3), (3, '***', 2), (5, '***', 5)")
        .await;
    assert_says(&repair(deployment, "orders --right bj.main", 3).await, &["--right must be sh.main"]);
    let said = repair(deployment, "orders --table shop.members --apply", 1).await;
    assert_says(&said, &["4 of 5 keys", "key (id = 5) is present at", "delete the extra rows at bj.main"]);
    bj.execute("DELETE FROM shop.members WHERE id = 5").await;
    assert_eq!(
        bj.text("SELECT * FROM shop.members ORDER BY id").await,
        ["1|***|1", "2|***|2", "3|***|3", "4|***|4"]
    );
    repair(deployment, "orders", 0).await;
}

#[tokio::test]
async fn one_site_of_a_mesh_is_repaired_while_all_write() {
    the_third_site_is_repaired_while_all_write(&mesh()).await;
}

#[tokio::test]
async fn the_far_end_of_a_chain_is_repaired_row_by_row_while_all_write() {
    the_third_site_is_repaired_while_all_write(&chain().replace("tables =", "consistency = 'row'\ntables ="))
        .await;
}

async fn the_third_site_is_repaired_while_all_write(channels: &str) {
    let start = |id| Server::start(ServerOptions::new(id));
    let (sh, bj, gz) = tokio::join!(start(11), start(12), start(13));
    let servers = [&sh, &bj, &gz];
    for server in servers {
        server.execute(&format!("{TABLES_SQL}; {USERS}")).await;
    }
    let mut deployment = Deployment::new(&SITES, &servers, "", channels);
    deployment.start_all().await;
    let writers =
        servers.iter().zip(1..).map(|(server, at)| WorkloadWriter::start(server, at, at.into())).collect();
    bj.execute("UPDATE shop.users SET v = 'new' WHERE id = 3").await;
    wait_equal(&servers, &["shop.users"]).await;
    wait_rows(&gz, "SELECT COUNT(*) > 200 FROM shop.log", &["1"]).await;
    let right = sh.text(ALL_USERS).await;
    gz.execute(&format!("{DAMAGE}; DELETE FROM log ORDER BY id LIMIT 20")).await;

    assert_says(&repair(&deployment, "sh-bj --right sh.main --apply", 0).await, &["25 of 25 keys"]);
    assert_alike(&deployment, &servers, &finish(writers).await).await;
    assert_eq!(gz.text(ALL_USERS).await, right);
}

/// A row was repaired in a node's first second, with a version from 1970. The other site's ledger had got its horizon
/// meanwhile, and the direction stopped at a change that was too old.
#[tokio::test]
async fn a_row_is_restated_within_the_conflict_window_though_no_heartbeat_was_due() {
    let mut pair = Pair::servers(USERS, "heartbeat = '1h'", BOTH_WAYS).await;
    pair.deployment.start_all().await;
    pair.bj.execute("SET sql_log_bin = 0; DELETE FROM shop.users WHERE id = 1").await;
    repair(&pair.deployment, "orders --right sh.main --apply", 0).await;
    let bodies: Vec<Vec<u8>> = pair.bj.query("SELECT body FROM weft.mark").await;
    let named = bodies.iter().flat_map(|body| Mark::decode(body).expect("a mark").named);
    let now = Micros::from_secs(pair.bj.query("SELECT UNIX_TIMESTAMP()").await[0]);
    let days_ago: Vec<u64> = named.map(|named| now.since(named.version.time) / 86_400_000_000).collect();
    assert_eq!(days_ago, [1], "a quarter of the window");
}

/// One session that broke left its table as it was, in a repair of hours.
#[tokio::test]
async fn a_table_whose_session_breaks_is_begun_again() {
    let Pair { sh, bj, deployment } = &Pair::of([Flavour::MariaDb; 2], USERS, BOTH_WAYS).await;
    sh.execute(DAMAGE).await;
    let mut lock = bj.conn().await;
    lock.query_drop("LOCK TABLES shop.users WRITE").await.expect("it is root");
    let breaking = async {
        let waiting = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for table%'";
        let id =
            wait_until(PATIENCE, "it reads", async || bj.text(waiting).await.pop().ok_or_else(String::new))
                .await;
        lock.query_drop(format!("KILL {id}; UNLOCK TABLES")).await.expect("it is root");
    };
    tokio::join!(repair(deployment, "orders --right bj.main --apply", 0), breaking);
    assert_eq!(sh.text(ALL_USERS).await, bj.text(ALL_USERS).await);
    assert!(deployment.log(SH).contains("the repair of a table failed; starting it again"));
}

//! Reading shapes with Electric's unmodified client. The scripts are `gateway-clients/read-*.js`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::gateway::{GatewayPlan, GatewayWorld, RoundRobin};
use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::operator::run_script;

on_both_flavours! {
    two_hundred_clients_equal_their_queries_while_eight_sessions_write
    no_client_gets_what_its_rule_hides
    a_user_whose_name_differs_only_in_its_spelling_is_another_user
    ddl_and_changed_claims_reset_only_the_clients_of_their_table
    slow_killed_nodes_and_a_promoted_replica_reset_no_client
    slow_clients_drop_the_rows_that_the_database_has_lost
}

const TABLES: &str = "CREATE DATABASE shop CHARACTER SET utf8mb4; \
    CREATE TABLE shop.todo (id INT PRIMARY KEY, list_id INT NOT NULL, title VARCHAR(200) NOT NULL DEFAULT 'new', \
      done BOOL NOT NULL DEFAULT 0, likes INT NOT NULL DEFAULT 0, secret VARCHAR(20), KEY (list_id)); \
    CREATE TABLE shop.tag (name VARCHAR(20) PRIMARY KEY, uses INT NOT NULL); \
    CREATE TABLE shop.card (id INT PRIMARY KEY, list_id INT NOT NULL, title VARCHAR(20) NOT NULL, KEY (list_id)); \
    CREATE TABLE shop.member (user_id VARCHAR(20), list_id INT, PRIMARY KEY (user_id, list_id)); \
    CREATE TABLE shop.bulk (id INT PRIMARY KEY, filler VARCHAR(100)); \
    CREATE TABLE shop.number (n INT PRIMARY KEY); \
    INSERT INTO shop.number WITH RECURSIVE up (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM up WHERE n < 499) SELECT n FROM up";

const RULES: &str = r#"
[apps.shop.tables."shop.todo"]
columns = ["id", "list_id", "title", "done", "likes"]
read = "list_id IN $lists"
[apps.shop.tables."shop.tag"]
columns = ["name", "uses"]
read = "public"
[apps.shop.tables."shop.card"]
columns = ["id", "title"]
read = "list_id IN (SELECT list_id FROM shop.member WHERE user_id = $sub)"
"#;

/// Moves rows between lists and keys, and changes the letter case of keys. Deadlocks and duplicate keys are expected.
async fn write_until(mut conn: Conn, seed: u64, is_stopped: Arc<AtomicBool>) -> u64 {
    let (mut random, mut written) = (StdRng::seed_from_u64(seed), 0);
    while !is_stopped.load(Ordering::Relaxed) {
        let (id, list, tag) =
            (random.random_range(0..7_500), random.random_range(0..20), random.random_range(0..9));
        let statement = match random.random_range(0..8) {
            0 => format!("DELETE FROM shop.todo WHERE id = {id}"),
            1 => format!("REPLACE INTO shop.todo (id, list_id, likes) VALUES ({id}, {list}, {tag})"),
            2 => format!("UPDATE shop.todo SET list_id = {list} WHERE id = {id}"),
            3 => format!("UPDATE shop.todo SET id = 7499 - id WHERE id = {id}"),
            4 => format!("REPLACE INTO shop.tag VALUES ('{}{tag}', {id})", ["t", "T"][list % 2]),
            5 => format!("UPDATE shop.tag SET name = UPPER(name), uses = {id} WHERE name = 't{tag}'"),
            _ => format!(
                "UPDATE shop.todo SET likes = likes + 1, done = NOT done WHERE id BETWEEN {id} AND {id} + 2"
            ),
        };
        written += u64::from(conn.query_drop(statement).await.is_ok());
        tokio::time::sleep(Duration::from_millis(120)).await;
    }
    written
}

async fn two_hundred_clients_equal_their_queries_while_eight_sessions_write(flavour: Flavour) {
    let mut world = GatewayWorld::start(flavour, TABLES, RULES).await;
    let rows = "INSERT INTO shop.todo (id, list_id) SELECT a.n * 500 + b.n, IF(a.n < 12, 0, b.n % 20) \
                FROM shop.number a, shop.number b WHERE a.n < 14";
    world.servers[0].execute(rows).await;
    let (mut writers, is_stopped) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
    for seed in 0..8 {
        writers.spawn(write_until(world.servers[0].conn().await, seed, is_stopped.clone()));
    }
    let stop = async |_: &mut GatewayWorld, _: Value| {
        is_stopped.store(true, Ordering::Relaxed);
        let written = std::mem::take(&mut writers).join_all().await;
        assert!(written.iter().all(|count| *count > 0), "{written:?}");
        Value::Null
    };
    world.script_with("read-writers.js", Value::Null, stop).await;
}

async fn no_client_gets_what_its_rule_hides(flavour: Flavour) {
    GatewayWorld::start(flavour, TABLES, RULES).await.script("read-access.js", Value::Null).await;
}

async fn a_user_whose_name_differs_only_in_its_spelling_is_another_user(flavour: Flavour) {
    let mut tables = "CREATE DATABASE shop COLLATE utf8mb4_general_ci; USE shop; CREATE TABLE numbered (id INT PRIMARY KEY); \
                      CREATE TABLE bytes (id VARBINARY(20) PRIMARY KEY); \
                      CREATE TABLE friend (id INT PRIMARY KEY, user_id VARCHAR(20), owner VARCHAR(20))"
        .to_owned();
    let exposed = |table: &str, columns: &[&str], rule: &str| {
        format!(
            "[apps.shop.tables.\"shop.{table}\"]\ncolumns = {columns:?}\nread = {rule:?}\nwrite = {rule:?}\n"
        )
    };
    let mut config = exposed("numbered", &["id"], "id = $sub") + &exposed("bytes", &["id"], "id = $sub");
    for (table, rule) in [
        ("owned", "owner = $sub"),
        ("others", "owner <> $sub"),
        ("shared", "owner IN (SELECT owner FROM shop.friend WHERE user_id = $sub)"),
        ("unblocked", "owner NOT IN (SELECT owner FROM shop.friend WHERE user_id = $sub)"),
    ] {
        tables += &format!("; CREATE TABLE {table} (id INT PRIMARY KEY, owner VARCHAR(20), KEY (owner))");
        config += &exposed(table, &["id", "owner"], rule);
    }
    GatewayWorld::start(flavour, &tables, &config).await.script("read-identity.js", Value::Null).await;
}

async fn ddl_and_changed_claims_reset_only_the_clients_of_their_table(flavour: Flavour) {
    run_script(&mut GatewayWorld::start(flavour, TABLES, RULES).await, "read-resets.js", Value::Null).await;
}

#[tokio::test]
async fn a_full_window_resets_only_the_clients_that_need_its_lost_changes() {
    let config = format!("{RULES}[apps.shop.limits]\nwindow = \"1MiB\"\n");
    run_script(
        &mut GatewayWorld::start(Flavour::MariaDb, TABLES, &config).await,
        "read-window.js",
        Value::Null,
    )
    .await;
}

#[tokio::test]
async fn an_application_at_its_limits_does_not_affect_another() {
    let more = "[apps.shop.limits]\nsubscriptions = 5\nsubscriptions_per_user = 3\n\
                [apps.blog.tables.\"shop.number\"]\ncolumns = [\"n\"]\nread = \"public\"\n";
    let plan =
        GatewayPlan { apps: vec!["shop", "blog"], ..GatewayPlan::new(TABLES, &format!("{RULES}{more}")) };
    plan.start().await.script("read-limits.js", Value::Null).await;
}

/// Starts a site whose instance has a replica, which becomes the second of the world's servers. Weft's account may only read
/// the application's tables.
pub async fn start_with_replica(plan: GatewayPlan) -> GatewayWorld {
    let flavour = plan.flavour;
    let mut world = plan.prepare().await;
    let replica = Server::start(ServerOptions::of(flavour, 13).gtid_domain(11).arg("--read-only=ON")).await;
    let (primary, rights) = (&world.servers[0], flavour.global_rights());
    let account = format!(
        "CREATE USER weft@'%'; GRANT {rights} ON *.* TO weft@'%'; GRANT ALL ON weft.* TO weft@'%'; \
         GRANT SELECT, LOCK TABLES ON shop.* TO weft@'%'"
    );
    primary.execute(&account).await;
    let follow = match flavour.is_mariadb() {
        true => {
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ?, MASTER_USER = 'root', MASTER_SSL = 0, \
                 MASTER_USE_GTID = slave_pos; START SLAVE"
        }
        false => {
            "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ?, SOURCE_USER = 'root', \
                  SOURCE_AUTO_POSITION = 1; START REPLICA"
        }
    };
    replica.execute(&follow.replace('?', &primary.port().to_string())).await;
    let (one, both) =
        (format!("url = {:?}", primary.url()), format!("urls = {:?}", [primary.url(), replica.url()]));
    world.edit_config(|text| text.replace(&one, &both).replace("root@", "weft@"));
    world.servers.push(replica);
    wait_replicated(&world).await;
    world.start_nodes().await;
    world
}

async fn with_replica(flavour: Flavour, nodes: usize) -> GatewayWorld {
    start_with_replica(GatewayPlan { flavour, nodes, ..GatewayPlan::new(TABLES, RULES) }).await
}

/// Replaces the primary by its replica, without losing a commit.
pub async fn switch_to_replica(world: &mut GatewayWorld) {
    world.servers[0].execute("SET GLOBAL read_only = ON").await;
    stop_replica(world).await;
    promote(world).await;
}

async fn wait_replicated(world: &GatewayWorld) {
    let is_mariadb = world.servers[0].flavour().is_mariadb();
    let logged = if is_mariadb { "SELECT @@gtid_binlog_pos" } else { "SELECT @@GLOBAL.gtid_executed" };
    let look = async || {
        let (replica, primary) = (world.servers[1].text(logged).await, world.servers[0].text(logged).await);
        (replica == primary).then_some(()).ok_or_else(|| format!("{replica:?} of {primary:?}"))
    };
    wait_until(PATIENCE, "the replica has everything", look).await;
}

async fn stop_replica(world: &GatewayWorld) {
    wait_replicated(world).await;
    let word = if world.servers[1].flavour().is_mariadb() { "SLAVE" } else { "REPLICA" };
    world.servers[1].execute(&format!("STOP {word}; RESET {word} ALL")).await;
}

async fn promote(world: &mut GatewayWorld) {
    world.servers[0].kill9();
    world.servers.swap(0, 1);
    world.servers[0].execute("SET GLOBAL read_only = OFF").await;
}

async fn slow_killed_nodes_and_a_promoted_replica_reset_no_client(flavour: Flavour) {
    let mut world = with_replica(flavour, 3).await;
    let proxy = RoundRobin::over((0..3).map(|node| world.port(node)).collect()).await;
    let fault = async |world: &mut GatewayWorld, asked: Value| {
        if let Some(node) = asked["kill"].as_u64() {
            world.deployment.kill9(node as usize);
        } else if let Some(node) = asked["start"].as_u64() {
            world.deployment.start(node as usize);
            world.deployment.wait_ready(node as usize).await;
            world.wait_ready(node as usize).await;
        } else {
            switch_to_replica(world).await;
        }
        Value::Null
    };
    let resumed_ms = world.script_with("read-failover.js", json!({ "proxy": proxy.url() }), fault).await;
    println!("updates resumed after these milliseconds: {resumed_ms}");
    let times = resumed_ms.as_object().expect("it has a time for each fault");
    assert!(times.values().all(|ms| ms.as_u64().is_some_and(|ms| ms < 10_000)), "{resumed_ms}");
}

async fn slow_clients_drop_the_rows_that_the_database_has_lost(flavour: Flavour) {
    let act = async |world: &mut GatewayWorld, asked: Value| {
        match asked.as_str() {
            Some("stop the replica") => stop_replica(world).await,
            Some("promote") => promote(world).await,
            _ => {
                let admin = world.deployment.admin_url(0);
                let skip = async || match run_program(&["instance", "skip", "sh.main", "--admin", &admin]) {
                    (Some(0), ..) => Ok(()),
                    (_, out, err) => Err(out + &err),
                };
                wait_until(PATIENCE, "capture gives up the lost changes", skip).await;
            }
        }
        Value::Null
    };
    with_replica(flavour, 1).await.script_with("read-lost.js", Value::Null, act).await;
}

#[tokio::test]
async fn slow_clients_stay_current_while_a_channel_applies_a_million_rows() {
    const ROWS: usize = 1_000_000;
    let mut world = GatewayPlan { sites: 2, ..GatewayPlan::new(TABLES, RULES) }.start().await;
    let channel = |world: &GatewayWorld, verb: &str| {
        let (status, out, err) =
            run_program(&["channel", verb, "orders", "--admin", &world.deployment.admin_url(0)]);
        assert_eq!(status, Some(0), "{out}{err}");
    };
    channel(&world, "pause");
    let mut conn = world.servers[1].conn().await;
    for first in (1..=ROWS).step_by(500) {
        let rows = format!("INSERT INTO shop.bulk SELECT {first} + n, REPEAT('x', 80) FROM shop.number");
        conn.query_drop(rows).await.expect("the keys are new");
    }
    let resume = async |world: &mut GatewayWorld, _: Value| {
        channel(world, "resume");
        Value::Null
    };
    let measured = world.script_with("read-backlog.js", json!({ "rows": ROWS }), resume).await;
    println!("during the backlog: {measured}");
    let number = |name: &str| measured[name].as_u64().expect("the script measures it");
    assert!(number("writes") >= 50 && number("p99Ms") < 1_000 && number("resets") == 0, "{measured}");
}

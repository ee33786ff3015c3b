//! Tests whole schema migrations: which changes wait while one statement is held, and how `weft migrate`
//! approves all statements at once.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use ::weft::admin::held::{HeldSelection, HeldTables, PassedChanges};
use cluster_tests::nodes::{Deployment, PATIENCE, program};
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;

use super::sites::sites_of;
use super::support::{TWO_WAYS, assert_goes_on, take, try_weft, wait_alike, wait_held, weft};
use crate::pair::{BJ, Pair, SH, wait_rows};
use crate::relay::chain;
use crate::repair::assert_says;

const SHOP: &str = "CREATE TABLE customer (id INT PRIMARY KEY); \
    CREATE TABLE orders (id INT PRIMARY KEY, v INT, customer INT, FOREIGN KEY (customer) REFERENCES customer (id)); \
    CREATE TABLE item (id INT PRIMARY KEY, orders INT, FOREIGN KEY (orders) REFERENCES orders (id)); \
    CREATE TABLE django_migrations (id INT PRIMARY KEY); \
    INSERT INTO customer VALUES (1); INSERT INTO orders VALUES (1, 0, 1), (2, 0, 1); INSERT INTO item VALUES (1, 1)";

#[tokio::test]
async fn only_dependent_changes_wait_for_a_held_statement_and_all_that_is_listed_can_be_passed() {
    let Pair { sh, bj, deployment } = &Pair::start(SHOP, TWO_WAYS).await;
    wait_until(PATIENCE, "both sites report that nothing is held", async || {
        let (status, said) = try_weft(deployment, "held list --check").await;
        if status == Some(0) { Ok(()) } else { Err(said) }
    })
    .await;
    sh.execute("TRUNCATE shop.item").await;
    assert_eq!(wait_held(deployment, "bj.main", "TRUNCATE").await.tables, ["shop.item"]);

    // Inserts and updates in a parent do not wait.
    sh.execute("USE shop; INSERT INTO orders VALUES (3, 0, 1); UPDATE orders SET v = 1").await;
    let orders = "SELECT id, v FROM shop.orders ORDER BY id";
    wait_rows(bj, orders, &["1|1", "2|1", "3|1"]).await;

    // The record of the migration and a delete in the parent do wait. The grandparent does not.
    sh.execute(
        "USE shop; ALTER TABLE item ADD w INT; INSERT INTO item VALUES (2, 3, 7); INSERT INTO django_migrations VALUES (1); \
         DELETE FROM orders WHERE id = 1; TRUNCATE TABLE item; INSERT INTO item VALUES (3, 3, 8); \
         INSERT INTO customer VALUES (2)",
    )
    .await;
    wait_rows(bj, "SELECT COUNT(*) FROM shop.customer", &["2"]).await;
    let url = format!("{}/v1/held", deployment.admin_url(SH));
    let listed = wait_until(PATIENCE, "three held groups and two waiting statements", async || {
        let answer = deployment.client.get(&url).send().await.map_err(|error| error.to_string())?;
        let all: Vec<HeldTables> = answer.json().await.map_err(|error| error.to_string())?;
        let is_complete = all.len() == 3
            && all[0].waiting.len() == 2
            && all[0].sizes.len() == 1
            && all[0].held.pass.is_some();
        if is_complete { Ok(all) } else { Err(format!("{all:?}")) }
    })
    .await;
    let groups: Vec<String> = listed.iter().map(|one| one.held.tables.join(" ")).collect();
    assert_eq!(groups, ["shop.item", "shop.django_migrations", "shop.orders"]);
    assert_says(
        &weft(deployment, "held list --check", 1).await,
        &["bj.main", "ADD w INT", "TRUNCATE TABLE item"],
    );
    assert_eq!(bj.text(orders).await, ["1|1", "2|1", "3|1"]);
    assert_eq!(bj.text("SELECT id FROM shop.django_migrations").await, [""; 0]);

    // A statement that comes after the list was taken is not passed with it.
    sh.execute("DROP TABLE shop.item").await;
    let request =
        deployment.client.post(format!("{url}/pass")).json(&HeldSelection::of(&listed)).timeout(PATIENCE);
    let passed: PassedChanges = request.send().await.expect("it answers").json().await.expect("it is JSON");
    assert_eq!(passed, PassedChanges { passed: 3, gone: 0, problems: Vec::new() });
    wait_held(deployment, "bj.main", "DROP TABLE").await;
    assert_eq!(bj.text("SELECT * FROM shop.item").await, ["3|3|8"]);
    assert_eq!(bj.text(orders).await, ["2|1", "3|1"]);
    wait_rows(bj, "SELECT id FROM shop.django_migrations", &["1"]).await;

    assert_says(&weft(deployment, "held pass --all", 0).await, &["DROP TABLE"]);
    wait_alike(deployment, &[sh, bj]).await;
    weft(deployment, "held list --check", 0).await;
}

/// Starts `weft migrate` through the node of bj. Its command is a client of `server` that reads standard input.
fn start_migration(deployment: &Deployment, server: &Server, wait: &str) -> Child {
    let client = server.aim(server.flavour().client_program());
    let mut migrate = Command::new(program());
    migrate.args([
        "migrate",
        "sh-bj",
        "--from",
        "sh.main",
        "--wait",
        wait,
        "--admin",
        &deployment.admin_url(BJ),
        "--",
    ]);
    migrate.arg(client.get_program()).args(client.get_args()).arg("shop");
    migrate.envs(client.get_envs().filter_map(|(name, value)| Some((name, value?))));
    migrate.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it runs")
}

/// Has the command issue these statements and end. Returns the exit status of `weft migrate` and its report.
async fn finish_migration(mut migration: Child, statements: &str) -> (Option<i32>, String) {
    migration.stdin.take().expect("it is piped").write_all(statements.as_bytes()).expect("it reads");
    let ended = tokio::task::spawn_blocking(move || migration.wait_with_output()).await;
    let ended = ended.expect("no panic").expect("it ends");
    (ended.status.code(), String::from_utf8_lossy(&ended.stderr).into_owned())
}

#[tokio::test]
async fn one_approval_covers_the_statements_of_a_command_at_every_site_and_no_others() {
    let (servers, mut deployment) = sites_of(Flavour::MariaDb, &chain()).await;
    let [sh, bj, gz] = &servers;
    for name in ["a", "b", "c", "d"] {
        sh.execute(&format!("USE shop; CREATE TABLE {name} LIKE t; INSERT INTO {name} VALUES (1, 1)")).await;
    }
    wait_alike(&deployment, &servers.each_ref()).await;
    sh.execute("TRUNCATE shop.t").await;
    let earlier = wait_held(&deployment, "bj.main", "TRUNCATE shop.t").await;
    let running = "SELECT COUNT(*) FROM weft.migration WHERE finished = 0";

    // When it returns, the far site has everything. The earlier statement is neither approved nor in the way.
    let statements = "TRUNCATE a; ALTER TABLE a MODIFY v BIGINT; INSERT INTO a VALUES (2, 1 << 40);";
    let (status, report) = finish_migration(start_migration(&deployment, sh, "2m"), statements).await;
    assert_eq!(status, Some(0), "{report}");
    assert_eq!(gz.text("SELECT * FROM shop.a").await, ["2|1099511627776"]);
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.t").await, ["2"]);
    assert_says(&weft(&deployment, "audit", 0).await, &["migrate", "channel sh-bj"]);

    // The approval outlasts the node that stored it, and is still valid when a site gets the statement later.
    weft(&deployment, "channel pause bj-gz --to gz.main", 0).await;
    let migration = start_migration(&deployment, sh, "15s");
    wait_rows(sh, running, &["1"]).await;
    wait_until(PATIENCE, "a renewal", async || {
        let renewed =
            sh.text("SELECT id FROM weft.migration WHERE finished = 0 AND through_scn > after_scn").await;
        if renewed.is_empty() { Err("there is none".to_owned()) } else { Ok(()) }
    })
    .await;
    deployment.kill9(SH);
    deployment.start(SH);
    let (status, report) = finish_migration(migration, "DROP TABLE b;").await;
    assert_eq!(status, Some(1), "{report}");
    assert_says(&report, &["gz.main", "missing: DROP TABLE `b`"]);
    weft(&deployment, "channel resume bj-gz --to gz.main", 0).await;
    wait_rows(gz, "SHOW TABLES IN shop LIKE 'b'", &[]).await;

    // A command that fails has still issued its first statement.
    let (status, report) =
        finish_migration(start_migration(&deployment, sh, "2m"), "DROP TABLE c; DROP TABLE nothing;").await;
    assert_eq!(status, Some(1), "{report}");
    assert_eq!(gz.text("SHOW TABLES IN shop LIKE 'c'").await, [""; 0]);

    // Nothing is approved after the caller has died.
    let mut migration = start_migration(&deployment, sh, "2m");
    wait_rows(sh, running, &["1"]).await;
    migration.kill().expect("it is ours");
    migration.wait().expect("it ends");
    assert_goes_on(sh, gz).await;
    sh.execute("TRUNCATE shop.d").await;
    take(&deployment, "pass", &wait_held(&deployment, "bj.main", "TRUNCATE shop.d").await).await;
    take(&deployment, "pass", &earlier).await;
    for words in ["TRUNCATE shop.d", "TRUNCATE shop.t"] {
        take(&deployment, "pass", &wait_held(&deployment, "gz.main", words).await).await;
    }
    wait_alike(&deployment, &servers.each_ref()).await;
}

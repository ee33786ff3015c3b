//! Tests copies into a site that has no tables, or only empty ones.

use std::time::{Duration, Instant};

use cluster_tests::nodes::{program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, has_mysql};
use weft_actors::status::ChannelState;

use super::{COPY, Churn, USERS, beyond, edit, ended, make_users, one_side, wait_copies, waits_for, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_metric, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    a_site_is_filled_while_the_other_writes_and_nothing_comes_back
    rows_go_one_way_through_transforms_and_again_on_command
}

async fn a_site_is_filled_while_the_other_writes_and_nothing_comes_back(flavour: Flavour) {
    let mut pair = one_side(flavour, &format!("{BOTH_WAYS}limit.rows = 5000\n"), 10_000).await;
    // The child comes before its parent.
    let more = "USE shop; CREATE TABLE parent (id INT PRIMARY KEY); CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) \
                REFERENCES parent (id)); INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1); \
                CREATE DATABASE crm; CREATE TABLE crm.later (id INT PRIMARY KEY) SELECT 7 id";
    pair.sh.execute(more).await;
    let planned =
        ["note     [copy] at bj.main, channel orders: shop.child (about 1 row) will be created and copied\n"];
    assert_says(&weft(&pair.deployment, "check --accept auto-increment", 0).await, &planned);
    let churn = Churn::start(&pair.sh, 10_000);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;
    churn.finish().await;
    wait_equal(&[sh, bj], &["shop.users", "shop.child", "shop.parent"]).await;
    let listed = weft(deployment, "copy list", 0).await;
    assert_says(
        &listed,
        &["orders from sh.main to bj.main: 3 of 3 tables done", "  shop.child: done, 1 copied\n"],
    );
    assert!(!listed.contains("compared"), "the chunks alone were right: {listed}");
    assert_eq!(pair.state(ChannelState::Running).await.conflicts, 0);
    wait_metric(deployment, BJ, "weft_ledger_keys", |keys| (1.0..5_000.0).contains(&keys)).await;

    bj.execute("INSERT INTO shop.users (v) VALUES ('bj')").await;
    wait_rows(sh, "SELECT id > 10000 FROM shop.users WHERE v = 'bj'", &["1"]).await;
    assert!(deployment.direction(SH, "orders", "bj.main").await.expect("it runs").rows_applied <= 1);

    edit(deployment, "\"shop.*\"", "'shop.*', 'crm.*'");
    let planned = weft(deployment, "check --accept auto-increment", 0).await;
    assert!(planned.contains("crm.later (about") && !planned.contains("shop.users (about"), "{planned}");
    weft(deployment, "apply", 0).await;
    waits_for(deployment, "crm.later").await;
    ended(deployment).await;
    assert_eq!(bj.text("SELECT id FROM crm.later").await, ["7"]);
    weft(deployment, "verify", 0).await;
}

async fn rows_go_one_way_through_transforms_and_again_on_command(flavour: Flavour) {
    let transform = "batch_rows_max = 200\n[[channels.orders.transform]]\ntable = 'shop.users'\nrename_table = 'crm.people'\n\
                     rename_columns = { u = 'code' }\nwhere = 'u < 2000'\nmask = { v = 'sha256' }\n";
    let mut pair = Pair::bare([flavour; 2], &format!("{ONE_WAY}{COPY}{transform}")).await;
    make_users(&pair.sh, 3_000).await;
    // Columns are found in the definition by their quotes.
    pair.sh.execute("SET GLOBAL sql_quote_show_create = OFF").await;
    let churn = Churn::start(&pair.sh, 3_000);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;
    weft(deployment, "verify", 0).await;

    bj.execute("UPDATE crm.people SET v = 'wrong'; INSERT INTO crm.people VALUES (9999, 'own', NULL)").await;
    let again = "copy start orders --to bj.main --table people --anew";
    let planned = weft(deployment, &format!("{again} --dry-run"), 0).await;
    assert_says(
        &planned,
        &["will be renamed to weft.old_", "and created and copied\n", "nothing was changed"],
    );
    assert_says(&weft(deployment, &format!("{again} --wait"), 0).await, &["shop.users: done"]);
    churn.finish().await;
    let wanted = sh.text("SELECT id, SHA2(v, 256), u FROM shop.users WHERE u < 2000 ORDER BY id").await;
    let wanted: Vec<&str> = wanted.iter().map(String::as_str).collect();
    wait_rows(bj, "SELECT id, v, code FROM crm.people ORDER BY id", &wanted).await;
    let aside = bj.text("SHOW TABLES FROM weft LIKE 'old%'").await.join(" and ");
    assert_eq!(bj.text(&format!("SELECT v FROM weft.{aside} WHERE id = 9999")).await, ["own"]);
    assert_says(
        &weft(deployment, "audit", 0).await,
        &["copy channel orders", "to bj.main; recreate the target's tables; people"],
    );
    for (words, why) in [
        ("start orders --to sh.main", "orders --to bj.main"),
        ("start orders --to bj.main --table user", "user does not match exactly one table"),
        ("start orders --to bj.main --right bj.main", "--right must be sh.main"),
        ("stop orders", "no such copy"),
    ] {
        assert_says(&weft(deployment, &format!("copy {words}"), 1).await, &[why]);
    }
}

#[tokio::test]
async fn between_flavours_the_operator_makes_the_table_with_the_statement_that_is_printed() {
    if !has_mysql("a copy between flavours") {
        return;
    }
    let mut pair = Pair::bare([Flavour::MariaDb, Flavour::MySql], &format!("{BOTH_WAYS}{COPY}")).await;
    make_users(&pair.sh, 300).await;
    pair.sh.execute("CREATE TABLE shop.heap (v INT)").await;
    // What the second instance alone has comes to the first.
    let back = "CREATE DATABASE IF NOT EXISTS shop; CREATE TABLE shop.back (id INT PRIMARY KEY)";
    tokio::join!(pair.sh.execute(back), pair.bj.execute(back));
    pair.bj.execute("INSERT INTO shop.back VALUES (1)").await;
    let found = weft(&pair.deployment, "check", 1).await;
    assert_says(
        &found,
        &["error    [copy-refused] at bj.main, channel orders: table shop.heap", "like this"],
    );
    let mut of_users = found.lines().filter(|line| line.contains("`users`"));
    let statement = of_users.find_map(|line| line.split_once("like this: ")).expect("it is printed").1;
    pair.deployment.accept(&["auto-increment", "copy-refused"]);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    waits_for(deployment, "like this: CREATE DATABASE IF NOT EXISTS `shop`; CREATE TABLE `shop`.`users`")
        .await;
    assert_says(
        &weft(deployment, "copy start orders --to bj.main", 1).await,
        &["shop.heap cannot be copied"],
    );
    pair.state(ChannelState::Copying).await;
    bj.execute(statement).await;
    weft(deployment, "copy stop orders --table heap", 0).await;
    ended(deployment).await;
    assert_says(
        &weft(deployment, "copy list", 1).await,
        &["shop.heap: stopped", "shop.users: done, 300 copied"],
    );
    assert_eq!(bj.text("SELECT SUM(u) FROM shop.users").await, ["45150"]);
    assert_eq!(sh.text("SELECT id FROM shop.back").await, ["1"]);
}

#[tokio::test]
async fn a_table_that_cannot_be_made_or_filled_as_it_is_says_what_to_do() {
    let mut pair = one_side(Flavour::MariaDb, BOTH_WAYS, 1).await;
    let moods = "SET NAMES utf8mb4; CREATE TABLE shop.moods (id INT PRIMARY KEY, e ENUM('😀', '😎')) COLLATE utf8mb4_bin";
    let others = "USE shop; INSERT INTO moods VALUES (1, 2); CREATE SEQUENCE next; CREATE TABLE drawn (id INT PRIMARY KEY \
                  DEFAULT NEXTVAL(next)); INSERT INTO drawn VALUES (); CREATE TABLE old (id INT PRIMARY KEY) ENGINE = \
                  MyISAM SELECT 1 id";
    pair.sh.execute(&format!("{moods}; {others}")).await;
    let found = [
        "error    [copy-refused] at bj.main, channel orders: table shop.moods",
        "error    [not-transactional] at sh.main, channel orders: table shop.old",
        "is fixed, shop.old (about 1 row)",
    ];
    assert_says(&weft(&pair.deployment, "check", 1).await, &found);
    pair.deployment.accept(&["copy-refused", "not-transactional"]);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    for (words, typed) in [
        ("shop.old is not transactional", "ALTER TABLE shop.old ENGINE = InnoDB"),
        ("'shop.next' doesn't exist; create that object", "CREATE SEQUENCE shop.next"),
        ("you must restore them", moods),
    ] {
        waits_for(deployment, words).await;
        bj.execute(typed).await;
    }
    ended(deployment).await;

    sh.execute("CREATE TABLE shop.later (id INT PRIMARY KEY) SELECT 1 id").await;
    crate::pair::wait_rows(bj, "SHOW TABLES IN shop LIKE 'later'", &["later"]).await;
    ended(deployment).await;
    weft(deployment, "verify", 0).await;
    assert_eq!(deployment.direction(SH, "orders", "bj.main").await.expect("it runs").rows_applied, 0);
}

#[tokio::test]
async fn the_guides_account_is_told_what_it_lacks_to_make_a_table() {
    let mut pair = one_side(Flavour::MariaDb, BOTH_WAYS, 10).await;
    let accounts = crate::switch::accounts(Flavour::MariaDb);
    tokio::join!(pair.sh.execute(&accounts), pair.bj.execute(&accounts));
    edit(&pair.deployment, "//root@", "//weft@");
    pair.deployment.start_all().await;
    waits_for(&pair.deployment, "grant CREATE, REFERENCES on its schema to Weft's account").await;
    pair.bj.execute("GRANT CREATE, REFERENCES ON shop.* TO weft@'%'").await;
    assert_eq!(ended(&pair.deployment).await["rows"], 10);
}

#[tokio::test]
async fn a_limit_that_is_changed_holds_and_the_time_left_is_right() {
    let mut pair = one_side(Flavour::MariaDb, &format!("{ONE_WAY}limit.rows = 200\n"), 60_000).await;
    pair.sh.execute("ANALYZE TABLE shop.users").await;
    pair.bj.execute(USERS).await;
    pair.deployment.start_all().await;
    let deployment = &pair.deployment;
    beyond(deployment, 0).await;
    edit(deployment, "rows = 200", "rows = 5000");
    weft(deployment, "apply", 0).await;
    let rows = beyond(deployment, 20_000).await;
    let (began, told) =
        (Instant::now(), wait_copies(deployment, "it answers", |_| true).await[0]["seconds_left"].as_f64());
    wait_metric(deployment, BJ, "weft_copy_left_rows", |left| left > 0.0).await;
    assert_says(
        &pair.state(ChannelState::Copying).await.reason.unwrap_or_default(),
        &["0 of 1 table done", " s left"],
    );

    let waiting = format!(
        "stty cols 120; {} copy list --wait --admin {}",
        program().display(),
        deployment.admin_url(SH)
    );
    let mut terminal = std::process::Command::new("script");
    terminal.args(["--quiet", "--command", &waiting, "/dev/null"]).env("TERM", "xterm");
    let shown = tokio::task::spawn_blocking(move || terminal.output());
    let last = beyond(deployment, 55_000).await;
    let rate = (last - rows) as f64 / began.elapsed().as_secs_f64();
    ended(deployment).await;
    let (took, told) = (began.elapsed(), Duration::from_secs_f64(told.expect("it moves")));
    assert!((4_500.0..5_500.0).contains(&rate), "{rate} rows a second");
    assert!(told.abs_diff(took) < took / 3, "{told:?} were told, and it took {took:?}");
    let shown = shown.await.expect("it ran").expect("script is there").stdout;
    assert_says(
        &String::from_utf8_lossy(&shown),
        &["█░", " rows per second, ", "shop.users: done, 60000 copied"],
    );
}

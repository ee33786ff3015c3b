//! Tests statements that delete rows, or that the source logs instead of rows. The tests check which
//! directions stop, and how they resume.

use cluster_tests::nodes::{Deployment, PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions, initialise};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::copy::edit;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

on_both_flavours! {
    a_statement_that_takes_nothing_away_at_the_target_is_no_matter
    one_command_passes_over_all_statements_of_a_dump_that_was_loaded
    patterns_match_as_a_server_compares_names_that_ignores_case
    a_statement_stops_who_replicates_what_it_writes_through_a_view_a_trigger_or_a_routine
}

const CREATE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20)); CREATE DATABASE crm; \
    CREATE TABLE crm.people (id INT PRIMARY KEY, n INT DEFAULT 1); CREATE DATABASE ops; CREATE TABLE ops.checksums (id INT PRIMARY KEY)";
const CRM: &str = "[channels.crm]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"crm.*\"]\n";

fn flavours(test: &str) -> impl Iterator<Item = [Flavour; 2]> {
    [Flavour::MariaDb, Flavour::MySql]
        .into_iter()
        .filter(|flavour| flavour.is_there(test))
        .map(|one| [one; 2])
}

/// Runs the command of a reason, or one like it, at the target's node.
pub fn command(pair: &Pair, words: &str) {
    let admin = pair.deployment.admin_url(BJ);
    let words = words.split(' ').chain(["--admin", &admin]).collect::<Vec<_>>();
    let (status, out, err) = run_program(&words);
    assert_eq!(status, Some(0), "{words:?}: {out}{err}");
}

/// As pt-table-checksum does it, and whoever sets a session so by mistake.
#[tokio::test]
async fn a_session_that_logs_no_rows_stops_only_who_replicates_its_tables() {
    for flavours in flavours("a_session_that_logs_no_rows_stops_only_who_replicates_its_tables") {
        let pair = Pair::of(flavours, CREATE, &format!("{BOTH_WAYS}{CRM}")).await;
        let (sh, bj) = (&pair.sh, &pair.bj);
        sh.execute("SET SESSION binlog_format = 'STATEMENT'; INSERT INTO ops.checksums VALUES (1)").await;
        sh.execute("SET SESSION binlog_row_image = 'MINIMAL'; UPDATE ops.checksums SET id = 2").await;
        sh.execute("INSERT INTO shop.t VALUES (1, 'as rows')").await;
        wait_equal(&[sh, bj], &["shop.t"]).await;

        for (id, (session, says)) in [
            ("binlog_format = 'STATEMENT'", "logged 'INSERT INTO shop.t"),
            ("binlog_row_image = 'MINIMAL'", "binlog_row_image is not FULL"),
        ]
        .into_iter()
        .enumerate()
        {
            let change =
                if id == 0 { "INSERT INTO shop.t VALUES (2, 'x')" } else { "UPDATE shop.t SET v = 'x'" };
            sh.execute(&format!(
                "SET SESSION {session}; {change}; INSERT INTO crm.people (id) VALUES ({id})"
            ))
            .await;
            sh.execute(&format!("INSERT INTO shop.t VALUES (1{id}, 'behind it')")).await;
            pair.stop(StopCode::RowsNotLogged, &[says, "shop.t at bj.main"]).await;
            // The session's second change is of the other channel. The other direction continues.
            bj.execute(&format!("INSERT INTO shop.t VALUES (2{id}, 'the other way')")).await;
            wait_rows(sh, &format!("SELECT COUNT(*) FROM shop.t WHERE id = 2{id}"), &["1"]).await;
            pair.stop_of("crm", StopCode::RowsNotLogged, &["crm.people"]).await;
            pair.channel("skip");
            command(&pair, "channel skip crm --to bj.main");
            wait_rows(bj, &format!("SELECT COUNT(*) FROM shop.t WHERE id = 1{id}"), &["1"]).await;
        }
        let skipped =
            bj.text("SELECT incoming FROM weft.conflict WHERE verdict = 'skipped' ORDER BY id").await;
        assert!(skipped.len() == 4 && skipped[0].contains("INSERT INTO shop.t"), "{skipped:?}");

        sh.execute("SET SESSION binlog_format = 'STATEMENT'; DELETE FROM shop.t").await;
        sh.execute("INSERT INTO crm.people (id) VALUES (9)").await;
        pair.stop(StopCode::RowsNotLogged, &["DELETE FROM shop.t"]).await;
        wait_rows(bj, "SELECT id FROM crm.people", &["9"]).await;
    }
}

const PROGRAMS: &str = "USE ops; CREATE VIEW v AS SELECT * FROM shop.t; CREATE TABLE fires (id INT PRIMARY KEY); \
    CREATE PROCEDURE p(n INT) INSERT INTO shop.t VALUES (n, 'called'); \
    CREATE TRIGGER g AFTER INSERT ON fires FOR EACH ROW CALL p(NEW.id); \
    CREATE FUNCTION f(n INT) RETURNS INT DETERMINISTIC BEGIN CALL p(n); RETURN n; END; \
    CREATE VIEW calls AS SELECT f(4) AS n; \
    CREATE TRIGGER only_reads BEFORE INSERT ON checksums FOR EACH ROW SET @people = (SELECT COUNT(*) FROM crm.people); \
    CREATE DATABASE unread; CREATE VIEW unread.v AS SELECT * FROM shop.t; \
    CREATE DATABASE unseen; CREATE TABLE unseen.t (id INT PRIMARY KEY); \
    CREATE TRIGGER unseen.g AFTER INSERT ON unseen.t FOR EACH ROW INSERT INTO crm.people (id) VALUES (NEW.id); \
    CREATE USER weft@'%' IDENTIFIED BY 'p'; GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO weft@'%'; \
    GRANT ALL ON weft.* TO weft@'%'; GRANT ALL ON shop.* TO weft@'%'; GRANT ALL ON crm.* TO weft@'%'; \
    GRANT SELECT, SHOW VIEW, TRIGGER ON ops.* TO weft@'%'; GRANT SELECT ON unread.* TO weft@'%'";

/// It named no table of a channel, and was passed over with all that it had written.
async fn a_statement_stops_who_replicates_what_it_writes_through_a_view_a_trigger_or_a_routine(
    flavour: Flavour,
) {
    let routines = if flavour.is_mariadb() { "SELECT ON mysql.proc" } else { "SHOW_ROUTINE ON *.*" };
    let create = format!("{CREATE}; {PROGRAMS}; GRANT {routines} TO weft@'%'");
    let mut pair = Pair::servers_of([flavour; 2], &create, "", &format!("{BOTH_WAYS}{CRM}")).await;
    edit(&pair.deployment, "//root@", "//weft:p@");
    pair.deployment.accept(&["grant-replay"]);
    pair.deployment.start_all().await;
    let run = async |change: &str| {
        pair.sh.execute(&format!("USE ops; SET binlog_format = STATEMENT; {change}")).await
    };
    run("INSERT INTO checksums SELECT COUNT(*) FROM shop.t").await;
    for change in [
        "INSERT INTO v (id) VALUES (1)",
        "INSERT INTO fires VALUES (2)",
        "INSERT INTO checksums VALUES (F(3))",
        "INSERT INTO checksums SELECT n FROM calls",
    ] {
        run(change).await;
        pair.stop(StopCode::RowsNotLogged, &[change, "shop.t at bj.main"]).await;
        pair.channel("skip");
    }
    // Weft's account cannot see this trigger, so only a comparison finds its row.
    run("INSERT INTO unseen.t VALUES (1)").await;
    wait_found_different(&pair, "crm.people", "hidden_write").await;
    // The other channel has gone on until here.
    run("DELETE FROM unread.v").await;
    for channel in ["orders", "crm"] {
        pair.stop_of(channel, StopCode::RowsNotLogged, &["DELETE FROM unread.v"]).await;
    }
}

/// MariaDB logs the rows and the `ROLLBACK TO` of a transaction that also writes a MyISAM table.
#[tokio::test]
async fn a_rollback_to_a_savepoint_whose_name_a_function_reused_has_its_tables_compared() {
    let create = format!(
        "{CREATE}; CREATE TABLE ops.plain (id INT) ENGINE = MyISAM; CREATE FUNCTION ops.f() RETURNS INT DETERMINISTIC \
         BEGIN INSERT INTO ops.checksums VALUES (1); SAVEPOINT s; INSERT INTO ops.checksums VALUES (2); RETURN 1; END"
    );
    let pair = Pair::of([Flavour::MariaDb; 2], &create, BOTH_WAYS).await;
    let undone = "SAVEPOINT s; INSERT INTO shop.t VALUES (2, 'undone'); INSERT INTO ops.plain VALUES (1); DO ops.f(); ROLLBACK TO s";
    pair.sh.execute(&format!("BEGIN; INSERT INTO shop.t VALUES (1, 'kept'); {undone}; COMMIT")).await;
    wait_found_different(&pair, "shop.t", "ambiguous_rollback").await;
}

/// Waits until the status shows that the table was marked as unverified for this cause, and then found to differ.
async fn wait_found_different(pair: &Pair, table: &str, cause: &str) {
    wait_until(PATIENCE, "the difference is found", async || {
        let status = pair.deployment.status(SH).await?;
        let is_marked = status.unverified.iter().any(|one| one.table == table && one.cause.as_str() == cause);
        let is_found = status.differences.iter().any(|one| one.table == table);
        if is_marked && is_found {
            Ok(())
        } else {
            Err(format!("{:?} {:?}", status.unverified, status.differences))
        }
    })
    .await;
}

/// The operator types what the reason says, and the other direction does not stop at what was typed.
#[tokio::test]
async fn what_the_reason_says_ends_the_stop_for_both_directions() {
    for flavours in flavours("what_the_reason_says_ends_the_stop_for_both_directions") {
        let create = "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u (id INT PRIMARY KEY); CREATE TABLE w (id INT \
                      PRIMARY KEY)";
        let pair = Pair::of(flavours, create, BOTH_WAYS).await;
        let (sh, bj) = (&pair.sh, &pair.bj);
        sh.execute(
            "INSERT INTO shop.t VALUES (1); INSERT INTO shop.u VALUES (1); INSERT INTO shop.w VALUES (1)",
        )
        .await;
        wait_equal(&[sh, bj], &["shop.t", "shop.u", "shop.w"]).await;
        for statement in ["USE shop; TRUNCATE t", "DROP TABLE shop.u", "USE shop; RENAME TABLE w TO x"] {
            sh.execute(statement).await;
            let reason = pair.stop(StopCode::DdlNotReplicated, &[]).await;
            let (_, advice) = reason.split_once("run this at bj.main: ").expect("it says what to run");
            let (sql, then) = advice.split_once("; then run weft ").expect("and what continues");
            assert!(sql.starts_with("SET sql_log_bin = 0; "), "{reason}");
            bj.execute(sql).await;
            command(&pair, then.split_once(". ").expect("another way follows").0);
            pair.state(ChannelState::Running).await;
        }
        sh.execute("INSERT INTO shop.t VALUES (2); INSERT INTO shop.x VALUES (2)").await;
        bj.execute("INSERT INTO shop.t VALUES (3); INSERT INTO shop.x VALUES (3)").await;
        wait_equal(&[sh, bj], &["shop.t", "shop.x"]).await;
        assert_eq!(sh.text("SELECT COUNT(*) FROM shop.x").await, ["3"]);
        let log = pair.deployment.log(SH);
        assert!(!log.contains(StopCode::DdlNotReplicated.as_str()), "the other direction never stopped");
    }
}

async fn a_statement_that_takes_nothing_away_at_the_target_is_no_matter(flavour: Flavour) {
    let pair = Pair::of(
        [flavour; 2],
        "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE bare (id INT PRIMARY KEY)",
        BOTH_WAYS,
    );
    let pair = pair.await;
    pair.sh
        .execute(
            "DROP TABLE IF EXISTS shop.coupon; DROP DATABASE IF EXISTS shop_old; TRUNCATE shop.bare; \
             INSERT INTO shop.t VALUES (1)",
        )
        .await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    wait_until(PATIENCE, "they were looked at", async || {
        let log = pair.deployment.log(BJ);
        let passed = log.lines().filter(|line| line.contains("a statement that removes nothing")).count();
        if passed == 2 { Ok(()) } else { Err(format!("{passed}")) }
    })
    .await;
    assert!(!pair.deployment.log(BJ).contains(StopCode::DdlNotReplicated.as_str()));
}

/// A dump drops each table before it creates it again.
async fn one_command_passes_over_all_statements_of_a_dump_that_was_loaded(flavour: Flavour) {
    const TABLES: usize = 30;
    let names: Vec<String> = (0..TABLES).map(|n| format!("shop.t{n}")).collect();
    let of_each = |sql: &str| names.iter().map(|name| sql.replace('T', name)).collect::<Vec<_>>().join("; ");
    let pair =
        Pair::of([flavour; 2], &of_each("create table T (id int primary key, v int)"), BOTH_WAYS).await;
    pair.sh.execute(&of_each("insert into T values (1, 1), (2, 1)")).await;
    let tables: Vec<&str> = names.iter().map(String::as_str).collect();
    wait_equal(&[&pair.sh, &pair.bj], &tables).await;
    let load = "drop table if exists T; create table T (id int primary key, v int); insert into T values (1, 2), (2, 2)";
    pair.sh.execute(&of_each(load)).await;
    pair.stop(StopCode::DdlNotReplicated, &["--statements"]).await;
    // The node tells every second how far the source has come.
    wait_until(PATIENCE, "it is known at bj how far sh has come", async || {
        let told = |status: weft_actors::status::StatusReport| {
            status
                .sources
                .into_iter()
                .find(|source| source.instance == "sh.main")
                .and_then(|source| source.scn)
        };
        let (own, heard) = (pair.deployment.status(SH).await?, pair.deployment.status(BJ).await?);
        let (own, heard) = (told(own), told(heard));
        if own.is_some() && heard >= own { Ok(()) } else { Err(format!("{heard:?} of {own:?}")) }
    })
    .await;
    command(&pair, "channel skip orders --to bj.main --statements");
    wait_equal(&[&pair.sh, &pair.bj], &tables).await;
    pair.state(ChannelState::Running).await;
    let skipped = pair.bj.text("SELECT COUNT(*) FROM weft.conflict WHERE verdict = 'skipped'").await;
    assert_eq!(skipped, [TABLES.to_string()], "each is on the record");
    // Those that come later stop it again.
    pair.sh.execute("drop table shop.t0").await;
    pair.stop(StopCode::DdlNotReplicated, &["`shop`.`t0`"]).await;
}

#[tokio::test]
async fn a_name_that_a_latin1_client_wrote_is_the_tables() {
    for flavours in flavours("a_name_that_a_latin1_client_wrote_is_the_tables") {
        let channels = ONE_WAY.replace("shop.*", "shop.clé");
        let create = "CREATE TABLE `clé` (id INT PRIMARY KEY); CREATE TABLE `cle` (id INT PRIMARY KEY)";
        let pair = Pair::of(flavours, create, &channels).await;
        pair.sh.execute("INSERT INTO shop.`clé` VALUES (1)").await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.`clé`"]).await;
        let mut client = pair.sh.conn().await;
        client.query_drop("SET NAMES latin1").await.expect("the server answers");
        client.query_drop(b"TRUNCATE shop.cl\xe9".to_vec()).await.expect("the server answers");
        pair.stop(StopCode::DdlNotReplicated, &["TRUNCATE shop.clé"]).await;
    }
}

async fn patterns_match_as_a_server_compares_names_that_ignores_case(flavour: Flavour) {
    const IGNORES_CASE: &str = "--lower-case-table-names=1";
    let channels = ONE_WAY.replace("\"shop.*\"", "\"Shop.*\", \"!shop.Audit\", \"shop.Missing\"");
    // MySQL takes the setting only when its data directory is made.
    let made = tempfile::tempdir().expect("a temporary directory");
    let data = made.path().join("data");
    initialise(flavour, &data, &[IGNORES_CASE]);
    let start = |id| Server::start_from(&data, ServerOptions::of(flavour, id).arg(IGNORES_CASE));
    let (sh, bj) = tokio::join!(start(11), start(12));
    let mut pair = Pair { deployment: Deployment::new(&["sh", "bj"], &[&sh, &bj], "", &channels), sh, bj };
    for server in [&pair.sh, &pair.bj] {
        server
            .execute(
                "CREATE DATABASE shop; CREATE TABLE shop.Orders (id INT PRIMARY KEY); CREATE TABLE shop.audit (id INT \
                 PRIMARY KEY)",
            )
            .await;
    }
    let (status, out, err) =
        run_program(&["check", "--config", &pair.deployment.config().display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
    let unmatched: Vec<&str> = out.lines().filter(|line| line.contains("[no-match]")).collect();
    assert!(unmatched.len() == 1 && unmatched[0].contains("'shop.Missing'"), "{out}");
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO SHOP.audit VALUES (1); INSERT INTO Shop.ORDERS VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.orders", &["1"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.audit").await, ["0"]);
    pair.sh.execute("TRUNCATE Shop.ORDERS").await;
    pair.stop(StopCode::DdlNotReplicated, &["TRUNCATE TABLE `shop`.`orders`"]).await;
}

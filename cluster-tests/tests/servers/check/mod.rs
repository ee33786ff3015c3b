//! Tests `weft check` on real servers: its findings, and that the fixes which it prints work.

mod mysql;

use std::path::Path;

use cluster_tests::servers::{Server, ServerOptions};
use weft::check::{self, Finding, Level};
use weft::config::Deployment;

/// Two servers and the deployment that joins their schema `shop` both ways.
struct Pair {
    sh: Server,
    bj: Server,
    login: String,
}

impl Pair {
    async fn start(sh: ServerOptions, bj: ServerOptions) -> Pair {
        let (sh, bj) = futures::join!(Server::start(sh), Server::start(bj));
        for server in [&sh, &bj] {
            server.execute("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, a INT)").await;
        }
        Pair { sh, bj, login: "root".to_owned() }
    }

    async fn good() -> Pair {
        let durable = |id| ServerOptions::new(id).durable().arg("--secure-timestamp=SUPER");
        Pair::start(durable(1), durable(2)).await
    }

    fn deployment(&self) -> Deployment {
        let site = |name: &str, server: &Server, port: u16| {
            format!(
                "[sites.{name}.instances.main]\nurl = \"mysql://{}@127.0.0.1:{}\"\n\
                 [sites.{name}.nodes.{name}-1]\npeer = \"127.0.0.1:{port}\"\n\
                 admin = \"127.0.0.1:{}\"\ndata = \"{name}\"\n",
                self.login,
                server.port(),
                port + 1
            )
        };
        let text = format!(
            "cluster = \"shop\"\n{}{}[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n",
            site("sh", &self.sh, 10),
            site("bj", &self.bj, 20)
        );
        Deployment::parse(Path::new("weft.toml"), &text).expect("a good configuration")
    }

    async fn check(&self) -> Vec<Finding> {
        check::run(&self.deployment(), None).await.expect("nothing to resolve")
    }

    /// Codes of what is found at one instance.
    async fn codes(&self, instance: &str) -> Vec<&'static str> {
        let findings = self.check().await;
        findings.iter().filter(|f| f.instance.as_deref() == Some(instance)).map(|f| f.code).collect()
    }
}

/// The SQL statements of a fix, without the words around them.
fn statement(fix: &str) -> String {
    let verbs = ["SET ", "GRANT ", "ALTER ", "CREATE ", "DROP ", "STOP ", "RESET "];
    let parts = fix.split("; ").filter_map(|part| part.rsplit(": ").next());
    let statements = Vec::from_iter(parts.filter(|part| verbs.iter().any(|verb| part.starts_with(verb))));
    assert!(!statements.is_empty(), "there is no statement in: {fix}");
    statements.join("; ")
}

#[tokio::test]
async fn good_servers_are_ready_and_each_bad_setting_is_found_and_fixed_by_its_statement() {
    let pair = Pair::good().await;
    assert_eq!(pair.check().await, []);
    for (setting, code) in [
        ("binlog_format = STATEMENT", "binlog-format"),
        ("binlog_format = MIXED", "binlog-format"),
        ("binlog_row_image = MINIMAL", "row-image"),
        ("binlog_row_metadata = NO_LOG", "row-metadata"),
        ("server_id = 2", "server-id"),
        ("read_only = ON", "read-only"),
        ("slave_exec_mode = IDEMPOTENT", "slave-exec-mode"),
        ("slave_run_triggers_for_rbr = YES", "slave-triggers"),
        ("sync_binlog = 0", "durability"),
        ("binlog_expire_logs_seconds = 60", "retention"),
    ] {
        pair.sh.execute(&format!("SET GLOBAL {setting}")).await;
        let findings = pair.check().await;
        assert_eq!(findings.len(), 1, "{setting}: {findings:?}");
        assert_eq!((findings[0].code, findings[0].instance.as_deref()), (code, Some("sh.main")));
        pair.sh.execute(&statement(&findings[0].fix)).await;
        assert_eq!(pair.check().await, [], "after {}", findings[0].fix);
    }
}

#[tokio::test]
async fn small_packets_are_found_at_the_target_that_has_them() {
    let pair = Pair::good().await;
    pair.bj.execute("SET GLOBAL max_allowed_packet = 8388608").await;
    let findings = pair.check().await;
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!((findings[0].code, findings[0].instance.as_deref()), ("max-allowed-packet", Some("bj.main")));
    pair.bj.execute(&statement(&findings[0].fix)).await;
    assert_eq!(pair.check().await, []);
}

#[tokio::test]
async fn a_user_without_rights_is_told_the_grants_that_make_it_ready() {
    let mut pair = Pair::good().await;
    let create = "CREATE USER weft@'127.0.0.1' IDENTIFIED BY 'p w'";
    futures::join!(pair.sh.execute(create), pair.bj.execute(create));
    pair.login = "weft:wrong".to_owned();
    assert_eq!(pair.codes("sh.main").await, ["access-denied"]);
    pair.login = "weft:p%20w".to_owned();
    let codes = pair.codes("sh.main").await;
    assert_eq!(codes, ["grant-binlog", "grant-schema", "grant-sql", "grant-replay", "grant-slave-monitor"]);
    let fatal = check::fatal(&pair.deployment(), "sh.main").await.expect("nothing to resolve");
    assert_eq!(
        fatal.iter().map(|f| f.code).collect::<Vec<_>>(),
        ["grant-binlog", "grant-schema", "grant-sql"]
    );
    for finding in pair.check().await {
        let server = if finding.instance.as_deref() == Some("sh.main") { &pair.sh } else { &pair.bj };
        server.execute(&statement(&finding.fix)).await;
    }
    assert_eq!(pair.check().await, []);
    each_of_two_accounts_is_told_only_its_own_grants(pair).await;
}

/// Continues on the same servers, with a separate `apply` account at sh.
async fn each_of_two_accounts_is_told_only_its_own_grants(mut pair: Pair) {
    pair.sh
        .execute("CREATE USER reader@'127.0.0.1'; CREATE USER writer@'127.0.0.1' IDENTIFIED BY 'hunter2'")
        .await;
    pair.login = "reader".to_owned();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let apply = "apply = { user = 'writer', password_file = 'password' }\n[sites.sh.nodes";
    let text = pair.deployment().text().replace("[sites.sh.nodes", apply);
    let deployment = Deployment::parse(&directory.path().join("weft.toml"), &text).expect("it is sound");
    let found = async || check::run(&deployment, Some("sh")).await.expect("the password file is there");

    std::fs::write(directory.path().join("password"), "hunter3").expect("writable");
    let denied = found().await;
    assert_eq!(Vec::from_iter(denied.iter().map(|finding| finding.code)), ["access-denied"]);
    assert!(denied[0].fix.contains("'writer'@") && !format!("{denied:?}").contains("hunter"), "{denied:?}");

    std::fs::write(directory.path().join("password"), "hunter2\n").expect("writable");
    for finding in found().await {
        pair.sh.execute(&statement(&finding.fix)).await;
    }
    assert_eq!(found().await, []);
    let reader = pair.sh.text("SHOW GRANTS FOR reader@'127.0.0.1'").await.join("\n");
    assert!(reader.contains("GRANT SELECT ON `shop`.*") && !reader.contains("BINLOG REPLAY"), "{reader}");
    let writer = pair.sh.text("SHOW GRANTS FOR writer@'127.0.0.1'").await.join("\n");
    assert!(writer.contains("BINLOG REPLAY") && !writer.contains("REPLICATION SLAVE"), "{writer}");

    // The information schema shows neither of these to the account that only reads.
    let hidden = "CREATE TABLE shop.child (id INT PRIMARY KEY, t INT, FOREIGN KEY (t) REFERENCES shop.t (id) ON DELETE \
                  CASCADE ON UPDATE SET NULL); CREATE TRIGGER shop.audit BEFORE INSERT ON shop.t FOR EACH ROW SET @seen = 1";
    pair.sh.execute(hidden).await;
    let codes = Vec::from_iter(found().await.iter().map(|finding| finding.code));
    assert!(codes.contains(&"cascade") && codes.contains(&"triggers"), "{codes:?}");
}

#[tokio::test]
async fn a_new_servers_anonymous_user_is_dropped_and_the_account_made_as_advised() {
    let mut pair = Pair::good().await;
    let anonymous = "CREATE USER IF NOT EXISTS ''@'localhost'";
    futures::join!(pair.sh.execute(anonymous), pair.bj.execute(anonymous));
    pair.login = "weft:p".to_owned();
    for finding in pair.check().await {
        assert_eq!((finding.level, finding.code), (Level::Error, "access-denied"));
        let statements = statement(&finding.fix);
        assert!(statements.contains("CREATE USER IF NOT EXISTS 'weft'@'%'"), "{finding}");
        let server = if finding.instance.as_deref() == Some("sh.main") { &pair.sh } else { &pair.bj };
        server.execute(&statements.replace('…', "p")).await;
    }
    assert_eq!(pair.codes("sh.main").await, ["grant-sql", "grant-replay", "grant-slave-monitor"]);
}

#[tokio::test]
async fn the_deciding_column_that_is_advised_fills_itself_and_leaves_old_rows_equal() {
    let pair = Pair::good().await;
    let table =
        "CREATE TABLE shop.ruled (id INT PRIMARY KEY, v INT); INSERT INTO shop.ruled VALUES (1, 1), (2, 2)";
    futures::join!(pair.sh.execute(table), pair.bj.execute(table));
    let text = format!("{}\nconflict = 'column'\ncolumn = 'changed'\n", pair.deployment().text());
    let deployment = Deployment::parse(Path::new("weft.toml"), &text).expect("it is sound");
    let findings = check::run(&deployment, Some("sh")).await.expect("nothing to resolve");
    let lacking = findings.iter().find(|finding| finding.what.contains("shop.ruled")).expect("it is named");
    assert_eq!((lacking.level, lacking.code), (Level::Error, "no-deciding-column"));
    pair.sh.execute(&statement(&lacking.fix)).await;
    pair.sh.execute("UPDATE shop.ruled SET v = 0 WHERE id = 2; INSERT INTO shop.ruled (id) VALUES (3)").await;
    assert_eq!(pair.sh.text("SELECT id FROM shop.ruled WHERE changed IS NOT NULL").await, ["2", "3"]);
}

#[tokio::test]
async fn without_the_right_to_create_the_schema_its_statements_are_printed_and_work() {
    let mut pair = Pair::good().await;
    let rights = "CREATE USER weft@'127.0.0.1'; \
                  GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN, SLAVE MONITOR, SELECT, INSERT, \
                  UPDATE, DELETE ON *.* TO weft@'127.0.0.1'";
    futures::join!(pair.sh.execute(rights), pair.bj.execute(rights));
    pair.login = "weft".to_owned();
    let findings = pair.check().await;
    assert_eq!(findings.iter().map(|f| f.code).collect::<Vec<_>>(), ["grant-schema", "grant-schema"]);
    assert!(findings[0].fix.contains("weft check --print-schema"), "{}", findings[0]);
    let (_, statements, _) = cluster_tests::nodes::run_program(&["check", "--print-schema"]);
    pair.sh.execute(statements.trim_end()).await;
    assert_eq!(pair.sh.text("SELECT COUNT(*) FROM weft.mark").await, ["0"]);
    assert_eq!(
        pair.sh.text("SELECT COUNT(*) FROM weft.ddl, weft.copy").await,
        ["0"],
        "those made on demand too"
    );
    assert_eq!(check::fatal(&pair.deployment(), "sh.main").await.expect("nothing to resolve"), []);
}

#[tokio::test]
async fn a_binlog_that_is_off_or_filtered_and_a_server_that_is_gone_are_errors() {
    let filtered =
        ServerOptions::new(2).durable().arg("--secure-timestamp=SUPER").arg("--binlog-ignore-db=weft");
    let off = ServerOptions::new(1).durable().arg("--secure-timestamp=SUPER").arg("--skip-log-bin");
    let mut pair = Pair::start(off, filtered).await;
    assert_eq!(pair.codes("sh.main").await, ["binlog-off"]);
    assert_eq!(pair.codes("bj.main").await, ["binlog-filter"]);
    pair.bj.kill9();
    let findings = pair.check().await;
    assert_eq!(findings.iter().map(|f| f.code).collect::<Vec<_>>(), ["unreachable", "binlog-off"]);
    assert_eq!(findings[0].instance.as_deref(), Some("bj.main"));
    let fatal = check::fatal(&pair.deployment(), "bj.main").await.expect("nothing to resolve");
    assert_eq!(fatal, []);
    let of_site = check::run(&pair.deployment(), Some("sh")).await.expect("nothing to resolve");
    assert_eq!(of_site.iter().map(|f| f.code).collect::<Vec<_>>(), ["binlog-off"]);
}

#[tokio::test]
async fn tables_that_cannot_go_both_ways_are_named_at_their_instance() {
    let pair = Pair::good().await;
    let parent = "CREATE TABLE shop.parent (id INT PRIMARY KEY)";
    for (create, table, level, code) in [
        ("CREATE TABLE shop.x (a INT)", "shop.x", Level::Warning, "no-primary-key"),
        (
            "CREATE TABLE shop.x (id INT PRIMARY KEY) ENGINE = MyISAM",
            "shop.x",
            Level::Error,
            "not-transactional",
        ),
        (
            "CREATE TABLE shop.x (id INT PRIMARY KEY) ENGINE = Aria",
            "shop.x",
            Level::Error,
            "not-transactional",
        ),
        (
            "CREATE TABLE shop.x (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES shop.parent (id) \
             ON DELETE CASCADE ON UPDATE SET NULL)",
            "shop.x",
            Level::Error,
            "cascade",
        ),
        (
            "CREATE TABLE shop.x (id INT PRIMARY KEY, n INT, p INT, KEY (n), FOREIGN KEY (p) REFERENCES shop.x (id), \
             FOREIGN KEY (p) REFERENCES shop.x (n))",
            "shop.x",
            Level::Warning,
            "foreign-key",
        ),
        (
            "CREATE TABLE shop.x (id INT PRIMARY KEY); CREATE TRIGGER shop.fire BEFORE INSERT ON shop.x FOR EACH ROW \
             SET NEW.id = NEW.id",
            "shop.x",
            Level::Warning,
            "triggers",
        ),
        ("CREATE TABLE shop.x (id INT AUTO_INCREMENT PRIMARY KEY)", "shop.x", Level::Error, "auto-increment"),
    ] {
        for server in [&pair.sh, &pair.bj] {
            server.execute(&format!("DROP TABLE IF EXISTS shop.x, shop.parent; {parent}; {create}")).await;
        }
        let findings = pair.check().await;
        let at_sh: Vec<&Finding> =
            findings.iter().filter(|f| f.instance.as_deref() == Some("sh.main")).collect();
        assert_eq!(at_sh.len(), 1, "{create}: {findings:?}");
        assert_eq!(
            (at_sh[0].level, at_sh[0].code, at_sh[0].channel.as_deref()),
            (level, code, Some("orders"))
        );
        assert!(at_sh[0].what.contains(table), "{}", at_sh[0].what);
    }
    pair.bj.execute("DROP TABLE shop.x; ALTER TABLE shop.t ADD b INT").await;
    assert_eq!(pair.codes("bj.main").await, ["table-differs", "no-table"]);
    for (server, collation) in [(&pair.sh, "utf8mb4_bin"), (&pair.bj, "utf8mb4_general_ci")] {
        let create = format!("CREATE TABLE shop.x (a VARCHAR(9) COLLATE {collation} PRIMARY KEY)");
        server.execute(&format!("DROP TABLE IF EXISTS shop.x; {create}")).await;
    }
    assert_eq!(pair.codes("bj.main").await, ["key-differs", "table-differs"]);
}

#[tokio::test]
async fn clocks_that_differ_and_users_who_set_the_time_are_told_of() {
    let free = ServerOptions::new(1).durable();
    let late = ServerOptions::new(2).durable().arg("--secure-timestamp=SUPER").an_hour_behind();
    let findings = Pair::start(free, late).await.check().await;
    let found: Vec<_> = findings.iter().map(|f| (f.level, f.code, f.instance.as_deref())).collect();
    assert_eq!(found.len(), 2, "{findings:?}");
    assert!(found.contains(&(Level::Warning, "set-timestamp", Some("sh.main"))), "{findings:?}");
    assert!(
        found.iter().any(|(level, code, _)| (*level, *code) == (Level::Warning, "clocks")),
        "{findings:?}"
    );
}

/// Both sites would give their new rows the same numbers.
#[tokio::test]
async fn the_statements_for_auto_increment_interleave_the_sites() {
    let pair = Pair::good().await;
    for server in [&pair.sh, &pair.bj] {
        server.execute("CREATE TABLE shop.x (id INT AUTO_INCREMENT PRIMARY KEY, a INT)").await;
    }
    let findings = pair.check().await;
    assert_eq!(findings.iter().map(|f| f.code).collect::<Vec<_>>(), ["auto-increment"]);
    // A restart forgets SET GLOBAL.
    assert!(findings[0].fix.contains("option file"), "{}", findings[0].fix);
    let guide = include_str!("../../../../docs/quick-start.md");
    for setting in ["auto_increment_increment", "auto_increment_offset"] {
        assert!(
            guide.lines().any(|line| line.trim_start().starts_with(setting)),
            "{setting} in the option file"
        );
    }
    let fixes: Vec<&str> = findings[0].fix.split("; ").collect();
    for (server, instance) in [(&pair.sh, "sh.main"), (&pair.bj, "bj.main")] {
        let place = format!("at {instance}: ");
        let fix = fixes.iter().find_map(|fix| fix.strip_prefix(&*place)).expect("a statement for each site");
        server.execute(fix).await;
        server.execute("INSERT INTO shop.x (a) VALUES (1), (2), (3)").await;
    }
    assert_eq!(pair.check().await, []);
    let numbers = "SELECT id % 2, COUNT(*) FROM shop.x GROUP BY id % 2";
    let (sh, bj) = (pair.sh.text(numbers).await, pair.bj.text(numbers).await);
    assert!(sh.len() == 1 && bj.len() == 1 && sh != bj, "{sh:?} {bj:?}");
}

#[tokio::test]
async fn native_replication_in_a_circle_is_found_and_its_statement_ends_it() {
    let pair = Pair::good().await;
    let change = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {}, MASTER_USER = 'root', MASTER_USE_GTID = no",
        pair.sh.port()
    );
    pair.bj.execute(&change).await;
    let findings = pair.check().await;
    assert_eq!(findings.iter().map(|f| f.code).collect::<Vec<_>>(), ["native-circle"], "{findings:?}");
    assert_eq!(findings[0].instance.as_deref(), Some("bj.main"));
    pair.bj.execute(&statement(&findings[0].fix)).await;
    assert_eq!(pair.check().await, []);
}

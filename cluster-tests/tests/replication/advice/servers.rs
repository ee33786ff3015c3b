//! Tests the advice for wrong server settings and accounts, and for other stops that do not concern a single
//! table.

use cluster_tests::nodes::{PATIENCE, has_small_disks, run_program};
use cluster_tests::servers::{Flavour, Server, ServerOptions, has_mysql};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::copy::{edit, ended};
use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_metric, wait_rows};
use crate::statements::command;

/// Breaks a server, and says what ends that.
struct Setting {
    at_source: bool,
    breaks: &'static str,
    code: StopCode,
    /// The reason has this.
    words: &'static str,
    /// What the words stand for, typed at that server; None: the words themselves.
    typed: Option<&'static str>,
}

const LOCKED: Setting = Setting {
    at_source: false,
    breaks: "ALTER USER weft@'%' ACCOUNT LOCK",
    code: StopCode::LoginRefused,
    words: "ALTER USER 'weft'@'%' ACCOUNT UNLOCK",
    typed: None,
};

const AUDITED: Setting = Setting {
    at_source: false,
    breaks: "SET GLOBAL init_connect = 'INSERT INTO audit.logins VALUES (USER())'",
    code: StopCode::DatabaseUnavailable,
    words: "correct init_connect",
    typed: Some("SET GLOBAL init_connect = ''"),
};

const EXPIRED: Setting = Setting {
    at_source: true,
    breaks: "ALTER USER weft@'%' PASSWORD EXPIRE",
    code: StopCode::LoginRefused,
    words: "ALTER USER 'weft'@'%' IDENTIFIED BY '…'",
    typed: Some("ALTER USER 'weft'@'%' IDENTIFIED BY 'p'"),
};

const SETTINGS: &[Setting] = &[
    Setting {
        at_source: false,
        breaks: "SET GLOBAL read_only = ON",
        code: StopCode::ReadOnly,
        words: "SET GLOBAL read_only = OFF",
        typed: None,
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL binlog_format = 'STATEMENT'",
        code: StopCode::ServerSetting,
        words: "SET GLOBAL binlog_format = ROW",
        typed: None,
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL init_connect = 'SET sql_log_bin = 0'",
        code: StopCode::ServerSetting,
        words: "Remove sql_log_bin from init_connect",
        typed: Some("SET GLOBAL init_connect = ''"),
    },
    LOCKED,
    EXPIRED,
    AUDITED,
    Setting {
        at_source: false,
        breaks: "SET GLOBAL max_prepared_stmt_count = 0",
        code: StopCode::ServerLimit,
        words: "Raise max_prepared_stmt_count",
        typed: Some("SET GLOBAL max_prepared_stmt_count = DEFAULT"),
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL max_binlog_cache_size = 65536",
        code: StopCode::ServerLimit,
        words: "Raise max_binlog_cache_size",
        typed: Some("SET GLOBAL max_binlog_cache_size = DEFAULT"),
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL max_allowed_packet = 1048576",
        code: StopCode::ServerLimit,
        words: "SET GLOBAL max_allowed_packet = 4194304",
        typed: None,
    },
    Setting {
        at_source: false,
        breaks: "REVOKE SELECT, INSERT, UPDATE, DELETE ON shop.* FROM weft@'%'",
        code: StopCode::MissingPrivilege,
        words: "GRANT SELECT, INSERT, UPDATE, DELETE on the tables",
        typed: Some("GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO weft@'%'"),
    },
    Setting {
        at_source: false,
        breaks: "ALTER USER weft@'%' WITH MAX_USER_CONNECTIONS 1",
        code: StopCode::DatabaseUnavailable,
        words: "raise the account's resource limit",
        typed: Some("ALTER USER weft@'%' WITH MAX_USER_CONNECTIONS 100"),
    },
    Setting {
        at_source: true,
        breaks: "REVOKE REPLICATION SLAVE ON *.* FROM weft@'%'",
        code: StopCode::MissingPrivilege,
        words: "GRANT REPLICATION SLAVE ON *.* TO 'weft'@'%'",
        typed: None,
    },
    Setting {
        at_source: true,
        breaks: "REVOKE ALL ON weft.* FROM weft@'%'",
        code: StopCode::MissingPrivilege,
        words: "CREATE DATABASE IF NOT EXISTS weft; GRANT ALL PRIVILEGES ON weft.* TO 'weft'@'%'; GRANT \
                SELECT, REPLICATION SLAVE, BINLOG MONITOR ON *.* TO 'weft'@'%'",
        typed: None,
    },
];

/// The guide's account.
pub const ACCOUNT: &str = "CREATE USER weft@'%' IDENTIFIED BY 'p'; GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG \
    ADMIN, SLAVE MONITOR ON *.* TO weft@'%'; GRANT ALL ON weft.* TO weft@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON \
    shop.* TO weft@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON crm.* TO weft@'%'";
const WRONG_TRANSFORM: &str = "[channels.people]\nfrom = \"sh.main\"\nto = \"bj.main\"\nconflict = \"none\"\ntables = \
    [\"crm.people\"]\naccept = [\"transform\"]\n[[channels.people.transform]]\ntable = \"crm.people\"\nwhere = \"regio = 1\"\n";
const TWO_WAYS: &str = "[channels.notes]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"crm.notes\"]\n";

/// Of a server's settings and its accounts, of the configuration, and of what came too late.
#[tokio::test]
async fn what_is_advised_about_servers_and_the_configuration_ends_the_stop() {
    let channels = format!("{ONE_WAY}{WRONG_TRANSFORM}{TWO_WAYS}");
    let window = "conflict_window = \"60s\"";
    let mut pair = Pair::with_of([Flavour::MariaDb; 2], &[], window, &channels).await;
    for server in [&pair.sh, &pair.bj] {
        let create = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v LONGTEXT); CREATE DATABASE crm; CREATE TABLE \
                      crm.people (id INT PRIMARY KEY, region INT); CREATE TABLE crm.notes (id INT PRIMARY KEY, v INT)";
        server.execute(&format!("{create}; {ACCOUNT}")).await;
    }
    let config = pair.deployment.config();
    let text = std::fs::read_to_string(&config).expect("written").replace("//root@", "//weft:p@");
    // What sh takes for new enough is too old at bj.
    let text = text.replacen("\"60s\"", "\"1h\"", 1);
    std::fs::write(&config, &text).expect("writable");
    pair.deployment.start_all().await;

    // Nothing is too old for a ledger that has dropped nothing yet, and it drops nothing that a stopped direction has not passed.
    wait_metric(&pair.deployment, BJ, "weft_ledger_horizon_timestamp_seconds", |horizon| horizon > 0.0).await;
    pair.sh.execute("INSERT INTO crm.people VALUES (1, 1)").await;
    // As a binlog that is read back in has it.
    pair.sh.execute("SET timestamp = UNIX_TIMESTAMP() - 3600; INSERT INTO crm.notes VALUES (1, 1)").await;
    pair.stop_of("notes", StopCode::ConflictWindow, &["crm.notes"]).await;
    command(&pair, "channel skip notes --to bj.main");
    command(&pair, "copy start notes --to bj.main --table crm.notes --right sh.main");
    ended(&pair.deployment).await;
    pair.sh.execute("INSERT INTO crm.notes VALUES (2, 2)").await;
    wait_rows(&pair.bj, "SELECT id FROM crm.notes ORDER BY id", &["1", "2"]).await;

    break_and_mend(&pair, SETTINGS).await;

    pair.stop_of("people", StopCode::TransformFailed, &["has no column regio"]).await;

    // Nobody told Weft of the new password.
    for server in [&pair.sh, &pair.bj] {
        server.execute("ALTER USER weft@'%' IDENTIFIED BY 'q'").await;
    }
    new_sessions(&pair, true).await;
    new_sessions(&pair, false).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (100, 'x')").await;
    pair.stop(StopCode::LoginRefused, &["user or password"]).await;
    std::fs::write(&config, text.replace("weft:p@", "weft:q@").replace("regio =", "region ="))
        .expect("writable");
    // The advised packet size at bj is still below that of sh.
    pair.deployment.accept(&["max-allowed-packet"]);
    command(&pair, &format!("apply --config {}", config.display()));
    wait_rows(&pair.bj, "SELECT id FROM shop.t WHERE id = 100", &["100"]).await;
    wait_rows(&pair.bj, "SELECT id FROM crm.people", &["1"]).await;

    // The table was altered before anybody read its first rows.
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let table = "CREATE TABLE shop.new (id INT PRIMARY KEY, v INT)";
    pair.bj.execute(table).await;
    let altered = "INSERT INTO shop.new VALUES (1, 1); ALTER TABLE shop.new ADD w INT";
    pair.sh.execute(&format!("SET GLOBAL binlog_row_metadata = NO_LOG; {table}; {altered}")).await;
    pair.deployment.start(SH);
    pair.stop(StopCode::DefinitionUnknown, &["shop.new"]).await;
    pair.sh.execute("ALTER TABLE shop.new DROP w").await;
    wait_rows(&pair.bj, "SELECT id, v FROM shop.new", &["1|1"]).await;

    pair.bj.execute("SET sql_log_bin = 0; DROP DATABASE weft").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (101, 'x')").await;
    pair.stop(StopCode::WeftSchema, &["Restart the node that runs this direction"]).await;
    assert_eq!(pair.deployment.terminate(BJ), Some(0));
    pair.deployment.start(BJ);
    wait_rows(&pair.bj, "SELECT id FROM shop.t WHERE id = 101", &["101"]).await;
    assert_eq!(
        pair.bj.text("SELECT COUNT(*) FROM shop.t").await,
        pair.sh.text("SELECT COUNT(*) FROM shop.t").await
    );
}

/// Breaks each, reads the reason, does what it says, and sees rows arrive again.
async fn break_and_mend(pair: &Pair, settings: &[Setting]) {
    for (id, Setting { at_source, breaks, code, words, typed }) in settings.iter().enumerate() {
        let server = if *at_source { &pair.sh } else { &pair.bj };
        // Whoever knocks at a full server takes the operator's spare session for a moment.
        let mut operator = server.conn().await;
        operator.query_drop(*breaks).await.expect(breaks);
        new_sessions(pair, *at_source).await;
        pair.sh
            .execute(&format!(
                "INSERT INTO shop.t VALUES ({id}, REPEAT('x', 2000000)), (-1 - {id}, REPEAT('x', 50000))"
            ))
            .await;
        pair.stop(*code, &[*words]).await;
        if breaks.contains("offline_mode") || breaks.contains("MAX_USER_CONNECTIONS") {
            wait_until(PATIENCE, "weft check says the same", async || {
                let (_, out, _) =
                    run_program(&["check", "--config", &pair.deployment.config().display().to_string()]);
                if out.contains("[no-session] at bj.main") && out.contains(words) { Ok(()) } else { Err(out) }
            })
            .await;
        }
        operator.query_drop(typed.unwrap_or(words)).await.expect(words);
        wait_rows(&pair.bj, &format!("SELECT id FROM shop.t WHERE id = {id}"), &[&id.to_string()]).await;
    }
}

const OF_MYSQL: &[Setting] = &[
    LOCKED,
    EXPIRED,
    AUDITED,
    Setting {
        at_source: false,
        breaks: "SET GLOBAL offline_mode = ON",
        code: StopCode::DatabaseUnavailable,
        words: "SET GLOBAL offline_mode = OFF",
        typed: None,
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL max_connections = 1",
        code: StopCode::DatabaseUnavailable,
        words: "raise max_connections",
        typed: Some("SET GLOBAL max_connections = 151"),
    },
    Setting {
        at_source: false,
        breaks: "SET GLOBAL require_secure_transport = ON",
        code: StopCode::LoginRefused,
        words: "docs/quick-start.md",
        typed: Some("SET GLOBAL require_secure_transport = OFF"),
    },
];

/// An account that may do everything but get a session where others get none.
const WITHOUT_PRECEDENCE: &str = "CREATE USER weft@'%' IDENTIFIED BY 'p'; GRANT ALL ON *.* TO weft@'%'; REVOKE SUPER, \
    CONNECTION_ADMIN ON *.* FROM weft@'%'";

/// And of one that was started without a binlog.
#[tokio::test]
async fn what_is_advised_of_a_mysql_server_that_gives_no_session_ends_the_stop() {
    if !has_mysql("what_is_advised_of_a_mysql_server_that_gives_no_session_ends_the_stop") {
        return;
    }
    let mut pair = Pair::bare([Flavour::MySql; 2], ONE_WAY).await;
    for server in [&pair.sh, &pair.bj] {
        let create = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v LONGTEXT)";
        server.execute(&format!("{create}; {WITHOUT_PRECEDENCE}")).await;
    }
    let config = pair.deployment.config();
    let text = std::fs::read_to_string(&config).expect("written").replace("//root@", "//weft:p@");
    std::fs::write(&config, text).expect("writable");
    pair.deployment.start_all().await;
    break_and_mend(&pair, OF_MYSQL).await;

    let options = ServerOptions::of(Flavour::MySql, pair.sh.server_id());
    pair.sh.stop().await;
    pair.sh.restart_with(options.clone().arg("--skip-log-bin")).await;
    pair.stop(StopCode::ServerSetting, &["log_bin = binlog"]).await;
    pair.sh.stop().await;
    pair.sh.restart_with(options).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (100, 'x')").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t WHERE id = 100", &["100"]).await;
}

#[tokio::test]
async fn rows_arrive_once_space_is_freed_at_a_target_that_was_full() {
    if !has_small_disks("rows_arrive_once_space_is_freed_at_a_target_that_was_full") {
        return;
    }
    let mut pair = Pair::bare([Flavour::MariaDb; 2], ONE_WAY).await;
    pair.bj.restart_with(ServerOptions::new(pair.bj.server_id()).with_small_disk(32)).await;
    let create = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v LONGTEXT)";
    let rows = "SELECT seq, REPEAT('x', 1000) AS v FROM shop.seq_1_to_";
    let there = format!("DATA DIRECTORY '{}'", pair.bj.small_disk().display());
    pair.sh.execute(create).await;
    pair.bj.execute(&format!("{create} {there}; CREATE TABLE shop.filler {there} {rows}12000")).await;
    pair.deployment.start_all().await;
    pair.sh.execute(&format!("INSERT INTO shop.t {rows}12000")).await;
    pair.stop(StopCode::ServerLimit, &["disk space"]).await;
    pair.bj.execute("DROP TABLE shop.filler").await;
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["12000"]).await;
}

#[tokio::test]
async fn an_account_that_is_blocked_for_mistyped_passwords_is_let_in_as_the_reason_says() {
    let mut pair =
        Pair::servers(&format!("CREATE TABLE t (id INT PRIMARY KEY); {ACCOUNT}"), "", ONE_WAY).await;
    edit(&pair.deployment, "//root@", "//weft:p@");
    pair.deployment.start_all().await;
    pair.bj.execute("SET GLOBAL max_password_errors = 1").await;
    let mistyped = OptsBuilder::from_opts(pair.bj.opts()).user(Some("weft")).pass(Some("q"));
    // A session of the node that begins at the same moment sets the count back.
    wait_until(PATIENCE, "the account is blocked", async || match Conn::new(mistyped.clone()).await {
        Err(mysql_async::Error::Server(error)) if error.code == 4150 => Ok(()),
        other => Err(format!("{:?}", other.err())),
    })
    .await;
    new_sessions(&pair, false).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    pair.stop(StopCode::LoginRefused, &["FLUSH PRIVILEGES"]).await;
    pair.bj.execute("FLUSH PRIVILEGES").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
}

/// Both may have changes that the other lacks: Weft does not choose.
#[tokio::test]
async fn of_two_servers_that_take_writes_one_is_set_read_only_as_the_reason_says() {
    let mut pair = Pair::servers("CREATE TABLE t (id INT PRIMARY KEY)", "", ONE_WAY).await;
    let second = Server::start(ServerOptions::new(13)).await;
    let config = pair.deployment.config();
    let text = std::fs::read_to_string(&config).expect("written");
    let (one, both) = (
        format!("url = \"{}\"", pair.sh.url()),
        format!("urls = [\"{}\", \"{}\"]", pair.sh.url(), second.url()),
    );
    assert!(text.contains(&one), "{text}");
    std::fs::write(&config, text.replace(&one, &both)).expect("writable");
    pair.deployment.start(SH);
    pair.deployment.start(BJ);
    let reason = pair.stop(StopCode::SeveralPrimaries, &["sh.main"]).await;
    second.execute(reason.split_once("except its primary: ").expect("it has a statement").1).await;
    pair.state(ChannelState::Running).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
}

/// What a session may do and how it writes is asked for when it begins.
async fn new_sessions(pair: &Pair, at_source: bool) {
    if at_source {
        let dumps = "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
        for id in pair.sh.text(dumps).await {
            pair.sh.execute(&format!("KILL {id}")).await;
        }
        return;
    }
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    pair.channel("resume");
}

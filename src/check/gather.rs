//! Reads the facts of an instance: one connection for each of its accounts, and a dozen queries.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use mysql_async::{Error, Row};
use weft_core::common::tables::TableFilter;
use weft_mysql::binlog_filter::BinlogFilters;

use super::facts::{InstanceFacts, NativeSource};
use super::finding::Finding;
use super::hosting::HostingFacts;
use super::tables;
use crate::cause::root_cause;
use crate::config::{Secret, ServerAccess};
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::conn::Conn;
use weft_mysql::connect::{ApplyAccount, ConnectError, SessionRole, connect, connect_to_examine};
use weft_mysql::fence::read_only_role;
use weft_mysql::grants::Grants;
use weft_mysql::identify::binlog_position;
use weft_mysql::serve::is_binlog_server;
use weft_mysql::{install, schema};

/// Longest wait for all queries together.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Which of an instance's accounts logs in.
#[derive(Clone, Copy)]
enum CheckedAccount {
    Main,
    Apply,
}

/// Reads the facts of `instance`; tables are those that one of `filters` chooses.
///
/// # Errors
/// The finding that says why the instance could not be looked at.
pub(super) async fn gather(
    instance: &str,
    server: &ServerAccess,
    apply: Option<&ApplyAccount>,
    filters: &[TableFilter],
) -> Result<InstanceFacts, Finding> {
    let mut conn = open(instance, server, CheckedAccount::Main).await?;
    let mut facts = answered(instance, server, read(&mut conn, instance, server, filters)).await?;
    // The facts are complete, so the connection need not be closed cleanly.
    drop(conn);
    if let Some(finding) = anonymous_login(instance, server, CheckedAccount::Main, &facts.grants) {
        return Err(finding);
    }
    if let Some(ApplyAccount { user, password }) = apply {
        let server =
            ServerAccess { user: user.clone(), password: Secret::new(password.clone()), ..server.clone() };
        let mut conn = open(instance, &server, CheckedAccount::Apply).await?;
        let grants = answered(instance, &server, Grants::read(&mut conn)).await?;
        if let Some(finding) = anonymous_login(instance, &server, CheckedAccount::Apply, &grants) {
            return Err(finding);
        }
        answered(instance, &server, tables::add_hidden(&mut conn, &mut facts.tables)).await?;
        facts.apply_grants = Some(grants);
    }
    Ok(facts)
}

async fn open(instance: &str, server: &ServerAccess, login: CheckedAccount) -> Result<Conn, Finding> {
    let endpoint = server.endpoint();
    match connect_to_examine(&endpoint).await {
        Ok(conn) => Ok(conn),
        Err(ConnectError::Unreachable { cause, .. }) => Err(unreachable(instance, server, &cause)),
        Err(ConnectError::Busy { address, cause, advice }) => {
            let what = format!("the server {address} is not accepting connections at the moment: {cause}");
            Err(Finding::error("no-session", instance, what, advice))
        }
        Err(ConnectError::AccessDenied { address, .. } | ConnectError::Refused { address, .. })
            if is_binlog_server(&endpoint).await =>
        {
            let what =
                format!("the address {address} belongs to Weft's own binlog server, not to a database");
            Err(Finding::error(
                "own-listener",
                instance,
                what,
                "put the address of the database server in the instance's url",
            ))
        }
        Err(ConnectError::AccessDenied { cause, .. }) => Err(access_denied(instance, server, login, &cause)),
        Err(ConnectError::ShutOut { address, user, cause, advice }) => {
            let what = format!("the server {address} rejected the login of user {user}: {cause}");
            Err(Finding::error("access-denied", instance, what, advice))
        }
        Err(ConnectError::Refused { address, cause } | ConnectError::Unfit { address, cause }) => {
            let what = format!("the server {address} refused the connection: {cause}");
            let fix = "configure the server as described in docs/quick-start.md, or correct the instance's url \
                 and tls settings";
            Err(Finding::error("no-session", instance, what, fix))
        }
    }
}

/// Runs some queries with a timeout, and converts a failure to a finding.
async fn answered<T>(
    instance: &str,
    server: &ServerAccess,
    queries: impl Future<Output = Result<T, Error>>,
) -> Result<T, Finding> {
    match tokio::time::timeout(TIMEOUT, queries).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(Error::Server(error))) => {
            let what =
                format!("a query of the check failed on the server {}:{}: {error}", server.host, server.port);
            Err(Finding::error(
                "query-failed",
                instance,
                what,
                "look for the cause in the server's error log, then run weft check again",
            ))
        }
        Ok(Err(error)) => Err(unreachable(instance, server, &root_cause(&error))),
        Err(_) => {
            let cause =
                format!("the server did not answer the check's queries within {} s", TIMEOUT.as_secs());
            Err(unreachable(instance, server, &cause))
        }
    }
}

fn unreachable(instance: &str, server: &ServerAccess, cause: &str) -> Finding {
    let what = format!("Weft cannot connect to {}:{}: {cause}", server.host, server.port);
    Finding::error("unreachable", instance, what, "start the server, or correct the instance's url")
}

/// The anonymous account needs no password, so the privileges that it lacks must not be advised for it.
fn anonymous_login(
    instance: &str,
    server: &ServerAccess,
    login: CheckedAccount,
    grants: &Grants,
) -> Option<Finding> {
    if !grants.account.starts_with("''@") {
        return None;
    }
    let cause = format!("the login matched the anonymous account {}", grants.account);
    Some(access_denied(instance, server, login, &cause))
}

fn access_denied(instance: &str, server: &ServerAccess, login: CheckedAccount, cause: &str) -> Finding {
    let what = format!(
        "the server {}:{} rejected the login of user {}: {cause}",
        server.host, server.port, server.user
    );
    let account = schema::account(&server.user);
    let anonymous = match cause.contains("localhost") {
        true => "DROP USER IF EXISTS ''@'localhost'; ",
        false => "",
    };
    let because = if anonymous.is_empty() {
        ""
    } else {
        " (first drop the anonymous user, which takes precedence over an account for '%')"
    };
    let (password, global) = match login {
        CheckedAccount::Main => ("the instance's password", "REPLICATION SLAVE, REPLICATION CLIENT"),
        CheckedAccount::Apply => ("the password in the instance's apply.password_file", "REPLICATION CLIENT"),
    };
    let fix = format!(
        "correct {password}. If the account does not exist, create it{because}, and run weft check again to \
         see which other privileges it needs. The statements are: {anonymous}CREATE USER IF NOT EXISTS \
         {account} IDENTIFIED BY '…'; GRANT {global} ON *.* TO {account}; GRANT ALL ON weft.* TO {account}"
    );
    Finding::error("access-denied", instance, what, fix)
}

async fn read(
    conn: &mut Conn,
    instance: &str,
    server: &ServerAccess,
    filters: &[TableFilter],
) -> Result<InstanceFacts, Error> {
    let version: String = conn.query_first("SELECT VERSION()").await?.unwrap_or_default();
    let mut facts = InstanceFacts {
        instance: instance.to_owned(),
        host: server.host.clone(),
        port: server.port,
        variables: variables(conn).await?,
        version,
        ..InstanceFacts::default()
    };
    facts.grants = Grants::read(conn).await?;
    facts.hosting = HostingFacts::read(conn).await?;
    facts.binlog_filters = unless_denied(BinlogFilters::read(conn).await)?.flatten();
    facts.binlog_file = unless_denied(binlog_position(conn).await)?.flatten().map(|(file, _)| file);
    facts.native_sources = native_sources(conn).await?;
    (facts.clock_ahead_us, facts.clock_unsure_us) = clock(conn).await?;
    let weft = "SELECT COUNT(*) FROM information_schema.schemata WHERE schema_name = 'weft'";
    facts.has_weft_schema = conn.query_first::<u64, _>(weft).await?.unwrap_or(0) > 0;
    let lacking = install::lacking(conn).await?.into_iter();
    facts.lacks_own_columns = lacking.map(|added| format!("weft.{}.{}", added.table, added.column)).collect();
    let schemas = "SELECT schema_name, default_collation_name FROM information_schema.schemata";
    facts.schema_collations = conn.query::<(String, String), _>(schemas).await?.into_iter().collect();
    if !facts.takes_writes() {
        facts.read_only_role = read_only_role(conn, instance).await?;
    }
    facts.begun = begun(conn, instance).await?;
    facts.tables = tables::read(conn, filters).await?.into();
    facts.sequences = tables::sequences(conn, filters).await?;
    Ok(facts)
}

/// Records which tables have rows. It gives up after a few seconds, because a table may be locked.
pub(super) async fn look_for_rows(server: &ServerAccess, facts: &mut InstanceFacts) {
    const ALL_WITHIN: Duration = Duration::from_secs(3);
    let looking = async {
        let mut conn = connect(&server.endpoint(), SessionRole::Control).await.ok()?;
        conn.query_drop("SET SESSION lock_wait_timeout = 1").await.ok()?;
        for name in facts.tables.iter().map(|table| &table.name) {
            match conn.query_first::<u8, _>(format!("SELECT 1 FROM {} LIMIT 1", name.quoted())).await {
                Ok(Some(_)) => facts.filled.insert(name.clone()),
                Ok(None) => facts.empty.insert(name.clone()),
                Err(Error::Server(_)) => continue,
                Err(_) => return None,
            };
        }
        Some(())
    };
    let _ = tokio::time::timeout(ALL_WITHIN, looking).await;
}

/// Returns the channels from this instance that have started, as in [`InstanceFacts::begun`], or `None` if no
/// server responds.
pub(super) async fn begun_at(instance: &str, servers: &[ServerAccess]) -> Option<BTreeMap<String, String>> {
    for server in servers {
        if let Ok(mut conn) = connect(&server.endpoint(), SessionRole::Control).await
            && let Ok(begun) = begun(&mut conn, instance).await
        {
            return Some(begun);
        }
    }
    None
}

/// Whether a node is capturing the instance now. It watches for the heartbeat to change, so it depends on no
/// clock.
pub(super) async fn is_captured(instance: &str, servers: &[ServerAccess]) -> bool {
    /// A node writes a heartbeat every second.
    const BEAT_WITHIN: Duration = Duration::from_secs(3);
    const LOOK_EVERY: Duration = Duration::from_millis(100);
    let beats = async |server: &ServerAccess| {
        let mut conn = connect(&server.endpoint(), SessionRole::Control).await.ok()?;
        let query = "SELECT `written` FROM `weft`.`heartbeat` WHERE `instance` = ?";
        // A node that has just begun has written none yet.
        let first: Option<u64> = conn.exec_first(query, (instance,)).await.ok()?;
        while conn.exec_first(query, (instance,)).await.ok()? == first {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Some(())
    };
    let watched = servers.iter().map(|server| tokio::time::timeout(BEAT_WITHIN, beats(server)));
    join_all(watched).await.contains(&Ok(Some(())))
}

async fn begun(conn: &mut Conn, instance: &str) -> Result<BTreeMap<String, String>, Error> {
    let there =
        "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = 'start'";
    if conn.query_first::<u8, _>(there).await?.is_none() {
        return Ok(BTreeMap::new());
    }
    // Columns of a later release may not be there yet.
    let rows: Vec<Row> = conn.query("SELECT * FROM `weft`.`start`").await?;
    let own = rows.iter().filter(|row| ["", instance].contains(&text(row, "instance").as_str()));
    Ok(own.map(|row| (text(row, "channel"), text(row, "asked"))).collect())
}

async fn variables(conn: &mut Conn) -> Result<BTreeMap<String, String>, Error> {
    let rows: Vec<(String, Option<Vec<u8>>)> = conn.query("SHOW GLOBAL VARIABLES").await?;
    let text = |value: Option<Vec<u8>>| String::from_utf8_lossy(&value.unwrap_or_default()).into_owned();
    Ok(rows.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), text(value))).collect())
}

/// `None` in place of a refusal for lack of a privilege.
fn unless_denied<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    const ER_SPECIFIC_ACCESS_DENIED: u16 = 1227;
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Error::Server(refused)) if refused.code == ER_SPECIFIC_ACCESS_DENIED => Ok(None),
        Err(error) => Err(error),
    }
}

async fn native_sources(conn: &mut Conn) -> Result<Option<Vec<NativeSource>>, Error> {
    let replicas = conn.dialect().replicas();
    let rows: Option<Vec<Row>> = unless_denied(conn.query(replicas).await)?;
    // Old and new names; what a server does not have is empty.
    let either = |row: &Row, old: &str, new: &str| text(row, old) + &text(row, new);
    let source = |row: &Row| NativeSource {
        host: either(row, "Master_Host", "Source_Host"),
        port: either(row, "Master_Port", "Source_Port").parse().unwrap_or(0),
        server_id: either(row, "Master_Server_Id", "Source_Server_Id").parse().unwrap_or(0),
        running: either(row, "Slave_IO_Running", "Replica_IO_Running") != "No"
            || either(row, "Slave_SQL_Running", "Replica_SQL_Running") != "No",
    };
    Ok(rows.map(|rows| rows.iter().map(source).collect()))
}

/// A column's value as text; empty for NULL and for a column that is not there.
fn text(row: &Row, column: &str) -> String {
    row.get_opt::<Option<String>, _>(column).and_then(Result::ok).flatten().unwrap_or_default()
}

/// Returns how far the server's clock is ahead of ours, and half of the round-trip time, in microseconds.
async fn clock(conn: &mut Conn) -> Result<(i64, i64), Error> {
    let ours = || {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
    };
    let before = ours();
    // SYSDATE, because NOW follows SET timestamp.
    let query = "SELECT CAST(UNIX_TIMESTAMP(SYSDATE(6)) * 1000000 AS SIGNED)";
    let server: i64 = conn.query_first(query).await?.unwrap_or(before);
    let half = (ours() - before) / 2;
    Ok((server - (before + half), half))
}

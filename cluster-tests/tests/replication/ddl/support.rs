//! Shared helpers of the DDL tests: applications that keep writing, and checks of definitions, rows, binlogs
//! and held tables.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, ExpectedCode, PATIENCE, run_program};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Server;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use tokio::task::JoinHandle;
use weft_actors::status::HeldStatus;

use crate::pair::{Pair, SH, wait_rows};

pub const TWO_WAYS: &str =
    "[channels.orders]\nbetween = ['sh.main', 'bj.main']\ntables = ['shop.*']\nddl = 'replicate'\n";
pub const ONE_WAY: &str =
    "[channels.orders]\nfrom = 'sh.main'\nto = 'bj.main'\ntables = ['shop.*']\nddl = 'replicate'\n";

/// The channel, so that it holds every statement that would block writes to a table with any rows.
pub fn holding(channel: &str) -> String {
    format!("{channel}ddl_rows_max = 0\n")
}

/// `free` is never held.
pub const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT); CREATE TABLE free LIKE t; \
                          INSERT INTO t VALUES (-1, 1), (-2, 2)";

/// Inserts and updates rows of its own in tables `(id, v, …)`, and bears errors: its tables change under it.
pub struct Application {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Vec<(&'static str, u32)>>,
}

impl Application {
    pub fn start(server: &Server, tables: &'static [&'static str]) -> Application {
        let (stop, opts, first) =
            (Arc::new(AtomicBool::new(false)), server.opts(), server.server_id() * 1_000_000);
        let stops = stop.clone();
        let task = tokio::spawn(async move {
            let (mut conn, mut written) = (mysql_async::Conn::new(opts).await.expect("it runs"), Vec::new());
            for (id, table) in
                (first..).zip(tables.iter().cycle()).take_while(|_| !stops.load(Ordering::Relaxed))
            {
                if conn.query_drop(format!("INSERT INTO shop.{table} (id, v) VALUES ({id}, 0)")).await.is_ok()
                {
                    written.push((*table, id));
                }
                let earlier = id - 3 * tables.len() as u32;
                let _ =
                    conn.query_drop(format!("UPDATE shop.{table} SET v = v + 1 WHERE id = {earlier}")).await;
                tokio::time::sleep(Duration::from_millis(if is_quick_profile() { 30 } else { 15 })).await;
            }
            written
        });
        Application { stop, task }
    }

    /// Ends it, and waits until these servers have every row that it was told they had.
    pub async fn finish(self, servers: &[&Server]) {
        self.stop.store(true, Ordering::Relaxed);
        let written = self.task.await.expect("it bears errors");
        assert!(!written.is_empty(), "it wrote nothing");
        for table in std::collections::BTreeSet::from_iter(written.iter().map(|(table, _)| *table)) {
            let ids: Vec<String> =
                written.iter().filter(|(of, _)| *of == table).map(|(_, id)| id.to_string()).collect();
            let count = format!("SELECT COUNT(*) FROM shop.{table} WHERE id IN ({})", ids.join(","));
            for server in servers {
                wait_rows(server, &count, &[&ids.len().to_string()]).await;
            }
        }
    }
}

/// Runs the program at the first node; gives its exit status, and what it printed.
pub async fn try_weft(deployment: &Deployment, line: &str) -> (Option<i32>, String) {
    let words = format!("{line} --admin {}", deployment.admin_url(SH));
    let ran = tokio::task::spawn_blocking(move || run_program(&words.split(' ').collect::<Vec<_>>()));
    let (ended, out, err) = ran.await.expect("it ran");
    (ended, out + &err)
}

/// The same where it must end with this status.
pub async fn weft(deployment: &Deployment, line: &str, status: i32) -> String {
    let (ended, said) = try_weft(deployment, line).await;
    assert_eq!(ended, Some(status), "{line}: {said}");
    said
}

/// Makes a table `(id, v, …)` of so many rows; a transaction of 3,000 of them comes in parts.
pub fn wide_table(name: &str, rows: u64) -> String {
    let create = format!("CREATE TABLE {name} (id INT PRIMARY KEY, v INT, pad TEXT)");
    format!(
        "{create}; INSERT INTO {name} SELECT seq, seq, REPEAT('x', 1000) FROM seq_0_to_{rows} WHERE seq > 0"
    )
}

/// What the first node knows to be held, each with its target.
pub async fn held(deployment: &Deployment) -> Result<Vec<(String, HeldStatus)>, String> {
    let channels = deployment.status(SH).await?.channels.into_iter();
    Ok(channels.flat_map(|one| one.held.into_iter().map(move |held| (one.to.clone(), held))).collect())
}

/// Waits until something waits for an operator at `to` that has these words in its statement or its reason.
pub async fn wait_held(deployment: &Deployment, to: &str, words: &str) -> HeldStatus {
    let says = |one: &HeldStatus| one.statement.iter().chain([&one.why]).any(|text| text.contains(words));
    wait_for_hold(deployment, to, words, says).await
}

/// Waits until something waits for an operator at `to` with this code, and these words in its reason.
pub async fn wait_hold(
    deployment: &Deployment,
    to: &str,
    code: impl ExpectedCode,
    words: &str,
) -> HeldStatus {
    let is_it = |one: &HeldStatus| code.is_met(one.code, &one.why, &[words]);
    wait_for_hold(deployment, to, &format!("{code:?} {words}"), is_it).await
}

async fn wait_for_hold(
    deployment: &Deployment,
    to: &str,
    what: &str,
    is_it: impl Fn(&HeldStatus) -> bool,
) -> HeldStatus {
    wait_until(PATIENCE, &format!("{what} being held at {to}"), async || {
        let all = held(deployment).await?;
        let found = all.iter().find(|(at, one)| at == to && one.number.is_some() && is_it(one));
        found.map(|(_, one)| one.clone()).ok_or(format!("{all:?}"))
    })
    .await
}

/// `pass` or `skip`.
pub async fn take(deployment: &Deployment, way: &str, held: &HeldStatus) {
    weft(deployment, &format!("held {way} {}", held.number.expect("it waits for a word")), 0).await;
}

/// Waits until it is held at bj.main, and passes it.
pub async fn pass(deployment: &Deployment, words: &str) -> HeldStatus {
    let held = wait_held(deployment, "bj.main", words).await;
    take(deployment, "pass", &held).await;
    held
}

/// Every table of `shop` with its rows; with `defined`, with its definition too.
async fn contents(server: &Server, defined: bool) -> Result<Vec<String>, mysql_async::Error> {
    let mut conn = server.conn().await;
    let names = "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop' AND TABLE_TYPE = 'BASE TABLE'";
    let mut tables: Vec<String> = conn.query(names).await?;
    tables.sort();
    let mut lines = Vec::new();
    for table in tables {
        let name = format!("shop.`{table}`");
        let (_, create): (String, String) =
            conn.query_first(format!("SHOW CREATE TABLE {name}")).await?.unwrap_or_default();
        let words = create.split(' ').filter(|word| defined && !word.starts_with("AUTO_INCREMENT="));
        lines.push(format!("{table}: {}", words.collect::<Vec<_>>().join(" ")));
        let rows: Vec<mysql_async::Row> = conn.query(format!("SELECT * FROM {name} ORDER BY 1")).await?;
        lines.extend(rows.into_iter().map(cluster_tests::servers::row_text));
    }
    Ok(lines)
}

/// Waits until all have the same tables and rows, defined alike where they are of one flavour, and nothing is held.
pub async fn wait_alike(deployment: &Deployment, servers: &[&Server]) {
    let defined = servers.iter().all(|server| server.flavour() == servers[0].flavour());
    wait_until(PATIENCE, "equal tables", async || {
        let held = held(deployment).await?;
        if !held.is_empty() {
            return Err(format!("held: {held:?}"));
        }
        let first = contents(servers[0], defined).await.map_err(|error| error.to_string())?;
        for other in &servers[1..] {
            let other = contents(other, defined).await.map_err(|error| error.to_string())?;
            let mut lines = (0..first.len().max(other.len())).map(|at| (first.get(at), other.get(at)));
            lines.find(|(one, other)| one != other).map_or(Ok(()), |lines| Err(format!("{lines:?}")))?;
        }
        Ok(())
    })
    .await;
}

/// How many statements of the server's binlog have these words.
pub async fn logged(server: &Server, words: &str) -> usize {
    let mut count = 0;
    for file in server.binlog_files().await {
        let events = server.binlog_events(&file, 4).await;
        count += events.iter().filter(|event| event.contains("|Query|") && event.contains(words)).count();
    }
    count
}

/// Waits until the statement, by these words of it, is on the target's record with this outcome.
pub async fn wait_settled(target: &Server, words: &str, outcome: &str) {
    let select = format!(
        "SELECT DISTINCT outcome FROM weft.ddl WHERE statement LIKE '%{words}%' AND outcome = '{outcome}'"
    );
    wait_rows(target, &select, &[outcome]).await;
}

/// Pauses or resumes both directions: to the tables it is a link that is cut.
pub async fn both(pair: &Pair, verb: &str) {
    for to in ["sh.main", "bj.main"] {
        weft(&pair.deployment, &format!("channel {verb} orders --to {to}"), 0).await;
    }
}

/// Waits until a row that is written now has arrived.
pub async fn assert_goes_on(from: &Server, to: &Server) {
    let id = from.query::<i64>("SELECT IFNULL(MIN(id), 0) FROM shop.free WHERE id < 0").await[0] - 1;
    from.execute(&format!("INSERT INTO shop.free (id, v) VALUES ({id}, 0)")).await;
    wait_rows(to, &format!("SELECT v FROM shop.free WHERE id = {id}"), &["0"]).await;
}

/// MariaDB's commits have no finer times.
pub async fn next_second(pair: &Pair) {
    let now = pair.sh.text("SELECT UNIX_TIMESTAMP()").await.remove(0);
    wait_rows(&pair.sh, &format!("SELECT UNIX_TIMESTAMP() > {now}"), &["1"]).await;
}

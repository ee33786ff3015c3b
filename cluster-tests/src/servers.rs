//! MariaDB and MySQL servers as plain processes on free loopback ports.
//!
//! Each server has its own data directory, a copy of a template that is initialised once, and dies
//! with the test process, however that ends.

pub(crate) mod directory;
mod flavour;
mod galera;
mod options;
mod template;
mod unpacked;

pub use flavour::{Flavour, has_mysql};
pub use galera::GaleraCluster;
pub use options::ServerOptions;
pub use template::initialise;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::process::Stdio;
use std::time::{Duration, Instant};

use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Conn, Opts, OptsBuilder, Row, Value};
use tempfile::TempDir;
use weft_mysql::connect::Endpoint;
use weft_mysql::dialect::Dialect;
use weft_mysql::tls::Tls;

use crate::ports::Port;
use crate::process::Process;
use crate::wait::wait_until;

/// Long enough for a start with crash recovery on a machine that runs many tests at once.
const READY_DEADLINE: Duration = Duration::from_secs(90);
const STOP_DEADLINE: Duration = Duration::from_secs(60);

/// A running (or stopped, to be restarted) server. Killed and removed when dropped. Methods
/// panic with the end of the server's log when the server does not do what was asked.
#[derive(Debug)]
pub struct Server {
    options: ServerOptions,
    /// This field comes before the directory and the port, so that the process is dropped first.
    process: Option<Process>,
    directory: TempDir,
    port: Port,
}

impl Server {
    /// Starts a server on a fresh data directory and waits until it answers.
    pub async fn start(options: ServerOptions) -> Server {
        Server::on_copy_of(None, options).await
    }

    /// The same on a copy of the data directory that a server of this flavour left when it was stopped.
    pub async fn start_from(data: &Path, options: ServerOptions) -> Server {
        Server::on_copy_of(Some(data.to_owned()), options).await
    }

    async fn on_copy_of(data: Option<PathBuf>, options: ServerOptions) -> Server {
        let directory = Server::directory_with(data, options.flavour).await;
        let mut server = Server { options, process: None, directory, port: Port::take() };
        server.launch().await;
        server
    }

    async fn directory_with(data: Option<PathBuf>, flavour: Flavour) -> TempDir {
        tokio::task::spawn_blocking(move || {
            let directory = directory::fresh();
            let data = data.unwrap_or_else(|| template::ready(flavour));
            template::copy(flavour, &data, &directory.path().join("data"));
            directory
        })
        .await
        .expect("copying a data directory does not panic")
    }

    /// 127.0.0.1, unless it runs on a host of a network.
    pub fn address(&self) -> String {
        self.options.host.as_ref().map_or(Ipv4Addr::LOCALHOST, |host| host.address).to_string()
    }

    /// TCP port at its address.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// Address as the configuration file takes it; root has no password.
    pub fn url(&self) -> String {
        format!("mysql://root@{}:{}", self.address(), self.port())
    }

    /// The same address and account for Weft's own code.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            host: self.address(),
            port: self.port(),
            user: "root".into(),
            password: String::new(),
            tls: Tls::default(),
        }
    }

    pub fn flavour(&self) -> Flavour {
        self.options.flavour
    }

    pub fn server_id(&self) -> u32 {
        self.options.server_id
    }

    /// The data directory, where the binlog files are.
    pub fn data_directory(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// Where it has the disk of [`ServerOptions::with_small_disk`].
    pub fn small_disk(&self) -> PathBuf {
        self.directory.path().join(options::SMALL_DISK)
    }

    /// Adds the arguments with which a client program connects to this server as root.
    pub fn aim(&self, mut command: Command) -> Command {
        let port = format!("--port={}", self.port());
        command.args(["--no-defaults", "--host=127.0.0.1", "--protocol=tcp", "--user=root", &port]);
        if self.flavour() == Flavour::MySql {
            command.arg("--get-server-public-key");
        }
        command
    }

    /// Connection options of root.
    pub fn opts(&self) -> Opts {
        OptsBuilder::default()
            .ip_or_hostname(self.address())
            .tcp_port(self.port())
            .user(Some("root"))
            .prefer_socket(false)
            .into()
    }

    /// A new connection as root, without a default database.
    pub async fn conn(&self) -> Conn {
        match Conn::new(self.opts()).await {
            Ok(conn) => conn,
            Err(error) => panic!("cannot connect to the server: {error}\n{}", self.log()),
        }
    }

    /// Runs statements, separated by semicolons, on a connection of their own.
    pub async fn execute(&self, sql: &str) {
        let mut conn = self.conn().await;
        // Walks all results: an error of a later statement is seen too.
        let mut results = match conn.query_iter(sql).await {
            Ok(results) => results,
            Err(error) => panic!("{sql}: {error}"),
        };
        while !results.is_empty() {
            if let Err(error) = results.collect::<Row>().await {
                panic!("{sql}: {error}");
            }
        }
        // It ends the loop as well.
        if let Err(error) = results.drop_result().await {
            panic!("{sql}: {error}");
        }
        if let Err(error) = conn.disconnect().await {
            panic!("{sql}: {error}");
        }
    }

    /// Runs one query on a connection of its own and returns its rows.
    pub async fn query<T: FromRow + Send + 'static>(&self, sql: &str) -> Vec<T> {
        let mut conn = self.conn().await;
        let rows = match conn.query(sql).await {
            Ok(rows) => rows,
            Err(error) => panic!("{sql}: {error}"),
        };
        conn.disconnect().await.expect("the connection that just answered closes");
        rows
    }

    /// The rows of a query as text, columns separated by `|`: for comparing servers.
    pub async fn text(&self, sql: &str) -> Vec<String> {
        let rows: Vec<Row> = self.query(sql).await;
        rows.into_iter().map(row_text).collect()
    }

    /// Names of the binlog files, oldest first.
    pub async fn binlog_files(&self) -> Vec<String> {
        let rows: Vec<Row> = self.query("SHOW BINARY LOGS").await;
        rows.iter().filter_map(|row| row.get(0)).collect()
    }

    /// Binlog file being written and the position in it.
    pub async fn binlog_position(&self) -> (String, u64) {
        let version: Vec<String> = self.query("SELECT VERSION()").await;
        let rows: Vec<Row> = self.query(Dialect::from(version[0].as_str()).position()).await;
        let position = rows.first().and_then(|row| Some((row.get(0)?, row.get(1)?)));
        position.expect("the harness turns the binlog on")
    }

    /// The events of a binlog file from a position on, as [text](Server::text). The file may be written meanwhile.
    pub async fn binlog_events(&self, file: &str, position: u64) -> Vec<String> {
        Server::binlog_events_by(&mut self.conn().await, file, position).await
    }

    /// The same in this session. MariaDB lists no event that is longer than the session's packets.
    pub async fn binlog_events_by(conn: &mut Conn, file: &str, position: u64) -> Vec<String> {
        let sql = format!("SHOW BINLOG EVENTS IN '{file}' FROM {position}");
        // MySQL reads into an event that is half written, and refuses then.
        let read = async || conn.query(&sql).await.map_err(|error| error.to_string());
        let rows: Vec<Row> = wait_until(Duration::from_secs(30), &sql, read).await;
        rows.into_iter().map(row_text).collect()
    }

    /// Kills the server like a crash does and waits until it is gone.
    pub fn kill9(&mut self) {
        self.process = None;
    }

    /// Shuts the server down cleanly (SIGTERM) and waits until it is gone.
    pub async fn stop(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        process.terminate();
        let began = Instant::now();
        while process.exit_status().is_none() {
            assert!(
                began.elapsed() < STOP_DEADLINE,
                "the server did not stop in {STOP_DEADLINE:?}\n{}",
                self.log()
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Shuts the server down cleanly and copies its data to `to`, which must not be there yet, for
    /// [`Server::start_from`].
    pub async fn leave_to(&mut self, to: &Path) {
        self.stop().await;
        let (flavour, data, to) = (self.flavour(), self.data_directory(), to.to_owned());
        let copied = tokio::task::spawn_blocking(move || template::copy(flavour, &data, &to));
        copied.await.expect("copying a data directory does not panic");
    }

    /// Starts the server again on the same data and port; kills it first if it still runs.
    pub async fn restart(&mut self) {
        self.kill9();
        self.launch().await;
    }

    /// Starts again with other options, on the same data and port.
    pub async fn restart_with(&mut self, options: ServerOptions) {
        self.kill9();
        self.options = options;
        self.launch().await;
    }

    /// Another server answers at its port from now on: on a copy of that data directory, or on a fresh one.
    pub async fn replace(&mut self, data: Option<&Path>, options: ServerOptions) {
        self.kill9();
        self.directory = Server::directory_with(data.map(Path::to_owned), options.flavour).await;
        self.restart_with(options).await;
    }

    /// Freezes the server: connections stay, nothing answers.
    pub fn sigstop(&self) {
        self.process().freeze();
    }

    /// Lets a frozen server go on.
    pub fn sigcont(&self) {
        self.process().thaw();
    }

    /// The end of the server's error log.
    pub fn log(&self) -> String {
        log_tail(&self.directory.path().join("error.log"))
    }

    /// The running server.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the test started the server and did not stop it")
    }

    async fn launch(&mut self) {
        let mut command = self.options.command(self.directory.path(), self.port());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        self.process = Some(Process::spawn(command));
        let began = Instant::now();
        loop {
            let seen = match Conn::new(self.opts()).await {
                Ok(conn) => {
                    conn.disconnect().await.expect("the connection that was just opened closes");
                    return;
                }
                Err(error) => error,
            };
            let exited = self.process.as_mut().and_then(Process::exit_status);
            if let Some(status) = exited {
                panic!("{} ended while starting: {status}\n{}", self.flavour().program(), self.log());
            }
            assert!(
                began.elapsed() < READY_DEADLINE,
                "{} did not answer in {READY_DEADLINE:?}: {seen}\n{}",
                self.flavour().program(),
                self.log()
            );
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
    }
}

/// A row as text, columns separated by `|`.
pub fn row_text(row: Row) -> String {
    let cells: Vec<String> = row.unwrap().iter().map(cell_text).collect();
    cells.join("|")
}

fn cell_text(value: &Value) -> String {
    match value {
        Value::NULL => String::from("NULL"),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => other.as_sql(true),
    }
}

fn log_tail(path: &Path) -> String {
    const LINES: usize = 40;
    let text = match std::fs::read(path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) => return format!("(no log at {}: {error})", path.display()),
    };
    let lines: Vec<&str> = text.lines().collect();
    let tail = &lines[lines.len().saturating_sub(LINES)..];
    format!("end of {}:\n{}", path.display(), tail.join("\n"))
}

/// Ends all sessions of the account but this one.
pub async fn kill_sessions(conn: &mut Conn, user: &str) {
    // MySQL 9 refuses `information_schema.PROCESSLIST` while any statement has bytes that are no utf8mb3.
    let sessions: Vec<Row> = conn.query("SHOW PROCESSLIST").await.expect("it answers");
    let of_user = sessions.iter().filter(|row| row.get::<String, _>("User").is_some_and(|name| name == user));
    let own = conn.id();
    for id in of_user.filter_map(|row| row.get::<u32, _>("Id")).filter(|id| *id != own) {
        // It may have ended by itself.
        let _ = conn.query_drop(format!("KILL {id}")).await;
    }
}

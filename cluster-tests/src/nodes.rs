//! Runs real `weft node` processes for tests. A [`Deployment`] writes the configuration for a set of real
//! servers, starts and kills nodes, and reads their status, metrics and logs.

mod accepting;
mod machine;
mod released;
mod stops;

use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use weft_actors::status::{ChannelState, ChannelStatus, StatusReport};

use crate::network::NetworkHost;
use crate::ports::Port;
use crate::process::{Process, an_hour_behind};
use crate::servers::{Flavour, Server};
use crate::wait::wait_until;

pub use machine::{DiskFiller, has_small_disks};
pub use released::{first_release, released};
pub use stops::{AnyGap, ExpectedCode};

/// How long anything may take on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The program under test: built with the tests, or with the program that runs it.
pub fn program() -> PathBuf {
    let own = std::env::current_exe().expect("a program runs from a file");
    // Programs are in target/<profile>, and tests in its directory `deps`.
    let built = own.ancestors().skip(1).take(2).map(|directory| directory.join("weft"));
    let program = built.clone().find(|program| program.is_file());
    program.unwrap_or_else(|| {
        panic!("weft is not beside {}: build it with cargo build --bin weft", own.display())
    })
}

/// One node's ports, files and process. Its ports stay reserved for as long as the deployment exists.
pub struct TestNode {
    pub name: String,
    pub node: String,
    peer: Arc<Port>,
    admin: Arc<Port>,
    /// Where it runs, if that is not this machine.
    pub host: Option<NetworkHost>,
    /// What it runs from its next start on.
    pub program: PathBuf,
    /// Its own variables.
    pub environment: Vec<(&'static str, String)>,
    process: Option<Process>,
    pub data: PathBuf,
}

impl TestNode {
    /// The node's part of the configuration.
    fn section(&self) -> String {
        format!(
            "[sites.{}.nodes.{}]\npeer = \"{}:{}\"\nadmin = \"127.0.0.1:{}\"\ndata = \"{}\"\n",
            self.name,
            self.node,
            self.address(),
            self.peer.number(),
            self.admin.number(),
            self.data.display()
        )
    }

    fn address(&self) -> Ipv4Addr {
        self.host.as_ref().map_or(Ipv4Addr::LOCALHOST, |host| host.address)
    }
}

/// Sites with their nodes, over servers that the caller keeps. Nodes are named by their index.
pub struct Deployment {
    pub directory: tempfile::TempDir,
    pub sites: Vec<TestNode>,
    pub client: reqwest::Client,
}

impl Deployment {
    /// Writes the configuration: site `i` is named `names[i]` and has the instance `main` at
    /// `servers[i]`; `channels` is the TOML text of the channels, and `instance` further keys of every
    /// instance.
    pub fn new(names: &[&str], servers: &[&Server], instance: &str, channels: &str) -> Deployment {
        Deployment::clustered(names, 1, servers, instance, channels)
    }

    /// The same with so many nodes a site. Those of the first site come first.
    pub fn clustered(
        names: &[&str],
        nodes: usize,
        servers: &[&Server],
        instance: &str,
        channels: &str,
    ) -> Deployment {
        Deployment::spread(names, &vec![None; names.len() * nodes], servers, instance, channels)
    }

    /// The same with each node on a host of its own, given in the order of the nodes.
    pub fn networked(
        names: &[&str],
        hosts: &[NetworkHost],
        servers: &[&Server],
        instance: &str,
        channels: &str,
    ) -> Deployment {
        let hosts: Vec<Option<NetworkHost>> = hosts.iter().cloned().map(Some).collect();
        Deployment::spread(names, &hosts, servers, instance, channels)
    }

    fn spread(
        names: &[&str],
        hosts: &[Option<NetworkHost>],
        servers: &[&Server],
        instance: &str,
        channels: &str,
    ) -> Deployment {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let nodes = hosts.len() / names.len();
        let place = |(index, host): (usize, &Option<NetworkHost>)| {
            let (name, number) = (names[index / nodes], index % nodes + 1);
            let admin = Port::take();
            host.iter().for_each(|host| host.publish(admin.number()));
            TestNode {
                name: name.to_owned(),
                node: format!("{name}-{number}"),
                peer: Arc::new(Port::take()),
                admin: Arc::new(admin),
                host: host.clone(),
                program: program(),
                environment: Vec::new(),
                process: None,
                data: directory.path().join(format!("data-{name}-{number}")),
            }
        };
        let sites: Vec<TestNode> = hosts.iter().enumerate().map(place).collect();
        Deployment::write(directory, sites, servers, instance, channels)
    }

    /// The same deployment with another process in the place of site `index`'s node: at other ports,
    /// with another data directory and another configuration file. Only that one is to be started.
    pub fn substitute(
        &self,
        index: usize,
        servers: &[&Server],
        instance: &str,
        channels: &str,
    ) -> Deployment {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let sites = self.sites.iter().enumerate().map(|(at, site)| TestNode {
            name: site.name.clone(),
            // Two processes with the same name would discover each other, and one would exit.
            node: if at == index { format!("{}-9", site.name) } else { site.node.clone() },
            peer: if at == index { Arc::new(Port::take()) } else { site.peer.clone() },
            admin: if at == index { Arc::new(Port::take()) } else { site.admin.clone() },
            host: site.host.clone(),
            program: site.program.clone(),
            environment: Vec::new(),
            process: None,
            data: directory.path().join(format!("data-{}", site.name)),
        });
        let sites = sites.collect();
        Deployment::write(directory, sites, servers, instance, channels)
    }

    fn write(
        directory: tempfile::TempDir,
        sites: Vec<TestNode>,
        servers: &[&Server],
        instance: &str,
        channels: &str,
    ) -> Deployment {
        let mut text = "cluster = \"test\"\n".to_owned();
        if sites.iter().any(|site| site.host.is_some()) || channels.contains("[brokers.") {
            let token = directory.path().join("token");
            fs::write(&token, "a secret of thirty-two letters or so").expect("writable");
            fs::set_permissions(token, Permissions::from_mode(0o600)).expect("it is ours");
            text += "token_file = \"token\"\n";
        }
        let mut names: Vec<&str> = sites.iter().map(|site| site.name.as_str()).collect();
        names.dedup();
        for (name, server) in names.iter().zip(servers) {
            text += &format!("[sites.{name}.instances.main]\nurl = \"{}\"\n{instance}\n", server.url());
        }
        sites.iter().for_each(|site| text += &site.section());
        text += channels;
        // A node closes a connection that was idle for five seconds, which a test that runs a program meanwhile does
        // not notice: its next question would fail.
        let client =
            reqwest::Client::builder().pool_max_idle_per_host(0).build().expect("no options that fail");
        let deployment = Deployment { directory, sites, client };
        fs::write(deployment.config(), text).expect("writable");
        // MySQL's default is four times MariaDB's.
        if servers.iter().any(|server| server.flavour().is_mariadb() != servers[0].flavour().is_mariadb()) {
            deployment.accept(&["max-allowed-packet"]);
        }
        deployment
    }

    pub fn config(&self) -> PathBuf {
        self.directory.path().join("weft.toml")
    }

    /// Starts the node of site `index`; its log continues in a file beside the configuration.
    pub fn start(&mut self, index: usize) {
        self.start_by(index, Command::new(&self.sites[index].program), &[]);
    }

    /// The same with these arguments before all others.
    pub fn start_with(&mut self, index: usize, arguments: &[&str]) {
        let mut command = Command::new(&self.sites[index].program);
        command.args(arguments);
        self.start_by(index, command, &[]);
    }

    /// The same as `start` with a clock that is an hour behind.
    pub fn start_an_hour_behind(&mut self, index: usize) {
        self.start_by(index, Command::new(&self.sites[index].program), &an_hour_behind());
    }

    /// Starts a node with the command that runs the program.
    fn start_by(&mut self, index: usize, mut command: Command, environment: &[(&str, String)]) {
        let own = self.directory.path().join(format!("{}.toml", self.sites[index].node));
        let config = if own.exists() { own } else { self.config() };
        let log =
            fs::OpenOptions::new().create(true).append(true).open(self.log_path(index)).expect("writable");
        let site = &mut self.sites[index];
        assert!(site.process.is_none(), "{} runs already", site.node);
        command
            .args(["node", "--node", &site.node, "--config"])
            .arg(&config)
            .env("WEFT_LOG", "info,mysql_async=off,actix_server=warn,openraft=off")
            .envs(environment.iter().chain(&site.environment).cloned())
            .stdout(log.try_clone().expect("a file"))
            .stderr(log);
        site.host.iter().for_each(|host| host.enter(&mut command));
        site.process = Some(Process::spawn(command));
    }

    /// Adds a node to a site and starts it with a file that names itself and one other node, at index `seed`;
    /// gives its index.
    pub fn join(&mut self, site: &str, node: &str, seed: usize) -> usize {
        let place = TestNode {
            name: site.to_owned(),
            node: node.to_owned(),
            peer: Arc::new(Port::take()),
            admin: Arc::new(Port::take()),
            host: None,
            program: program(),
            environment: Vec::new(),
            process: None,
            data: self.directory.path().join(format!("joined-{node}")),
        };
        let known = &self.sites[seed];
        let text = format!(
            "cluster = \"test\"\n{}[sites.{}.nodes.{}]\npeer = \"127.0.0.1:{}\"\n",
            place.section(),
            known.name,
            known.node,
            known.peer.number()
        );
        fs::write(self.directory.path().join(format!("{node}.toml")), text).expect("writable");
        self.sites.push(place);
        self.start(self.sites.len() - 1);
        self.sites.len() - 1
    }

    /// Starts all nodes and waits until they are ready.
    pub async fn start_all(&mut self) {
        (0..self.sites.len()).for_each(|index| self.start(index));
        for index in 0..self.sites.len() {
            self.wait_ready(index).await;
        }
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("{}.log", self.sites[index].node))
    }

    /// The node's log so far.
    pub fn log(&self, index: usize) -> String {
        fs::read_to_string(self.log_path(index)).unwrap_or_default()
    }

    /// What the node's log says of a panic.
    pub fn panicked(&self, index: usize) -> Option<String> {
        panic_in(&self.log(index))
    }

    /// The running node: to freeze and thaw it.
    pub fn process(&self, index: usize) -> &Process {
        self.sites[index].process.as_ref().expect("the node runs")
    }

    /// kill -9, and waits until the process is gone.
    pub fn kill9(&mut self, index: usize) {
        self.sites[index].process = None;
    }

    /// Waits until the node has ended by itself; gives the exit status.
    pub fn wait_end(&mut self, index: usize) -> Option<i32> {
        self.sites[index].process.take().expect("the node runs").wait().code()
    }

    /// SIGTERM; gives the exit status.
    pub fn terminate(&mut self, index: usize) -> Option<i32> {
        let mut process = self.sites[index].process.take().expect("the node runs");
        process.terminate();
        process.wait().code()
    }

    /// Where the node listens for others.
    pub fn peer_port(&self, index: usize) -> u16 {
        self.sites[index].peer.number()
    }

    /// Gives the node of site `index` a configuration of its own, in which the node of site `other` is
    /// behind another port: a proxy's. For its next start.
    pub fn reach_through(&self, index: usize, other: usize, port: u16) {
        let text = fs::read_to_string(self.config()).expect("readable");
        let direct = format!("peer = \"127.0.0.1:{}\"", self.peer_port(other));
        assert!(text.contains(&direct), "{direct} is not in {text}");
        let text = text.replace(&direct, &format!("peer = \"127.0.0.1:{port}\""));
        let own = self.directory.path().join(format!("{}.toml", self.sites[index].node));
        fs::write(own, text).expect("writable");
    }

    pub fn admin_url(&self, index: usize) -> String {
        format!("http://{}:{}", self.sites[index].address(), self.sites[index].admin.number())
    }

    /// `/v1/status` of the node.
    pub async fn status(&self, index: usize) -> Result<StatusReport, String> {
        let url = format!("{}/v1/status", self.admin_url(index));
        let answer = self.client.get(url).send().await.map_err(|error| error.to_string())?;
        answer.json().await.map_err(|error| error.to_string())
    }

    /// The node's metrics, as Prometheus gets them.
    pub async fn metrics(&self, index: usize) -> Result<String, String> {
        let url = format!("{}/metrics", self.admin_url(index));
        let answer = self.client.get(url).send().await.map_err(|error| error.to_string())?;
        answer.text().await.map_err(|error| error.to_string())
    }

    /// Waits until the node answers `/readyz` with 200.
    pub async fn wait_ready(&self, index: usize) {
        let url = format!("{}/readyz", self.admin_url(index));
        let ready = async || {
            let answer = self.client.get(&url).send().await.map_err(|error| error.to_string())?;
            let status = answer.status();
            let text = answer.text().await.unwrap_or_default();
            if status.is_success() { Ok(()) } else { Err(format!("{text}\n{}", tail(&self.log(index)))) }
        };
        wait_until(PATIENCE, &format!("{} is ready", self.sites[index].node), ready).await;
    }

    /// What the node at the target's site says of its direction of the channel.
    pub async fn direction(&self, index: usize, channel: &str, from: &str) -> Result<ChannelStatus, String> {
        let to = format!("{}.main", self.sites[index].name);
        let report = self.status(index).await?;
        let found =
            report.channels.into_iter().find(|one| one.name == channel && one.from == from && one.to == to);
        found.ok_or_else(|| format!("no direction {channel} {from} > {to}"))
    }

    /// Waits for a state of a direction, and gives it.
    pub async fn wait_state(
        &self,
        index: usize,
        channel: &str,
        from: &str,
        state: ChannelState,
    ) -> ChannelStatus {
        let look = async || {
            let now = self.direction(index, channel, from).await?;
            if now.state == state { Ok(now) } else { Err(format!("{now:?}\n{}", tail(&self.log(index)))) }
        };
        wait_until(PATIENCE, &format!("{channel} from {from} is {}", state.as_str()), look).await
    }
}

/// Prints the nodes' logs if the test fails. A node that panicked fails the test even if it recovered,
/// because an invariant was broken.
impl Drop for Deployment {
    fn drop(&mut self) {
        for (index, site) in self.sites.iter().enumerate() {
            if std::thread::panicking() {
                eprintln!("--- the end of the log of {}:\n{}", site.node, tail(&self.log(index)));
            } else if let Some(panic) = self.panicked(index) {
                panic!("{} panicked:\n{panic}", site.node);
            }
        }
    }
}

/// The lines of a log from its first panic on, some of them.
fn panic_in(log: &str) -> Option<String> {
    const LINES: usize = 30;
    let lines: Vec<&str> = log.lines().skip_while(|line| !line.contains("panicked at")).take(LINES).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Runs the program; gives exit status, standard output and standard error.
pub fn run_program(arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = Command::new(program()).args(arguments).stdin(Stdio::null()).output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// The end of a log, for messages.
pub fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(25)..].join("\n")
}

/// Waits until the tables are equal on all servers, by `CHECKSUM TABLE`, and stay so for a moment.
pub async fn wait_equal(servers: &[&Server], tables: &[&str]) {
    let sql = format!("CHECKSUM TABLE {}", tables.join(", "));
    let equal = async || {
        let mut seen: Vec<Vec<(String, Option<i64>)>> = Vec::new();
        for server in servers {
            seen.push(server.query::<(String, Option<i64>)>(&sql).await);
        }
        for (at, (table, _)) in seen[0].iter().enumerate() {
            if seen.iter().any(|one| one[at] != seen[0][at]) && !has_equal_rows(servers, table).await {
                return Err(format!("{seen:?}"));
            }
        }
        Ok(())
    };
    wait_until(PATIENCE, "all sites are equal", equal).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    wait_until(PATIENCE, "all sites stay equal", equal).await;
}

/// Compares the rows of a table with a stored generated column, for which MariaDB's checksum varies. Returns
/// false for other tables.
async fn has_equal_rows(servers: &[&Server], table: &str) -> bool {
    if servers.iter().all(|server| server.flavour() == Flavour::MySql) {
        return false;
    }
    let rows = async |server: &Server| {
        let mut conn = server.conn().await;
        let shown: Option<(String, Vec<u8>)> =
            conn.query_first(format!("SHOW CREATE TABLE {table}")).await.ok()?;
        shown.filter(|(_, definition)| String::from_utf8_lossy(definition).contains(") STORED"))?;
        let rows: Vec<Row> = conn.query(format!("SELECT * FROM {table}")).await.ok()?;
        let literals = |row: Row| Vec::from_iter(Row::unwrap(row).iter().map(|value| value.as_sql(true)));
        let mut rows = Vec::from_iter(rows.into_iter().map(literals));
        rows.sort();
        Some(rows)
    };
    let Some(first) = rows(servers[0]).await else { return false };
    join_all(servers[1..].iter().map(|server| rows(server)))
        .await
        .iter()
        .all(|other| other.as_ref() == Some(&first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_of_a_node_is_found_in_its_log() {
        let panic = "thread 'tokio-rt-worker' (7) panicked at core/src/a.rs:1:2:\nit cannot be";
        assert_eq!(panic_in(&format!("INFO running\n{panic}")), Some(panic.to_owned()));
        assert_eq!(panic_in("INFO running\nWARN stopped"), None);
    }
}

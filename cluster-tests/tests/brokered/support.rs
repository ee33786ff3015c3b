//! Sites in network namespaces that reach the brokers but not each other.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster_tests::brokers::{give_aws_keys, section};
use cluster_tests::network::{Network, NetworkHost};
use cluster_tests::nodes::{Deployment, PATIENCE, program, wait_equal};
use cluster_tests::oracle;
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;
use cluster_tests::workload::{TABLES, WRITTEN_MIN, WorkloadWriter};
use futures::future::join_all;
use weft_actors::status::{ChannelState, SourceRole, StatusReport};

/// An address of the test's own namespace, which all sites reach.
pub const BROKER_HOST: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
pub const NAMES: [&str; 3] = ["sh", "bj", "gz"];
pub const SH: usize = 0;
pub const BJ: usize = 1;
pub const BOTH_WAYS: &str =
    "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n";
pub const PLAIN_TABLE: &str =
    "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(200))";

/// The network, with one host for each site.
pub struct IsolatedHosts {
    _network: Network,
    pub hosts: Vec<NetworkHost>,
}

impl IsolatedHosts {
    /// Two sites without a route between them. Returns `None` if the test must be skipped.
    pub fn pair() -> Option<IsolatedHosts> {
        IsolatedHosts::lay(2, &[(0, 1)])
    }

    pub fn lay(sites: u8, apart: &[(u8, u8)]) -> Option<IsolatedHosts> {
        let mut network = Network::lay(std::thread::current().name().unwrap_or("a test"), sites)?;
        apart.iter().for_each(|(site, other)| network.separate(*site, *other));
        let hosts = (0..sites).map(|site| network.host(site)).collect();
        Some(IsolatedHosts { _network: network, hosts })
    }

    /// Starts a server with `tables` at each site, and writes the configuration with `more` at its end.
    pub async fn sites(&self, nodes: usize, tables: &str, more: &str) -> BrokeredSites {
        let options = self.hosts.iter().zip(11..).map(|(host, id)| ServerOptions::new(id).on(host));
        let servers = join_all(options.map(Server::start)).await;
        join_all(servers.iter().map(|server| server.execute(tables))).await;
        let hosts: Vec<NetworkHost> = self.hosts.iter().flat_map(|host| vec![host.clone(); nodes]).collect();
        let names = &NAMES[..self.hosts.len()];
        let mut deployment = Deployment::networked(names, &hosts, &Vec::from_iter(&servers), "", more);
        give_aws_keys(&mut deployment);
        BrokeredSites { deployment, servers, nodes }
    }

    /// Two sites behind the broker with these keys, whose channel runs.
    pub async fn running(&self, nodes: usize, tables: &str, keys: &str, channel: &str) -> BrokeredSites {
        let mut sites = self.sites(nodes, tables, &(section(keys, &NAMES[..2]) + channel)).await;
        sites.deployment.start_all().await;
        sites.wait_healthy().await;
        sites
    }
}

pub struct BrokeredSites {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    pub servers: Vec<Server>,
    /// The number of nodes at each site.
    nodes: usize,
}

impl BrokeredSites {
    /// Waits until a node's status meets the condition.
    pub async fn wait_status(
        &self,
        node: usize,
        what: &str,
        holds: impl Fn(&StatusReport) -> bool,
    ) -> StatusReport {
        let look = async || {
            let status = self.deployment.status(node).await?;
            if holds(&status) {
                Ok(status)
            } else {
                Err(format!("{:?}\n{:?}", status.nodes, status.channels))
            }
        };
        wait_until(PATIENCE, what, look).await
    }

    /// Waits until each node sees all nodes alive and all directions running.
    pub async fn wait_healthy(&self) {
        for node in 0..self.deployment.sites.len() {
            self.wait_status(node, "all nodes are alive and all directions run", |status| {
                let runs =
                    |state, waits_for: &Option<String>| state == ChannelState::Running && waits_for.is_none();
                status.nodes.iter().all(|node| node.alive)
                    && status.channels.len() >= 2
                    && status.channels.iter().all(|one| runs(one.state, &one.waits_for))
            })
            .await;
        }
    }

    /// The index of the node that serves the site's instance, by its own report.
    pub async fn serving(&self, site: usize) -> usize {
        let look = async || {
            for node in site * self.nodes..(site + 1) * self.nodes {
                let Ok(status) = self.deployment.status(node).await else { continue };
                if status.sources.iter().any(|one| one.node == status.node && one.role == SourceRole::Master)
                {
                    return Ok(node);
                }
            }
            Err("no node serves".to_owned())
        };
        wait_until(PATIENCE, "a node serves the instance", look).await
    }

    /// The sum of the node's series that begin with `name` and contain `label`.
    pub async fn metric(&self, node: usize, name: &str, label: &str) -> f64 {
        let text = self.deployment.metrics(node).await.expect("the node runs");
        let lines = text.lines().filter(|line| line.starts_with(name) && line.contains(label));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// How often the sites' leaders have assigned an instance.
    pub async fn assignments(&self) -> f64 {
        let nodes = 0..self.deployment.sites.len();
        join_all(nodes.map(|node| self.metric(node, "weft_site_assignments_total", ""))).await.iter().sum()
    }

    /// Prepares a program that runs on the node's machine, in the directory of the configuration.
    pub fn on_machine_of(&self, node: usize, mut command: Command) -> Command {
        let (site, url) = (&self.deployment.sites[node], self.deployment.admin_url(node));
        let port = url.rsplit(':').next().expect("a port");
        command.env("WEFT_ADMIN", format!("http://127.0.0.1:{port}")).envs(site.environment.iter().cloned());
        command.current_dir(self.deployment.directory.path()).stdin(Stdio::null());
        site.host.iter().for_each(|host| host.enter(&mut command));
        command
    }

    /// Runs `weft` on the node's machine, and returns its exit status and all that it printed.
    pub async fn try_weft(&self, node: usize, arguments: &str) -> (Option<i32>, String) {
        let mut command = self.on_machine_of(node, Command::new(program()));
        command.args(arguments.split(' '));
        run(command).await
    }

    /// The same for a command that must succeed.
    pub async fn weft(&self, node: usize, arguments: &str) -> String {
        let (status, printed) = self.try_weft(node, arguments).await;
        assert_eq!(status, Some(0), "weft {arguments}: {printed}");
        printed
    }

    pub fn edit_config(&self, edit: impl FnOnce(String) -> String) {
        let text = std::fs::read_to_string(self.deployment.config()).expect("readable");
        self.write("weft.toml", &edit(text));
    }

    /// Writes a file next to the configuration.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.deployment.directory.path().join(name), text).expect("writable");
    }

    pub async fn wait_equal(&self, tables: &[&str]) {
        wait_equal(&Vec::from_iter(&self.servers), tables).await;
    }

    /// Writes a row at each site, and waits until all sites have them.
    pub async fn exchange_rows(&self, first_id: usize) {
        for (site, server) in self.servers.iter().enumerate() {
            server.execute(&format!("INSERT INTO shop.t (id, v) VALUES ({}, 'new')", first_id + site)).await;
        }
        self.wait_equal(&["shop.t"]).await;
    }

    /// Starts writers of conflicting rows at all sites.
    pub fn start_writers(&self) -> Vec<WorkloadWriter> {
        let start = |(server, number)| WorkloadWriter::start(server, number, u64::from(number));
        self.servers.iter().zip(1_u32..).map(start).collect()
    }

    /// Stops the writers, and checks that all sites become equal and have what the writers committed.
    pub async fn finish(&self, writers: Vec<WorkloadWriter>) {
        let journals = join_all(writers.into_iter().map(WorkloadWriter::finish)).await;
        assert!(journals.iter().map(|journal| journal.logged.len()).sum::<usize>() > WRITTEN_MIN);
        self.wait_equal(&TABLES).await;
        for server in &self.servers {
            oracle::assert_holds(server, &journals).await;
        }
    }

    pub async fn write_conflicts_for(&self, time: Duration) {
        let writers = self.start_writers();
        tokio::time::sleep(time).await;
        self.finish(writers).await;
    }
}

/// Runs a program without blocking the test's other tasks.
pub async fn run(command: Command) -> (Option<i32>, String) {
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(2 * PATIENCE, command.kill_on_drop(true).output()).await;
    let output = output.expect("the program ends in time").expect("the program starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

//! Shared setup of the cluster tests: sites with three nodes each, conflicting writers, and measurement of
//! the time until replication resumes.

use std::time::{Duration, Instant};

use cluster_tests::network::{Network, NetworkHost};
use cluster_tests::nodes::{Deployment, PATIENCE, run_program, tail, wait_equal};
use cluster_tests::oracle;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::{wait_until, watch_for};
use cluster_tests::workload::{TABLES, TABLES_SQL, WorkloadWriter};
use mysql_async::OptsBuilder;
use weft_actors::status::SourceRole;

/// Nodes a site.
pub const NODES: usize = 3;
/// Names of the sites, of which a test has the first two or all.
const SITES: [&str; 3] = ["sh", "bj", "gz"];

/// How often each fault happens: `make faults` asks for more than once.
pub fn rounds() -> usize {
    std::env::var("WEFT_ROUNDS").map_or(1, |rounds| rounds.parse().expect("WEFT_ROUNDS is a number"))
}

/// Sites with a server and [`NODES`] nodes each. Nodes are numbered through, those of the first site first.
pub struct Cluster {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    /// By site.
    pub servers: Vec<Server>,
    writers: Vec<WorkloadWriter>,
    /// Rows written to find out whether changes arrive.
    probes: u64,
}

/// Where the parts of a cluster are in a network.
pub struct Places {
    pub network: Network,
    /// Hosts of the nodes, by their numbers.
    pub nodes: Vec<NetworkHost>,
    /// Hosts of the servers, by site.
    pub servers: Vec<NetworkHost>,
}

impl Places {
    /// Lays a network for `test`; None: it has no right to, and is skipped.
    pub fn lay(test: &str, sites: usize) -> Option<Places> {
        let sites = u8::try_from(sites).expect("a few sites");
        let mut network = Network::lay(test, sites)?;
        let servers = (0..sites).map(|site| network.host(site)).collect();
        let nodes = (0..sites).flat_map(|site| [site; NODES]).map(|site| network.host(site)).collect();
        Some(Places { network, nodes, servers })
    }

    /// All hosts of a site.
    pub fn site(&self, site: usize) -> Vec<&NetworkHost> {
        self.nodes[site * NODES..][..NODES].iter().chain([&self.servers[site]]).collect()
    }

    /// The other nodes of a node's site.
    pub fn neighbours(&self, node: usize) -> Vec<&NetworkHost> {
        let first = node / NODES * NODES;
        (first..first + NODES).filter(|other| *other != node).map(|other| &self.nodes[other]).collect()
    }
}

impl Cluster {
    /// Two sites on loopback addresses.
    pub async fn start() -> Cluster {
        let mut cluster = Cluster::prepare("").await;
        cluster.deployment.start_all().await;
        cluster
    }

    /// The same without nodes that run; `instance` are further keys of every instance.
    pub async fn prepare(instance: &str) -> Cluster {
        let servers = vec![ServerOptions::new(11), ServerOptions::new(12)];
        Cluster::over(servers, "", |names, servers, channels| {
            Deployment::clustered(names, NODES, servers, instance, channels)
        })
        .await
    }

    /// Waits until all nodes are ready.
    pub async fn wait_ready(&self) {
        for node in 0..self.deployment.sites.len() {
            self.deployment.wait_ready(node).await;
        }
    }

    /// The sites of a network.
    pub async fn start_in(places: &Places) -> Cluster {
        Cluster::start_with(places, Flavour::MariaDb, "DO 0", "").await
    }

    /// The same on servers of this flavour, with further tables; `keys` are further ones of every channel.
    pub async fn start_with(places: &Places, flavour: Flavour, create: &str, keys: &str) -> Cluster {
        let options =
            places.servers.iter().zip(11..).map(|(host, id)| ServerOptions::of(flavour, id).on(host));
        let mut cluster = Cluster::over(options.collect(), keys, |names, servers, channels| {
            Deployment::networked(names, &places.nodes, servers, "", channels)
        })
        .await;
        for server in &cluster.servers {
            server.execute(create).await;
        }
        cluster.deployment.start_all().await;
        cluster
    }

    async fn over(
        options: Vec<ServerOptions>,
        keys: &str,
        deploy: impl FnOnce(&[&str], &[&Server], &str) -> Deployment,
    ) -> Cluster {
        let servers = futures::future::join_all(options.into_iter().map(Server::start)).await;
        for server in &servers {
            server.execute(TABLES_SQL).await;
            server.execute("CREATE TABLE shop.probe (id BIGINT PRIMARY KEY)").await;
        }
        let names = &SITES[..servers.len()];
        let deployment = deploy(names, &servers.iter().collect::<Vec<_>>(), &channels(names, keys));
        Cluster { deployment, servers, writers: Vec::new(), probes: 0 }
    }

    /// Starts a writer at each site.
    pub fn write(&mut self, seed: u64) {
        self.write_as("root", seed);
    }

    /// The same with an account of the servers. Writers that were started before go on.
    pub fn write_as(&mut self, user: &str, seed: u64) {
        for server in &self.servers {
            let number = u32::try_from(self.writers.len() + 1).expect("a few writers");
            let opts = OptsBuilder::from_opts(server.opts()).user(Some(user)).into();
            self.writers.push(WorkloadWriter::start_as(opts, number, seed + u64::from(number)));
        }
    }

    /// Number of the node that serves the site's instance, as node `asked` knows it.
    pub async fn serving(&self, asked: usize, site: usize) -> usize {
        let instance = format!("{}.main", SITES[site]);
        let look = async || {
            let report = self.deployment.status(asked).await?;
            let alive = |id: &str| report.nodes.iter().any(|node| node.id == id && node.alive);
            let serves = report.sources.iter().find(|source| {
                source.instance == instance && source.role == SourceRole::Master && alive(&source.node)
            });
            serves.map(|source| self.number(&source.node)).ok_or_else(|| format!("{report:?}"))
        };
        wait_until(PATIENCE, &format!("somebody serves {instance}"), look).await
    }

    /// Number of the node that leads the group of node `asked`'s site.
    pub async fn leader(&self, asked: usize) -> usize {
        let look = async || {
            let report = self.deployment.status(asked).await?;
            report.leader.as_ref().map(|leader| self.number(leader)).ok_or_else(|| format!("{report:?}"))
        };
        wait_until(PATIENCE, "a site has a leader", look).await
    }

    fn number(&self, node: &str) -> usize {
        self.deployment.sites.iter().position(|site| site.node == node).expect("a node of ours")
    }

    /// Writes a row at every site, and says how long it takes until all are everywhere.
    pub async fn arrival(&mut self) -> Duration {
        self.arrival_among(&(0..self.servers.len()).collect::<Vec<_>>()).await
    }

    /// The same of some sites.
    pub async fn arrival_among(&mut self, sites: &[usize]) -> Duration {
        let began = Instant::now();
        let first = self.probes + 1;
        for site in sites {
            self.probes += 1;
            self.servers[*site].execute(&format!("INSERT INTO shop.probe VALUES ({})", self.probes)).await;
        }
        let sql = format!("SELECT COUNT(*) FROM shop.probe WHERE id BETWEEN {first} AND {}", self.probes);
        for site in sites {
            let arrived = async || match self.servers[*site].query::<usize>(&sql).await.as_slice() {
                [count] if *count == sites.len() => Ok(()),
                count => Err(format!("{count:?} of {} at {}\n{}", sites.len(), SITES[*site], self.logs())),
            };
            watch_for(PATIENCE, "a row of each site arrives at all others", arrived).await;
        }
        began.elapsed()
    }

    /// Writes rows until another node than `victim` serves the site's instance, as node `asked` knows it, and they
    /// arrive; says how long the slowest of them took. A node that is cut off continues until its lease ends.
    pub async fn replacement(&mut self, asked: usize, site: usize, victim: usize) -> Duration {
        let (began, mut slowest) = (Instant::now(), Duration::ZERO);
        loop {
            let is_replaced = self.serving(asked, site).await != victim;
            slowest = slowest.max(self.arrival().await);
            if is_replaced {
                return slowest;
            }
            assert!(began.elapsed() < PATIENCE, "nobody takes over\n{}", self.logs());
        }
    }

    /// Writes rows for so long, and says how long the slowest of them took to arrive.
    pub async fn slowest_arrival(&mut self, time: Duration) -> Duration {
        let (began, mut slowest) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < time {
            slowest = slowest.max(self.arrival().await);
        }
        slowest
    }

    /// The ends of the logs of all nodes.
    pub fn logs(&self) -> String {
        let logs = (0..self.deployment.sites.len()).map(|index| {
            format!("--- {}\n{}\n", self.deployment.sites[index].node, tail(&self.deployment.log(index)))
        });
        logs.collect()
    }

    /// Ends the writers. Then all sites are identical, and hold every acknowledged write, or a greater version,
    /// and each was applied once.
    pub async fn assert_whole(&mut self) {
        let mut journals = Vec::new();
        for writer in self.writers.drain(..) {
            journals.push(writer.finish().await);
        }
        let written: usize = journals.iter().map(|journal| journal.logged.len()).sum();
        eprintln!("{written} transactions acknowledged");
        assert!(written > cluster_tests::workload::WRITTEN_MIN, "too little was written to show anything");
        wait_equal(&self.servers.iter().collect::<Vec<_>>(), &TABLES).await;
        for server in &self.servers {
            oracle::assert_holds(server, &journals).await;
            oracle::assert_logged_once(server).await;
        }
        let config = self.deployment.config().display().to_string();
        let (status, out, err) = run_program(&["verify", "--config", &config]);
        assert_eq!(status, Some(0), "{out}{err}");
    }
}

/// Every two sites directly.
fn channels(names: &[&str], keys: &str) -> String {
    let pairs =
        names.iter().enumerate().flat_map(|(index, a)| names[index + 1..].iter().map(move |b| (a, b)));
    let channel = |(a, b)| {
        format!("[channels.{a}-{b}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\"]\n{keys}")
    };
    pairs.map(channel).collect()
}

/// Says how long it took until changes went on at all sites: a line of the table in docs/reference/performance.md.
pub fn report(fault: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let (Some(median), Some(most)) = (times.get(times.len() / 2), times.last()) else { return };
    println!("| {fault} | {:.1} s | {:.1} s |", median.as_secs_f64(), most.as_secs_f64());
}

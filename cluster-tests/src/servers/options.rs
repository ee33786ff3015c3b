//! Builds the command line of a MariaDB or MySQL test server, with defaults that Weft accepts and that start
//! quickly.

use std::path::Path;
use std::process::Command;

use super::flavour::Flavour;
use crate::network::NetworkHost;
use crate::process::{MovableClock, an_hour_behind, on_small_disk, without_name_server};

/// In a server's directory.
pub(super) const SMALL_DISK: &str = "small";

/// Lets root in from elsewhere. Not logged: Weft would take it for an event of the instance.
const ACCOUNTS: &str = "SET sql_log_bin = 0;\nCREATE USER IF NOT EXISTS root@'%';\n\
    GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION;\n";

/// Options of a test server. The defaults are what Weft asks of an instance: row format, full
/// images, full metadata, GTIDs strict; durability relaxed, because a killed process (unlike a
/// machine without power) loses nothing that was written.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    pub flavour: Flavour,
    pub server_id: u32,
    /// MariaDB's replication domain; MySQL has none.
    pub gtid_domain: u32,
    /// Where it runs, if that is not this machine.
    pub(super) host: Option<NetworkHost>,
    durable: bool,
    late: bool,
    clock: Option<MovableClock>,
    small_disk_mib: Option<u32>,
    caches_hosts: bool,
    extra: Vec<String>,
    environment: Vec<(&'static str, String)>,
}

impl ServerOptions {
    /// A MariaDB server with this id, which is its GTID domain too.
    pub fn new(server_id: u32) -> ServerOptions {
        ServerOptions::of(Flavour::MariaDb, server_id)
    }

    /// A server of this flavour and id.
    pub fn of(flavour: Flavour, server_id: u32) -> ServerOptions {
        ServerOptions {
            flavour,
            server_id,
            gtid_domain: server_id,
            host: None,
            durable: false,
            late: false,
            clock: None,
            small_disk_mib: None,
            caches_hosts: false,
            extra: Vec::new(),
            environment: Vec::new(),
        }
    }

    pub fn gtid_domain(mut self, domain: u32) -> ServerOptions {
        self.gtid_domain = domain;
        self
    }

    /// Runs it on a host of a network.
    pub fn on(mut self, host: &NetworkHost) -> ServerOptions {
        self.host = Some(host.clone());
        self
    }

    /// Syncs the redo log and the binlog at each commit.
    pub fn durable(mut self) -> ServerOptions {
        self.durable = true;
        self
    }

    /// With a clock that is an hour behind; not where the server comes with a loader of its own.
    pub fn an_hour_behind(mut self) -> ServerOptions {
        self.late = true;
        self
    }

    /// With this clock.
    pub fn with_clock(mut self, clock: &MovableClock) -> ServerOptions {
        self.clock = Some(clock.clone());
        self
    }

    /// With an empty disk that only it sees, at [`Server::small_disk`](super::Server::small_disk).
    pub fn with_small_disk(mut self, mib: u32) -> ServerOptions {
        self.small_disk_mib = Some(mib);
        self
    }

    /// With a cache of its clients' names, by which it blocks them. It asks no name server.
    pub fn with_host_cache(mut self) -> ServerOptions {
        self.caches_hosts = true;
        self.arg("--skip-name-resolve=OFF")
    }

    /// One more argument of the server; comes after the default ones and so replaces them.
    pub fn arg(mut self, arg: impl Into<String>) -> ServerOptions {
        self.extra.push(arg.into());
        self
    }

    /// With this environment variable.
    pub(super) fn env(mut self, name: &'static str, value: String) -> ServerOptions {
        self.environment.push((name, value));
        self
    }

    /// The command that starts the server in `directory`, which holds its `data`.
    pub(super) fn command(&self, directory: &Path, port: u16) -> Command {
        let mut command = self.flavour.server();
        if let Some(mib) = self.small_disk_mib {
            command = on_small_disk(&command, &directory.join(SMALL_DISK), mib);
        }
        if self.caches_hosts {
            command = without_name_server(&command, &directory.join("nsswitch.conf"));
        }
        for (key, file) in [
            ("datadir", "data"),
            ("socket", "s.sock"),
            ("pid-file", "pid"),
            ("log-error", "error.log"),
            ("tmpdir", ""),
        ] {
            command.arg(format!("--{key}={}", directory.join(file).display()));
        }
        command.arg(format!("--port={port}")).arg(format!("--server-id={}", self.server_id)).args([
            "--log-bin=binlog",
            "--binlog-row-image=FULL",
            "--binlog-row-metadata=FULL",
            "--innodb-buffer-pool-size=64M",
        ]);
        match &self.host {
            Some(host) => {
                host.enter(&mut command);
                let accounts = directory.join("accounts.sql");
                std::fs::write(&accounts, ACCOUNTS).expect("the server's directory can be written");
                // No name server answers there.
                command.arg("--skip-name-resolve");
                command.arg("--bind-address=0.0.0.0").arg(format!("--init-file={}", accounts.display()));
            }
            None => drop(command.arg("--bind-address=127.0.0.1")),
        }
        match self.flavour {
            Flavour::MariaDb | Flavour::MariaDb11 => {
                command.arg(format!("--gtid-domain-id={}", self.gtid_domain)).args([
                    "--skip-name-resolve",
                    "--log-slave-updates=ON",
                    "--binlog-format=ROW",
                    "--gtid-strict-mode=ON",
                    // Since 10.10 the default.
                    "--explicit-defaults-for-timestamp=ON",
                ])
            }
            // Its root is root@localhost, for which it has to resolve the loopback address.
            Flavour::MySql => command.args([
                "--gtid-mode=ON",
                "--enforce-gtid-consistency=ON",
                "--mysqlx=OFF",
                // A quarter of what a start costs, and half of the memory.
                "--performance-schema=OFF",
                "--secure-file-priv=NULL",
                "--innodb-buffer-pool-instances=1",
            ]),
        };
        if crate::profile::is_quick_profile() {
            command.args(small_buffer_args(self.flavour));
        }
        command.args(self.flavour.layout_args());
        command.args(match self.durable {
            true => ["--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1"],
            false => ["--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0"],
        });
        command.args(&self.extra).envs(self.environment.clone());
        if self.late {
            command.envs(an_hour_behind());
        }
        command.envs(self.clock.iter().flat_map(MovableClock::environment));
        command
    }
}

/// Returns arguments that shrink buffers which no test fills. Touching them for the first time is half the
/// cost of a start.
fn small_buffer_args(flavour: Flavour) -> &'static [&'static str] {
    match flavour {
        Flavour::MariaDb => &["--key-buffer-size=64K", "--aria-pagecache-buffer-size=4M"],
        // It would draw an RSA key at each start, for seconds.
        Flavour::MariaDb11 => &["--key-buffer-size=64K", "--aria-pagecache-buffer-size=4M", "--skip-ssl"],
        // A killed process tears no page.
        Flavour::MySql => &[
            "--innodb-log-buffer-size=8M",
            "--innodb-doublewrite=OFF",
            "--innodb-read-io-threads=1",
            "--innodb-write-io-threads=1",
            // They spin while they wait, on processors that others need.
            "--innodb-log-writer-threads=OFF",
        ],
    }
}

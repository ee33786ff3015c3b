//! Shared setup of the binlog server tests: one site that archives its instance's binlog, and helpers for
//! replicas.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use cluster_tests::nodes::{Deployment, PATIENCE, program, run_program};
use cluster_tests::ports::Port;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Row};
use weft_actors::status::archive::ArchiveStatus;

use crate::switch::{accounts, replicate, word};

/// `root` has no password.
pub const BINLOG: &str = "[sites.sh.instances.main.binlog]\nlisten = '127.0.0.1:${BINLOG_PORT}'\n\
    accounts = [{ user = 'root' }, { user = 'repl', password_file = 'repl.pw' }, { user = 'app' }]\n";
pub const TABLE: &str = "CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(20))";

/// The nodes of the site, each with its listener.
pub struct Site {
    pub nodes: Deployment,
    ports: Vec<Port>,
}

pub fn options(flavour: Flavour, id: u32) -> ServerOptions {
    ServerOptions::of(flavour, id).gtid_domain(11)
}

/// With the schema `shop`, and the accounts.
pub async fn primary(options: ServerOptions) -> Server {
    let server = Server::start(options).await;
    let repl = "CREATE USER repl@'%' IDENTIFIED BY 'secret'; GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO repl@'%'";
    server.execute(&format!("CREATE DATABASE shop; {TABLE}; {}; {repl}", accounts(server.flavour()))).await;
    server
}

/// A primary, and its native replica whose files have other names.
pub async fn with_standby(flavour: Flavour) -> (Server, Server) {
    let standby = options(flavour, 13).arg("--read-only=ON").arg("--log-bin=standby-bin");
    let (first, standby) = tokio::join!(primary(options(flavour, 11)), Server::start(standby));
    replicate(&standby, &first).await;
    wait_replicated(&first, &standby).await;
    (first, standby)
}

impl Site {
    /// `instance`: more keys of the instance.
    pub fn new(nodes: usize, servers: &[&Server], instance: &str, binlog: &str) -> Site {
        let mut nodes = Deployment::clustered(&["sh"], nodes, &servers[..1], instance, binlog);
        let urls: Vec<String> = servers.iter().map(|server| server.url().replace("root@", "weft@")).collect();
        let text = std::fs::read_to_string(nodes.config()).expect("readable");
        let text = text.replace(&format!("url = \"{}\"", servers[0].url()), &format!("urls = {urls:?}"));
        std::fs::write(nodes.config(), text).expect("writable");
        std::fs::write(nodes.directory.path().join("repl.pw"), "secret\n").expect("writable");
        let ports: Vec<Port> = nodes.sites.iter().map(|_| Port::take()).collect();
        for (node, port) in nodes.sites.iter_mut().zip(&ports) {
            node.environment.push(("BINLOG_PORT", port.number().to_string()));
        }
        Site { nodes, ports }
    }

    /// One node, which has archived all; nothing is written unless the test does it.
    pub async fn quiet(server: &Server) -> Site {
        let mut site = Site::new(1, &[server], "heartbeat = 'off'", BINLOG);
        site.nodes.start_all().await;
        site.wait_archived(0, server).await;
        site
    }

    pub fn port(&self, node: usize) -> u16 {
        self.ports[node].number()
    }

    /// Leads each connection to the next node that takes it, as a load balancer does.
    pub fn any_node(&self) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback port");
        let (port, nodes) = (
            listener.local_addr().expect("it is bound").port(),
            Vec::from_iter(self.ports.iter().map(Port::number)),
        );
        thread::spawn(move || {
            let mut turns = nodes.iter().cycle();
            for client in listener.incoming().flatten() {
                let Some(node) = turns
                    .by_ref()
                    .take(nodes.len())
                    .find_map(|port| TcpStream::connect(("127.0.0.1", *port)).ok())
                else {
                    continue;
                };
                for (from, to) in [(&client, &node), (&node, &client)] {
                    let (mut from, mut to) =
                        (from.try_clone().expect("a socket"), to.try_clone().expect("a socket"));
                    thread::spawn(move || {
                        (to.set_nodelay(true), io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both))
                    });
                }
            }
        });
        port
    }

    pub async fn archive(&self, node: usize) -> Result<ArchiveStatus, String> {
        let own = self
            .nodes
            .status(node)
            .await?
            .archives
            .into_iter()
            .find(|one| one.node == self.nodes.sites[node].node);
        own.ok_or_else(|| "it has no archive".to_owned())
    }

    pub async fn wait_archived(&self, node: usize, server: &Server) -> (String, u64) {
        wait_archived(&self.nodes, node, server).await
    }

    /// Runs `weft instance` at a node, which must do it.
    pub fn instance(&self, node: usize, words: &[&str]) -> Vec<u8> {
        output(
            Command::new(program())
                .arg("instance")
                .args(words)
                .args(["--admin", &self.nodes.admin_url(node)]),
        )
    }

    /// Has the nodes run the configuration with one piece of text exchanged.
    pub fn apply(&self, old: &str, new: &str) {
        let (config, admin) = (self.nodes.config().display().to_string(), self.nodes.admin_url(0));
        let text = std::fs::read_to_string(&config).expect("it is there");
        assert!(text.contains(old), "{old}");
        std::fs::write(&config, text.replace(old, new)).expect("writable");
        let (status, out, err) = run_program(&["apply", "--config", &config, "--admin", &admin]);
        assert_eq!(status, Some(0), "{out}{err}");
    }

    /// The node that serves the instance, as this one knows it.
    pub async fn serving(&self, asked: usize, dead: Option<usize>) -> usize {
        wait_until(PATIENCE, "a node serves the instance", async || {
            let sources = self.nodes.status(asked).await?.sources;
            let serves = |node: &usize| {
                sources.iter().any(|one| {
                    one.node == self.nodes.sites[*node].node
                        && one.role.as_str() == "master"
                        && one.reason.is_none()
                })
            };
            (0..self.ports.len())
                .filter(|node| Some(*node) != dead)
                .find(serves)
                .ok_or_else(|| format!("{sources:?}"))
        })
        .await
    }
}

/// Of a program that must succeed.
pub fn output(command: &mut Command) -> Vec<u8> {
    let output = command.output().expect("it is installed");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

pub fn login(port: u16, user: &str, password: &str) -> OptsBuilder {
    let opts = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(port).prefer_socket(false);
    opts.user(Some(user)).pass(Some(password).filter(|password| !password.is_empty()))
}

/// The code of the error that a statement ends with.
pub async fn error_of(conn: &mut Conn, sql: &str) -> Option<u16> {
    match conn.query_drop(sql).await {
        Err(mysql_async::Error::Server(error)) => Some(error.code),
        other => other.map(|()| None).expect(sql),
    }
}

/// Until the replica has what the primary has now.
pub async fn wait_replicated(primary: &Server, replica: &Server) {
    // MariaDB has a transaction in its binlog before its tables show it.
    let [logged, applied] = if primary.flavour().is_mariadb() {
        ["SELECT @@gtid_binlog_pos", "SELECT @@gtid_slave_pos"]
    } else {
        ["SELECT @@GLOBAL.gtid_executed"; 2]
    };
    let position = async |server: &Server, sql: &str| {
        server.text(sql).await.concat().parse::<weft_core::common::gtid::GtidPosition>().expect("GTIDs")
    };
    let wanted = position(primary, logged).await;
    wait_until(PATIENCE, "the replica has everything", async || {
        let (has, status) = (position(replica, applied).await, replica_status(replica).await);
        assert_eq!(status("Last_SQL_Error"), "");
        has.contains(&wanted)
            .then_some(())
            .ok_or_else(|| format!("{has} of {wanted}: {}", status("Last_IO_Error")))
    })
    .await;
}

/// Gives a column of `SHOW SLAVE STATUS` by its name.
pub async fn replica_status(replica: &Server) -> impl Fn(&str) -> String + use<> {
    let row = replica.query::<Row>(&format!("SHOW {} STATUS", word(replica))).await.pop();
    move |column| {
        row.as_ref().and_then(|row| row.get::<Option<String>, _>(column)).flatten().unwrap_or_default()
    }
}

/// Has an empty server replicate from there: from the first file, or by GTIDs.
pub async fn attach(replica: &Server, port: u16, by_gtid: bool) {
    let (change, of, begin) = match (replica.flavour().is_mariadb(), by_gtid) {
        (true, true) => ("MASTER", "MASTER", "MASTER_USE_GTID = slave_pos"),
        (true, false) => (
            "MASTER",
            "MASTER",
            "MASTER_USE_GTID = no, MASTER_LOG_FILE = 'binlog.000001', MASTER_LOG_POS = 4",
        ),
        (false, true) => ("REPLICATION SOURCE", "SOURCE", "SOURCE_AUTO_POSITION = 1"),
        (false, false) => {
            ("REPLICATION SOURCE", "SOURCE", "SOURCE_LOG_FILE = 'binlog.000001', SOURCE_LOG_POS = 4")
        }
    };
    let settings =
        "HOST = '127.0.0.1', USER = 'repl', PASSWORD = 'secret', CONNECT_RETRY = 1, HEARTBEAT_PERIOD = 0.2"
            .replace(", ", &format!(", {of}_"));
    let retries = if replica.flavour().is_mariadb() {
        ", MASTER_SSL = 0"
    } else {
        ", SOURCE_RETRY_COUNT = 1000, SOURCE_SSL = 0"
    };
    replica
        .execute(&format!(
            "CHANGE {change} TO {of}_{settings}, {of}_PORT = {port}, {begin}{retries}; START {}",
            word(replica)
        ))
        .await;
}

/// Transactions and statements of every form that the flavour logs, over three files.
pub async fn write_all_kinds(server: &Server) {
    write_kinds(server, true).await;
}

pub async fn write_kinds(server: &Server, with_prepared: bool) {
    let prepared = if with_prepared { "XA PREPARE 'x'; XA COMMIT 'x'" } else { "XA COMMIT 'x' ONE PHASE" };
    let own = match server.flavour().is_mariadb() {
        true => {
            "SET gtid_domain_id = 7; INSERT INTO t VALUES (20, 'another domain'); SET gtid_domain_id = 11; \
                 SET skip_replication = 1; INSERT INTO t VALUES (21, 'marked'); SET skip_replication = 0; \
                 SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10; INSERT INTO b VALUES (2, REPEAT('z', 900)); \
                 ALTER TABLE b COMMENT 'a compressed statement'; SET GLOBAL log_bin_compress = OFF"
        }
        false => {
            "SET binlog_transaction_compression = ON; INSERT INTO b VALUES (2, REPEAT('z', 900)); \
                  SET binlog_transaction_compression = OFF, binlog_rows_query_log_events = ON; INSERT INTO t VALUES (21, 'told'); \
                  /*!80300 SET gtid_next = 'AUTOMATIC:batch' */; INSERT INTO t VALUES (20, 'tagged'); SET gtid_next = AUTOMATIC"
        }
    };
    server
        .execute(&format!(
            "USE shop; INSERT INTO t VALUES (1, 'a'), (2, 'b'); CREATE TABLE b (id INT PRIMARY KEY, v LONGBLOB); \
             CREATE TABLE m (id INT PRIMARY KEY) ENGINE = MyISAM; INSERT INTO m VALUES (1); CREATE TABLE c (PRIMARY KEY (id)) SELECT * FROM t; \
             BEGIN; UPDATE t SET v = 'c'; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; COMMIT; FLUSH BINARY LOGS; \
             XA START 'x'; INSERT INTO t VALUES (3, 'xa'); XA END 'x'; {prepared}; \
             XA START 'y'; INSERT INTO t VALUES (4, 'xa'); XA END 'y'; XA COMMIT 'y' ONE PHASE; \
             CREATE USER ops@'%' IDENTIFIED BY 'x'; {own}; FLUSH BINARY LOGS; INSERT INTO t VALUES (5, 'last')"
        ))
        .await;
    wait_checkpoint(server).await;
}

/// MariaDB notes in a new file, a moment later, that it needs the one before no more.
pub async fn wait_checkpoint(server: &Server) {
    let (file, _) = server.binlog_position().await;
    wait_until(PATIENCE, "the binlog is quiet", async || {
        let events = server.binlog_events(&file, 4).await;
        let is_noted =
            events.iter().any(|event| event.contains("Binlog_checkpoint") && event.ends_with(&file));
        (is_noted || !server.flavour().is_mariadb()).then_some(()).ok_or_else(String::new)
    })
    .await;
}

/// Waits until the node has all that the server has now; gives the archive's name of that file, and the position.
pub async fn wait_archived(nodes: &Deployment, node: usize, server: &Server) -> (String, u64) {
    let (file, position) = server.binlog_position().await;
    wait_until(PATIENCE, "the archive has everything", async || {
        let url = format!("{}/v1/instances/sh.main/binlogs", nodes.admin_url(node));
        let answer = nodes.client.get(url).send().await.map_err(|error| error.to_string())?;
        let files: Vec<weft::admin::binlogs::BinlogFile> =
            answer.json().await.map_err(|error| error.to_string())?;
        let found =
            files.iter().rev().find(|one| one.name_at_server == file && one.server_id == server.server_id());
        match found.filter(|one| one.bytes >= position && one.is_served) {
            Some(found) => Ok((found.name.clone(), position)),
            None => Err(format!(
                "{file}:{position} in {files:?}: {:?}",
                nodes.status(node).await.map(|status| status.archives)
            )),
        }
    })
    .await
}

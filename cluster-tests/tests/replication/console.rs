//! Runs the browser tests in `console-tests/` against the web console of two real sites.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use cluster_tests::browser::{chromium_or_skip, install};
use cluster_tests::nodes::{Deployment, PATIENCE, wait_equal};
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::switch::{promote, replicate};

const CHANNEL: &str = "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n\
                       accept = [\"auto-increment\"]\n";
const TABLES: &str = "CREATE DATABASE shop; \
    CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(200)); \
    CREATE TABLE shop.users (id INT PRIMARY KEY, name VARCHAR(200), city VARCHAR(40), score FLOAT, photo BLOB); \
    INSERT INTO shop.users VALUES (1, 'Ann', 'Leeds', 0.1, X'00FF'), (2, 'Bo', 'York', 1, NULL), (3, 'Cy', 'Hull', 2, NULL)";

/// Two sites that a browser looks at.
struct World {
    /// This field comes first, so that the nodes are dropped before their servers.
    deployment: Deployment,
    servers: [Server; 2],
    /// Keeps what it was told to hold, such as the lock of a table.
    holder: Option<Conn>,
    /// A replica of the first server.
    replica: Option<Server>,
}

#[tokio::test]
async fn every_page_of_the_console_does_in_a_browser_what_it_says() {
    let Some(chromium) = chromium_or_skip() else { return };
    let mut world = World::start(1).await;
    world.disagree().await;
    browse(&mut world, &chromium, "pages").await;
}

#[tokio::test]
async fn a_site_of_three_nodes_loses_a_node_and_switches_its_primary_in_a_browser() {
    let Some(chromium) = chromium_or_skip() else { return };
    let mut world = World::start(3).await;
    let replica = Server::start(ServerOptions::new(13).gtid_domain(11).arg("--read-only=ON")).await;
    replicate(&replica, &world.servers[0]).await;
    world.replica = Some(replica);
    browse(&mut world, &chromium, "failover").await;
}

#[tokio::test]
async fn slow_writes_are_switched_over_and_a_home_map_is_shown_in_a_browser() {
    let Some(chromium) = chromium_or_skip() else { return };
    browse(&mut World::start(1).await, &chromium, "traffic").await;
}

/// Runs one project of `playwright.config.js`.
async fn browse(world: &mut World, chromium: &Path, project: &str) {
    let door = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
    let address = door.local_addr().expect("it is bound");
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../console-tests");
    install(&tests).await;
    let output = tests.join("../target/console").join(project);
    let _ = fs::remove_dir_all(&output);
    let mut browser = Command::new("node")
        .args(["node_modules/@playwright/test/cli.js", "test", &format!("--project={project}")])
        .args(
            std::env::var("WEFT_CONSOLE_ONLY")
                .iter()
                .flat_map(|files| ["--pass-with-no-tests", files.as_str()]),
        )
        .current_dir(&tests)
        .env("WEFT_CHROMIUM", chromium)
        .env("WEFT_CONSOLE_OUTPUT", &output)
        .env("WEFT_CONSOLE_WORLD", format!("http://{address}"))
        .env("WEFT_CONSOLE_SH", world.deployment.admin_url(0))
        .env("WEFT_CONSOLE_BJ", world.deployment.admin_url(world.deployment.sites.len() / 2))
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("node is there with chromium");
    let status = loop {
        tokio::select! {
            status = browser.wait() => break status.expect("a child of ours can be waited for"),
            Ok((stream, _)) = door.accept() => world.answer(stream).await,
        }
    };
    assert!(status.success(), "the browser saw something else; its pictures are in {}", output.display());
}

impl World {
    async fn start(nodes_per_site: usize) -> World {
        let start = |id| Server::start(ServerOptions::new(id));
        let (sh, bj) = tokio::join!(start(11), start(12));
        for server in [&sh, &bj] {
            server.execute(TABLES).await;
        }
        let mut deployment = Deployment::clustered(&["sh", "bj"], nodes_per_site, &[&sh, &bj], "", CHANNEL);
        deployment.start_all().await;
        World { deployment, servers: [sh, bj], holder: None, replica: None }
    }

    /// Replaces the first server by its replica, and returns the replica's address.
    async fn promote(&mut self) -> String {
        let replica = self.replica.take().expect("the test has a replica");
        self.servers[0].execute("SET GLOBAL read_only = ON").await;
        // Heartbeats continue until the node has noticed.
        wait_until(PATIENCE, "the replica has every transaction", async || {
            let before = self.servers[0].text("SELECT @@gtid_binlog_pos").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            let after = self.servers[0].text("SELECT @@gtid_binlog_pos").await;
            let applied = replica.text("SELECT @@gtid_slave_pos").await;
            if before == after && after == applied {
                Ok(())
            } else {
                Err(format!("{applied:?} of {after:?}"))
            }
        })
        .await;
        promote(&replica).await;
        self.servers[0] = replica;
        format!("127.0.0.1:{}", self.servers[0].port())
    }

    /// Both sites change the same rows while neither hears of the other.
    async fn disagree(&mut self) {
        for index in [0, 1] {
            self.deployment.kill9(index);
        }
        let [sh, bj] = &self.servers;
        let at =
            |second: u32, sql: &str| format!("SET timestamp = UNIX_TIMESTAMP() - {}; {sql}", 100 - second);
        // Rows may hold anything.
        let hostile = "<img src=x onerror=alert(1)>";
        sh.execute(&at(
            10,
            &format!("UPDATE shop.users SET name = '{hostile}', photo = X'00FF' WHERE id = 1"),
        ))
        .await;
        sh.execute(&at(11, "UPDATE shop.users SET city = 'Kent' WHERE id = 2")).await;
        sh.execute(&at(12, "DELETE FROM shop.users WHERE id = 3")).await;
        bj.execute(&at(20, "UPDATE shop.users SET name = 'Anna', score = 0.3 WHERE id = 1")).await;
        bj.execute(&at(21, "UPDATE shop.users SET city = 'Bath' WHERE id = 2")).await;
        bj.execute(&at(22, "UPDATE shop.users SET city = 'Ely' WHERE id = 3")).await;
        self.deployment.start_all().await;
        let [sh, bj] = &self.servers;
        wait_equal(&[sh, bj], &["shop.users"]).await;
    }

    /// A second node for the site, named in the configuration of all.
    async fn join(&mut self, site: &str) {
        let node = format!("{site}-2");
        let index = self.deployment.join(site, &node, 0);
        let (peer, admin) = (self.deployment.peer_port(index), self.deployment.admin_url(index));
        let section = format!(
            "\n[sites.{site}.nodes.{node}]\npeer = \"127.0.0.1:{peer}\"\nadmin = \"{}\"\ndata = \"{}\"\n",
            admin.trim_start_matches("http://"),
            self.deployment.sites[index].data.display()
        );
        self.deployment.wait_ready(index).await;
        self.apply(&section).await;
    }

    /// Has all sites run the configuration that they began with, and more.
    async fn apply(&self, more: &str) {
        let text = fs::read_to_string(self.deployment.config()).expect("readable") + more;
        let url = format!("{}/v1/config", self.deployment.admin_url(0));
        let answer = self.deployment.client.post(url).body(text).send().await.expect("the node answers");
        let (status, said) = (answer.status(), answer.text().await.unwrap_or_default());
        assert!(status.is_success() && said.contains("\"missed\":[]"), "{status} {said}");
    }

    /// Does what the tests in the browser ask for.
    async fn answer(&mut self, mut stream: TcpStream) {
        let (what, text) = read_request(&mut stream).await;
        let (verb, site) = what.split_once('/').expect("a verb and a site");
        let index = ["sh", "bj"].iter().position(|name| *name == site).expect("one of the sites");
        let mut body = String::new();
        match verb {
            "sql" => self.servers[index].execute(&text).await,
            "ask" => body = self.servers[index].text(&text).await.join("\n"),
            "equal" => wait_equal(&[&self.servers[0], &self.servers[1]], &[text.as_str()]).await,
            "hold" => {
                let mut conn = self.servers[index].conn().await;
                conn.query_drop(text).await.expect("the server answers");
                self.holder = Some(conn);
            }
            "release" => self.holder = None,
            "kill" => self.deployment.kill9(index),
            "down" => self.servers[index].kill9(),
            "up" => self.servers[index].restart().await,
            "apply" => self.apply(&text).await,
            "promote" => body = self.promote().await,
            "kill-node" => {
                let node = self.deployment.sites.iter().position(|place| place.node == text);
                self.deployment.kill9(node.expect("one of the nodes"));
            }
            "join" => self.join(site).await,
            "leave" => drop(self.deployment.terminate(self.deployment.sites.len() - 1)),
            "start" => {
                self.deployment.start(index);
                self.deployment.wait_ready(index).await;
            }
            _ => panic!("the tests ask for {what}"),
        }
        let answer =
            format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).await.expect("the tests listen");
    }
}

/// The path without its slash, and the body.
async fn read_request(stream: &mut TcpStream) -> (String, String) {
    let mut reader = BufReader::new(stream);
    let (mut path, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).await.expect("the tests send text");
        let line = line.trim_end().to_ascii_lowercase();
        if let Some(rest) = line.strip_prefix("post /") {
            path = rest.split(' ').next().unwrap_or_default().to_owned();
        } else if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().expect("a length is a number");
        } else if line.is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).await.expect("the tests send it whole");
    (path, String::from_utf8(body).expect("the tests send text"))
}

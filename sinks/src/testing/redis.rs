//! Runs Debian's Redis as a child process for tests.

use std::collections::BTreeMap;
use std::process::Command;

use redis::FromRedisValue;
use tempfile::TempDir;

use super::child::{ChildProcess, is_installed};
use super::port::FreePort;

const PROGRAM: &str = "/usr/bin/redis-server";
const SENTINEL_FILE: &str = "sentinel.conf";

/// A Redis without a password, which keeps what it has acknowledged when it is killed.
#[derive(Debug)]
pub struct RedisServer {
    process: Option<ChildProcess>,
    settings: Vec<String>,
    is_sentinel: bool,
    port: FreePort,
    directory: TempDir,
}

impl RedisServer {
    /// Starts a server. Returns `None`, and prints that the test is skipped, if Redis is not installed.
    pub fn start() -> Option<RedisServer> {
        RedisServer::start_with(&[])
    }

    /// With more arguments, such as `["--appendonly", "no"]`.
    pub fn start_with(settings: &[&str]) -> Option<RedisServer> {
        is_installed(PROGRAM).then(|| RedisServer::run(settings, None))
    }

    /// Starts a Sentinel that alone decides when the primary has failed, and knows it by this name.
    pub fn sentinel_of(name: &str, primary: &RedisServer) -> RedisServer {
        let monitor = format!("sentinel monitor {name} 127.0.0.1 {} 1", primary.port());
        let patience =
            format!("sentinel down-after-milliseconds {name} 2000\nsentinel failover-timeout {name} 5000");
        RedisServer::run(&[], Some(&format!("{monitor}\n{patience}\n")))
    }

    fn run(settings: &[&str], sentinel: Option<&str>) -> RedisServer {
        let settings = settings.iter().map(ToString::to_string).collect();
        let directory = TempDir::with_prefix("weft-redis-").expect("the temporary directory can be written");
        if let Some(config) = sentinel {
            std::fs::write(directory.path().join(SENTINEL_FILE), config).expect("the directory is ours");
        }
        let (is_sentinel, port) = (sentinel.is_some(), FreePort::take());
        let mut server = RedisServer { process: None, settings, is_sentinel, port, directory };
        server.restart();
        server
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port())
    }

    pub fn port(&self) -> u16 {
        self.port.number()
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Kills it if it runs, and starts it on the same port and data.
    pub fn restart(&mut self) {
        self.kill();
        let mut command = Command::new(PROGRAM);
        if self.is_sentinel {
            command.args([SENTINEL_FILE, "--sentinel"]);
        }
        command.current_dir(&self.directory).args([
            "--bind",
            "127.0.0.1",
            "--port",
            &self.port().to_string(),
        ]);
        // Without rewrites it forks no child, which would outlive it.
        command.args(["--save", "", "--appendonly", "yes", "--appendfsync", "no"]);
        command.args(["--auto-aof-rewrite-percentage", "0"]).args(&self.settings);
        let mut process = ChildProcess::spawn(command, self.directory.path().join("log"));
        process.wait_until(|printed| {
            printed.contains("Ready to accept connections") || printed.contains("+monitor")
        });
        self.process = Some(process);
    }

    /// Makes it hang until it is thawed.
    pub fn freeze(&self) {
        self.process.as_ref().expect("it runs").freeze();
    }

    pub fn thaw(&self) {
        self.process.as_ref().expect("it runs").thaw();
    }

    /// The answer to a command, such as `["XLEN", "orders"]`.
    pub fn ask<T: FromRedisValue>(&self, words: &[&str]) -> T {
        redis::Client::open(self.url())
            .and_then(|client| client.get_connection())
            .and_then(|mut connection| redis::Cmd::new().arg(words).query(&mut connection))
            .unwrap_or_else(|error| panic!("{words:?}: {error}"))
    }

    /// The fields of each entry of a stream, the oldest first.
    pub fn entries(&self, stream: &str) -> Vec<BTreeMap<String, String>> {
        let entries: Vec<redis::Value> = self.ask(&["XRANGE", stream, "-", "+"]);
        let fields =
            |entry| <(String, _)>::from_redis_value(entry).expect("an entry is its id and its fields").1;
        entries.into_iter().map(fields).collect()
    }
}

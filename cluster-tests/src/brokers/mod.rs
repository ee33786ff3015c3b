//! Message brokers for tests and benchmarks of replication through a broker. They listen at an address of the calling
//! thread's network, and end with the test's process.

mod sqs;

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use tokio::net::TcpStream;
use weft_sinks::testing::RabbitMqServer;

pub use sqs::{FaultySqs, SignedRequest};

use crate::nodes::{Deployment, PATIENCE};
use crate::ports::Port;
use crate::process::Process;
use crate::wait::wait_until;

/// The user and the password at RabbitMQ and NATS.
pub const BROKER_USER: &str = "guest";
pub const BROKER_PASSWORD: &str = "guest";
/// Made-up credentials for SQS. The id of a node's access key is the name of its queue.
pub const AWS_SECRET: &str = "not-a-real-secret";
pub const AWS_SESSION_TOKEN: &str = "not-a-real-token";
/// The account that moto uses.
const AWS_ACCOUNT: &str = "123456789012";

/// The queue of a node of the cluster `test` at the broker `bus`.
pub fn queue_of(node: &str) -> String {
    format!("weft-test-bus-{node}")
}

/// The section of the broker `bus`. `keys` has its `url` and any other keys.
pub fn section(keys: &str, sites: &[&str]) -> String {
    format!("[brokers.bus]\nsites = {sites:?}\n{keys}")
}

/// Gives each node its made-up credentials for SQS.
pub fn give_aws_keys(deployment: &mut Deployment) {
    for site in &mut deployment.sites {
        site.environment.extend([
            ("AWS_ACCESS_KEY_ID", queue_of(&site.node)),
            ("AWS_SECRET_ACCESS_KEY", AWS_SECRET.to_owned()),
            ("AWS_SESSION_TOKEN", AWS_SESSION_TOKEN.to_owned()),
        ]);
    }
}

fn sqs_keys(address: SocketAddr) -> String {
    format!("url = \"sqs+http://{address}/{AWS_ACCOUNT}\"\nregion = \"us-east-1\"\n")
}

fn login_keys(scheme: &str, address: SocketAddr) -> String {
    format!("url = \"{scheme}://{BROKER_USER}:{BROKER_PASSWORD}@{address}\"\nallow_plaintext = true\n")
}

/// A RabbitMQ that also listens at an address other than the loopback address.
pub struct SharedRabbitMq {
    pub server: RabbitMqServer,
    pub address: SocketAddr,
    _port: Port,
}

impl SharedRabbitMq {
    /// Returns `None`, and reports that the test is skipped, if RabbitMQ is not installed.
    pub fn start(host: Ipv4Addr) -> Option<SharedRabbitMq> {
        let port = Port::take();
        let address = SocketAddr::from((host, port.number()));
        let server =
            RabbitMqServer::start_with(&format!("listeners.tcp.2 = {address}\nloopback_users = none"))?;
        Some(SharedRabbitMq { server, address, _port: port })
    }

    /// The keys of its section.
    pub fn keys(&self) -> String {
        login_keys("amqp", self.address)
    }
}

/// NATS or moto, as a child process.
pub struct BrokerProcess {
    _process: Process,
    pub address: SocketAddr,
    /// The keys of its section.
    pub keys: String,
    _port: Port,
    _directory: TempDir,
}

impl BrokerProcess {
    /// Starts Debian's NATS server with these further arguments.
    pub async fn nats(host: Ipv4Addr, arguments: &[String]) -> BrokerProcess {
        let port = Port::take();
        let mut command = Command::new("/usr/sbin/nats-server");
        command.args(["--addr", &host.to_string(), "--port", &port.number().to_string()]);
        command.args(["--user", BROKER_USER, "--pass", BROKER_PASSWORD]).args(arguments);
        BrokerProcess::start(command, host, port, |address| login_keys("nats", address)).await
    }

    /// Starts moto, which emulates SQS.
    pub async fn moto(host: Ipv4Addr) -> BrokerProcess {
        let port = Port::take();
        let mut command = sqs_python();
        command.args([
            "-m",
            "moto.server",
            "--host",
            &host.to_string(),
            "--port",
            &port.number().to_string(),
        ]);
        BrokerProcess::start(command, host, port, sqs_keys).await
    }

    async fn start(
        mut command: Command,
        host: Ipv4Addr,
        port: Port,
        keys: fn(SocketAddr) -> String,
    ) -> BrokerProcess {
        let (directory, address) = (tempfile::tempdir().expect("a directory"), (host, port.number()).into());
        let path = directory.path().join("log");
        let log = File::create(&path).expect("writable");
        command.stdout(log.try_clone().expect("a file")).stderr(log);
        let process = Process::spawn(command);
        let listens = async || match TcpStream::connect(address).await {
            Ok(_) => Ok(()),
            Err(error) => Err(format!("{error}: {}", fs::read_to_string(&path).unwrap_or_default())),
        };
        wait_until(PATIENCE, "the broker listens", listens).await;
        BrokerProcess { _process: process, address, keys: keys(address), _port: port, _directory: directory }
    }
}

/// The Python of `scripts/install-sqs-emulator`. It gets made-up credentials, and never looks for others.
pub fn sqs_python() -> Command {
    let home =
        || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache/weft/sqs-emulator");
    let mut command = Command::new(
        std::env::var_os("WEFT_SQS_EMULATOR").map_or_else(home, PathBuf::from).join("bin/python"),
    );
    command.env_clear().envs([
        ("AWS_ACCESS_KEY_ID", "testing"),
        ("AWS_SECRET_ACCESS_KEY", AWS_SECRET),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_CONFIG_FILE", "/dev/null"),
        ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
    ]);
    command
}

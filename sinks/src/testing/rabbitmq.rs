//! Runs Debian's RabbitMQ as a child process for tests.

use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;

use lapin::options::{BasicGetOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use tempfile::TempDir;

use super::child::{ChildProcess, is_installed};
use super::port::FreePort;

/// The script on the `PATH` is not used, because it changes the user and the directories.
const PROGRAM: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
/// Gives Erlang few threads, without busy waiting, and binds its distribution port to loopback.
const ERLANG: &str = "+S 1 +SDcpu 1 +SDio 2 +sbwt none +sbwtdcpu none +sbwtdio none -noinput -start_epmd false \
                      -kernel inet_dist_use_interface {127,0,0,1}";

/// A RabbitMQ with the user `guest`. A start takes seconds of CPU.
#[derive(Debug)]
pub struct RabbitMqServer {
    process: Option<ChildProcess>,
    /// Erlang's name server. If none answers, RabbitMQ starts one that stays for ever.
    _epmd: ChildProcess,
    port: FreePort,
    epmd_port: FreePort,
    erlang_port: FreePort,
    directory: TempDir,
}

/// A message as a consumer gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuedMessage {
    pub routing_key: String,
    pub id: Option<String>,
    pub content_type: Option<String>,
    pub value: String,
}

impl RabbitMqServer {
    /// Starts a server. Returns `None`, and prints that the test is skipped, if RabbitMQ is not installed.
    pub fn start() -> Option<RabbitMqServer> {
        RabbitMqServer::start_with("")
    }

    /// With more lines of `rabbitmq.conf`.
    pub fn start_with(settings: &str) -> Option<RabbitMqServer> {
        if !is_installed(PROGRAM) {
            return None;
        }
        let directory =
            TempDir::with_prefix("weft-rabbitmq-").expect("the temporary directory can be written");
        let (port, epmd_port, erlang_port) = (FreePort::take(), FreePort::take(), FreePort::take());
        let config = format!("listeners.tcp.1 = 127.0.0.1:{}\n{settings}\n", port.number());
        std::fs::write(directory.path().join("rabbitmq.conf"), config).expect("the directory is ours");
        let mut command = Command::new("epmd");
        command.args(["-address", "127.0.0.1", "-port", &epmd_port.number().to_string()]);
        let mut epmd = ChildProcess::spawn(command, directory.path().join("epmd.log"));
        epmd.wait_until(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, epmd_port.number())).is_ok());
        let mut server =
            RabbitMqServer { process: None, _epmd: epmd, port, epmd_port, erlang_port, directory };
        server.restart();
        Some(server)
    }

    pub fn url(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2F", self.port())
    }

    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// `rabbitmqctl` for this server.
    pub fn control_command(&self) -> Command {
        let mut command = Command::new(PROGRAM.replace("rabbitmq-server", "rabbitmqctl"));
        command.args(["--node", "weft@localhost", "--silent"]);
        command.env("HOME", self.directory.path()).env("ERL_EPMD_PORT", self.epmd_port.number().to_string());
        command
    }

    /// Runs `rabbitmqctl`, and returns what it prints.
    pub fn control(&self, arguments: &[&str]) -> String {
        let output =
            self.control_command().args(arguments).output().expect("it is installed with the server");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Kills it if it runs, and starts it on the same port and data.
    pub fn restart(&mut self) {
        self.kill();
        let inside = |name| self.directory.path().join(name);
        let mut command = Command::new(PROGRAM);
        command
            .current_dir(&self.directory)
            .env("HOME", self.directory.path())
            .env("RABBITMQ_CONF_ENV_FILE", inside("no-env.conf"))
            .env("RABBITMQ_CONFIG_FILE", inside("rabbitmq.conf"))
            .env("RABBITMQ_ADVANCED_CONFIG_FILE", inside("no-advanced.config"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", inside("no-plugins"))
            .env("RABBITMQ_MNESIA_BASE", inside("data"))
            .env("RABBITMQ_LOG_BASE", inside("logs"))
            .env("RABBITMQ_LOGS", "-")
            .env("RABBITMQ_NODENAME", "weft@localhost")
            .env("RABBITMQ_DIST_PORT", self.erlang_port.number().to_string())
            .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", ERLANG)
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("ERL_EPMD_PORT", self.epmd_port.number().to_string())
            // With this setting the script execs the server. Otherwise it starts a child, which our signals
            // would miss.
            .env("RABBITMQ_ALLOW_INPUT", "true");
        let mut process = ChildProcess::spawn(command, inside("log"));
        process.wait_until(|printed| printed.contains("Server startup complete"));
        self.process = Some(process);
    }

    /// Makes it hang until it is thawed.
    pub fn freeze(&self) {
        self.process.as_ref().expect("it runs").freeze();
    }

    pub fn thaw(&self) {
        self.process.as_ref().expect("it runs").thaw();
    }

    /// Makes a durable topic exchange and a durable queue, where they are missing, and binds them by `pattern`.
    pub async fn bind(&self, exchange: &str, queue: &str, pattern: &str) {
        self.on_channel(async |channel| {
            let (none, topic) = (FieldTable::default, ExchangeKind::Topic);
            let durable = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
            channel.exchange_declare(exchange.into(), topic, durable, none()).await?;
            channel.queue_declare(queue.into(), QueueDeclareOptions::durable(), none()).await?;
            channel
                .queue_bind(
                    queue.into(),
                    exchange.into(),
                    pattern.into(),
                    QueueBindOptions::default(),
                    none(),
                )
                .await
        })
        .await;
    }

    /// Removes and returns all messages of a queue, oldest first.
    pub async fn take(&self, queue: &str) -> Vec<QueuedMessage> {
        self.on_channel(async |channel| {
            let mut messages = Vec::new();
            while let Some(got) = channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await? {
                messages.push(QueuedMessage {
                    routing_key: got.routing_key.to_string(),
                    id: got.properties.message_id().as_ref().map(ToString::to_string),
                    content_type: got.properties.content_type().as_ref().map(ToString::to_string),
                    value: String::from_utf8_lossy(&got.data).into_owned(),
                });
            }
            Ok(messages)
        })
        .await
    }

    /// Does `work` on a connection of its own.
    pub async fn on_channel<T>(&self, work: impl AsyncFnOnce(&Channel) -> lapin::Result<T>) -> T {
        let all = async {
            let connection = Connection::connect(&self.url(), ConnectionProperties::default()).await?;
            let channel = connection.create_channel().await?;
            let outcome = work(&channel).await?;
            connection.close(200, "done".into()).await.map(|()| outcome)
        };
        all.await.unwrap_or_else(|error| panic!("RabbitMQ at port {}: {error}", self.port()))
    }
}

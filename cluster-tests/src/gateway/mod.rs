//! Starts sites whose nodes run the sync gateway, for tests and benchmarks. Every gateway listens on 127.0.0.1.

mod deliveries;
mod round_robin;
mod scripts;
mod socket;
mod tokens;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use futures::future::join_all;

use crate::nodes::{Deployment, PATIENCE, tail};
use crate::ports::Port;
use crate::servers::{Flavour, Server, ServerOptions};
use crate::wait::wait_until;

pub use deliveries::{Audience, ITEM_RULES, ITEM_TABLE};
pub use round_robin::RoundRobin;
pub use socket::TreeSocket;
pub use tokens::{token, unix_seconds};

const SITES: [&str; 2] = ["sh", "bj"];

/// The origin that every test application allows, besides the URLs of the gateways.
pub const ORIGIN: &str = "https://shop.example";

const PASSWORD: &str = "the-password-of-shop-app";

const TWO_WAY_CHANNEL: &str =
    "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n";

/// Describes the sites of a test.
#[derive(Debug, Clone)]
pub struct GatewayPlan {
    pub flavour: Flavour,
    /// 1 or 2. The sites are `sh` and `bj`, and a two-way channel replicates `shop.*` between them.
    pub sites: usize,
    /// The number of nodes at each site.
    pub nodes: usize,
    /// Statements that run on every server before the nodes start. They must create the schema `shop`.
    pub tables: String,
    /// Further keys of every instance.
    pub instance: String,
    /// The names of the applications. Each gets its instances, origins, account, and tokens with its name as
    /// their audience.
    pub apps: Vec<&'static str>,
    /// Origins that the applications allow, besides [`ORIGIN`] and the URLs of the gateways.
    pub origins: Vec<String>,
    /// Text at the end of the configuration file, such as the tables and limits of the applications.
    pub config: String,
    /// Further arguments of every server.
    pub server_arguments: Vec<&'static str>,
}

impl GatewayPlan {
    /// Plans one MariaDB server and one node with the application `shop`.
    pub fn new(tables: &str, config: &str) -> GatewayPlan {
        GatewayPlan {
            flavour: Flavour::MariaDb,
            sites: 1,
            nodes: 1,
            tables: tables.to_owned(),
            instance: String::new(),
            apps: vec!["shop"],
            origins: Vec::new(),
            config: config.to_owned(),
            server_arguments: Vec::new(),
        }
    }

    /// Starts the servers and nodes, and waits until every gateway is ready.
    pub async fn start(self) -> GatewayWorld {
        let mut world = self.prepare().await;
        world.start_nodes().await;
        world
    }

    /// Starts the servers and writes the configuration, but starts no node.
    pub async fn prepare(self) -> GatewayWorld {
        let servers = join_all((11..).take(self.sites).map(|id| self.start_server(id))).await;
        let channel = if self.sites > 1 { TWO_WAY_CHANNEL } else { "" };
        let all = Vec::from_iter(&servers);
        let deployment =
            Deployment::clustered(&SITES[..self.sites], self.nodes, &all, &self.instance, channel);
        let ports = deployment.sites.iter().map(|_| Port::take()).collect();
        let world = GatewayWorld { deployment, servers, ports };
        world.write_secret("jwks.json", &tokens::key_set());
        world.write_secret("shop.pw", PASSWORD);
        world.edit_config(|text| self.configuration(text, &world));
        world
    }

    async fn start_server(&self, id: u32) -> Server {
        let options = ServerOptions::of(self.flavour, id);
        let options = self.server_arguments.iter().fold(options, |options, argument| options.arg(*argument));
        let server = Server::start(options).await;
        server.execute(&self.tables).await;
        create_account(&server).await;
        server
    }

    fn configuration(&self, mut text: String, world: &GatewayWorld) -> String {
        for (node, port) in world.deployment.sites.iter().zip(&world.ports) {
            let header = format!("[sites.{}.nodes.{}]\n", node.name, node.node);
            text = text.replace(&header, &format!("{header}gateway = \"127.0.0.1:{}\"\n", port.number()));
        }
        let instances = Vec::from_iter(SITES[..self.sites].iter().map(|site| format!("{site}.main")));
        let mut origins = Vec::from_iter((0..world.ports.len()).map(|node| world.url(node)));
        origins.extend(self.origins.iter().cloned().chain([ORIGIN.to_owned()]));
        for app in &self.apps {
            text += &format!(
                "[apps.{app}]\ninstances = {instances:?}\norigins = {origins:?}\n\
                 tokens = {{ jwks = \"jwks.json\", audience = \"{app}\" }}\n\
                 account = {{ user = \"shop_app\", password_file = \"shop.pw\" }}\n"
            );
        }
        text + &self.config
    }
}

/// Creates the account under which the test applications write. The statements are not logged, so a replica needs
/// its own call.
pub async fn create_account(server: &Server) {
    let sql = format!(
        "SET sql_log_bin = 0; CREATE USER shop_app@'%' IDENTIFIED BY '{PASSWORD}'; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO shop_app@'%'; \
         GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON weft.client TO shop_app@'%'"
    );
    server.execute(&sql).await;
}

/// Running sites with gateways. Nodes are named by their index, and those of the first site come first.
pub struct GatewayWorld {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    /// One for each site.
    pub servers: Vec<Server>,
    /// The gateway port of each node.
    ports: Vec<Port>,
}

impl GatewayWorld {
    /// Starts one server and one node with the application `shop`. See [`GatewayPlan`] for the arguments.
    pub async fn start(flavour: Flavour, tables: &str, config: &str) -> GatewayWorld {
        GatewayPlan { flavour, ..GatewayPlan::new(tables, config) }.start().await
    }

    /// Starts all nodes, and waits until every gateway is ready.
    pub async fn start_nodes(&mut self) {
        self.deployment.start_all().await;
        for node in 0..self.ports.len() {
            self.wait_ready(node).await;
        }
    }

    /// Waits until the gateway of a node answers `/readyz` with 200.
    pub async fn wait_ready(&self, node: usize) {
        let url = format!("{}/readyz", self.url(node));
        let ready = async || {
            let response = self.deployment.client.get(&url).send().await;
            match response.and_then(reqwest::Response::error_for_status) {
                Ok(_) => Ok(()),
                Err(error) => Err(format!("{error}\n{}", tail(&self.deployment.log(node)))),
            }
        };
        wait_until(PATIENCE, &format!("{url} reports that the gateway is ready"), ready).await;
    }

    pub fn port(&self, node: usize) -> u16 {
        self.ports[node].number()
    }

    /// Returns the URL of a node's gateway, without a slash at the end.
    pub fn url(&self, node: usize) -> String {
        format!("http://127.0.0.1:{}", self.port(node))
    }

    /// Returns the URL of the application `shop` at a node, to which `/shape` or `/write` is appended.
    pub fn app_url(&self, node: usize) -> String {
        format!("{}/v1/apps/shop", self.url(node))
    }

    /// Rewrites the configuration file. Nodes read it when they start, and `weft apply` sends it to them.
    pub fn edit_config(&self, edit: impl FnOnce(String) -> String) {
        let text = fs::read_to_string(self.deployment.config()).expect("the harness wrote the file");
        fs::write(self.deployment.config(), edit(text)).expect("the directory is writable");
    }

    /// Writes a file that only its owner can read, beside the configuration file.
    pub fn write_secret(&self, name: &str, text: &str) {
        let path = self.deployment.directory.path().join(name);
        fs::write(&path, text).expect("the directory is writable");
        fs::set_permissions(path, Permissions::from_mode(0o600)).expect("this process owns the file");
    }
}

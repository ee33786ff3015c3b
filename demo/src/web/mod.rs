//! `weft demo --web`: one shared list in a web page at each of two sites, with a link between the sites that can be cut.

mod link;
mod pages;

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;
use weft_mysql::checked_query::CheckedQuery;

use super::directory::Directory;
use super::error::DemoError;
use super::progress::{DemoProgress, say};
use super::sites::{DemoNode, SITES, SitePorts};
use super::{DemoProcesses, run, servers};
use link::SiteLink;

const TOKEN_LASTS: Duration = Duration::from_secs(30 * 86_400);

const SCHEMA: [&str; 3] = [
    "CREATE DATABASE shop CHARACTER SET utf8mb4",
    "CREATE TABLE shop.todo (id VARCHAR(32) PRIMARY KEY, list_id INT NOT NULL, title VARCHAR(200) NOT NULL, \
     done BOOLEAN NOT NULL DEFAULT FALSE, likes INT NOT NULL DEFAULT 0, KEY (list_id))",
    "INSERT INTO shop.todo VALUES ('01', 7, 'Open the other site in a second window', FALSE, 0), \
     ('02', 7, 'Cut the link, and edit at both sites', FALSE, 0), \
     ('03', 7, 'Heal the link, and watch the lists agree', FALSE, 0)",
];

const CHANNEL_AND_TABLE: &str = r#"
[channels.orders]
between = ["sh.main", "bj.main"]
tables = ["shop.*"]
conflict = "merge"
sums = ["shop.todo.likes"]

[apps.shop.tables."shop.todo"]
columns = ["id", "list_id", "title", "done", "likes"]
read = "list_id IN $lists"
write = "list_id IN $lists"
"#;

/// All ports of one site on 127.0.0.1.
#[derive(Debug, Clone, Copy)]
struct WebPorts {
    site: SitePorts,
    /// Where the other site reaches the node, through the link.
    relay: u16,
    gateway: u16,
    page: u16,
}

/// Runs the demo until SIGINT or SIGTERM. Files are kept only if `directory` is given. No process is ever left running.
///
/// # Errors
/// The demo could not start, or a node has exited.
pub async fn serve(directory: Option<PathBuf>) -> Result<(), DemoError> {
    let mut interrupts = crate::Interrupts::listen()?;
    servers::require()?;
    let directory = Directory::open(directory)?;
    let mut processes = DemoProcesses::default();
    let shown = match interrupts.or(show(&mut processes, directory.path())).await {
        Err(DemoError::Interrupted) => Ok(()),
        shown => shown,
    };
    DemoProgress::Lines.step("stopping nodes and servers");
    let cleared = processes.clear().await;
    shown.and(cleared)
}

async fn show(processes: &mut DemoProcesses, directory: &Path) -> Result<(), DemoError> {
    let progress = DemoProgress::Lines;
    let sites =
        run::start_servers(processes, directory, SCHEMA.map(str::to_owned).to_vec(), &progress).await?;
    // The channel needs its summed column at both sites before it starts.
    let created = processes.servers[1].conn().await?.query_drop(SCHEMA.join("; ")).await;
    created.map_err(|cause| DemoError::Query { site: SITES[1], doing: "creating the list", cause })?;
    // The nodes have not bound their ports yet.
    let is_taken = |port: &u16| sites.iter().any(|site| [site.peer, site.admin].contains(port));
    let free = Vec::from_iter(servers::free_ports::<10>()?.into_iter().filter(|port| !is_taken(port)));
    let ports = [0, 1].map(|at| WebPorts {
        site: sites[at],
        relay: free[at],
        gateway: free[2 + at],
        page: free[4 + at],
    });

    let secret: [u8; 32] = rand::random();
    let keys = json!({ "keys": [{ "kty": "oct", "k": BASE64_URL_SAFE_NO_PAD.encode(secret) }] });
    write_private(&directory.join("jwks.json"), &keys.to_string())?;
    let config = directory.join("weft.toml");
    write_private(&config, &configuration(&ports))?;

    let link =
        SiteLink::open(ports.map(|own| (own.relay, own.site.peer))).await.map_err(DemoError::Listen)?;
    progress.step(&format!("starting two nodes, {}-1 and {}-1", SITES[0], SITES[1]));
    for (site, own) in ports.iter().enumerate() {
        processes.nodes.push(DemoNode::start(&config, site, own.site)?);
    }
    for node in &mut processes.nodes {
        node.wait_until_ready().await?;
    }

    pages::start(&ports, SITES.map(|site| token(&secret, site)), link).map_err(DemoError::Listen)?;
    say("\nOpen these pages in two windows, side by side:\n");
    for (site, own) in SITES.iter().zip(&ports) {
        say(&format!("  site {site}: http://127.0.0.1:{}/", own.page));
    }
    say("\nChanges that you make with SQL appear in the pages too:\n");
    say(&format!(
        "  mariadb -h 127.0.0.1 -P {} -u root -e \"UPDATE shop.todo SET done = TRUE\"",
        sites[0].server
    ));
    say("\nPress Ctrl+C to stop.");
    loop {
        processes.check_alive()?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn configuration(ports: &[WebPorts; 2]) -> String {
    let mut text = String::from("cluster = \"demo\"\n");
    for (site, WebPorts { site: SitePorts { server, peer, admin }, relay, gateway, .. }) in
        SITES.iter().zip(ports)
    {
        text += &format!(
            "\n[sites.{site}.instances.main]\nurl = \"mysql://root@127.0.0.1:{server}\"\nbuffer = \"256MiB\"\n\
             \n[sites.{site}.nodes.{site}-1]\npeer = \"127.0.0.1:{peer}\"\nadvertise = \"127.0.0.1:{relay}\"\n\
             admin = \"127.0.0.1:{admin}\"\ngateway = \"127.0.0.1:{gateway}\"\ndata = \"{site}/node\"\n"
        );
    }
    let origins = ports
        .iter()
        .flat_map(|own| ["127.0.0.1", "localhost"].map(|host| format!("http://{host}:{}", own.page)));
    text += &format!(
        "\n[apps.shop]\ninstances = [\"sh.main\", \"bj.main\"]\norigins = {:?}\n\
         tokens = {{ jwks = \"jwks.json\", audience = \"shop\" }}\naccount = {{ user = \"root\" }}\n",
        Vec::from_iter(origins)
    );
    text + CHANNEL_AND_TABLE
}

/// Signs the token of a site's visitor, as an application's login service would.
fn token(secret: &[u8; 32], site: &str) -> String {
    let expires = (SystemTime::now() + TOKEN_LASTS).duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let claims = json!({ "sub": format!("visitor-at-{site}"), "aud": "shop", "exp": expires, "lists": [7] });
    let key = EncodingKey::from_secret(secret).expect("the secret is not empty");
    jsonwebtoken::encode(&Header::default(), &claims, &key).expect("HS256 signs any claims")
}

fn write_private(path: &Path, text: &str) -> Result<(), DemoError> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|cause| DemoError::Files { path: path.to_owned(), cause })
}

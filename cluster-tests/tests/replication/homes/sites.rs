//! Shared setup of the home map tests: sites with the map `users`. Buckets 0 and 1 start at sh, and buckets 2
//! and 3 at bj.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use futures::future::join_all;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

pub const SH: usize = 0;
pub const BJ: usize = 1;
pub const GZ: usize = 2;
pub const NAMES: [&str; 3] = ["sh", "bj", "gz"];

const TABLES: &str = "CREATE DATABASE shop; CREATE TABLE shop.users (id INT PRIMARY KEY, n INT NOT NULL); \
                      CREATE TABLE shop.orders (id INT PRIMARY KEY, user_id INT NULL); \
                      INSERT INTO shop.users VALUES (0, 0), (1, 0), (2, 0), (3, 0)";
const MAP: &str = r#"
[homes.users]
channel = "sh-bj"
tables = { "shop.users" = "id", "shop.orders" = "user_id" }
by = "modulo"
buckets = 4
initial = { sh = "0-1", bj = "2-3" }
drain = "0s"
"#;

pub struct Sites {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    pub servers: Vec<Server>,
}

/// Locks the bucket's row in the session's transaction, and returns whether it may be written.
pub async fn guard(conn: &mut Conn, bucket: usize) -> bool {
    let sql = format!(
        "SELECT writable FROM weft.home WHERE map = 'users' AND bucket = {bucket} LOCK IN SHARE MODE"
    );
    conn.query_first::<u8, _>(sql).await.expect("the guard answers") == Some(1)
}

impl Sites {
    /// Every two sites are joined by a channel, such as `sh-bj`, which has the keys in `rule`.
    pub async fn start(flavour: Flavour, count: usize, rule: &str) -> Sites {
        let servers =
            join_all((11..).take(count).map(|id| Server::start(ServerOptions::of(flavour, id)))).await;
        let mut text = String::new();
        for (index, server) in servers.iter().enumerate() {
            server.execute(TABLES).await;
            for other in &NAMES[index + 1..count] {
                let site = NAMES[index];
                text += &format!("[channels.{site}-{other}]\nbetween = ['{site}.main', '{other}.main']\n");
                text += &format!("tables = ['shop.*']\n{rule}\n");
            }
        }
        let mut deployment = Deployment::new(&NAMES[..count], &Vec::from_iter(&servers), "", &(text + MAP));
        deployment.start_all().await;
        let sites = Sites { deployment, servers };
        for site in 0..count {
            sites.wait_home(site, 0, "sh open").await;
        }
        sites
    }

    pub async fn get(&self, site: usize, path: &str) -> Result<Value, String> {
        let url = format!("{}/v1/homes/users{path}", self.deployment.admin_url(site));
        let reply = self.deployment.client.get(url).send().await.map_err(|error| error.to_string())?;
        let (status, body) = (reply.status(), reply.text().await.map_err(|error| error.to_string())?);
        if status.is_success() { serde_json::from_str(&body).map_err(|_| body) } else { Err(body) }
    }

    /// The home and the state that the site reports for the key, such as `bj moving`.
    pub async fn home(&self, site: usize, key: usize) -> Result<String, String> {
        let found = self.get(site, &format!("/lookup?key={key}")).await?;
        Ok(format!("{} {}", text(&found["home"]), text(&found["state"])))
    }

    pub async fn wait_home(&self, site: usize, key: usize, expected: &str) {
        wait_until(PATIENCE, &format!("{} reports key {key} as {expected}", NAMES[site]), async || {
            let seen = self.home(site, key).await?;
            if seen == expected { Ok(()) } else { Err(seen) }
        })
        .await;
    }

    /// Sends one request for a move to the new home, and returns the status and the body.
    pub async fn order(&self, to: usize, mut body: Value) -> Result<(u16, Value), String> {
        body["to"] = NAMES[to].into();
        let url = format!("{}/v1/homes/users/moves", self.deployment.admin_url(to));
        let reply =
            self.deployment.client.post(url).json(&body).send().await.map_err(|error| error.to_string())?;
        Ok((reply.status().as_u16(), reply.json().await.map_err(|error| error.to_string())?))
    }

    /// Repeats the request until it gets one of these statuses. A move is refused while a direction is still starting.
    pub async fn order_until(&self, to: usize, body: Value, statuses: &[u16]) -> (u16, Value) {
        wait_until(PATIENCE, &format!("the move {body} to {} returns {statuses:?}", NAMES[to]), async || {
            let reply = self.order(to, body.clone()).await?;
            if statuses.contains(&reply.0) { Ok(reply) } else { Err(format!("{reply:?}")) }
        })
        .await
    }

    /// Starts the move unless it has started, and requires that it does not finish within the time.
    pub async fn stays_unfinished(&self, to: usize, buckets: &str, time: &str) -> Value {
        let (status, body) =
            self.order_until(to, json!({"buckets": buckets, "timeout": time}), &[200, 202]).await;
        assert_eq!(status, 202, "buckets {buckets} opened too early: {body}");
        body
    }

    pub async fn finish(&self, to: usize, buckets: &str) {
        let (_, body) = self.order_until(to, json!({"buckets": buckets, "timeout": "10s"}), &[200]).await;
        assert_eq!(body, json!({"finished": true, "proven": true, "at_risk": [], "waits_for": null}));
    }

    /// Begins a guarded transaction that increments the counter of the bucket's user, and leaves it open.
    pub async fn begin_guarded(&self, site: usize, bucket: usize, begin: &str) -> Conn {
        let mut conn = self.servers[site].conn().await;
        conn.query_drop(begin).await.expect("it begins");
        assert!(guard(&mut conn, bucket).await, "bucket {bucket} is closed at {}", NAMES[site]);
        conn.query_drop(format!("UPDATE shop.users SET n = n + 1 WHERE id = {bucket}"))
            .await
            .expect("it writes");
        conn
    }

    /// Waits until exactly these writes are listed, each like `bj.main shop.users id = 0 misrouted`.
    pub async fn wait_listed(&self, expected: &[String]) {
        let mut expected = expected.to_vec();
        expected.sort();
        wait_until(PATIENCE, &format!("exactly these writes are listed: {expected:?}"), async || {
            let list = self.get(SH, "/misrouted?limit=1000").await?;
            let line =
                |row: &Value| ["instance", "table", "key", "kind"].map(|field| text(&row[field])).join(" ");
            let mut seen: Vec<String> = list["rows"].as_array().into_iter().flatten().map(line).collect();
            seen.sort();
            if seen == expected && list["missing"] == json!([]) {
                Ok(())
            } else {
                Err(format!("{seen:?} {list}"))
            }
        })
        .await;
    }

    /// The same after each site has written a row without a home, which shows that its earlier writes have been judged.
    pub async fn assert_listed(&self, expected: &[&str]) {
        let mut expected: Vec<String> = expected.iter().map(|line| (*line).to_owned()).collect();
        for (site, server) in self.servers.iter().enumerate() {
            server.execute(&format!("INSERT INTO shop.orders VALUES (-1 - {site}, NULL)")).await;
            expected.push(format!("{}.main shop.orders id = -{} unmapped", NAMES[site], site + 1));
        }
        self.wait_listed(&expected).await;
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or("?").to_owned()
}

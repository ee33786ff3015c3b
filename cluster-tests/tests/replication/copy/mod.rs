//! Tests of `start = "copy"` and `weft copy` while applications write, and their shared helpers.
//!
//! | Module | What it tests |
//! |---|---|
//! | `empty` | A site that has nothing. |
//! | `filled` | Sites that both have rows. |
//! | `sites` | A third site. |
//! | `faults` | Nodes and servers that die, tables that change, and sessions that hold locks. |
//! | `shapes` | Unusual keys, large rows and many tables. |
//! | `definitions` | Hostile names, comments, defaults and labels, and defaults that servers print inexactly. |
//! | `moved` | Tables that are renamed, swapped, emptied or dropped during their copy. |
//! | `deletes` | The preview of deleted rows, and the approval of many. |
//! | `helpers` | Helper tables of gh-ost and pt-online-schema-change. |

mod definitions;
mod deletes;
mod empty;
mod faults;
mod filled;
mod helpers;
mod moved;
mod shapes;
mod sites;

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE, program, run_program, tail};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::Value;
use tokio::task::JoinHandle;

use crate::pair::{Pair, SH, insert_many};

const COPY: &str = "start = 'copy'\n";
const USERS: &str = "CREATE DATABASE IF NOT EXISTS shop; USE shop; \
                     CREATE TABLE users (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(40) NOT NULL, u INT UNIQUE)";

/// Makes `shop.users`, with so many rows.
pub async fn make_users(server: &Server, rows: u64) {
    server
        .execute(&format!("{USERS}; {}", insert_many(server.flavour(), "users", "seq, 'old', seq", rows)))
        .await;
}

/// Users at sh and nothing at bj; no nodes yet.
async fn one_side(flavour: Flavour, channel: &str, rows: u64) -> Pair {
    let pair = Pair::bare([flavour; 2], &format!("{channel}{COPY}")).await;
    pair.deployment.accept(&["auto-increment"]);
    make_users(&pair.sh, rows).await;
    pair
}

/// Runs a command with the configuration or at the first node, which must end with this status; gives what it printed.
pub async fn weft(deployment: &Deployment, words: &str, status: i32) -> String {
    let (config, admin) = (deployment.config().display().to_string(), deployment.admin_url(SH));
    let line = match words.split(' ').next() {
        Some("check" | "verify") => format!("{words} --config {config}"),
        Some("apply") => format!("{words} --config {config} --admin {admin}"),
        _ => format!("{words} --admin {admin}"),
    };
    let ran = tokio::task::spawn_blocking(move || run_program(&line.split(' ').collect::<Vec<_>>()));
    let (ended, out, err) = ran.await.expect("it ran");
    assert_eq!(ended, Some(status), "{words}: {}{err}", tail(&out));
    out + &err
}

/// Replaces a text of the configuration file.
pub fn edit(deployment: &Deployment, from: &str, to: &str) {
    let text = std::fs::read_to_string(deployment.config()).expect("written");
    assert!(text.contains(from), "{from} in {text}");
    std::fs::write(deployment.config(), text.replace(from, to)).expect("writable");
}

/// Waits until `/v1/copies`, at any node that answers, is so.
async fn wait_copies(deployment: &Deployment, what: &str, is: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    wait_until(PATIENCE * if is_quick_profile() { 3 } else { 40 }, what, async || {
        for node in 0..deployment.sites.len() {
            let url = format!("{}/v1/copies", deployment.admin_url(node));
            let Ok(answer) = deployment.client.get(url).send().await else { continue };
            let copies: Vec<Value> = answer.json().await.map_err(|error| error.to_string())?;
            return if is(&copies) {
                Ok(copies)
            } else {
                Err(format!("{:.1500}", Value::from(copies).to_string()))
            };
        }
        Err("no node answers".to_owned())
    })
    .await
}

/// To its end in the profile `all`, else for a while: each round waits for all directions, which lag on a full machine.
async fn compared_under_load(deployment: &Deployment) {
    tokio::select! {
        _ = ended(deployment) => {}
        () = tokio::time::sleep(std::time::Duration::from_secs(10)), if is_quick_profile() => {}
    }
}

/// Waits until all copies have ended; gives the first.
pub async fn ended(deployment: &Deployment) -> Value {
    let have_ended = |all: &[Value]| !all.is_empty() && all.iter().all(|copy| copy["ended"] == true);
    wait_copies(deployment, "the copies end", have_ended).await.remove(0)
}

/// Waits until a copy that is under way has more rows than this; gives how many.
pub async fn beyond(deployment: &Deployment, rows: u64) -> u64 {
    let most = |all: &[Value]| {
        all.iter().filter(|one| one["ended"] == false).filter_map(|one| one["rows"].as_u64()).max()
    };
    most(&wait_copies(deployment, "the copy gets on", |all| most(all) > Some(rows)).await).unwrap_or_default()
}

pub async fn waits_for(deployment: &Deployment, words: &str) {
    wait_copies(deployment, words, |all| all.iter().any(|copy| copy.to_string().contains(words))).await;
}

/// Waits until a copy of the channel `orders` needs approval for its deletes, and gives it.
pub async fn approve(deployment: &Deployment) {
    waits_for(deployment, "\"needs_approval\":true").await;
    weft(deployment, "copy approve orders", 0).await;
}

/// Runs a command as a person pastes it into a shell, at the first node.
async fn paste(deployment: &Deployment, command: &str) {
    let script = format!(
        "weft() {{ {} \"$@\"; }}; {command} --admin {}",
        program().display(),
        deployment.admin_url(SH)
    );
    let ran = tokio::task::spawn_blocking(move || Command::new("bash").args(["-c", &script]).output());
    let output = ran.await.expect("it ran").expect("bash is there");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Changes `shop.users` all over: values, keys, and who has which unique value.
pub struct Churn(Arc<AtomicBool>, JoinHandle<u32>);

impl Churn {
    pub fn start(server: &Server, rows: u64) -> Churn {
        let (ends, opts) = (Arc::new(AtomicBool::new(false)), server.opts());
        let (told, mut rng) = (ends.clone(), StdRng::seed_from_u64(server.server_id().into()));
        let writing = tokio::spawn(async move {
            let (mut conn, mut written) = (None, 0);
            while !told.load(Ordering::Relaxed) || written < 10 {
                tokio::time::sleep(Duration::from_millis(if is_quick_profile() { 30 } else { 15 })).await;
                let Some(open) = &mut conn else {
                    conn = mysql_async::Conn::new(opts.clone()).await.ok();
                    continue;
                };
                match open.query_drop(change(&mut rng, rows)).await {
                    Ok(()) => written += 1,
                    Err(_) => conn = None,
                }
            }
            written
        });
        Churn(ends, writing)
    }

    pub async fn finish(self) {
        self.0.store(true, Ordering::Relaxed);
        self.1.await.expect("it does not panic");
    }
}

fn change(rng: &mut StdRng, rows: u64) -> String {
    let (a, b) = (rng.random_range(1..=rows), rng.random_range(1..=rows));
    match rng.random_range(0..5) {
        0 => format!("DELETE FROM shop.users WHERE id = {a}"),
        1 => format!("REPLACE INTO shop.users VALUES ({a}, 'again', {b})"),
        2 => format!("UPDATE shop.users SET id = -id WHERE id = {a}"),
        3 => format!(
            "UPDATE shop.users SET u = NULL WHERE u = {a}; UPDATE shop.users SET u = {a} WHERE id = {b}"
        ),
        _ => format!("UPDATE shop.users SET v = '{b}' WHERE id BETWEEN {a} AND {a} + 3"),
    }
}

//! Tests of schema changes that one site runs while the other keeps writing, so that their tables differ for
//! a while.

mod error_values;
mod kept;
mod keys;
mod moved;
mod names;
mod three_sites;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;

use crate::ddl::support::{next_second, weft};
use crate::pair::{Pair, SH, wait_rows};

async fn at_sh(pair: &Pair, sql: &str) {
    pair.sh.execute(&format!("USE shop; {sql}")).await;
}

async fn at_bj(pair: &Pair, sql: &str) {
    pair.bj.execute(&format!("USE shop; {sql}")).await;
}

async fn wait_both(pair: &Pair, table: &str, rows: &[&str]) {
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, &format!("SELECT * FROM shop.{table} ORDER BY 1"), rows).await;
    }
}

/// Waits until the direction from bj to sh stands still, and gives the reason.
async fn stopped_back(pair: &Pair) -> String {
    let status = pair.deployment.wait_state(SH, "orders", "bj.main", ChannelState::Stopped).await;
    status.reason.expect("a stopped direction has a reason")
}

/// The statement that a reason has before `end`.
fn statement_in<'a>(reason: &'a str, end: &str) -> &'a str {
    let from = reason.find("ALTER TABLE").and_then(|at| reason[at..].split_once(end));
    from.unwrap_or_else(|| panic!("{reason}")).0
}

/// Once the node that is asked has heard that both directions run.
async fn repair(pair: &Pair, flags: &str) {
    wait_until(PATIENCE, "both directions run", async || {
        let all = pair.deployment.status(SH).await?.channels;
        let running = all.iter().filter(|one| one.state == ChannelState::Running && one.reason.is_none());
        (running.count() == 2).then_some(()).ok_or(format!("{all:?}"))
    })
    .await;
    weft(&pair.deployment, &format!("repair orders --table shop.t {flags} --apply"), 0).await;
}

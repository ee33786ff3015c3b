//! Implements `weft demo --shards`. Money moves between three shards while the node that merges their binlogs is killed
//! again and again. A stock replica of the global binlog must show the same total in every read.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`bank`] | Opens the accounts, moves money, and reads the total. |
//! | [`site`] | Configures the nodes, and connects the replica to whichever of them runs. |

mod bank;
mod site;

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::directory::Directory;
use crate::error::DemoError;
use crate::progress::say;
use crate::report::grouped;
use crate::servers::{self, DemoServer};
use crate::{DemoOptions, DemoProcesses, Interrupts};
use bank::{BankCounters, SHARDS, TOTAL};
use site::{GLOBAL, NODES, ShardSite};

const REPLICA: &str = "replica";
/// How long a node merges before it is killed.
const MERGES_FOR: Duration = Duration::from_secs(4);
const SETTLE_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Runs the demo, prints its report, and returns whether the replica was always right.
///
/// # Errors
/// The demo could not run to its end.
pub async fn run_shards(options: &DemoOptions) -> Result<bool, DemoError> {
    let mut interrupts = Interrupts::listen()?;
    servers::require()?;
    let directory = Directory::open(options.directory.clone())?;
    let mut processes = DemoProcesses::default();
    let shown = interrupts.or(show(&mut processes, directory.path(), options.write_for)).await;
    if !matches!(shown, Ok(true) | Err(DemoError::Interrupted)) {
        for (node, log) in processes.nodes.iter().map(|node| node.log_end()) {
            say(&format!("the log of {node} ends with: {log}"));
        }
    }
    // The nodes are killed, because the last one of a site has nobody to hand over to.
    processes.nodes.clear();
    processes.clear().await?;
    if let Some(path) = directory.permanent_path() {
        say(&format!("the demo's files are in {}", path.display()));
    }
    shown
}

async fn show(
    processes: &mut DemoProcesses,
    directory: &Path,
    write_for: Duration,
) -> Result<bool, DemoError> {
    say(&format!("starting three shards and a replica (MariaDB) in {}", directory.display()));
    let [s1, s2, s3, replica, balancer, others @ ..] = servers::free_ports::<{ 5 + 3 * NODES }>()?;
    let (shards, names) = ([s1, s2, s3], [SHARDS[0], SHARDS[1], SHARDS[2], REPLICA]);
    servers::prepare(directory, &names).await?;
    for ((name, port), server_id) in names.into_iter().zip([s1, s2, s3, replica]).zip(1..) {
        processes.servers.push(DemoServer::start_as(directory, name, server_id, port).await?);
    }
    bank::open_accounts(shards).await?;

    say(&format!("starting three nodes, which merge the shards' binlogs into {GLOBAL}"));
    let site = ShardSite::configure(directory, shards, others)?;
    for node in 0..NODES {
        processes.nodes.push(site.start(node)?);
    }
    for node in &mut processes.nodes {
        node.wait_until_ready().await?;
    }
    let _balancing = site.balance(balancer).await?;
    let counters = BankCounters::default();
    let end = Instant::now() + write_for;
    let watching = async {
        say(&format!("moving money, and loading the replica with: weft instance dump {GLOBAL}"));
        site.attach(replica, balancer).await?;
        say(&format!(
            "to check the total yourself: mariadb -h 127.0.0.1 -P {replica} -u root -e '{}'",
            bank::SUM
        ));
        let killing = keep_killing(processes, &site, end, &counters);
        tokio::try_join!(killing, bank::watch_total(replica, end, &counters), show_progress(end, &counters))
    };
    let ((), (kills, (), ())) = tokio::try_join!(bank::move_money(shards, end, &counters), watching)?;

    say("waiting until the replica has applied everything");
    let deadline = Instant::now() + SETTLE_WITHIN;
    let mut is_equal = false;
    while !is_equal && Instant::now() < deadline {
        sleep(LOOK_EVERY).await;
        is_equal = bank::is_equal(shards, replica, &counters).await?;
    }
    Ok(report(&counters, kills, is_equal))
}

/// Kills the merging node and starts it again, until `end`. Returns the number of kills.
async fn keep_killing(
    processes: &mut DemoProcesses,
    site: &ShardSite,
    end: Instant,
    counters: &BankCounters,
) -> Result<u32, DemoError> {
    let mut kills = 0;
    while Instant::now() + MERGES_FOR < end {
        sleep(MERGES_FOR).await;
        processes.check_alive()?;
        let Some(node) = site.merging(&processes.nodes[0]).await else { continue };
        drop(processes.nodes.remove(node));
        let (killed, name) = (Instant::now(), ShardSite::node_name(node));
        say(&format!("killed {name}, which was merging"));
        kills += 1;
        while site.merging(&processes.nodes[0]).await.is_none_or(|now| now == node) {
            if killed.elapsed() > SETTLE_WITHIN {
                return Err(DemoError::Replica("no other node took over".to_owned()));
            }
            sleep(LOOK_EVERY).await;
        }
        let (took, wrong) = (killed.elapsed().as_secs_f32(), counters.wrong.load(Relaxed));
        say(&format!(
            "another node took over after {took:.1} s ({wrong} wrong totals); starting {name} again"
        ));
        processes.nodes.insert(node, site.start(node)?);
        processes.nodes[node].wait_until_ready().await?;
    }
    Ok(kills)
}

async fn show_progress(end: Instant, counters: &BankCounters) -> Result<(), DemoError> {
    const EVERY: Duration = Duration::from_secs(2);
    while Instant::now() + EVERY < end {
        sleep(EVERY).await;
        let [transfers, reads] =
            [&counters.transfers, &counters.reads].map(|count| grouped(count.load(Relaxed)));
        let total = grouped(counters.last_total.load(Relaxed));
        say(&format!("  {transfers} transfers; SUM(balance) on the replica is {total} after {reads} reads"));
    }
    Ok(())
}

fn report(counters: &BankCounters, kills: u32, is_equal: bool) -> bool {
    let BankCounters { transfers, across_shards, reads, wrong, .. } = counters;
    let is_right = wrong.load(Relaxed) == 0 && is_equal;
    let [transfers, across_shards, reads, wrong] =
        [transfers, across_shards, reads, wrong].map(|count| grouped(count.load(Relaxed)));
    say(&format!(
        "\ntransfers      {transfers}, of which {across_shards} were XA transactions across two shards"
    ));
    say(&format!("nodes killed   {kills}"));
    say(&format!("wrong totals   {wrong} in {reads} reads of SUM(balance) on the replica"));
    say(&match (is_right, is_equal) {
        (true, _) => {
            format!("\nThe total was always {}, and the replica equals the three shards.", grouped(TOTAL))
        }
        (false, true) => "\nFAILED: the replica showed a wrong total.".to_owned(),
        (false, false) => "\nFAILED: the replica does not equal the three shards.".to_owned(),
    });
    is_right
}

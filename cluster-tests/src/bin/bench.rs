//! The program behind `make bench`. It measures native replication and Weft in one run, prints the results
//! with their targets, and saves them with the raw figures and a chart in `target/bench/`.
//!
//! `make bench ONLY="A B" FLAVOUR=mariadb ROUNDS=3 PERCENT=20` repeats a part of it in a minute or two.

use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use cluster_tests::bench::backlog::Backlog;
use cluster_tests::bench::comparison::NativeComparison;
use cluster_tests::bench::global::GlobalBench;
use cluster_tests::bench::prepared::Prepared;
use cluster_tests::bench::report::Report;
use cluster_tests::bench::{
    binlog, broker, capture, copy, distance, feed, foreign_keys, gateway, latency_comparison, readers, scale,
    traffic, two_ways,
};
use cluster_tests::servers::Flavour;

/// What can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum BenchPart {
    /// 30,000 transactions of `sysbench oltp_write_only`, four changes each: native replication and Weft.
    #[value(name = "A")]
    A,
    /// 100,000 rows, each its own transaction: the same.
    #[value(name = "B")]
    B,
    /// 500 transactions of 1,000 rows: the same.
    #[value(name = "C")]
    C,
    /// One `DELETE` that cascades into a million rows, on MariaDB: the same.
    Cascade,
    /// Inserts into a table with a cascading key, against one without; and that `DELETE` in a two-way channel.
    ForeignKeys,
    /// What the source's node does alone: from the binlog to the event buffer, and from there to a reader.
    Capture,
    /// Five million rows into an empty site: by a dump, and by `start = "copy"`.
    Copy,
    /// Changes as lines of JSON, against Debezium; their delay; into Kafka.
    Feed,
    /// The sync gateway on MariaDB: latency, first sync, writes, fan-out, many listeners and idle connections.
    Gateway,
    /// What readers of a feed cost a channel.
    Readers,
    /// A replica that reads from the binlog server, against one that reads from the database.
    Binlog,
    /// Three shards into one binlog and into a warehouse, against a multi-source replica; the delays of a client.
    Global,
    /// Last-write-wins, and both directions at once.
    TwoWays,
    /// Rows that do not conflict at the site that merges, against last-write-wins.
    Merge,
    /// From the commit at the source until the row is seen at the target.
    Latency,
    /// `weft wait` at 200 transactions a second.
    Wait,
    /// How long a switchover closes writes at that load.
    Switchover,
    /// A move of 512 buckets at that load, and what a home map costs while A is caught up with.
    Homes,
    /// A channel of 1,000 tables.
    Tables,
    /// Ten million keys.
    Ledger,
    /// A long line between the sites; needs root.
    Distance,
    /// Through RabbitMQ against a direct link, and through a broker with faults.
    Broker,
}

impl BenchPart {
    /// What native replication is measured with too.
    fn backlog(self) -> Option<Backlog> {
        match self {
            BenchPart::A => Some(Backlog::A),
            BenchPart::B => Some(Backlog::B),
            BenchPart::C => Some(Backlog::C),
            BenchPart::Cascade => Some(Backlog::Cascade),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OfFlavour {
    Mariadb,
    Mysql,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Safety {
    /// The target's logs reach the disk once a second.
    Relaxed,
    /// The target syncs its logs at each commit.
    Durable,
}

#[derive(Parser)]
struct BenchArgs {
    /// What is measured; all if not given.
    #[arg(value_enum)]
    only: Vec<BenchPart>,
    /// On which servers; both if not given.
    #[arg(long, value_enum)]
    flavour: Option<OfFlavour>,
    /// How safe the target's commits are; both if not given.
    #[arg(long, value_enum)]
    safety: Option<Safety>,
    /// Of those that `binlog` and `merge` have, this one alone.
    #[arg(long, value_enum)]
    backlog: Option<BenchPart>,
    /// How often each pair is measured.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Workers of native replication; if not given, what is fastest is found out first.
    #[arg(long)]
    workers: Option<u32>,
    /// Shards of Weft's channel; if not given, what is fastest is found out first.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    shards: Option<u16>,
    /// How much of each backlog is written.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    percent: u64,
}

impl BenchArgs {
    fn parts(&self) -> Vec<BenchPart> {
        if self.only.is_empty() { BenchPart::value_variants().to_vec() } else { self.only.clone() }
    }

    fn flavours(&self) -> Vec<Flavour> {
        let wanted = |of| self.flavour.is_none_or(|only| only == of);
        let mariadb = wanted(OfFlavour::Mariadb).then_some(Flavour::MariaDb);
        let mysql = wanted(OfFlavour::Mysql) && Flavour::MySql.is_there("the part on MySQL");
        mariadb.into_iter().chain(mysql.then_some(Flavour::MySql)).collect()
    }

    fn among(&self, all: &[Backlog]) -> Vec<Backlog> {
        let only = self.backlog.and_then(BenchPart::backlog);
        all.iter().copied().filter(|one| only.is_none_or(|only| only == *one)).collect()
    }

    /// Whether the target is durable, in turn.
    fn safeties(&self) -> Vec<bool> {
        let all = [Safety::Relaxed, Safety::Durable].into_iter();
        all.filter(|one| self.safety.is_none_or(|only| only == *one))
            .map(|one| one == Safety::Durable)
            .collect()
    }
}

/// Native replication and Weft with one backlog, at relaxed and at durable targets.
async fn race(args: &BenchArgs, flavour: Flavour, backlog: Backlog, report: &mut Report) {
    let prepared = Prepared::make(flavour, backlog, args.percent).await;
    for durable in args.safeties() {
        eprintln!("{backlog:?} on {}, {}", flavour.name(), if durable { "durable" } else { "relaxed" });
        report
            .races
            .push(NativeComparison::run(&prepared, durable, (args.workers, args.shards), args.rounds).await);
    }
}

/// Measures one part on one flavour.
async fn measure(args: &BenchArgs, part: BenchPart, flavour: Flavour, report: &mut Report) {
    if part == BenchPart::Cascade && !flavour.is_mariadb() {
        return;
    }
    if let Some(backlog) = part.backlog() {
        return race(args, flavour, backlog, report).await;
    }
    eprintln!("{part:?} on {}", flavour.name());
    let (percent, rounds) = (args.percent, args.rounds);
    report.others.extend(match part {
        BenchPart::Capture => capture::measure(flavour, percent, rounds).await,
        BenchPart::ForeignKeys => foreign_keys::measure(flavour, percent, rounds).await,
        BenchPart::Copy => copy::measure(flavour, percent, rounds).await,
        BenchPart::Feed => feed::measure(flavour, percent, rounds).await,
        BenchPart::Readers => readers::measure(flavour, percent, rounds).await,
        BenchPart::Binlog => {
            binlog::measure(flavour, &args.among(&[Backlog::B, Backlog::C]), percent, rounds).await
        }
        BenchPart::Global => {
            GlobalBench { flavour, percent, rounds, workers: args.workers, shards: args.shards }
                .measure()
                .await
        }
        BenchPart::TwoWays => two_ways::measure(flavour, percent, rounds).await,
        BenchPart::Merge => {
            two_ways::measure_merging(
                flavour,
                &args.among(&[Backlog::A, Backlog::B, Backlog::C]),
                percent,
                rounds,
            )
            .await
        }
        BenchPart::Latency => latency_comparison::measure(flavour, rounds).await,
        BenchPart::Wait => traffic::waits(flavour, rounds).await,
        BenchPart::Switchover => traffic::switchovers(flavour, rounds).await,
        BenchPart::Homes => traffic::homes(flavour, percent, rounds).await,
        BenchPart::Tables => scale::tables(flavour, percent, rounds).await,
        // What these show does not depend on the flavour, and MariaDB is quick to fill and to network.
        BenchPart::Ledger if flavour == Flavour::MariaDb => scale::ledger(percent).await,
        BenchPart::Gateway if flavour == Flavour::MariaDb => gateway::measure(percent, rounds).await,
        BenchPart::Distance if flavour == Flavour::MariaDb => distance::measure(percent, rounds).await,
        BenchPart::Broker if flavour == Flavour::MariaDb => broker::measure(percent, rounds).await,
        _ => Vec::new(),
    });
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = BenchArgs::parse();
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/bench");
    let mut report = Report::default();
    for part in args.parts() {
        for flavour in args.flavours() {
            measure(&args, part, flavour, &mut report).await;
            // The report is written after each part, because a run takes an hour and a later part may fail.
            if let Err(error) = report.write(&directory) {
                eprintln!(
                    "cannot write {}: {error}; free space there, or make it writable",
                    directory.display()
                );
                return ExitCode::FAILURE;
            }
        }
    }
    println!("{}", report.tables());
    ExitCode::SUCCESS
}

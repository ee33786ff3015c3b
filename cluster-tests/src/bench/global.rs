//! Benchmarks the global binlog against a native multi-source replica of the same three shards. In each round, a backlog is
//! written while both are stopped, and each then catches up alone.
//!
//! [`delays`] measures how long a client waits for a commit, and during a failover.

mod delays;
mod multi_source;

use std::time::{Duration, Instant};

use futures::future::join_all;

use super::backlog::{Backlog, sysbench};
use super::figures::{Figure, Spread, Target, number};
use super::prepared::{settle, with_large_buffers};
use super::weft::SHARDS;
use super::{CATCH_UP_MAX, native};
use crate::nodes::PATIENCE;
use crate::servers::{Flavour, Server, ServerOptions};
use crate::shards::{ACCOUNTS_SQL, ACCOUNTS_TABLE, AccountHomes, GLOBAL, Shards, ShardsOptions, Transfers};
use crate::wait::{wait_until, watch_for};
use multi_source::MultiSource;

/// The sizes at 100 percent, for all shards together.
const TRANSFERS: u64 = 20_000;
const SYSBENCH_TRANSACTIONS: u64 = 30_000;
const ACCOUNTS_EACH: u32 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ShardLoad {
    SingleRows,
    Sysbench,
    /// Two thirds of them are XA transactions.
    Transfers,
}

/// What the options of `make bench` ask for.
#[derive(Debug, Clone, Copy)]
pub struct GlobalBench {
    pub flavour: Flavour,
    pub percent: u64,
    pub rounds: u32,
    /// Those of the native replica. The fastest number is searched for if this is `None`.
    pub workers: Option<u32>,
    /// Those of the channel into the warehouse.
    pub shards: Option<u16>,
}

impl GlobalBench {
    pub async fn measure(self) -> Vec<Figure> {
        let mut figures = Vec::new();
        for load in [ShardLoad::SingleRows, ShardLoad::Sysbench, ShardLoad::Transfers] {
            for has_warehouse in [false, true] {
                figures.push(self.race(load, has_warehouse).await);
            }
        }
        figures.extend(delays::measure(self.flavour, self.percent, self.rounds).await);
        figures
    }

    async fn race(self, load: ShardLoad, has_warehouse: bool) -> Figure {
        let mut race = ShardRace::start(self, load, has_warehouse).await;
        let mut best = (self.workers.unwrap_or_default(), 0.0);
        for &workers in native::workers(self.flavour).iter().filter(|_| self.workers.is_none()) {
            let [rate, _] = race.round(self.percent.div_ceil(4), workers).await;
            best = if rate > best.1 { (workers, rate) } else { best };
        }
        let mut rates = Vec::new();
        for _ in 0..self.rounds {
            rates.push(race.round(self.percent, best.0).await);
        }
        race.assert_equal().await;
        let [native, weft] = [0, 1].map(|who| number(Spread::of(rates.iter().map(|rate| rate[who])).median));
        let into = if has_warehouse { "a warehouse" } else { "one binlog" };
        let what = format!(
            "global, {load:?} into {into}, {}: Weft ({weft} rows/s) to a multi-source replica ({native}, {} workers)",
            self.flavour.name(),
            best.0
        );
        let measured = Spread::of(rates.iter().map(|[native, weft]| weft / native));
        Figure { what, unit: "x", measured, target: Target::AtLeast(2.0) }
    }
}

/// Three shards, and both contenders. These are stopped between rounds.
struct ShardRace {
    shards: Shards,
    warehouse: Option<Server>,
    native: MultiSource,
    load: ShardLoad,
    homes: AccountHomes,
    /// The size of sysbench's tables, in percent.
    percent: u64,
    rounds: u64,
}

impl ShardRace {
    async fn start(bench: GlobalBench, load: ShardLoad, has_warehouse: bool) -> ShardRace {
        let options = |id| with_large_buffers(ServerOptions::of(bench.flavour, id));
        let warehouse = if has_warehouse { Some(Server::start(options(50)).await) } else { None };
        let channel = warehouse.as_ref().map_or_else(String::new, |warehouse| {
            format!(
                "[sites.sh.instances.warehouse]\nurl = '{}'\n[channels.warehouse]\nfrom = '{GLOBAL}'\nto = 'sh.warehouse'\n\
                 tables = ['shop.*', 'bench*.*']\nstart = 'copy'\nshards = {}\n",
                warehouse.url(),
                bench.shards.unwrap_or(SHARDS)
            )
        });
        let schema = format!(
            "{}; CREATE DATABASE bench{{shard}}; CREATE DATABASE IF NOT EXISTS bench; CREATE TABLE IF NOT EXISTS \
             bench.orders (id BIGINT PRIMARY KEY, customer INT NOT NULL, note VARCHAR(60) NOT NULL, KEY (customer))",
            ACCOUNTS_SQL
                .replace("DATABASE", "DATABASE IF NOT EXISTS")
                .replace("TABLE", "TABLE IF NOT EXISTS")
        );
        let (servers, tables) = ((1..=3).map(options).collect(), "['shop.*', 'bench*.*']".to_owned());
        let settings = ShardsOptions { servers, schema, tables, ..ShardsOptions::of(bench.flavour) };
        let (mut shards, mut homes) =
            (Shards::prepare(settings.more(&channel)).await, AccountHomes::default());
        for (shard, server) in (0..).zip(&shards.servers) {
            homes
                .open(server, ACCOUNTS_TABLE, (0..ACCOUNTS_EACH).map(move |number| 3 * number + shard))
                .await;
            if load == ShardLoad::Sysbench {
                run_sysbench(server, bench.percent, &["prepare"]).await;
            }
        }
        let native = MultiSource::start(options(60), &shards.servers).await;
        if !has_warehouse {
            native.discard_rows(&tables_of(load)).await;
        }
        shards.nodes.start_all().await;
        let mut race =
            ShardRace { shards, warehouse, native, load, homes, percent: bench.percent, rounds: 0 };
        race.finish_weft().await;
        race
    }

    /// Writes a backlog, and returns the rows per second at which the native replica and Weft catch up with it.
    async fn round(&mut self, percent: u64, workers: u32) -> [f64; 2] {
        let rows = self.write(percent).await as f64;
        settle().await;
        let native = self.native.catch_up(&self.shards.servers, workers).await;
        settle().await;
        // The time starts with the first binlog dump, as it does for the replica.
        for server in &self.shards.servers {
            for id in dumps(server).await {
                // It may have ended meanwhile.
                let _ = mysql_async::prelude::Queryable::query_drop(
                    &mut server.conn().await,
                    format!("KILL {id}"),
                )
                .await;
            }
        }
        self.shards.nodes.start(0);
        watch_for(PATIENCE, "the node reads a binlog", async || {
            join_all(self.shards.servers.iter().map(dumps))
                .await
                .concat()
                .first()
                .map(drop)
                .ok_or_else(String::new)
        })
        .await;
        let began = Instant::now();
        let weft = self.finish_weft().await - began;
        let rates = [native, weft].map(|took| rows / took.as_secs_f64());
        eprintln!(
            "  {:?}: {:.0} rows/s natively with {workers} workers, {:.0} by Weft",
            self.load, rates[0], rates[1]
        );
        rates
    }

    /// Waits until Weft has caught up, stops the node, and returns when it had.
    async fn finish_weft(&mut self) -> Instant {
        let wait = ["wait", "--from", GLOBAL, "--to", "sh.warehouse"];
        let command = if self.warehouse.is_some() { &wait[..] } else { &["instance", "sync", GLOBAL] };
        watch_for(CATCH_UP_MAX, "Weft catches up", async || {
            let (status, out, err) = self.shards.weft(command).await;
            (status == Some(0)).then_some(()).ok_or(out + &err)
        })
        .await;
        let ended = Instant::now();
        self.shards.nodes.terminate(0);
        ended
    }

    /// Returns the number of changed rows.
    async fn write(&mut self, percent: u64) -> u64 {
        self.rounds += 1;
        let servers = (3 * self.rounds..).zip(&self.shards.servers);
        match self.load {
            ShardLoad::SingleRows => {
                let each = percent.div_ceil(3);
                join_all(servers.map(|(side, server)| Backlog::B.write(server, each, side))).await;
                3 * Backlog::B.rows(each)
            }
            ShardLoad::Sysbench => {
                let each = (SYSBENCH_TRANSACTIONS * percent / 300).max(1);
                let events = format!("--events={each}");
                let run = ["--time=0", "--threads=2", &events, "run"];
                join_all(servers.map(|(_, server)| run_sysbench(server, self.percent, &run))).await;
                3 * each * 4
            }
            ShardLoad::Transfers => {
                let transfers = Transfers::start_with(self.homes.clone(), self.rounds, 8, Duration::ZERO);
                wait_until(CATCH_UP_MAX, "the transfers are written", async || {
                    let counts = transfers.counts();
                    (counts.local + counts.xa >= TRANSFERS * percent / 100)
                        .then_some(())
                        .ok_or_else(String::new)
                })
                .await;
                let counts = transfers.finish().await;
                2 * (counts.local + counts.xa)
            }
        }
    }

    /// A table's checksum is the sum of those of its rows, so the shards' checksums add up to the warehouse's.
    async fn assert_equal(&self) {
        let Some(warehouse) = &self.warehouse else { return };
        let sql = format!("CHECKSUM TABLE {}", tables_of(self.load).join(", "));
        let sum = async |servers: &[&Server]| {
            let all =
                join_all(servers.iter().map(|server| server.query::<(String, Option<u64>)>(&sql))).await;
            all.concat().iter().filter_map(|(_, checksum)| *checksum).sum::<u64>() % (1 << 32)
        };
        let expected = sum(&Vec::from_iter(&self.shards.servers)).await;
        assert_eq!(
            [sum(&[warehouse]).await, sum(&[&self.native.server]).await],
            [expected; 2],
            "a target differs"
        );
    }
}

async fn dumps(server: &Server) -> Vec<u64> {
    server.query("SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'").await
}

fn tables_of(load: ShardLoad) -> Vec<String> {
    match load {
        ShardLoad::SingleRows => Backlog::B.tables(),
        ShardLoad::Sysbench => {
            (1..=3).flat_map(|shard| [1, 2].map(|n| format!("bench{shard}.sbtest{n}"))).collect()
        }
        ShardLoad::Transfers => vec![ACCOUNTS_TABLE.to_owned()],
    }
}

/// Each shard has a schema of its own, because sysbench uses the same keys everywhere.
async fn run_sysbench(server: &Server, percent: u64, arguments: &[&str]) {
    let size = format!("--table-size={}", 500 * percent);
    let schema = format!("--mysql-db=bench{}", server.server_id());
    sysbench(server, &[&[schema.as_str(), "--tables=2", size.as_str()], arguments].concat()).await;
}

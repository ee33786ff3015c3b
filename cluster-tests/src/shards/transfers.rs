//! Seeded clients that move money between accounts: in a local transaction within a shard, and with XA between two.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{RwLock, RwLockWriteGuard};
use tokio::task::JoinHandle;

use super::OPENING_BALANCE;
use crate::nodes::PATIENCE;
use crate::servers::Server;
use crate::wait::wait_until;

const CLIENTS: u64 = 4;
const PAUSE: Duration = Duration::from_millis(15);

/// No XA id is used twice in one process.
static NEXT_XA_ID: AtomicU64 = AtomicU64::new(1);

/// The server and the table of each account, by id.
#[derive(Debug, Clone, Default)]
pub struct AccountHomes(BTreeMap<u32, (Opts, String)>);

impl AccountHomes {
    /// Inserts accounts into a table with the columns `id` and `balance`.
    pub async fn open(&mut self, server: &Server, table: &str, ids: impl Iterator<Item = u32> + Clone) {
        let rows = Vec::from_iter(ids.clone().map(|id| format!("({id}, {OPENING_BALANCE})"))).join(", ");
        server.execute(&format!("INSERT INTO {table} (id, balance) VALUES {rows}")).await;
        self.0.extend(ids.map(|id| (id, (server.opts(), table.to_owned()))));
    }

    /// The sum of the opening balances.
    pub fn total(&self) -> i64 {
        self.0.len() as i64 * OPENING_BALANCE
    }

    /// Sends the transfers of the chosen accounts to another server.
    pub fn redirect(&mut self, to: &Server, is_chosen: impl Fn(u32) -> bool) {
        self.0.iter_mut().filter(|(id, _)| is_chosen(**id)).for_each(|(_, home)| home.0 = to.opts());
    }
}

/// How many transfers have ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TransferCounts {
    pub local: u64,
    pub xa: u64,
    /// XA transfers that were rolled back after both branches were prepared.
    pub rolled_back: u64,
}

#[derive(Default)]
struct Shared {
    homes: RwLock<AccountHomes>,
    counts: std::sync::Mutex<TransferCounts>,
    stop: AtomicBool,
}

/// Running clients. They panic if a statement fails, so [pause](Transfers::pause) them while a shard is replaced.
pub struct Transfers {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

impl Transfers {
    /// Starts four clients that pause between transfers.
    pub fn start(homes: AccountHomes, seed: u64) -> Transfers {
        Transfers::start_with(homes, seed, CLIENTS, PAUSE)
    }

    pub fn start_with(homes: AccountHomes, seed: u64, clients: u64, pause: Duration) -> Transfers {
        let shared = Arc::new(Shared { homes: RwLock::new(homes), ..Shared::default() });
        let client = |number: u64| {
            let random = StdRng::seed_from_u64(seed.wrapping_mul(1_000).wrapping_add(number));
            tokio::spawn(TransferClient { shared: shared.clone(), random, conns: BTreeMap::new() }.run(pause))
        };
        let clients = (0..clients).map(client).collect();
        Transfers { shared, clients }
    }

    pub fn counts(&self) -> TransferCounts {
        *self.shared.counts.lock().expect("nothing panics while it counts")
    }

    /// Waits until this many more transfers have committed.
    pub async fn wait_for(&self, more: u64) {
        let committed = || self.counts().local + self.counts().xa;
        let wanted = committed() + more;
        wait_until(PATIENCE, &format!("{more} more transfers"), async || {
            assert!(!self.clients.iter().any(JoinHandle::is_finished), "a client has failed");
            if committed() >= wanted { Ok(()) } else { Err(format!("{:?}", self.counts())) }
        })
        .await;
    }

    /// Waits for the transfers in progress. No other begins until the result is dropped.
    pub async fn pause(&self) -> RwLockWriteGuard<'_, AccountHomes> {
        self.shared.homes.write().await
    }

    pub async fn finish(mut self) -> TransferCounts {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.await.expect("no client fails");
        }
        self.counts()
    }
}

struct TransferClient {
    shared: Arc<Shared>,
    random: StdRng,
    /// By port.
    conns: BTreeMap<u16, Conn>,
}

impl TransferClient {
    async fn run(mut self, pause: Duration) {
        let shared = self.shared.clone();
        while !shared.stop.load(Ordering::Relaxed) {
            let homes = shared.homes.read().await;
            self.transfer(&homes).await;
            drop(homes);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }

    async fn transfer(&mut self, homes: &AccountHomes) {
        // Accounts are locked in the order of their ids, because no server sees a deadlock that spans shards.
        let mut picked = [0, 1].map(|_| self.random.random_range(0..homes.0.len()));
        picked.sort_unstable();
        let amount = self.random.random_range(1..=50_i64);
        let [(first, first_sql), (second, second_sql)] =
            [(picked[0], amount), (picked[1], -amount)].map(|(at, by)| {
                let (id, (server, table)) = homes.0.iter().nth(at).expect("it is in the range");
                (server, format!("UPDATE {table} SET balance = balance + {by} WHERE id = {id}"))
            });
        if first.tcp_port() == second.tcp_port() {
            for sql in ["BEGIN", first_sql.as_str(), second_sql.as_str(), "COMMIT"] {
                self.execute(first, sql).await;
            }
            return self.count(|counts| counts.local += 1);
        }
        let id = NEXT_XA_ID.fetch_add(1, Ordering::Relaxed);
        let mut branches =
            [(first, first_sql, format!("'t{id}', 'a'")), (second, second_sql, format!("'t{id}', 'b'"))];
        for (server, sql, xid) in &branches {
            for sql in
                [format!("XA START {xid}"), sql.clone(), format!("XA END {xid}"), format!("XA PREPARE {xid}")]
            {
                self.execute(server, &sql).await;
            }
        }
        branches.rotate_left(self.random.random_range(0..2));
        let commits = self.random.random_ratio(9, 10);
        for (server, _, xid) in &branches {
            self.execute(server, &format!("XA {} {xid}", if commits { "COMMIT" } else { "ROLLBACK" })).await;
        }
        self.count(|counts| if commits { counts.xa += 1 } else { counts.rolled_back += 1 });
    }

    fn count(&self, add: impl FnOnce(&mut TransferCounts)) {
        add(&mut self.shared.counts.lock().expect("nothing panics while it counts"));
    }

    async fn execute(&mut self, server: &Opts, sql: &str) {
        let conn = match self.conns.entry(server.tcp_port()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Conn::new(server.clone()).await.expect("the shard runs")),
        };
        conn.query_drop(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
}

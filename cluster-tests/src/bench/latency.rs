//! Measures the latency of single changes, from the acknowledged commit at the source until the same client
//! sees the row at the target. It also provides a background load of inserts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::task::JoinHandle;

use crate::servers::Server;

/// Changes that are timed.
const SAMPLES: u64 = 400;
/// Between two of them.
const PAUSE: Duration = Duration::from_millis(10);
/// Ids of the load begin here, those of timed rows below.
const FIRST_LOAD_ID: u64 = 2_000_000_000;
/// A row that takes longer is lost.
const SEEN_MAX: Duration = Duration::from_secs(30);

/// Milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Latency {
    pub p50: f64,
    pub p99: f64,
}

/// Times changes of `bench.orders`. `first`: the first of the rows' ids, which no others may have.
pub async fn measure(source: &Server, target: &Server, first: u64) -> Latency {
    let (mut writer, mut reader) = (source.conn().await, target.conn().await);
    let mut took = Vec::new();
    for id in first..first + SAMPLES {
        writer.query_drop(insert(id)).await.expect("the source takes inserts");
        let committed = Instant::now();
        let look = format!("SELECT id FROM bench.orders WHERE id = {id}");
        while reader.query_first::<u64, _>(&look).await.expect("the target answers").is_none() {
            assert!(committed.elapsed() < SEEN_MAX, "row {id} does not come");
        }
        took.push(committed.elapsed().as_secs_f64() * 1e3);
        tokio::time::sleep(PAUSE).await;
    }
    took.sort_by(f64::total_cmp);
    Latency { p50: took[took.len() / 2], p99: took[took.len() * 99 / 100] }
}

pub(super) fn insert(id: u64) -> String {
    format!("INSERT INTO bench.orders VALUES ({id}, 7, 'what order {id} is about')")
}

/// Clients that insert single rows at the source, all they can or at a rate.
pub struct InsertLoad {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    clients: Vec<JoinHandle<()>>,
}

const CLIENTS: u64 = 4;

impl InsertLoad {
    /// `per_second` is the rate of all clients together, and `None` means as fast as possible. `number`
    /// distinguishes several loads on one server.
    pub async fn start(source: &Server, number: u64, per_second: Option<f64>) -> InsertLoad {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut clients = Vec::new();
        for client in 0..CLIENTS {
            let first = FIRST_LOAD_ID + (number * CLIENTS + client) * 10_000_000;
            let pause = per_second.map(|rate| Duration::from_secs_f64(CLIENTS as f64 / rate));
            let run = write(source.conn().await, first, pause, stop.clone(), written.clone());
            clients.push(tokio::spawn(run));
        }
        InsertLoad { stop, written, clients }
    }

    /// Ends it and gives the number of rows.
    pub async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("a client does not panic");
        }
        self.written.load(Ordering::Relaxed)
    }
}

async fn write(
    mut conn: Conn,
    first: u64,
    pause: Option<Duration>,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
) {
    let began = tokio::time::Instant::now();
    for number in 0_u32.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        conn.query_drop(insert(first + u64::from(number))).await.expect("the source takes inserts");
        written.fetch_add(1, Ordering::Relaxed);
        if let Some(pause) = pause {
            tokio::time::sleep_until(began + pause * number).await;
        }
    }
}

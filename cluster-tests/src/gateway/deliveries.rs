//! Measures how quickly a gateway delivers inserted rows to many listeners of the tree.

use std::fmt::Write;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use mysql_async::prelude::Queryable;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::task::JoinSet;

use super::{GatewayWorld, TreeSocket, token};
use crate::wait::watch_for;

/// The table into which [`Audience::deliver`] inserts.
pub const ITEM_TABLE: &str = "CREATE DATABASE shop; \
    CREATE TABLE shop.item (id BIGINT AUTO_INCREMENT PRIMARY KEY, list_id INT NOT NULL, n BIGINT NOT NULL, \
    note VARCHAR(200), KEY (list_id))";

/// Lets every user read and write that table.
pub const ITEM_RULES: &str = "[apps.shop.tables.\"shop.item\"]\ncolumns = ['id', 'list_id', 'n', 'note']\n\
    read = 'public'\nwrite = 'list_id >= 0'\nindex = ['list_id']\n";

/// The number of sockets that connect and take their snapshots at the same time.
const CONNECTING_MAX: usize = 100;

const DELIVERY_MAX: Duration = Duration::from_secs(300);

/// Sockets that listen to lists of `shop.item`, and count the rows that they receive.
pub struct Audience {
    received: Arc<AtomicU64>,
    lists: u64,
    sockets_per_list: u64,
    /// Dropping this closes the sockets.
    _readers: JoinSet<()>,
}

impl Audience {
    /// Connects sockets that each listen to lists of their own.
    pub async fn distinct(world: &GatewayWorld, sockets: u64, lists_each: u64) -> Audience {
        let lists = (0..sockets).map(|socket| socket * lists_each..(socket + 1) * lists_each);
        Audience::connect(world, lists.collect(), sockets * lists_each, 1).await
    }

    /// Connects sockets that all listen to one list.
    pub async fn shared(world: &GatewayWorld, sockets: u64) -> Audience {
        Audience::connect(world, (0..sockets).map(|_| 0..1).collect(), 1, sockets).await
    }

    async fn connect(
        world: &GatewayWorld,
        all: Vec<Range<u64>>,
        lists: u64,
        sockets_per_list: u64,
    ) -> Audience {
        raise_open_files_limit();
        let port = world.port(0);
        let open = |(user, lists): (usize, Range<u64>)| async move {
            let token = token(json!({ "sub": format!("user-{user}") }));
            let mut socket = TreeSocket::connect(port, Some(&token)).await;
            for list in lists {
                socket.listen_to_list("/item", list).await;
            }
            socket
        };
        let mut sockets =
            futures::stream::iter(all.into_iter().enumerate()).map(open).buffer_unordered(CONNECTING_MAX);
        let (received, mut readers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        while let Some(socket) = sockets.next().await {
            readers.spawn(count_rows(socket, received.clone()));
        }
        Audience { received, lists, sockets_per_list, _readers: readers }
    }

    /// Inserts rows as quickly as one connection can, and returns the deliveries per second. The rows of one
    /// transaction go to lists that are far apart, so they rarely share a socket.
    pub async fn deliver(&self, world: &GatewayWorld, transactions: u64, rows_each: u64) -> f64 {
        let stride = (self.lists / rows_each).max(1);
        let statement = |transaction: u64| {
            let mut sql = "INSERT INTO shop.item (list_id, n) VALUES ".to_owned();
            for row in 0..rows_each {
                write!(sql, "({}, {row}),", (transaction + row * stride) % self.lists)
                    .expect("it is a string");
            }
            sql.pop();
            sql
        };
        let statements = Vec::from_iter((0..transactions).map(statement));
        let mut writer = world.servers[0].conn().await;
        let expected = transactions * rows_each * self.sockets_per_list;
        self.received.store(0, Ordering::Relaxed);
        let began = Instant::now();
        for sql in statements {
            writer.query_drop(sql).await.expect("the server accepts the rows");
        }
        let has_all = async || match self.received.load(Ordering::Relaxed) {
            received if received == expected => Ok(()),
            received => Err(format!("{received} of {expected}")),
        };
        watch_for(DELIVERY_MAX, "every listener has received each of its rows once", has_all).await;
        expected as f64 / began.elapsed().as_secs_f64()
    }
}

/// The load generator shares the processors with the gateway, so it counts braces instead of parsing. A merge has one
/// closing brace for each row, and four more.
async fn count_rows(mut socket: TreeSocket, received: Arc<AtomicU64>) {
    while let Some(text) = socket.text().await {
        assert!(text.starts_with(r#"{"t":"d","d":{"a":"m","#), "a listener received {:.200}", text.as_str());
        received.fetch_add(text.matches('}').count() as u64 - 4, Ordering::Relaxed);
    }
}

fn raise_open_files_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the hard limit is allowed");
}

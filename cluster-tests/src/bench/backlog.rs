//! Defines and writes the benchmark's workloads. A backlog is a set of transactions that is written at the
//! source while nothing replicates, so that catching up with it can be timed.

use std::process::Command;

use futures::future::join_all;
use mysql_async::prelude::Queryable;

use crate::servers::Server;

/// Connections that write at the same time.
const WRITERS: u64 = 4;
/// The number of tables of [`Backlog::Spread`].
const TABLES: u32 = 1_000;
/// Each site inserts ids from its own range of this size.
const SIDE_IDS: u64 = 100_000_000;
/// Parents in the backlog that cascades, and the children of each.
const PARENTS: u64 = 100;
const CHILDREN_EACH: u64 = 10_000;
/// The customers that inserted orders refer to.
const CUSTOMERS: u64 = 1_000;
const ORDER_COLUMNS: &str =
    "id BIGINT PRIMARY KEY, customer INT NOT NULL, note VARCHAR(60) NOT NULL, KEY (customer)";

/// A kind of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backlog {
    /// `sysbench oltp_write_only`: 30,000 transactions of 4 changes on 8 tables of 100,000 rows.
    A,
    /// 100,000 single rows, each its own transaction.
    B,
    /// 500 transactions that insert 1,000 rows each.
    C,
    /// B, spread over 1,000 tables.
    Spread,
    /// One `DELETE` that cascades into a million rows. Only on MariaDB, which does not log them.
    Cascade,
    /// B, with a cascading foreign key from each row to one of 1,000 parents. No parent is deleted.
    Linked,
}

impl Backlog {
    fn transactions(self, percent: u64) -> u64 {
        let whole = match self {
            Backlog::A => 30_000,
            Backlog::B | Backlog::Spread | Backlog::Linked => 100_000,
            Backlog::C => 500,
            Backlog::Cascade => return 1,
        };
        (whole * percent / 100).max(WRITERS)
    }

    /// Returns the number of rows that `percent` percent of the full backlog changes.
    pub fn rows(self, percent: u64) -> u64 {
        let each = match self {
            Backlog::A => 4,
            Backlog::B | Backlog::Spread | Backlog::Linked => 1,
            Backlog::C => 1_000,
            Backlog::Cascade => percent.min(PARENTS) * CHILDREN_EACH,
        };
        self.transactions(percent) * each
    }

    /// The tables that it writes.
    pub fn tables(self) -> Vec<String> {
        match self {
            Backlog::A => (1..=8).map(|n| format!("bench.sbtest{n}")).collect(),
            Backlog::B | Backlog::C | Backlog::Linked => vec!["bench.orders".to_owned()],
            Backlog::Cascade => vec!["bench.customers".to_owned(), "bench.orders".to_owned()],
            Backlog::Spread => (0..TABLES).map(|n| format!("bench.orders{n}")).collect(),
        }
    }

    /// The column of its tables that has an index of its own.
    pub fn indexed_column(self) -> &'static str {
        match self {
            Backlog::A => "k",
            Backlog::B | Backlog::C | Backlog::Spread | Backlog::Cascade | Backlog::Linked => "customer",
        }
    }

    /// Makes the tables as they are before the backlog.
    pub async fn prepare(self, server: &Server) {
        server.execute("CREATE DATABASE bench").await;
        match self {
            Backlog::A => sysbench(server, &["--table-size=100000", "--threads=2", "prepare"]).await,
            Backlog::Cascade => {
                let children = PARENTS * CHILDREN_EACH;
                let orders = format!(
                    "INSERT INTO orders SELECT seq, (seq - 1) DIV {CHILDREN_EACH}, 'what the order is about' \
                     FROM seq_1_to_{children}"
                );
                server.execute(&format!("{}; {orders}", linked_tables())).await;
            }
            Backlog::Linked => server.execute(&linked_tables()).await,
            Backlog::B | Backlog::C | Backlog::Spread => {
                let create = |table| format!("CREATE TABLE {table} ({ORDER_COLUMNS})");
                let statements: Vec<String> = self.tables().into_iter().map(create).collect();
                server.execute(&statements.join(";")).await;
            }
        }
    }

    /// Grows the tables' files to the size that the backlog needs, and then empties the tables.
    pub async fn grow_table_files(self, server: &Server, percent: u64) {
        self.write(server, percent, 0).await;
        let deletes = self.tables().into_iter().map(|table| format!("DELETE FROM {table}"));
        server.execute(&deletes.collect::<Vec<_>>().join(";")).await;
        // A slow shutdown purges the deleted rows.
        server.execute("SET GLOBAL innodb_fast_shutdown = 0").await;
    }

    /// Writes the backlog. `side`: 0, or 1 for inserts of keys that a backlog of side 0 does not have.
    pub async fn write(self, server: &Server, percent: u64, side: u64) {
        let transactions = self.transactions(percent);
        match self {
            Backlog::A => {
                let events = format!("--events={transactions}");
                let threads = format!("--threads={WRITERS}");
                sysbench(server, &["--table-size=100000", "--time=0", &events, &threads, "run"]).await;
            }
            Backlog::B | Backlog::C | Backlog::Spread | Backlog::Linked => {
                let rows = self.rows(percent) / transactions;
                insert(server, &self.tables(), (transactions, rows), side).await;
            }
            Backlog::Cascade => {
                let parents = percent.min(PARENTS);
                server.execute(&format!("DELETE FROM bench.customers WHERE customer < {parents}")).await
            }
        }
    }
}

/// The customers, and an empty table of orders that go with them.
fn linked_tables() -> String {
    let customers = Vec::from_iter((0..CUSTOMERS).map(|customer| format!("({customer})"))).join(",");
    format!(
        "USE bench; CREATE TABLE customers (customer INT PRIMARY KEY); INSERT INTO customers VALUES {customers}; \
         CREATE TABLE orders ({ORDER_COLUMNS}, FOREIGN KEY (customer) REFERENCES customers (customer) ON DELETE CASCADE)"
    )
}

pub(super) async fn sysbench(server: &Server, arguments: &[&str]) {
    let mut command = Command::new("sysbench");
    command.args(["oltp_write_only", "--db-driver=mysql", "--mysql-host=127.0.0.1", "--mysql-user=root"]);
    command.args(["--mysql-db=bench", "--tables=8"]).arg(format!("--mysql-port={}", server.port()));
    command.args(arguments);
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.expect("running a program does not panic");
    let output =
        output.unwrap_or_else(|error| panic!("cannot run sysbench: {error}; make test-deps installs it"));
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "sysbench failed:\n{}", String::from_utf8_lossy(&said));
}

/// Inserts so many transactions of `each` rows, over several connections at once and into each table in turn.
async fn insert(server: &Server, tables: &[String], (transactions, each): (u64, u64), side: u64) {
    let first = side * SIDE_IDS;
    let writers = (0..WRITERS).map(|writer| async move {
        let mut conn = server.conn().await;
        let own = (transactions * writer / WRITERS)..(transactions * (writer + 1) / WRITERS);
        // Many statements go into one packet, so that the client is not the bottleneck.
        let statement = |transaction: u64| {
            let table = &tables[(transaction % tables.len() as u64) as usize];
            insert_rows(table, first + transaction * each, each)
        };
        let statements: Vec<String> = own.map(statement).collect();
        for packet in statements.chunks(100_usize.div_ceil(each as usize)) {
            let mut results = conn.query_iter(packet.join(";")).await.expect("the server takes inserts");
            while !results.is_empty() {
                results.collect::<mysql_async::Row>().await.expect("the server takes each insert");
            }
            results.drop_result().await.expect("the server takes the last insert");
        }
        conn.disconnect().await.expect("the connection that just answered closes");
    });
    join_all(writers).await;
}

fn insert_rows(table: &str, first: u64, rows: u64) -> String {
    let values =
        (first..first + rows).map(|id| format!("({id},{},'what order {id} is about')", id % CUSTOMERS));
    format!("INSERT INTO {table} VALUES {}", values.collect::<Vec<_>>().join(","))
}

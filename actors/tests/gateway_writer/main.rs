//! A seeded model of the gateway's write path. The real writer runs on two nodes at each of two sites. Clients send numbered
//! writes over a network that delays, repeats and loses messages, and that sometimes routes them to the other site.
//! `WEFT_SEED=17` runs one schedule.

mod database;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use tokio::time::sleep;
use weft_actors::gateway::writer::AppWriter;
use weft_actors::gateway::writer::ports::LayoutSource;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::app::{AppLimits, AppSpec, ExposedTable};
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::rule::AccessRule;
use weft_core::outputs::gateway::write::{WriteError, WriteRequest};

use database::{Database, OWN_LIST, SHARED_ROW};

const INSTANCES: [&str; 2] = ["sh.main", "bj.main"];
const CLIENTS: i64 = 12;
const WRITES: i64 = 5;
const COLUMNS: [&str; 3] = ["id", "list_id", "n"];

/// What a client reports to its application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Told {
    Applied,
    Rejected,
    Uncertain,
}

struct OneLayout(Arc<TableLayout>);

impl LayoutSource for OneLayout {
    async fn current_layout(&self, _: &TableName) -> Result<Arc<TableLayout>, GatewayError> {
        Ok(self.0.clone())
    }
}

fn application() -> (Arc<AppSpec>, Arc<TableLayout>) {
    let (name, columns) = (TableName::new("shop", "todo"), COLUMNS.map(str::to_owned).to_vec());
    let rule = AccessRule::parse("list_id = 7").expect("it is a condition");
    let table = ExposedTable {
        name: name.clone(),
        columns: columns.clone(),
        read: rule.clone(),
        write: Some(rule),
        write_columns: columns.clone(),
        index: Vec::new(),
        document: None,
    };
    let limits = AppLimits { sessions: 2, writes_per_user: 1_000, ..AppLimits::default() };
    let spec = AppSpec { name: "shop".to_owned(), tables: vec![Arc::new(table)], limits };
    let integer = |name| Column {
        name,
        type_code: 3,
        meta: 0,
        nullable: false,
        unsigned: false,
        collation: 0,
        column_type: Some("int".to_owned()),
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    let columns = columns.into_iter().map(integer).collect();
    let version = TableVersion {
        name,
        columns,
        primary_key: vec![0],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    let layout = TableLayout::new(&spec, &version, &[]).expect("the table fits");
    (Arc::new(spec), Arc::new(layout))
}

/// Identifies a write in the column `n` of the row that it inserts.
fn marker(client: i64, seq: i64) -> i64 {
    client * 100 + seq
}

/// Sends a client's writes one at a time, as weft.js does. `nodes` has the writers of each site.
async fn run_client(client: i64, nodes: &[[AppWriter; 2]; 2], mut random: StdRng) -> Vec<Told> {
    let claims = json!({ "sub": format!("user-{}", client % 3) });
    let claims = Arc::new(Claims::new(claims.as_object().expect("an object").clone()));
    let (mut route, mut pinned, mut told, mut copies) = (0, 0, Vec::new(), Vec::new());
    for seq in 1..=WRITES {
        let insert = |list| json!({ "op": "insert", "table": "todo", "values": { "list_id": list, "n": marker(client, seq) } });
        let update = json!({ "op": "update", "table": "todo", "key": { "id": SHARED_ROW }, "values": { "n": marker(client, seq) } });
        let operations = match random.random_range(0..5) {
            0 => vec![insert(OWN_LIST), insert(OWN_LIST + 1)],
            1 | 2 => vec![insert(OWN_LIST), update],
            _ => vec![insert(OWN_LIST)],
        };
        let mut is_repeated = false;
        told.push(loop {
            route = if random.random_bool(0.03) { 1 - route } else { route };
            let body = json!({ "client": client.to_string(), "seq": seq, "instance": INSTANCES[pinned], "ops": operations });
            let request = WriteRequest::parse(body.to_string().as_bytes()).expect("it is a write");
            let (node, claims) = (nodes[route][random.random_range(0..2)].clone(), claims.clone());
            let is_lost = random.random_bool(0.3);
            let delay = Duration::from_millis(random.random_range(0..if is_lost { 200 } else { 10 }));
            let sent = tokio::spawn(async move {
                sleep(delay).await;
                node.write(claims, request).await
            });
            // The client gives up on a request, which arrives nevertheless.
            if is_lost {
                copies.push(sent);
                is_repeated = true;
                continue;
            }
            match sent.await.expect("no write panics") {
                Ok(_) => break Told::Applied,
                Err(WriteError::WrongInstance) => {
                    pinned = route;
                    if is_repeated {
                        break Told::Uncertain;
                    }
                }
                Err(error) if error.is_temporary() => is_repeated = true,
                Err(WriteError::Constraint(_) | WriteError::Forbidden(_)) => break Told::Rejected,
                Err(other) => panic!("client {client} got {other:?} for its newest write"),
            }
        });
    }
    join_all(copies).await;
    told
}

/// Returns what all clients were told, and the most rows that one transaction inserted.
async fn run_schedule(seed: u64) -> (Vec<Told>, usize) {
    let (spec, layout) = application();
    let databases = [0, 1].map(|site| Database::new(2 * seed + site));
    let mut workers = Vec::new();
    let nodes = [0, 1].map(|site: usize| {
        [(); 2].map(|()| {
            let (writer, own) = AppWriter::start(
                spec.clone(),
                INSTANCES[site],
                databases[site].clone(),
                OneLayout(layout.clone()),
            );
            workers.push(own);
            writer
        })
    });
    let random = |client: i64| StdRng::seed_from_u64(seed * 1_000 + client.cast_unsigned());
    let told = join_all((0..CLIENTS).map(|client| run_client(client, &nodes, random(client)))).await;

    let inserted = databases.each_ref().map(|database| database.server().inserted.clone());
    for (database, rows) in databases.iter().zip(&inserted) {
        assert!(
            rows.iter().all(|[list, _]| *list == OWN_LIST),
            "WEFT_SEED={seed}: a forbidden row was committed"
        );
        let [_, last] = database.server().rows[&SHARED_ROW];
        assert!(
            last == 0 || rows.contains(&[OWN_LIST, last]),
            "WEFT_SEED={seed}: half of write {last} was committed"
        );
    }
    for (client, told) in (0..).zip(&told) {
        for (seq, told) in (1..).zip(told) {
            let times = inserted.iter().flatten().filter(|[_, n]| *n == marker(client, seq)).count();
            let is_true =
                matches!((told, times), (Told::Applied, 1) | (Told::Rejected, 0) | (Told::Uncertain, 0 | 1));
            assert!(
                is_true,
                "WEFT_SEED={seed}: write {seq} of client {client} is {told:?}, and was applied {times} times"
            );
        }
        for rows in &inserted {
            let own = Vec::from_iter(rows.iter().map(|[_, n]| *n).filter(|n| n / 100 == client));
            assert!(own.is_sorted(), "WEFT_SEED={seed}: the writes {own:?} are out of order");
        }
    }
    let together = databases.iter().map(|database| database.server().inserted_together).max();
    (told.concat(), together.unwrap_or_default())
}

#[test]
fn each_numbered_write_is_applied_at_most_once_and_in_order_and_its_client_is_told_the_truth() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(100), |seed| seed..seed + 1);
    let (mut told, mut together) = (Vec::new(), 0);
    for seed in seeds {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let (outcomes, most) = runtime.expect("a runtime").block_on(run_schedule(seed));
        told.extend(outcomes);
        together = together.max(most);
    }
    if number("WEFT_SEED").is_none() {
        assert!(
            [Told::Applied, Told::Rejected, Told::Uncertain].iter().all(|outcome| told.contains(outcome))
        );
        assert!(together > 2, "waiting writes never shared a transaction");
    }
}

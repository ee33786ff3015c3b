//! Simulates the initial copy. It replaces the copier of `weft node` and its SQL sessions, and feeds chunks
//! of rows into the real direction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use weft_actors::binlog::chunk::seal;
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::fill::{ChunkQuery, ChunkSource, CopyError, fill};
use weft_core::apply::copy::chunk::{Chunk, ChunkRows, ChunkSize, KeyCursor};
use weft_core::capture::binlog::table_map::{ColumnShape, TableMap, TableShape};
use weft_core::common::catalog::TableVersion;
use weft_core::common::flavour::Flavour;
use weft_core::common::scn::Scn;

use super::{ServerRoute, events, source};
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::database::{BinlogEvent, Database, LoggedTransaction, SessionId};
use crate::sim::mutation::Mutation;
use crate::sim::row::{self, Row, TABLES, TableId, WITH_UNIQUE};
use crate::sim::setup::Setup;

/// Above what writers set.
const FIRST_VALUE: u64 = 1 << 50;

/// What the sites that are not empty begin with.
pub fn first_rows(setup: &Setup) -> LoggedTransaction {
    let row = |table: TableId, id: u16| {
        let unique = if table == WITH_UNIQUE && id.is_multiple_of(2) { id } else { 0 };
        let after = Some(Row { id, unique, value: FIRST_VALUE + u64::from(TABLES * id + table) });
        BinlogEvent::Row { table, before: None, after }
    };
    let events =
        (0..TABLES).flat_map(|table| (1..=setup.ids * setup.eras).map(move |id| row(table, id))).collect();
    let gtid = "0-0-0".parse().expect("a GTID");
    LoggedTransaction { gtid, end: Default::default(), time: Default::default(), events, foreign: false }
}

pub struct ModelCopier {
    pub source: ServerRoute,
    pub target: ServerRoute,
    pub direction: Arc<RunningDirection>,
}

impl ModelCopier {
    /// For as long as the process lives.
    pub async fn run(self) {
        while !self.target.instance.server().is_filled() {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Some(session) = self.target.ask(|server| server.database.connect()).await {
                self.pass(session).await;
                self.target.hang_up(session);
            }
        }
    }

    async fn pass(&self, session: SessionId) -> Option<()> {
        let (table, id) = self.target.ask(|server| server.filled_to()).await?;
        let size = ChunkSize { rows: rand::random_range(1..12), bytes: 1 << 20 };
        let mut chunks = fill(
            &self.direction,
            self,
            ChunkQuery { table: row::name(table), after: Some(cursor(id)), size },
        );
        loop {
            let chunk = chunks.next().await?.ok()?;
            saw_if(id > 0, Situation::CopyResumed);
            let place = chunk.next.map_or((table + 1, 0), |next| (table, id_of(&next)));
            let saved = self.target.ask(|server| {
                server
                    .database
                    .is_connected(session)
                    .then(|| server.filled.push((place, server.database.binlog.len())))?;
                // Applications write from now on, and the model has no comparison for what chunks would leave in doubt.
                server.is_filled().then(|| server.sync());
                Some(())
            });
            saved.await??;
        }
    }

    async fn chunk(&self, query: ChunkQuery) -> Option<Chunk> {
        let (way, setup) = (&self.source, &self.source.setup);
        let unseen = if setup.has(Mutation::StaleChunks) { 20 } else { 0 };
        let (rows, server_id, position) = way
            .ask(|server| {
                (
                    select(&server.database, &query, unseen),
                    server.database.server_id,
                    server.database.position(),
                )
            })
            .await?;
        for _ in 0..100 {
            // Without a pause: the node may be dead behind it.
            let capturer = way.instance.server().capturer.clone()?;
            if capturer.ledger.server_id() == server_id && capturer.ledger.read_to() >= position {
                let mut chunk = seal(&capturer, rows, (server_id, position)).await?;
                if setup.has(Mutation::EarlyChunks) {
                    chunk.high = Scn::of_transaction(chunk.high.epoch, 0, 0);
                }
                way.pause(20).await;
                return Chunk::unpack(&chunk.pack());
            }
            way.pause(2).await;
        }
        None
    }
}

impl ChunkSource for ModelCopier {
    fn read(&self, query: ChunkQuery) -> BoxFuture<'_, Result<Chunk, CopyError>> {
        self.chunk(query).map(|chunk| chunk.ok_or_else(|| CopyError::Interrupted("no answer".into()))).boxed()
    }
}

/// Of what is committed, but for so many of the last transactions.
fn select(database: &Database, query: &ChunkQuery, unseen: usize) -> ChunkRows {
    let table = TableId::from(query.table == row::name(WITH_UNIQUE));
    let seen = database.loaded.iter().chain(&database.binlog[..database.binlog.len().saturating_sub(unseen)]);
    let all: BTreeMap<_, _> = seen.flat_map(LoggedTransaction::changes).collect();
    let behind = all.range((table, query.after.as_ref().map_or(0, id_of) + 1)..(table + 1, 0));
    let rows: Vec<Row> = behind.filter_map(|(_, row)| *row).take(query.size.rows as usize).collect();
    ChunkRows {
        table: version(table),
        events: rows.iter().flat_map(|row| events::insert(table, *row).concat()).collect(),
        count: rows.len() as u64,
        next: rows.last().map(|last| cursor(last.id)),
    }
}

pub(super) fn version(table: TableId) -> TableVersion {
    let ([map, _], facts) =
        (events::insert(table, Row { id: 0, unique: 0, value: 0 }), source::facts(&row::name(table), &[]));
    let columns = facts
        .columns
        .into_iter()
        .map(|column| ColumnShape { name: column.name, ..ColumnShape::default() })
        .collect();
    let shape = TableShape {
        columns,
        primary_key: facts.primary_key,
        unique_keys: facts.unique_keys,
        ..TableShape::default()
    };
    TableMap::parse_of(&map, Flavour::MariaDb)
        .expect("the model made it")
        .to_table_version(Some(&shape))
        .expect("of this shape")
}

fn cursor(id: u16) -> KeyCursor {
    KeyCursor { order: String::new(), values: vec![id.to_le_bytes().to_vec()] }
}

fn id_of(cursor: &KeyCursor) -> u16 {
    u16::from_le_bytes([cursor.values[0][0], cursor.values[0][1]])
}

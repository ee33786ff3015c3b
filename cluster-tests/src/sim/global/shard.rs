//! A shard whose commits become frames in a model event buffer, and clients that move money between shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::global::ports::{MemberServer, StoredBarrier};
use weft_actors::ports::SourceError;
use weft_actors::shared_cell::SharedCell;
use weft_actors::testing::buffer::ModelBuffer;
use weft_actors::testing::site::SiteNode;
use weft_actors::testing::store::ModelStore;
use weft_actors::testing::transactions::scn;
use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::pack::{MapHead, table_map_of_typed, typed};
use weft_core::capture::binlog::write::{mariadb_format, mysql_format};
use weft_core::capture::binlog::xa::Xid;
use weft_core::capture::pipeline::member::{MemberEvent, MemberNote, XaBranch};
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem, Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::transaction::{
    Body, Part, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use weft_core::common::version::Version;
use weft_core::outputs::feed::captured::CapturedFeeds;
use weft_core::outputs::global::schema::{MemberTables, ServerTraits};

use super::{GLOBAL, pause};
use crate::sim::time::BEGINNING;

const CREATE_TABLE: &str = "CREATE TABLE `accounts` (\n  `id` int NOT NULL,\n  `balance` bigint NOT NULL,\n  PRIMARY KEY (`id`)\n) \
                            ENGINE=InnoDB DEFAULT CHARSET=utf8mb4";
const ACCOUNTS_PER_CLIENT: u32 = 4;

/// An account, and its balance before and after. `None` means that there is no row.
pub(super) type BalanceChange = (u32, Option<i64>, Option<i64>);

pub(super) fn accounts_table(flavour: Flavour) -> TableVersion {
    let column = |(name, column_type): (&str, &str)| {
        let column = Column {
            name: name.to_owned(),
            type_code: 0,
            meta: 0,
            nullable: false,
            unsigned: false,
            collation: 0,
            column_type: Some(column_type.to_owned()),
            default: None,
            generated: false,
            labels: Vec::new(),
        };
        typed(&column, flavour).expect("it is an integer")
    };
    TableVersion {
        name: TableName::new("shop", "accounts"),
        columns: [("id", "int"), ("balance", "bigint")].map(column).into(),
        primary_key: vec![0],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    }
}

#[derive(Clone, Default)]
pub(super) struct ShardContents {
    pub rows: BTreeMap<u32, i64>,
    barrier: Option<StoredBarrier>,
    transactions: u64,
}

pub(super) struct ModelShard {
    pub capture: Arc<ReplicatorArgs>,
    pub flavour: Flavour,
    pub contents: SharedCell<ShardContents>,
    table_map: Vec<u8>,
    /// The frames that wait to be captured.
    binlog: mpsc::UnboundedSender<Transaction>,
}

impl ModelShard {
    pub fn start(index: usize, flavour: Flavour) -> Arc<ModelShard> {
        let (instance, table) = (format!("sh.s{index}"), accounts_table(flavour));
        let args = SiteNode::start("sh-1", Arc::new(ModelBuffer::default()), ModelStore::default()).args;
        let args = Arc::into_inner(args).expect("nothing else has the arguments yet");
        let capture = Arc::new(ReplicatorArgs { id: InstanceId::of(&instance), instance, ..args });
        let mut feeds = CapturedFeeds::default();
        feeds.add_global(GLOBAL, TableFilter::new(["shop.*"]));
        let format = if flavour == Flavour::MySql { mysql_format() } else { mariadb_format() };
        let note = feeds.note(&capture.buffer.catalog()).expect("the catalog is empty");
        for (id, what) in (0..).zip([CatalogItem::Format(format), CatalogItem::Table(table.clone()), note]) {
            capture
                .buffer
                .add_catalog(CatalogEntry { id: CatalogId(id), began: scn(0), what })
                .expect("it has room");
        }
        capture.buffer.begin(scn(0)).expect("it has room");
        let (binlog, frames) = mpsc::unbounded_channel();
        tokio::spawn(keep_capturing(capture.clone(), frames));
        let head = MapHead { flavour, server_id: 1, timestamp: 1, has_hidden_key: false };
        let table_map = table_map_of_typed(&table, &[Vec::new(), Vec::new()], head);
        Arc::new(ModelShard { capture, flavour, contents: SharedCell::default(), table_map, binlog })
    }

    /// Applies and logs a transaction. Some are split into parts, as large ones are.
    fn log(&self, event: MemberEvent, changes: &[BalanceChange]) {
        let at = self.contents.update(|contents| {
            for (id, _, after) in changes {
                contents.rows.remove(id);
                contents.rows.extend(after.map(|balance| (*id, balance)));
            }
            contents.transactions += 1;
            scn(contents.transactions)
        });
        let note = MemberNote { event, is_omitted: false };
        let frames = match changes.len() > 1 && rand::random_bool(0.2) {
            true => {
                let part = |(index, change): (usize, &BalanceChange)| {
                    let part = Part { index: index as u32, last: index + 1 == changes.len() };
                    self.frame(at.with_row(index as u32), &note, &[*change], Some(part))
                };
                changes.iter().enumerate().map(part).collect()
            }
            false => vec![self.frame(at, &note, changes, None)],
        };
        frames.into_iter().for_each(|frame| self.binlog.send(frame).expect("capture runs"));
    }

    fn frame(
        &self,
        at: Scn,
        note: &MemberNote,
        changes: &[BalanceChange],
        part: Option<Part>,
    ) -> Transaction {
        let (mut raw, mut rows) = (self.table_map.clone(), Rows { part, ..Rows::default() });
        let table_map = Span { at: 0, len: raw.len() as u32 };
        rows.tables.push(TableUse {
            name: TableName::new("shop", "accounts"),
            version: CatalogId(1),
            table_map,
        });
        raw.extend([0; HEADER_BYTES]);
        for (row, (id, before, after)) in (at.row + 1..).zip(changes) {
            let [before, after] = [before, after].map(|balance| {
                let Some(balance) = balance else { return Span::NONE };
                let image = [&[0][..], &id.to_le_bytes(), &balance.to_le_bytes()].concat();
                raw.extend(&image);
                Span { at: (raw.len() - image.len()) as u32, len: image.len() as u32 }
            });
            let kind = match (before.len, after.len) {
                (0, _) => RowKind::Insert,
                (_, 0) => RowKind::Delete,
                _ => RowKind::Update,
            };
            let version = Version::copied(self.capture.id);
            rows.rows.push(RowStamp {
                row,
                table: 0,
                kind,
                key: KeyHash::NONE,
                moved: None,
                version,
                base: None,
                before,
                after,
            });
        }
        // The merger finds the images by their spans, so their event needs only a header.
        let (kind, event_size) = (EventType::WriteRowsV1, (raw.len() - self.table_map.len()) as u32);
        let header = EventHeader { timestamp: 1, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
        raw[self.table_map.len()..][..HEADER_BYTES].copy_from_slice(&header.to_bytes());
        let commit_time = BEGINNING.plus(rand::random_range(0..1_000_000));
        let header = TransactionHeader {
            scn: at,
            server_id: 1,
            gtid: None,
            commit_time,
            format: CatalogId(0),
            body: Body::Rows(rows),
        };
        Transaction { header, raw: note.after(raw.into()) }
    }
}

async fn keep_capturing(capture: Arc<ReplicatorArgs>, mut frames: mpsc::UnboundedReceiver<Transaction>) {
    while let Some(frame) = frames.recv().await {
        if rand::random_bool(0.05) {
            pause(40).await;
        }
        capture.buffer.append(&frame).and_then(|()| capture.buffer.publish()).expect("the SCNs rise");
        capture.newest.send_replace(capture.buffer.newest().unwrap_or_default());
    }
}

impl MemberServer for ModelShard {
    fn barrier(&self) -> BoxFuture<'_, Result<Option<StoredBarrier>, SourceError>> {
        async { Ok(self.contents.update(|contents| contents.barrier)) }.boxed()
    }

    fn raise(&self, to: StoredBarrier) -> BoxFuture<'_, Result<StoredBarrier, SourceError>> {
        async move {
            pause(if rand::random_bool(0.05) { 60 } else { 2 }).await;
            let before = self.contents.update(|contents| contents.barrier).unwrap_or_default();
            let raised = StoredBarrier { round: before.round.max(to.round), term: to.term };
            if before.term > to.term || before == raised {
                return Ok(before);
            }
            self.contents.update(|contents| contents.barrier = Some(raised));
            self.log(MemberEvent::Barrier(InstanceId::of(GLOBAL), raised.round), &[]);
            match rand::random_bool(0.005) {
                true => Err(SourceError::Unreachable("the connection broke after the commit".to_owned())),
                false => Ok(raised),
            }
        }
        .boxed()
    }

    fn tables(&self) -> BoxFuture<'_, Result<MemberTables, SourceError>> {
        let collation = "utf8mb4_general_ci".to_owned();
        let tables = MemberTables {
            server: ServerTraits::of(self.flavour),
            schemas: [("shop".to_owned(), collation.clone())].into(),
            collation,
            tables: [(TableName::new("shop", "accounts"), CREATE_TABLE.to_owned())].into(),
        };
        async { Ok(tables) }.boxed()
    }

    fn prune(&self) -> BoxFuture<'_, Result<(), SourceError>> {
        async { Ok(()) }.boxed()
    }
}

/// Opens accounts with no money, and then moves money and rows until it is stopped. No other client writes its accounts,
/// so it needs no locks.
pub(super) async fn transfer(shards: Vec<Arc<ModelShard>>, client: u32, stops: SharedCell<bool>) {
    let ids = client * ACCOUNTS_PER_CLIENT..(client + 1) * ACCOUNTS_PER_CLIENT;
    let mut accounts: Vec<(u32, usize, i64)> = ids.map(|id| (id, id as usize % shards.len(), 0)).collect();
    accounts
        .iter()
        .for_each(|(id, shard, _)| shards[*shard].log(MemberEvent::Local, &[(*id, None, Some(0))]));
    for number in 0_u64.. {
        if stops.get() {
            return;
        }
        pause(40).await;
        accounts.swap(0, rand::random_range(1..ACCOUNTS_PER_CLIENT as usize));
        let ((x, a, from), (y, b, to), amount) = (accounts[0], accounts[1], rand::random_range(1..50));
        let swaps = a != b && rand::random_bool(0.3);
        // In a swap, each branch inserts the other's row before it deletes its own.
        let (changes, after) = match swaps {
            true => (
                [
                    vec![(y, None, Some(to)), (x, Some(from), None)],
                    vec![(x, None, Some(from)), (y, Some(to), None)],
                ],
                [(x, b, from), (y, a, to)],
            ),
            false => {
                let twice = vec![(x, Some(from), Some(from + 1)), (x, Some(from + 1), Some(from - amount))];
                (
                    [twice, vec![(y, Some(to), Some(to + amount))]],
                    [(x, a, from - amount), (y, b, to + amount)],
                )
            }
        };
        let commits = a == b || rand::random_bool(0.9);
        if commits {
            accounts[..2].copy_from_slice(&after);
        }
        if a == b {
            shards[a].log(MemberEvent::Local, &changes.concat());
            continue;
        }
        let branch =
            XaBranch::of(&Xid::new(1, format!("{client}-{number}").as_bytes(), b"").expect("it is short"));
        let mut branches = [(a, &changes[0]), (b, &changes[1])];
        for (shard, _) in branches {
            shards[shard].log(MemberEvent::Prepare(branch.clone()), &[]);
            pause(10).await;
        }
        branches.rotate_left(rand::random_range(0..2));
        for (shard, changes) in branches {
            match commits {
                true => shards[shard].log(MemberEvent::Commit(branch.clone()), changes),
                false => shards[shard].log(MemberEvent::Rollback(branch.clone()), &[]),
            }
            pause(if rand::random_bool(0.05) { 300 } else { 10 }).await;
        }
    }
}

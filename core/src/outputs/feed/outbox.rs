//! Turns the lines of a feed into messages for a sink such as Kafka, queues them until they are sent, and
//! tracks the sink's progress.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};

use super::avro::datum;
pub use super::avro::schema::{AvroSchemas, SubjectSchema};
use super::connect::{self, ConnectTable};
use super::envelope::AFTER_ID;
use super::format::FeedFormat;
use super::output::{FeedOutput, LineKind, OutputLine, RecordId, RowLine};
use super::position::FeedPosition;
use super::topics::TopicNaming;
use super::value::member;
use crate::common::catalog::TableVersion;
use crate::common::tables::{TableFilter, TableName};

/// How far a feed has been sent to its sink. Brokers and the site's Raft group store it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinkProgress {
    /// How many times an operator has moved the feed's position. Progress from before the last move is
    /// ignored.
    pub moves: u64,
    pub position: FeedPosition,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partly: Option<PartlySent>,
}

impl SinkProgress {
    /// Returns None for text that this release cannot read.
    pub fn from_json(text: &str) -> Option<SinkProgress> {
        serde_json::from_str(text).ok()
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("plain data is always JSON")
    }

    /// Returns where to resume, given the progress that the sink has `committed`. Returns `None` if the sink
    /// `must_have` progress but has lost it.
    pub fn or_committed(self, committed: Option<SinkProgress>, must_have: bool) -> Option<SinkProgress> {
        // A site that has lost all its disks counts from 0 again.
        match committed.filter(|committed| committed.moves == self.moves || self.moves == 0) {
            Some(committed) if must_have || committed.position.scn >= self.position.scn => {
                Some(SinkProgress { moves: self.moves, ..committed })
            }
            _ => (!must_have).then_some(self),
        }
    }
}

/// How much of the transaction after the position has been sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartlySent {
    pub transaction: String,
    pub records: u64,
    /// The digest of the feed's tables and transforms. If they change, the transaction has different records
    /// and is sent again from its start.
    pub digest: u64,
}

/// The topics and format of a feed's messages. Topics are templates in which `{instance}` and `{feed}` are
/// already filled in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// The topic for rows. It may contain `{schema}` and `{table}`.
    pub topic: String,
    /// The topic for statements, or `None` to omit them.
    pub statements: Option<Arc<str>>,
    pub ends: Option<Arc<str>>,
    /// Deletes are followed by tombstones, and topic names use only the characters that Kafka allows.
    pub is_kafka: bool,
    /// Each key and value goes with its schema for Kafka Connect.
    pub has_schema: bool,
    /// The format in which the reader encodes the lines.
    pub format: FeedFormat,
}

/// One message for a sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueMessage {
    /// The Kafka topic (with legal characters only), the routing key, or the Redis stream. A webhook has none.
    pub topic: Arc<str>,
    /// JSON. It is None if the table has no key, or the message is not a row.
    pub key: Option<Bytes>,
    /// One line of JSON without its newline. None is a tombstone, which all sinks but Kafka leave out.
    pub value: Option<Bytes>,
    /// Names the position and the row, in less than 255 bytes. It stays the same when the message is sent again.
    pub id: String,
    /// If it is set, the key and the value are Avro in place of JSON, and still lack the ids of these schemas.
    pub schemas: Option<Arc<AvroSchemas>>,
}

/// Messages that are sent together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingBatch {
    pub messages: Vec<QueueMessage>,
    /// The progress after the messages have been sent.
    pub progress: SinkProgress,
}

struct WaitingLine {
    message: Option<QueueMessage>,
    has_tombstone: bool,
    reaches: ProgressAfterLine,
}

enum ProgressAfterLine {
    Record(RecordId),
    End(FeedPosition),
    Position(FeedPosition),
}

/// Where the rows of a table go, and in what form.
struct TableRoute {
    /// Keeps the table alive, because its address is the key of this route and must not be reused.
    _table: Arc<TableVersion>,
    topic: Arc<str>,
    /// Where other tables share the topic, how many bytes are cut from the end of each key, and what is appended instead.
    key_ending: Option<(usize, Vec<u8>)>,
    avro: Option<Arc<AvroSchemas>>,
    connect: Option<ConnectTable>,
}

/// The limit on cached routes. It is needed because each chunk brings its own table version.
const ROUTES_MAX: usize = 4_096;

pub struct Outbox {
    routing: Routing,
    /// See [`Outbox::for_tables`].
    feeds: Vec<TableFilter>,
    digest: u64,
    /// The ids of the messages that an operator has skipped.
    skipped: BTreeSet<String>,
    progress: SinkProgress,
    /// The transaction that was partly sent when this outbox was created.
    resumed: Option<PartlySent>,
    routes: HashMap<usize, TableRoute>,
    waiting: VecDeque<WaitingLine>,
    bytes: usize,
}

impl Outbox {
    pub fn new(routing: Routing, digest: u64, progress: SinkProgress, skipped: BTreeSet<String>) -> Outbox {
        let resumed = progress.partly.clone().filter(|partly| partly.digest == digest);
        let (routes, waiting) = Default::default();
        let feeds = vec![TableFilter::new(["*"])];
        Outbox { routing, feeds, digest, skipped, progress, resumed, routes, waiting, bytes: 0 }
    }

    /// Says which tables can be sent by the routing's topic template: those of each feed that uses it at this sink, by
    /// the names that consumers see. Without this, any table can. Topics and keys are only escaped or extended where two
    /// of these tables could otherwise share them.
    #[must_use]
    pub fn for_tables(self, feeds: Vec<TableFilter>) -> Outbox {
        Outbox { feeds, ..self }
    }

    pub fn progress(&self) -> &SinkProgress {
        &self.progress
    }

    /// Returns the number of waiting lines and their size in bytes.
    pub fn waiting(&self) -> (usize, usize) {
        (self.waiting.len(), self.bytes)
    }

    /// Returns how many of the first `lines` lines belong to complete transactions.
    pub fn whole(&self, lines: usize) -> usize {
        let ends = |line: &WaitingLine| !matches!(line.reaches, ProgressAfterLine::Record(_));
        self.waiting.iter().take(lines).rposition(ends).map_or(0, |last| last + 1)
    }

    /// Returns how many lines wait before the message with this id, or `None` if it is not in the outbox.
    pub fn before(&self, id: &str) -> Option<usize> {
        self.waiting.iter().position(|line| line.message.as_ref().is_some_and(|message| message.id == id))
    }

    pub fn take(&mut self, mut output: FeedOutput) {
        renew_ids_of_existing_rows(&mut output, self.progress.moves);
        let bytes = Bytes::from(output.bytes);
        for OutputLine { bytes: place, kind } in output.lines.unwrap_or_default() {
            let line = bytes.slice(place);
            let has_schema = self.routing.has_schema;
            let message = |topic: &Option<Arc<str>>, id: String, with_schema: fn(&[u8]) -> Bytes| {
                let topic = topic.clone()?;
                let value = if has_schema { with_schema(&line) } else { line.clone() };
                Some(QueueMessage { topic, key: None, value: Some(value), id, schemas: None })
            };
            let (message, has_tombstone, reaches) = match kind {
                LineKind::Row(row) => {
                    let has_tombstone = self.routing.is_kafka
                        && self.routing.format.has_tombstones()
                        && row.deletes
                        && row.key.is_some();
                    (Some(self.row(&row, &bytes, line)), has_tombstone, ProgressAfterLine::Record(row.id))
                }
                LineKind::Statement(id) => {
                    let message = message(&self.routing.statements, id.to_string(), connect::statement);
                    (message, false, ProgressAfterLine::Record(id))
                }
                LineKind::End(at) => {
                    let copy =
                        at.copy.as_ref().map(|_| xxhash_rust::xxh3::xxh3_64(at.to_string().as_bytes()));
                    let id =
                        self.routing.ends.as_ref().map(|_| format!("{}/end{}", at.scn, copy.unwrap_or(0)));
                    (
                        message(&self.routing.ends, id.unwrap_or_default(), connect::end),
                        false,
                        ProgressAfterLine::End(at),
                    )
                }
                LineKind::Position(at) => (None, false, ProgressAfterLine::Position(at)),
            };
            let was_sent = match (&reaches, &self.resumed) {
                (ProgressAfterLine::Record(RecordId::Change(of, order)), Some(partly)) => {
                    **of == partly.transaction && *order <= partly.records
                }
                _ => false,
            };
            if !was_sent {
                let message = message.filter(|message| !self.skipped.contains(&message.id));
                self.bytes += message.as_ref().map_or(0, size);
                self.waiting.push_back(WaitingLine { message, has_tombstone, reaches });
            }
        }
    }

    fn row(&mut self, row: &RowLine, bytes: &Bytes, line: Bytes) -> QueueMessage {
        if self.routes.len() > ROUTES_MAX {
            self.routes.clear();
        }
        let route = self.routes.entry(Arc::as_ptr(&row.table).addr());
        let route = route.or_insert_with(|| self.routing.route(&row.table, &self.feeds));
        let key = row.key.clone().map(|key| match &route.key_ending {
            Some((cut, ending)) => [&bytes[key.start..key.end - cut], &ending[..]].concat().into(),
            None => bytes.slice(key),
        });
        let (key, value) = match &route.connect {
            Some(connect) => (key.map(|key| connect.key(&key)), connect.value(&line)),
            None => (key, line),
        };
        let (topic, schemas) = (route.topic.clone(), route.avro.clone());
        QueueMessage { topic, key, value: Some(value), id: row.id.to_string(), schemas }
    }

    /// Returns the first `lines` waiting lines as a batch. They stay in the outbox until they are
    /// [sent](Outbox::sent).
    pub fn batch(&self, lines: usize) -> OutgoingBatch {
        let (mut messages, mut progress) = (Vec::new(), self.progress.clone());
        let (mut position, mut record) = (None, None);
        for line in self.waiting.iter().take(lines) {
            messages.extend(line.message.clone());
            let tombstone = line.message.iter().filter(|_| line.has_tombstone);
            messages.extend(tombstone.map(|delete| QueueMessage { value: None, ..delete.clone() }));
            match &line.reaches {
                ProgressAfterLine::Record(RecordId::Change(transaction, records)) => {
                    record = Some((transaction, *records))
                }
                ProgressAfterLine::Record(RecordId::Existing(_)) => {}
                ProgressAfterLine::End(at) => (position, record, progress.partly) = (Some(at), None, None),
                ProgressAfterLine::Position(at) => position = Some(at),
            }
        }
        position.into_iter().for_each(|position| progress.position.clone_from(position));
        if self
            .waiting
            .iter()
            .take(lines)
            .next_back()
            .is_some_and(|last| matches!(last.reaches, ProgressAfterLine::Record(_)))
        {
            // The batch ends inside a transaction or a chunk, so the sink has lines beyond the position.
            progress.position.allow_repeats();
        }
        if let Some((transaction, records)) = record {
            progress.partly =
                Some(PartlySent { transaction: transaction.to_string(), records, digest: self.digest });
        }
        OutgoingBatch { messages, progress }
    }

    pub fn sent(&mut self, lines: usize, progress: SinkProgress) {
        let lines = lines.min(self.waiting.len());
        self.bytes -=
            self.waiting.drain(..lines).filter_map(|line| line.message).map(|one| size(&one)).sum::<usize>();
        self.progress = progress;
    }
}

fn size(message: &QueueMessage) -> usize {
    message.value.as_ref().map_or(0, Bytes::len)
}

/// An existing row is named by its content. When an operator has the rows sent again, a consumer that drops the ids it
/// has seen would drop a row that has changed back to its old content. So each move of the feed gives them new ids.
fn renew_ids_of_existing_rows(output: &mut FeedOutput, moves: u64) {
    for line in output.lines.iter_mut().flatten().filter(|_| moves > 0) {
        if let LineKind::Row(row) = &mut line.kind
            && let RecordId::Existing(hash) = row.id
        {
            row.id = RecordId::Existing(hash ^ u128::from(moves));
            // In Avro, nothing follows the id.
            let after_id =
                if output.bytes[..line.bytes.end].ends_with(AFTER_ID) { AFTER_ID.len() } else { 0 };
            let (id, end) = (row.id.to_string(), line.bytes.end - after_id);
            output.bytes[end - id.len()..end].copy_from_slice(id.as_bytes());
        }
    }
}

/// The members of a key that name its schema and its table.
const TABLE_IN_KEY: [&str; 2] = ["__db", "__table"];

impl Routing {
    /// The topic for the rows of a table. For `feeds`, see [`Outbox::for_tables`].
    pub fn topic_of(&self, table: &TableName, feeds: &[TableFilter]) -> String {
        self.naming(feeds).topic_of(table).name
    }

    fn naming<'a>(&'a self, feeds: &'a [TableFilter]) -> TopicNaming<'a> {
        TopicNaming { template: &self.topic, is_kafka: self.is_kafka, feeds }
    }

    fn route(&self, table: &Arc<TableVersion>, feeds: &[TableFilter]) -> TableRoute {
        let topic = self.naming(feeds).topic_of(&table.name);
        let key_ending = topic.is_shared.then(|| self.key_ending(&table.name)).flatten();
        let more_in_key: &[&str] = if topic.is_shared { &TABLE_IN_KEY } else { &[] };
        let connect = self.has_schema.then(|| ConnectTable::new(&topic.name, table, more_in_key));
        let avro = (self.format == FeedFormat::Avro)
            .then(|| Arc::new(AvroSchemas::new(&topic.name, table, more_in_key)));
        TableRoute { _table: table.clone(), topic: topic.name.into(), key_ending, avro, connect }
    }

    /// See [`TableRoute::key_ending`].
    fn key_ending(&self, table: &TableName) -> Option<(usize, Vec<u8>)> {
        let (names, mut ending) = ([table.schema.as_str(), table.table.as_str()], Vec::new());
        match self.format {
            // Its keys always name their table.
            FeedFormat::Maxwell => None,
            FeedFormat::Avro => {
                names.iter().for_each(|name| datum::bytes(&mut ending, name.as_bytes()));
                Some((0, ending))
            }
            FeedFormat::Debezium | FeedFormat::DebeziumTyped | FeedFormat::Canal => {
                TABLE_IN_KEY.into_iter().zip(names).for_each(|(key, name)| member(&mut ending, key, name));
                ending.push(b'}');
                Some((1, ending))
            }
        }
    }
}

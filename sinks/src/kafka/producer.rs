//! Sends a batch of messages to Kafka, and commits it with the feed's progress. All functions in this module
//! block.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer, PurgeConfig, ThreadedProducer};

use super::client::{
    Abandoned, KafkaSettings, Listener, MESSAGE_BYTES_MAX, POLL_INTERVAL, RECORD_BATCH_BYTES_MAX,
    is_consequence,
};
use super::registry::{SchemaIds, with_schema_id};
use super::{admin, positions};
use crate::error::SinkError;
use crate::socket::{CHECK_THE_PORT, SHOW_A_CERTIFICATE, TRUST_THE_SERVER};
use crate::{Message, timeout_for};

/// How long to keep trying while all brokers refuse connections. One attempt is too few, because a host name
/// may have another address that works.
const REFUSING_MAX: Duration = Duration::from_secs(2);
/// The time limit for cleaning up after a failure. The next owner aborts the transaction anyway.
const CLEANUP_MAX: Duration = Duration::from_secs(2);
/// Identifies the progress record in delivery reports, in place of a message's index.
const PROGRESS: usize = usize::MAX;

type IndexedRecord<'a> = BaseRecord<'a, [u8], [u8], usize>;

pub(super) struct FeedProducer {
    settings: KafkaSettings,
    producer: ThreadedProducer<Listener>,
    /// The topics that are known to exist, with their numbers of partitions.
    topics: HashMap<Arc<str>, usize>,
    /// How many messages librdkafka has accepted since the producer was created.
    sent: u64,
    in_transaction: bool,
}

impl FeedProducer {
    pub fn new(settings: KafkaSettings) -> Result<FeedProducer, SinkError> {
        let producer = settings.of_producer().create_with_context(Listener::new(&settings.broker));
        let producer = producer.map_err(|error| settings.failure_of(&error, ""))?;
        Ok(FeedProducer { settings, producer, topics: HashMap::new(), sent: 0, in_transaction: false })
    }

    /// Waits for the first response of a broker.
    pub fn reach(&self, abandoned: Abandoned) -> Result<(), SinkError> {
        let began = Instant::now();
        while self.producer.client().fetch_cluster_id(POLL_INTERVAL).is_none() {
            let reports = self.producer.context().reports();
            let hopeless = reports.login_refused.is_some()
                || (reports.all_brokers_down && began.elapsed() > REFUSING_MAX);
            drop(reports);
            if hopeless || began.elapsed() > self.settings.timeout || abandoned() {
                return Err(match self.silence() {
                    // A listener with TLS closes other connections without a word.
                    SinkError::Unreachable { why, retry_after } if !self.settings.uses_tls => {
                        SinkError::Unreachable {
                            why: why + ". If that port uses TLS, write kafkas://",
                            retry_after,
                        }
                    }
                    error => error,
                });
            }
        }
        Ok(())
    }

    pub fn recover(&mut self, abandoned: Abandoned) -> Result<Option<String>, SinkError> {
        if !self.settings.exactly_once {
            return Ok(None);
        }
        let topic = Arc::from(self.settings.positions_topic.as_str());
        let partitions = self.partitions_of(&topic)?;
        if partitions != 1 {
            return Err(self.settings.broker.stopped(format!(
                "has {partitions} partitions in the topic {topic}, which must have exactly one: delete the \
                 topic and create it again with `{}`",
                self.settings.creation_of(&topic)
            )));
        }
        // An owner that has given up must not fence its successor.
        if abandoned() {
            return Err(self.silence());
        }
        self.producer.init_transactions(self.settings.timeout).map_err(|error| self.failure(&error, &[]))?;
        positions::last_progress(&self.settings, abandoned)
    }

    /// Tests that the topics exist or can be created, and that the user may write to them.
    pub fn check_access(&self, topics: &[Arc<str>]) -> Result<(), SinkError> {
        let settings = &self.settings;
        let positions = settings.exactly_once.then_some(settings.positions_topic.as_str());
        let mut tells_permissions = true;
        let mut is_denied = |topic: &str| {
            // A broker that does not tell them may not reply at all, so it is asked only once.
            let may_write =
                tells_permissions.then(|| admin::may_write(self.producer.client(), topic, settings.timeout));
            tells_permissions = may_write.flatten().is_some();
            may_write == Some(Some(false))
        };
        for topic in topics.iter().map(|topic| &**topic).chain(positions) {
            let code = match (self.look_up(topic)?, settings.create_topics) {
                (Ok(_), _) if is_denied(topic) => Code::TopicAuthorizationFailed,
                (Ok(_), _) => continue,
                (Err(code), Some(layout)) if is_missing(code) => {
                    admin::create_topic(settings, topic, layout, admin::Creation::OnlyValidate)?;
                    continue;
                }
                (Err(code), _) => code,
            };
            return Err(settings.failure(code, code, topic));
        }
        Ok(())
    }

    /// `schema_ids` has an entry for each message, or none at all.
    pub fn publish(
        &mut self,
        messages: &[Message],
        schema_ids: &[Option<SchemaIds>],
        progress: &str,
        abandoned: Abandoned,
    ) -> Result<(), SinkError> {
        // librdkafka would hold a message for half a minute, in case its topic is just being made.
        for message in messages {
            self.partitions_of(&message.topic)?;
        }
        if self.settings.exactly_once {
            self.producer.begin_transaction().map_err(|error| self.failure(&error, messages))?;
            self.in_transaction = true;
        }
        let (mut key, mut value) = (Vec::new(), Vec::new());
        for (index, message) in messages.iter().enumerate() {
            let mut record =
                IndexedRecord::with_opaque_to(&message.topic, index).headers(header("id", &message.id));
            (record.key, record.payload) = (message.key.as_deref(), message.value.as_deref());
            if let Some(Some(ids)) = schema_ids.get(index) {
                record.key = with_schema_id(&mut key, ids.key, record.key);
                record.payload = with_schema_id(&mut value, ids.value, record.payload);
            }
            // Statements, END lines and the rows of a table without a primary key keep their order only
            // within one partition.
            record.partition = message.key.is_none().then_some(0);
            self.send(record, messages, abandoned)?;
            self.sent += 1;
        }
        self.await_settled(self.sent, messages, abandoned)?;
        if self.settings.exactly_once { self.commit(progress, abandoned) } else { Ok(()) }
    }

    /// Writes the progress and commits. It runs only after all messages have been delivered, so even an
    /// aborted progress record is never ahead of them, and a successor has no failed batches to read back
    /// through.
    fn commit(&mut self, progress: &str, abandoned: Abandoned) -> Result<(), SinkError> {
        let record = IndexedRecord::with_opaque_to(&self.settings.positions_topic, PROGRESS)
            .partition(0)
            .key(self.settings.transactional_id.as_bytes())
            .payload(progress.as_bytes())
            .headers(header("epoch", &self.settings.epoch.to_string()));
        self.send(record, &[], abandoned)?;
        self.sent += 1;
        self.await_settled(self.sent, &[], abandoned)?;
        // The last report arrives just before librdkafka counts it, and a commit that finds one outstanding
        // sleeps for 100 ms.
        self.await_empty_queue(POLL_INTERVAL);
        self.producer.commit_transaction(self.settings.timeout).map_err(|error| self.failure(&error, &[]))?;
        self.in_transaction = false;
        Ok(())
    }

    pub fn forget_unsent(&self) {
        self.producer.purge(PurgeConfig::default().queue().inflight().non_blocking());
    }

    /// Aborts an open transaction, which would block `read_committed` consumers.
    pub fn abort(&self) {
        if self.in_transaction {
            let _ = self.producer.abort_transaction(CLEANUP_MAX);
        }
    }

    fn partitions_of(&mut self, topic: &Arc<str>) -> Result<usize, SinkError> {
        if let Some(partitions) = self.topics.get(topic) {
            return Ok(*partitions);
        }
        let mut found = self.look_up(topic)?;
        if let Some(layout) = self.settings.create_topics
            && found.is_err_and(is_missing)
        {
            admin::create_topic(&self.settings, topic, layout, admin::Creation::Create)?;
            // The brokers learn of a new topic one after another.
            let began = Instant::now();
            while found.is_err() && began.elapsed() < self.settings.timeout {
                thread::sleep(POLL_INTERVAL);
                found = self.look_up(topic)?;
            }
        }
        let partitions = found.map_err(|code| self.settings.failure(code, code, topic))?;
        self.topics.insert(topic.clone(), partitions);
        Ok(partitions)
    }

    /// Returns the topic's number of partitions, or the broker's error for the topic.
    fn look_up(&self, topic: &str) -> Result<Result<usize, Code>, SinkError> {
        let metadata = self.producer.client().fetch_metadata(Some(topic), self.settings.timeout);
        let metadata = metadata.map_err(|_| self.silence())?;
        let found = metadata.topics().first().ok_or_else(|| self.silence())?;
        Ok(found.error().map_or(Ok(found.partitions().len()), |error| Err(Code::from(error))))
    }

    /// Hands a record to librdkafka, and waits while its queue is full.
    fn send(
        &self,
        mut record: IndexedRecord,
        messages: &[Message],
        abandoned: Abandoned,
    ) -> Result<(), SinkError> {
        loop {
            let Err((error, unsent)) = self.producer.send(record) else { return Ok(()) };
            let (broker, index) = (&self.settings.broker, unsent.delivery_opaque);
            match error.rdkafka_error_code() {
                Some(Code::QueueFull) => {
                    let settled = self.producer.context().reports().settled;
                    self.await_settled(settled + (self.sent - settled).div_ceil(4), messages, abandoned)?;
                    record = unsent;
                }
                Some(Code::MessageSizeTooLarge) if index != PROGRESS => {
                    let why = format!(
                        "cannot be sent a message larger than {MESSAGE_BYTES_MAX} bytes: remove the large \
                         column from the feed"
                    );
                    return Err(broker.refused(Some(index), why));
                }
                Some(code) if !is_consequence(code) => {
                    return Err(self.settings.failure_of(&error, unsent.topic));
                }
                _ => return Err(self.failure(&error, messages)),
            }
        }
    }

    /// Waits until `count` messages have been delivered. The timeout restarts with each delivery.
    fn await_settled(&self, count: u64, messages: &[Message], abandoned: Abandoned) -> Result<(), SinkError> {
        let largest = messages.iter().map(size_of_message).max().unwrap_or(0);
        let timeout = timeout_for(self.settings.timeout, largest);
        let (mut seen, mut moved) = (0, Instant::now());
        loop {
            let reports = self.producer.context().reports_at(count);
            let (settled, undelivered) = (reports.settled, reports.undelivered);
            drop(reports);
            if let Some((_, code)) = undelivered {
                return Err(self.failure(&KafkaError::MessageProduction(code), messages));
            }
            if settled > seen {
                (seen, moved) = (settled, Instant::now());
            }
            if moved.elapsed() > timeout || abandoned() {
                return Err(self.silence());
            }
            if settled >= count {
                return Ok(());
            }
        }
    }

    fn await_empty_queue(&self, patience: Duration) {
        let began = Instant::now();
        while self.producer.in_flight_count() > 0 && began.elapsed() < patience {
            thread::sleep(Duration::from_micros(100));
        }
    }

    /// Returns the best known reason why the broker did not respond.
    fn silence(&self) -> SinkError {
        let (broker, reports) = (&self.settings.broker, self.producer.context().reports());
        if let (None, Some(reason)) = (&reports.login_refused, &reports.tls_failed) {
            // librdkafka has one code for all errors of OpenSSL. The wording only selects the advice.
            let advice = match reason {
                _ if reason.contains("certificate verify failed") => TRUST_THE_SERVER,
                _ if reason.contains("alert") => SHOW_A_CERTIFICATE,
                _ => CHECK_THE_PORT,
            };
            return broker.tls_failed(reason, advice);
        }
        match (&reports.login_refused, &reports.trouble) {
            (Some(reason), _) => broker.wrong_login(reason),
            (None, Some(reason)) => broker.lost(reason),
            (None, None) => broker.silent(self.settings.timeout),
        }
    }

    /// Finds the root cause of `error`. After the first failure, every call fails with an uninformative
    /// error.
    fn failure(&self, error: &KafkaError, messages: &[Message]) -> SinkError {
        self.forget_unsent();
        self.await_empty_queue(CLEANUP_MAX);
        let undelivered = self.producer.context().reports().undelivered;
        match (undelivered.filter(|(_, code)| !is_consequence(*code)), self.producer.client().fatal_error()) {
            (Some((index, code)), _) => self.undelivered(index, code, messages),
            (None, Some((code, words))) => self.settings.failure(code, words, "that the feed writes to"),
            (None, None) => self.settings.failure_of(error, "that the feed writes to"),
        }
    }

    fn undelivered(&self, index: usize, code: Code, messages: &[Message]) -> SinkError {
        let settings = &self.settings;
        let Some(message) = messages.get(index) else {
            return settings.failure(code, code, &settings.positions_topic);
        };
        let (topic, bytes) = (&message.topic, size_of_message(message));
        // The broker rejects a whole record batch, so a message is known to be the cause only if it was sent
        // alone.
        let index = (messages.len() == 1 || bytes > RECORD_BATCH_BYTES_MAX).then_some(index);
        let why = match code {
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge => format!(
                "rejected {} for exceeding max.message.bytes of the topic {topic}: raise the limit with `{} \
                 --alter --topic {topic} --add-config max.message.bytes={}`",
                index.map_or("messages".to_owned(), |_| format!("a message of {bytes} bytes")),
                settings.tool("kafka-configs.sh"),
                (bytes + RECORD_BATCH_BYTES_MAX).next_power_of_two(),
            ),
            Code::InvalidRecord | Code::InvalidTimestamp => format!(
                "rejected a message for the topic {topic} ({code}): check the broker's log, and note that a \
                 compacted topic rejects messages without a key"
            ),
            _ => return settings.failure(code, code, topic),
        };
        settings.broker.refused(index, why)
    }
}

fn is_missing(code: Code) -> bool {
    matches!(code, Code::UnknownTopic | Code::UnknownTopicOrPartition)
}

fn header(key: &str, value: &str) -> OwnedHeaders {
    OwnedHeaders::new_with_capacity(1).insert(Header { key, value: Some(value) })
}

fn size_of_message(message: &Message) -> usize {
    message.key.iter().chain(&message.value).map(|part| part.len()).sum()
}

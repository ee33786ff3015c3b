//! A Kafka for tests, based on librdkafka's mock cluster.
//!
//! The mock speaks the protocol and can be made to fail. Unlike Kafka, it shows aborted messages to every
//! consumer, fences no producer, has no SASL, and keeps only the last 5 MiB of a partition.

use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{BorrowedMessage, Headers};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

const BROKERS: i32 = 3;
const ALL_BROKERS: i32 = -1;
const PATIENCE: Duration = Duration::from_secs(60);

type Errand = Box<dyn FnOnce(&MockCluster<'static, DefaultProducerContext>) + Send>;

/// Three brokers on loopback, which other processes reach too.
#[derive(Debug, Clone)]
pub struct MockKafka {
    /// Sends tasks to the thread that owns the cluster, which is not `Send`. The thread exits when this
    /// channel closes.
    errands: Sender<Errand>,
}

/// A record as a consumer gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaRecord {
    pub partition: i32,
    pub key: Option<String>,
    pub value: Option<String>,
    /// The value of the header `id`.
    pub id: Option<String>,
}

impl MockKafka {
    pub fn start() -> MockKafka {
        let (errands, inbox) = channel::<Errand>();
        thread::spawn(move || {
            let cluster = MockCluster::new(BROKERS).expect("loopback has free ports");
            inbox.iter().for_each(|errand| errand(&cluster));
        });
        MockKafka { errands }
    }

    pub fn url(&self) -> String {
        format!("kafka://{}", self.bootstrap_servers())
    }

    pub fn bootstrap_servers(&self) -> String {
        self.with(|cluster| cluster.bootstrap_servers())
    }

    pub fn create_topic(&self, topic: &str, partitions: i32) {
        let topic = topic.to_owned();
        self.with(move |cluster| cluster.create_topic(&topic, partitions, BROKERS))
            .expect("the topic is new");
    }

    /// Ends all connections and refuses new ones. The records stay.
    pub fn kill(&self) {
        self.with(|cluster| cluster.broker_down(ALL_BROKERS)).expect("the brokers are there");
    }

    pub fn restart(&self) {
        self.kill();
        self.with(|cluster| cluster.broker_up(ALL_BROKERS)).expect("the brokers are there");
    }

    /// Runs a function on the mock cluster, for example to inject errors or delays.
    pub fn with<T: Send + 'static>(
        &self,
        errand: impl FnOnce(&MockCluster<'static, DefaultProducerContext>) -> T + Send + 'static,
    ) -> T {
        let (reply, answer) = channel();
        self.errands
            .send(Box::new(move |cluster| drop(reply.send(errand(cluster)))))
            .expect("the cluster runs");
        answer.recv().expect("the cluster runs")
    }

    /// Returns all records of a topic, ordered by partition and offset.
    pub fn records(&self, topic: &str) -> Vec<KafkaRecord> {
        self.read(topic).unwrap_or_else(|error| panic!("cannot read {topic}: {error}"))
    }

    fn read(&self, topic: &str) -> KafkaResult<Vec<KafkaRecord>> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.bootstrap_servers())
            .set("group.id", "test")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("fetch.wait.max.ms", "10")
            .set("fetch.queue.backoff.ms", "10")
            .create()?;
        let mut partitions = TopicPartitionList::new();
        for partition in consumer.fetch_metadata(Some(topic), PATIENCE)?.topics()[0].partitions() {
            partitions.add_partition_offset(topic, partition.id(), Offset::Beginning)?;
        }
        consumer.assign(&partitions)?;
        let mut open: Vec<i32> = partitions.elements().iter().map(|element| element.partition()).collect();
        let (mut records, began) = (Vec::new(), Instant::now());
        while !open.is_empty() {
            assert!(began.elapsed() < PATIENCE, "partitions {open:?} of {topic} do not end");
            match consumer.poll(Duration::from_millis(100)) {
                Some(Err(KafkaError::PartitionEOF(ended))) => open.retain(|partition| *partition != ended),
                Some(record) => records.push(KafkaRecord::of(&record?)),
                None => {}
            }
        }
        records.sort_by_key(|record| record.partition);
        Ok(records)
    }
}

impl KafkaRecord {
    fn of(record: &BorrowedMessage) -> KafkaRecord {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let id = record.headers().and_then(|headers| headers.iter().find(|header| header.key == "id")?.value);
        KafkaRecord {
            partition: record.partition(),
            key: record.key().map(text),
            value: record.payload().map(text),
            id: id.map(text),
        }
    }
}

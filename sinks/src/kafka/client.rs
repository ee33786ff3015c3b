//! Configures librdkafka, collects its delivery reports, and translates its errors into sink errors. Source:
//! librdkafka's CONFIGURATION.md.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::{DeliveryResult, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;
use crate::{SaslMechanism, SinkOptions, TopicLayout, tls};

/// The client's limit on a message. The topic may have a lower limit, which only the broker knows.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The limit on a record batch, which the broker accepts or rejects as a whole. It is below a topic's default
/// limit of 1 MiB.
pub(super) const RECORD_BATCH_BYTES_MAX: usize = 900_000;
/// The broker aborts a transaction after this time. Until then, the transaction of an owner that died without
/// a successor blocks consumers.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a wait checks whether its caller is still waiting.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Compaction keeps the last progress however old it is. Broker-side compression is off, because the client that reads it
/// back lacks gzip and zstd.
pub(super) const POSITIONS_TOPIC_SETTINGS: [(&str, &str); 2] =
    [("cleanup.policy", "compact"), ("compression.type", "producer")];

/// Returns whether the caller has stopped waiting.
pub(super) type Abandoned<'a> = &'a dyn Fn() -> bool;

pub(super) struct KafkaSettings {
    pub broker: Broker,
    pub timeout: Duration,
    pub epoch: u64,
    pub exactly_once: bool,
    pub uses_tls: bool,
    pub create_topics: Option<TopicLayout>,
    /// All owners of the feed use the same id, so that each fences the previous one.
    pub transactional_id: String,
    pub positions_topic: String,
    first_host: String,
    common: ClientConfig,
}

impl KafkaSettings {
    pub fn new(
        url: &SinkUrl,
        options: &SinkOptions,
        epoch: u64,
        timeout: Duration,
    ) -> Result<Self, SinkError> {
        let broker = Broker::at(url);
        let transactional_id = format!("weft.{}.{}", options.cluster, options.feed);
        let mut common = ClientConfig::new();
        common
            .set("bootstrap.servers", url.address())
            .set("client.id", &transactional_id)
            .set("allow.auto.create.topics", "false")
            .set("socket.keepalive.enable", "true")
            .set("socket.nagle.disable", "true")
            .set("enable.metrics.push", "false");
        secure(&mut common, url, options, &broker)?;
        Ok(KafkaSettings {
            broker,
            timeout,
            epoch,
            exactly_once: options.exactly_once,
            uses_tls: url.tls,
            create_topics: options.create_topics,
            transactional_id,
            positions_topic: format!("weft.positions.{}", options.feed),
            first_host: format!("{}:{}", url.hosts[0].0, url.hosts[0].1),
            common,
        })
    }

    pub fn of_producer(&self) -> ClientConfig {
        let mut config = self.common.clone();
        config
            .set("enable.idempotence", "true")
            // Java's hash: other producers put the same key into the same partition.
            .set("partitioner", "murmur2_random")
            .set("compression.codec", "lz4")
            // A batch is handed over all at once, so its last messages should not wait for more.
            .set("linger.ms", "2")
            .set("batch.size", RECORD_BATCH_BYTES_MAX.to_string())
            .set("message.max.bytes", MESSAGE_BYTES_MAX.to_string())
            .set("queue.buffering.max.messages", "50000")
            // The largest message has to fit, or the queue would be full for ever.
            .set("queue.buffering.max.kbytes", (MESSAGE_BYTES_MAX / 1024 + 1).to_string());
        if self.exactly_once {
            config.set("transactional.id", &self.transactional_id);
            config.set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string());
        } else {
            // Otherwise the messages after a rejected one would be written before it.
            config.set("enable.gapless.guarantee", "true").set("message.timeout.ms", "0");
        }
        config
    }

    pub fn of_admin(&self) -> &ClientConfig {
        &self.common
    }

    pub fn of_consumer(&self, isolation: &str) -> ClientConfig {
        let mut config = self.common.clone();
        config
            .set("isolation.level", isolation)
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("auto.offset.reset", "error")
            .set("fetch.wait.max.ms", "10");
        config
    }

    /// Returns the start of a command line for one of Kafka's tools.
    pub fn tool(&self, name: &str) -> String {
        format!("{name} --bootstrap-server {}", self.first_host)
    }

    /// The command that makes a topic.
    pub fn creation_of(&self, topic: &str) -> String {
        let create = format!("{} --create --topic {topic}", self.tool("kafka-topics.sh"));
        if topic != self.positions_topic {
            return create;
        }
        let settings = POSITIONS_TOPIC_SETTINGS.map(|(key, value)| format!(" --config {key}={value}"));
        format!("{create} --partitions 1{}", settings.concat())
    }

    /// Translates an error that was not caused by a particular message.
    pub fn failure(&self, code: Code, words: impl std::fmt::Display, topic: &str) -> SinkError {
        let (broker, id) = (&self.broker, &self.transactional_id);
        let said = broker.quote(words);
        let allow = |what: String| {
            broker
                .stopped(format!("denied access ({said}): use kafka-acls.sh to grant the sink's user {what}"))
        };
        match code {
            Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch if self.exactly_once => {
                broker.fenced(format!("has a newer producer with the transactional id {id} ({said})"))
            }
            Code::UnknownTopic | Code::UnknownTopicOrPartition => {
                let create = self.creation_of(topic);
                broker.stopped(format!(
                    "has no topic {topic}: create it with `{create}`, or set create_topics for the sink"
                ))
            }
            Code::InvalidTopic => {
                broker.stopped(format!("does not accept the topic name {topic}: choose another name"))
            }
            Code::Authentication | Code::SaslAuthenticationFailed => broker.wrong_login(said),
            Code::TopicAuthorizationFailed if topic == self.positions_topic => {
                allow(format!("Read and Write on the topic {topic}"))
            }
            Code::TopicAuthorizationFailed => allow(format!("Write on the topic {topic}")),
            Code::TransactionalIdAuthorizationFailed => allow(format!("Write on the transactional id {id}")),
            Code::ClusterAuthorizationFailed => allow("IdempotentWrite on the cluster".to_owned()),
            Code::InvalidTransactionTimeout => broker.stopped(format!(
                "rejected the transaction timeout ({said}): raise the broker's transaction.max.timeout.ms \
                 to {}",
                TRANSACTION_TIMEOUT.as_millis()
            )),
            Code::InvalidRecord | Code::MessageSizeTooLarge => broker
                .stopped(format!("rejected the request ({said}): check the settings of the topic {topic}")),
            Code::NotImplemented | Code::BadCompression => broker.stopped(format!(
                "sent data that Weft cannot read ({said}): set compression.type=producer for the topic \
                 {topic}"
            )),
            Code::UnsupportedFeature | Code::UnsupportedVersion | Code::UnsupportedForMessageFormat => broker
                .stopped(format!(
                    "lacks a required feature ({said}): the broker must support idempotent producers"
                )),
            _ => broker
                .unreachable(format!("returned an error ({said}): check that all its brokers are running")),
        }
    }

    pub fn failure_of(&self, error: &KafkaError, topic: &str) -> SinkError {
        match error {
            // Its text has the value of the setting, which may be the password.
            KafkaError::ClientConfig(_, _, key, _) => self
                .broker
                .stopped(format!("cannot be used, because the value of the client setting {key} is invalid")),
            KafkaError::Transaction(cause) => self.failure(cause.code(), cause, topic),
            _ => self.failure(error.rdkafka_error_code().unwrap_or(Code::Fail), error, topic),
        }
    }
}

/// Adds the settings for TLS and the login.
fn secure(
    config: &mut ClientConfig,
    url: &SinkUrl,
    options: &SinkOptions,
    broker: &Broker,
) -> Result<(), SinkError> {
    match (&url.user, &url.password) {
        (Some(user), Some(password)) => {
            let mechanism = match options.sasl {
                SaslMechanism::Plain => "PLAIN",
                SaslMechanism::ScramSha256 => "SCRAM-SHA-256",
                SaslMechanism::ScramSha512 => "SCRAM-SHA-512",
            };
            config.set("security.protocol", if url.tls { "sasl_ssl" } else { "sasl_plaintext" });
            config.set("sasl.mechanism", mechanism).set("sasl.username", user).set("sasl.password", password);
        }
        (None, None) => {
            config.set("security.protocol", if url.tls { "ssl" } else { "plaintext" });
        }
        _ => {
            return Err(broker.stopped("needs both a user and a password: set both for the sink, or neither"));
        }
    }
    if !url.tls {
        return Ok(());
    }
    // Unfit files get the same errors as at other sinks.
    tls::config(options, broker)?;
    // The OpenSSL in the program does not know where this system keeps its authorities.
    let mut trusted = options.ca.as_deref().map(pem_text).unwrap_or_default();
    for certificate in tls::SYSTEM_CAS.iter() {
        trusted += "-----BEGIN CERTIFICATE-----\n";
        for line in certificate.chunks(48) {
            trusted += &(STANDARD.encode(line) + "\n");
        }
        trusted += "-----END CERTIFICATE-----\n";
    }
    if !trusted.is_empty() {
        config.set("ssl.ca.pem", trusted);
    }
    if let Some(identity) = &options.identity {
        config
            .set("ssl.certificate.pem", pem_text(&identity.cert))
            .set("ssl.key.pem", pem_text(&identity.key));
    }
    Ok(())
}

fn pem_text(file: &[u8]) -> String {
    String::from_utf8_lossy(file).trim_end().to_owned() + "\n"
}

/// What librdkafka has reported from its threads.
#[derive(Default)]
pub(super) struct Reports {
    /// How many messages have been delivered or have failed since the producer was created.
    pub settled: u64,
    /// The first message that failed: its index in the batch, and why.
    pub undelivered: Option<(usize, Code)>,
    /// The last connection error. librdkafka retries by itself, so this only explains a timeout.
    pub trouble: Option<String>,
    pub login_refused: Option<String>,
    pub tls_failed: Option<String>,
    pub all_brokers_down: bool,
    /// The value of `settled` that a thread is waiting for. Waking it for each message would cost more than
    /// sending the message.
    awaited: u64,
}

/// Receives librdkafka's callbacks, and wakes the thread that waits for them.
pub(super) struct Listener {
    broker: Broker,
    reports: Mutex<Reports>,
    changed: Condvar,
}

impl Listener {
    pub fn new(broker: &Broker) -> Listener {
        Listener { broker: broker.clone(), reports: Mutex::default(), changed: Condvar::new() }
    }

    pub fn reports(&self) -> MutexGuard<'_, Reports> {
        self.reports.lock().expect("nothing panics with the lock")
    }

    /// Waits up to [`POLL_INTERVAL`] until `settled` messages have been delivered, or one has failed.
    pub fn reports_at(&self, settled: u64) -> MutexGuard<'_, Reports> {
        let mut reports = self.reports();
        reports.awaited = settled;
        let waits = |reports: &mut Reports| reports.settled < settled && reports.undelivered.is_none();
        self.changed
            .wait_timeout_while(reports, POLL_INTERVAL, waits)
            .expect("nothing panics with the lock")
            .0
    }
}

impl ClientContext for Listener {
    /// Logs at debug level, because librdkafka reports every failed connection attempt. Important failures
    /// are returned as errors.
    fn log(&self, _: RDKafkaLogLevel, facility: &str, line: &str) {
        tracing::debug!(facility, "librdkafka: {}", self.broker.quote(line));
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let mut reports = self.reports();
        match error.rdkafka_error_code() {
            Some(Code::AllBrokersDown) => reports.all_brokers_down = true,
            Some(Code::Authentication) => reports.login_refused = Some(reason.to_owned()),
            Some(Code::SSL) => reports.tls_failed = Some(reason.to_owned()),
            // In TLS 1.3, a rejected client certificate is reported as a broken connection.
            _ if reason.contains("SSL alert") => reports.tls_failed = Some(reason.to_owned()),
            _ => reports.trouble = Some(reason.to_owned()),
        }
    }
}

impl ConsumerContext for Listener {}

impl ProducerContext for Listener {
    /// The index in the batch.
    type DeliveryOpaque = usize;

    fn delivery(&self, outcome: &DeliveryResult<'_>, index: usize) {
        let mut reports = self.reports();
        reports.settled += 1;
        if let Err((error, _)) = outcome {
            // One failure also fails the queued messages, and those may be reported first.
            let code = error.rdkafka_error_code().unwrap_or(Code::Fail);
            if reports.undelivered.is_none_or(|(_, first)| is_consequence(first) && !is_consequence(code)) {
                reports.undelivered = Some((index, code));
            }
        }
        if reports.settled == reports.awaited || outcome.is_err() {
            self.changed.notify_one();
        }
    }
}

/// Returns whether an error is only a consequence of an earlier one.
pub(super) fn is_consequence(code: Code) -> bool {
    matches!(code, Code::PurgeQueue | Code::PurgeInflight | Code::Fatal | Code::State)
}

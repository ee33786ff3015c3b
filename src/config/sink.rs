//! Validates the `[sinks.NAME]` sections. A sink is a message broker or webhook that receives a feed.

use std::path::Path;

use reqwest::header::HeaderName;
use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::format::FeedFormat;
use weft_core::outputs::feed::outbox::Routing;
use weft_sinks::{
    ClientIdentity, RegistryOptions, SaslMechanism, SinkKind, SinkOptions, TopicLayout, check_proxy_url,
};

use super::error::ConfigProblem;
use super::feed::{Feed, malformed};
use super::raw::sink::{RawSink, RawTopicLayout};
use super::security::{path_template, resolve};
use super::template::{Lookup, Secret, Template, process_environment, read_secret};
use super::units::{Count, within_if_set};

const TOPIC: &str = "{instance}.{schema}.{table}";
const OF_ROWS: [&str; 4] = ["{instance}", "{feed}", "{schema}", "{table}"];
/// The headers that Weft or its HTTP client sets in a webhook's requests.
const OWN_HEADERS: [&str; 8] = [
    "content-length",
    "content-type",
    "host",
    "transfer-encoding",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
    "weft-feed",
];

/// A message broker or webhook, before its variables are resolved.
#[derive(Debug, Clone)]
pub struct Sink {
    key: String,
    url: Secret<Template>,
    password_file: Option<Template>,
    ca: Option<Template>,
    /// The files of the client certificate and of its key.
    identity: Option<(Template, Template)>,
    allow_plaintext: bool,
    proxy: Option<Secret<Template>>,
    format: FeedFormat,
    exchange: Option<String>,
    topic: Option<String>,
    statements_topic: Option<String>,
    transactions_topic: Option<String>,
    exactly_once: Option<bool>,
    schema: Option<bool>,
    sasl: Option<SaslMechanism>,
    create_topics: Option<TopicLayout>,
    /// The URL of the schema registry, and its password file.
    registry: Option<(Secret<Template>, Option<Template>)>,
    headers: Vec<(String, Secret<Template>)>,
    secret_file: Option<Template>,
}

/// The resolved settings with which a node sends one feed to its sink.
#[derive(Debug)]
pub struct SinkAccess {
    pub kind: SinkKind,
    pub options: SinkOptions,
    pub routing: Routing,
    /// The tables of each feed that is sent by the same topic template, by the names that consumers see.
    pub topic_tables: Vec<TableFilter>,
    /// Whether the sink commits the feed's position together with the messages, so that each is delivered
    /// exactly once.
    pub is_exact: bool,
}

impl Sink {
    pub(super) fn check(name: &str, raw: &RawSink) -> Result<Sink, ConfigProblem> {
        let key = format!("sinks.{name}");
        let file = |field: &str, path: &Option<String>| {
            path.as_ref().map(|path| path_template(&format!("{key}.{field}"), path)).transpose()
        };
        let topic = |field: &str, topic: &Option<String>, known: &[&str]| {
            topic.as_ref().map(|topic| check_topic(format!("{key}.{field}"), topic, known)).transpose()
        };
        let of = |field: &str| format!("{key}.{field}");
        let identity = match (file("cert", &raw.cert)?, file("key", &raw.key)?) {
            (Some(_), None) => return Err(ConfigProblem::Missing { key: of("key") }),
            (None, Some(_)) => return Err(ConfigProblem::Missing { key: of("cert") }),
            (cert, private_key) => cert.zip(private_key),
        };
        let registry = raw.schema_registry.as_ref().map(|registry| {
            let url = url_template(&of("schema_registry.url"), &registry.url, check_registry)?;
            Ok::<_, ConfigProblem>((url, file("schema_registry.password_file", &registry.password_file)?))
        });
        let headers =
            raw.headers.iter().map(|(name, value)| header(of(&format!("headers.{name}")), name, value));
        let sink = Sink {
            identity,
            allow_plaintext: raw.allow_plaintext,
            proxy: raw.proxy.as_ref().map(|url| url_template(&of("proxy"), url, check_proxy)).transpose()?,
            format: raw.format,
            sasl: raw.sasl,
            create_topics: raw
                .create_topics
                .as_ref()
                .map(|raw| topic_layout(&of("create_topics"), raw))
                .transpose()?,
            registry: registry.transpose()?,
            headers: headers.collect::<Result<_, _>>()?,
            secret_file: file("secret_file", &raw.secret_file)?,
            url: Secret::new(Template::parse(&format!("{key}.url"), &raw.url)?),
            password_file: file("password_file", &raw.password_file)?,
            ca: file("ca", &raw.ca)?,
            exchange: raw.exchange.clone(),
            topic: topic("topic", &raw.topic, &OF_ROWS)?,
            statements_topic: topic("statements_topic", &raw.statements_topic, &OF_ROWS[..2])?,
            transactions_topic: topic("transactions_topic", &raw.transactions_topic, &OF_ROWS[..2])?,
            exactly_once: raw.exactly_once,
            schema: raw.schema,
            key: key.clone(),
        };
        sink.url.reveal().literal().map(|url| sink.kind(url)).transpose()?;
        sink.check_format()?;
        Ok(sink)
    }

    /// Rejects the keys that do not go with the sink's format.
    fn check_format(&self) -> Result<(), ConfigProblem> {
        let (field, what) = match (self.format, &self.registry) {
            (FeedFormat::Avro, None) => {
                return Err(ConfigProblem::Missing { key: format!("{}.schema_registry", self.key) });
            }
            (format, Some(_)) if format != FeedFormat::Avro => {
                ("schema_registry", "only the format avro uses a schema registry")
            }
            (format, _) if self.schema == Some(true) && format != FeedFormat::Debezium => {
                ("schema", "only the format debezium can include schemas for Kafka Connect")
            }
            _ => return Ok(()),
        };
        Err(self.clash(field, "format", what))
    }

    fn clash(&self, field: &str, other: &str, what: &str) -> ConfigProblem {
        ConfigProblem::Clash {
            key: format!("{}.{field}", self.key),
            other: format!("{}.{other}", self.key),
            what: what.to_owned(),
            fix: format!("remove {field}"),
        }
    }

    /// Derives the kind of sink from its URL, and rejects keys that do not apply to that kind.
    fn kind(&self, url: &str) -> Result<SinkKind, ConfigProblem> {
        let allowed = "kafka://host:9092, amqp://user@host, redis://host or https://host/path";
        let kind =
            SinkKind::of_url(url).map_err(|why| malformed(format!("{}.url", self.key), &why, allowed))?;
        let (is_webhook, is_kafka) = (kind == SinkKind::Webhook, kind == SinkKind::Kafka);
        // The schema registry may use TLS although the brokers do not.
        let is_plain_kafka = url.to_ascii_lowercase().starts_with("kafka:") && self.registry.is_none();
        let unfit = [
            (
                "exchange",
                self.exchange.is_some() && kind != SinkKind::RabbitMq,
                "only a RabbitMQ sink has an exchange",
            ),
            ("ca", self.ca.is_some() && is_plain_kafka, "kafka:// does not use TLS, whereas kafkas:// does"),
            (
                "cert",
                self.identity.is_some() && is_plain_kafka,
                "kafka:// does not use TLS, whereas kafkas:// does",
            ),
            (
                "proxy",
                self.proxy.is_some() && is_kafka && self.registry.is_none(),
                "Kafka's brokers cannot be reached through a proxy",
            ),
            (
                "format",
                self.format == FeedFormat::Avro && !is_kafka,
                "only a Kafka sink can have the format avro",
            ),
            ("sasl", self.sasl.is_some() && !is_kafka, "only a Kafka sink has a SASL mechanism"),
            ("create_topics", self.create_topics.is_some() && !is_kafka, "only a Kafka sink creates topics"),
            ("headers", !self.headers.is_empty() && !is_webhook, "only a webhook gets HTTP headers"),
            (
                "secret_file",
                self.secret_file.is_some() && !is_webhook,
                "only the requests to a webhook are signed",
            ),
            (
                "topic",
                self.topic.is_some() && is_webhook,
                "a webhook has no topics, and receives the whole feed",
            ),
            (
                "statements_topic",
                self.statements_topic.is_some() && is_webhook,
                "a webhook has no topics, and receives the whole feed",
            ),
            (
                "transactions_topic",
                self.transactions_topic.is_some() && is_webhook,
                "a webhook has no topics, and receives the whole feed",
            ),
            (
                "schema",
                self.schema.is_some() && kind != SinkKind::Kafka,
                "only a Kafka sink can include schemas, which are for Kafka Connect",
            ),
            (
                "exactly_once",
                kind != SinkKind::Kafka
                    && self.exactly_once.is_some_and(|once| once != (kind == SinkKind::Redis)),
                "only Kafka offers a choice. Redis always receives each message exactly once, and RabbitMQ \
                 and webhooks at least once",
            ),
        ];
        match unfit.into_iter().find(|(_, is_unfit, _)| *is_unfit) {
            Some((field, _, what)) => Err(self.clash(field, "url", what)),
            None => Ok(kind),
        }
    }

    /// The broker and the topic template of a feed's rows. Feeds for which these are equal share their topics.
    pub(super) fn destination(&self, feed: &Feed) -> (String, String) {
        (self.url.reveal().to_string(), feed.fill(self.topic.as_deref().unwrap_or(TOPIC)))
    }

    /// Relative paths begin at the directory of the configuration `file`.
    pub(super) fn access(
        &self,
        file: &Path,
        cluster: &str,
        feed: &Feed,
        topic_tables: Vec<TableFilter>,
    ) -> Result<SinkAccess, ConfigProblem> {
        let url = self.url.reveal().resolve(&process_environment)?;
        let kind = self.kind(&url)?;
        let secret = |path: &Option<Template>| {
            path.as_ref().map(|path| read_secret(path.key(), &resolve(path, file)?.path)).transpose()
        };
        let read = |path: &Template| read_pem(path, file);
        let identity = |(cert, key): &(Template, Template)| {
            Ok::<_, ConfigProblem>(ClientIdentity { cert: read(cert)?, key: read(key)? })
        };
        let registry = |(url, password_file): &(Secret<Template>, Option<Template>)| {
            let url = resolved_url(url, &process_environment, check_registry)?;
            Ok::<_, ConfigProblem>(RegistryOptions { url, password: secret(password_file)? })
        };
        let header = |(name, value): &(String, Secret<Template>)| {
            value.reveal().resolve(&process_environment).map(|value| (name.clone(), value))
        };
        let beside = |topic: &Option<String>| {
            topic
                .as_deref()
                .or((kind == SinkKind::Webhook).then_some(""))
                .map(|topic| feed.fill(topic).into())
        };
        let exactly_once = kind == SinkKind::Kafka && self.exactly_once == Some(true);
        Ok(SinkAccess {
            kind,
            topic_tables,
            is_exact: exactly_once || kind == SinkKind::Redis,
            routing: Routing {
                topic: feed.fill(self.topic.as_deref().unwrap_or(TOPIC)),
                statements: beside(&self.statements_topic),
                ends: beside(&self.transactions_topic),
                is_kafka: kind == SinkKind::Kafka,
                has_schema: self.schema == Some(true),
                format: self.format,
            },
            options: SinkOptions {
                url,
                password: secret(&self.password_file)?,
                ca: self.ca.as_ref().map(read).transpose()?,
                identity: self.identity.as_ref().map(identity).transpose()?,
                proxy: self
                    .proxy
                    .as_ref()
                    .map(|url| resolved_url(url, &process_environment, check_proxy))
                    .transpose()?,
                allow_plaintext: self.allow_plaintext,
                sasl: self.sasl.unwrap_or_default(),
                create_topics: self.create_topics,
                registry: self.registry.as_ref().map(registry).transpose()?,
                headers: self.headers.iter().map(header).collect::<Result<_, _>>()?,
                signing_secret: secret(&self.secret_file)?,
                exchange: self.exchange.clone().unwrap_or_else(|| "amq.topic".to_owned()),
                exactly_once,
                cluster: cluster.to_owned(),
                feed: feed.name.clone(),
            },
        })
    }
}

/// Reads a file of certificates or a key, without a byte order mark.
pub(super) fn read_pem(path: &Template, file: &Path) -> Result<Vec<u8>, ConfigProblem> {
    let found = resolve(path, file)?;
    match std::fs::read(&found.path) {
        Ok(bytes) => Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec()),
        Err(error) => {
            Err(ConfigProblem::FileUnreadable { key: found.key, path: found.path, cause: error.to_string() })
        }
    }
}

fn check_topic(key: String, topic: &str, known: &[&str]) -> Result<String, ConfigProblem> {
    // `{{feed}}` is allowed because Redis Cluster puts keys with the same text in braces into the same slot.
    let rest = known.iter().fold(topic.replace("{{feed}}", "x"), |rest, name| rest.replace(name, "x"));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:".contains(c);
    match !rest.is_empty() && rest.chars().all(is_plain) {
        true => Ok(topic.to_owned()),
        false => {
            let allowed = format!(
                "only letters, digits, the characters . _ - : and the placeholders {}",
                known.join(", ")
            );
            Err(malformed(key, &format!("{topic:?} is not a valid topic name"), &allowed))
        }
    }
}

fn topic_layout(key: &str, raw: &RawTopicLayout) -> Result<TopicLayout, ConfigProblem> {
    let number = |field: &str, count: Option<Count>, most: i64| {
        let checked = within_if_set(&format!("{key}.{field}"), count.map(|count| count.0), 1, most)?;
        Ok::<_, ConfigProblem>(checked.and_then(|count| i32::try_from(count).ok()))
    };
    Ok(TopicLayout {
        partitions: number("partitions", raw.partitions, 10_000)?,
        replication_factor: number("replication_factor", raw.replication_factor, 100)?,
    })
}

fn header(key: String, name: &str, value: &str) -> Result<(String, Secret<Template>), ConfigProblem> {
    match name.parse::<HeaderName>() {
        Ok(header) if !OWN_HEADERS.contains(&header.as_str()) => {
            Ok((name.to_owned(), Secret::new(Template::parse(&key, value)?)))
        }
        _ => {
            let allowed = format!("the name of an HTTP header other than {}", OWN_HEADERS.join(", "));
            Err(malformed(key, "a sink cannot set this header", &allowed))
        }
    }
}

/// Checks the URL of a proxy, for sinks and alerts.
pub(super) fn check_proxy(key: &str, url: &str) -> Result<(), ConfigProblem> {
    check_proxy_url(url)
        .map_err(|why| malformed(key.to_owned(), &why, "http://HOST:PORT or http://USER:PASSWORD@HOST:PORT"))
}

fn check_registry(key: &str, url: &str) -> Result<(), ConfigProblem> {
    let why = match SinkKind::of_url(url) {
        Ok(SinkKind::Webhook) => return Ok(()),
        Ok(_) => "the URL must begin with http:// or https://".to_owned(),
        Err(why) => why,
    };
    Err(malformed(key.to_owned(), &why, "https://HOST:PORT or https://USER@HOST:PORT"))
}

/// Resolves a URL's variables, and checks the result.
pub(super) fn resolved_url(
    url: &Secret<Template>,
    lookup: Lookup<'_>,
    check: fn(&str, &str) -> Result<(), ConfigProblem>,
) -> Result<String, ConfigProblem> {
    let text = url.reveal().resolve(lookup)?;
    check(url.reveal().key(), &text).map(|()| text)
}

/// Parses a URL's template, and checks it at once if it has no variables.
pub(super) fn url_template(
    key: &str,
    text: &str,
    check: fn(&str, &str) -> Result<(), ConfigProblem>,
) -> Result<Secret<Template>, ConfigProblem> {
    let template = Template::parse(key, text)?;
    template.literal().map(|url| check(key, url)).transpose()?;
    Ok(Secret::new(template))
}

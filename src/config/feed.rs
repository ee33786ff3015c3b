//! Validates the `[feeds.NAME]` and `[sinks.NAME]` sections. A feed publishes the changes of some tables as
//! JSON, and a sink is a message broker or webhook that receives a feed.

use std::path::{Path, PathBuf};

use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::outbox::Routing;
use weft_core::transport::filter::transform::Transforms;
use weft_sinks::{SinkKind, SinkOptions};

use super::channel::tables;
use super::error::ConfigProblem;
use super::raw::{RawFeed, RawFeedStart, RawSink};
use super::security::{path_template, resolve};
use super::template::read_secret;
use super::template::{Secret, Template, process_environment};
use super::transform;

const TOPIC: &str = "{instance}.{schema}.{table}";
const OF_ROWS: [&str; 4] = ["{instance}", "{feed}", "{schema}", "{table}"];

/// A validated feed: the tables of one instance whose changes are published.
#[derive(Debug, Clone)]
pub struct Feed {
    pub name: String,
    /// Full name of the instance.
    pub from: String,
    pub tables: TableFilter,
    pub transforms: Transforms,
    /// The name of the feed's sink. `None` if the feed is only read over HTTP.
    pub to: Option<String>,
    /// Whether the sink first receives the existing rows.
    pub copies: bool,
}

impl Feed {
    pub(super) fn check(name: &str, raw: &RawFeed) -> Result<Feed, ConfigProblem> {
        let key = format!("feeds.{name}");
        let tables = tables(&format!("{key}.tables"), &raw.tables)?;
        let transforms =
            transform::transforms(&key, raw.transform.as_deref().unwrap_or_default(), &tables, false)?;
        if raw.start.is_some() && raw.to.is_none() {
            let cause = "it applies only to a feed that is sent to a sink. An HTTP reader chooses its own start, \
                 for example with after=copy in its URL";
            return Err(malformed(format!("{key}.start"), cause, "either a sink in the key to, or no start"));
        }
        Ok(Feed {
            name: name.to_owned(),
            from: raw.from.clone(),
            tables: transforms.at_source(&tables),
            transforms,
            to: raw.to.clone(),
            copies: raw.start == Some(RawFeedStart::Copy),
        })
    }

    fn fill(&self, topic: &str) -> String {
        topic.replace("{instance}", &self.from).replace("{feed}", &self.name)
    }
}

/// A message broker or webhook, before its variables are resolved.
#[derive(Debug, Clone)]
pub struct Sink {
    key: String,
    url: Secret<Template>,
    password_file: Option<Template>,
    ca: Option<Template>,
    exchange: Option<String>,
    topic: Option<String>,
    statements_topic: Option<String>,
    transactions_topic: Option<String>,
    exactly_once: Option<bool>,
    schema: Option<bool>,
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
        let sink = Sink {
            url: Secret::new(Template::parse(&format!("{key}.url"), &raw.url)?),
            password_file: file("password_file", &raw.password_file)?,
            ca: file("ca", &raw.ca)?,
            exchange: raw.exchange.clone(),
            topic: topic("topic", &raw.topic, &OF_ROWS)?,
            statements_topic: topic("statements_topic", &raw.statements_topic, &OF_ROWS[..2])?,
            transactions_topic: topic("transactions_topic", &raw.transactions_topic, &OF_ROWS[..2])?,
            exactly_once: raw.exactly_once,
            schema: raw.schema,
            key,
        };
        sink.url.reveal().literal().map(|url| sink.kind(url)).transpose()?;
        Ok(sink)
    }

    /// Derives the kind of sink from its URL, and rejects keys that do not apply to that kind.
    fn kind(&self, url: &str) -> Result<SinkKind, ConfigProblem> {
        let allowed = "kafka://host:9092, amqp://user@host, redis://host or https://host/path";
        let kind =
            SinkKind::of_url(url).map_err(|why| malformed(format!("{}.url", self.key), &why, allowed))?;
        let is_webhook = kind == SinkKind::Webhook;
        let unfit = [
            (
                "exchange",
                self.exchange.is_some() && kind != SinkKind::RabbitMq,
                "only a RabbitMQ sink has an exchange",
            ),
            ("ca", self.ca.is_some() && kind == SinkKind::Kafka, "Weft does not use TLS for Kafka"),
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
            Some((field, _, what)) => Err(ConfigProblem::Clash {
                key: format!("{}.{field}", self.key),
                other: format!("{}.url", self.key),
                what: what.to_owned(),
                fix: format!("remove {field}"),
            }),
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
        let path = |path: &Option<Template>| -> Result<Option<(String, PathBuf)>, ConfigProblem> {
            Ok(path.as_ref().map(|path| resolve(path, file)).transpose()?.map(|file| (file.key, file.path)))
        };
        let read = |(key, path): (String, PathBuf)| {
            std::fs::read(&path).map_err(|error| ConfigProblem::FileUnreadable {
                key,
                path,
                cause: error.to_string(),
            })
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
            },
            options: SinkOptions {
                url,
                password: path(&self.password_file)?
                    .map(|(key, path)| read_secret(&key, &path))
                    .transpose()?,
                ca: path(&self.ca)?.map(read).transpose()?,
                exchange: self.exchange.clone().unwrap_or_else(|| "amq.topic".to_owned()),
                exactly_once,
                cluster: cluster.to_owned(),
                feed: feed.name.clone(),
            },
        })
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

fn malformed(key: String, cause: &str, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key, cause: cause.to_owned(), allowed: allowed.to_owned() }
}

//! A broker's URL and settings, and the errors that name them.

use std::fmt::Display;
use std::time::Duration;

use weft_actors::ports::broker::BrokerError;

use super::credentials::AwsCredentials;
use crate::error::{Broker, SinkError};
use crate::options::{ClientIdentity, SinkOptions};
use crate::url::SinkUrl;

const SCHEMES: &str = "must begin with amqp://, amqps://, nats://, nats+tls://, sqs:// or sqs+http://";
const NATS_PORT: u16 = 4222;

/// The kind of broker that a URL names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerKind {
    RabbitMq,
    Nats,
    Sqs,
}

impl BrokerKind {
    /// Checks a URL without connecting.
    ///
    /// # Errors
    /// The message says what is wrong with the URL, and never quotes it.
    pub fn of_url(url: &str) -> Result<BrokerKind, String> {
        parse(url).map(|(kind, _)| kind).map_err(|why| format!("the URL {why}"))
    }

    /// Returns the broker's rule for the names of queues, if `queue` breaks it.
    pub fn broken_name_rule(self, queue: &str) -> Option<&'static str> {
        let has_only = |more: &str| queue.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c));
        let (is_valid, rule) = match self {
            BrokerKind::Sqs => (has_only("-_") && queue.len() <= 80, "at most 80 letters, digits, - or _"),
            // This leaves room for any node that joins later within the 255 bytes that AMQP allows.
            BrokerKind::RabbitMq => (
                has_only("-_.:") && queue.len() <= 190 && !queue.starts_with("amq."),
                "at most 190 letters, digits or the characters - _ . : that do not begin with amq.",
            ),
            BrokerKind::Nats => (
                has_only("-_.") && queue.len() <= 255 && !queue.split('.').any(str::is_empty),
                "at most 255 letters, digits, - or _, with single dots between them",
            ),
        };
        (!is_valid).then_some(rule)
    }
}

/// Reads a broker's URL with the parser of sinks, under a scheme of the same syntax.
fn parse(text: &str) -> Result<(BrokerKind, SinkUrl), String> {
    let (scheme, rest) = text.split_once("://").ok_or(SCHEMES)?;
    let (kind, read_as) = match scheme.to_ascii_lowercase().as_str() {
        "amqp" => (BrokerKind::RabbitMq, "amqp"),
        "amqps" => (BrokerKind::RabbitMq, "amqps"),
        "nats" => (BrokerKind::Nats, "amqp"),
        "nats+tls" => (BrokerKind::Nats, "amqps"),
        "sqs" => (BrokerKind::Sqs, "https"),
        "sqs+http" => (BrokerKind::Sqs, "http"),
        _ => return Err(SCHEMES.to_owned()),
    };
    let mut url = SinkUrl::parse(&format!("{read_as}://{rest}"))?;
    match kind {
        BrokerKind::RabbitMq => {}
        BrokerKind::Nats if !url.path.is_empty() => {
            return Err("has a path, which NATS does not use".to_owned());
        }
        BrokerKind::Nats => {
            let port = &mut url.hosts[0].1;
            if !rest.trim_end_matches('/').ends_with(&format!(":{port}")) {
                *port = NATS_PORT;
            }
        }
        BrokerKind::Sqs => {
            url.path = url.path.trim_matches('/').to_owned();
            if url.user.is_some() || url.password.is_some() {
                return Err("has a user or password, but SQS takes its keys from credentials_file".to_owned());
            } else if url.path.is_empty() || !url.path.bytes().all(|byte| byte.is_ascii_digit()) {
                return Err(
                    "must end with the number of the AWS account, as in sqs://HOST/123456789012".to_owned()
                );
            }
        }
    }
    Ok((kind, url))
}

/// The resolved settings of a `[brokers.NAME]` section. `Debug` is not derived, because they contain secrets.
#[derive(Clone, Default)]
pub struct BrokerOptions {
    /// The key of the section, such as `brokers.bus`.
    pub key: String,
    pub url: String,
    /// Replaces the URL's password.
    pub password: Option<String>,
    /// Certificate authorities in PEM format, which are trusted in addition to the public ones.
    pub ca: Option<Vec<u8>>,
    pub identity: Option<ClientIdentity>,
    /// Allows a password to go to another machine without TLS.
    pub allow_plaintext: bool,
    /// The queue of a node has the name `PREFIX-NODE`.
    pub prefix: String,
    /// These two apply only to SQS.
    pub region: String,
    pub aws: Option<AwsCredentials>,
}

/// What the drivers need to know about the broker and this node.
pub(super) struct BrokerTarget {
    pub kind: BrokerKind,
    /// For SQS, its path is the number of the account.
    pub url: SinkUrl,
    pub options: BrokerOptions,
    /// The settings for TCP and TLS.
    pub transport: SinkOptions,
    pub errors: Broker,
    pub node: String,
}

impl BrokerTarget {
    pub fn new(options: BrokerOptions, node: &str) -> Result<BrokerTarget, BrokerError> {
        let key = options.key.clone();
        let (kind, mut url) =
            parse(&options.url).map_err(|why| BrokerError::Refused(format!("config key {key}.url {why}")))?;
        url.password = options.password.clone().or(url.password);
        let transport = SinkOptions {
            ca: options.ca.clone(),
            identity: options.identity.clone(),
            allow_plaintext: options.allow_plaintext,
            ..SinkOptions::default()
        };
        let name = match kind {
            BrokerKind::RabbitMq => "RabbitMQ",
            BrokerKind::Nats => "NATS",
            BrokerKind::Sqs => "SQS",
        };
        let errors = Broker::named(name, &url);
        let target = BrokerTarget { kind, url, options, transport, errors, node: node.to_owned() };
        if target.url.exposes_password(&target.transport) {
            return Err(target.refused(format!(
                "would get a password over the network without TLS: use a URL with TLS in {key}.url, or set \
                 {key}.allow_plaintext = true"
            )));
        }
        Ok(target)
    }

    pub fn queue_of(&self, node: &str) -> String {
        format!("{}-{node}", self.options.prefix)
    }

    pub fn own_queue(&self) -> String {
        self.queue_of(&self.node)
    }

    /// Translates an error of the code that is shared with sinks.
    pub fn error(&self, error: SinkError) -> BrokerError {
        let reworded = |why: &str| why.replace("the sink's", &format!("[{}]'s", self.options.key));
        match error {
            SinkError::Stopped(why) => BrokerError::Refused(reworded(&why)),
            SinkError::Unreachable { why, .. } => BrokerError::Unreachable(reworded(&why)),
            other => BrokerError::Unreachable(other.to_string()),
        }
    }

    /// The connection could not be made, or broke.
    pub fn lost(&self, cause: impl Display) -> BrokerError {
        self.error(self.errors.lost(cause))
    }

    pub fn refused(&self, what: impl Display) -> BrokerError {
        self.error(self.errors.stopped(what))
    }

    pub fn wrong_login(&self) -> BrokerError {
        let key = &self.options.key;
        self.refused(format!(
            "rejected the login: check the user in {key}.url and the password in {key}.password_file"
        ))
    }

    /// The user has logged in, but may not use a queue.
    pub fn denied(&self, cause: impl Display) -> BrokerError {
        let BrokerOptions { key, prefix, .. } = &self.options;
        self.refused(format!(
            "denied access ({}): check {key}.url and {key}.prefix, and that the user may create, read and write the \
             queues {prefix}-*",
            self.errors.quote(cause)
        ))
    }

    pub async fn within<T>(
        &self,
        timeout: Duration,
        work: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        self.errors.within(timeout, work).await.map_err(|silent| self.error(silent))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scheme_has_its_kind_and_its_usual_port() {
        for (text, kind, tls, address, path) in [
            ("amqps://weft@mq/weft", BrokerKind::RabbitMq, true, "mq:5671", "weft"),
            ("nats://weft@mq", BrokerKind::Nats, false, "mq:4222", ""),
            ("nats+tls://mq:5671/", BrokerKind::Nats, true, "mq:5671", ""),
            ("sqs://sqs.example/123", BrokerKind::Sqs, true, "sqs.example:443", "123"),
            ("sqs+http://[::1]:9324/123/", BrokerKind::Sqs, false, "[::1]:9324", "123"),
        ] {
            let (read, url) = parse(text).unwrap_or_else(|why| panic!("{text} {why}"));
            assert_eq!((read, url.tls, &*url.address(), &*url.path), (kind, tls, address, path), "{text}");
        }
    }

    #[test]
    fn a_wrong_url_is_refused_and_not_quoted() {
        for text in
            ["redis://u:sesame@h", "nats://u:sesame@h/a", "sqs://u:sesame@h/1", "sqs://h", "sqs://h/1/sesame"]
        {
            assert!(!BrokerKind::of_url(text).expect_err(text).contains("sesame"), "{text}");
        }
    }
}

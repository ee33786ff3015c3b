//! Builds the messages of sink errors. Each is one line that names the broker, and contains no password.

use std::fmt::Display;
use std::time::Duration;

pub use weft_actors::ports::sink::SinkError;

use crate::options::SinkOptions;
use crate::url::{SinkKind, SinkUrl};

/// An error quotes at most this many characters from the broker.
const QUOTE_CHARS_MAX: usize = 300;

/// Builds the errors of one broker. Each starts with the broker's name and address.
#[derive(Clone)]
pub(crate) struct Broker {
    name: String,
    secrets: Vec<String>,
}

impl Broker {
    pub fn at(url: &SinkUrl) -> Broker {
        let kind = match url.kind {
            SinkKind::Kafka => "Kafka",
            SinkKind::RabbitMq => "RabbitMQ",
            SinkKind::Webhook => "the webhook",
            SinkKind::Redis => "Redis",
        };
        Broker::named(kind, url)
    }

    pub fn named(kind: &str, url: &SinkUrl) -> Broker {
        let mut broker = Broker { name: format!("{kind} at {}", url.address()), secrets: Vec::new() };
        broker.hide(url.password.as_deref().unwrap_or_default());
        broker
    }

    /// Redacts `secret` from all text that is quoted from now on.
    pub fn hide(&mut self, secret: &str) {
        if !secret.is_empty() {
            self.secrets.push(secret.to_owned());
        }
    }

    /// Makes text from the broker or its driver safe to include in an error. Secrets are redacted, because
    /// some servers repeat what they were sent.
    pub fn quote(&self, words: impl Display) -> String {
        // Redact before truncating, or part of a password could remain.
        let hidden =
            self.secrets.iter().fold(words.to_string(), |words, secret| words.replace(secret, "***"));
        let start: String = hidden.chars().take(QUOTE_CHARS_MAX).collect();
        let words =
            start.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
        words.collect::<Vec<_>>().join(" ") + if start.len() < hidden.len() { "…" } else { "" }
    }

    pub fn unreachable(&self, what: impl Display) -> SinkError {
        self.busy(what, None)
    }

    pub fn busy(&self, what: impl Display, retry_after: Option<Duration>) -> SinkError {
        SinkError::Unreachable { why: self.line(what), retry_after }
    }

    /// The connection could not be made, or broke.
    pub fn lost(&self, cause: impl Display) -> SinkError {
        self.unreachable(format!(
            "cannot be reached ({}): check that it is running and listening on that address",
            self.quote(cause)
        ))
    }

    pub fn silent(&self, waited: Duration) -> SinkError {
        self.unreachable(format!(
            "did not respond within {waited:?}: check whether it hangs or the network connection to it is \
             down"
        ))
    }

    pub fn stopped(&self, what: impl Display) -> SinkError {
        SinkError::Stopped(self.line(what))
    }

    pub fn wrong_login(&self, cause: impl Display) -> SinkError {
        self.stopped(format!(
            "rejected the login ({}): check the sink's user and password",
            self.quote(cause)
        ))
    }

    /// Refuses to send the URL's password to another machine without TLS, unless the sink allows that.
    pub fn require_safe_password(&self, url: &SinkUrl, options: &SinkOptions) -> Result<(), SinkError> {
        if !url.exposes_password(options) {
            return Ok(());
        }
        Err(self.stopped(
            "would get a password over the network without TLS: use a URL with TLS, or set allow_plaintext = true \
             for the sink",
        ))
    }

    pub fn tls_failed(&self, cause: impl Display, advice: &str) -> SinkError {
        self.stopped(format!("could not establish a TLS connection ({}): {advice}", self.quote(cause)))
    }

    pub fn refused(&self, index: Option<usize>, what: impl Display) -> SinkError {
        SinkError::Refused { index, why: self.line(what) }
    }

    pub fn fenced(&self, what: impl Display) -> SinkError {
        SinkError::Fenced(self.line(what))
    }

    /// Returns the result of `work`, or an error if it takes longer than `timeout`.
    pub async fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Result<T, SinkError> {
        tokio::time::timeout(timeout, work).await.map_err(|_| self.silent(timeout))
    }

    /// Replaces control characters, because stream names and routing keys contain table names, which may have
    /// any character.
    fn line(&self, what: impl Display) -> String {
        format!("{} {what}", self.name).replace(char::is_control, " ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_is_one_short_line_without_any_part_of_the_password() {
        let broker = Broker::at(&SinkUrl::parse("redis://:sesame@cache").expect("a url"));
        assert_eq!(broker.quote("no\r\n  sesame\x1b here"), "no *** here");
        let long = broker.quote(format!("{}sesame and more", "é".repeat(QUOTE_CHARS_MAX - 3)));
        assert!(long.ends_with("é***…"), "{long}");
    }
}

//! Tests each sink against its broker. This file has the shared helpers.

#![allow(clippy::unwrap_used)]

#[cfg(feature = "kafka")]
mod kafka;
mod rabbitmq;
mod redis;
mod webhook;

use std::ops::Range;
use std::time::{Duration, Instant};

use weft_sinks::testing::FreePort;
use weft_sinks::{Message, Publisher, SinkError, SinkOptions, connect};

/// This must never appear in an error.
const PASSWORD: &str = "sesame";
/// For publishers that are to run into their timeout.
const SHORT: Duration = Duration::from_secs(2);
/// How long anything may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

fn options(url: &str) -> SinkOptions {
    SinkOptions {
        url: url.to_owned(),
        exchange: "changes".to_owned(),
        cluster: "prod".to_owned(),
        feed: "orders".to_owned(),
        ..SinkOptions::default()
    }
}

/// Changes of seven keys in turn.
fn rows(topic: &str, numbers: Range<usize>) -> Vec<Message> {
    let row = |number| Message {
        topic: topic.into(),
        key: Some(format!(r#"{{"id":{}}}"#, number % 7).into()),
        value: Some(format!(r#"{{"n":{number}}}"#).into()),
        id: format!("p:{number}"),
        schemas: None,
    };
    numbers.map(row).collect()
}

fn of_size(bytes: usize, mut messages: Vec<Message>) -> Vec<Message> {
    let value = bytes::Bytes::from(vec![b'7'; bytes]);
    messages.iter_mut().for_each(|message| message.value = Some(value.clone()));
    messages
}

/// A publisher, and the progress that it found.
async fn take_over(
    options: &SinkOptions,
    epoch: u64,
) -> Result<(Box<dyn Publisher>, Option<String>), SinkError> {
    let mut publisher = connect(options, epoch).await?;
    let progress = publisher.recover().await?;
    Ok((publisher, progress))
}

async fn publish(options: &SinkOptions, messages: &[Message]) -> Result<(), SinkError> {
    take_over(options, 1).await?.0.publish(messages, "somewhere").await
}

async fn impatient(options: &SinkOptions) -> Result<Box<dyn Publisher>, SinkError> {
    let mut publisher = weft_sinks::connect_with_timeout(options, 1, SHORT).await?;
    publisher.recover().await?;
    Ok(publisher)
}

/// Returns a publisher with a short timeout that has published `first`. On a busy machine, even a healthy
/// broker may miss that timeout at first.
async fn impatient_once_served(options: &SinkOptions, first: &[Message]) -> Box<dyn Publisher> {
    let began = Instant::now();
    loop {
        let attempt = async {
            let mut publisher = impatient(options).await?;
            if !first.is_empty() {
                publisher.publish(first, "first").await?;
            }
            Ok::<_, SinkError>(publisher)
        };
        match attempt.await {
            Ok(publisher) => return publisher,
            Err(SinkError::Unreachable { .. }) if began.elapsed() < PATIENCE => {}
            Err(error) => panic!("{error:?}"),
        }
    }
}

/// Asserts that the call failed in the expected way, with a one-line error that has the expected words, names
/// the broker, and has no password.
#[track_caller]
fn assert_fails<T>(outcome: Result<T, SinkError>, kind: &str, words: &str) -> SinkError {
    let Err(error) = outcome else { panic!("it went well, where {kind} with \"{words}\" was expected") };
    let line = error.to_string();
    assert!(
        format!("{error:?}").starts_with(kind) && line.contains(words),
        "not {kind}, \"{words}\": {error:?}"
    );
    assert!(line.contains(" at 127.0.0.1:") && !line.contains('\n') && !line.contains(PASSWORD), "{line}");
    eprintln!("{kind}: {line}");
    error
}

/// A certificate for 127.0.0.1 that is its own authority, in files too.
struct Certificate {
    made: rcgen::CertifiedKey<rcgen::KeyPair>,
    directory: tempfile::TempDir,
}

impl Certificate {
    fn new() -> Certificate {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let certificate = Certificate { made, directory: tempfile::tempdir().unwrap() };
        std::fs::write(certificate.file("cert"), certificate.made.cert.pem()).unwrap();
        std::fs::write(certificate.file("key"), certificate.made.signing_key.serialize_pem()).unwrap();
        certificate
    }

    fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    async fn is_needed_and_enough_for(&self, url: &str, messages: &[Message]) {
        let with = |ca: &str| SinkOptions { ca: Some(ca.into()), ..options(url) };
        assert_fails(publish(&options(url), messages).await, "Stopped", "`ca` to the authority");
        assert_fails(publish(&with("no PEM"), messages).await, "Stopped", "certificates in PEM");
        publish(&with(&self.made.cert.pem()), messages).await.unwrap();
    }
}

#[tokio::test]
async fn a_port_where_nobody_listens_is_unreachable() {
    let port = FreePort::take();
    let kafka = cfg!(feature = "kafka").then_some("kafka");
    for scheme in ["amqp", "http", "redis"].into_iter().chain(kafka) {
        let options = options(&format!("{scheme}://weft:{PASSWORD}@127.0.0.1:{}", port.number()));
        assert_fails(publish(&options, &rows("t", 0..1)).await, "Unreachable", "refused");
    }
}

#[tokio::test]
async fn a_port_that_never_answers_is_unreachable() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let attempt = async |scheme| {
        let options = options(&format!("{scheme}://weft:{PASSWORD}@{address}"));
        let outcome = async { impatient(&options).await?.publish(&rows("t", 0..1), "").await };
        assert_fails(outcome.await, "Unreachable", "");
    };
    let kafka = cfg!(feature = "kafka").then_some("kafka");
    let schemes = ["amqp", "amqps", "http", "https", "redis", "rediss"].into_iter().chain(kafka);
    futures::future::join_all(schemes.map(attempt)).await;
}

#[test]
fn options_are_shown_without_url_and_password() {
    let options =
        SinkOptions { password: Some(PASSWORD.into()), ..options(&format!("https://hook/{PASSWORD}")) };
    assert!(!format!("{options:?}").contains(PASSWORD));
}

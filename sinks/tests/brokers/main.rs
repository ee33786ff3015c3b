//! Tests each sink against its broker. This file has the shared helpers.

#![allow(clippy::unwrap_used)]

#[cfg(feature = "kafka")]
mod avro;
#[cfg(feature = "kafka")]
mod kafka;
mod proxy;
mod rabbitmq;
mod redis;
mod redis_failover;
#[cfg(feature = "kafka")]
mod secure_kafka;
mod webhook;

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use weft_sinks::testing::FreePort;
use weft_sinks::{ClientIdentity, Message, Publisher, SinkError, SinkOptions, connect};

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

/// Does what `weft check` does.
async fn check(options: &SinkOptions, topic: &str) -> Result<(), SinkError> {
    connect(options, 0).await?.check_access(&[topic.into()]).await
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
        Certificate::of(rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap())
    }

    /// One like that of `openssl req -x509`, which is marked as an authority and names no host. It expires in this year.
    fn like_openssls(last_year: i32) -> Certificate {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        parameters.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        Certificate::of(parameters)
    }

    fn of(parameters: rcgen::CertificateParams) -> Certificate {
        let signing_key = rcgen::KeyPair::generate().unwrap();
        let made = rcgen::CertifiedKey { cert: parameters.self_signed(&signing_key).unwrap(), signing_key };
        let certificate = Certificate { made, directory: tempfile::tempdir().unwrap() };
        std::fs::write(certificate.file("cert"), certificate.made.cert.pem()).unwrap();
        std::fs::write(certificate.file("key"), certificate.made.signing_key.serialize_pem()).unwrap();
        certificate
    }

    fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn identity(&self) -> ClientIdentity {
        ClientIdentity {
            cert: self.made.cert.pem().into(),
            key: self.made.signing_key.serialize_pem().into(),
        }
    }

    /// The settings of a server that has this certificate, and requires that of `client` if one is given.
    fn serving(&self, client: Option<&Certificate>) -> Arc<ServerConfig> {
        let verifier = client.map_or_else(WebPkiClientVerifier::no_client_auth, |client| {
            let mut roots = RootCertStore::empty();
            roots.add(client.made.cert.der().clone()).unwrap();
            WebPkiClientVerifier::builder(Arc::new(roots)).build().unwrap()
        });
        let (chain, key) = (vec![self.made.cert.der().clone()], self.made.signing_key.serialize_der());
        let config = ServerConfig::builder().with_client_cert_verifier(verifier);
        Arc::new(config.with_single_cert(chain, key.try_into().unwrap()).unwrap())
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

//! The HTTP client of the conflict rule `webhook`. It posts both rows of a conflict to a user's program,
//! which replies with the winner.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use rustls::RootCertStore;
use serde::Serialize;
use weft_actors::resolver::ports::{ConflictWebhook, ConflictWebhookError, OpenCase};
use weft_core::common::instance::InstanceId;
use weft_core::transport::filter::resolver::{Claim, Contest, Row, Winner};
use weft_sinks::webhook_client;

use crate::cause::of_tls;
use crate::config::Secret;

/// The maximum size of a reply, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// One channel's webhook.
pub struct HttpArbiter {
    http: reqwest::Client,
    url: Secret<reqwest::Url>,
    /// Full name of the instance that decides.
    decider: String,
    /// Full names of all instances.
    names: BTreeMap<InstanceId, String>,
    /// A TLS failure has been logged, and no request has reached the webhook since.
    has_logged_tls: AtomicBool,
}

/// The body of the request. Users' programs depend on its fields.
#[derive(Serialize)]
struct WebhookQuestion<'a> {
    /// Id of the record in `weft.conflict` at `decided_at`.
    conflict: u64,
    decided_at: &'a str,
    channel: &'a str,
    /// `schema.table`.
    table: String,
    primary_key: Vec<&'a str>,
    /// The SCN of the incoming change.
    scn: String,
    incoming: WebhookRow<'a>,
    local: WebhookRow<'a>,
    /// The row that is stored until the webhook has replied.
    last_write_wins: &'static str,
}

#[derive(Serialize)]
struct WebhookRow<'a> {
    /// The values as text, by column name. It is null if the row was deleted.
    row: Option<&'a Row>,
    /// Version time in microseconds since 1970 UTC.
    time_us: u64,
    /// Where an application made the change.
    instance: Option<&'a str>,
    site: Option<&'a str>,
}

const INCOMING: &str = "incoming";
const LOCAL: &str = "local";

impl HttpArbiter {
    /// # Errors
    /// The HTTP client cannot be made.
    pub fn new(
        url: Secret<reqwest::Url>,
        private_cas: RootCertStore,
        timeout: Duration,
        decider: &str,
        names: BTreeMap<InstanceId, String>,
    ) -> Result<HttpArbiter, reqwest::Error> {
        let http = webhook_client(private_cas).timeout(timeout).build()?;
        Ok(HttpArbiter {
            http,
            url,
            decider: decider.to_owned(),
            names,
            has_logged_tls: AtomicBool::new(false),
        })
    }

    fn posted<'a>(&'a self, claim: &'a Claim) -> WebhookRow<'a> {
        let instance = self.names.get(&claim.stands_for.origin).map(String::as_str);
        WebhookRow {
            row: claim.row.as_ref(),
            time_us: claim.stands_for.time.0,
            instance,
            site: instance.and_then(|name| name.split_once('.')).map(|(site, _)| site),
        }
    }

    fn question<'a>(&'a self, case: &'a OpenCase, contest: &'a Contest) -> WebhookQuestion<'a> {
        let (challenger, standing) = (self.posted(&contest.challenger), self.posted(&contest.standing));
        let (incoming, local, last_write_wins) = match contest.challenger_came_in {
            true => (challenger, standing, LOCAL),
            false => (standing, challenger, INCOMING),
        };
        WebhookQuestion {
            conflict: contest.entry,
            decided_at: &self.decider,
            channel: &case.channel,
            table: case.table.to_string(),
            primary_key: case.row_key.iter().map(|(name, _)| name.as_str()).collect(),
            scn: contest.scn.to_string(),
            incoming,
            local,
            last_write_wins,
        }
    }

    /// A TLS failure does not end by itself, so its cause is logged, but only once.
    fn failure(&self, error: &reqwest::Error) -> ConflictWebhookError {
        if let Some(cause) = of_tls(error)
            && !self.has_logged_tls.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                instance = self.decider,
                webhook = self.url.reveal().origin().ascii_serialization(),
                %cause,
                "TLS to the conflict webhook failed, so the fallback rule resolves conflicts; put the CA that signed \
                 its certificate into the channel's webhook.ca, and use a host name from the certificate in webhook.url"
            );
        }
        if error.is_timeout() { ConflictWebhookError::Timeout } else { ConflictWebhookError::Unreachable }
    }

    async fn post(&self, question: &impl Serialize) -> Result<Vec<u8>, ConflictWebhookError> {
        let failed = |error: reqwest::Error| self.failure(&error);
        let request = self.http.post(self.url.reveal().clone()).json(question);
        let mut answer = request.send().await.map_err(failed)?;
        self.has_logged_tls.store(false, Ordering::Relaxed);
        if answer.status() != reqwest::StatusCode::OK {
            return Err(ConflictWebhookError::Status);
        }
        let mut body = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(ConflictWebhookError::BadReply);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

impl ConflictWebhook for HttpArbiter {
    fn ask<'a>(
        &'a self,
        case: &'a OpenCase,
        contest: &'a Contest,
    ) -> BoxFuture<'a, Result<Winner, ConflictWebhookError>> {
        Box::pin(async move {
            let body = self.post(&self.question(case, contest)).await?;
            winner(&body, contest.challenger_came_in).ok_or(ConflictWebhookError::BadReply)
        })
    }
}

/// Reads `{"winner": "incoming"}` or `{"winner": "local"}`, and ignores other fields.
fn winner(body: &[u8], challenger_came_in: bool) -> Option<Winner> {
    let answer: serde_json::Value = serde_json::from_slice(body).ok()?;
    let incoming_wins = match answer.get("winner")?.as_str()? {
        INCOMING => true,
        LOCAL => false,
        _ => return None,
    };
    Some(if incoming_wins == challenger_came_in { Winner::Challenger } else { Winner::Standing })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::ServerConfig;
    use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// An HTTPS server with a self-signed certificate for this name. It answers `ok` to each request whose body is `{}`.
    async fn https_server(name: &str) -> (reqwest::Url, CertificateDer<'static>) {
        let own = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der()).into();
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has the usual versions")
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key)
            .expect("a certificate and its key");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
        let url = format!("https://{}/conflict", listener.local_addr().expect("it is bound"));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut request = Vec::new();
                while !request.ends_with(b"{}") {
                    request.push(stream.read_u8().await.expect("the whole request arrives"));
                }
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\nok";
                stream.write_all(answer).await.expect("the client reads");
                let _ = stream.shutdown().await;
            }
        });
        (url.parse().expect("a URL"), own.cert.der().clone())
    }

    #[tokio::test]
    async fn an_https_webhook_is_asked_only_if_its_ca_is_trusted_and_its_name_matches() {
        for (name, is_trusted, expected) in [
            ("127.0.0.1", true, Ok(b"ok".to_vec())),
            ("127.0.0.1", false, Err(ConflictWebhookError::Unreachable)),
            ("other.example", true, Err(ConflictWebhookError::Unreachable)),
        ] {
            let (url, certificate) = https_server(name).await;
            let mut private_cas = RootCertStore::empty();
            if is_trusted {
                private_cas.add(certificate).expect("a certificate");
            }
            let timeout = Duration::from_secs(60);
            let arbiter =
                HttpArbiter::new(Secret::new(url), private_cas, timeout, "sh.main", BTreeMap::new());
            let arbiter = arbiter.expect("a client");
            assert_eq!(arbiter.post(&serde_json::json!({})).await, expected, "{name}, {is_trusted}");
            assert_eq!(
                arbiter.has_logged_tls.load(Ordering::Relaxed),
                expected.is_err(),
                "{name}, {is_trusted}"
            );
        }
    }

    #[test]
    fn the_answer_names_one_of_two_winners_and_anything_else_is_none() {
        assert_eq!(winner(br#"{"winner":"incoming","by":"x"}"#, true), Some(Winner::Challenger));
        assert_eq!(winner(br#"{"winner":"incoming"}"#, false), Some(Winner::Standing));
        assert_eq!(winner(br#"{"winner":"local"}"#, true), Some(Winner::Standing));
        assert_eq!(winner(br#"{"winner":"local"}"#, false), Some(Winner::Challenger));
        for body in ["", "incoming", "{}", r#"{"winner":null}"#, r#"{"winner":"both"}"#, r#"["winner"]"#] {
            assert_eq!(winner(body.as_bytes(), true), None, "{body}");
        }
    }
}

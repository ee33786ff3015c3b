//! Sends traces to an OpenTelemetry collector, as [OTLP over
//! HTTP](https://opentelemetry.io/docs/specs/otlp/#otlphttp) in protobuf.
//!
//! Submitting a span never blocks. Spans that the collector does not accept in time are dropped and counted.

mod encode;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Certificate, Client, StatusCode};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use weft_actors::metrics;
use weft_actors::task;
use weft_actors::trace::{Span, Spans};
use weft_sinks::http_client;

use crate::cause::{of_tls, root_cause};
use crate::config::{Collector, ConfigProblem, Secret, SecurityFile};
use crate::peer::pem;
use crate::peer::reload::{Watched, warn_if_open};

pub use encode::Sender;

/// The maximum number of queued spans, which take a few MiB.
const WAITING_MAX: usize = 8_192;
/// The maximum number of spans in one request.
const REQUEST_MAX: usize = 1_024;
/// How long a span waits for others to share its request.
const GATHER: Duration = Duration::from_millis(500);
/// The timeout for the collector's response.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// A failed request is retried once, after this pause.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The maximum size of a response that is read, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// Queues spans, and sends them from a background task. The task ends once the exporter is dropped and the
/// queue is empty.
pub struct Exporter {
    waiting: mpsc::Sender<ExportRequest>,
    /// Whether a full queue has been logged.
    is_full: AtomicBool,
}

enum ExportRequest {
    Span(Span),
    /// Gets its reply once all earlier spans are sent or dropped.
    Flush(oneshot::Sender<()>),
}

impl Exporter {
    /// Starts the background task. It must be called within a tokio runtime.
    ///
    /// # Errors
    /// The CA file or the token file is invalid.
    pub fn start(collector: Collector, sender: &Sender) -> Result<Exporter, ConfigProblem> {
        for reason in Dropped::ALL {
            reason.count(0);
        }
        metrics::TRACE_SENT.counter(&[]).increment(0);
        let (waiting, queue) = mpsc::channel(WAITING_MAX);
        let post = ExportTask {
            http: client(&collector)?,
            place: place(collector.url.reveal()),
            headers: headers(&collector)?,
            url: collector.url,
            resource: encode::resource(sender),
            in_trouble: false,
        };
        task::spawn(post.run(queue));
        Ok(Exporter { waiting, is_full: AtomicBool::new(false) })
    }

    /// Waits until the queued spans are sent, for at most the given time.
    pub async fn flush(&self, most: Duration) {
        let (reply, done) = oneshot::channel();
        let _ = timeout(most, async {
            let _ = self.waiting.send(ExportRequest::Flush(reply)).await;
            let _ = done.await;
        })
        .await;
    }
}

impl Spans for Exporter {
    fn take(&self, span: Span) {
        if self.waiting.try_send(ExportRequest::Span(span)).is_ok() {
            return;
        }
        Dropped::Full.count(1);
        if !self.is_full.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "some trace spans are dropped because they are produced faster than they can be sent; raise \
                 tracing.one_in"
            );
        }
    }
}

/// Why spans never reached the collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dropped {
    Full,
    Unreachable,
    Refused,
}

impl Dropped {
    const ALL: [Dropped; 3] = [Dropped::Full, Dropped::Unreachable, Dropped::Refused];

    fn count(self, spans: u64) {
        let reason = match self {
            Dropped::Full => "full",
            Dropped::Unreachable => "unreachable",
            Dropped::Refused => "refused",
        };
        metrics::TRACE_DROPPED.counter(&[("reason", reason)]).increment(spans);
    }
}

/// Why a request to the collector failed.
struct ExportFailure {
    dropped: Dropped,
    cause: String,
    /// Whether a retry may succeed.
    is_transient: bool,
}

/// The background task that sends the spans.
struct ExportTask {
    /// The client, which is rebuilt when the CA file changes.
    http: Watched<Client>,
    url: Secret<reqwest::Url>,
    /// The collector's address without secrets, for messages.
    place: String,
    headers: Watched<HeaderMap>,
    resource: Resource,
    /// Whether the last request failed, which has then been logged.
    in_trouble: bool,
}

impl ExportTask {
    async fn run(mut self, mut queue: mpsc::Receiver<ExportRequest>) {
        while let Some(first) = queue.recv().await {
            let (spans, flushed) = gather(first, &mut queue).await;
            if !spans.is_empty() {
                self.send(spans).await;
            }
            if let Some(reply) = flushed {
                let _ = reply.send(());
            }
        }
    }

    async fn send(&mut self, spans: Vec<Span>) {
        let count = spans.len() as u64;
        let body = Bytes::from(encode::request(&self.resource, spans).encode_to_vec());
        let mut outcome = self.post(body.clone()).await;
        // There is no retry while the collector is known to fail, because it would only delay the queued
        // spans.
        if !self.in_trouble && outcome.as_ref().is_err_and(|failure| failure.is_transient) {
            sleep(AGAIN_AFTER).await;
            outcome = self.post(body).await;
        }
        let failure = match outcome {
            Ok(None) => None,
            Ok(Some((rejected, cause))) => {
                let dropped = rejected.min(count);
                metrics::TRACE_SENT.counter(&[]).increment(count - dropped);
                Dropped::Refused.count(dropped);
                Some(cause)
            }
            Err(failure) => {
                failure.dropped.count(count);
                Some(failure.cause)
            }
        };
        match failure {
            None => {
                metrics::TRACE_SENT.counter(&[]).increment(count);
                if std::mem::take(&mut self.in_trouble) {
                    tracing::info!("{} accepts traces again", self.place);
                }
            }
            Some(cause) if !self.in_trouble => {
                tracing::warn!(
                    "{} does not accept traces: {cause}; traces are dropped until it does, and replication is not \
                     affected",
                    self.place
                );
                self.in_trouble = true;
            }
            Some(cause) => tracing::debug!("{} still does not accept traces: {cause}", self.place),
        }
    }

    /// Sends one request. If the collector rejects only some spans, it returns their number and the reason.
    async fn post(&self, body: Bytes) -> Result<Option<(u64, String)>, ExportFailure> {
        let unreachable = |error: reqwest::Error| ExportFailure {
            dropped: Dropped::Unreachable,
            cause: silence(&error),
            is_transient: true,
        };
        let request =
            self.http.get().post(self.url.reveal().clone()).headers(HeaderMap::clone(&self.headers.get()));
        let request = request.header(CONTENT_TYPE, "application/x-protobuf").body(body);
        let mut answer = request.send().await.map_err(unreachable)?;
        let status = answer.status();
        if !status.is_success() {
            return Err(ExportFailure {
                dropped: Dropped::Refused,
                cause: format!("it returned HTTP status {status}"),
                is_transient: is_transient(status),
            });
        }
        let mut text = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(unreachable)? {
            if text.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Ok(None);
            }
            text.extend_from_slice(&chunk);
        }
        // A successful status counts as accepted, even if the body cannot be decoded.
        let partial =
            ExportTraceServiceResponse::decode(&*text).ok().and_then(|answer| answer.partial_success);
        let rejected = partial.filter(|partial| partial.rejected_spans > 0);
        Ok(rejected.map(|partial| {
            (
                partial.rejected_spans.unsigned_abs(),
                format!("it rejected some spans: {}", partial.error_message.trim()),
            )
        }))
    }
}

/// Explains why no response arrived.
fn silence(error: &reqwest::Error) -> String {
    match of_tls(error) {
        _ if error.is_timeout() => "the request timed out".to_owned(),
        Some(cause @ rustls::Error::InvalidCertificate(_)) => format!(
            "its certificate is not trusted ({cause}); put the CA that signed it into tracing.ca, and use a host \
             name that the certificate contains"
        ),
        _ => root_cause(error),
    }
}

/// Returns whether OTLP specifies a retry for this status.
fn is_transient(status: StatusCode) -> bool {
    [429, 502, 503, 504].contains(&status.as_u16())
}

/// Collects the spans for one request.
async fn gather(
    first: ExportRequest,
    queue: &mut mpsc::Receiver<ExportRequest>,
) -> (Vec<Span>, Option<oneshot::Sender<()>>) {
    let (mut spans, until) = (Vec::new(), Instant::now() + GATHER);
    let mut next = Some(first);
    loop {
        match next {
            Some(ExportRequest::Span(span)) => spans.push(span),
            Some(ExportRequest::Flush(reply)) => return (spans, Some(reply)),
            None => return (spans, None),
        }
        if spans.len() >= REQUEST_MAX {
            return (spans, None);
        }
        next = timeout_at(until, queue.recv()).await.ok().flatten();
    }
}

/// The HTTP client. If `tracing.ca` is set, it trusts only the CAs in that file.
fn client(collector: &Collector) -> Result<Watched<Client>, ConfigProblem> {
    let ca = collector.ca.clone();
    Watched::open("tracing.ca", ca.clone().into_iter().collect(), move || {
        let only_cas = ca.as_ref().map(certificates).transpose()?;
        let http = http_client(only_cas).redirect(reqwest::redirect::Policy::none()).timeout(ANSWER_MAX);
        http.build().map_err(|error| match &ca {
            Some(file) => pem::unfit(file, &root_cause(&error)),
            None => ConfigProblem::WrongType { key: "tracing.url".to_owned(), cause: root_cause(&error) },
        })
    })
}

fn certificates(file: &SecurityFile) -> Result<Vec<Certificate>, ConfigProblem> {
    let found = pem::certificates(file)?;
    found.iter().map(|one| Certificate::from_der(one).map_err(|error| pem::unfit(file, &error))).collect()
}

/// Returns the headers of each request. The token is read again when its file changes.
fn headers(collector: &Collector) -> Result<Watched<HeaderMap>, ConfigProblem> {
    let (fixed, token) = (collector.headers.clone(), collector.token.clone());
    token.iter().for_each(warn_if_open);
    Watched::open("tracing.token_file", token.clone().into_iter().collect(), move || {
        let mut headers = fixed.clone();
        if let Some(file) = &token {
            headers.insert(AUTHORIZATION, bearer(file)?);
        }
        Ok(headers)
    })
}

fn bearer(file: &SecurityFile) -> Result<HeaderValue, ConfigProblem> {
    let (key, path) = (file.key.clone(), file.path.clone());
    let text = std::fs::read_to_string(&path).map_err(|error| ConfigProblem::FileUnreadable {
        key: key.clone(),
        path: path.clone(),
        cause: error.to_string(),
    })?;
    let token = text.trim();
    let value = HeaderValue::try_from(format!("Bearer {token}")).ok().filter(|_| !token.is_empty());
    let mut value = value.ok_or_else(|| ConfigProblem::FileUnfit {
        key,
        path,
        cause: "the file contains no valid token".to_owned(),
        fix: "put the collector's token into the file, on one line",
    })?;
    value.set_sensitive(true);
    Ok(value)
}

/// Formats the collector's address without the parts that may be secret.
fn place(url: &reqwest::Url) -> String {
    let port = url.port_or_known_default().unwrap_or_default();
    format!("the collector at {}://{}:{port}", url.scheme(), url.host_str().unwrap_or_default())
}

//! The webhook sink. It sends each batch as one POST request with lines of JSON, and delivers at least once.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Client, Response};

use crate::error::{Broker, SinkError};
use crate::http::webhook_client;
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions, socket, timeout_for};

/// How much of a response is read. This is more than an error shows, so that a long token near the start is
/// found whole and redacted.
const ANSWER_BYTES_MAX: usize = 16 << 10;
/// A mistake in `Retry-After` must not pause a feed for days.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

pub(crate) struct WebhookPublisher {
    broker: Broker,
    client: Client,
    /// The URL without the user and password. Its path and query may still be secret.
    target: String,
    timeout: Duration,
}

impl WebhookPublisher {
    pub fn new(url: &SinkUrl, options: &SinkOptions, timeout: Duration) -> Result<Self, SinkError> {
        let mut broker = Broker::at(url);
        if url.path.len() > 1 {
            broker.hide(&url.path);
        }
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
        let feed = HeaderValue::from_str(&options.feed);
        headers.insert(
            "weft-feed",
            feed.map_err(|_| broker.stopped("cannot be sent this feed's name, because it is not valid in an HTTP header: rename the feed"))?,
        );
        if let Some((scheme, credentials)) = authorization(url) {
            broker.hide(&credentials);
            let mut value = HeaderValue::from_str(&format!("{scheme} {credentials}")).map_err(|_| {
                broker.stopped(
                    "cannot be sent the token, because it is not valid in an HTTP header: remove \
                     the line break from the sink's password",
                )
            })?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let client = webhook_client(socket::private_cas(options.ca.as_deref(), &broker)?)
            .connect_timeout(timeout)
            .default_headers(headers)
            .build()
            .map_err(|error| socket::failure(&error, &broker))?;
        let target = format!("{}://{}{}", if url.tls { "https" } else { "http" }, url.address(), url.path);
        Ok(WebhookPublisher { broker, client, target, timeout })
    }

    async fn post(&self, messages: &[Message]) -> Result<(), SinkError> {
        let lines = || messages.iter().filter_map(|message| message.value.as_deref());
        let mut body = Vec::with_capacity(lines().map(|line| line.len() + 1).sum());
        for line in lines() {
            body.extend_from_slice(line);
            body.push(b'\n');
        }
        if body.is_empty() {
            return Ok(());
        }
        let bytes = body.len();
        let request = self.client.post(&self.target).body(body).send();
        let mut response = (self.broker.within(timeout_for(self.timeout, bytes), request).await?)
            .map_err(|error| socket::failure(&error.without_url(), &self.broker))?;
        // The body is read after a success too, because only then can the connection be reused.
        let answer = self.start_of_answer(&mut response).await;
        self.judge(&response, &answer, bytes, (messages.len() == 1).then_some(0))
    }

    /// Reads the start of the body. The status has already decided the outcome, so a truncated or missing
    /// body changes nothing.
    async fn start_of_answer(&self, response: &mut Response) -> String {
        let mut start = Vec::new();
        let reading = async {
            while start.len() < ANSWER_BYTES_MAX
                && let Ok(Some(chunk)) = response.chunk().await
            {
                start.extend_from_slice(&chunk);
            }
        };
        let _ = tokio::time::timeout(self.timeout.min(Duration::from_secs(1)), reading).await;
        String::from_utf8_lossy(&start).into_owned()
    }

    fn judge(
        &self,
        response: &Response,
        answer: &str,
        bytes: usize,
        index: Option<usize>,
    ) -> Result<(), SinkError> {
        let (broker, status) = (&self.broker, response.status());
        if status.is_success() {
            return Ok(());
        }
        let said = match broker.quote(answer) {
            answer if answer.is_empty() => format!("returned {status}"),
            answer => format!("returned {status} ({answer})"),
        };
        Err(match status.as_u16() {
            429 | 503 => {
                broker.busy(format!("{said}: Weft will retry later"), retry_after(response.headers()))
            }
            408 | 500.. => {
                broker.unreachable(format!("{said}: check the webhook's log if this keeps happening"))
            }
            401 | 403 => broker.stopped(format!("{said}: check the sink's user and password, or token")),
            404 | 405 => {
                broker.stopped(format!("{said}: check that the path in the sink's url accepts POST requests"))
            }
            ..=399 => broker.stopped(format!(
                "{said}: Weft does not follow redirects, so set the sink's url to the \
                     address that it redirects to"
            )),
            413 => broker.refused(
                index,
                format!("{said}: raise the webhook's limit on request bodies above {bytes} bytes"),
            ),
            _ => broker.refused(index, format!("{said}: change the webhook so that it accepts the message")),
        })
    }
}

impl Publisher for WebhookPublisher {
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>> {
        Box::pin(async { Ok(None) })
    }

    fn publish<'a>(
        &'a mut self,
        messages: &'a [Message],
        _: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.post(messages))
    }
}

/// Scheme and credentials. Sources: RFC 7617, RFC 6750.
fn authorization(url: &SinkUrl) -> Option<(&'static str, String)> {
    match (&url.user, url.password.as_deref()) {
        (Some(user), password) => {
            Some(("Basic", STANDARD.encode(format!("{user}:{}", password.unwrap_or("")))))
        }
        (None, token) => Some(("Bearer", token?.to_owned())),
    }
}

/// Seconds, or a date. Source: RFC 9110, 10.2.3.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date =
        || httpdate::parse_http_date(text).ok()?.duration_since(std::time::SystemTime::now()).ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(until_date)?.min(RETRY_AFTER_MAX))
}

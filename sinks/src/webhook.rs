//! The webhook sink. It sends each batch as one POST request with lines of JSON, and delivers at least once.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use hmac::{Hmac, Mac};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::{Client, RequestBuilder, Response, StatusCode};
use sha2::{Digest, Sha256};

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions, http, socket, timeout_for};

/// How much of a response is read. This is more than an error shows, so that a long token near the start is
/// found whole and redacted.
const ANSWER_BYTES_MAX: usize = 16 << 10;
/// A mistake in `Retry-After` must not pause a feed for days.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// The status has already decided the outcome, so a truncated or missing body changes nothing.
const BODY_WITHIN: Duration = Duration::from_secs(1);
/// The shortest signing key that Standard Webhooks allows.
const KEY_BYTES_MIN: usize = 24;

pub(crate) struct WebhookPublisher {
    broker: Broker,
    client: Client,
    target: String,
    feed: String,
    signer: Option<Hmac<Sha256>>,
    /// Half the size of the smallest body that the webhook has refused as too large.
    body_bytes_max: usize,
    /// The rest of the last batch, if the webhook accepted only its first requests.
    unsent: Option<Vec<Message>>,
    timeout: Duration,
}

impl WebhookPublisher {
    pub fn new(url: &SinkUrl, options: &SinkOptions, timeout: Duration) -> Result<Self, SinkError> {
        let mut broker = Broker::at(url);
        if url.path.len() > 1 {
            broker.hide(&url.path);
        }
        let mut headers = http::login_headers(url, &mut broker)?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
        let feed = HeaderValue::from_str(&options.feed);
        headers.insert(
            "weft-feed",
            feed.map_err(|_| broker.stopped("cannot be sent this feed's name, because it is not valid in an HTTP header: rename the feed"))?,
        );
        for (name, value) in &options.headers {
            let (Ok(header), Ok(mut content)) = (name.parse::<HeaderName>(), HeaderValue::from_str(value))
            else {
                return Err(
                    broker.stopped(format!("cannot be sent the header {name}: correct its name or value"))
                );
            };
            broker.hide(value);
            content.set_sensitive(true);
            headers.insert(header, content);
        }
        let signer = options.signing_secret.as_deref().map(|secret| signer(secret, &broker)).transpose()?;
        let client = http::sink_client(options, &broker)?
            .connect_timeout(timeout)
            .default_headers(headers)
            .build()
            .map_err(|error| socket::failure(&error, &broker))?;
        let (target, feed) = (url.http_target(), options.feed.clone());
        Ok(WebhookPublisher {
            broker,
            client,
            target,
            feed,
            signer,
            body_bytes_max: usize::MAX,
            unsent: None,
            timeout,
        })
    }

    /// Sends the messages in as few requests as the webhook's limit on bodies allows.
    async fn post_all(&mut self, messages: &[Message]) -> Result<(), SinkError> {
        self.unsent = None;
        let mut sent = 0;
        while sent < messages.len() {
            let (body, count) = body_of(&messages[sent..], self.body_bytes_max);
            let bytes = body.len();
            if bytes == 0 {
                break;
            }
            let outcome = match self.post(&messages[sent..sent + count], body).await {
                Ok((response, _)) if response.status() == StatusCode::PAYLOAD_TOO_LARGE && count > 1 => {
                    self.body_bytes_max = bytes / 2;
                    continue;
                }
                Ok((response, answer)) => self.judge(&response, &answer, bytes, (count == 1).then_some(sent)),
                Err(error) => Err(error),
            };
            if sent > 0 && matches!(outcome, Err(SinkError::Unreachable { .. })) {
                // A webhook that limits the rate of requests might otherwise never accept a whole batch.
                self.unsent = Some(messages[sent..].to_vec());
            }
            outcome?;
            sent += count;
        }
        Ok(())
    }

    /// Returns the response and the start of its body.
    async fn post(&self, messages: &[Message], body: Vec<u8>) -> Result<(Response, String), SinkError> {
        let timeout = timeout_for(self.timeout, body.len());
        let request = self.signed(self.client.post(&self.target), messages, &body).body(body).send();
        let mut response = (self.broker.within(timeout, request).await?)
            .map_err(|error| socket::failure(&error.without_url(), &self.broker))?;
        // The body is read after a success too, because only then can the connection be reused.
        let answer =
            http::start_of_body(&mut response, ANSWER_BYTES_MAX, self.timeout.min(BODY_WITHIN)).await;
        Ok((response, answer))
    }

    /// Source: the Standard Webhooks specification, version 1.0.0.
    fn signed(&self, request: RequestBuilder, messages: &[Message], body: &[u8]) -> RequestBuilder {
        let Some(signer) = &self.signer else { return request };
        let mut ids = Sha256::new_with_prefix(&self.feed);
        for message in messages {
            ids.update(b"\n");
            ids.update(&message.id);
        }
        let id = format!("msg_{}", hex::encode(&ids.finalize()[..16]));
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let signature = signer.clone().chain_update(format!("{id}.{now_s}.")).chain_update(body).finalize();
        request
            .header("webhook-id", id)
            .header("webhook-timestamp", now_s)
            .header("webhook-signature", format!("v1,{}", STANDARD.encode(signature.into_bytes())))
    }

    /// Posts an empty batch. A webhook that rejects only its content has accepted the connection and the login.
    async fn post_nothing(&self) -> Result<(), SinkError> {
        let (response, answer) = self.post(&[], Vec::new()).await?;
        match self.judge(&response, &answer, 0, None) {
            Err(SinkError::Refused { .. }) => Ok(()),
            outcome => outcome,
        }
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
            407 => broker.stopped(format!("{said}: check the user and password in the sink's proxy")),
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
        Box::pin(self.post_all(messages))
    }

    fn take_unsent(&mut self) -> Option<Vec<Message>> {
        self.unsent.take()
    }

    fn check_access<'a>(&'a mut self, _: &'a [Arc<str>]) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.post_nothing())
    }
}

/// Returns the lines of as many messages as fit into `bytes_max`, but at least one, and the number of those messages.
fn body_of(messages: &[Message], bytes_max: usize) -> (Vec<u8>, usize) {
    let (mut bytes, mut count) = (0, 0);
    for size in messages.iter().map(|message| message.value.as_ref().map_or(0, |line| line.len() + 1)) {
        if bytes > 0 && bytes + size > bytes_max {
            break;
        }
        (bytes, count) = (bytes + size, count + 1);
    }
    let mut body = Vec::with_capacity(bytes);
    for line in messages[..count].iter().filter_map(|message| message.value.as_deref()) {
        body.extend_from_slice(line);
        body.push(b'\n');
    }
    (body, count)
}

fn signer(secret: &str, broker: &Broker) -> Result<Hmac<Sha256>, SinkError> {
    let key = STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret)).ok();
    let key = key.filter(|key| key.len() >= KEY_BYTES_MIN).ok_or_else(|| {
        broker.stopped(format!(
            "cannot be sent signed requests: the sink's secret_file must contain at least {KEY_BYTES_MIN} random bytes \
             in base64, as `openssl rand -base64 32` prints them"
        ))
    })?;
    Ok(Hmac::new_from_slice(&key).expect("HMAC accepts keys of any length"))
}

/// Seconds, or a date. Source: RFC 9110, 10.2.3.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date =
        || httpdate::parse_http_date(text).ok()?.duration_since(std::time::SystemTime::now()).ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(until_date)?.min(RETRY_AFTER_MAX))
}

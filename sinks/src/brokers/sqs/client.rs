//! Signs and sends requests in the JSON protocol of Amazon SQS, and classifies their errors.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4;
use reqwest::{Client, Response, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use weft_actors::ports::broker::BrokerError;

use crate::brokers::credentials::{AwsCredentials, AwsKeys};
use crate::brokers::target::BrokerTarget;
use crate::{http, socket};

/// The size limit of a reply. SQS returns at most ten messages of 1 MiB.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// Why a request failed.
pub(super) enum SqsFailure {
    NoSuchQueue,
    /// SQS is overloaded, or the request got lost. The next one may succeed.
    Temporary(BrokerError),
    Lasting(BrokerError),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorReply {
    #[serde(rename = "__type")]
    kind: String,
    #[serde(alias = "Message")]
    message: String,
}

pub(super) struct SqsClient {
    pub target: Arc<BrokerTarget>,
    /// The scheme, host and port, with a final slash.
    pub endpoint: String,
    credentials: AwsCredentials,
    client: Client,
}

impl SqsClient {
    pub fn new(target: Arc<BrokerTarget>) -> Result<SqsClient, BrokerError> {
        let no_keys =
            || target.refused(format!("needs an access key: set {}.credentials_file", target.options.key));
        let credentials = target.options.aws.clone().ok_or_else(no_keys)?;
        let client =
            http::sink_client(&target.transport, &target.errors).map_err(|error| target.error(error))?;
        let client = client.build().map_err(|error| target.lost(error))?;
        // This drops the usual port, which the header Host and therefore the signature do not have.
        let scheme = if target.url.tls { "https" } else { "http" };
        let endpoint = Url::parse(&format!("{scheme}://{}/", target.url.address()));
        let endpoint = endpoint.map_err(|error| target.lost(error))?.to_string();
        Ok(SqsClient { target, endpoint, credentials, client })
    }

    pub async fn call<T: DeserializeOwned>(
        &self,
        action: &str,
        arguments: Value,
        timeout: Duration,
    ) -> Result<T, SqsFailure> {
        let (body, operation) = (arguments.to_string(), format!("AmazonSQS.{action}"));
        let keys = self.credentials.current();
        let headers = [("content-type", "application/x-amz-json-1.0"), ("x-amz-target", operation.as_str())];
        let signature = self.signature(&keys, headers, body.as_bytes());
        let signature =
            signature.ok_or_else(|| SqsFailure::Lasting(self.wrong_keys("they cannot sign a request")))?;
        let mut request = self.client.post(&self.endpoint).timeout(timeout);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        for (name, value) in signature {
            request = request.header(name, value);
        }
        let response = request.body(body).send().await.map_err(|error| self.broken(&error))?;
        let status = response.status();
        let reply = self.read(response).await?;
        if !status.is_success() {
            return Err(self.rejected(status, &keys, serde_json::from_slice(&reply).unwrap_or_default()));
        }
        // Some servers send no body when they have nothing to report.
        let reply = if reply.is_empty() { &b"{}"[..] } else { &reply[..] };
        serde_json::from_slice(reply)
            .map_err(|_| SqsFailure::Temporary(self.target.lost("its reply is not valid")))
    }

    /// Returns the headers of an AWS Signature Version 4.
    fn signature(
        &self,
        keys: &AwsKeys,
        headers: [(&str, &str); 2],
        body: &[u8],
    ) -> Option<Vec<(String, String)>> {
        let AwsKeys { id, secret, session_token } = keys.clone();
        let identity = Credentials::new(id, secret, session_token, None, "weft").into();
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.target.options.region)
            .name("sqs")
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()
            .ok()?
            .into();
        let request = SignableRequest::new(
            "POST",
            self.endpoint.as_str(),
            headers.into_iter(),
            SignableBody::Bytes(body),
        );
        let (signed, _) = sign(request.ok()?, &parameters).ok()?.into_parts();
        Some(signed.headers().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    async fn read(&self, mut response: Response) -> Result<Vec<u8>, SqsFailure> {
        let mut reply = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.broken(&error))? {
            reply.extend_from_slice(&chunk);
            if reply.len() > REPLY_BYTES_MAX {
                return Err(SqsFailure::Temporary(self.target.lost("its reply is larger than 16 MiB")));
            }
        }
        Ok(reply)
    }

    fn broken(&self, error: &reqwest::Error) -> SqsFailure {
        let failure = self.target.error(socket::failure(error, &self.target.errors));
        let is_lasting = error.is_connect() || matches!(failure, BrokerError::Refused(_));
        if is_lasting { SqsFailure::Lasting(failure) } else { SqsFailure::Temporary(failure) }
    }

    fn rejected(&self, status: StatusCode, keys: &AwsKeys, reply: ErrorReply) -> SqsFailure {
        let kind = reply.kind.rsplit('#').next().unwrap_or_default();
        let has = |words: &[&str]| words.iter().any(|word| kind.contains(word));
        if has(&["QueueDoesNotExist", "NonExistentQueue"]) {
            return SqsFailure::NoSuchQueue;
        }
        // The message of a wrong signature repeats the request's headers.
        let mut errors = self.target.errors.clone();
        errors.hide(keys.session_token.as_deref().unwrap_or_default());
        let said = errors.quote(format!("status {}, {kind}: {}", status.as_u16(), reply.message));
        let is_busy =
            has(&["Throttl", "OverLimit", "QueueDeletedRecently"]) || status == StatusCode::TOO_MANY_REQUESTS;
        if is_busy || status.is_server_error() {
            SqsFailure::Temporary(self.target.lost(said))
        } else if has(&["Signature", "Token", "UnrecognizedClient", "InvalidSecurity", "AuthFailure"]) {
            SqsFailure::Lasting(self.wrong_keys(&said))
        } else {
            SqsFailure::Lasting(self.target.denied(said))
        }
    }

    fn wrong_keys(&self, cause: &str) -> BrokerError {
        let key = &self.target.options.key;
        let source = match self.credentials.is_from_file() {
            true => format!("{key}.credentials_file"),
            false => "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN".to_owned(),
        };
        self.target.refused(format!(
            "rejected the credentials ({cause}): check {source}, {key}.region and this machine's clock"
        ))
    }
}

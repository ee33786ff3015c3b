//! Registers the schemas of Avro messages with a schema registry, which returns the ids that precede keys and values.
//!
//! Sources: the "Schema Registry API Reference" and the "Wire format" in Confluent's documentation.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use weft_core::outputs::feed::outbox::SubjectSchema;

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;
use crate::{Message, SinkOptions, http, socket};

const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
/// Newer registries repeat the schema in their reply, and that of a wide table is large.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// When more ids than this are known, they are forgotten and asked for again.
const KNOWN_MAX: usize = 16_384;

/// The ids of the schemas of one message. The key's id is 0 if the message has no key.
#[derive(Clone, Copy)]
pub(super) struct SchemaIds {
    pub key: u32,
    pub value: u32,
}

pub(super) struct SchemaRegistry {
    broker: Broker,
    client: Client,
    base: String,
    /// The ids by the digests of subject and schema.
    known: HashMap<u128, u32>,
    timeout: Duration,
}

/// Returns `datum` after the byte 0 and the schema's id. `buffer` is reused from one message to the next.
pub(super) fn with_schema_id<'a>(buffer: &'a mut Vec<u8>, id: u32, datum: Option<&[u8]>) -> Option<&'a [u8]> {
    buffer.clear();
    buffer.push(0);
    buffer.extend_from_slice(&id.to_be_bytes());
    buffer.extend_from_slice(datum?);
    Some(buffer)
}

impl SchemaRegistry {
    /// Returns `None` if the sink has no registry. No request is made yet.
    pub fn of_sink(options: &SinkOptions, timeout: Duration) -> Result<Option<SchemaRegistry>, SinkError> {
        let Some(registry) = &options.registry else { return Ok(None) };
        let mut url = SinkUrl::parse(&registry.url)
            .map_err(|why| SinkError::Stopped(format!("the url of the schema registry {why}")))?;
        url.password = registry.password.clone().or(url.password);
        let mut broker = Broker::named("the schema registry", &url);
        broker.require_safe_password(&url, options)?;
        let headers = http::login_headers(&url, &mut broker)?;
        let client = http::sink_client(options, &broker)?.default_headers(headers).build();
        let client = client.map_err(|error| socket::failure(&error, &broker))?;
        let base = url.http_target().trim_end_matches('/').to_owned();
        Ok(Some(SchemaRegistry { broker, client, base, known: HashMap::new(), timeout }))
    }

    /// Returns the ids for each message that has schemas, and registers the schemas that are new.
    pub async fn ids_of(&mut self, messages: &[Message]) -> Result<Vec<Option<SchemaIds>>, SinkError> {
        let mut ids = Vec::with_capacity(messages.len());
        for (index, message) in messages.iter().enumerate() {
            let Some(schemas) = &message.schemas else {
                ids.push(None);
                continue;
            };
            // Most messages are of the same table as the one before.
            let previous = index.checked_sub(1).and_then(|previous| messages[previous].schemas.as_ref());
            if previous.is_some_and(|previous| Arc::ptr_eq(previous, schemas)) {
                ids.push(ids[index - 1]);
                continue;
            }
            let key = match &schemas.key {
                Some(key) => self.id_of(key, index).await?,
                None => 0,
            };
            ids.push(Some(SchemaIds { key, value: self.id_of(&schemas.value, index).await? }));
        }
        Ok(ids)
    }

    async fn id_of(&mut self, schema: &SubjectSchema, index: usize) -> Result<u32, SinkError> {
        if let Some(id) = self.known.get(&schema.digest) {
            return Ok(*id);
        }
        let id = Box::pin(self.register(schema, index)).await?;
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(schema.digest, id);
        Ok(id)
    }

    /// The registry returns the existing id if the subject has this schema already. A rejection is attributed to the message
    /// at `index`, so that the messages before it are still delivered.
    async fn register(&self, schema: &SubjectSchema, index: usize) -> Result<u32, SinkError> {
        let (broker, subject) = (&self.broker, &schema.subject);
        // Some registries store any text, and it would be the consumers that fail.
        if let Err(error) = apache_avro::Schema::parse_str(&schema.text) {
            let why = format!("cannot be sent a valid Avro schema for {subject} ({})", broker.quote(error));
            return Err(broker.refused(Some(index), why));
        }
        let target = format!("{}/subjects/{}/versions", self.base, utf8_percent_encode(subject, IN_PATH));
        let request = self.client.post(target).header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json");
        let (status, body) = self.send(request.body(json!({ "schema": schema.text }).to_string())).await?;
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        if let Some(id) = answer["id"].as_u64().filter(|_| status.is_success()) {
            return u32::try_from(id)
                .map_err(|_| broker.stopped(format!("returned the invalid schema id {id}")));
        }
        let said = broker.quote(answer["message"].as_str().unwrap_or(&body));
        let advice = match status {
            StatusCode::CONFLICT => "change the subject's compatibility level, for example to NONE",
            StatusCode::UNPROCESSABLE_ENTITY => "check the subject's mode and the registry's log",
            _ => return Err(self.failure(status, &body)),
        };
        Err(broker.refused(
            Some(index),
            format!("rejected the new schema of the subject {subject} ({said}): {advice}"),
        ))
    }

    /// Tests the connection and the login. A registry cannot be asked for the permission to register a schema.
    pub async fn check_access(&self) -> Result<(), SinkError> {
        let (status, body) = self.send(self.client.get(format!("{}/subjects", self.base))).await?;
        // A user may be allowed to register its schemas without being allowed to list all subjects.
        match status.is_success() || status == StatusCode::FORBIDDEN {
            true => Ok(()),
            false => Err(self.failure(status, &body)),
        }
    }

    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, String), SinkError> {
        let mut response = (self.broker.within(self.timeout, request.send()).await?)
            .map_err(|error| socket::failure(&error.without_url(), &self.broker))?;
        Ok((response.status(), http::start_of_body(&mut response, ANSWER_BYTES_MAX, self.timeout).await))
    }

    fn failure(&self, status: StatusCode, body: &str) -> SinkError {
        let said = format!("returned {status} ({})", self.broker.quote(body));
        match status.as_u16() {
            408 | 429 | 500.. => self.broker.unreachable(format!("{said}: Weft will retry")),
            401 | 403 => self
                .broker
                .stopped(format!("{said}: check the login in schema_registry, and its permissions")),
            _ => self
                .broker
                .stopped(format!("{said}: check that schema_registry.url is that of a schema registry")),
        }
    }
}

//! Why an attempt to send a feed ended, and what the operator can do about it.

use std::fmt::Display;
use std::time::Duration;

use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::outbox::QueueMessage;

use super::status::{SkipTo, Skippable};
use crate::ports::sink::SinkError;

/// Every interruption is followed by another attempt.
pub(super) enum Interruption {
    Feed(FeedError),
    Sink(SinkError),
    /// The sink rejects the message with this id.
    Refused {
        id: String,
        why: String,
    },
    /// The sink rejected one of several messages, so the next attempt sends fewer at a time.
    Narrowed,
    Other(Reason),
}

impl Interruption {
    /// The site's shared state cannot be read or written.
    pub fn of_group(error: impl Display) -> Interruption {
        Interruption::Other(StopCode::NodeNotReady.because(error.to_string()))
    }

    pub fn refused(message: &QueueMessage, why: &str) -> Interruption {
        let (id, row) = (message.id.clone(), describe_row(message).unwrap_or_default());
        Interruption::Refused { why: format!("the sink rejected message {id}{row}: {why}"), id }
    }

    /// How long the sink has asked to be left alone.
    pub fn requested_pause(&self) -> Duration {
        match self {
            Interruption::Sink(SinkError::Unreachable { retry_after: Some(requested), .. }) => *requested,
            _ => Duration::ZERO,
        }
    }

    /// The reason to show for the feed with this name, and what `weft feed skip` would do. None if nothing is shown.
    pub fn explain(&self, name: &str) -> Option<(Reason, Option<Skippable>)> {
        let resend = format!("To send all rows again, run weft feed rewind {name} --to copy");
        Some(match self {
            Interruption::Feed(error) => {
                let cause = error.cause();
                let reason = error.kind.stop_code().because(cause);
                match (error.position.as_deref(), error.kind) {
                    (Some(position), _) => (
                        reason
                            .and(format!("To continue without these changes, run weft feed skip {name}"))
                            .and(resend),
                        Some(Skippable { to: SkipTo::Position(position.clone()), cause: cause.to_owned() }),
                    ),
                    (None, FeedErrorKind::Lost | FeedErrorKind::Foreign) => (reason.and(resend), None),
                    (None, _) => (reason, None),
                }
            }
            Interruption::Refused { id, why } => (
                StopCode::FeedChangeRejected
                    .because(format!("{why}. To continue without this message, run weft feed skip {name}")),
                Some(Skippable { to: SkipTo::Message(id.clone()), cause: why.clone() }),
            ),
            Interruption::Sink(error) => (code_of(error).because(error.to_string()), None),
            Interruption::Narrowed => return None,
            Interruption::Other(why) => (why.clone(), None),
        })
    }
}

fn code_of(error: &SinkError) -> StopCode {
    match error {
        SinkError::Unreachable { .. } => StopCode::SinkUnreachable,
        SinkError::Stopped(_) | SinkError::Refused { .. } => StopCode::SinkRefused,
        SinkError::Fenced(_) => StopCode::TakenOver,
    }
}

fn describe_row(message: &QueueMessage) -> Option<String> {
    let json: serde_json::Value = serde_json::from_slice(message.value.as_deref()?).ok()?;
    let line = json.get("payload").unwrap_or(&json);
    if let (Some(schema), Some(table)) = (line["database"].as_str(), line["table"].as_str()) {
        let key = message.key.as_deref().map_or("null".into(), String::from_utf8_lossy);
        return Some(format!(" of {schema}.{table} with the key {key:.200}"));
    }
    let (schema, table) = (line["source"]["db"].as_str()?, line["source"]["table"].as_str()?);
    Some(format!(" of {schema}.{table} with the key {:.200}", line["key"].to_string()))
}

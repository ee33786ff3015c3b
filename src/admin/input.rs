//! Reads the query and the JSON body of a request.
//!
//! Handlers use these functions instead of the framework's extractors, whose errors describe Rust types.

use actix_web::{HttpMessage, HttpRequest};
use serde::de::DeserializeOwned;

use super::problem::Refusal;
use crate::serde_errors::{Reworded, Syntax, reword};

/// The parameters of the request's query.
///
/// # Errors
/// Names the parameter that is unknown or has a wrong value.
pub(super) fn query<T: DeserializeOwned>(request: &HttpRequest) -> Result<T, Refusal> {
    let pairs = || form_urlencoded::parse(request.query_string().as_bytes());
    serde_path_to_error::deserialize(serde_urlencoded::Deserializer::new(pairs())).map_err(|error| {
        let name = error.path().to_string();
        let value = pairs().find(|(key, _)| *key == name.as_str()).map(|(_, value)| value);
        Refusal::bad(match (reword(&error.inner().to_string(), Syntax::Query), value) {
            (Reworded { allowed: Some(allowed), .. }, _) => {
                format!("the query parameter {name:?} is unknown; the allowed parameters are: {allowed}")
            }
            (Reworded { text, .. }, Some(value)) => {
                format!("the value {value:?} of the query parameter {name:?} is not valid: {text}")
            }
            (Reworded { text, .. }, None) => format!("the query is not valid: {text}"),
        })
    })
}

/// A body in JSON. `example` is a valid body, which an error shows.
///
/// # Errors
/// Names the field that is missing, is unknown or has a wrong value, or the place where the body stops being JSON.
pub(super) fn json<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Refusal> {
    let refuse = |path: &str, error: &serde_json::Error| {
        let problem = match body.trim_ascii().is_empty() {
            true => "the request has no body".to_owned(),
            false => json_problem(path, error),
        };
        Refusal::bad(format!("{problem}; an example of a valid body is {example}"))
    };
    let mut reader = serde_json::Deserializer::from_slice(body);
    let value = serde_path_to_error::deserialize(&mut reader)
        .map_err(|error| refuse(&error.path().to_string(), error.inner()))?;
    reader.end().map_err(|error| refuse(".", &error))?;
    Ok(value)
}

/// Like [`json`], for a route whose body may be left out.
pub(super) fn optional_json<T: DeserializeOwned + Default>(body: &[u8], example: &str) -> Result<T, Refusal> {
    if body.is_empty() { Ok(T::default()) } else { json(body, example) }
}

/// Refuses a request whose `Content-Type` is not a kind of JSON.
pub(super) fn require_json(request: &HttpRequest) -> Result<(), Refusal> {
    let kind = request.content_type().to_ascii_lowercase();
    if kind.ends_with("/json") || kind.ends_with("+json") {
        return Ok(());
    }
    Err(Refusal::bad(format!("the header Content-Type must be application/json, but it is {kind:?}")))
}

/// `path` is `.` for the body as a whole.
fn json_problem(path: &str, error: &serde_json::Error) -> String {
    let (line, column) = (error.line(), error.column());
    if error.is_eof() {
        return "the request body ends before its JSON is complete".to_owned();
    }
    if !error.is_data() {
        return format!("the request body is not valid JSON from line {line}, column {column}");
    }
    let message = error.to_string();
    let message = message.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&message);
    let Reworded { missing, allowed, text } = reword(message, Syntax::Json);
    match (missing, allowed) {
        (Some(name), _) => {
            let field = if path == "." { name } else { format!("{path}.{name}") };
            format!("the request body lacks the required field {field:?}")
        }
        (_, Some(allowed)) => format!("the field {path:?} is unknown; the allowed fields are: {allowed}"),
        _ if path == "." => format!("the request body is not valid: {text}"),
        _ => format!("the field {path:?} is not valid: {text}"),
    }
}

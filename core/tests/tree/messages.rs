//! The joining and parsing of WebSocket messages, and the parameters of REST requests.

use serde_json::{Value, json};
use weft_core::outputs::gateway::tree::error::TreeError;
use weft_core::outputs::gateway::tree::message::{MessageJoiner, SocketMessage, TreeRequest};
use weft_core::outputs::gateway::tree::rest::RestOptions;

/// Sends a request in parts of this many characters, and returns what the server makes of it.
fn received(action: &str, body: &Value, part_length: usize) -> Result<TreeRequest, TreeError> {
    let text = Vec::from_iter(format!(r#"{{"t":"d","d":{{"r":4,"a":"{action}","b":{body}}}}}"#).chars());
    let parts = Vec::from_iter(text.chunks(part_length).map(String::from_iter));
    let mut joiner = MessageJoiner::default();
    let frames = ["0".to_owned(), parts.len().to_string()].into_iter().chain(parts);
    let mut messages =
        Vec::from_iter(frames.filter_map(|frame| joiner.push(&frame, 0).expect("it can be answered")));
    assert_eq!((messages.len(), joiner.held_bytes()), (1, 0));
    let Some(SocketMessage::Request { number: 4, request }) = messages.pop() else {
        panic!("it is request 4")
    };
    *request
}

#[test]
fn parts_that_look_like_counts_are_joined() {
    let body = json!({ "p": "/todo/1/likes", "d": 1_234_567 });
    assert!(matches!(received("p", &body, 2), Ok(TreeRequest::Write { .. })));
    assert_eq!(received("p", &body, 2), received("p", &body, 1000));
}

#[test]
fn requests_beyond_the_limits_are_answered_with_an_error() {
    let put = |data: Value| received("p", &json!({ "p": "/todo/1", "d": data }), 16_384);
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    assert!(put(nested(30)).is_ok());
    assert_eq!(put(nested(31)), Err(TreeError::TooDeep));
    assert!(matches!(put(nested(200)), Err(TreeError::NotJson(_))));
    assert_eq!(put(json!("x".repeat(1 << 20))), Err(TreeError::MessageTooLarge));
    assert_eq!(put(json!("\u{FFFD}".repeat(20_000))), Err(TreeError::SplitCharacter));
    assert_eq!(put(json!({ "a.b": 1 })), Err(TreeError::InvalidKey));
    assert_eq!(received("o", &json!({}), 100), Err(TreeError::Unsupported("onDisconnect")));
}

#[test]
fn rest_and_the_socket_describe_the_same_query() {
    let parameters = [("limitToLast", "2"), ("startAfter", "3"), ("endAt", "\"z\""), ("orderBy", "\"a/b\"")];
    let options = RestOptions::parse(&parameters.map(|(name, text)| (name.to_owned(), text.to_owned())));
    let sent = json!({ "i": "a/b", "sp": 3, "sn": "[MAX_NAME]", "sin": false, "ep": "z", "ein": true, "l": 2, "vf": "r" });
    let Ok(TreeRequest::Get { query, .. }) = received("g", &json!({ "p": "/todo", "q": sent }), 1000) else {
        panic!("it is a read");
    };
    assert_eq!(options.map(|options| options.query), Ok(query));
}

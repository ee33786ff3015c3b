//! What clients send to the JSON tree. Each line of the input is read as a WebSocket frame, and as the query string of a
//! REST request.

use serde_json::Value;
use weft_core::outputs::gateway::tree::message::{self, MessageJoiner, SocketMessage, TreeRequest};
use weft_core::outputs::gateway::tree::new_value::NewValue;
use weft_core::outputs::gateway::tree::path::TreePath;
use weft_core::outputs::gateway::tree::rest::RestOptions;
use weft_core::outputs::gateway::tree::value::TreeValue;

pub fn run(data: &[u8]) {
    let (mut joiner, mut current) = (MessageJoiner::default(), TreeValue::Absent);
    for line in String::from_utf8_lossy(data).lines() {
        let pairs = line.split('&').filter_map(|pair| pair.split_once('='));
        if let Ok(options) =
            RestOptions::parse(&Vec::from_iter(pairs.map(|(name, text)| (name.into(), text.into()))))
        {
            options.query.apply(&current);
        }
        let Ok(Some(SocketMessage::Request { number, request })) = joiner.push(line, 1) else { continue };
        match *request {
            Ok(TreeRequest::Write { writes, .. }) => {
                for (path, value) in writes {
                    assert_eq!(TreePath::parse(&path.to_string()).unwrap_or_else(|_| path.clone()), path);
                    if let Ok(value) = value.resolve(&current) {
                        survives_its_encodings(&value);
                        current = value;
                    }
                }
            }
            Ok(TreeRequest::Listen { name, query, query_json }) => {
                let kept = query.apply(&current);
                assert_eq!(query.apply(&kept), kept, "a query keeps all of its own result");
                json(&message::cancel_push(&name.path, query_json.as_deref()));
            }
            Ok(_) => {}
            Err(error) => drop(json(&message::failure(number, "invalid", &error.to_string()))),
        }
    }
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("all that the gateway sends is JSON")
}

/// A value must come back unchanged from a client, and from a JSON column.
fn survives_its_encodings(value: &TreeValue) {
    let sent_back = NewValue::parse(json(&value.to_json()), &TreePath::default(), 1);
    assert_eq!(sent_back.and_then(|new| new.resolve(&TreeValue::Absent)).as_ref(), Ok(value));
    if let Ok(document) = value.to_document() {
        assert_eq!(TreeValue::from_document(json(document.to_string().as_bytes())).hash(), value.hash());
    }
}

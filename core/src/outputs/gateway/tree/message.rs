//! The messages of version 5 of Firebase's WebSocket protocol, as `@firebase/database` 1.1.5 sends and reads them.

use serde_json::{Value, json};

use super::MESSAGE_BYTES_MAX;
use super::error::TreeError;
use super::new_value::{NewValue, PathWrites};
use super::path::TreePath;
use super::query::{BoundKey, OrderBy, QueryBound, QueryLimit, TreeQuery};
use super::value::write_plain;
use super::view::ViewUpdate;

/// The longest text that the SDK reads as a number of parts.
const COUNT_LENGTH_MAX: usize = 6;

/// The longest query, as JSON. A listener keeps its query in memory.
const QUERY_BYTES_MAX: usize = 4096;

/// The reply to [`SocketMessage::Ping`].
pub const PONG: &[u8] = br#"{"t":"c","d":{"t":"o","d":null}}"#;

/// A complete message from a client.
#[derive(Debug, Clone, PartialEq)]
pub enum SocketMessage {
    Ping,
    /// A request that cannot be served is answered with its error.
    Request {
        number: u64,
        request: Box<Result<TreeRequest, TreeError>>,
    },
}

/// What a client asks for.
#[derive(Debug, Clone, PartialEq)]
pub enum TreeRequest {
    /// Sets the token, or clears it.
    Authenticate(Option<String>),
    Listen {
        name: ListenerName,
        query: TreeQuery,
        query_json: Option<Box<str>>,
    },
    Unlisten(ListenerName),
    Get {
        path: TreePath,
        query: TreeQuery,
    },
    /// With a hash, there is one write, and it is made only if its path has a value with that hash.
    Write {
        writes: PathWrites,
        hash: Option<String>,
    },
    /// Statistics and App Check tokens, which are acknowledged and ignored.
    Ignored,
}

/// Identifies a listener within its connection. Only listeners with a query have a tag.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ListenerName {
    pub path: TreePath,
    pub tag: Option<u64>,
}

/// Joins the frames of a connection into messages.
#[derive(Debug, Default)]
pub struct MessageJoiner {
    parts_left: usize,
    text: String,
    /// Why the message will be refused. Its remaining parts are discarded.
    fault: Option<TreeError>,
}

impl MessageJoiner {
    /// Takes a text frame, and returns the message that it completes. `now_ms` is the time of server values.
    ///
    /// # Errors
    /// The frames are not a message that can be answered, so the connection must be closed.
    pub fn push(&mut self, frame: &str, now_ms: u64) -> Result<Option<SocketMessage>, TreeError> {
        if self.parts_left == 0 {
            // A count of zero is a keep-alive.
            match frame.parse().ok().filter(|_| frame.len() <= COUNT_LENGTH_MAX) {
                Some(count) => self.parts_left = count,
                None if frame.len() > MESSAGE_BYTES_MAX => return Err(TreeError::MessageTooLarge),
                None => return parse(frame, now_ms).map(Some),
            }
            return Ok(None);
        }
        if self.fault.is_none() {
            self.append(frame);
        }
        self.parts_left -= 1;
        if self.parts_left > 0 {
            return Ok(None);
        }
        let whole = std::mem::take(self);
        match whole.fault {
            Some(fault) => refuse(&whole.text, fault).map(Some),
            None => parse(&whole.text, now_ms).map(Some),
        }
    }

    /// Returns the size of the incomplete message.
    pub fn held_bytes(&self) -> usize {
        self.text.len()
    }

    fn append(&mut self, part: &str) {
        // A surrogate pair that is divided between two parts arrives as two replacement characters.
        let is_split =
            self.text.ends_with(char::REPLACEMENT_CHARACTER) && part.starts_with(char::REPLACEMENT_CHARACTER);
        if is_split {
            self.fault = Some(TreeError::SplitCharacter);
        } else if self.text.len() + part.len() > MESSAGE_BYTES_MAX {
            self.fault = Some(TreeError::MessageTooLarge);
        } else {
            self.text.push_str(part);
        }
    }
}

/// Refuses a request that cannot be parsed, by the number at its start. If the connection were closed instead, the
/// SDK would send the same request again for ever.
fn refuse(text: &str, fault: TreeError) -> Result<SocketMessage, TreeError> {
    let number = text.strip_prefix(r#"{"t":"d","d":{"r":"#).and_then(|rest| rest.split_once(','));
    match number.and_then(|(digits, _)| digits.parse().ok()) {
        Some(number) => Ok(SocketMessage::Request { number, request: Box::new(Err(fault)) }),
        None => Err(fault),
    }
}

fn parse(text: &str, now_ms: u64) -> Result<SocketMessage, TreeError> {
    let mut message: Value = match serde_json::from_str(text) {
        Ok(message) => message,
        Err(error) => return refuse(text, error.into()),
    };
    let mut data = take(&mut message, "d");
    match (message["t"].as_str(), data["r"].as_u64()) {
        (Some("c"), _) if data["t"] == "p" => Ok(SocketMessage::Ping),
        (Some("d"), Some(number)) => {
            let body = take(&mut data, "b");
            let request = parse_request(data["a"].as_str().unwrap_or_default(), body, now_ms);
            Ok(SocketMessage::Request { number, request: Box::new(request) })
        }
        _ => Err(TreeError::Malformed("a message must be a ping or a numbered request")),
    }
}

/// Removes a member from an object. Anything else has no members.
fn take(object: &mut Value, name: &str) -> Value {
    object.get_mut(name).map(Value::take).unwrap_or_default()
}

fn parse_request(action: &str, mut body: Value, now_ms: u64) -> Result<TreeRequest, TreeError> {
    let path =
        body["p"].as_str().ok_or(TreeError::Malformed("the path is missing")).and_then(TreePath::parse);
    let tag = body["t"].as_u64();
    Ok(match action {
        "auth" | "gauth" => {
            let token = body["cred"].as_str().ok_or(TreeError::Malformed("the token is missing"))?;
            TreeRequest::Authenticate(Some(token.to_owned()))
        }
        "unauth" => TreeRequest::Authenticate(None),
        "q" => {
            let query_json = body.get("q").map(|query| query.to_string().into_boxed_str());
            if query_json.as_ref().is_some_and(|json| json.len() > QUERY_BYTES_MAX) {
                return Err(TreeError::PathTooLong);
            }
            TreeRequest::Listen {
                name: ListenerName { path: path?, tag },
                query: parse_query(&body["q"])?,
                query_json,
            }
        }
        "n" => TreeRequest::Unlisten(ListenerName { path: path?, tag }),
        "g" => TreeRequest::Get { path: path?, query: parse_query(&body["q"])? },
        "p" => {
            let hash = match take(&mut body, "h") {
                Value::Null => None,
                Value::String(hash) => Some(hash),
                _ => return Err(TreeError::Malformed("the hash must be a string")),
            };
            let data = body.get_mut("d").ok_or(TreeError::Malformed("the data is missing"))?.take();
            let path = path?;
            let value = NewValue::parse(data, &path, now_ms)?;
            TreeRequest::Write { writes: vec![(path, value)], hash }
        }
        "m" => TreeRequest::Write {
            writes: NewValue::parse_update(take(&mut body, "d"), &path?, now_ms)?,
            hash: None,
        },
        // The SDK spells the action that clears an App Check token in this way.
        "s" | "appcheck" | "unappeck" => TreeRequest::Ignored,
        "o" | "om" | "oc" => return Err(TreeError::Unsupported("onDisconnect")),
        _ => return Err(TreeError::UnknownAction(action.chars().take(32).collect())),
    })
}

fn parse_query(json: &Value) -> Result<TreeQuery, TreeError> {
    let order = match json["i"].as_str() {
        Some(".key") => OrderBy::Key,
        Some(".value") => OrderBy::Value(TreePath::default()),
        Some(child) => OrderBy::Value(TreePath::parse(child)?),
        // The SDK's default order is by priority. No value has one, so that is the order of keys.
        None if json.get("sp").is_none() && json.get("ep").is_none() => OrderBy::Key,
        None => {
            return Err(TreeError::Unsupported("priorities; add orderByKey or orderByChild to the query"));
        }
    };
    let bound = |value: &str, key: &str, inclusive: &str, open: BoundKey| {
        let key = json[key].as_str().map_or(open, BoundKey::parse);
        let is_inclusive = json[inclusive].as_bool().unwrap_or(true);
        json.get(value).map(|value| QueryBound::new(&order, value.clone(), key, is_inclusive)).transpose()
    };
    let start = bound("sp", "sn", "sin", BoundKey::BeforeAll)?;
    let end = bound("ep", "en", "ein", BoundKey::AfterAll)?;
    let count = json.get("l").map(QueryLimit::count).transpose()?;
    let limit = if json["vf"] == "r" { count.map(QueryLimit::Last) } else { count.map(QueryLimit::First) };
    Ok(TreeQuery { order, start, end, limit })
}

/// Returns the first message of a connection. The SDK reconnects to `host`.
pub fn handshake(now_ms: u64, host: &str, session: &str) -> Vec<u8> {
    let data = json!({ "ts": now_ms, "v": "5", "h": host, "s": session });
    json!({ "t": "c", "d": { "t": "h", "d": data } }).to_string().into_bytes()
}

/// Returns the reply to a request that succeeded. `data` is JSON.
pub fn success(number: u64, data: &[u8]) -> Vec<u8> {
    [format!(r#"{{"t":"d","d":{{"r":{number},"b":{{"s":"ok","d":"#).as_bytes(), data, b"}}}"].concat()
}

/// Returns the reply to a request that failed.
pub fn failure(number: u64, status: &str, detail: &str) -> Vec<u8> {
    json!({ "t": "d", "d": { "r": number, "b": { "s": status, "d": detail } } }).to_string().into_bytes()
}

/// Returns the message that sends a listener its data.
pub fn data_push(name: &ListenerName, update: &ViewUpdate) -> Vec<u8> {
    let (start, data): (&[u8], _) = match update {
        ViewUpdate::Replace(data) => (br#"{"t":"d","d":{"a":"d","b":{"p":"#, data),
        ViewUpdate::Merge(data) => (br#"{"t":"d","d":{"a":"m","b":{"p":"#, data),
    };
    let mut message = Vec::with_capacity(data.len() + 96);
    message.extend_from_slice(start);
    write_plain(&name.path.to_string(), &mut message);
    if let Some(tag) = name.tag {
        message.extend_from_slice(br#","t":"#);
        write_plain(&tag, &mut message);
    }
    message.extend_from_slice(br#","d":"#);
    message.extend_from_slice(data);
    message.extend_from_slice(b"}}}");
    message
}

/// Returns the message that cancels a listener. The SDK finds the listener by the query that it sent.
pub fn cancel_push(path: &TreePath, query_json: Option<&str>) -> Vec<u8> {
    let query = query_json.map(|json| format!(r#","q":[{json}]"#)).unwrap_or_default();
    format!(r#"{{"t":"d","d":{{"a":"c","b":{{"p":{}{query}}}}}}}"#, Value::from(path.to_string()))
        .into_bytes()
}

/// Returns the message that makes the SDK fetch a new token and reconnect.
pub fn token_expired_push() -> Vec<u8> {
    let body = json!({ "s": "expired_token", "d": "the token has expired" });
    json!({ "t": "d", "d": { "a": "ac", "b": body } }).to_string().into_bytes()
}

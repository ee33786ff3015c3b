//! The parameters, generated keys and event streams of the tree's REST interface.

use serde_json::Value;

use super::error::TreeError;
use super::path::TreePath;
use super::query::{BoundKey, OrderBy, QueryBound, QueryLimit, TreeQuery};
use super::view::ViewUpdate;

/// The entity tag of an absent value, whose hash is empty.
const ABSENT_TAG: &str = "null_etag";

/// The digits of generated keys, in the order of keys.
const KEY_DIGITS: &[u8; 64] = b"-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz";

pub const KEEP_ALIVE_EVENT: &[u8] = b"event: keep-alive\ndata: null\n\n";
pub const TOKEN_EXPIRED_EVENT: &[u8] = b"event: auth_revoked\ndata: \"the token has expired\"\n\n";

/// The query string of a request. It has no `Debug`, because it contains a token.
#[derive(Default)]
pub struct RestOptions {
    pub app: Option<String>,
    pub token: Option<String>,
    pub query: TreeQuery,
    /// Whether all children are replaced by `true`.
    pub is_shallow: bool,
    /// Whether the response has no body.
    pub is_silent: bool,
}

impl RestOptions {
    /// Checks the decoded parameters of a request.
    pub fn parse(parameters: &[(String, String)]) -> Result<RestOptions, TreeError> {
        let mut options = RestOptions::default();
        let order = parameters.iter().find(|(name, _)| name == "orderBy");
        if let Some((_, order)) = order {
            options.query.order = parse_order(order)?;
        }
        for (name, text) in parameters {
            match (name.as_str(), text.as_str()) {
                ("ns", _) => options.app = Some(text.clone()),
                ("auth", _) => options.token = Some(text.clone()),
                ("shallow", "true" | "false") => options.is_shallow = text == "true",
                ("print", "silent" | "pretty") => options.is_silent = text == "silent",
                ("orderBy", _) => {}
                _ => narrow(&mut options.query, name, text)?,
            }
        }
        if !options.query.keeps_everything() && (order.is_none() || options.is_shallow) {
            return Err(TreeError::Query("bounds and limits require orderBy, and cannot be shallow"));
        }
        Ok(options)
    }
}

fn parse_order(text: &str) -> Result<OrderBy, TreeError> {
    let name: String = serde_json::from_str(text)
        .map_err(|_| TreeError::Query("orderBy must be a name in double quotes, such as \"$key\""))?;
    match name.as_str() {
        "$key" => Ok(OrderBy::Key),
        "$value" => Ok(OrderBy::Value(TreePath::default())),
        "$priority" => Err(TreeError::Unsupported("priorities")),
        child => TreePath::parse(child).map(OrderBy::Value),
    }
}

/// Adds a bound or a limit to a query.
fn narrow(query: &mut TreeQuery, name: &str, text: &str) -> Result<(), TreeError> {
    let json = || {
        serde_json::from_str::<Value>(text)
            .map_err(|_| TreeError::Query("bounds and limits must be JSON, so a string needs double quotes"))
    };
    let bound = |key, is_inclusive| QueryBound::new(&query.order, json()?, key, is_inclusive);
    let was_set = match name {
        "startAt" => query.start.replace(bound(BoundKey::BeforeAll, true)?).is_some(),
        "startAfter" => query.start.replace(bound(BoundKey::AfterAll, false)?).is_some(),
        "endAt" => query.end.replace(bound(BoundKey::AfterAll, true)?).is_some(),
        "endBefore" => query.end.replace(bound(BoundKey::BeforeAll, false)?).is_some(),
        "equalTo" => {
            query.start.replace(bound(BoundKey::BeforeAll, true)?).is_some()
                || query.end.replace(bound(BoundKey::AfterAll, true)?).is_some()
        }
        "limitToFirst" => query.limit.replace(QueryLimit::First(QueryLimit::count(&json()?)?)).is_some(),
        "limitToLast" => query.limit.replace(QueryLimit::Last(QueryLimit::count(&json()?)?)).is_some(),
        _ => return Err(TreeError::UnknownParameter(name.chars().take(32).collect())),
    };
    if was_set { Err(TreeError::Query("a query may have one start, one end and one limit")) } else { Ok(()) }
}

/// Returns the `ETag` of a value with this hash.
pub fn tag_of_hash(hash: &str) -> &str {
    if hash.is_empty() { ABSENT_TAG } else { hash }
}

/// Returns the hash that an `if-match` header requires.
pub fn hash_of_tag(tag: &str) -> &str {
    match tag.trim_matches('"') {
        ABSENT_TAG => "",
        hash => hash,
    }
}

/// Returns a key of 20 characters for a new child: 8 for the time and 12 that are random. Later keys sort later.
pub fn generated_key(now_ms: u64, random: u128) -> String {
    let bits = (u128::from(now_ms) << 72) | (random & ((1 << 72) - 1));
    (0..20).rev().map(|digit: u32| char::from(KEY_DIGITS[(bits >> (6 * digit)) as usize % 64])).collect()
}

/// Returns the event that sends a stream its data. JSON has no line breaks, so one line holds it.
pub fn data_event(update: &ViewUpdate) -> Vec<u8> {
    let (name, data) = match update {
        ViewUpdate::Replace(data) => ("put", data),
        ViewUpdate::Merge(data) => ("patch", data),
    };
    [format!("event: {name}\ndata: {{\"path\":\"/\",\"data\":").as_bytes(), data.as_slice(), b"}\n\n"]
        .concat()
}

/// Returns the event that ends a stream which the client may no longer read.
pub fn cancel_event(reason: &str) -> Vec<u8> {
    format!("event: cancel\ndata: {}\n\n", Value::from(reason)).into_bytes()
}

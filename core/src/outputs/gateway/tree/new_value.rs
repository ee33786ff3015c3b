//! The values that clients write. They may contain increments, which depend on the value that they replace.

use serde_json::Value;

use super::DEPTH_MAX;
use super::error::TreeError;
use super::path::{TreeKey, TreePath};
use super::value::TreeValue;

/// The only member of an object that stands for a value which the server computes.
const SERVER_VALUE: &str = ".sv";

/// A checked value of a write.
#[derive(Debug, Clone, PartialEq)]
pub enum NewValue {
    /// Anything but an object.
    Plain(TreeValue),
    Increment(f64),
    Object(Vec<(TreeKey, NewValue)>),
}

/// The values that one request writes, with their paths from the root.
pub type PathWrites = Vec<(TreePath, NewValue)>;

impl NewValue {
    /// Checks a value that is to be written at `path`. `now_ms` replaces the server value `timestamp`.
    pub fn parse(json: Value, path: &TreePath, now_ms: u64) -> Result<NewValue, TreeError> {
        NewValue::parse_at_depth(json, path.keys().len(), now_ms)
    }

    /// Checks an update, which is an object whose member names are paths relative to `base`.
    pub fn parse_update(json: Value, base: &TreePath, now_ms: u64) -> Result<PathWrites, TreeError> {
        let Value::Object(members) = json else {
            return Err(TreeError::Malformed("an update must be an object"));
        };
        let mut writes = PathWrites::new();
        for (relative, json) in members {
            let path = base.join(&relative)?;
            let value = NewValue::parse(json, &path, now_ms)?;
            writes.push((path, value));
        }
        writes.sort_by(|left, right| left.0.cmp(&right.0));
        if writes.windows(2).any(|pair| pair[1].0.keys().starts_with(pair[0].0.keys())) {
            return Err(TreeError::OverlappingPaths);
        }
        Ok(writes)
    }

    fn parse_at_depth(json: Value, depth: usize, now_ms: u64) -> Result<NewValue, TreeError> {
        if depth > DEPTH_MAX {
            return Err(TreeError::TooDeep);
        }
        let mut children = Vec::new();
        match json {
            Value::Object(members) if members.len() == 1 && members.contains_key(SERVER_VALUE) => {
                return NewValue::server_value(&members[SERVER_VALUE], now_ms);
            }
            Value::Object(members) => {
                for (name, json) in members {
                    children
                        .push((TreeKey::parse(&name)?, NewValue::parse_at_depth(json, depth + 1, now_ms)?));
                }
            }
            Value::Array(elements) => {
                for (index, json) in elements.into_iter().enumerate() {
                    children
                        .push((TreeKey::of_index(index), NewValue::parse_at_depth(json, depth + 1, now_ms)?));
                }
            }
            Value::Number(number) => {
                return Ok(NewValue::Plain(number.as_f64().map_or(TreeValue::Absent, TreeValue::number)));
            }
            plain => return Ok(NewValue::Plain(TreeValue::from_document(plain))),
        }
        Ok(NewValue::Object(children))
    }

    fn server_value(description: &Value, now_ms: u64) -> Result<NewValue, TreeError> {
        if description.as_str() == Some("timestamp") {
            return Ok(NewValue::Plain(TreeValue::integer(now_ms.into())));
        }
        let step = description.get("increment").and_then(Value::as_f64);
        step.map(NewValue::Increment)
            .ok_or(TreeError::Unsupported("server values other than timestamp and increment"))
    }

    /// Returns the value that results from writing this one over `current`.
    ///
    /// Firebase lets an increment replace a string. That would destroy a DECIMAL, so it is refused.
    pub fn resolve(&self, current: &TreeValue) -> Result<TreeValue, TreeError> {
        match (self, current) {
            (NewValue::Plain(value), _) => Ok(value.clone()),
            (NewValue::Increment(step), TreeValue::Absent) => Ok(TreeValue::number(*step)),
            (NewValue::Increment(step), TreeValue::Number(number)) if (number + step).is_finite() => {
                Ok(TreeValue::number(number + step))
            }
            (NewValue::Increment(_), _) => Err(TreeError::NotIncrementable),
            (NewValue::Object(children), _) => {
                let mut resolved = Vec::with_capacity(children.len());
                for (key, child) in children {
                    resolved.push((key.clone(), child.resolve(current.child(key))?));
                }
                Ok(TreeValue::object(resolved))
            }
        }
    }
}

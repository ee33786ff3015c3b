//! The values of the tree. They are JSON without null, arrays or empty objects: null and empty objects are absent,
//! and an array is an object whose keys are indexes.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use sha1::{Digest, Sha1};

use super::error::TreeError;
use super::path::{TreeKey, compare_utf16};

/// Every integer up to this magnitude is exactly one JavaScript number.
pub const EXACT_INTEGER_MAX: u64 = (1 << 53) - 1;

static ABSENT: TreeValue = TreeValue::Absent;

/// The value at a path. `==` compares whole values, and [`TreeValue::compare`] gives the order of queries.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum TreeValue {
    #[default]
    Absent,
    Bool(bool),
    /// Finite, and never negative zero.
    Number(f64),
    Text(String),
    /// Not empty, and no child is absent.
    Object(BTreeMap<TreeKey, TreeValue>),
}

impl TreeValue {
    /// Returns a number. JavaScript sends negative zero as zero, so the two must have one hash.
    pub fn number(number: f64) -> TreeValue {
        if number.is_finite() { TreeValue::Number(number + 0.0) } else { TreeValue::Absent }
    }

    /// Returns an integer as a number, or as a string if a double cannot hold it exactly.
    pub fn integer(integer: i128) -> TreeValue {
        if integer.unsigned_abs() <= u128::from(EXACT_INTEGER_MAX) {
            TreeValue::Number(integer as f64)
        } else {
            TreeValue::Text(integer.to_string())
        }
    }

    /// Returns an object of those children that are present.
    pub fn object(children: impl IntoIterator<Item = (TreeKey, TreeValue)>) -> TreeValue {
        let present: BTreeMap<_, _> = children.into_iter().filter(|(_, child)| !child.is_absent()).collect();
        if present.is_empty() { TreeValue::Absent } else { TreeValue::Object(present) }
    }

    /// Converts a document that is stored in a JSON column.
    pub fn from_document(document: Value) -> TreeValue {
        match document {
            Value::Null => TreeValue::Absent,
            Value::Bool(flag) => TreeValue::Bool(flag),
            Value::Number(number) => match number.as_i128() {
                Some(integer) => TreeValue::integer(integer),
                None => number.as_f64().map_or(TreeValue::Absent, TreeValue::number),
            },
            Value::String(text) => TreeValue::Text(text),
            Value::Array(elements) => {
                let children = elements.into_iter().map(TreeValue::from_document).enumerate();
                TreeValue::object(children.map(|(index, child)| (TreeKey::of_index(index), child)))
            }
            Value::Object(members) => {
                let child = |(name, member): (String, Value)| {
                    (TreeKey::of_name(&name), TreeValue::from_document(member))
                };
                TreeValue::object(members.into_iter().map(child))
            }
        }
    }

    /// Converts the value into a document for a JSON column.
    pub fn to_document(&self) -> Result<Value, TreeError> {
        Ok(match self {
            TreeValue::Absent => Value::Null,
            TreeValue::Bool(flag) => Value::Bool(*flag),
            TreeValue::Number(number) => exact_integer(*number).map_or(Value::from(*number), Value::from),
            TreeValue::Text(text) => Value::String(text.clone()),
            TreeValue::Object(children) => match array_length(children) {
                Some(length) => {
                    let element = |index| self.child(&TreeKey::of_index(index)).to_document();
                    Value::Array((0..length).map(element).collect::<Result<_, _>>()?)
                }
                None => {
                    let mut members = serde_json::Map::new();
                    for (key, child) in children {
                        members.insert(key.name()?, child.to_document()?);
                    }
                    Value::Object(members)
                }
            },
        })
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, TreeValue::Absent)
    }

    pub fn child(&self, key: &TreeKey) -> &TreeValue {
        match self {
            TreeValue::Object(children) => children.get(key).unwrap_or(&ABSENT),
            _ => &ABSENT,
        }
    }

    /// Returns the value at a relative path.
    pub fn at(&self, keys: &[TreeKey]) -> &TreeValue {
        keys.iter().fold(self, |value, key| value.child(key))
    }

    /// Compares as a query does: absent, false, true, numbers, strings, and then objects, which are all equal.
    pub fn compare(&self, other: &TreeValue) -> Ordering {
        let rank = |value: &TreeValue| match value {
            TreeValue::Absent => 0,
            TreeValue::Bool(false) => 1,
            TreeValue::Bool(true) => 2,
            TreeValue::Number(_) => 3,
            TreeValue::Text(_) => 4,
            TreeValue::Object(_) => 5,
        };
        match (self, other) {
            (TreeValue::Number(left), TreeValue::Number(right)) => left.total_cmp(right),
            (TreeValue::Text(left), TreeValue::Text(right)) => compare_utf16(left, right),
            _ => rank(self).cmp(&rank(other)),
        }
    }

    /// Returns the hash that Firebase's SDK sends with a transaction. It is empty for an absent value.
    pub fn hash(&self) -> String {
        let mut hasher = Sha1::new();
        match self {
            TreeValue::Absent => return String::new(),
            TreeValue::Bool(flag) => hasher.update(format!("boolean:{flag}")),
            TreeValue::Number(number) => hasher.update(format!("number:{:016x}", number.to_bits())),
            TreeValue::Text(text) => hasher.update(format!("string:{text}")),
            TreeValue::Object(children) => {
                for (key, child) in children {
                    hasher.update(format!(":{}:{}", key.as_str(), child.hash()));
                }
            }
        }
        BASE64_STANDARD.encode(hasher.finalize())
    }

    /// Appends the value as JSON. An object whose keys are mostly the indexes from zero is written as an array.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        match self {
            TreeValue::Absent => out.extend_from_slice(b"null"),
            TreeValue::Bool(flag) => write_plain(flag, out),
            TreeValue::Number(number) => match exact_integer(*number) {
                Some(integer) => write_plain(&integer, out),
                None => write_plain(number, out),
            },
            TreeValue::Text(text) => write_plain(text.as_str(), out),
            TreeValue::Object(children) => match array_length(children) {
                Some(length) => {
                    for index in 0..length {
                        out.push(if index == 0 { b'[' } else { b',' });
                        self.child(&TreeKey::of_index(index)).write_json(out);
                    }
                    out.push(b']');
                }
                None => self.write_children(out),
            },
        }
    }

    /// Appends the children as a JSON object, whatever their keys are.
    pub fn write_children(&self, out: &mut Vec<u8>) {
        let mut object = ObjectWriter::new(out);
        if let TreeValue::Object(children) = self {
            children.iter().for_each(|(key, child)| child.write_json(object.member(key.as_str())));
        }
        object.finish();
    }

    /// Returns the value with each of its children replaced by `true`.
    pub fn shallow(self) -> TreeValue {
        match self {
            TreeValue::Object(children) => {
                TreeValue::object(children.into_keys().map(|key| (key, TreeValue::Bool(true))))
            }
            plain => plain,
        }
    }

    pub fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::new();
        self.write_json(&mut json);
        json
    }
}

/// Returns the number as an integer, if it is one that a double holds exactly.
pub fn exact_integer(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() <= EXACT_INTEGER_MAX as f64).then_some(number as i64)
}

/// Returns the length of the array that Firebase's clients make of these children, if they make one.
fn array_length(children: &BTreeMap<TreeKey, TreeValue>) -> Option<usize> {
    let last = children.keys().try_fold(0, |last: usize, key| Some(last.max(key.index()?)))?;
    (last < 2 * children.len()).then(|| last + 1)
}

/// Appends a string, a number or a boolean as JSON.
pub fn write_plain(value: &(impl serde::Serialize + ?Sized), out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("plain values are always JSON");
}

/// Appends a JSON object member by member. An object without members is written as null.
pub struct ObjectWriter<'a> {
    out: &'a mut Vec<u8>,
    has_members: bool,
}

impl<'a> ObjectWriter<'a> {
    pub fn new(out: &'a mut Vec<u8>) -> ObjectWriter<'a> {
        ObjectWriter { out, has_members: false }
    }

    /// Starts a member. The caller appends its value to the returned buffer.
    pub fn member(&mut self, name: &str) -> &mut Vec<u8> {
        self.out.push(if self.has_members { b',' } else { b'{' });
        self.has_members = true;
        write_plain(name, self.out);
        self.out.push(b':');
        self.out
    }

    /// Ends the object, and returns whether it has members.
    pub fn finish(self) -> bool {
        let end: &[u8] = if self.has_members { b"}" } else { b"null" };
        self.out.extend_from_slice(end);
        self.has_members
    }
}

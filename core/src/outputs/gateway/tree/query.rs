//! Queries, which order the children of a path and keep those within bounds and a limit.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde_json::Value;

use super::KEY_BYTES_MAX;
use super::error::TreeError;
use super::path::{TreeKey, TreePath, compare_keys};
use super::value::TreeValue;

/// What children are sorted by. Those with equal values are sorted by key.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum OrderBy {
    #[default]
    Key,
    /// The value at this path below each child. The empty path is the child's own value.
    Value(TreePath),
}

/// Where a bound lies among the children that have its value.
#[derive(Debug, Clone, PartialEq)]
pub enum BoundKey {
    BeforeAll,
    At(Box<str>),
    AfterAll,
}

/// One end of a query's range.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryBound {
    /// Absent if the query is ordered by key.
    value: TreeValue,
    key: BoundKey,
    is_inclusive: bool,
}

impl QueryBound {
    /// Returns a bound at a value. If the query is ordered by key, the value is the key and `key` is ignored.
    pub fn new(
        order: &OrderBy,
        json: Value,
        key: BoundKey,
        is_inclusive: bool,
    ) -> Result<QueryBound, TreeError> {
        let (value, key) = match (order, json) {
            (OrderBy::Key, Value::String(name)) => (TreeValue::Absent, BoundKey::parse(&name)),
            (OrderBy::Key, _) => return Err(TreeError::Query("a bound on keys must be a string")),
            (_, Value::Array(_) | Value::Object(_)) => {
                return Err(TreeError::Query("a bound must be null, a boolean, a number or a string"));
            }
            (_, plain) => (TreeValue::from_document(plain), key),
        };
        let is_long = |text: &str| text.len() > KEY_BYTES_MAX;
        if matches!(&value, TreeValue::Text(text) if is_long(text))
            || matches!(&key, BoundKey::At(name) if is_long(name))
        {
            return Err(TreeError::PathTooLong);
        }
        Ok(QueryBound { value, key, is_inclusive })
    }

    /// Returns whether a child is on the `inside` of this bound.
    fn admits(&self, value: &TreeValue, key: &TreeKey, inside: Ordering) -> bool {
        let order = value.compare(&self.value).then_with(|| match &self.key {
            BoundKey::BeforeAll => Ordering::Greater,
            BoundKey::At(name) => compare_keys(key.as_str(), name),
            BoundKey::AfterAll => Ordering::Less,
        });
        order == inside || (order == Ordering::Equal && self.is_inclusive)
    }
}

impl BoundKey {
    /// Parses a key as Firebase's SDK sends it.
    pub fn parse(name: &str) -> BoundKey {
        match name {
            "[MIN_NAME]" => BoundKey::BeforeAll,
            "[MAX_NAME]" => BoundKey::AfterAll,
            _ => BoundKey::At(name.into()),
        }
    }
}

/// How many children a query keeps, and from which end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryLimit {
    First(usize),
    Last(usize),
}

impl QueryLimit {
    /// Checks the number of a limit.
    pub fn count(json: &Value) -> Result<usize, TreeError> {
        let count = json.as_u64().and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
        count.ok_or(TreeError::Query("a limit must be a positive integer"))
    }
}

/// The place of a child in the order of a query.
#[derive(Debug, Clone)]
pub struct Rank {
    value: TreeValue,
    pub key: TreeKey,
}

impl Rank {
    /// Returns the memory that the rank holds outside itself.
    pub fn heap_bytes(&self) -> usize {
        self.key.as_str().len() + if let TreeValue::Text(text) = &self.value { text.len() } else { 0 }
    }
}

impl Ord for Rank {
    fn cmp(&self, other: &Rank) -> Ordering {
        self.value.compare(&other.value).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Rank) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Rank {
    fn eq(&self, other: &Rank) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Rank {}

/// A query. The default keeps everything.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TreeQuery {
    pub order: OrderBy,
    pub start: Option<QueryBound>,
    pub end: Option<QueryBound>,
    pub limit: Option<QueryLimit>,
}

impl TreeQuery {
    pub fn keeps_everything(&self) -> bool {
        self.start.is_none() && self.end.is_none() && self.limit.is_none()
    }

    /// Returns the rank of a child, or `None` if it is absent or out of bounds.
    pub fn rank(&self, key: &TreeKey, child: &TreeValue) -> Option<Rank> {
        self.rank_by(key, |keys| child.at(keys).clone()).filter(|_| !child.is_absent())
    }

    /// Returns the rank of a child that is present, or `None` if it is out of bounds. `value_at` looks up a path
    /// below the child.
    pub fn rank_by(&self, key: &TreeKey, value_at: impl FnOnce(&[TreeKey]) -> TreeValue) -> Option<Rank> {
        let value = match &self.order {
            OrderBy::Key => TreeValue::Absent,
            OrderBy::Value(path) => match value_at(path.keys()) {
                // All objects sort alike, so their contents are not kept.
                TreeValue::Object(_) => TreeValue::Object(BTreeMap::new()),
                plain => plain,
            },
        };
        let admits = |bound: &Option<QueryBound>, inside| {
            bound.as_ref().is_none_or(|bound| bound.admits(&value, key, inside))
        };
        let is_inside = admits(&self.start, Ordering::Greater) && admits(&self.end, Ordering::Less);
        is_inside.then(|| Rank { value, key: key.clone() })
    }

    /// Returns those of the sorted children that are within the limit.
    pub fn limited<T>(&self, sorted: impl DoubleEndedIterator<Item = T>) -> Vec<T> {
        match self.limit {
            None => sorted.collect(),
            Some(QueryLimit::First(count)) => sorted.take(count).collect(),
            Some(QueryLimit::Last(count)) => sorted.rev().take(count).collect(),
        }
    }

    /// Returns what the query keeps of a value.
    pub fn apply(&self, value: &TreeValue) -> TreeValue {
        match value {
            _ if self.keeps_everything() => value.clone(),
            TreeValue::Object(children) => {
                let ranked = children.iter().filter_map(|(key, child)| Some((self.rank(key, child)?, child)));
                let kept = self.limited(BTreeMap::from_iter(ranked).into_iter());
                TreeValue::object(kept.into_iter().map(|(rank, child)| (rank.key, child.clone())))
            }
            _ => TreeValue::Absent,
        }
    }

    /// Returns the only key that the query admits, if it is ordered by key and has one.
    pub fn only_key(&self) -> Option<&str> {
        match (&self.order, &self.start.as_ref()?.key, &self.end.as_ref()?.key) {
            (OrderBy::Key, BoundKey::At(start), BoundKey::At(end)) if start == end => Some(start),
            _ => None,
        }
    }

    /// Returns the direct child by which the query is ordered, and the only value that it admits for it.
    pub fn only_value(&self) -> Option<(&TreeKey, &TreeValue)> {
        let OrderBy::Value(path) = &self.order else { return None };
        match (path.keys(), &self.start.as_ref()?.value, &self.end.as_ref()?.value) {
            ([child], start, end) if start == end => Some((child, start)),
            _ => None,
        }
    }
}

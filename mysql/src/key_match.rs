//! Builds SQL conditions that find rows by key values, including prefix keys and other cases in which `=` is
//! not the right comparison.

use weft_core::capture::key::exact::is_compared_exactly;
use weft_core::common::catalog::Column;

/// The maximum number of values in one statement, if each needs its own index range.
const PROBES_MAX: usize = 100;

/// How a column is compared with a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyMatch {
    /// They are equal in the column's collation.
    Whole,
    /// They also have the same bytes, apart from trailing spaces. This is how key hashes identify a row in a
    /// collation for which Weft computes no collation keys.
    Bytes,
    /// Their first `length` characters are equal.
    ///
    /// No condition makes a server look up a prefix as its unique index does. Unless the statement `scans` the table, it
    /// finds only values that `LIKE` matches, character by character. It then misses `ss` for `ß`, for example.
    Prefix { length: u32, scans: bool },
}

impl KeyMatch {
    /// For a column of the primary key, to find one particular row.
    pub fn of_row_key(column: &Column) -> KeyMatch {
        if is_compared_exactly(column) { KeyMatch::Whole } else { KeyMatch::Bytes }
    }

    /// For a part of a unique key, to find the row that holds a value.
    pub fn of_part(prefix: Option<u32>) -> KeyMatch {
        prefix.map_or(KeyMatch::Whole, |length| KeyMatch::Prefix { length, scans: false })
    }

    pub fn prefix(self) -> Option<u32> {
        if let KeyMatch::Prefix { length, .. } = self { Some(length) } else { None }
    }
}

/// Returns how many values of this key one statement may look up. `usual` is the limit for ordinary keys.
pub fn values_max(mut key: impl Iterator<Item = KeyMatch>, usual: usize) -> usize {
    if key.any(|one| matches!(one, KeyMatch::Prefix { scans: false, .. })) { PROBES_MAX } else { usual }
}

/// A column and a value in its collation, both as SQL.
#[derive(Debug, Clone)]
pub struct KeyComparison {
    pub matching: KeyMatch,
    pub column: String,
    pub value: String,
}

impl KeyComparison {
    fn exact(&self) -> String {
        let KeyComparison { matching, column, value } = self;
        let bytes = |text: &str| format!("TRIM(TRAILING X'20' FROM CAST({text} AS BINARY))");
        match matching {
            KeyMatch::Whole => format!("{column}={value}"),
            KeyMatch::Bytes => format!("{column}={value} AND {}={}", bytes(column), bytes(value)),
            KeyMatch::Prefix { length, .. } => format!("LEFT({column},{length})=LEFT({value},{length})"),
        }
    }

    /// A condition that the server turns into ranges of the index, if the value is a constant.
    fn probe(&self) -> String {
        let KeyComparison { matching, column, value } = self;
        let Some(length) = matching.prefix() else { return self.exact() };
        let prefix = format!("LEFT({value},{length})");
        let escaped = format!("REPLACE(REPLACE(REPLACE({prefix},'!','!!'),'%','!%'),'_','!_')");
        let rest = format!("IF(CHAR_LENGTH({value})<{length},'','%')");
        format!("({column}={prefix} OR {column} LIKE CONCAT({escaped},{rest}) ESCAPE '!')")
    }
}

/// The condition that all columns match.
pub fn all_match(comparisons: &[KeyComparison]) -> String {
    Vec::from_iter(comparisons.iter().map(KeyComparison::exact)).join(" AND ")
}

/// The condition that a row's key sorts after a given key. Each item has two conditions for one column: that it is greater
/// than the given value, and that it is equal. Returns None if there are no columns.
///
/// The result is `a > x OR (a = x AND (b > y OR …))`, because servers use no index range for `(a, b) > (x, y)`. Put it in
/// parentheses before combining it with another condition.
pub fn after_key(columns: impl IntoIterator<Item = [String; 2]>) -> Option<String> {
    Vec::from_iter(columns).into_iter().rfold(None, |rest, [greater, equal]| match rest {
        None => Some(greater),
        Some(rest) => Some(format!("{greater} OR ({equal} AND ({rest}))")),
    })
}

/// For a key with a prefix, a condition that picks the rows which are worth comparing with any of these constant values.
/// None: the key has no prefix, so that [`all_match`] uses its index.
pub fn candidates(values: impl Iterator<Item = Vec<KeyComparison>>) -> Option<String> {
    let mut values = values.peekable();
    let (at, first) = values.peek()?.iter().enumerate().find(|(_, one)| one.matching.prefix().is_some())?;
    let (matching, column) = (first.matching, first.column.clone());
    Some(match matching {
        KeyMatch::Prefix { length, scans: true } => {
            let prefixes = Vec::from_iter(values.map(|key| format!("LEFT({},{length})", key[at].value)));
            format!("LEFT({column},{length}) IN ({})", prefixes.join(","))
        }
        _ => {
            let probes = values.map(|key| Vec::from_iter(key.iter().map(KeyComparison::probe)).join(" AND "));
            format!("({})", Vec::from_iter(probes).join(" OR "))
        }
    })
}

/// What follows `SELECT STRAIGHT_JOIN … FROM` to join the list `k` with a table as `t`, on the condition `on`.
pub fn joined(table: &str, on: &str, candidates: Option<String>) -> String {
    match candidates {
        None => format!("k JOIN {table} t ON {on}"),
        Some(candidates) => format!("{table} t JOIN k ON {on} WHERE {candidates}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_column_decides_only_where_the_earlier_ones_are_equal() {
        let after = |names: &[&str]| {
            after_key(names.iter().map(|name| [">", "="].map(|sign| format!("{name}{sign}1"))))
        };
        assert_eq!(after(&[]), None);
        assert_eq!(after(&["a"]).as_deref(), Some("a>1"));
        assert_eq!(after(&["a", "b", "c"]).as_deref(), Some("a>1 OR (a=1 AND (b>1 OR (b=1 AND (c>1))))"));
    }

    #[test]
    fn only_a_prefix_needs_candidates_and_a_scan_lists_them() {
        let of = |matching: KeyMatch| {
            let key = move |value: &str| {
                let one = |matching, column: &str| KeyComparison {
                    matching,
                    column: column.to_owned(),
                    value: value.to_owned(),
                };
                vec![one(KeyMatch::Whole, "a"), one(matching, "b")]
            };
            candidates(["1", "2"].into_iter().map(key))
        };
        assert_eq!((of(KeyMatch::Whole), of(KeyMatch::Bytes)), (None, None));
        let scan = of(KeyMatch::Prefix { length: 3, scans: true });
        assert_eq!(scan.as_deref(), Some("LEFT(b,3) IN (LEFT(1,3),LEFT(2,3))"));
        let probes = of(KeyMatch::of_part(Some(3))).expect("it has a prefix");
        assert!(
            probes.starts_with("(a=1 AND (b=LEFT(1,3) OR b LIKE ") && probes.contains(" OR a=2 AND ("),
            "{probes}"
        );
    }
}

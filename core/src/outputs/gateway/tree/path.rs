//! The keys and paths of the tree.

use std::cmp::Ordering;
use std::fmt::{self, Write};

use compact_str::CompactString;

use super::error::TreeError;
use super::{DEPTH_MAX, KEY_BYTES_MAX, PATH_BYTES_MAX};

/// Stands for the empty name, because a key cannot be empty.
const EMPTY_NAME: &str = "%";

/// The name of a child, as clients see it. Keys that are 32-bit integers sort first, by their value. The others
/// follow in the order of their UTF-16 code units.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TreeKey(CompactString);

impl TreeKey {
    /// Checks a key that a client sent.
    pub fn parse(text: &str) -> Result<TreeKey, TreeError> {
        match text {
            ".priority" | ".value" => Err(TreeError::Unsupported("priorities")),
            _ if text.len() > KEY_BYTES_MAX => Err(TreeError::PathTooLong),
            _ if text.is_empty() || text.chars().any(is_forbidden) => Err(TreeError::InvalidKey),
            _ => Ok(TreeKey(text.into())),
        }
    }

    /// Returns the key of a column or of a member of a JSON document.
    pub fn of_name(name: &str) -> TreeKey {
        let mut key = CompactString::default();
        escape(name, false, &mut key);
        TreeKey(key)
    }

    /// Returns the key of an array's element.
    pub fn of_index(index: usize) -> TreeKey {
        TreeKey(itoa::Buffer::new().format(index).into())
    }

    /// Returns the key of a row, from the texts of its primary key.
    pub fn of_row<'a>(parts: impl IntoIterator<Item = &'a str>) -> TreeKey {
        let mut key = CompactString::default();
        for part in parts {
            if !key.is_empty() {
                key.push(',');
            }
            escape(part, true, &mut key);
        }
        TreeKey(key)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Reverses [`TreeKey::of_name`].
    pub fn name(&self) -> Result<String, TreeError> {
        let name = unescape(&self.0).filter(|name| TreeKey::of_name(name) == *self);
        name.ok_or_else(|| TreeError::BadEscape(self.0.to_string()))
    }

    /// Reverses [`TreeKey::of_index`].
    pub fn index(&self) -> Option<usize> {
        self.0.parse().ok().filter(|index| TreeKey::of_index(*index) == *self)
    }

    /// Reverses [`TreeKey::of_row`]. Returns `None` if no primary key has this spelling.
    pub fn row_parts(&self) -> Option<Vec<String>> {
        let parts: Vec<String> = self.0.split(',').map(unescape).collect::<Option<_>>()?;
        (TreeKey::of_row(parts.iter().map(String::as_str)) == *self).then_some(parts)
    }
}

impl Ord for TreeKey {
    fn cmp(&self, other: &TreeKey) -> Ordering {
        compare_keys(&self.0, &other.0)
    }
}

impl PartialOrd for TreeKey {
    fn partial_cmp(&self, other: &TreeKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares two texts in the order of keys.
pub fn compare_keys(left: &str, right: &str) -> Ordering {
    let integer = |text: &str| if text.starts_with('+') { None } else { text.parse::<i32>().ok() };
    match (integer(left), integer(right)) {
        (Some(a), Some(b)) => (a, left.len(), left).cmp(&(b, right.len(), right)),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => compare_utf16(left, right),
    }
}

/// Compares two texts as JavaScript does.
pub fn compare_utf16(left: &str, right: &str) -> Ordering {
    left.encode_utf16().cmp(right.encode_utf16())
}

fn is_forbidden(character: char) -> bool {
    character.is_ascii_control() || matches!(character, '.' | '$' | '#' | '[' | ']' | '/')
}

fn escape(name: &str, escapes_commas: bool, key: &mut CompactString) {
    if name.is_empty() {
        key.push_str(EMPTY_NAME);
    }
    for character in name.chars() {
        if is_forbidden(character) || character == '%' || (escapes_commas && character == ',') {
            write!(key, "%{:02X}", u32::from(character)).expect("a string accepts any text");
        } else {
            key.push(character);
        }
    }
}

fn unescape(key: &str) -> Option<String> {
    if key == EMPTY_NAME {
        return Some(String::new());
    }
    let mut pieces = key.split('%');
    let mut name = pieces.next()?.to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        name.push(char::from(u8::from_str_radix(digits, 16).ok()?));
        name.push_str(rest);
    }
    Some(name)
}

/// The keys from the root to a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TreePath(Box<[TreeKey]>);

impl TreePath {
    /// Parses keys that are separated by slashes. Further slashes are ignored.
    pub fn parse(text: &str) -> Result<TreePath, TreeError> {
        TreePath::default().join(text)
    }

    /// Returns this path followed by a relative one.
    pub fn join(&self, relative: &str) -> Result<TreePath, TreeError> {
        if self.0.iter().map(|key| key.0.len() + 1).sum::<usize>() + relative.len() > PATH_BYTES_MAX {
            return Err(TreeError::PathTooLong);
        }
        let mut keys = self.0.to_vec();
        for key in relative.split('/').filter(|key| !key.is_empty()) {
            if keys.len() == DEPTH_MAX {
                return Err(TreeError::TooDeep);
            }
            keys.push(TreeKey::parse(key)?);
        }
        Ok(TreePath(keys.into()))
    }

    pub fn keys(&self) -> &[TreeKey] {
        &self.0
    }

    /// Returns the name of the table that the path starts with.
    pub fn table(&self) -> Result<String, TreeError> {
        self.0.first().ok_or(TreeError::Unsupported("access to the root; name a table"))?.name()
    }
}

impl fmt::Display for TreePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("/");
        }
        self.0.iter().try_for_each(|key| write!(f, "/{}", key.0))
    }
}

//! What must be known about the members' servers to understand their DDL.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::capture::binlog::sql::TokenCursor;
use crate::common::flavour::Flavour;
use crate::common::tables::{NameCase, TableName};

/// The properties that all members share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTraits {
    pub flavour: Flavour,
    /// Whether `lower_case_table_names` is set.
    pub ignores_case: bool,
    pub collation_ids: BTreeMap<String, u16>,
    /// By character set.
    pub default_collations: BTreeMap<String, String>,
}

/// The tables of one member at one point of its binlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberTables {
    pub server: ServerTraits,
    /// `collation_server`.
    pub collation: String,
    /// The default collation of each schema.
    pub schemas: BTreeMap<String, String>,
    /// The output of `SHOW CREATE TABLE`, without the `AUTO_INCREMENT` counter.
    pub tables: BTreeMap<TableName, String>,
}

/// The character set of a collation.
pub(super) fn charset_of(collation: &str) -> &str {
    collation.split('_').next().unwrap_or(collation)
}

/// The SQL for a result of [`ServerTraits::collation`].
pub(super) fn collation_sql(collation: &str) -> String {
    match charset_of(collation) {
        charset if charset == collation => format!("CHARACTER SET {charset}"),
        charset => format!("CHARACTER SET {charset} COLLATE {collation}"),
    }
}

impl ServerTraits {
    /// A server of which only the flavour is known.
    pub fn of(flavour: Flavour) -> ServerTraits {
        let (collation_ids, default_collations) = Default::default();
        ServerTraits { flavour, ignores_case: false, collation_ids, default_collations }
    }

    pub(super) fn case(&self) -> NameCase {
        NameCase::of_setting(self.ignores_case.into())
    }

    /// The default collation of a character set, or the character set itself if that is not known.
    pub(super) fn default_of(&self, charset: &str) -> String {
        self.default_collations.get(charset).cloned().unwrap_or_else(|| charset.to_owned())
    }

    /// The collation that the `CHARACTER SET` and `COLLATE` options among `words` select.
    pub(super) fn collation(&self, words: TokenCursor<'_>, inherited: &str) -> String {
        let charset = words.behind("CHARSET").or_else(|| {
            let mut rest = words;
            loop {
                rest = rest.behind("CHARACTER")?;
                if rest.accept(&["SET"]) {
                    return Some(rest);
                }
            }
        });
        let charset = charset.and_then(option_value);
        match (words.behind("COLLATE").and_then(option_value), charset) {
            // MariaDB's newer collations can be named without their character set.
            (Some(short), charset) if short.starts_with("uca") => {
                format!("{}_{short}", charset.as_deref().unwrap_or(charset_of(inherited)))
            }
            (Some(collation), _) => collation,
            (None, Some(charset)) => self.default_of(&charset),
            (None, None) => inherited.to_owned(),
        }
    }
}

/// The name of a character set or collation, as servers print it. `None` stands for `DEFAULT`.
fn option_value(mut words: TokenCursor<'_>) -> Option<String> {
    words.accept_mark('=');
    let name = words.take(1).text().trim_matches(['\'', '"', '`']).to_ascii_lowercase();
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let name = Some(name).filter(|name| is_name && name != "default")?;
    Some(if charset_of(&name) == "utf8" { name.replacen("utf8", "utf8mb3", 1) } else { name })
}

/// The text of the tokens, without comments and with single spaces. The content of a `/*! */` comment stays.
pub(super) fn plain(words: TokenCursor<'_>) -> String {
    let (mut text, mut end) = (String::new(), None);
    for word in words.each() {
        if end.is_some_and(|end| end != word.span().start) {
            text.push(' ');
        }
        text += word.text();
        end = Some(word.span().end);
    }
    text
}

//! Reads `SHOW CREATE TABLE`, and computes a digest of its output.
//!
//! The output fully describes the columns and keys. So the digest detects an altered table, and tables with
//! equal digests can share one cached definition.

use mysql_async::{Error, Row};
use weft_core::apply::copy::definition::PrintedTable;
use weft_core::common::tables::TableName;
use weft_core::transport::cascade;
use xxhash_rust::xxh3::xxh3_128;

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// A digest of a base table's definition, without its name and its `AUTO_INCREMENT` counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct DefinitionDigest {
    pub(crate) digest: u128,
    /// pt-online-schema-change is copying the table. This is false if that was not checked.
    pub(crate) is_copied: bool,
    /// The [digest](cascade::digest) of its cascading foreign keys.
    pub(crate) cascades: u64,
}

impl DefinitionDigest {
    /// Computes the digest of the output of `SHOW CREATE TABLE`. Returns `None` if that is not a base table.
    pub(crate) fn of(create: &str) -> Option<DefinitionDigest> {
        let printed = PrintedTable::read(create);
        let keys =
            printed.as_ref().map(|table| table.cascade_keys(&TableName::new("", ""))).unwrap_or_default();
        let digest = match printed {
            Some(table) => xxh3_128(table.without_name_and_counter().concat().as_bytes()),
            None if create.starts_with("CREATE TABLE") => xxh3_128(create.as_bytes()),
            None => return None,
        };
        Some(DefinitionDigest { digest, is_copied: false, cascades: cascade::digest(&keys) })
    }

    /// Returns `None` if the table does not exist, or the account cannot see it.
    ///
    /// # Errors
    /// The server does not respond.
    pub(crate) async fn read(conn: &mut Conn, table: &TableName) -> Result<Option<DefinitionDigest>, Error> {
        Ok(text(conn, table).await?.and_then(|create| DefinitionDigest::of(&create)))
    }
}

impl std::fmt::Display for DefinitionDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.digest)
    }
}

/// Returns the output of `SHOW CREATE TABLE`, or `None` if the table does not exist or the account cannot see
/// it.
pub(crate) async fn text(conn: &mut Conn, table: &TableName) -> Result<Option<String>, Error> {
    /// ER_BAD_DB_ERROR, ER_TABLEACCESS_DENIED_ERROR and ER_NO_SUCH_TABLE.
    const NOT_THERE: [u16; 3] = [1049, 1142, 1146];
    // The result for a view has more columns.
    let asked: Result<Option<Row>, Error> = conn.query_first(show(table)).await;
    match asked {
        Ok(answer) => Ok(answer.as_ref().and_then(text_in)),
        Err(Error::Server(error)) if NOT_THERE.contains(&error.code) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Extracts the definition from a result of [`show`]. It may not be UTF-8, because MariaDB prints binary
/// defaults as raw bytes.
pub(crate) fn text_in(answer: &Row) -> Option<String> {
    let bytes: Vec<u8> = answer.get_opt(1)?.ok()?;
    Some(
        String::from_utf8(bytes)
            .unwrap_or_else(|other| String::from_utf8_lossy(other.as_bytes()).into_owned()),
    )
}

/// Whether the table has a `WITHOUT OVERLAPS` key, in which rows with different values can collide.
///
/// `key_types` are the column types of each unique key. Only `SHOW CREATE TABLE` distinguishes such a key
/// from an ordinary one, so it is run only if some key has two date or time columns.
///
/// # Errors
/// The server does not respond.
pub async fn forbids_overlaps<'a>(
    conn: &mut Conn,
    table: &TableName,
    mut key_types: impl Iterator<Item = Vec<&'a str>>,
) -> Result<bool, Error> {
    let is_time = |kind: &&&str| kind.starts_with("date") || kind.starts_with("timestamp");
    if !key_types.any(|types| types.iter().filter(is_time).count() > 1) {
        return Ok(false);
    }
    Ok(text(conn, table).await?.is_some_and(|create| has_key_over_periods(&create)))
}

fn has_key_over_periods(create: &str) -> bool {
    PrintedTable::read(create).is_some_and(|table| table.has_key_over_periods())
}

pub(crate) fn show(table: &TableName) -> String {
    format!("SHOW CREATE TABLE {}", table.quoted())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_over_periods_is_told_from_one_over_times() {
        let table = |key: &str| format!("CREATE TABLE `t` (\n  `id` int,\n  {key}\n) ENGINE=InnoDB");
        assert!(has_key_over_periods(&table("PRIMARY KEY (`id`,`p` WITHOUT OVERLAPS)")));
        assert!(has_key_over_periods(&table("UNIQUE KEY `k` (`id`,`p` WITHOUT OVERLAPS),")));
        assert!(!has_key_over_periods(&table("PRIMARY KEY (`id`,`a`,`b`)")));
        assert!(!has_key_over_periods(&table("`b` text COMMENT '` WITHOUT OVERLAPS)'")));
    }

    #[test]
    fn names_and_the_counter_of_inserts_are_left_out_and_everything_else_is_not() {
        let of = |table: &str, counter: &str, column: &str| {
            DefinitionDigest::of(&format!(
                "CREATE TABLE `{table}` (\n  `{column}` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB{counter} DEFAULT CHARSET=latin1"
            ))
        };
        let one = of("t", " AUTO_INCREMENT=17", "a");
        assert!(one.is_some());
        assert_eq!(of("t", " AUTO_INCREMENT=4000", "a"), one);
        assert_eq!(of("other", "", "a"), one);
        assert_eq!(of("two\nlines", "", "a"), one);
        // Digests are stored in weft.ddl and compared between nodes, so they must not change between releases.
        let rest = "  `a` int COMMENT ' AUTO_INCREMENT=7'\n) ENGINE=InnoDB DEFAULT CHARSET=latin1";
        assert_eq!(one.map(|one| one.digest), Some(xxh3_128(rest.as_bytes())));
        assert_ne!(of("t", "", "b"), one);
        assert_eq!(DefinitionDigest::of("CREATE ALGORITHM=UNDEFINED VIEW `v` AS select 1"), None);
    }
}

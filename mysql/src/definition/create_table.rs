//! The text that a server gives for a table's definition: it says all of the columns and keys, so whoever knows one
//! table knows every other one with the same text.

use mysql_async::{Error, Row};
use weft_core::cascade;
use weft_core::copy::definition::PrintedTable;
use weft_core::tables::TableName;
use xxhash_rust::xxh3::xxh3_128;

use crate::ask::Ask;
use crate::conn::Conn;

/// Digest of a base table's definition, but for its name and the counter that every insert moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct DefinitionDigest {
    pub(crate) digest: u128,
    /// The table is being copied into a new one, as far as that was asked.
    pub(crate) is_copied: bool,
    /// The [digest](cascade::digest) of its cascading foreign keys.
    pub(crate) cascades: u64,
}

impl DefinitionDigest {
    /// Of what `SHOW CREATE TABLE` answers; None: it is no base table.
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

    /// Asks for the table's definition; None: there is no such table, or none that the account may see.
    ///
    /// # Errors
    /// The server does not answer.
    pub(crate) async fn read(conn: &mut Conn, table: &TableName) -> Result<Option<DefinitionDigest>, Error> {
        Ok(text(conn, table).await?.and_then(|create| DefinitionDigest::of(&create)))
    }
}

impl std::fmt::Display for DefinitionDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.digest)
    }
}

/// None: there is no such table, or none that the account may see.
pub(crate) async fn text(conn: &mut Conn, table: &TableName) -> Result<Option<String>, Error> {
    /// ER_BAD_DB_ERROR, ER_TABLEACCESS_DENIED_ERROR and ER_NO_SUCH_TABLE.
    const NOT_THERE: [u16; 3] = [1049, 1142, 1146];
    // A view's answer has more columns.
    let asked: Result<Option<Row>, Error> = conn.query_first(show(table)).await;
    match asked {
        Ok(answer) => Ok(answer.as_ref().and_then(text_in)),
        Err(Error::Server(error)) if NOT_THERE.contains(&error.code) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The definition in an answer to [`show`]. MariaDB prints the defaults of binary columns as the bytes that they are.
pub(crate) fn text_in(answer: &Row) -> Option<String> {
    let bytes: Vec<u8> = answer.get_opt(1)?.ok()?;
    Some(
        String::from_utf8(bytes)
            .unwrap_or_else(|other| String::from_utf8_lossy(other.as_bytes()).into_owned()),
    )
}

/// Whether a key of the table is over periods that must not overlap: rows of different values are in each other's way
/// there. `key_types` are the types of the columns of each unique key; only the definition's text tells such a key from
/// one over two times, and is not asked for where there is none.
///
/// # Errors
/// The server does not answer.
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

/// The question for a table's definition.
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

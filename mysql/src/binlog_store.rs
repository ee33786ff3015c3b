//! Detects two ways of storing the binlog that Weft cannot read.
//!
//! MariaDB 12.3 and later can store the binlog in InnoDB. Such a binlog has no file positions, and can be
//! dumped only by GTID. If MySQL's `log_bin` contains two or more dots, the binlog is a single file, which is
//! emptied at every rotation and restart.

use weft_core::capture::binlog::resume::{log_name, split_log_name};

use super::checked_query::CheckedQuery;
use super::conn::Conn;

/// The fix for a binlog that is stored in a storage engine.
pub const FIX: &str =
    "remove binlog_storage_engine from the option file, keep log_bin = binlog, and restart the server";

/// Returns why the binlog cannot be read, or `None` if it can. `engine` is the server's
/// `binlog_storage_engine`.
pub fn objection(engine: &str) -> Option<String> {
    let is_file = engine.is_empty() || engine.eq_ignore_ascii_case("file");
    (!is_file).then(|| {
        format!(
            "the server stores its binlog in the storage engine {engine}, but Weft can read only binlog files"
        )
    })
}

/// Queries the server's setting, and returns the [`objection`] to it together with the fix.
pub(super) async fn refusal(conn: &mut Conn, place: &str) -> Result<Option<String>, mysql_async::Error> {
    let row: Option<(String, Option<String>)> =
        conn.query_first("SHOW GLOBAL VARIABLES LIKE 'binlog_storage_engine'").await?;
    let engine = row.and_then(|(_, engine)| engine).unwrap_or_default();
    Ok(objection(&engine).map(|what| format!("{place}: {what}; {FIX}")))
}

/// The fix for a binlog that is [`unnumbered`].
pub const FIX_NAME: &str =
    "restart the server with a log_bin name that has no dots, such as log_bin = binlog";

/// Returns why a binlog whose current file has this name cannot be read, or `None` if it can.
pub fn unnumbered(file: &str) -> Option<String> {
    let is_numbered = split_log_name(file).is_some_and(|(base, index)| log_name(base, index) == file);
    (!is_numbered).then(|| {
        format!(
            "the server writes its binlog to the single, unnumbered file {file}, and empties that file at \
             every rotation"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binlog_in_innodb_is_named_and_one_in_files_is_read() {
        assert!(objection("innodb").is_some_and(|what| what.contains("innodb")));
        assert_eq!((objection(""), objection("FILE")), (None, None));
    }

    #[test]
    fn a_file_is_numbered_where_it_ends_in_six_digits_or_more() {
        for (file, is_read) in
            [("binlog.000001", true), ("a.b.1000000", true), ("bin.db1.example", false), ("db.10", false)]
        {
            assert_eq!(unnumbered(file).is_none(), is_read, "{file}");
        }
    }
}

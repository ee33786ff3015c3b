//! The SQL that differs between MySQL and MariaDB, or between their versions: statements, variable names and
//! privileges.

use weft_core::common::flavour::Flavour;

use super::endpoint::SessionRole;

/// The `sql_mode` in which the target accepts the source's values unchanged.
const AS_WRITTEN: &str = "ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO";

/// The query that identifies the server's flavour and version. The handshake may come from a proxy, and the
/// version number alone does not identify the flavour, because MySQL went from 9.7 to 26.7.
pub const VERSION: &str = "SELECT CONCAT_WS(' ', VERSION(), @@version_comment)";

/// An SQL condition that is true if applications can write to the server. It compares text, because
/// `read_only` is a word since MariaDB 12 (`OFF`, `ON`, `NO_LOCK`, `NO_LOCK_NO_ADMIN`), and any word equals
/// the number 0.
pub const IS_OPEN: &str =
    "(CONCAT(@@GLOBAL.read_only) IN ('0', 'OFF') AND CONCAT(@@GLOBAL.innodb_read_only) IN ('0', 'OFF'))";

/// An SQL condition that is true if Weft may write: [`IS_OPEN`] is true, or a [switchover](crate::switchover)
/// has fenced the server.
pub const TAKES_WRITES: &str = "((CONCAT(@@GLOBAL.read_only) IN ('0', 'OFF') OR IS_USED_LOCK('weft.fence') IS NOT \
                                NULL) AND CONCAT(@@GLOBAL.innodb_read_only) IN ('0', 'OFF'))";

/// Major, minor and patch level of a server.
type Version = (u16, u16, u16);

/// A server's flavour and version, which decide the SQL that it accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dialect {
    flavour: Flavour,
    version: Version,
}

impl Dialect {
    pub fn flavour(self) -> Flavour {
        self.flavour
    }

    pub fn major_minor(self) -> (u16, u16) {
        (self.version.0, self.version.1)
    }

    fn is_mysql_since(self, version: Version) -> bool {
        self.flavour == Flavour::MySql && self.version >= version
    }

    fn is_mariadb_since(self, version: Version) -> bool {
        self.flavour == Flavour::MariaDb && self.version >= version
    }

    /// Whether the server leaves generated columns out of the rows that it updates and deletes. Seen on MariaDB 11.8.
    pub fn leaves_generated_out(self) -> bool {
        self.is_mariadb_since((11, 0, 0))
    }

    /// Whether the server recomputes the generated columns of replayed rows, instead of storing the given
    /// values. MariaDB 11.8 does and 10.11 does not. The versions between them are assumed not to.
    pub fn computes_replayed(self) -> bool {
        self.flavour == Flavour::MySql || self.is_mariadb_since((11, 8, 0))
    }

    /// Whether the server can log the rows that foreign keys change by themselves.
    pub fn can_log_cascades(self) -> bool {
        self.is_mysql_since((9, 6, 0))
    }

    /// The statement that returns the binlog's file and position.
    pub fn position(self) -> &'static str {
        if self.is_mysql_since((8, 2, 0)) { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
    }

    /// The query that returns all GTIDs in the binlog.
    pub fn gtids(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "SELECT @@GLOBAL.gtid_binlog_pos",
            // Line feeds follow the commas.
            Flavour::MySql => "SELECT REPLACE(@@GLOBAL.gtid_executed, '\\n', '')",
        }
    }

    /// The variable that [`Dialect::gtids`] reads.
    pub fn gtids_name(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "gtid_binlog_pos",
            Flavour::MySql => "gtid_executed",
        }
    }

    /// The option names for the source's binlog file and position, in the statement that makes this server a
    /// native replica.
    pub fn source_place(self) -> [&'static str; 2] {
        if self.is_mysql_since((8, 0, 23)) {
            ["SOURCE_LOG_FILE", "SOURCE_LOG_POS"]
        } else {
            ["MASTER_LOG_FILE", "MASTER_LOG_POS"]
        }
    }

    /// The variable that decides how a native replica handles duplicate and missing rows.
    pub fn exec_mode(self) -> &'static str {
        if self.is_mysql_since((8, 0, 26)) { "replica_exec_mode" } else { "slave_exec_mode" }
    }

    /// The statement that shows what the server replicates natively.
    pub fn replicas(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "SHOW ALL SLAVES STATUS",
            Flavour::MySql if self.version >= (8, 0, 22) => "SHOW REPLICA STATUS",
            Flavour::MySql => "SHOW SLAVE STATUS",
        }
    }

    /// The columns of the replica status that show whether the I/O thread runs, whether the SQL thread runs,
    /// and the source's server id.
    pub fn replica_columns(self) -> [&'static str; 3] {
        if self.is_mysql_since((8, 0, 22)) {
            ["Replica_IO_Running", "Replica_SQL_Running", "Source_Server_Id"]
        } else {
            ["Slave_IO_Running", "Slave_SQL_Running", "Master_Server_Id"]
        }
    }

    /// The statements that end native replication into the server.
    pub fn leave_replication(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "STOP ALL SLAVES; RESET SLAVE ALL",
            Flavour::MySql if self.version >= (8, 0, 22) => "STOP REPLICA; RESET REPLICA ALL",
            Flavour::MySql => "STOP SLAVE; RESET SLAVE ALL",
        }
    }

    /// Makes one `INSERT`, `REPLACE` or `UPDATE` non-strict. The session stays strict, however the statement
    /// ends.
    pub(crate) fn lenient(self, statement: &str) -> String {
        match self.flavour {
            // If `SET STATEMENT` were nested, only one list of settings would apply.
            Flavour::MariaDb => match statement.strip_prefix("SET STATEMENT ") {
                Some(rest) => format!("SET STATEMENT sql_mode = '{AS_WRITTEN}', {rest}"),
                None => format!("SET STATEMENT sql_mode = '{AS_WRITTEN}' FOR {statement}"),
            },
            Flavour::MySql => {
                statement.replacen(' ', &format!(" /*+ SET_VAR(sql_mode = '{AS_WRITTEN}') */ "), 1)
            }
        }
    }

    /// The statement that sets every session variable whose global value could change the effect of Weft's
    /// statements, the number of rows that they return, or whether they commit.
    pub(super) fn settings(self, role: SessionRole) -> String {
        let (sql_mode, foreign_key_checks, net_write_timeout_s) = match role {
            SessionRole::Control => ("", 1, 60),
            SessionRole::Compare => ("ALLOW_INVALID_DATES", 1, 60),
            SessionRole::Dump => ("", 1, 600),
            SessionRole::Apply => (&*format!("STRICT_ALL_TABLES,{AS_WRITTEN}"), 0, 60),
        };
        let statement_time = match self.flavour {
            Flavour::MariaDb => "max_statement_time",
            Flavour::MySql => "max_execution_time",
        };
        let what_is_seen = match self.flavour {
            // Reads the current rows of versioned tables. For this variable, DEFAULT does not mean the global
            // value.
            Flavour::MariaDb => ", system_versioning_asof = DEFAULT",
            // Weft treats a generated invisible primary key like any other, even if applications cannot see
            // it.
            Flavour::MySql if self.is_mysql_since((8, 0, 30)) => {
                ", show_gipk_in_create_table_and_information_schema = ON"
            }
            Flavour::MySql => "",
        };
        // A primary key with a prefix is sorted without its index, and must be sorted by all 3,072 bytes that it can have.
        format!(
            "SET SESSION sql_mode = '{sql_mode}', time_zone = '+00:00', autocommit = 1, \
             completion_type = NO_CHAIN, foreign_key_checks = {foreign_key_checks}, unique_checks = 1, \
             sql_auto_is_null = 0, sql_safe_updates = 0, sql_big_selects = 1, sql_quote_show_create = 1, \
             sql_select_limit = 18446744073709551615, wait_timeout = 28800, net_read_timeout = 60, \
             net_write_timeout = {net_write_timeout_s}, group_concat_max_len = 1048576, \
             max_sort_length = 8192, {statement_time} = 0{what_is_seen}"
        )
    }

    /// An SQL expression that is true if a `BINLOG` statement either applies its events exactly or fails. The
    /// settings of native replication affect such statements too. They can make one overwrite conflicting
    /// rows, skip the rest of an event after an error, fire triggers, or write to another schema.
    pub(super) fn replays_faithfully(self) -> String {
        let skipped =
            if self.is_mysql_since((8, 0, 26)) { "replica_skip_errors" } else { "slave_skip_errors" };
        let mut all = format!(
            "@@GLOBAL.{} = 'STRICT' AND IFNULL(@@GLOBAL.{skipped}, '') IN ('OFF', '')",
            self.exec_mode()
        );
        if self.flavour == Flavour::MariaDb {
            all += " AND @@GLOBAL.slave_run_triggers_for_rbr = 'NO'";
        }
        // Earlier versions have the option, but do not expose it as a variable.
        if self.is_mariadb_since((10, 11, 0)) {
            all += " AND IFNULL(@@GLOBAL.replicate_rewrite_db, '') = ''";
        }
        all
    }

    /// Whether a column of `information_schema.COLUMNS` is generated, as an expression.
    pub(super) fn is_generated(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "IS_GENERATED = 'ALWAYS'",
            Flavour::MySql => "GENERATION_EXPRESSION <> ''",
        }
    }

    /// The query that returns the names and ids of all collations.
    pub fn collations(self) -> &'static str {
        if self.is_mariadb_since((10, 10, 1)) {
            // Since then one collation may serve several character sets, under a number for each.
            "SELECT full_collation_name, id FROM information_schema.collation_character_set_applicability \
             WHERE id IS NOT NULL"
        } else {
            "SELECT collation_name, id FROM information_schema.collations"
        }
    }

    /// The keyword before each row of a table value constructor (`VALUES`).
    pub fn row_word(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "",
            Flavour::MySql => "ROW",
        }
    }

    /// The privilege to make changes that are not written to the binlog.
    pub fn unlogged_privilege(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "BINLOG ADMIN",
            Flavour::MySql => "SESSION_VARIABLES_ADMIN",
        }
    }

    /// The privileges to replay rows, and to keep the replayed text out of the binlog.
    pub fn replay_privileges(self) -> [&'static str; 2] {
        match self.flavour {
            Flavour::MariaDb => ["BINLOG REPLAY", "BINLOG ADMIN"],
            Flavour::MySql => ["BINLOG_ADMIN", "SESSION_VARIABLES_ADMIN"],
        }
    }

    /// The privilege to create stored objects for other definers, and whether SUPER includes it.
    pub fn definer_privilege(self) -> (&'static str, bool) {
        match self.flavour {
            Flavour::MariaDb => ("SET USER", self.version < (11, 0, 0)),
            Flavour::MySql if self.version >= (8, 2, 0) => ("SET_ANY_DEFINER", true),
            Flavour::MySql => ("SET_USER_ID", true),
        }
    }

    /// The privilege to see what is replicated natively.
    pub fn replica_privilege(self) -> &'static str {
        match self.flavour {
            Flavour::MariaDb => "SLAVE MONITOR",
            Flavour::MySql => "REPLICATION CLIENT",
        }
    }

    /// The privileges to read the binlog, and its position.
    pub fn read_privileges(self) -> [&'static str; 2] {
        match self.flavour {
            Flavour::MariaDb => ["REPLICATION SLAVE", "BINLOG MONITOR"],
            Flavour::MySql => ["REPLICATION SLAVE", "REPLICATION CLIENT"],
        }
    }
}

/// Parses the result of [`VERSION`] or of `SELECT VERSION()`.
impl From<&str> for Dialect {
    fn from(version: &str) -> Dialect {
        let mut numbers = version
            .strip_prefix("5.5.5-")
            .unwrap_or(version)
            .split(|c: char| !c.is_ascii_digit())
            .map(|part| part.parse().unwrap_or(0));
        let mut next = || numbers.next().unwrap_or(0);
        Dialect { flavour: Flavour::of_version(version), version: (next(), next(), next()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_is_asked_in_its_own_words() {
        for (version, position, replicas) in [
            ("10.11.19-MariaDB-0+deb12u1-log", "SHOW MASTER STATUS", "SHOW ALL SLAVES STATUS"),
            ("5.5.5-10.6.3-MariaDB", "SHOW MASTER STATUS", "SHOW ALL SLAVES STATUS"),
            ("8.0.21", "SHOW MASTER STATUS", "SHOW SLAVE STATUS"),
            ("8.0.40-0ubuntu1", "SHOW MASTER STATUS", "SHOW REPLICA STATUS"),
            ("8.4.3", "SHOW BINARY LOG STATUS", "SHOW REPLICA STATUS"),
            ("9.7.4-2", "SHOW BINARY LOG STATUS", "SHOW REPLICA STATUS"),
            ("26.7.0 MySQL Community Server - GPL", "SHOW BINARY LOG STATUS", "SHOW REPLICA STATUS"),
            ("10.6.14-9-MariaDB-enterprise", "SHOW MASTER STATUS", "SHOW ALL SLAVES STATUS"),
        ] {
            let dialect = Dialect::from(version);
            assert_eq!((dialect.position(), dialect.replicas()), (position, replicas), "{version}");
        }
    }

    /// MariaDB 10.6 to 10.9 have no `full_collation_name`.
    #[test]
    fn collations_are_asked_for_by_the_columns_that_a_version_has() {
        for (version, has_full_names) in [
            ("10.5.23-MariaDB", false),
            ("5.5.5-10.9.8-MariaDB", false),
            ("10.10.1-MariaDB", true),
            ("12.3.1-MariaDB", true),
            ("8.0.33", false),
            ("26.7.0", false),
        ] {
            let query = Dialect::from(version).collations();
            assert_eq!(query.contains("full_collation_name"), has_full_names, "{version}");
        }
    }

    #[test]
    fn a_place_in_a_binlog_is_told_in_the_words_that_the_version_takes() {
        for (version, file, exec_mode) in [
            ("10.11.19-MariaDB", "MASTER_LOG_FILE", "slave_exec_mode"),
            ("8.0.22", "MASTER_LOG_FILE", "slave_exec_mode"),
            ("8.0.23", "SOURCE_LOG_FILE", "slave_exec_mode"),
            ("8.0.26", "SOURCE_LOG_FILE", "replica_exec_mode"),
            ("9.7.4-2", "SOURCE_LOG_FILE", "replica_exec_mode"),
        ] {
            let dialect = Dialect::from(version);
            assert_eq!((dialect.source_place()[0], dialect.exec_mode()), (file, exec_mode), "{version}");
        }
    }

    #[test]
    fn versions_are_read() {
        for (text, version) in [
            ("10.11.19-MariaDB-0+deb12u1-log", (10, 11)),
            ("5.5.5-10.6.3-MariaDB", (10, 6)),
            ("9.7.4-2", (9, 7)),
            ("MariaDB", (0, 0)),
        ] {
            assert_eq!(Dialect::from(text).major_minor(), version);
        }
    }
}

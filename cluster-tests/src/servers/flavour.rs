//! The server flavours that tests run on (MariaDB 10.11, MariaDB 11.8 and MySQL 9), the locations of their
//! programs, and macros that generate a test for each flavour.

use std::process::Command;

use super::unpacked::Unpacked;

/// What kind of server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavour {
    /// Debian's own `mariadb-server`, MariaDB 10.11; or what is unpacked in the directory that `WEFT_MARIADB` names.
    MariaDb,
    /// MariaDB 11.8 as `scripts/install-mariadb11` unpacks it.
    MariaDb11,
    /// MySQL 9 as `scripts/install-mysql` unpacks it; or what is in the directory that `WEFT_MYSQL` names.
    MySql,
}

impl Flavour {
    /// What Weft's account needs on `*.*`.
    pub fn global_rights(self) -> &'static str {
        match self {
            Flavour::MySql => "REPLICATION SLAVE, REPLICATION CLIENT, BINLOG_ADMIN, SESSION_VARIABLES_ADMIN",
            Flavour::MariaDb | Flavour::MariaDb11 => {
                "REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN"
            }
        }
    }

    /// Whether it speaks MariaDB's words and formats, whatever its version.
    pub fn is_mariadb(self) -> bool {
        self != Flavour::MySql
    }

    /// Returns whether this flavour is installed. If it is not, this reports that `test` is skipped.
    ///
    /// # Panics
    /// If MySQL is missing and `CI=true`.
    pub fn is_there(self, test: &str) -> bool {
        let Some(unpacked) = self.unpacked() else { return true };
        if unpacked.is_there() {
            return true;
        }
        let what =
            format!("{} is not in {}: run {}", self.name(), unpacked.root().display(), unpacked.script);
        let required = self == Flavour::MySql && std::env::var("CI").is_ok_and(|ci| ci == "true");
        assert!(!required, "{test} cannot run: {what}");
        eprintln!("skipped: {test}: {what}");
        false
    }

    /// The server with the version that the tests are written for, as the guide names it.
    pub fn name(self) -> &'static str {
        match self {
            Flavour::MariaDb => "MariaDB 10.11",
            Flavour::MariaDb11 => "MariaDB 11.8",
            Flavour::MySql => "MySQL 9.7",
        }
    }

    /// The program's name, for messages.
    pub(super) fn program(self) -> &'static str {
        match self {
            Flavour::MariaDb | Flavour::MariaDb11 => "mariadbd",
            Flavour::MySql => "mysqld",
        }
    }

    /// How to get it, for messages.
    pub(super) fn package(self) -> String {
        match self.unpacked() {
            None => "Debian's package mariadb-server has what the tests need".into(),
            Some(unpacked) => format!("{} unpacks it", unpacked.script),
        }
    }

    /// The server's program with the arguments that come first.
    pub(super) fn server(self) -> Command {
        match self.unpacked() {
            None => {
                let mut command = installed("mariadbd");
                command.args(["--no-defaults", "--user=root"]);
                command
            }
            Some(unpacked) => unpacked.server(),
        }
    }

    /// Arguments that shape the files of a data directory, for quick copies and starts; the same when
    /// the template is made and when a server runs on a copy.
    pub(super) fn layout_args(self) -> &'static [&'static str] {
        match self {
            Flavour::MariaDb | Flavour::MariaDb11 => {
                &["--innodb-log-file-size=16M", "--innodb-data-file-path=ibdata1:4M:autoextend"]
            }
            Flavour::MySql => {
                &["--innodb-redo-log-capacity=32M", "--innodb-data-file-path=ibdata1:5M:autoextend"]
            }
        }
    }

    /// The program that dumps tables as SQL; MariaDB's is that of Debian's own packages.
    pub fn dump_program(self) -> Command {
        self.client("mariadb-dump", "mysqldump")
    }

    /// The command line client; likewise.
    pub fn client_program(self) -> Command {
        self.client("mariadb", "mysql")
    }

    /// The program that prints binlog files; likewise.
    pub fn binlog_printer(self) -> Command {
        self.client("mariadb-binlog", "mysqlbinlog")
    }

    fn client(self, mariadb: &str, mysql: &str) -> Command {
        match self {
            Flavour::MariaDb | Flavour::MariaDb11 => installed(mariadb),
            Flavour::MySql => MYSQL.client(mysql),
        }
    }

    pub(super) fn unpacked(self) -> Option<&'static Unpacked> {
        match self {
            Flavour::MariaDb => std::env::var_os(MARIADB.variable).map(|_| &MARIADB),
            Flavour::MariaDb11 => Some(&MARIADB11),
            Flavour::MySql => Some(&MYSQL),
        }
    }
}

/// Whether MySQL is there to run `test` on; as [`Flavour::is_there`].
///
/// # Panics
/// With `CI=true` and no MySQL.
pub fn has_mysql(test: &str) -> bool {
    Flavour::MySql.is_there(test)
}

const MARIADB: Unpacked =
    Unpacked { script: "scripts/install-mariadb11", variable: "WEFT_MARIADB", directory: "mariadb-11" };
const MARIADB11: Unpacked =
    Unpacked { script: "scripts/install-mariadb11", variable: "WEFT_MARIADB11", directory: "mariadb-11" };
const MYSQL: Unpacked =
    Unpacked { script: "scripts/install-mysql", variable: "WEFT_MYSQL", directory: "mysql-9" };

/// A program of Debian's packages, wherever it is.
pub(super) fn installed(program: &str) -> Command {
    // Where it is nowhere, starting it by its name says so.
    Command::new(weft::process::find(program).unwrap_or_else(|| program.into()))
}

/// Makes a test on each flavour of each of these functions, which take the [`Flavour`]. Those on MySQL
/// are in a module `mysql` and skipped by name where there is none.
#[macro_export]
macro_rules! on_both_flavours {
    ($($body:ident)*) => {
        mod mariadb {
            $(#[tokio::test]
            async fn $body() {
                super::$body($crate::servers::Flavour::MariaDb).await;
            })*
        }
        mod mysql {
            $(#[tokio::test]
            async fn $body() {
                if $crate::servers::has_mysql(stringify!($body)) {
                    super::$body($crate::servers::Flavour::MySql).await;
                }
            })*
        }
    };
}

/// Makes a test on MariaDB 11.8 of each of these functions, as [`on_both_flavours`] does.
#[macro_export]
macro_rules! on_mariadb11 {
    ($($body:ident)*) => {
        mod mariadb11 {
            $(#[tokio::test]
            async fn $body() {
                let flavour = $crate::servers::Flavour::MariaDb11;
                if flavour.is_there(stringify!($body)) {
                    super::$body(flavour).await;
                }
            })*
        }
    };
}

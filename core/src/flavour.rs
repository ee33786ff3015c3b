//! Which of the two servers wrote something.

use std::fmt;

/// The two servers share most of the binlog's format. Where they differ, bytes are read by flavour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Flavour {
    MariaDb,
    MySql,
}

impl Flavour {
    /// The flavour of a server that says this of its version: in `VERSION()`, `@@version_comment` or its format
    /// description event. Its number tells nothing: both have been below and above 10.
    pub fn of_version(version: &str) -> Flavour {
        let is_mariadb = version.to_ascii_lowercase().contains("mariadb");
        if is_mariadb { Flavour::MariaDb } else { Flavour::MySql }
    }

    /// What makes a replica a server of its own, for who promotes one. MySQL no longer knows the words of MariaDB.
    pub const fn leave_replication(self) -> &'static str {
        match self {
            Flavour::MariaDb => "STOP SLAVE; RESET SLAVE ALL",
            Flavour::MySql => "STOP REPLICA; RESET REPLICA ALL",
        }
    }
}

impl fmt::Display for Flavour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Flavour::MariaDb => "MariaDB",
            Flavour::MySql => "MySQL",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mariadb_says_so() {
        for version in [
            "10.11.19-MariaDB-log",
            "5.5.5-10.11.6-MariaDB-0+deb12u1",
            "10.6.14-9-MariaDB-enterprise-log",
            "12.3.1-MariaDB",
            "8.0.30 mariadb.org binary distribution",
        ] {
            assert_eq!(Flavour::of_version(version), Flavour::MariaDb, "{version}");
        }
        for version in [
            "9.7.0",
            "26.7.0 MySQL Community Server - GPL",
            "8.0.36-28 Percona Server (GPL), Release 28",
            "8.4.3-commercial",
            "8.0.35-rds Source distribution",
            "8.0.mysql_aurora.3.04.0",
        ] {
            assert_eq!(Flavour::of_version(version), Flavour::MySql, "{version}");
        }
    }
}

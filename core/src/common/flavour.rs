//! Distinguishes MySQL from MariaDB. Weft calls this the flavour of a server, and needs it wherever their
//! binlogs or their SQL differ.

use std::fmt;

/// The two servers share most of the binlog's format. Where they differ, bytes are read by flavour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Flavour {
    MariaDb,
    MySql,
}

impl Flavour {
    /// Determines the flavour from a version string: `VERSION()`, `@@version_comment`, or the one in a format
    /// description event. The version number is of no use, because both have had releases below and above 10.
    pub fn of_version(version: &str) -> Flavour {
        let is_mariadb = version.to_ascii_lowercase().contains("mariadb");
        if is_mariadb { Flavour::MariaDb } else { Flavour::MySql }
    }

    /// The statements that detach a replica from its source when it is promoted. MySQL no longer accepts
    /// MariaDB's syntax.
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

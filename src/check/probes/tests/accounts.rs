//! Tests the privilege checks for an instance with a separate `apply` account.

use super::*;

/// The fixes for missing privileges at a two-way instance whose accounts have these privileges.
fn advised(version: &str, main: &[&str], apply: &[&str]) -> Vec<String> {
    let grants = |user: &str, privileges: &[&str]| {
        let lines: Vec<String> = privileges.iter().map(|on| format!("GRANT {on} TO `{user}`@`%`")).collect();
        Grants::parse(&format!("{user}@%"), lines.iter().map(String::as_str))
    };
    let facts = InstanceFacts {
        version: version.to_owned(),
        grants: grants("reader", main),
        apply_grants: Some(grants("writer", apply)),
        ..good("sh.main", 1)
    };
    let found = crate::check::probe(&deployment(), &BTreeMap::from([(facts.instance.clone(), facts)]));
    found.into_iter().filter(|one| one.code.starts_with("grant-")).map(|one| one.fix).collect()
}

#[test]
fn each_account_is_asked_only_for_what_it_does() {
    let fixes = advised("10.11.19-MariaDB-log", &[], &[]);
    assert_eq!(
        fixes,
        [
            "GRANT REPLICATION SLAVE, BINLOG MONITOR ON *.* TO 'reader'@'%'",
            "GRANT CREATE, DROP, SELECT, INSERT, UPDATE, DELETE ON `weft`.* TO 'reader'@'%'",
            "GRANT SELECT ON `shop`.* TO 'reader'@'%'",
            "GRANT BINLOG MONITOR ON *.* TO 'writer'@'%'",
            "GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON `weft`.* TO 'writer'@'%'",
            "GRANT BINLOG REPLAY, BINLOG ADMIN ON *.* TO 'writer'@'%'",
            "GRANT SELECT, INSERT, UPDATE, DELETE ON `shop`.* TO 'writer'@'%'",
        ]
    );
    let granted = |user: &str| -> Vec<&str> {
        let to = format!(" TO '{user}'@'%'");
        fixes.iter().filter_map(|fix| fix.strip_prefix("GRANT ")?.strip_suffix(to.as_str())).collect()
    };
    assert_eq!(advised("10.11.19-MariaDB-log", &granted("reader"), &granted("writer")), [] as [String; 0]);
}

#[test]
fn one_account_does_not_make_up_for_the_other() {
    let all = ["ALL PRIVILEGES ON *.*"];
    for (main, apply, lacking) in [(&all[..], &[][..], "'writer'@'%'"), (&[][..], &all[..], "'reader'@'%'")] {
        let fixes = advised("10.11.19-MariaDB-log", main, apply);
        assert!(!fixes.is_empty() && fixes.iter().all(|fix| fix.ends_with(lacking)), "{fixes:?}");
    }
}

#[test]
fn a_mysql_account_that_only_reads_needs_lock_tables() {
    let fixes = |on_tables: &str| {
        let main = ["REPLICATION SLAVE, REPLICATION CLIENT ON *.*", "ALL PRIVILEGES ON `weft`.*", on_tables];
        advised("9.7.4", &main, &["ALL PRIVILEGES ON *.*"])
    };
    assert_eq!(fixes("SELECT ON `shop`.*"), ["GRANT LOCK TABLES ON `shop`.* TO 'reader'@'%'"]);
    assert_eq!(fixes("SELECT, LOCK TABLES ON `shop`.*"), [] as [String; 0]);
}

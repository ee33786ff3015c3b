//! Checks that the source code converts rows from servers only in one place, which does not panic.

use std::path::{Path, PathBuf};

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("there").map(|entry| entry.expect("readable").path()) {
        if entry.is_dir() {
            sources(&entry, found);
        } else if entry.extension().is_some_and(|extension| extension == "rs") {
            found.push(entry);
        }
    }
}

/// The driver's conversions panic where a server answers otherwise than expected: an index over an expression has no
/// column name, and a variable becomes a word in the next release.
#[test]
fn rows_of_a_server_are_read_in_one_place_which_does_not_panic() {
    const PANICKING: [&str; 10] = [
        "Queryable",
        "FromRow",
        "from_row(",
        "from_row::<",
        "from_value(",
        "from_value::<",
        "row.get(",
        "row.get::<",
        "row.take(",
        "row.take::<",
    ];
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = vec![root.join("src/uninstall.rs")];
    for folder in ["mysql/src", "src/check", "src/verify", "demo/src", "src/node"] {
        sources(&root.join(folder), &mut found);
    }
    found.retain(|file| !file.ends_with("mysql/src/checked_query.rs"));
    assert!(found.len() > 100, "{} files", found.len());
    for file in found {
        let text = std::fs::read_to_string(&file).expect("readable");
        for word in PANICKING {
            assert!(!text.contains(word), "{} has {word}: ask by weft_mysql::checked_query", file.display());
        }
    }
}

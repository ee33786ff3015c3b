//! Tests keys over a column prefix, and keys in collations for which Weft cannot compute collation keys.

use std::time::Duration;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::copy::{ended, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};
use crate::repair::repair;

on_both_flavours! {
    clashes_keep_the_newer_row_and_other_spellings_are_repaired
    tables_with_such_keys_are_copied_one_way_and_two_ways
}

/// In each table, `k` is the value that clashes, and `n` tells the rows apart.
const TABLES: &str = "\
    CREATE TABLE blocks (n INT PRIMARY KEY, k TINYBLOB NOT NULL, u INT NOT NULL DEFAULT 0, UNIQUE (k(8), u)); \
    CREATE TABLE links (n INT, k VARCHAR(40) COLLATE utf8mb4_czech_ci, PRIMARY KEY (k(3))); \
    CREATE TABLE mails (n INT PRIMARY KEY, k VARCHAR(40) COLLATE utf8mb4_unicode_ci, UNIQUE (k(5))); \
    CREATE TABLE pages (n INT, k VARCHAR(40) COLLATE utf8mb4_general_ci, PRIMARY KEY (k(4))); \
    CREATE TABLE towns (n INT, k VARCHAR(40) COLLATE utf8mb4_czech_ci PRIMARY KEY); \
    CREATE TABLE words (n INT PRIMARY KEY, k VARCHAR(40) COLLATE utf8mb4_german2_ci UNIQUE)";

/// A table, an older value, and a newer value that clashes with it.
const CLASHES: [(&str, &str, &str); 9] = [
    ("blocks", "10.0.0.17", "10.0.0.18"),
    ("links", "abch", "ABCd"),
    ("mails", "a_%!x1", "A_%!X2"),
    // The index cannot be searched for the rivals of these two pairs.
    ("mails", "cd   zz", "cd"),
    ("mails", "ß\u{301}xyz1", "ssxyz2"),
    ("pages", "abcd1", "ABCD2"),
    ("towns", "Praha", "PRAHA"),
    ("towns", "Brno", "brno "),
    ("words", "Ärger", "Aerger"),
];

const NAMES: [&str; 6] = ["blocks", "links", "mails", "pages", "towns", "words"];

fn all_rows() -> String {
    let of = |table: &str| format!("SELECT '{table}' t, n, HEX(k) FROM shop.{table}");
    format!("{} ORDER BY 1, 2", NAMES.map(of).join(" UNION ALL "))
}

/// A statement for each clash that inserts its older or its newer row, and the lines that [`all_rows`] then returns.
fn inserts(is_newer: bool) -> (String, Vec<String>) {
    let rows = CLASHES.into_iter().zip(if is_newer { 20.. } else { 10.. });
    let (statements, lines): (Vec<String>, Vec<String>) = rows
        .map(|((table, older, newer), n)| {
            let value = if is_newer { newer } else { older };
            let hex = String::from_iter(value.bytes().map(|byte| format!("{byte:02X}")));
            (
                format!("INSERT INTO shop.{table} (n, k) VALUES ({n}, _utf8mb4 X'{hex}')"),
                format!("{table}|{n}|{hex}"),
            )
        })
        .unzip();
    (statements.join("; "), lines)
}

async fn wait_both(pair: &Pair, rows: &[String]) {
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, &all_rows(), &Vec::from_iter(rows.iter().map(String::as_str))).await;
    }
}

async fn clashes_keep_the_newer_row_and_other_spellings_are_repaired(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLES, BOTH_WAYS).await;
    weft(&pair.deployment, "check", 0).await;
    pair.deployment.terminate(SH);
    pair.deployment.terminate(BJ);
    let (newer, mut rows) = inserts(true);
    pair.sh.execute(&format!("{}; INSERT INTO shop.towns VALUES (30, 'Most')", inserts(false).0)).await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    // The delete is of another row than the town of sh.main, although its key finds that town there.
    let gone =
        "BEGIN; INSERT INTO shop.towns VALUES (31, 'MOST'); DELETE FROM shop.towns WHERE n = 31; COMMIT";
    pair.bj.execute(&format!("{newer}; {gone}")).await;
    pair.deployment.start_all().await;
    rows.push("towns|30|4D6F7374".to_owned());
    rows.sort();
    wait_both(&pair, &rows).await;
    let evicted = "SELECT COUNT(*) FROM weft.conflict WHERE verdict = 'local-evicted'";
    wait_rows(&pair.sh, evicted, &[CLASHES.len().to_string().as_str()]).await;

    let damage = "SET sql_log_bin = 0; USE shop; UPDATE towns SET k = 'praha' WHERE k = 'praha'; \
                  UPDATE pages SET k = 'abcd3'; UPDATE links SET k = 'abcx'; UPDATE blocks SET n = 99, k = '10.0.0.19'";
    pair.bj.execute(damage).await;
    repair(&pair.deployment, "orders --right sh.main --apply", 0).await;
    wait_both(&pair, &rows).await;
    weft(&pair.deployment, "verify", 0).await;
}

/// Each row is a chunk of its own. In Czech, 'abch' sorts after 'abe', but its prefix sorts before 'abd'.
async fn tables_with_such_keys_are_copied_one_way_and_two_ways(flavour: Flavour) {
    for channel in [ONE_WAY, BOTH_WAYS] {
        let channel_keys = format!("{channel}start = 'copy'\nbatch_rows_max = 1\n");
        let mut pair = Pair::servers_of([flavour; 2], TABLES, "", &channel_keys).await;
        let more = "INSERT INTO shop.links VALUES (1, 'abd'), (2, 'abe'); \
                    INSERT INTO shop.towns VALUES (1, 'Cheb'), (2, 'Hlinsko'), (3, 'Ivanovice'), (4, 'Most'), (5, 'Zlin')";
        pair.sh.execute(&format!("{}; {more}", inserts(false).0)).await;
        if channel == ONE_WAY {
            pair.bj
                .execute(&format!(
                    "{more}; DELETE FROM shop.links; INSERT INTO shop.towns VALUES (9, 'PRAHA')"
                ))
                .await;
        }
        pair.deployment.start_all().await;
        let copy = ended(&pair.deployment).await;
        assert_eq!(copy["tables"][1]["rows_copied"], 3, "of links: {copy}");
        assert_eq!(pair.bj.text(&all_rows()).await, pair.sh.text(&all_rows()).await);

        let respell = "USE shop; UPDATE towns SET k = UPPER(k); DELETE FROM pages; INSERT INTO pages VALUES (7, 'abcd7')";
        pair.sh.execute(respell).await;
        wait_both(&pair, &pair.sh.text(&all_rows()).await).await;
        weft(&pair.deployment, "verify", 0).await;
    }
}

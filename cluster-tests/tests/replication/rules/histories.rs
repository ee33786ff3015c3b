//! Tests every short sequence of changes that a row can have at two sites, of which only one has altered the
//! table.

use std::collections::BTreeSet;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;

use crate::rules::support::Pair;

on_both_flavours! {
    every_history_of_a_row_ends_equal_by_last_write
    every_history_of_a_row_ends_equal_where_the_altered_site_merges
    every_history_of_a_row_ends_equal_where_the_other_site_merges
}

const MERGE: &str = "conflict = \"merge\"";
const MIGRATION: &str = "ALTER TABLE t DROP d; ALTER TABLE t ADD c INT";

/// A row's id is its history: a digit for each of six steps, the first on the right. Rows from this id on are there before.
const THERE_BEFORE: u32 = 1_000_000;

async fn every_history_of_a_row_ends_equal_by_last_write(flavour: Flavour) {
    assert_all_end_equal(flavour, "", true).await;
}

/// Where a transaction changed a row twice, the second time only in the dropped column, the new one's value stayed at one site.
async fn every_history_of_a_row_ends_equal_where_the_altered_site_merges(flavour: Flavour) {
    assert_all_end_equal(flavour, MERGE, true).await;
}

async fn every_history_of_a_row_ends_equal_where_the_other_site_merges(flavour: Flavour) {
    assert_all_end_equal(flavour, MERGE, false).await;
}

async fn assert_all_end_equal(flavour: Flavour, rule: &str, is_sh_altered: bool) {
    let mut pair = Pair::of(flavour, &tables(), &[], &format!("{rule}\nddl = \"ignore\"")).await;
    let altered = [(1, MIGRATION), (1, &*transaction(0..1, "c")), (5, &*transaction(4..5, "c"))];
    let other = [(3, &*transaction(1..4, "d")), (7, &*transaction(5..6, "d")), (9, MIGRATION)];
    let (at_sh, at_bj) = if is_sh_altered { (altered, other) } else { (other, altered) };
    pair.apart(&at_sh, &at_bj).await;
    pair.deployment.start_all().await;

    wait_until(PATIENCE, "the sites are equal", async || {
        // Reading all rows at each look would take a third of the machine from the nodes.
        let sums = "SELECT id MOD 1000, SUM(CRC32(JSON_ARRAY(id, n, c))) FROM shop.t GROUP BY 1";
        let differing = only_at_each(&pair, sums).await.concat();
        let Some((ending, _)) = differing.first().and_then(|row| row.split_once('|')) else { return Ok(()) };
        let rows = only_at_each(&pair, &format!("SELECT * FROM shop.t WHERE id MOD 1000 = {ending}")).await;
        Err(format!("{} sums differ; some rows only at sh, and only at bj: {rows:?}", differing.len()))
    })
    .await;
    assert_eq!(only_at_each(&pair, "SELECT * FROM shop.t").await.concat(), Vec::<String>::new());
    // The new column is written; then the other site writes the shared column, and in the same transaction the dropped one.
    assert_eq!(pair.bj.text("SELECT * FROM shop.t WHERE id = 1000212").await, ["1000212|1|1"]);
}

async fn only_at_each(pair: &Pair, query: &str) -> [Vec<String>; 2] {
    let [sh, bj] = [pair.sh.text(query).await, pair.bj.text(query).await].map(BTreeSet::from_iter);
    [sh.difference(&bj).cloned().collect(), bj.difference(&sh).cloned().collect()]
}

fn tables() -> String {
    let digits = (0..6).map(|step| format!("digits d{step}")).collect::<Vec<_>>().join(", ");
    let history =
        (0..6).map(|step| format!("d{step}.i * {}", 10_u32.pow(step))).collect::<Vec<_>>().join(" + ");
    format!(
        "CREATE TABLE digits (i INT PRIMARY KEY); INSERT INTO digits VALUES (0), (1), (2), (3), (4); \
         CREATE TABLE ids (id INT PRIMARY KEY); \
         INSERT INTO ids SELECT there.i * {THERE_BEFORE} + {history} FROM digits there, {digits} WHERE there.i < 2; \
         CREATE TABLE t (id INT PRIMARY KEY, n INT, d INT); INSERT INTO t SELECT id, 0, 0 FROM ids WHERE id >= {THERE_BEFORE}"
    )
}

/// Takes each row through these steps of its history; a digit of 0 leaves it alone. Only this site has the column `own`.
fn transaction(steps: std::ops::Range<u32>, own: &str) -> String {
    let statements = steps.map(|step| {
        let (digit, value) = (format!("id DIV {} MOD 10", 10_u32.pow(step)), step + 1);
        format!(
            "UPDATE t SET n = n + 1 WHERE {digit} = 1; UPDATE t SET {own} = {value} WHERE {digit} = 2; \
             DELETE FROM t WHERE {digit} = 3; \
             INSERT IGNORE INTO t (id, n, {own}) SELECT id, 1, {value} FROM ids WHERE {digit} = 4;"
        )
    });
    format!("BEGIN; {} COMMIT", statements.collect::<String>())
}

//! Tests two sites that insert different rows with the same key. One row loses, and the operator learns how
//! to keep both.

use std::time::Duration;

use cluster_tests::nodes::run_program;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::copy::weft;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_metric, wait_rows};

on_both_flavours! {
    inserts_that_meet_are_a_kind_of_their_own_and_the_advice_keeps_both_rows
    an_evicted_row_is_shown_by_its_key_and_its_orphans_are_counted
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE, customer VARCHAR(9))";
const ROWS: &str = "SELECT id, code, customer FROM shop.t ORDER BY id";
const KINDS: &str = "SELECT JSON_VALUE(incoming, '$.customer'), verdict, IFNULL(kind, '-') FROM weft.conflict \
                     WHERE incoming IS NOT NULL ORDER BY 1";

async fn inserts_that_meet_are_a_kind_of_their_own_and_the_advice_keeps_both_rows(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLE, BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1, 'Al')").await;
    wait_rows(&pair.bj, ROWS, &["1|1|Al"]).await;
    pair.deployment.terminate(SH);
    pair.deployment.terminate(BJ);
    // Two updates of a row, two rows under the key 2, and two that want the code 30.
    pair.sh
        .execute("UPDATE shop.t SET customer = 'Ann'; INSERT INTO shop.t VALUES (2, 20, 'Bo'), (3, 30, 'Cy')")
        .await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    pair.bj
        .execute("UPDATE shop.t SET customer = 'Di'; INSERT INTO shop.t VALUES (2, 21, 'Ed'), (4, 30, 'Flo')")
        .await;
    pair.deployment.start_all().await;

    let at_bj = ["Ann|local-won|-", "Bo|local-won|inserts", "Cy|incoming-evicted|inserts"];
    wait_rows(&pair.bj, KINDS, &at_bj).await;
    wait_metric(&pair.deployment, BJ, "weft_shard_inserts_met_total{", |count| count == 2.0).await;
    let lost = format!("SELECT * FROM ({KINDS}) AS kinds WHERE verdict = 'incoming-won' ORDER BY 1");
    wait_rows(&pair.sh, &lost, &["Di|incoming-won|-", "Ed|incoming-won|inserts"]).await;
    wait_rows(&pair.sh, ROWS, &["1|1|Di", "2|21|Ed", "4|30|Flo"]).await;

    for (customer, advice, insert) in [
        ("Bo", "with a new key", "INSERT INTO shop.t VALUES (5, 20, 'Bo')"),
        ("Cy", "with a different value", "INSERT INTO shop.t VALUES (3, 31, 'Cy')"),
    ] {
        let shown = show(&pair, customer).await;
        assert!(shown.contains(customer) && shown.contains(advice), "{shown}");
        pair.bj.execute(insert).await;
    }
    assert!(!show(&pair, "Ann").await.contains("to keep both"));
    for site in [&pair.sh, &pair.bj] {
        wait_rows(site, ROWS, &["1|1|Di", "2|21|Ed", "3|31|Cy", "4|30|Flo", "5|20|Bo"]).await;
    }
}

/// Three pages lose their paths. Only the first leaves orphans: the link refers to the path, which the newer page has.
async fn an_evicted_row_is_shown_by_its_key_and_its_orphans_are_counted(flavour: Flavour) {
    let tables = "CREATE TABLE page (id INT PRIMARY KEY, path VARBINARY(9) NOT NULL UNIQUE); \
                  CREATE TABLE post (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES page (id)); \
                  CREATE TABLE link (id INT PRIMARY KEY, path VARBINARY(9), FOREIGN KEY (path) REFERENCES page (path))";
    let mut pair = Pair::of([flavour; 2], tables, BOTH_WAYS).await;
    let said = weft(&pair.deployment, "check", 0).await;
    assert!(
        said.lines().any(|line| line.contains("[unique-keys]") && line.contains("shop.page (path)")),
        "{said}"
    );
    pair.deployment.terminate(SH);
    pair.deployment.terminate(BJ);
    let older = "INSERT INTO shop.page VALUES (1, 'a'), (3, 'b'), (5, 'c'); INSERT INTO shop.post VALUES (1); \
                 INSERT INTO shop.link VALUES (1, 'b')";
    pair.sh.execute(older).await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    pair.bj.execute("INSERT INTO shop.page VALUES (2, 'a'), (4, 'b'), (6, 'c')").await;
    pair.deployment.start_all().await;
    for site in [&pair.sh, &pair.bj] {
        wait_rows(site, "SELECT id FROM shop.page ORDER BY id", &["2", "4", "6"]).await;
    }
    wait_metric(&pair.deployment, SH, "weft_shard_orphaning_evictions_total{", |count| count == 1.0).await;
    let listed = weft(&pair.deployment, "conflicts list sh.main", 0).await;
    for key in ["id = 1", "id = 3", "id = 5"] {
        assert!(listed.lines().any(|line| line.contains(key) && line.contains("local-evicted")), "{listed}");
    }
}

/// What `weft conflicts show` says at bj of the customer's row that came from sh.
async fn show(pair: &Pair, customer: &str) -> String {
    let sql = format!("SELECT id FROM weft.conflict WHERE JSON_VALUE(incoming, '$.customer') = '{customer}'");
    let (id, admin) = (pair.bj.text(&sql).await.remove(0), pair.deployment.admin_url(BJ));
    let (status, out, err) = run_program(&["conflicts", "show", "bj.main", &id, "--admin", &admin]);
    assert_eq!(status, Some(0), "{out}{err}");
    out
}

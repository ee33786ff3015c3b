//! Tests that a copy previews how many rows it will delete and where, and waits for approval if they are
//! many.

use cluster_tests::nodes::wait_equal;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;

use super::{COPY, USERS, edit, make_users, one_side, weft};
use crate::pair::{BOTH_WAYS, ONE_WAY, Pair};
use crate::repair::assert_says;

on_both_flavours! {
    a_copy_in_the_wrong_direction_deletes_nothing_without_approval
}

const COUNT: &str = "SELECT COUNT(*) FROM shop.users";

async fn a_copy_in_the_wrong_direction_deletes_nothing_without_approval(flavour: Flavour) {
    let mut pair =
        Pair::bare([flavour; 2], &format!("{}{COPY}", ONE_WAY.replace("shop.*", "shop.first"))).await;
    pair.sh.execute(&format!("{USERS}; CREATE TABLE first (id INT PRIMARY KEY)")).await;
    make_users(&pair.bj, 500).await;
    pair.deployment.start_all().await;
    let Pair { bj, deployment, .. } = &pair;
    weft(deployment, "copy list --wait", 0).await;

    edit(deployment, "shop.first", "shop.*");
    let preview = [
        "warning  [copy-deletes] at bj.main, channel orders: shop.users",
        "500 of the 500 rows at bj.main will be deleted",
        "will wait for approval",
    ];
    assert_says(&weft(deployment, "check", 0).await, &preview);
    for command in ["apply --dry-run", "apply"] {
        // On a busy machine the nodes run out of time, and give the servers' estimate.
        let said = weft(deployment, command, 0).await.replace("an estimated 500 of about", "500 of the");
        assert_says(&said, &preview);
    }
    super::waits_for(deployment, "\"needs_approval\":true").await;
    let listed = weft(deployment, "copy list --wait", 1).await;
    assert_says(&listed, &[preview[1], "weft copy approve orders --to bj.main --table shop.users"]);
    pair.state(ChannelState::Copying).await;
    assert_eq!(bj.text(COUNT).await, ["500"]);

    assert_says(
        &weft(deployment, "copy approve orders --table first", 1).await,
        &["no such copy is waiting"],
    );
    weft(deployment, "copy approve orders --table shop.users", 0).await;
    weft(deployment, "copy list --wait", 0).await;
    assert_eq!(bj.text(COUNT).await, ["0"]);
    assert_says(&weft(deployment, "audit", 0).await, &["approve copies of channel orders"]);
}

/// After the fill, the target's own rows would be a small part of the table.
#[tokio::test]
async fn the_targets_rows_are_counted_by_their_keys_before_anything_is_copied() {
    let mut pair = one_side(Flavour::MariaDb, ONE_WAY, 20_000).await;
    make_users(&pair.bj, 6_000).await;
    pair.bj.execute("UPDATE shop.users SET id = -id WHERE id % 4 = 0").await;
    tokio::join!(pair.sh.execute("ANALYZE TABLE shop.users"), pair.bj.execute("ANALYZE TABLE shop.users"));
    pair.deployment.start_all().await;
    let Pair { bj, deployment, .. } = &pair;
    assert_says(&weft(deployment, "copy list --wait", 1).await, &["1500 of the 6000 rows at bj.main"]);
    weft(deployment, "copy stop orders", 0).await;
    weft(deployment, "copy approve orders", 1).await;
    assert_eq!(bj.text(COUNT).await, ["6000"]);
}

#[tokio::test]
async fn rows_that_the_right_instance_lacks_are_counted_wherever_they_are() {
    let mut pair = Pair::bare([Flavour::MariaDb; 2], BOTH_WAYS).await;
    pair.deployment.accept(&["auto-increment"]);
    tokio::join!(make_users(&pair.sh, 100), make_users(&pair.bj, 80));
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    let order = "copy start orders --to bj.main --right bj.main";
    let fifth = weft(deployment, &format!("{order} --dry-run"), 0).await;
    assert!(
        fifth.contains("20 of the 100 rows at sh.main will be deleted") && !fifth.contains("approval"),
        "{fifth}"
    );
    let both_kept = weft(deployment, "copy start orders --to bj.main --dry-run", 0).await;
    assert!(!both_kept.contains("deleted"), "{both_kept}");

    bj.execute("SET sql_log_bin = 0; DELETE FROM shop.users WHERE id = 80").await;
    let waits = weft(deployment, &format!("{order} --wait"), 1).await;
    assert_says(&waits, &["21 of the 100 rows at sh.main will be deleted", "weft copy approve"]);
    assert_eq!(sh.text(COUNT).await, ["100"]);
    weft(deployment, "copy approve orders", 0).await;
    weft(deployment, "copy list --wait", 0).await;
    wait_equal(&[sh, bj], &["shop.users"]).await;
    assert_eq!(sh.text(COUNT).await, ["79"]);
}

//! Tests that copies, comparisons and repairs ignore the helper tables of gh-ost and pt-online-schema-change.

use cluster_tests::servers::Flavour;

use super::{COPY, ended, make_users, weft};
use crate::ddl::support::ONE_WAY;
use crate::pair::Pair;
use crate::repair::assert_says;

#[tokio::test]
async fn helper_tables_stay_at_the_source_and_a_users_table_with_such_a_name_does_not() {
    let mask = "[[channels.orders.transform]]\ntable = 'shop.users'\nmask = { v = 'sha256' }\n";
    let mut pair = Pair::bare([Flavour::MariaDb; 2], &format!("{ONE_WAY}{COPY}{mask}")).await;
    make_users(&pair.sh, 10).await;
    let like_users = |name| format!("CREATE TABLE {name} LIKE users; INSERT INTO {name} SELECT * FROM users");
    let before = ["_users_del", "_users_old", "orders", "_orders_old"].map(like_users).join("; ");
    pair.sh.execute(&format!("USE shop; {before}")).await;
    assert_says(&weft(&pair.deployment, "check", 0).await, &["shop._users_del is a helper table"]);
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;

    sh.execute("USE shop; create /* gh-ost */ table _users_gho like users; INSERT INTO _users_gho SELECT * FROM users").await;
    weft(deployment, "copy start orders --to bj.main --wait", 0).await;
    let refused = weft(deployment, "copy start orders --to bj.main --table _users_gho", 1).await;
    assert_says(&refused, &["is a helper table"]);
    let mut copied = bj.text("SHOW TABLES FROM shop").await;
    copied.sort();
    assert_eq!(copied, ["_orders_old", "orders", "users"]);
    assert_says(&weft(deployment, "verify", 0).await, &["3 tables"]);
    assert_says(&weft(deployment, "repair orders", 0).await, &["3 tables"]);
}

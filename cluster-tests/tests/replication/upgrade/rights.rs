//! Tests that this build works with only the privileges that the released build required.

use cluster_tests::nodes::{first_release, program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::copy::{edit, weft};
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, insert_many, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    the_rights_that_the_released_build_asks_for_are_enough
}

async fn the_rights_that_the_released_build_asks_for_are_enough(flavour: Flavour) {
    let Some(released) = first_release("the_rights_that_the_released_build_asks_for") else { return };
    let global = flavour.global_rights();
    let create = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(2000)); CREATE USER weft; GRANT {global} ON *.* TO weft; \
         GRANT CREATE, DROP, SELECT, INSERT, UPDATE, DELETE ON weft.* TO weft; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO weft"
    );
    let mut pair = Pair::servers_of([flavour; 2], &create, "", BOTH_WAYS).await;
    edit(&pair.deployment, "//root@", "//weft@");
    pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    pair.deployment.start_all().await;
    insert_at_both(&mut pair, 1).await;

    pair.deployment.sites.iter_mut().for_each(|site| site.program = program());
    insert_at_both(&mut pair, 2).await;
    let large = insert_many(flavour, "t", "seq + 9, REPEAT('x', 2000)", 1_500);
    pair.sh.execute(&format!("USE shop; {large}")).await;
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["1502"]).await;
    weft(&pair.deployment, "verify", 0).await;
    assert_eq!(weft(&pair.deployment, "conflicts list sh.main", 0).await.matches("shop.t").count(), 2);

    let grant = "GRANT ALTER ON `weft`.* TO 'weft'@'%'";
    assert_says(&weft(&pair.deployment, "check", 0).await, &[grant]);
    tokio::join!(pair.sh.execute(grant), pair.bj.execute(grant));
    insert_at_both(&mut pair, 3).await;
    wait_rows(&pair.sh, "SELECT IFNULL(kind, '') FROM weft.conflict ORDER BY id", &["", "", "inserts"]).await;
    assert!(!weft(&pair.deployment, "check", 0).await.contains("ALTER"));
}

/// While the nodes are down, so that it is a conflict; waits until both sites have decided it.
async fn insert_at_both(pair: &mut Pair, id: u32) {
    assert_eq!([SH, BJ].map(|site| pair.deployment.terminate(site)), [Some(0); 2]);
    pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'sh')")).await;
    pair.bj.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'bj')")).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT COUNT(*) FROM weft.conflict", &[&id.to_string()]).await;
    }
}

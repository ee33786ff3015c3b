//! Tests the transaction in which the conflict resolver reads a row together with its pending conflicts.

use std::sync::Arc;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_actors::resolver::ports::PendingConflicts;
use weft_mysql::apply::pending_conflicts::ServerConflicts;
use weft_mysql::servers::Servers;

use crate::sessions::support::{TARGET, endpoint, execute, installed_on};

on_both_flavours! {
    a_hearing_has_the_conflicts_of_the_transaction_that_it_waited_for
}

const RECORD: &str = r#"INSERT INTO weft.conflict (channel, source, scn, table_schema, table_name, key_hash, incoming_time,
    incoming_origin, local_time, local_origin, verdict, ruling, row_key) VALUES ('orders', 'bj.main',
    '00001-0000000001-000000000000004-0000000000', 'shop', 't', LPAD(7, 32, 0), 2, 2, 1, 1, 'incoming-won', 'open', '[["id","1"]]')"#;

/// MySQL took its snapshot at the question for the table's columns. So a third site's row was there without its record, was taken
/// for a newer change, and beat the first site's.
async fn a_hearing_has_the_conflicts_of_the_transaction_that_it_waited_for(flavour: Flavour) {
    let server = installed_on(flavour, 2, TARGET).await;
    let create = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, n INT); INSERT INTO shop.t VALUES (1, 0)";
    server.execute(&format!("{create}; {RECORD}")).await;
    let docket = ServerConflicts::new(Arc::new(Servers::new(TARGET, vec![endpoint(&server)])), TARGET);
    let case = docket.open(1).await.expect("the server answers").remove(0);
    let mut applying = server.conn().await;
    // The table is new to it at first, and then known.
    for records in [2, 3] {
        execute(&mut applying, &format!("BEGIN; UPDATE shop.t SET n = n + 1; {RECORD}")).await;
        let commit = async {
            wait_until(PATIENCE, "the hearing waits for the row", async || {
                let waiting = "SELECT info FROM information_schema.processlist WHERE info LIKE '%STRAIGHT\\_JOIN%FOR UPDATE'";
                server.text(waiting).await.pop().ok_or("it does not".to_owned())
            })
            .await;
            execute(&mut applying, "COMMIT").await;
        };
        let (held, ()) = tokio::join!(docket.hold(&case), commit);
        let mut held = held.expect("the row is free now");
        assert_eq!(held.entries().await.expect("they are well-formed").len(), records);
        held.release().await;
    }
}

//! Tests that a DDL statement runs at the target with the session settings that it had at the source.

use cluster_tests::servers::Flavour;
use cluster_tests::{on_both_flavours, on_mariadb11};

use super::support::{ONE_WAY, TWO_WAYS, wait_alike, wait_settled};
use crate::pair::{Pair, wait_rows};

on_both_flavours! {
    new_auto_increment_ids_and_month_names_are_those_of_the_source
}

on_mariadb11! {
    a_new_table_gets_the_default_collation_that_the_source_session_had
}

async fn new_auto_increment_ids_and_month_names_are_those_of_the_source(flavour: Flavour) {
    let create = "CREATE TABLE m (a INT, b INT, PRIMARY KEY (a, b)); INSERT INTO m VALUES (1, 1), (2, 2), (3, 3); \
                  CREATE TABLE d (id INT PRIMARY KEY, day DATE); INSERT INTO d VALUES (1, '2024-03-01')";
    // Otherwise the table would be copied after the statement, which would hide wrong ids.
    let channel = format!("{TWO_WAYS}verify = 'off'\n");
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], create, &channel).await;
    let flags = match flavour.is_mariadb() {
        true => "SET check_constraint_checks = 0; ALTER TABLE d ADD CONSTRAINT large CHECK (id > 5)",
        false => {
            "SET default_collation_for_utf8mb4 = utf8mb4_general_ci; ALTER TABLE d CONVERT TO CHARSET utf8mb4"
        }
    };
    sh.execute(&format!(
        "USE shop; SET auto_increment_increment = 10, auto_increment_offset = 3, lc_time_names = 'de_DE'; \
         ALTER TABLE m ADD id BIGINT AUTO_INCREMENT UNIQUE; DELETE FROM m WHERE a = 2; \
         ALTER TABLE d ADD name VARCHAR(20) DEFAULT (DATE_FORMAT(day, '%M')), ALGORITHM = COPY; {flags}"
    ))
    .await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT a, id % 10 FROM shop.m ORDER BY a").await, ["1|3", "3|3"]);
    assert_eq!(bj.text("SELECT name FROM shop.d").await, ["März"]);
}

async fn a_new_table_gets_the_default_collation_that_the_source_session_had(flavour: Flavour) {
    let Pair { sh, bj, .. } = &Pair::of([flavour; 2], "DO 0", ONE_WAY).await;
    sh.execute(
        "SET character_set_collations = 'utf8mb4=uca1400_as_cs', time_zone = '+08:00'; CREATE TABLE shop.t (id INT \
         PRIMARY KEY, at TIMESTAMP DEFAULT '2024-01-01 08:00:00') CHARSET utf8mb4",
    )
    .await;
    wait_settled(bj, "TABLE shop.t", "ran").await;
    let collation = "SELECT TABLE_COLLATION FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop'";
    wait_rows(bj, collation, &["utf8mb4_uca1400_as_cs"]).await;
    bj.execute("INSERT INTO shop.t (id) VALUES (1)").await;
    assert_eq!(bj.text("SELECT UNIX_TIMESTAMP(at) FROM shop.t").await, ["1704067200"]);
}

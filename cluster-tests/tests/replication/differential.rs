//! Runs the differential tests, which apply random schemas and statements at two or three sites, on each
//! combination of server flavours.

use cluster_tests::differential::run::{CaseRounds, run, run_altered, run_on_three};
use cluster_tests::servers::{Flavour, has_mysql};

#[tokio::test]
async fn mariadb_and_mariadb_end_alike() {
    run([Flavour::MariaDb; 2], CaseRounds::from_environment(20), "mariadb_and_mariadb").await;
}

#[tokio::test]
async fn mysql_and_mysql_end_alike() {
    if has_mysql("mysql_and_mysql_end_alike") {
        run([Flavour::MySql; 2], CaseRounds::from_environment(15), "mysql_and_mysql").await;
    }
}

#[tokio::test]
async fn mariadb_and_mysql_end_alike() {
    if has_mysql("mariadb_and_mysql_end_alike") {
        run([Flavour::MariaDb, Flavour::MySql], CaseRounds::from_environment(15), "mariadb_and_mysql").await;
    }
}

#[tokio::test]
async fn altered_mariadb_and_mariadb_end_alike() {
    run_altered([Flavour::MariaDb; 2], CaseRounds::from_environment(8), "altered_mariadb_and_mariadb").await;
}

#[tokio::test]
async fn altered_mysql_and_mysql_end_alike() {
    if has_mysql("altered_mysql_and_mysql_end_alike") {
        run_altered([Flavour::MySql; 2], CaseRounds::from_environment(8), "altered_mysql_and_mysql").await;
    }
}

#[tokio::test]
async fn altered_mariadb_and_mysql_end_alike() {
    if has_mysql("altered_mariadb_and_mysql_end_alike") {
        run_altered(
            [Flavour::MariaDb, Flavour::MySql],
            CaseRounds::from_environment(8),
            "altered_mariadb_and_mysql",
        )
        .await;
    }
}

#[tokio::test]
async fn mariadb11_and_mariadb11_end_alike() {
    if Flavour::MariaDb11.is_there("mariadb11_and_mariadb11_end_alike") {
        run([Flavour::MariaDb11; 2], CaseRounds::from_environment(20), "mariadb11_and_mariadb11").await;
    }
}

#[tokio::test]
async fn altered_mariadb11_and_mariadb11_end_alike() {
    if Flavour::MariaDb11.is_there("altered_mariadb11_and_mariadb11_end_alike") {
        run_altered(
            [Flavour::MariaDb11; 2],
            CaseRounds::from_environment(8),
            "altered_mariadb11_and_mariadb11",
        )
        .await;
    }
}

#[tokio::test]
async fn three_mariadb_and_mariadb_end_alike() {
    run_on_three([Flavour::MariaDb; 2], CaseRounds::from_environment(10), "three_mariadb_and_mariadb").await;
}

#[tokio::test]
async fn three_mysql_and_mysql_end_alike() {
    if has_mysql("three_mysql_and_mysql_end_alike") {
        run_on_three([Flavour::MySql; 2], CaseRounds::from_environment(10), "three_mysql_and_mysql").await;
    }
}

#[tokio::test]
async fn three_mariadb_and_mysql_end_alike() {
    if has_mysql("three_mariadb_and_mysql_end_alike") {
        run_on_three(
            [Flavour::MariaDb, Flavour::MySql],
            CaseRounds::from_environment(10),
            "three_mariadb_and_mysql",
        )
        .await;
    }
}

#[tokio::test]
async fn three_mariadb11_and_mariadb11_end_alike() {
    if Flavour::MariaDb11.is_there("three_mariadb11_and_mariadb11_end_alike") {
        run_on_three(
            [Flavour::MariaDb11; 2],
            CaseRounds::from_environment(10),
            "three_mariadb11_and_mariadb11",
        )
        .await;
    }
}

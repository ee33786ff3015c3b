//! Tests compensating writes among three sites whose tables differ.

use cluster_tests::nodes::Deployment;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};

use crate::ddl::support::weft;
use crate::mesh::{SITES, mesh};
use crate::pair::wait_rows;
use crate::relay::{FAR, chain, servers, wait_quiet};

on_both_flavours! {
    a_row_that_the_middle_carries_in_its_old_types_reaches_a_far_end_that_has_the_new_ones
}

async fn assert_no_conflicts(servers: &[Server; 3]) {
    for server in servers {
        assert_eq!(
            server.text("SELECT table_name, verdict, incoming, local FROM weft.conflict").await,
            [""; 0]
        );
    }
}

/// The far end writes a value again that the middle has by now. The near end never heard of that version, and took the next write
/// for one that had not seen its own.
#[tokio::test]
async fn a_kept_value_that_the_middle_has_already_makes_no_conflict_of_the_next_write() {
    let create = "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, n INT); INSERT INTO shop.t VALUES (1, 0)";
    let servers = servers([Flavour::MariaDb; 3], create).await;
    let [sh, bj, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    deployment.terminate(FAR);
    sh.execute("UPDATE shop.t SET n = 1").await;
    wait_rows(bj, "SELECT n FROM shop.t", &["1"]).await;
    for server in &servers {
        server.execute("ALTER TABLE shop.t ADD state ENUM('new', 'open') DEFAULT 'open'").await;
    }
    deployment.start(FAR);
    wait_rows(gz, "SELECT n FROM shop.t", &["1"]).await;
    wait_quiet(&servers.each_ref()).await;
    gz.execute("UPDATE shop.t SET n = 2").await;
    wait_rows(sh, "SELECT * FROM shop.t", &["1|2|open"]).await;
    assert_no_conflicts(&servers).await;
}

/// The far end took the old types for those that the middle's `ALTER` had given, and waited for ever to get them too.
async fn a_row_that_the_middle_carries_in_its_old_types_reaches_a_far_end_that_has_the_new_ones(
    flavour: Flavour,
) {
    let create = "CREATE SCHEMA shop; \
                  CREATE TABLE shop.t (id INT PRIMARY KEY, price VARCHAR(9), zip TEXT, code VARCHAR(9), \
                  size ENUM('s', 'm'), day INT, old INT)";
    let servers = servers([flavour; 3], create).await;
    let [sh, bj, gz] = &servers;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &chain());
    deployment.start_all().await;
    sh.execute("INSERT INTO shop.t VALUES (1, '100', '01067', 'a ', 'm', 20200102, 0)").await;
    wait_rows(gz, "SELECT id FROM shop.t", &["1"]).await;
    let alter = "ALTER TABLE shop.t MODIFY price DECIMAL(9,2), MODIFY zip INTEGER, MODIFY code CHAR(9), \
                 MODIFY size INT, MODIFY day DATE, DROP old";
    gz.execute(alter).await;
    // After a row with the new types, the far end must be sent the old ones again.
    bj.execute(&format!("{alter}; INSERT INTO shop.t (id) VALUES (2)")).await;
    // The update changes nothing at the middle, so it leaves no event there.
    sh.execute("UPDATE shop.t SET old = 1; INSERT INTO shop.t (id) VALUES (3)").await;
    for server in &servers {
        wait_rows(server, "SELECT id FROM shop.t ORDER BY id", &["1", "2", "3"]).await;
    }
    sh.execute(&format!("{alter}; DELETE FROM shop.t WHERE id > 1")).await;
    for server in &servers {
        wait_rows(server, "SELECT * FROM shop.t", &["1|100.00|1067|a|2|2020-01-02"]).await;
    }
}

/// Columns are dropped in turn. A table's name says which of them each site has dropped by now.
async fn nobody_answers_for_ever(channels: &str) -> [Server; 3] {
    let of_two = ["", "a", "b", "ab"];
    let mut tables: Vec<[&str; 3]> =
        (0..64).map(|at| [at / 16, at / 4 % 4, at % 4].map(|at| of_two[at])).collect();
    tables.extend([["a", "b", "c"], ["c", "b", "a"], ["ab", "bc", "ac"], ["ac", "bc", "ab"]]);
    let each = |sql: &dyn Fn(String, [&str; 3]) -> String| {
        tables
            .iter()
            .map(|dropped| sql(format!("shop.t_{}", dropped.join("_")), *dropped))
            .collect::<Vec<_>>()
            .join("; ")
    };
    let create =
        each(&|name, _| format!("CREATE TABLE {name} (id INT PRIMARY KEY, n INT, a INT, b INT, c INT)"));
    let servers = servers([Flavour::MariaDb; 3], &format!("CREATE SCHEMA shop; {create}")).await;
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", channels);
    deployment.start_all().await;
    let arrive = async |n: usize| {
        let rows = each(&|name, _| format!("SELECT n FROM {name}")).replace(';', " UNION ALL");
        for server in &servers {
            let count = format!("SELECT COUNT(*) FROM ({rows}) t WHERE n = {n}");
            wait_rows(server, &count, &[&tables.len().to_string()]).await;
        }
    };
    servers[0].execute(&each(&|name, _| format!("INSERT INTO {name} VALUES (1, 0, 1, 1, 1)"))).await;
    arrive(0).await;
    for (site, server) in servers.iter().enumerate() {
        let alter = |name, dropped: [&str; 3]| {
            let drops: Vec<String> = dropped[site].chars().map(|column| format!("DROP {column}")).collect();
            format!("ALTER TABLE {name} {}", drops.join(", "))
        };
        server.execute(&each(&alter)).await;
    }
    for (server, n) in servers.iter().zip(1..) {
        server.execute(&each(&|name, _| format!("UPDATE {name} SET n = {n}"))).await;
        arrive(n).await;
        wait_quiet(&servers.each_ref()).await;
    }
    servers
}

#[tokio::test]
async fn the_ends_of_a_chain_do_not_answer_each_other_for_ever() {
    assert_no_conflicts(&nobody_answers_for_ever(&chain()).await).await;
}

/// A compensating write that overtakes its cause may be recorded as a conflict here.
#[tokio::test]
async fn the_sites_of_a_mesh_do_not_answer_each_other_for_ever() {
    nobody_answers_for_ever(&mesh()).await;
}

#[tokio::test]
async fn the_sites_of_a_mesh_that_merges_do_not_answer_each_other_for_ever() {
    nobody_answers_for_ever(&mesh().replace("tables =", "conflict = 'merge'\ntables =")).await;
}

/// This is a known limit. The deciding site cannot tell what the original change did, so it must override the
/// compensating write with its own row.
#[tokio::test]
async fn an_answer_that_comes_to_the_deciding_site_first_sets_its_row_back_until_the_change_is_there() {
    let create =
        "CREATE SCHEMA shop; CREATE TABLE shop.t (id INT PRIMARY KEY, n INT NOT NULL, state TEXT, old INT)";
    let servers = servers([Flavour::MariaDb; 3], create).await;
    let [sh, bj, _] = &servers;
    let channels =
        mesh().replace("tables =", "conflict = 'merge'\ndecides = 'sh'\nsums = ['shop.t.n']\ntables =");
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &channels);
    deployment.start_all().await;
    let all_show = async |row: &str| {
        for server in &servers {
            wait_rows(server, "SELECT n, state FROM shop.t", &[row]).await;
        }
    };
    bj.execute("INSERT INTO shop.t VALUES (1, 5, 'new', 7)").await;
    all_show("5|new").await;
    weft(&deployment, "channel pause sh-bj --to sh.main", 0).await;

    bj.execute("ALTER TABLE shop.t DROP old; UPDATE shop.t SET n = n + 1, state = 'open'").await;
    wait_rows(sh, "SELECT verdict, source FROM weft.conflict", &["merged|gz.main"]).await;
    all_show("5|new").await;
    bj.execute("UPDATE shop.t SET n = n + 10").await;

    weft(&deployment, "channel resume sh-bj --to sh.main", 0).await;
    wait_quiet(&servers.each_ref()).await;
    all_show("16|open").await;
}

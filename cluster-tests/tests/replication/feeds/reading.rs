//! Tests which changes a feed contains, and with which columns.

use cluster_tests::nodes::run_program;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use serde_json::{Value, json};

use super::site::{FEED, Site, ask, lines, position, read, told};
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, insert_many, wait_rows};

on_both_flavours! {
    each_row_has_the_columns_of_its_time
}

const T: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";

async fn each_row_has_the_columns_of_its_time(flavour: Flavour) {
    let mut site = Site::start(flavour, T, FEED).await;
    site.server
        .execute(
            "USE shop; INSERT INTO t VALUES (1, 1); ALTER TABLE t ADD w ENUM('a', 'b') FIRST; UPDATE t SET w = 'b'; \
             ALTER TABLE t CHANGE v name VARCHAR(9), MODIFY w ENUM('z', 'a', 'b'); UPDATE t SET id = 2; ALTER TABLE t \
             DROP w, DROP name; INSERT INTO t VALUES (3); TRUNCATE t",
        )
        .await;
    let all = site.read("after=oldest&limit=9").await;
    let rows = [
        "c t {id:1,v:1}",
        "u t {id:1,v:1,w:b}",
        "d t {id:1,name:1,w:b}",
        "c t {id:2,name:1,w:b}",
        "c t {id:3}",
        "t t null",
    ];
    assert_eq!(told(&all), rows);
    assert_eq!(all.iter().filter(|line| line["ddl"].is_string()).count(), 3);
    let first = all.iter().find(|line| line["op"] == "c").expect("there");
    let at = first["source"]["scn"].as_str().expect("text");
    let tables = lines(&ask(&site.nodes, 0, &format!("orders/tables?at={at}")).await.1);
    assert_eq!(tables[0][0]["columns"][1]["name"], "v", "{tables:?}");

    // Polling one transaction at a time from a restarted node must give the same result, and so must the
    // command.
    site.nodes.kill9(0);
    site.nodes.start_all().await;
    let (mut polled, mut after) = (Vec::new(), "oldest".to_owned());
    for _ in 0..8 {
        polled.extend(site.read(&format!("after={after}&limit=1")).await);
        after = position(&polled);
    }
    assert_eq!(told(&polled), rows);
    assert_eq!(told(&lines(&site.feed("read orders --after oldest --limit 9"))), rows);
    assert_eq!(told(&site.read(&format!("after={after}&wait=200ms")).await), [""; 0]);
}

#[tokio::test]
async fn a_feed_has_what_its_database_holds_whoever_wrote_it_and_any_site_answers() {
    let feed = FEED.replace("['shop.*']", "['shop.*', 'own.*', '!own.secret']")
        + "[[feeds.orders.transform]]\ntable = 'own.users'\nrename_table = 'own.people'\nwhere = 'id > 0'\n\
           mask = { phone = 'null' }\n";
    let mut pair = Pair::servers(T, "", &format!("{BOTH_WAYS}{feed}")).await;
    let own = "CREATE DATABASE own; USE own; CREATE TABLE users (id INT PRIMARY KEY, phone VARCHAR(20)); CREATE TABLE \
               secret LIKE users; INSERT INTO users VALUES (7, '555-01'), (-7, 'x'); INSERT INTO secret VALUES (1, '555-02')";
    pair.sh.execute(own).await;
    pair.deployment.start_all().await;
    pair.bj.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&pair.sh, "SELECT v FROM shop.t", &["1"]).await;
    pair.sh
        .execute(
            "USE own; INSERT INTO secret VALUES (2, '555-03'); UPDATE users SET id = -8 WHERE id = 7; UPDATE users SET id = \
             9, phone = '555-04' WHERE id = -7; UPDATE shop.t SET v = 2",
        )
        .await;
    for node in [SH, BJ] {
        let all = read(&pair.deployment, node, "orders/changes?after=oldest&limit=4").await;
        let rows =
            ["c t {id:1,v:1}", "d people {id:7,phone:null}", "c people {id:9,phone:null}", "u t {id:1,v:2}"];
        assert_eq!(told(&all), rows);
        let origins = all.iter().map(|line| &line["source"]["origin"]).filter(|origin| origin.is_string());
        assert_eq!(json!(origins.collect::<Vec<_>>()), json!(["bj.main", "sh.main", "sh.main", "sh.main"]));
        let existing = read(&pair.deployment, node, "orders/changes?after=copy&limit=2").await;
        assert_eq!(told(&existing), ["r people {id:9,phone:null}", "r t {id:1,v:2}"]);
        assert!(!json!([all, existing]).to_string().contains("555-0"));
        let narrowed =
            read(&pair.deployment, node, "orders/changes?after=oldest&limit=2&tables=shop.*").await;
        assert_eq!(told(&narrowed), [rows[0], rows[3]]);
    }
    wait_rows(&pair.bj, "SELECT v FROM shop.t", &["2"]).await;
    assert_eq!(pair.bj.text("SHOW DATABASES LIKE 'own'").await, [""; 0], "no channel has it");
}

#[tokio::test]
async fn rows_that_a_channel_copies_into_the_instance_are_in_its_feed() {
    let channel =
        "[channels.orders]\nfrom = 'bj.main'\nto = 'sh.main'\ntables = ['shop.*']\nstart = 'copy'\n";
    let mut pair = Pair::servers(T, "", &format!("{channel}{FEED}")).await;
    pair.bj.execute("INSERT INTO shop.t VALUES (1, 1), (2, 2)").await;
    pair.deployment.start_all().await;
    let all = read(&pair.deployment, SH, "orders/changes?after=oldest&limit=2").await;
    assert_eq!(told(&all), ["c t {id:1,v:1}", "c t {id:2,v:2}"]);
}

#[tokio::test]
async fn a_table_that_is_added_is_read_from_the_database_again_and_what_is_gone_there_is_said() {
    let narrow = FEED.replace("shop.*", "shop.t");
    let site = Site::start(Flavour::MariaDb, &format!("{T}; CREATE TABLE u LIKE t"), &narrow).await;
    let before = position(&site.read("wait=1ms").await);
    site.server.execute("USE shop; INSERT INTO u VALUES (1, 1); INSERT INTO t VALUES (2, 2)").await;
    assert_eq!(told(&site.read(&format!("after={before}&limit=1")).await), ["c t {id:2,v:2}"]);
    site.apply("shop.t", "shop.*", &[]);
    site.server.execute("INSERT INTO shop.u VALUES (3, 3)").await;
    let all = site.read(&format!("after={before}&limit=3")).await;
    assert_eq!(told(&all), ["c u {id:1,v:1}", "c t {id:2,v:2}", "c u {id:3,v:3}"]);

    site.server.execute("FLUSH BINARY LOGS; INSERT INTO shop.u VALUES (4, 4)").await;
    site.read(&format!("after={}&limit=1", position(&all))).await;
    let newest = site.server.binlog_position().await.0;
    let purged = async || {
        site.server.execute(&format!("PURGE BINARY LOGS TO '{newest}'")).await;
        let (code, text) = ask(&site.nodes, 0, &format!("orders/changes?after={before}&limit=1")).await;
        if code == 410 { Ok(text) } else { Err(format!("{code} {text}")) }
    };
    let text = cluster_tests::wait::wait_until(cluster_tests::nodes::PATIENCE, "it is too old", purged).await;
    let problem: Value = serde_json::from_str(&text).expect("JSON");
    assert!(text.contains("after=copy"), "{text}");
    let oldest = problem["position"].as_str().expect("the oldest");
    assert!(
        told(&site.read(&format!("after={oldest}&wait=2s")).await).contains(&"c u {id:4,v:4}".to_owned())
    );
    let (status, _, err) =
        run_program(&["feed", "read", "orders", "--after", &before, "--admin", &site.nodes.admin_url(0)]);
    assert!(status == Some(1) && err.contains("copy"), "{status:?} {err}");
}

#[tokio::test]
async fn a_transaction_of_many_frames_comes_whole_with_one_end() {
    const ROWS: u64 = 40_000;
    let site = Site::start(Flavour::MariaDb, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)", FEED).await;
    site.server
        .execute(&format!("USE shop; {}", insert_many(Flavour::MariaDb, "t", "seq, REPEAT('x', 1000)", ROWS)))
        .await;
    let (_, text) = ask(&site.nodes, 0, "orders/changes?after=oldest&limit=1").await;
    let (rows, others): (Vec<&str>, Vec<&str>) = text.lines().partition(|line| line.starts_with("{\"key\""));
    assert!(rows.iter().zip(1..).all(|(row, id)| row.starts_with(&format!("{{\"key\":{{\"id\":{id}}},"))));
    let ends: Vec<Value> =
        lines(&others.join("\n")).into_iter().filter(|line| line["status"] == "END").collect();
    assert_eq!((rows.len() as u64, ends.len(), &ends[0]["event_count"]), (ROWS, 1, &json!(ROWS)));
}

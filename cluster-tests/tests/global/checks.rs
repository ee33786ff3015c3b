//! What `weft check`, `weft apply` and a starting node refuse for a global instance.

use std::fs;

use cluster_tests::nodes::run_program;
use cluster_tests::servers::{Flavour, ServerOptions, has_mysql};
use cluster_tests::shards::{ACCOUNTS_SQL, GLOBAL, Shards, ShardsOptions};

cluster_tests::on_both_flavours! {
    check_refuses_members_and_tables_that_cannot_be_merged
    apply_refuses_what_would_change_the_meaning_of_the_log
}

/// The exit status and output of `weft check` for the edited configuration.
fn check(shards: &Shards, edit: impl FnOnce(String) -> String) -> (Option<i32>, String) {
    let path = shards.nodes.directory.path().join("checked.toml");
    fs::write(&path, edit(fs::read_to_string(shards.nodes.config()).expect("readable"))).expect("writable");
    let (status, out, err) = run_program(&["check", "--config", &path.display().to_string()]);
    (status, out + &err)
}

async fn check_refuses_members_and_tables_that_cannot_be_merged(flavour: Flavour) {
    let shards = Shards::prepare(ShardsOptions::of(flavour)).await;
    let (status, said) = check(&shards, |text| text);
    assert!(status == Some(0) && !said.contains("global-"), "{said}");
    let refuses = |edit: &dyn Fn(String) -> String, expected: &[&str]| {
        let (status, said) = check(&shards, edit);
        assert!(status != Some(0) && expected.iter().all(|part| said.contains(part)), "{expected:?}: {said}");
    };
    refuses(
        &|text| text.replace("sites.sh.instances.s3", "sites.bj.instances.s3").replace("sh.s3", "bj.s3"),
        &["bj.s3", "another site"],
    );
    let channel = "\n[channels.copy]\nfrom = 'sh.s1'\nto = 'sh.s2'\ntables = ['shop.*']\n";
    refuses(&|text| text + channel, &["channels.copy", "twice"]);
    refuses(&|text| text.replace("server_id = 7700", "server_id = 2"), &["global-server-id", "sh.s2"]);

    let tables = "USE shop; CREATE TABLE events (v INT); CREATE TABLE plain (id INT PRIMARY KEY) ENGINE = MyISAM; \
        CREATE TABLE items (id INT PRIMARY KEY, a INT, CONSTRAINT owner FOREIGN KEY (a) REFERENCES accounts (id) ON DELETE CASCADE); \
        ALTER TABLE accounts ADD extra INT; SET GLOBAL binlog_row_metadata = MINIMAL";
    shards.servers[1].execute(tables).await;
    let expected = [
        "warning  [global-no-key]",
        "error    [global-table]",
        "warning  [global-differs]",
        "error    [global-metadata]",
    ];
    refuses(&|text| text, &expected);
    // MySQL logs the rows of a cascade since 9.6.
    let version = shards.servers[1].text("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'").await;
    let (_, said) = check(&shards, |text| text);
    assert_eq!(said.contains("foreign key owner of table shop.items at sh.s2"), version.is_empty(), "{said}");

    let account = "CREATE USER narrow@'%'; GRANT SELECT ON weft.* TO narrow@'%'";
    shards.servers[0].execute(account).await;
    refuses(
        &|text| text.replacen("mysql://root@", "mysql://narrow@", 1),
        &["grant-global", "GRANT SELECT ON `shop`.*"],
    );
}

#[tokio::test]
async fn members_of_both_flavours_are_refused_by_check_and_by_a_node() {
    if !has_mysql("members_of_both_flavours_are_refused_by_check_and_by_a_node") {
        return;
    }
    let mut options = ShardsOptions::of(Flavour::MariaDb);
    options.servers[2] = ServerOptions::of(Flavour::MySql, 3);
    let mut shards = Shards::prepare(options).await;
    let (status, said) = check(&shards, |text| text);
    assert!(
        status == Some(1) && said.contains("[global-flavour]") && said.contains("sh.s3 runs MySQL"),
        "{said}"
    );
    shards.nodes.start(0);
    assert_ne!(shards.nodes.wait_end(0), Some(0));
    assert!(shards.nodes.log(0).contains("global-flavour"), "{}", shards.nodes.log(0));
}

async fn apply_refuses_what_would_change_the_meaning_of_the_log(flavour: Flavour) {
    let schema = format!("{ACCOUNTS_SQL}; CREATE DATABASE crm; CREATE TABLE crm.leads (id INT PRIMARY KEY)");
    let shards = Shards::start(ShardsOptions { schema, ..ShardsOptions::of(flavour) }).await;
    let refusal = shards.apply(|text| text.replace("server_id = 7700", "server_id = 7701"), &[]).await;
    assert!(refusal.as_ref().is_err_and(|why| why.contains("cannot change from 7700")), "{refusal:?}");
    let widen = |text: String| text.replace("\"shop.*\"", "\"shop.*\", \"crm.*\"");
    let refusal = shards.apply(widen, &[]).await;
    assert!(
        refusal.as_ref().is_err_and(|why| why.contains("global-reroute") && why.contains("crm.leads")),
        "{refusal:?}"
    );

    let route = "[[sites.sh.instances.all.global.route]]\ntables = ['shop.items_*']\nto = 'shop.items'\n";
    shards.apply(|text| text + route, &[]).await.expect("no table has that name yet");
    shards.apply(widen, &["--accept", "global-reroute"]).await.expect("the operator has decided");
    shards.sync().await;
    for (shard, server) in shards.servers.iter().enumerate() {
        let table = format!("shop.items_{shard}");
        let sql = format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY); INSERT INTO {table} VALUES ({shard}); INSERT INTO crm.leads VALUES ({shard})"
        );
        server.execute(&sql).await;
    }
    let replica = cluster_tests::shards::GlobalReplica::of(&shards).await;
    for table in ["shop.items", "crm.leads"] {
        assert_eq!(replica.rows(&format!("SELECT * FROM {table}")).await, ["0", "1", "2"], "{table}");
    }
    let (status, _, refusal) = shards.weft(&["instance", "switch", GLOBAL, "--to", "127.0.0.1:1"]).await;
    assert!(status == Some(1) && refusal.contains("global instance"), "{refusal}");
    let (status, _, refusal) = shards.weft(&["instance", "sync", "sh.s1"]).await;
    assert!(status == Some(1) && refusal.contains("not a global instance"), "{refusal}");
}

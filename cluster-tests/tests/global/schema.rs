//! Routes, and schema changes that reach the shards at different times.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Flavour;
use cluster_tests::shards::{
    ACCOUNTS_SQL, ACCOUNTS_TABLE, AccountHomes, GLOBAL, GlobalReplica, Shards, ShardsOptions, SumWatch,
    Transfers,
};
use cluster_tests::wait::wait_until;
use serde_json::Value;

cluster_tests::on_both_flavours! {
    slow_sixty_four_tables_stay_correct_through_rolling_changes_that_are_each_logged_once
    an_incompatible_alter_stops_the_log_and_a_skip_resumes_the_other_tables
    a_replica_gets_the_same_values_while_columns_of_every_kind_are_added_and_widened
    tables_are_created_renamed_truncated_and_dropped_once
}

const ROUTES: &str = "[[sites.sh.instances.all.global.route]]\ntables = ['shop_*.orders_*']\nto = 'shop.orders'\n\
                      [[sites.sh.instances.all.global.route]]\ntables = ['shop.countries']\nonly_from = 'sh.s1'\n";

/// The statements that the replica has run, from its own binlog.
async fn statements(replica: &GlobalReplica, beginning: &str) -> Vec<String> {
    let mut events = Vec::new();
    for file in replica.server.binlog_files().await {
        events.extend(replica.server.binlog_events(&file, 4).await);
    }
    events.iter().filter_map(|event| Some(event[event.find(beginning)?..].to_owned())).collect()
}

/// The log's report of what it waits for.
async fn wait_of(shards: &Shards) -> Value {
    wait_until(PATIENCE, "the log waits", async || {
        let shown = shards.show().await?;
        Some(shown["wait"].clone()).filter(|wait| wait["can_skip"] == true).ok_or(shown.to_string())
    })
    .await
}

async fn slow_sixty_four_tables_stay_correct_through_rolling_changes_that_are_each_logged_once(
    flavour: Flavour,
) {
    let schema = "CREATE DATABASE shop; CREATE DATABASE shop_{shard}; CREATE TABLE shop.countries (code CHAR(2) PRIMARY KEY)";
    let options = ShardsOptions { schema: schema.to_owned(), ..ShardsOptions::of(flavour) };
    let shards = Shards::prepare(options.nodes(3).more(ROUTES)).await;
    let tables = Vec::from_iter(
        (0..64).map(|number| (number % 3, format!("shop_{}.orders_{number:02}", number % 3 + 1))),
    );
    let create = |table: &str| {
        format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, balance INT NOT NULL, note VARCHAR(9) DEFAULT 'n', old INT NOT NULL DEFAULT 3)"
        )
    };
    // Half of the tables exist before the log does.
    for (shard, table) in &tables[..32] {
        shards.servers[*shard].execute(&create(table)).await;
    }
    let mut shards = shards;
    shards.nodes.start_all().await;
    shards.sync().await;
    let mut homes = AccountHomes::default();
    for (number, (shard, table)) in (0_u32..).zip(&tables) {
        if number >= 32 {
            shards.servers[*shard].execute(&create(table)).await;
        }
        homes.open(&shards.servers[*shard], table, 10 * number..10 * number + 2).await;
    }
    for server in &shards.servers {
        server.execute("INSERT INTO shop.countries VALUES ('cn'), ('de')").await;
    }
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, "shop.orders", homes.total()).await;
    let transfers = Transfers::start(homes, 6);

    for clause in [
        "ADD tag VARCHAR(5) NOT NULL DEFAULT 'new' AFTER id",
        "MODIFY balance BIGINT NOT NULL",
        "RENAME COLUMN note TO memo",
        "DROP old",
    ] {
        for (number, (shard, table)) in tables.iter().enumerate() {
            shards.servers[*shard].execute(&format!("ALTER TABLE {table} {clause}")).await;
            if number % 16 == 0 {
                transfers.wait_for(30).await;
            }
            if number == 40 && clause.starts_with("RENAME") {
                // The next merger must find the unfinished change in the log.
                shards.sync().await;
                assert_eq!(shards.show().await.expect("it merges")["unfinished"][0]["table"], "shop.orders");
                let merging = shards.merging_node().await;
                shards.nodes.kill9(merging);
                shards.sync().await;
                shards.nodes.start(merging);
            }
        }
    }
    assert!(transfers.finish().await.xa > 50);
    replica.catch_up(&shards.sync().await).await;
    watch.finish().await;

    let mut expected = Vec::new();
    for (shard, table) in &tables {
        expected.extend(shards.servers[*shard].text(&format!("SELECT * FROM {table}")).await);
    }
    expected.sort();
    assert_eq!(replica.rows("SELECT * FROM shop.orders").await, expected);
    assert_eq!(replica.rows("SELECT * FROM shop.countries").await, ["cn", "de"]);
    let alters = statements(&replica, "ALTER TABLE `shop`.`orders`").await;
    let wanted = [
        "ADD COLUMN `tag`",
        "MODIFY COLUMN `balance` bigint",
        "RENAME COLUMN `note` TO `memo`",
        "DROP COLUMN `old`",
    ];
    assert!(
        alters.len() == 4 && alters.iter().zip(wanted).all(|(sql, clause)| sql.contains(clause)),
        "{alters:#?}"
    );
    assert_eq!(shards.show().await.expect("it merges")["unfinished"], Value::Array(Vec::new()));
}

async fn an_incompatible_alter_stops_the_log_and_a_skip_resumes_the_other_tables(flavour: Flavour) {
    let schema = format!("{ACCOUNTS_SQL}; CREATE TABLE shop.notes (id INT PRIMARY KEY, v INT)");
    let shards = Shards::start(ShardsOptions { schema, ..ShardsOptions::of(flavour) }.nodes(3)).await;
    let homes = shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let transfers = Transfers::start(homes, 7);
    let (status, _, refusal) = shards.weft(&["instance", "skip", GLOBAL]).await;
    assert_eq!(status, Some(1), "a log that waits for nothing has nothing to skip: {refusal}");

    let alter = "ALTER TABLE shop.notes MODIFY v VARCHAR(20)";
    shards.servers[1].execute(&format!("{alter}; INSERT INTO shop.notes VALUES (1, 'text')")).await;
    let wait = wait_of(&shards).await;
    let reason = wait["reason"].as_str().unwrap_or_default();
    assert!(
        wait["member"] == "sh.s2" && reason.contains("shop.notes at sh.s2 has the column `v` varchar(20)"),
        "{wait}"
    );
    let (status, _, why) = shards.weft(&["instance", "sync", GLOBAL, "--timeout", "1s"]).await;
    assert!(status == Some(1) && why.contains("shop.notes"), "{why}");
    let (_, shown, _) = shards.weft(&["status"]).await;
    assert!(shown.contains("unfinished change of shop.notes"), "{shown}");

    let (status, out, err) = shards.weft(&["instance", "skip", GLOBAL]).await;
    assert!(status == Some(0) && out.contains("shop.notes"), "{out}{err}");
    shards.servers[0].execute("INSERT INTO shop.notes VALUES (2, 2)").await;
    transfers.wait_for(100).await;
    replica.catch_up(&shards.sync().await).await;
    assert!(replica.rows("SELECT * FROM shop.notes").await.is_empty(), "the table's rows are omitted");
    let (_, audit, _) = shards.weft(&["audit"]).await;
    assert!(audit.lines().any(|line| line.contains("skip") && line.contains("shop.notes")), "{audit}");

    for shard in [0, 2] {
        shards.servers[shard].execute(alter).await;
    }
    shards.sync().await;
    shards.servers[2].execute("INSERT INTO shop.notes VALUES (3, 'again')").await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
    assert_eq!(replica.rows("SELECT * FROM shop.notes").await, ["3|again"]);
}

/// A type, a value of it, and a wider type.
const WIDENED: [(&str, &str, &str); 13] = [
    ("TINYINT", "-128", "BIGINT"),
    ("INT UNSIGNED", "4000000000", "BIGINT"),
    ("DECIMAL(5,2)", "-123.45", "DECIMAL(30,12)"),
    ("FLOAT", "0.1", "DOUBLE"),
    ("CHAR(3) CHARACTER SET utf8mb4", "'é😀'", "VARCHAR(300) CHARACTER SET utf8mb4"),
    ("VARCHAR(9) CHARACTER SET latin1", "'café'", "TEXT CHARACTER SET latin1"),
    ("VARBINARY(4)", "x'00ff'", "MEDIUMBLOB"),
    ("DATETIME", "'2020-02-03 04:05:06'", "DATETIME(6)"),
    ("TIMESTAMP(1) NULL", "'2020-02-03 04:05:06.7'", "TIMESTAMP(4) NULL"),
    ("TIME(1)", "'-838:00:01.5'", "TIME(3)"),
    ("BIT(3)", "5", "BIT(33)"),
    ("ENUM('a','b')", "'b'", "ENUM('a','b','c')"),
    ("SET('a','b')", "'a,b'", "SET('a','b','c','d','e','f','g','h','i')"),
];
const ADDED: [&str; 14] = [
    "BOOL NOT NULL DEFAULT TRUE",
    "INTEGER NOT NULL",
    "NUMERIC(6,2) DEFAULT '-1.5'",
    "DOUBLE PRECISION DEFAULT 2.25",
    "VARCHAR(70) DEFAULT 'it''s'",
    "CHAR(80) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL DEFAULT 'né'",
    "BINARY(3) DEFAULT 'a'",
    "TEXT NOT NULL",
    "JSON",
    "DATE DEFAULT '2001-02-03'",
    "DATETIME(2) NOT NULL DEFAULT '2001-02-03 04:05:06'",
    "YEAR DEFAULT 1999",
    "ENUM('x','y') NOT NULL",
    "SET('x','y') DEFAULT 'y'",
];

async fn a_replica_gets_the_same_values_while_columns_of_every_kind_are_added_and_widened(flavour: Flavour) {
    let list = |parts: Vec<String>| parts.join(", ");
    let columns =
        list(WIDENED.iter().enumerate().map(|(at, (narrow, ..))| format!("w{at} {narrow}")).collect());
    let schema = format!("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, {columns})");
    let shards = Shards::start(ShardsOptions { schema, ..ShardsOptions::of(flavour) }).await;
    let replica = GlobalReplica::of(&shards).await;
    let widen = WIDENED.iter().enumerate().map(|(at, (.., wide))| format!("MODIFY w{at} {wide}"));
    let add = ADDED.iter().enumerate().map(|(at, definition)| format!("ADD a{at} {definition} AFTER id"));
    let alter = format!("ALTER TABLE shop.t {}", list(widen.chain(add).collect()));
    let values = list(WIDENED.iter().map(|(_, value, _)| (*value).to_owned()).collect());

    shards.servers[0].execute(&alter).await;
    shards.sync().await;
    for (shard, id) in [(1, 10), (2, 20)] {
        let writes = format!(
            "INSERT INTO shop.t VALUES ({id}, {values}), ({id} + 1, {values}); INSERT INTO shop.t (id) VALUES ({id} + 2); \
             UPDATE shop.t SET w0 = 7 WHERE id = {id}; DELETE FROM shop.t WHERE id = {id} + 1"
        );
        shards.servers[shard].execute(&format!("{writes}; {alter}")).await;
    }
    replica.catch_up(&shards.sync().await).await;
    assert_eq!(replica.rows("SELECT * FROM shop.t").await, shards.rows("SELECT * FROM shop.t").await);
    let definition = "SELECT ordinal_position, column_name, column_type, is_nullable, collation_name, column_default \
                      FROM information_schema.columns WHERE table_schema = 'shop' ORDER BY 1";
    assert_eq!(replica.server.text(definition).await, shards.servers[0].text(definition).await);
    assert_eq!(statements(&replica, "ALTER TABLE `shop`.`t`").await.len(), 1);
}

async fn tables_are_created_renamed_truncated_and_dropped_once(flavour: Flavour) {
    let shards = Shards::start(ShardsOptions::of(flavour)).await;
    let replica = GlobalReplica::of(&shards).await;
    let everywhere = async |sql: &str| {
        for (shard, server) in shards.servers.iter().enumerate() {
            server.execute(&format!("USE shop; {}", sql.replace('#', &shard.to_string()))).await;
        }
        replica.catch_up(&shards.sync().await).await;
    };
    everywhere(
        "CREATE TABLE parents (id SERIAL, name VARCHAR(9), PRIMARY KEY (id)) PARTITION BY HASH (id) PARTITIONS 2; \
         CREATE TABLE items (id INT PRIMARY KEY, account INT, FOREIGN KEY (account) REFERENCES accounts (id)); \
         CREATE TABLE events (v INT); CREATE TABLE copied LIKE items; CREATE TABLE selected (PRIMARY KEY (id)) SELECT # AS id; \
         INSERT INTO parents VALUES (1#, 'p'); INSERT INTO items VALUES (#, NULL); INSERT INTO copied VALUES (#, NULL); \
         INSERT INTO events VALUES (1), (1); DELETE FROM events LIMIT 1; CREATE INDEX by_name ON parents (name)",
    )
    .await;
    for table in ["parents", "items", "events", "copied", "selected"] {
        let sql = format!("SELECT * FROM shop.{table}");
        assert_eq!(replica.rows(&sql).await, shards.rows(&sql).await, "{table}");
    }
    everywhere("RENAME TABLE parents TO people; INSERT INTO people VALUES (2#, 'q'); TRUNCATE copied; DROP TABLE items").await;
    assert_eq!(
        replica.rows("SHOW TABLES IN shop").await,
        ["accounts", "copied", "events", "people", "selected"]
    );
    assert_eq!(
        replica.rows("SELECT * FROM shop.people").await,
        shards.rows("SELECT * FROM shop.people").await
    );
    assert!(replica.rows("SELECT * FROM shop.copied").await.is_empty());
    for statement in ["RENAME TABLE", "TRUNCATE TABLE", "DROP TABLE", "ALTER TABLE `shop`"] {
        assert_eq!(statements(&replica, statement).await.len(), 1, "{statement}");
    }
}

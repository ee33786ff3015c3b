//! Runs the manual's commands for the binlog server and for point-in-time recovery, exactly as they are
//! written.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster_tests::manual::{code_block, shell_function};
use cluster_tests::nodes::{Deployment, program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};

use super::site::{BINLOG, Site, options, output, wait_archived, wait_replicated, with_standby};
use crate::ddl::support::{TWO_WAYS, pass, wait_alike, wait_held};
use crate::pair::{Pair, SH};
use crate::switch::promote;

on_both_flavours! {
    a_dropped_table_is_recovered_from_a_backup_and_the_archive_over_a_switch
}

const GUIDE: &str = concat!(
    include_str!("../../../../docs/guides/attach-a-replica.md"),
    include_str!("../../../../docs/guides/point-in-time-recovery.md"),
);

fn block(text: &str) -> String {
    code_block(GUIDE, text)
}

pub fn change_source(flavour: Flavour) -> String {
    block(if flavour.is_mariadb() { "CHANGE MASTER TO" } else { "CHANGE REPLICATION SOURCE TO" })
        .trim()
        .to_owned()
}

pub fn debezium_properties() -> Vec<String> {
    block("database.hostname").lines().map(str::to_owned).collect()
}

pub fn run_sql(server: &Server, sql: &[u8]) {
    let mut client =
        server.aim(server.flavour().client_program()).stdin(Stdio::piped()).spawn().expect("it is installed");
    client.stdin.take().expect("piped").write_all(sql).expect("it reads");
    assert!(client.wait().expect("it ends").success());
}

async fn a_dropped_table_is_recovered_from_a_backup_and_the_archive_over_a_switch(flavour: Flavour) {
    let ((mut first, second), scratch) =
        tokio::join!(with_standby(flavour), Server::start(options(flavour, 30)));
    let mut site = Site::new(1, &[&first, &second], "heartbeat = 'off'", BINLOG);
    site.nodes.start_all().await;
    first
        .execute("RENAME TABLE shop.t TO shop.orders; INSERT INTO shop.orders VALUES (1, 'in the backup')")
        .await;
    let backup = Backup::of(&first).await;
    first.execute("INSERT INTO shop.orders VALUES (2, 'first'); FLUSH BINARY LOGS; UPDATE shop.orders SET v = CONCAT(v, '!')").await;
    wait_replicated(&first, &second).await;
    site.wait_archived(0, &first).await;
    first.kill9();
    promote(&second).await;
    second.execute("INSERT INTO shop.orders VALUES (3, 'second')").await;
    let rows = second.text("SELECT * FROM shop.orders").await;
    let until = drop_orders(&second).await;
    site.wait_archived(0, &second).await;

    backup.recover(&site.nodes, [&second, &scratch], &until);
    assert_eq!(second.text("SELECT * FROM shop.orders").await, rows);
}

#[tokio::test]
async fn a_dropped_table_is_recovered_while_a_channel_runs() {
    const ROWS: &str = "SELECT * FROM shop.orders ORDER BY id";
    let create = "CREATE TABLE orders (id INT PRIMARY KEY, v VARCHAR(20))";
    let (mut pair, scratch) = tokio::join!(
        Pair::servers(create, "binlog = {}", TWO_WAYS),
        Server::start(options(Flavour::MariaDb, 30))
    );
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    sh.execute("INSERT INTO shop.orders VALUES (1, 'in the backup')").await;
    let backup = Backup::of(sh).await;
    sh.execute("INSERT INTO shop.orders VALUES (2, 'in the binlog')").await;

    // The other site has dropped the table too.
    let until = drop_orders(sh).await;
    pass(deployment, "DROP TABLE").await;
    wait_alike(deployment, &[sh, bj]).await;
    wait_archived(deployment, SH, sh).await;
    backup.recover(deployment, [sh, &scratch], &until);
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text(ROWS).await, ["1|in the backup", "2|in the binlog"]);

    // The other site still has the table, and writes to it.
    sh.execute("DROP TABLE shop.orders").await;
    let number = wait_held(deployment, "bj.main", "DROP TABLE").await.number.expect("it waits").to_string();
    bj.execute("UPDATE shop.orders SET v = 'after the drop' WHERE id = 2").await;
    let tools = [
        ("dump_bj", bj.aim(Flavour::MariaDb.dump_program())),
        ("at_primary", sh.aim(Flavour::MariaDb.client_program())),
    ];
    let exchanged =
        [("658233", &*number), ("mariadb-dump -h db1.bj", "dump_bj"), ("mariadb -h db1.sh", "at_primary")];
    type_block(deployment, "mariadb-dump -h db1.bj", &tools, &exchanged);
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(sh.text(ROWS).await, ["1|in the backup", "2|after the drop"]);
}

/// Drops the table in a second of its own, and returns that time.
async fn drop_orders(server: &Server) -> String {
    tokio::time::sleep(Duration::from_secs(1)).await;
    let until = server.text("SELECT CONCAT(UTC_TIMESTAMP())").await.concat();
    server.execute("DROP TABLE shop.orders").await;
    until
}

/// A dump of the schema `shop`, and its binlog position.
struct Backup {
    dump: Vec<u8>,
    file: String,
    position: u64,
}

impl Backup {
    async fn of(server: &Server) -> Backup {
        let (file, position) = server.binlog_position().await;
        let flavour = server.flavour();
        let dump = output(
            server
                .aim(flavour.dump_program())
                .args(["--single-transaction", "--databases", "shop"])
                .args((!flavour.is_mariadb()).then_some("--set-gtid-purged=OFF")),
        );
        Backup { dump, file, position }
    }

    /// Types the guide's four commands.
    fn recover(&self, nodes: &Deployment, [primary, scratch]: [&Server; 2], until: &str) {
        std::fs::write(nodes.directory.path().join("backup.sql"), &self.dump).expect("writable");
        let (flavour, position) = (primary.flavour(), format!("={}", self.position));
        let tools = [
            ("at_scratch", scratch.aim(flavour.client_program())),
            ("at_primary", primary.aim(flavour.client_program())),
            ("dump_scratch", scratch.aim(flavour.dump_program())),
            ("printer", flavour.binlog_printer()),
        ];
        let exchanged = [
            ("binlog.000042", &*self.file),
            ("=1234", &*position),
            ("2026-12-17 13:45:07", until),
            ("mariadb-dump -h scratch", "dump_scratch"),
            ("mysqldump -h scratch", "dump_scratch"),
            ("mariadb -h scratch", "at_scratch"),
            ("mysql -h scratch", "at_scratch"),
            ("mariadb -h db1.sh", "at_primary"),
            ("mysql -h db1.sh", "at_primary"),
            ("mariadb-binlog", "printer"),
            ("mysqlbinlog", "printer"),
        ];
        let words = if flavour.is_mariadb() { "| mariadb -h scratch" } else { "| mysql -h scratch" };
        type_block(nodes, words, &tools, &exchanged);
    }
}

/// Runs the guide's block that has these words in a shell that knows `weft` and these tools, after exchanging some texts.
fn type_block(nodes: &Deployment, words: &str, tools: &[(&str, Command)], exchanged: &[(&str, &str)]) {
    let mut weft = Command::new(program());
    weft.env("WEFT_ADMIN", nodes.admin_url(0));
    let typed = exchanged.iter().fold(block(words), |typed, (old, new)| typed.replace(old, new));
    let functions: String = tools.iter().map(|(name, command)| shell_function(name, command)).collect();
    let script = shell_function("weft", &weft) + &functions + &typed;
    output(Command::new("bash").args(["-eo", "pipefail", "-c", &script]).current_dir(nodes.directory.path()));
}

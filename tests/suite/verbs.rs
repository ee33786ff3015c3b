//! Tests the subcommands for channels, nodes, instances, conflicts and comparisons against a fake node.

use weft::config::Address;

use crate::admin::{command, start, words};
use crate::program::{ConfigFile, Ended};

async fn run(address: &Address, text: &str) -> Ended {
    command(words(&format!("{text} --admin {address}"))).await
}

/// Standard output of a command that must do it.
async fn said(address: &Address, text: &str) -> String {
    let ended = run(address, text).await;
    assert_eq!((ended.status, ended.stderr.as_str()), (0, ""), "{text}: {ended:?}");
    ended.stdout
}

#[tokio::test]
async fn a_channel_is_shown_as_the_file_that_puts_it_back_and_is_removed() {
    let (_, server, address) = start().await;
    let listed = said(&address, "channel list").await;
    assert!(listed.starts_with("CHANNEL") && listed.contains("orders: no node has reported"), "{listed}");
    let settings = said(&address, "channel show orders --toml").await;
    assert!(settings.contains("between = [\"sh.main\", \"bj.main\"]"), "{settings}");
    let json: serde_json::Value =
        serde_json::from_str(&said(&address, "channel show orders --json").await).expect("JSON");
    assert_eq!(json["settings"]["between"][1], "bj.main");
    let file = ConfigFile::new(&settings);
    let put = said(&address, &format!("channel put orders --file {} --dry-run", file.name())).await;
    assert!(put.ends_with("dry_run = true\nthis would change; nothing was applied\n"), "{put}");
    let missed = run(&address, &format!("channel put orders --file {}", file.name())).await;
    assert!(missed.status == 1 && missed.stderr.contains("every site: bj: "), "{missed:?}");
    let odd = ConfigFile::new("between: x");
    let refused = run(&address, &format!("channel put orders --file {}", odd.name())).await;
    assert!(refused.status == 2 && refused.one_line().contains(odd.name()), "{refused:?}");
    assert!(said(&address, "channel remove orders --dry-run").await.contains("would change"));
    let unknown = run(&address, "channel remove more --dry-run").await;
    assert_eq!(
        (unknown.status, unknown.one_line()),
        (1, "weft: there is no channel more; the available names are: orders")
    );
    server.stop().await;
}

#[tokio::test]
async fn nodes_and_instances_are_shown_and_another_primary_is_named() {
    let (_, server, address) = start().await;
    assert_eq!(said(&address, "node list").await, "NODE  SITE  ALIVE  LEADER\nsh-1  sh    yes    yes\n");
    assert!(said(&address, "node remove sh-1 --dry-run").await.contains("would change"));
    let listed = said(&address, "instance list").await;
    assert_eq!(listed, "INSTANCE  SITE  SERVERS\nsh.main   sh    db1:3306\n");
    let shown = said(&address, "instance show sh.main").await;
    assert!(shown.starts_with("sh.main at site sh: db1:3306\n"), "{shown}");
    let switched = said(&address, "instance switch sh.main --to db2:3306 --dry-run").await;
    assert!(switched.contains("would change"), "{switched}");
    let refused = run(&address, "instance switch sh.main --to db3:3306").await;
    assert_eq!((refused.status, refused.one_line()), (1, "weft: db3:3306 is read-only"));
    let odd = run(&address, "instance switch sh.main --to db3:one").await;
    let said = "weft: --to: \"db3:one\" is not the address of a server; write host:port, such as db2.sh:3306";
    assert_eq!((odd.status, odd.one_line()), (2, said));
    let by_program = reqwest::Client::new().post(format!("http://{address}/v1/instances/sh.main/switch"));
    let answer = by_program.body("{\"to\":\"db3:one\"}").send().await.expect("answered");
    let (code, text) = (answer.status().as_u16(), answer.text().await.expect("text"));
    assert!(code == 400 && text.contains("write host:port"), "{code} {text}");
    server.stop().await;
}

#[tokio::test]
async fn a_table_is_shown_as_it_was() {
    let (_, server, address) = start().await;
    let shown = said(&address, "instance schema sh.main --table shop.t --at 2026-12-17T13:45:07Z").await;
    let wanted = "sh.main at SCN 2026-12-17 13:45:07\n\n\
                  shop.t\nCOLUMN  TYPE     NULL  PRIMARY KEY  DEFAULT\nid      int(11)  no    1            \
                  -\na later statement may have changed this definition: ALTER TABLE orders at SCN 1-1-5\n";
    assert_eq!(shown, wanted);
    let json = said(&address, "instance schema sh.main --json").await;
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!((&json["scn"], &json["tables"][0]["table"]), (&"now".into(), &"shop.orders".into()));
    server.stop().await;
}

#[tokio::test]
async fn conflicts_are_listed_shown_and_replayed() {
    let (_, server, address) = start().await;
    let none = said(&address, "conflicts list bj.main --table t --key 42").await;
    assert!(none.contains(r#""table":"t","key":"42","before":null,"limit":50"#), "{none}");
    let listed = said(&address, "conflicts list bj.main --before 8").await;
    assert!(
        listed.contains("7   2000-02-29 00:00:00  orders   sh.main  shop.t  id = 1  incoming-won"),
        "{listed}"
    );
    let shown = said(&address, "conflicts show bj.main 7").await;
    for line in [
        "conflict 7 of shop.t: id = 1, incoming-won",
        "written  2000-02-28 23:59:59 UTC at sh.main  2000-02-28 23:59:59 UTC at bj.main",
        "v        a                                   b                                   *",
        "w        NULL                                NULL",
        "to restore the losing row, run weft conflicts replay bj.main 7",
    ] {
        assert!(shown.lines().any(|shown| shown == line), "{line}\n{shown}");
    }
    let missing = run(&address, "conflicts show bj.main 9").await;
    assert!(missing.status == 1 && missing.one_line().contains("bj.main has no conflict 9"), "{missing:?}");
    assert_eq!(said(&address, "conflicts replay bj.main 7").await, "replay conflict 7 of bj.main: done\n");
    let refused = run(&address, "conflicts replay bj.main 8").await;
    assert_eq!((refused.status, refused.one_line()), (1, "weft: the row was changed"));
    server.stop().await;
}

#[tokio::test]
async fn a_node_is_had_to_compare_and_what_it_found_is_the_exit_status() {
    let (_, server, address) = start().await;
    let begun = said(&address, "verify start orders").await;
    assert_eq!(begun, "started comparison 3 of orders; to see the result, run weft verify show 3\n");
    assert!(said(&address, "verify list").await.contains("3   orders   running"));
    let running = run(&address, "verify show 3").await;
    assert_eq!((running.status, running.stdout.as_str()), (3, "comparison 3 of orders: running\n"));
    assert_eq!(said(&address, "verify stop 3").await, "stop comparison 3: done\n");
    let unknown = run(&address, "verify show 4").await;
    assert!(unknown.status == 3 && unknown.one_line().contains("no verify run 4"), "{unknown:?}");
    server.stop().await;
}

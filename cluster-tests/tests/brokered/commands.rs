//! Operators' commands that involve both sites work through a faulty broker.

use cluster_tests::brokers::{FaultySqs, section};
use weft_actors::testing::broker::BrokerFaults;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, IsolatedHosts, NAMES, PLAIN_TABLE, SH};

#[tokio::test]
async fn slow_copy_ddl_verify_repair_and_apply_succeed() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::STANDARD);
    let tables = "CREATE DATABASE shop; CREATE DATABASE crm; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(200)); \
                  CREATE TABLE shop.carts LIKE shop.t; CREATE TABLE crm.t LIKE shop.t";
    let more =
        format!("{}{BOTH_WAYS}start = \"copy\"\nddl = \"replicate\"\n", section(&sqs.keys(), &NAMES[..2]));
    let mut sites = hosts.sites(1, tables, &more).await;
    let fill = "INSERT INTO shop.t SELECT seq, SHA2(seq, 512) FROM shop.seq_1_to_20000; INSERT INTO shop.carts VALUES (1, '')";
    sites.servers[SH].execute(fill).await;
    sites.deployment.start_all().await;
    sites.wait_equal(&["shop.t", "shop.carts"]).await;
    sites.wait_healthy().await;
    let (sh, bj) = (&sites.servers[SH], &sites.servers[BJ]);

    sh.execute("ALTER TABLE shop.t ADD COLUMN note INT; UPDATE shop.t SET note = 1 WHERE id < 100").await;
    sites.wait_equal(&["shop.t"]).await;
    assert_eq!(bj.text("SELECT SUM(note) FROM shop.t").await, ["99"]);

    sh.execute("TRUNCATE shop.carts").await;
    let is_held = |status: &weft_actors::status::StatusReport| {
        status.channels.iter().flat_map(|one| &one.held).any(|held| held.number.is_some())
    };
    sites.wait_status(SH, "the table is held", is_held).await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.carts").await, ["1"]);
    sites.weft(SH, "held pass --all").await;
    sites.wait_equal(&["shop.carts"]).await;

    sites.weft(SH, "verify start orders --wait").await;
    bj.execute("SET sql_log_bin = 0; UPDATE shop.t SET v = 'damaged' WHERE id = 7").await;
    let (status, printed) = sites.try_weft(BJ, "verify start orders --wait").await;
    assert_eq!(status, Some(1), "{printed}");
    sites.weft(SH, "repair orders --right sh.main --apply").await;
    sites.wait_equal(&["shop.t"]).await;
    assert_eq!(bj.text("SELECT v = SHA2(7, 512) FROM shop.t WHERE id = 7").await, ["1"]);

    sites.edit_config(|text| {
        text + "[channels.crm]\nfrom = \"sh.main\"\nto = \"bj.main\"\ntables = [\"crm.*\"]\n"
    });
    sites.weft(SH, "apply --config weft.toml").await;
    sites.wait_status(BJ, "the new channel exists", |status| status.channels.len() == 3).await;
    sites.wait_healthy().await;
    sh.execute("INSERT INTO crm.t VALUES (1, 'new')").await;
    sites.wait_equal(&["crm.t"]).await;

    sites.edit_config(|text| text.replace("region =", "delay_max = \"9s\"\nregion ="));
    let (status, printed) = sites.try_weft(SH, "apply --config weft.toml").await;
    assert!(status != Some(0) && printed.contains("brokers"), "the section is read at startup: {printed}");
}

#[tokio::test]
async fn a_wait_and_a_switchover_prove_that_changes_have_arrived() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::STANDARD);
    let sites = hosts.running(1, PLAIN_TABLE, &sqs.keys(), BOTH_WAYS).await;
    for (id, command) in [(1, "wait"), (2, "switchover orders")] {
        sites.servers[SH].execute(&format!("INSERT INTO shop.t VALUES ({id}, '')")).await;
        sites.weft(SH, &format!("{command} --from sh.main --to bj.main --timeout 2m")).await;
        assert_eq!(sites.servers[BJ].text("SELECT MAX(id) FROM shop.t").await, [id.to_string()], "{command}");
    }
    assert_eq!(sites.servers[SH].text("SELECT @@read_only").await, ["1"]);
}

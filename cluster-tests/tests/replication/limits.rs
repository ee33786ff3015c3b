//! Tests the settings that slow a direction down to protect its target: `limit` and `replica_lag_max`.

use std::time::{Duration, Instant};

use cluster_tests::nodes::run_program;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::copy::weft;
use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_rows};
use crate::switch::replicate;

on_both_flavours! {
    a_replica_that_stands_stops_the_direction_until_it_goes_on_or_is_gone
}

const TABLE: &str = "CREATE TABLE shop.t (id INT AUTO_INCREMENT PRIMARY KEY)";
const COUNT: &str = "SELECT COUNT(*) FROM shop.t";

fn edit_config(pair: &Pair, old: &str, new: &str) {
    let text = std::fs::read_to_string(pair.deployment.config()).expect("readable");
    assert!(text.contains(old), "{text}");
    std::fs::write(pair.deployment.config(), text.replace(old, new)).expect("writable");
}

#[tokio::test]
async fn a_limit_holds_within_a_tenth_and_is_changed_while_it_runs() {
    let pair = Pair::start(TABLE, &format!("{ONE_WAY}limit = {{ rows = 1000 }}\n")).await;
    pair.sh.execute(&["INSERT INTO shop.t SELECT NULL FROM shop.seq_1_to_100"; 2_000].join(";")).await;
    let count = async || (pair.bj.query::<f64>(COUNT).await[0], Instant::now());
    wait_rows(&pair.bj, "SELECT COUNT(*) > 1000 FROM shop.t", &["1"]).await;
    let before = count().await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let after = count().await;
    let rate = (after.0 - before.0) / (after.1 - before.1).as_secs_f64();
    assert!((900.0..1_100.0).contains(&rate), "{rate} rows a second");
    assert_eq!(pair.state(ChannelState::Running).await.code, Some(StopCode::Throttled));

    // The rest would take three minutes.
    edit_config(&pair, "rows = 1000", "bytes = '20MiB'");
    let config = pair.deployment.config().display().to_string();
    let (status, out, err) =
        run_program(&["apply", "--config", &config, "--admin", &pair.deployment.admin_url(SH)]);
    assert_eq!(status, Some(0), "{out}{err}");
    wait_rows(&pair.bj, COUNT, &["200000"]).await;
}

async fn a_replica_that_stands_stops_the_direction_until_it_goes_on_or_is_gone(flavour: Flavour) {
    let mut pair =
        Pair::servers_of([flavour; 2], TABLE, "", &format!("{ONE_WAY}replica_lag_max = '2s'\n")).await;
    let mut replica =
        Server::start(ServerOptions::of(flavour, 13).gtid_domain(12).arg("--read-only=ON")).await;
    replicate(&replica, &pair.bj).await;
    let without = format!("url = \"{}\"", pair.bj.url());
    let with = format!("urls = {:?}", [replica.url(), pair.bj.url()]);
    edit_config(&pair, &without, &with);
    pair.deployment.start_all().await;
    for (held, all) in [("1", "2"), ("3", "4"), ("5", "6")] {
        replica.execute("STOP REPLICA").await;
        pair.sh.execute("INSERT INTO shop.t VALUES ()").await;
        wait_rows(&pair.bj, COUNT, &[held]).await;
        // The time that is promised: `replica_lag_max` and a second.
        pair.sh.execute("DO SLEEP(3); INSERT INTO shop.t VALUES ()").await;
        pair.stop(StopCode::Throttled, &[&format!("replica {} of bj.main", replica.endpoint().address())])
            .await;
        assert_eq!(pair.bj.text(COUNT).await, [held]);
        match held {
            "1" => replica.execute("START REPLICA").await,
            "3" => apply(&pair, &with, &without).await,
            _ => replica.kill9(),
        }
        wait_rows(&pair.bj, COUNT, &[all]).await;
        if held == "3" {
            replica.execute("START REPLICA").await;
            apply(&pair, &without, &with).await;
            pair.untroubled(BJ, "sh.main").await;
        }
        if held != "5" {
            wait_rows(&replica, COUNT, &[all]).await;
        }
    }
    // Nothing captures bj, so only the direction knows which of its servers is the primary.
    let (status, out, err) =
        run_program(&["verify", "start", "orders", "--wait", "--admin", &pair.deployment.admin_url(SH)]);
    assert_eq!(status, Some(0), "{out}{err}");
}

async fn apply(pair: &Pair, old: &str, new: &str) {
    edit_config(pair, old, new);
    weft(&pair.deployment, "apply", 0).await;
}

//! Wrong settings give errors that name the key to change.

use std::path::Path;

use cluster_tests::brokers::{BrokerProcess, section};
use weft::config::Deployment;
use weft_actors::status::broker::BrokerState;

use crate::support::{BOTH_WAYS, BROKER_HOST, IsolatedHosts, NAMES, PLAIN_TABLE, SH};

const TOKEN: &str = "token_file = 'token'\n";
const SITES: &str = "sites.sh.nodes.sh-1.peer = '10.0.0.1:7400'\nsites.bj.nodes.bj-1.peer = '10.0.0.2:7400'\n\
                     sites.gz.nodes.gz-1.peer = '10.0.0.3:7400'\n";

fn problem(top: &str, sections: &str) -> Option<String> {
    let text = format!("cluster = 'shop'\n{top}{sections}");
    Deployment::parse(Path::new("weft.toml"), &text).err().map(|problem| problem.to_string())
}

#[test]
fn an_invalid_section_is_refused_with_its_key() {
    let bus = |keys: &str| format!("{SITES}[brokers.bus]\nsites = ['sh', 'bj']\n{keys}\n");
    let (nats, sqs) = ("url = 'nats://mq'\n", "url = 'sqs://mq/123'\nregion = 'eu-west-1'\n");
    assert_eq!(problem(TOKEN, &bus(nats)), None);
    assert!(problem("", &bus(nats)).is_some_and(|problem| problem.contains("set token_file")));
    for (keys, key) in [
        ("url = 'kafka://u:sesame@mq'".to_owned(), "brokers.bus.url"),
        ("url = 'sqs://mq/123'".to_owned(), "brokers.bus.region"),
        (format!("{sqs}prefix = 'weft.shop'"), "brokers.bus.prefix"),
        (format!("{sqs}prefix = '{}'", "w".repeat(76)), "brokers.bus.prefix"),
        (format!("{sqs}password_file = 'p'"), "brokers.bus.password_file"),
        (format!("{nats}prefix = 'weft.>'"), "brokers.bus.prefix"),
        (format!("{nats}cert = 'c'"), "brokers.bus.key"),
        ("url = 'amqp://mq'\nprefix = 'amq.weft'".to_owned(), "brokers.bus.prefix"),
        (format!("{nats}delay_max = '2m'"), "brokers.bus.delay_max"),
        (format!("{nats}[brokers.two]\n{nats}sites = ['gz', 'gz']"), "brokers.two.sites"),
        (format!("{nats}[brokers.two]\n{nats}sites = ['gz', 'hk']"), "brokers.two.sites"),
        (format!("{nats}[brokers.two]\n{nats}sites = ['gz', 'sh', 'bj']"), "brokers.two.sites"),
        (
            format!("{nats}[brokers.two]\n{nats}sites = ['gz', 'sh']\nprefix = 'weft-shop-bus'"),
            "brokers.two.prefix",
        ),
    ] {
        let problem = problem(TOKEN, &bus(&keys)).unwrap_or_else(|| panic!("{keys} is accepted"));
        assert!(problem.contains(key) && !problem.contains("sesame"), "{keys}: {problem}");
    }
}

#[test]
fn two_nodes_may_have_one_address_only_if_no_site_reaches_both_directly() {
    let same = SITES.replace("10.0.0.2", "10.0.0.1");
    let bus = |sites: &str| format!("{same}[brokers.bus]\nurl = 'nats://mq'\nsites = {sites}\n");
    assert_eq!(problem(TOKEN, &bus("['sh', 'bj', 'gz']")), None);
    assert!(problem(TOKEN, &bus("['sh', 'bj']")).is_some_and(|problem| problem.contains("bj-1.peer")));
}

#[tokio::test]
async fn a_wrong_password_is_reported_by_the_check_and_the_status() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let nats = BrokerProcess::nats(BROKER_HOST, &[]).await;
    let keys = format!("url = \"nats://guest@{}\"\npassword_file = \"password\"\n", nats.address);
    let mut sites = hosts.sites(1, PLAIN_TABLE, &(section(&keys, &NAMES[..2]) + BOTH_WAYS)).await;
    let check = "check --config weft.toml --site sh";
    let (status, printed) = sites.try_weft(SH, check).await;
    assert!(status == Some(2) && printed.contains("brokers.bus.password_file"), "{printed}");
    sites.write("password", "sesame\n");
    let (status, printed) = sites.try_weft(SH, check).await;
    assert!(status == Some(1) && printed.contains("brokers.bus.allow_plaintext"), "{printed}");

    sites.edit_config(|text| text.replace("password_file =", "allow_plaintext = true\npassword_file ="));
    let (status, printed) = sites.try_weft(SH, check).await;
    let names_key = |text: &str| text.contains("brokers.bus.password_file") && !text.contains("sesame");
    assert!(status == Some(1) && printed.contains("[broker-refused]") && names_key(&printed), "{printed}");
    sites.deployment.start(SH);
    let status = sites
        .wait_status(SH, "the login is refused", |status| {
            status.nodes[0].brokers[0].state == BrokerState::Refused
        })
        .await;
    assert!(status.nodes[0].brokers[0].reason.as_deref().is_some_and(names_key), "{:?}", status.nodes);

    drop(nats);
    let (status, printed) = sites.try_weft(SH, check).await;
    assert!(status == Some(1) && printed.contains("[broker-unreachable]"), "{printed}");
}

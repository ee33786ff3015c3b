//! Types the commands of the guide "Replicate through a message broker", with a RabbitMQ that uses TLS.

use std::process::Command;

use cluster_tests::manual::{code_block, shell_function};
use cluster_tests::nodes::program;
use cluster_tests::ports::Port;
use weft_sinks::testing::RabbitMqServer;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, BrokeredSites, IsolatedHosts, PLAIN_TABLE, SH, run};

const GUIDE: &str = include_str!("../../../docs/guides/replicate-through-a-broker.md");

/// Runs the guide's block that contains `text`, and returns what it printed.
async fn typed(mut shell: Command, rabbitmq: &RabbitMqServer, text: &str) -> (Option<i32>, String) {
    let functions = shell_function("weft", &Command::new(program()))
        + &shell_function("rabbitmqctl", &rabbitmq.control_command());
    shell.args(["-e", "-c", &(functions + &code_block(GUIDE, text))]);
    run(shell).await
}

async fn typed_at(sites: &BrokeredSites, node: usize, rabbitmq: &RabbitMqServer, text: &str) -> String {
    let (status, printed) = typed(sites.on_machine_of(node, Command::new("sh")), rabbitmq, text).await;
    assert_eq!(status, Some(0), "{text}: {printed}");
    printed
}

#[tokio::test]
async fn slow_the_guide_connects_two_sites() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let port = Port::take();
    let address = format!("{BROKER_HOST}:{}", port.number());
    let block = code_block(GUIDE, "[brokers.bus]").replace("mq.example.com", &address);
    let (top, section) = block.split_at(block.find("[brokers.bus]").expect("it is there"));
    let mut sites = hosts.sites(1, PLAIN_TABLE, &format!("{section}ca = \"mq.pem\"\n{BOTH_WAYS}")).await;
    sites.edit_config(|text| text.replace("token_file = \"token\"\n", top));

    let certified = rcgen::generate_simple_self_signed([BROKER_HOST.to_string()]).expect("a certificate");
    sites.write("mq.pem", &certified.cert.pem());
    sites.write("mq.key", &certified.signing_key.serialize_pem());
    let directory = sites.deployment.directory.path().to_owned();
    let tls = format!(
        "listeners.ssl.1 = {address}\nssl_options.certfile = {0}/mq.pem\nssl_options.keyfile = {0}/mq.key",
        directory.display()
    );
    let Some(rabbitmq) = RabbitMqServer::start_with(&tls) else { return };

    typed_at(&sites, SH, &rabbitmq, "openssl rand").await;
    let (status, printed) = sites.try_weft(SH, "check --config weft.toml --site sh").await;
    assert!(
        status == Some(1) && printed.contains("brokers.bus.password_file"),
        "there is no user yet: {printed}"
    );
    let mut at_broker = Command::new("sh");
    at_broker.current_dir(&directory);
    let (status, printed) = typed(at_broker, &rabbitmq, "add_user").await;
    assert_eq!(status, Some(0), "{printed}");
    assert!(typed_at(&sites, SH, &rabbitmq, "weft check").await.contains("ready"));
    sites.deployment.start_all().await;
    sites.wait_healthy().await;
    let printed = typed_at(&sites, BJ, &rabbitmq, "weft status").await;
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    for shown in code_block(GUIDE, "BROKER").lines() {
        assert!(printed.lines().any(|line| words(line) == words(shown)), "{shown} is not in {printed}");
    }
    sites.exchange_rows(1).await;
}

//! Lets Confluent's Python client decode the Avro of every type, and the library of Standard Webhooks verify a signature.

use std::process::Command;
use std::sync::mpsc::channel;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;
use weft_sinks::testing::{MockKafka, MockRegistry, serve_http};

use crate::site::{LENIENT, Site, consumers, feed, printed, source_of};

on_both_flavours! {
    confluents_client_decodes_every_type_to_the_value_that_the_json_has
}

fn python(program: &str, arguments: &[&str]) -> Vec<String> {
    printed(Command::new(consumers().join("bin/python")).arg(source_of(program)).args(arguments))
}

async fn confluents_client_decodes_every_type_to_the_value_that_the_json_has(flavour: Flavour) {
    let (kafka, registry) = (MockKafka::start(), MockRegistry::start());
    kafka.create_topic("all", 8);
    let sink = format!(
        "url = '{}'\ntopic = 'all'\nformat = 'avro'\nschema_registry.url = '{}'",
        kafka.url(),
        registry.url
    );
    let site = Site::start(flavour, "DO 1", &feed("orders", "", &sink)).await;
    site.wait_for("orders", ChannelState::Running, 0).await;
    let columns = site.write_every_type().await;
    let first = columns[0].0;
    let changes = format!("UPDATE t{first} SET n = 1 WHERE id = 0; UPDATE t{first} SET id = -1 WHERE id = 0");
    site.server.execute(&format!("{LENIENT}; {changes}")).await;
    let rows = 3 + columns.iter().map(|(_, column)| column.values.len()).sum::<usize>();
    site.wait_for("orders", ChannelState::Running, rows as u64 + 1).await;
    let lines = site
        .read("orders", &format!("format=debezium-typed&after=oldest&limit={}", rows + columns.len()))
        .await;
    let file = site.nodes.directory.path().join("lines");
    std::fs::write(&file, lines).expect("writable");
    let arguments = [&*kafka.bootstrap_servers(), &registry.url, "all", &file.display().to_string()];
    assert_eq!(python("tests/avro_values.py", &arguments), [rows.to_string()]);
}

#[tokio::test]
async fn the_library_of_standard_webhooks_accepts_the_signature() {
    const SECRET: &str = "whsec_c2VjcmV0IG9mIHRoZSB0ZXN0cywgbG9uZyBlbm91Z2g=";
    let (tell, requests) = channel();
    let address = serve_http(move |request| (tell.send(request).map_or(500, |()| 200), String::new()));
    let sink = format!("url = 'http://{address}'\nsecret_file = 'secret'\nheaders.X-Team = 'shop'");
    let mut site =
        Site::new(Flavour::MariaDb, "CREATE TABLE t (id INT PRIMARY KEY)", &feed("orders", "", &sink)).await;
    std::fs::write(site.nodes.directory.path().join("secret"), format!("\u{feff}{SECRET}\r\n"))
        .expect("writable");
    site.nodes.start_all().await;
    site.wait_for("orders", ChannelState::Running, 0).await;
    site.server.execute("INSERT INTO shop.t VALUES (1)").await;
    let request = requests.recv_timeout(PATIENCE).expect("the row is sent");
    assert_eq!(request.header("x-team"), Some("shop"));
    assert_eq!(python("tests/signature.py", &[SECRET, &request.head, &request.body]), ["valid"]);
    assert_eq!(
        python("tests/signature.py", &[SECRET, &request.head, &request.body.replace('1', "2")]),
        ["invalid"]
    );
}

//! Each kind of broker, on a real server or an emulator.

use std::time::Duration;

use cluster_tests::brokers::{
    AWS_SECRET, AWS_SESSION_TOKEN, BrokerProcess, FaultySqs, SharedRabbitMq, queue_of, section, sqs_python,
};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::wait::wait_until;
use cluster_tests::workload::TABLES_SQL;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::json;
use weft_actors::testing::broker::BrokerFaults;

use crate::support::{BJ, BOTH_WAYS, BROKER_HOST, IsolatedHosts, NAMES, PLAIN_TABLE, SH, run};

async fn conflicting_writes_converge(hosts: &IsolatedHosts, keys: &str) {
    let sites = hosts.running(1, TABLES_SQL, keys, BOTH_WAYS).await;
    sites.write_conflicts_for(Duration::from_secs(5)).await;
    assert!(sites.metric(SH, "weft_broker_sent_messages_total", "").await > 10.0);
    assert_eq!(sites.metric(SH, "weft_link_peers", "").await, 0.0, "no node has connected directly");
    let (_, printed) = sites.try_weft(SH, "check --config weft.toml --site sh").await;
    assert!(!printed.contains("[broker-"), "{printed}");
}

#[tokio::test]
async fn conflicting_writes_converge_through_rabbitmq() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let Some(rabbitmq) = SharedRabbitMq::start(BROKER_HOST) else { return };
    conflicting_writes_converge(&hosts, &rabbitmq.keys()).await;
}

#[tokio::test]
async fn conflicting_writes_converge_through_nats() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let nats = BrokerProcess::nats(BROKER_HOST, &[]).await;
    conflicting_writes_converge(&hosts, &nats.keys).await;
}

#[tokio::test]
async fn conflicting_writes_converge_through_moto() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let moto = BrokerProcess::moto(BROKER_HOST).await;
    conflicting_writes_converge(&hosts, &moto.keys).await;
}

/// Prints the header `Authorization` that botocore computes for the request in its argument.
const SIGN_WITH_BOTOCORE: &str = r#"
import json, sys
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
given = json.loads(sys.argv[1])
headers = {name: given["headers"][name] for name in ("content-type", "x-amz-target")}
request = AWSRequest("POST", given["url"], headers, given["body"].encode())
signer = SigV4Auth(Credentials(*given["keys"]), "sqs", "us-east-1")
request.context["timestamp"] = given["headers"]["x-amz-date"]
signer._modify_request_before_signing(request)
text = signer.string_to_sign(request, signer.canonical_request(request))
signer._inject_signature_to_request(request, signer.signature(text, request))
print(request.headers["Authorization"])
"#;

#[tokio::test]
async fn sqs_signatures_match_those_of_botocore_and_follow_the_credentials_file() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let sqs = FaultySqs::start(BROKER_HOST, BrokerFaults::default());
    let keys = sqs.keys() + "credentials_file = \"aws\"\n";
    let mut sites = hosts.sites(1, PLAIN_TABLE, &(section(&keys, &NAMES[..2]) + BOTH_WAYS)).await;
    let file = |id: &str, more: &str| {
        format!(
            "\u{feff}[default]\r\naws_access_key_id = {id}\r\naws_secret_access_key = {AWS_SECRET}\r\n{more}"
        )
    };
    sites.write("aws", &file("first", ""));
    sites.deployment.start_all().await;
    sites.wait_healthy().await;
    let with_token = format!("aws_session_token = {AWS_SESSION_TOKEN}\r\n");
    for (id, more, token) in [("first", "", None), ("second", &*with_token, Some(AWS_SESSION_TOKEN))] {
        sites.write("aws", &file(id, more));
        let signed_with_key = async || {
            let mut requests = sqs.last_requests();
            requests.retain(|_, request| request.headers["authorization"].contains(&format!("={id}/")));
            if requests.len() >= 3 { Ok(requests) } else { Err(format!("{:?}", requests.keys())) }
        };
        for (action, request) in wait_until(PATIENCE, "the key is used", signed_with_key).await {
            let url = format!("http://{}/", sqs.address);
            let given = json!({ "url": url, "headers": request.headers, "body": request.body, "keys": [id, AWS_SECRET, token] });
            let mut python = sqs_python();
            python.args(["-c", SIGN_WITH_BOTOCORE, &given.to_string()]);
            assert_eq!(run(python).await.1.trim(), request.headers["authorization"], "{action}");
        }
    }
    assert!(sqs.last_requests()["ReceiveMessage"].body.contains(&format!("/123456789012/{}", queue_of(""))));
}

#[tokio::test]
async fn certificates_are_checked_between_nodes_and_with_the_broker() {
    let Some(hosts) = IsolatedHosts::pair() else { return };
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "the authority");
    let authority =
        CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("signed");
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let certify = |name: &str, address: String| {
        let key = KeyPair::generate().expect("a key");
        let certificate = CertificateParams::new([address]).expect("an address").signed_by(&key, &authority);
        std::fs::write(path(&format!("{name}.pem")), certificate.expect("signed").pem()).expect("writable");
        std::fs::write(path(&format!("{name}.key")), key.serialize_pem()).expect("writable");
    };
    std::fs::write(path("ca.pem"), authority.pem()).expect("writable");
    certify("nats", BROKER_HOST.to_string());
    certify("sh", hosts.hosts[SH].address.to_string());
    certify("bj", "10.9.9.9".to_owned());
    let flags = [("tlscert", "nats.pem"), ("tlskey", "nats.key"), ("tlscacert", "ca.pem")];
    let mut arguments = Vec::from(flags.map(|(flag, file)| format!("--{flag}={}", path(file))));
    arguments.push("--tlsverify".to_owned());
    let nats = BrokerProcess::nats(BROKER_HOST, &arguments).await;

    let files = format!(
        "ca = {:?}\ncert = {:?}\nkey = {:?}\n",
        path("ca.pem"),
        path("${SITE}.pem"),
        path("${SITE}.key")
    );
    let keys = format!("url = \"nats+tls://guest:guest@{}\"\n{files}[tls]\n{files}", nats.address);
    let mut sites = hosts.sites(1, PLAIN_TABLE, &(section(&keys, &NAMES[..2]) + BOTH_WAYS)).await;
    sites.deployment.sites.iter_mut().for_each(|site| site.environment.push(("SITE", site.name.clone())));
    [SH, BJ].into_iter().for_each(|node| sites.deployment.start(node));
    sites
        .wait_status(SH, "the certificate of bj-1 is refused", |status| {
            status
                .channels
                .iter()
                .any(|one| one.reason.as_ref().is_some_and(|why| why.contains("TLS with node bj-1")))
        })
        .await;
    certify("bj", hosts.hosts[BJ].address.to_string());
    sites.wait_healthy().await;
    sites.exchange_rows(1).await;
}

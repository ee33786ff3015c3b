//! Tests that real nodes deliver alerts to a fake webhook and a fake mail relay.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_tests::nodes::Deployment;
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// What a receiver was sent, a text each. It refuses the first that is a message.
type Inbox = Arc<Mutex<Vec<String>>>;

async fn receiver<F>(serve: fn(BufReader<TcpStream>, Inbox) -> F) -> (u16, Inbox)
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
    let (port, inbox) = (listener.local_addr().expect("it is bound").port(), Inbox::default());
    let filled = inbox.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(stream), filled.clone()));
        }
    });
    (port, inbox)
}

/// Whether it is taken.
fn keep(inbox: &Inbox, text: String) -> bool {
    let mut all = inbox.lock().expect("nobody panics");
    all.push(text);
    all.len() > 1
}

/// The lines up to one that is `last`.
async fn read_up_to(stream: &mut BufReader<TcpStream>, last: &str) -> std::io::Result<String> {
    let mut text = String::new();
    while stream.read_line(&mut text).await? > 0 && !text.ends_with(&format!("\n{last}\r\n")) {}
    Ok(text)
}

async fn http(mut stream: BufReader<TcpStream>, inbox: Inbox) -> std::io::Result<()> {
    let head = read_up_to(&mut stream, "").await?;
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    let status = if keep(&inbox, String::from_utf8_lossy(&body).into_owned()) { 200 } else { 503 };
    stream.write_all(format!("HTTP/1.1 {status} \r\nconnection: close\r\n\r\n").as_bytes()).await
}

async fn smtp(mut stream: BufReader<TcpStream>, inbox: Inbox) -> std::io::Result<()> {
    let (mut said, mut answer) = (String::new(), "220 relay\r\n");
    loop {
        stream.write_all(answer.as_bytes()).await?;
        if stream.read_line(&mut said).await? == 0 {
            return Ok(());
        }
        answer = "250 ok\r\n";
        if said.ends_with("RCPT TO:<gone@example.com>\r\n") {
            answer = "550 no such user\r\n";
        } else if said.ends_with("DATA\r\n") {
            stream.write_all(b"354 go on\r\n").await?;
            let mail = read_up_to(&mut stream, ".").await?.replace("=\r\n", "");
            if !keep(&inbox, format!("{said}{mail}")) {
                answer = "451 later\r\n";
            }
        }
    }
}

/// Those that were taken and have these words, once there is one.
async fn taken(inbox: &Inbox, words: &str) -> Vec<String> {
    wait_until(Duration::from_secs(180), words, async || {
        let all = inbox.lock().expect("nobody panics").clone();
        let found: Vec<String> = all.iter().skip(1).filter(|text| text.contains(words)).cloned().collect();
        if found.is_empty() { Err(format!("{all:#?}")) } else { Ok(found) }
    })
    .await
}

#[tokio::test]
async fn a_webhook_and_a_relay_that_refuse_at_first_are_told_once_of_an_alert_and_of_its_end() {
    let ((hook_port, hook), (relay_port, relay)) = (receiver(http).await, receiver(smtp).await);
    let (beat_port, beats) = receiver(http).await;
    let (sh, bj) = tokio::join!(Server::start(ServerOptions::new(11)), Server::start(ServerOptions::new(12)));
    let more = format!(
        "[channels.orders]\nbetween = ['sh.main', 'bj.main']\ntables = ['shop.*']\n\
         [alerts]\nwebhook = 'http://127.0.0.1:{hook_port}/hunter2'\nheartbeat = 'http://127.0.0.1:{beat_port}/hunter2'\n\
         email = {{ relay = 'smtp://127.0.0.1:{relay_port}', from = 'weft@example.com', to = ['gone@example.com', 'b@example.com'] }}\n"
    );
    let mut deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", &more);
    deployment.start_all().await;
    let compared = async |different: u64| {
        let found =
            json!([{ "channel": "orders", "left": "sh.main", "right": "bj.main", "different": different }]);
        let request = deployment.client.post(format!("{}/v1/compared", deployment.admin_url(0))).json(&found);
        request.send().await.and_then(reqwest::Response::error_for_status).expect("the node takes it");
    };
    let summary = "sh.main and bj.main differ in 3 keys of channel orders";
    let (firing, resolved) = (format!("FIRING: {summary}"), format!("RESOLVED: {summary}"));

    compared(3).await;
    let body: Value = serde_json::from_str(&taken(&hook, &firing).await[0]).expect("JSON");
    let mut alerts = body["alerts"].as_array().expect("a list").iter();
    let alert =
        alerts.find(|alert| alert["labels"]["alertname"] == "WeftSitesDiffer").expect("it is reported");
    assert_eq!((&alert["status"], &alert["annotations"]["summary"]), (&json!("firing"), &json!(summary)));
    let mail = taken(&relay, &firing).await.remove(0);
    for part in
        ["RCPT TO:<b@example.com>", "Subject: [test] FIRING: ", "Run `weft repair orders` to see which site"]
    {
        assert!(mail.contains(part), "{part}: {mail}");
    }

    compared(0).await;
    for inbox in [&hook, &relay] {
        taken(inbox, &resolved).await;
        assert_eq!(taken(inbox, &firing).await.len(), 1);
    }
    taken(&beats, "").await;
    let log = deployment.log(0) + &deployment.log(1);
    assert!(
        log.contains("status 503") && log.contains("451") && log.contains("550") && !log.contains("hunter2"),
        "{log}"
    );
}

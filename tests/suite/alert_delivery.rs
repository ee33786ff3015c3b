//! Tests `weft alerts test` against a fake chat webhook and a fake mail relay on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};

use serde_json::Value;

use crate::program::{ConfigFile, Ended, weft};

type Conversation = fn(BufReader<TcpStream>, Sender<String>) -> std::io::Result<()>;

/// Its port, and the messages that it accepts.
fn receiver(converse: Conversation) -> (u16, Receiver<String>) {
    let (listener, (accepted, inbox)) =
        (TcpListener::bind("127.0.0.1:0").expect("a loopback port"), channel());
    let port = listener.local_addr().expect("it is bound").port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = converse(BufReader::new(stream), accepted.clone());
        }
    });
    (port, inbox)
}

fn read_up_to(stream: &mut BufReader<TcpStream>, end: &str) -> std::io::Result<String> {
    let mut text = String::new();
    while stream.read_line(&mut text)? > 0 && !text.ends_with(end) {}
    Ok(text)
}

/// Answers 200 whatever it thinks of the message.
fn robot(mut stream: BufReader<TcpStream>, accepted: Sender<String>) -> std::io::Result<()> {
    let head = read_up_to(&mut stream, "\r\n\r\n")?;
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let answer = match serde_json::from_slice::<Value>(&body)?["text"]["content"].as_str() {
        Some(text) => {
            accepted.send(text.to_owned()).map(|()| r#"{"errcode":0,"errmsg":"ok"}"#).unwrap_or_default()
        }
        None => r#"{"errcode":40008,"errmsg":"invalid message type"}"#,
    };
    write!(stream.get_mut(), "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{answer}")
}

/// Refuses the recipient `gone`.
fn relay(mut stream: BufReader<TcpStream>, accepted: Sender<String>) -> std::io::Result<()> {
    let (mut answer, mut recipient) = ("220 relay", String::new());
    loop {
        write!(stream.get_mut(), "{answer}\r\n")?;
        answer = match read_up_to(&mut stream, "\r\n")?.trim_end() {
            "" => return Ok(()),
            "RCPT TO:<gone@example.com>" => "550 no such user",
            "DATA" => {
                stream.get_mut().write_all(b"354 go on\r\n")?;
                read_up_to(&mut stream, "\r\n.\r\n")?;
                accepted.send(recipient.clone()).map(|()| "250 ok").unwrap_or_default()
            }
            command => {
                recipient += command.strip_prefix("RCPT TO:").unwrap_or_default();
                "250 ok"
            }
        };
    }
}

fn send_test_alert(alerts: &str) -> Ended {
    let file = ConfigFile::new(&format!("cluster = 'shop'\n{alerts}"));
    weft(&["alerts", "test", "--config", file.name()])
}

#[test]
fn a_robot_that_refuses_with_status_200_fails_the_test_until_its_format_is_named() {
    let (port, inbox) = receiver(robot);
    let alerts = format!("[alerts]\nwebhook = 'http://127.0.0.1:{port}/send?key=hunter2'\n");
    let refused = send_test_alert(&alerts);
    assert!(refused.status == 1 && !format!("{refused:?}").contains("hunter2"), "{refused:?}");
    assert!(refused.stdout.contains("40008") && refused.stdout.contains("alerts.format"), "{refused:?}");
    let accepted = send_test_alert(&format!("{alerts}format = 'wecom'"));
    assert_eq!((accepted.status, accepted.stdout.as_str()), (0, "webhook: accepted\n"));
    assert!(inbox.try_recv().is_ok_and(|text| text.contains("test alert")));
}

#[test]
fn a_refused_recipient_keeps_the_alert_from_nobody_else() {
    let (port, inbox) = receiver(relay);
    let ended = send_test_alert(&format!(
        "[alerts.email]\nrelay = 'smtp://127.0.0.1:{port}'\nfrom = 'weft@example.com'\n\
         to = ['a@example.com', 'gone@example.com', 'B <b@example.com>']"
    ));
    assert!(ended.status == 1 && ended.stdout.contains("gone@example.com: FAILED"), "{ended:?}");
    let mut delivered = Vec::from_iter(inbox.try_iter());
    delivered.sort();
    assert_eq!(delivered, ["<a@example.com>", "<b@example.com>"]);
}

#[test]
fn a_test_without_receivers_is_refused() {
    let ended = send_test_alert("");
    assert!(ended.status == 2 && ended.one_line().contains("alerts.webhook"), "{ended:?}");
}

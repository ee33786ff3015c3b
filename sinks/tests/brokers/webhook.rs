//! Tests the webhook sink against a small HTTP server.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use weft_sinks::testing::serve_http;
use weft_sinks::{SinkError, SinkOptions};

use crate::{Certificate, PASSWORD, assert_fails, check, of_size, options, publish, rows, take_over};

/// Heads and bodies.
pub type Requests = Arc<Mutex<Vec<(String, String)>>>;

/// Starts a server that replies to each request with `status`, which may be followed by headers, and `body`.
/// Returns its address and the requests.
pub async fn listen(status: &str, body: &str, tls: Option<TlsAcceptor>) -> (String, Requests) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, requests) = (listener.local_addr().unwrap().to_string(), Requests::default());
    let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let noted = requests.clone();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let _ = match &tls {
                Some(tls) => async { serve(tls.accept(socket).await?, &answer, &noted).await }.await,
                None => serve(socket, &answer, &noted).await,
            };
        }
    });
    (address, requests)
}

async fn serve(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    answer: &str,
    noted: &Requests,
) -> std::io::Result<()> {
    let mut socket = BufReader::new(socket);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if socket.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        socket.read_exact(&mut body).await?;
        noted.lock().unwrap().push((head, String::from_utf8(body).unwrap()));
        socket.write_all(answer.as_bytes()).await?;
        socket.flush().await?;
    }
}

async fn answered(status: &str, body: &str, messages: usize) -> Result<(), SinkError> {
    let (address, requests) = listen(status, body, None).await;
    let outcome =
        publish(&options(&format!("http://weft:{PASSWORD}@{address}/in?k=1")), &rows("", 0..messages)).await;
    assert_eq!(requests.lock().unwrap().len(), 1);
    outcome
}

#[tokio::test]
async fn a_batch_is_one_post_of_lines_and_an_empty_one_is_none() {
    let (address, requests) = listen("202 Accepted", "thanks", None).await;
    let (mut publisher, progress) =
        take_over(&options(&format!("http://{address}/in?k=1")), 1).await.unwrap();
    assert_eq!(progress, None);
    for batch in [0..2, 2..2, 2..3] {
        publisher.publish(&rows("", batch), "p").await.unwrap();
    }
    let requests = requests.lock().unwrap();
    let bodies: Vec<&str> = requests.iter().map(|(_, body)| body.as_str()).collect();
    assert_eq!(bodies, ["{\"n\":0}\n{\"n\":1}\n", "{\"n\":2}\n"]);
    let head = &requests[0].0;
    for line in ["POST /in?k=1 HTTP/1.1", "content-type: application/x-ndjson", "weft-feed: orders"] {
        assert!(head.lines().any(|sent| sent == line), "no {line} in {head}");
    }
    assert!(!head.contains("authorization"), "{head}");
}

#[tokio::test]
async fn a_password_is_a_token_without_a_user_and_replaces_that_of_the_url() {
    for (login, expected) in [("", "Bearer sesame"), ("weft:old@", "Basic d2VmdDpzZXNhbWU=")] {
        let (address, requests) = listen("200 OK", "", None).await;
        let options =
            SinkOptions { password: Some(PASSWORD.into()), ..options(&format!("http://{login}{address}")) };
        publish(&options, &rows("", 0..1)).await.unwrap();
        let head = &requests.lock().unwrap()[0].0;
        assert!(head.contains(&format!("authorization: {expected}\r\n")), "{head}");
    }
}

#[tokio::test]
async fn the_status_says_what_the_caller_does_next() {
    for (kind, statuses) in [
        ("Unreachable", &[408, 429, 500, 502, 503][..]),
        ("Stopped", &[301, 302, 307, 401, 403, 404, 405]),
        ("Refused", &[400, 409, 422]),
    ] {
        for status in statuses {
            let outcome = answered(&format!("{status} So\r\nlocation: /elsewhere"), "", 2).await;
            assert_fails(outcome, kind, &format!("returned {status}"));
        }
    }
}

#[tokio::test]
async fn retry_after_is_seconds_or_a_date_and_an_hour_at_most() {
    let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(600));
    for (header, seconds) in [("7", 7..=7), (&date, 500..=600), ("999999", 3600..=3600), ("soon", 0..=0)] {
        let outcome = answered(&format!("429 Wait\r\nretry-after: {header}"), "", 1).await;
        let Err(SinkError::Unreachable { retry_after, .. }) = outcome else { panic!("{outcome:?}") };
        assert!(seconds.contains(&retry_after.unwrap_or_default().as_secs()), "{header}: {retry_after:?}");
    }
}

#[tokio::test]
async fn a_refusal_has_the_start_of_the_body_without_the_secrets_that_it_repeats() {
    let body = format!("no field x\n{PASSWORD} d2VmdDpzZXNhbWU= /in?k=1 {}", "and so on ".repeat(10_000));
    let error = assert_fails(
        answered("422 No", &body, 1).await,
        "Refused { index: Some(0)",
        "no field x *** *** ***",
    );
    assert!(error.to_string().len() < 500, "{error}");
    assert_fails(answered("422 No", "", 2).await, "Refused { index: None", "");
}

#[tokio::test]
async fn https_is_checked_against_the_given_authority() {
    let certificate = Certificate::new();
    let (address, requests) = listen("200 OK", "", Some(certificate.serving(None).into())).await;
    certificate.is_needed_and_enough_for(&format!("https://{address}"), &rows("", 0..1)).await;
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_certificate_that_is_the_given_authority_is_trusted_until_it_expires() {
    for (last_year, is_trusted) in [(2999, true), (2001, false)] {
        let certificate = Certificate::like_openssls(last_year);
        let (address, _) = listen("200 OK", "", Some(certificate.serving(None).into())).await;
        let url = format!("https://{address}");
        let trusting =
            |ca: &Certificate| SinkOptions { ca: Some(ca.made.cert.pem().into()), ..options(&url) };
        assert_eq!(publish(&trusting(&certificate), &rows("", 0..1)).await.is_ok(), is_trusted);
        let same_name = trusting(&Certificate::like_openssls(2999));
        assert_fails(publish(&same_name, &rows("", 0..1)).await, "Stopped", "`ca` to the authority");
    }
}

#[tokio::test]
async fn a_webhook_gets_the_client_certificate_and_the_headers() {
    let (server, client) = (Certificate::new(), Certificate::new());
    let (address, requests) = listen("200 OK", "", Some(server.serving(Some(&client)).into())).await;
    let (ca, headers) = (Some(server.made.cert.pem().into()), vec![("X-Api-Key".to_owned(), "7".to_owned())]);
    let without = SinkOptions { ca, headers, ..options(&format!("https://{address}")) };
    assert!(publish(&without, &rows("", 0..1)).await.is_err());
    publish(&SinkOptions { identity: Some(client.identity()), ..without }, &rows("", 0..1)).await.unwrap();
    let requests = requests.lock().unwrap();
    assert!(requests.len() == 1 && requests[0].0.contains("x-api-key: 7\r\n"), "{requests:?}");
}

#[tokio::test]
async fn the_size_that_a_webhook_accepts_is_remembered_and_accepted_lines_are_not_repeated() {
    // The numbers of accepted lines and of refusals, and whether the webhook has asked for a pause.
    let seen = Arc::new(Mutex::new((0, 0, false)));
    let noted = seen.clone();
    let address = serve_http(move |request| {
        let (lines, refusals, has_paused) = &mut *noted.lock().unwrap();
        let status = if request.body.len() > 10_000 {
            *refusals += 1;
            413
        } else if *lines > 20 && !std::mem::replace(has_paused, true) {
            429
        } else {
            *lines += request.body.lines().count();
            200
        };
        (status, String::new())
    });
    let (mut publisher, _) = take_over(&options(&format!("http://{address}")), 1).await.unwrap();
    let batch = of_size(999, rows("", 0..64));
    assert_fails(publisher.publish(&batch, "").await, "Unreachable", "429");
    let unsent = publisher.take_unsent().unwrap();
    for messages in [&unsent, &batch, &batch] {
        publisher.publish(messages, "").await.unwrap();
    }
    assert_eq!(*seen.lock().unwrap(), (3 * 64, 3, true));
    let too_large = [rows("", 0..2), of_size(10_001, rows("", 2..3))].concat();
    assert_fails(publisher.publish(&too_large, "").await, "Refused { index: Some(2)", "returned 413");
}

#[tokio::test]
async fn a_check_posts_an_empty_batch_and_fails_only_if_that_is_not_about_its_content() {
    for (status, is_usable) in [("200 OK", true), ("400 Empty", true), ("401 No", false), ("404 No", false)] {
        let (address, requests) = listen(status, "", None).await;
        assert_eq!(check(&options(&format!("http://{address}")), "").await.is_ok(), is_usable, "{status}");
        assert_eq!(requests.lock().unwrap()[0].1, "");
    }
}

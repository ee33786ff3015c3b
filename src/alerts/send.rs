//! Delivers alerts to a webhook and by email. Errors name only the host and port of an address, because the
//! rest may be secret.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lettre::address::{Address, Envelope};
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{Message, SmtpTransport, Transport};
use reqwest::{Client, Proxy, Url};
use rustls::RootCertStore;
use tokio::sync::oneshot;
use weft_sinks::webhook_client;

use super::episodes::{Addressee, AlertReceiver};
use super::message::AlertMessage;
use crate::cause::root_cause;
use crate::config::{AlertReceivers, ConfigProblem, Deployment, MailRelay, RelayTls, process_environment};
use crate::peer::pem;

/// The timeout for a webhook's response, and for each command to a mail relay.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// How much of a webhook's response is read.
const ANSWER_BYTES_MAX: usize = 16 << 10;

/// Why a message was not delivered. The caller retries it.
#[derive(Debug, thiserror::Error)]
#[error("{place} did not accept the message: {cause}")]
pub struct DeliveryError {
    place: String,
    cause: String,
}

/// Sends messages to the receivers of one configuration.
pub struct AlertSender {
    receivers: AlertReceivers,
    http: Client,
    smtp: Option<SmtpTransport>,
}

impl AlertSender {
    /// Returns `None` if the configuration has no `[alerts]` section. No connection is made yet.
    ///
    /// # Errors
    /// An environment variable is not set, or a file is invalid.
    pub fn open(deployment: &Deployment) -> Result<Option<AlertSender>, ConfigProblem> {
        let Some(options) = &deployment.alerts else { return Ok(None) };
        let receivers = options.receivers(&deployment.file, &process_environment)?;
        let authorities = receivers.ca.as_ref().map(pem::certificates).transpose()?.unwrap_or_default();
        let authorities: Vec<Vec<u8>> = authorities.iter().map(|one| one.to_vec()).collect();
        let private_cas =
            receivers.ca.as_ref().map_or_else(|| Ok(RootCertStore::empty()), pem::authorities)?;
        let mut http = webhook_client(private_cas).timeout(ANSWER_MAX);
        if let Some(url) = &receivers.proxy {
            let invalid = |_| ConfigProblem::WrongType {
                key: "alerts.proxy".to_owned(),
                cause: "it is not a URL".to_owned(),
            };
            http = http.proxy(Proxy::all(url.reveal().as_str()).map_err(invalid)?);
        }
        let smtp = receivers.email.as_ref().map(|relay| transport(relay, &receivers, authorities));
        Ok(Some(AlertSender { smtp: smtp.transpose()?, http: http.build().map_err(unfit)?, receivers }))
    }

    /// Returns the kinds of receivers that are configured.
    pub fn receivers(&self) -> Vec<AlertReceiver> {
        let webhook = self.receivers.webhook.as_ref().map(|_| AlertReceiver::Webhook);
        webhook.into_iter().chain(self.smtp.as_ref().map(|_| AlertReceiver::Email)).collect()
    }

    /// Returns all addressees of one kind of receiver.
    pub fn addressees(&self, receiver: AlertReceiver) -> Vec<Addressee> {
        match receiver {
            AlertReceiver::Webhook => self.receivers.webhook.iter().map(|_| Addressee::Webhook).collect(),
            AlertReceiver::Email => {
                let all = self.receivers.email.iter().flat_map(|relay| &relay.to);
                all.map(|to| Addressee::Email(to.email.to_string()))
                    .collect::<BTreeSet<_>>()
                    .into_iter()
                    .collect()
            }
        }
    }

    /// Returns whether the message is small enough for the addressee.
    pub fn has_room_for(&self, to: &Addressee, message: &AlertMessage) -> bool {
        *to != Addressee::Webhook || self.receivers.format.has_room_for(message)
    }

    /// Makes one attempt to send the message. It succeeds without sending if that receiver is not configured.
    ///
    /// # Errors
    /// The receiver is unreachable, or rejects the message.
    pub async fn send(&self, to: &Addressee, message: &AlertMessage) -> Result<(), DeliveryError> {
        match (to, &self.receivers.webhook, self.receivers.email.as_ref().zip(self.smtp.clone())) {
            (Addressee::Webhook, Some(url), _) => self.post(url.reveal(), message).await,
            (Addressee::Email(to), _, Some((relay, smtp))) => mail(relay, smtp, to, message).await,
            _ => Ok(()),
        }
    }

    async fn post(&self, url: &Url, message: &AlertMessage) -> Result<(), DeliveryError> {
        let AlertReceivers { format, secret, .. } = &self.receivers;
        let secret = secret.as_ref().map(|secret| secret.reveal().as_str());
        let (url, body) = format.request(url, secret, message, now_ms());
        let sent = self.http.post(url.clone()).json(&body).send().await;
        let mut answer = sent.map_err(|error| unanswered(&url, error))?;
        let mut start = Vec::new();
        while start.len() < ANSWER_BYTES_MAX
            && let Ok(Some(chunk)) = answer.chunk().await
        {
            start.extend_from_slice(&chunk);
        }
        let refusal = format.refusal(&url, answer.status(), &String::from_utf8_lossy(&start));
        refusal.map_or(Ok(()), |cause| Err(delivery_error(&url, cause)))
    }

    /// Requests the heartbeat URL, if one is configured.
    ///
    /// # Errors
    /// It is unreachable, or returns an error.
    pub async fn beat(&self) -> Result<(), DeliveryError> {
        let Some(url) = &self.receivers.heartbeat else { return Ok(()) };
        let url = url.reveal();
        let status =
            self.http.get(url.clone()).send().await.map_err(|error| unanswered(url, error))?.status();
        if status.is_success() {
            Ok(())
        } else {
            Err(delivery_error(url, format!("it returned HTTP status {status}")))
        }
    }
}

fn unfit(error: impl std::error::Error) -> ConfigProblem {
    ConfigProblem::WrongType { key: "alerts.ca".to_owned(), cause: root_cause(&error) }
}

fn transport(
    relay: &MailRelay,
    receivers: &AlertReceivers,
    authorities: Vec<Vec<u8>>,
) -> Result<SmtpTransport, ConfigProblem> {
    let mut parameters = TlsParameters::builder(relay.host.clone());
    for one in authorities {
        parameters = parameters.add_root_certificate(Certificate::from_der(one).map_err(unfit)?);
    }
    let tls = match relay.tls {
        RelayTls::Off => Tls::None,
        RelayTls::StartTls => Tls::Required(parameters.build().map_err(unfit)?),
        RelayTls::FromTheStart => Tls::Wrapper(parameters.build().map_err(unfit)?),
    };
    let mut smtp =
        SmtpTransport::builder_dangerous(&relay.host).port(relay.port).tls(tls).timeout(Some(ANSWER_MAX));
    if let Some(name) = host_name() {
        smtp = smtp.hello_name(ClientId::Domain(name));
    }
    if let Some((user, password)) = &receivers.login {
        smtp = smtp.credentials(Credentials::new(user.clone(), password.reveal().clone()));
    }
    Ok(smtp.build())
}

/// The name with which this machine greets a relay. Some relays refuse the default, which is `[127.0.0.1]`.
fn host_name() -> Option<String> {
    let system = rustix::system::uname();
    let name =
        system.nodename().to_str().ok()?.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    Some(name).filter(|name| !name.is_empty())
}

/// Returns the milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

fn delivery_error(url: &Url, cause: String) -> DeliveryError {
    DeliveryError { place: url.origin().ascii_serialization(), cause }
}

fn unanswered(url: &Url, error: reqwest::Error) -> DeliveryError {
    delivery_error(
        url,
        if error.is_timeout() {
            "the request timed out".to_owned()
        } else {
            root_cause(&error.without_url())
        },
    )
}

/// Sends one email. Its header names all recipients, and its envelope only `to`.
async fn mail(
    relay: &MailRelay,
    smtp: SmtpTransport,
    to: &str,
    message: &AlertMessage,
) -> Result<(), DeliveryError> {
    let failed = |cause: String| DeliveryError {
        place: format!("the mail relay {}:{}", relay.host, relay.port),
        cause,
    };
    let id = format!("<{:032x}@{}>", rand::random::<u128>(), relay.from.email.domain());
    let head = Message::builder().from(relay.from.clone()).subject(&message.subject).message_id(Some(id));
    let head = relay.to.iter().cloned().fold(head, |head, to| head.to(to)).header(ContentType::TEXT_PLAIN);
    let to = to.parse::<Address>().map_err(|error| failed(error.to_string()))?;
    let envelope = Envelope::new(Some(relay.from.email.clone()), vec![to]);
    let head = head.envelope(envelope.map_err(|error| failed(error.to_string()))?);
    let mail = head.body(message.text.clone()).map_err(|error| failed(error.to_string()))?;
    // This uses a thread outside the runtime, because a node waits for the runtime's threads when it exits.
    let (reply, sent) = oneshot::channel();
    let sending = std::thread::Builder::new().spawn(move || drop(reply.send(smtp.send(&mail))));
    sending.map_err(|error| failed(error.to_string()))?;
    let sent = sent.await.map_err(|error| failed(error.to_string()))?;
    sent.map(drop).map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Acts as an SMTP server. It sends the first reply at once, and each further one after a command or a
    /// mail. Returns what it received.
    async fn talk(stream: impl AsyncRead + AsyncWrite + Unpin, answers: &[&str]) -> String {
        let (mut stream, mut heard) = (BufReader::new(stream), String::new());
        for (at, answer) in answers.iter().enumerate() {
            let end = if at > 0 && answers[at - 1].starts_with("354") { "\r\n.\r\n" } else { "\r\n" };
            while at > 0 && stream.read_line(&mut heard).await.is_ok_and(|n| n > 0) && !heard.ends_with(end) {
            }
            let _ = stream.write_all(answer.as_bytes()).await;
        }
        heard
    }

    #[tokio::test]
    async fn a_password_goes_to_the_relay_within_tls_or_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        std::fs::write(directory.path().join("ca.pem"), own.cert.pem()).expect("writable");
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let tls = rustls::ServerConfig::builder().with_no_client_auth();
        let tls = tls.with_single_cert(vec![own.cert.der().clone()], key.into()).expect("they fit");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
        let text = format!(
            "cluster = 'shop'\n[alerts]\nca = 'ca.pem'\n[alerts.email]\nrelay = 'smtp+starttls://{}'\n\
             from = 'a@example.com'\nto = ['b@example.com']\nuser = 'u'\npassword = 'p'",
            listener.local_addr().expect("it is bound")
        );
        let deployment = Deployment::parse(&directory.path().join("weft.toml"), &text).expect("accepted");
        let alert_sender = AlertSender::open(&deployment).expect("sound").expect("set");
        let (to, message) = (Addressee::Email("b@example.com".to_owned()), AlertMessage::test("shop", 0));
        let (ok, may_log_in) = ("250 ok\r\n", "250-relay\r\n250 AUTH PLAIN\r\n");

        let without = async {
            talk(listener.accept().await.expect("called").0, &["220 relay\r\n", may_log_in, ok]).await
        };
        let (sent, heard) = tokio::join!(alert_sender.send(&to, &message), without);
        assert!(sent.is_err() && !heard.contains("AUTH"), "{heard}");

        let with = async {
            let (mut stream, _) = listener.accept().await.expect("called");
            talk(&mut stream, &["220 relay\r\n", "250-relay\r\n250 STARTTLS\r\n", "220 go on\r\n"]).await;
            let stream = TlsAcceptor::from(Arc::new(tls)).accept(stream).await.expect("it is trusted");
            talk(stream, &["", may_log_in, "235 ok\r\n", ok, ok, "354 go on\r\n", ok, "221 bye\r\n"]).await
        };
        let (sent, heard) = tokio::join!(alert_sender.send(&to, &message), with);
        assert!(sent.is_ok() && heard.contains("AUTH PLAIN AHUAcA=="), "{sent:?} {heard}");
        assert!(heard.starts_with(&format!("EHLO {}\r\n", host_name().expect("a name"))), "{heard}");
    }
}

//! Opens TCP and TLS connections for the sinks' drivers. All sinks therefore trust the same certificate
//! authorities, and no driver's own TLS support has to be built.

use std::error::Error;
use std::io;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::AlertDescription as Alert;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::{Broker, SinkError};
use crate::options::SinkOptions;
use crate::url::SinkUrl;
use crate::{proxy, tls};

/// How long a new TLS connection waits for the server to reject it, in addition to the network's delay.
const REJECTION_WITHIN: Duration = Duration::from_millis(100);

pub(crate) const TRUST_THE_SERVER: &str = "set the sink's `ca` to the authority that issued the server's certificate, \
                                           and use a host name that the certificate contains";
pub(crate) const SHOW_A_CERTIFICATE: &str =
    "set the sink's `cert` and `key` to a client certificate that the server trusts";
pub(crate) const CHECK_THE_PORT: &str =
    "check that this port uses TLS, and set the sink's `cert` and `key` if it requires a client certificate";

/// A connection, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Shuts a connection down when dropped. A driver that waits for a hung broker would otherwise keep the
/// connection and its thread or task, and could keep sending an old batch alongside the next connection.
pub(crate) struct ShutdownOnDrop(std::net::TcpStream);

impl Drop for ShutdownOnDrop {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Connects to the URL's first host, through the sink's proxy if it has one. The caller must apply a timeout.
pub(crate) async fn open(
    url: &SinkUrl,
    options: &SinkOptions,
    broker: &Broker,
) -> Result<(Box<dyn Socket>, ShutdownOnDrop), SinkError> {
    let tls = url.tls.then(|| tls::config(options, broker)).transpose()?;
    let (host, port) = &url.hosts[0];
    let bare_host = host.trim_matches(['[', ']']);
    let plain = match proxy::of_sink(options)? {
        Some(proxy) => proxy::tunnel(&proxy, &format!("{host}:{port}")).await?,
        None => TcpStream::connect((bare_host, *port)).await.map_err(|error| broker.lost(error))?,
    };
    let opening = async {
        let plain = plain.into_std()?;
        plain.set_nodelay(true)?;
        let hangup = ShutdownOnDrop(plain.try_clone()?);
        let plain = TcpStream::from_std(plain)?;
        let Some(tls) = tls else { return Ok((Box::new(plain) as Box<dyn Socket>, hangup)) };
        let name = ServerName::try_from(bare_host.to_owned()).map_err(io::Error::other)?;
        let began = Instant::now();
        let mut secure = BufReader::new(TlsConnector::from(Arc::new(tls)).connect(name, plain).await?);
        // In TLS 1.3, a server rejects the client's certificate only after the handshake. The drivers would report that as
        // a lost connection.
        if let Ok(Err(error)) = timeout(began.elapsed() * 2 + REJECTION_WITHIN, secure.fill_buf()).await {
            return Err(error);
        }
        Ok((Box::new(secure) as _, hangup))
    };
    opening.await.map_err(|error: io::Error| failure(&error, broker))
}

/// Translates a connection error. A TLS error stops the sink, because retrying does not fix it.
pub(crate) fn failure(error: &(dyn Error + 'static), broker: &Broker) -> SinkError {
    let mut cause = error;
    loop {
        // The `source` of an `io::Error` skips the error that it holds.
        let held = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        match held.map(|held| held as &dyn Error).or_else(|| cause.source()) {
            Some(deeper) => cause = deeper,
            None => break,
        }
    }
    let advice = match cause.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidCertificate(_)) => TRUST_THE_SERVER,
        Some(rustls::Error::AlertReceived(
            Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::UnsupportedCertificate,
        )) => SHOW_A_CERTIFICATE,
        Some(_) => CHECK_THE_PORT,
        None => return broker.lost(cause),
    };
    broker.tls_failed(cause, advice)
}

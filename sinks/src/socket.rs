//! Opens TCP and TLS connections for the sinks' drivers. All sinks therefore trust the same certificate
//! authorities, and no driver's own TLS support has to be built.

use std::error::Error;
use std::io;
use std::net::Shutdown;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;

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

/// Connects to the URL's host. The caller must apply a timeout.
pub(crate) async fn open(
    url: &SinkUrl,
    ca: Option<&[u8]>,
    broker: &Broker,
) -> Result<(Box<dyn Socket>, ShutdownOnDrop), SinkError> {
    let tls = url.tls.then(|| private_cas(ca, broker)).transpose()?.map(tls_config);
    let (host, port) = &url.hosts[0];
    let host = host.trim_matches(['[', ']']);
    let opening = async {
        let plain = TcpStream::connect((host, *port)).await?.into_std()?;
        plain.set_nodelay(true)?;
        let hangup = ShutdownOnDrop(plain.try_clone()?);
        let plain = TcpStream::from_std(plain)?;
        let Some(tls) = tls else { return Ok((Box::new(plain) as Box<dyn Socket>, hangup)) };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok((Box::new(TlsConnector::from(Arc::new(tls)).connect(name, plain).await?) as _, hangup))
    };
    opening.await.map_err(|error: io::Error| failure(&error, broker))
}

/// The authorities in a sink's PEM `ca`.
pub(crate) fn private_cas(ca: Option<&[u8]>, broker: &Broker) -> Result<RootCertStore, SinkError> {
    let mut roots = RootCertStore::empty();
    if let Some(ca) = ca {
        let certificates = CertificateDer::pem_slice_iter(ca).collect::<Result<Vec<_>, _>>();
        let (added, unreadable) = roots.add_parsable_certificates(certificates.unwrap_or_default());
        if added == 0 || unreadable > 0 {
            return Err(
                broker.stopped("cannot be verified: the sink's `ca` must contain certificates in PEM format")
            );
        }
    }
    Ok(roots)
}

/// Trusts the public authorities in addition to `roots`.
pub(crate) fn tls_config(mut roots: RootCertStore) -> ClientConfig {
    roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has the usual versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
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
        Some(rustls::Error::InvalidCertificate(_)) => {
            "set the sink's `ca` to the authority that issued the server's certificate, and use a host name \
             that the certificate contains"
        }
        Some(_) => "check that this port uses TLS and does not require a client certificate",
        None => return broker.lost(cause),
    };
    broker.stopped(format!("could not establish a TLS connection ({}): {advice}", broker.quote(cause)))
}

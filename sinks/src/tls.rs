//! Decides which servers a sink trusts, and which certificate it shows to them.

use std::sync::{Arc, LazyLock};

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

use crate::error::{Broker, SinkError};
use crate::options::SinkOptions;

/// The authorities of the operating system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
pub(crate) static SYSTEM_CAS: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

/// The settings for a sink's TLS connections.
pub(crate) fn config(options: &SinkOptions, broker: &Broker) -> Result<ClientConfig, SinkError> {
    let builder = trusting(private_cas(options.ca.as_deref(), broker)?);
    let Some(identity) = &options.identity else { return Ok(builder.with_no_client_auth()) };
    let unfit = |what: &str| broker.stopped(format!("cannot be given a client certificate: {what}"));
    let chain = CertificateDer::pem_slice_iter(&identity.cert).collect::<Result<Vec<_>, _>>();
    let chain = (chain.ok().filter(|chain| !chain.is_empty()))
        .ok_or_else(|| unfit("the sink's `cert` must contain certificates in PEM format"))?;
    let key = PrivateKeyDer::from_pem_slice(&identity.key).map_err(|_| {
        unfit("the sink's `key` must contain a private key in PEM format, without a passphrase")
    })?;
    builder.with_client_auth_cert(chain, key).map_err(|error| {
        unfit(&format!("the sink's `cert` must be an X.509 version 3 certificate for its `key` ({error})"))
    })
}

/// The certificates in a sink's PEM `ca`.
fn private_cas(ca: Option<&[u8]>, broker: &Broker) -> Result<RootCertStore, SinkError> {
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

/// Trusts the public authorities and those of the system in addition to `private`.
pub(crate) fn trusting(private: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = private.clone();
    roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    roots.add_parsable_certificates(SYSTEM_CAS.iter().cloned());
    let by_chain = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .build()
        .expect("there are public authorities");
    ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring has the usual versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(SinkVerifier { by_chain, private }))
}

/// Also accepts a server that shows one of the private certificates itself. A certificate from `openssl req -x509` is
/// marked as an authority and names no host, so the usual rules refuse it. The handshake proves that the server has the
/// authority's key, with which it could issue itself any certificate. If the certificate does name hosts, one must match.
#[derive(Debug)]
struct SinkVerifier {
    by_chain: Arc<WebPkiServerVerifier>,
    private: RootCertStore,
}

impl SinkVerifier {
    fn is_private(&self, certificate: &CertificateDer<'_>) -> bool {
        let mut shown = RootCertStore::empty();
        shown.add(certificate.clone()).is_ok()
            && shown.roots.iter().all(|one| self.private.roots.contains(one))
    }
}

impl ServerCertVerifier for SinkVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext, Other};
        match self.by_chain.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The dates are checked first, so an expired certificate has another error. `Other` is that of an authority.
            Err(rustls::Error::InvalidCertificate(
                Other(_) | NotValidForName | NotValidForNameContext { .. },
            )) if self.is_private(certificate) => {}
            outcome => return outcome,
        }
        match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
            Err(rustls::Error::InvalidCertificate(NotValidForNameContext { presented, .. }))
                if presented.is_empty() => {}
            outcome => outcome?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_chain.supported_verify_schemes()
    }
}

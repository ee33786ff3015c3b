//! The TLS modes for database connections, and their configuration for both the driver and Weft's own
//! protocol client.

use std::path::PathBuf;
use std::sync::Arc;

use mysql_async::{SslOpts, TlsError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;

/// The host name that the driver is given in the mode `VerifyCa`.
///
/// The driver verifies the chain first and the name last. When told to skip the name, it ignores an error whose text
/// contains `NotValidForName`. Current versions of rustls word that error differently, but quote the expected name in it,
/// so this name makes the driver recognize the error. No error about the chain quotes the name. If either library changes,
/// connections are refused rather than trusted, and the tests fail.
const UNVERIFIED_HOST: &str = "NotValidForName.invalid";

/// Whether an instance's sessions use TLS, and how they verify the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TlsMode {
    /// The connection is not encrypted.
    #[default]
    Off,
    /// The connection is encrypted, but the server's certificate is not verified.
    Required,
    /// A trusted authority must have signed the server's certificate, for any host name. This is MySQL's
    /// `VERIFY_CA`.
    VerifyCa,
    /// A trusted authority must have signed the server's certificate, and it must name the host in the
    /// instance's url.
    VerifyIdentity,
}

/// The `tls` of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tls {
    pub mode: TlsMode,
    /// A PEM file with the trusted authorities. `None` trusts those that browsers trust.
    pub ca: Option<PathBuf>,
}

impl Tls {
    /// Returns the driver's options, or `None` if TLS is off.
    pub(super) fn options(&self) -> Option<SslOpts> {
        let authorities = self.ca.iter().cloned().map(Into::into).collect();
        let options = SslOpts::default()
            .with_root_certs(authorities)
            .with_disable_built_in_roots(self.ca.is_some())
            .with_danger_accept_invalid_certs(self.mode == TlsMode::Required)
            .with_danger_skip_domain_validation(self.mode == TlsMode::VerifyCa)
            .with_danger_tls_hostname_override((self.mode == TlsMode::VerifyCa).then_some(UNVERIFIED_HOST));
        (self.mode != TlsMode::Off).then_some(options)
    }

    /// Returns the connector for Weft's own protocol client, or `None` if TLS is off.
    ///
    /// # Errors
    /// The authorities' file cannot be read, or holds no certificates.
    pub(super) fn connector(&self) -> Result<Option<TlsConnector>, mysql_async::Error> {
        let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(TlsError::Tls)?;
        let config = match self.mode {
            TlsMode::Off => return Ok(None),
            TlsMode::Required | TlsMode::VerifyCa => {
                let authorities = (self.mode == TlsMode::VerifyCa).then(|| self.authorities()).transpose()?;
                let verifier = Arc::new(AnyHostName { provider: ring::default_provider(), authorities });
                builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
            }
            TlsMode::VerifyIdentity => {
                builder.with_root_certificates(self.authorities()?).with_no_client_auth()
            }
        };
        Ok(Some(TlsConnector::from(Arc::new(config))))
    }

    fn authorities(&self) -> Result<RootCertStore, TlsError> {
        let mut store = RootCertStore::empty();
        match &self.ca {
            None => store.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
            Some(file) => {
                for certificate in CertificateDer::pem_file_iter(file)? {
                    store.add(certificate?)?;
                }
            }
        }
        Ok(store)
    }
}

/// Accepts a certificate for any host name. The server must still prove that it has the certificate's key.
#[derive(Debug)]
struct AnyHostName {
    provider: CryptoProvider,
    /// One of these must have signed the certificate. None: the chain is not verified.
    authorities: Option<RootCertStore>,
}

impl ServerCertVerifier for AnyHostName {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(authorities) = &self.authorities {
            let certificate = ParsedCertificate::try_from(end_entity)?;
            let algorithms = self.provider.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                authorities,
                intermediates,
                now,
                algorithms,
            )?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::CertificateError;

    use super::*;

    #[test]
    fn only_verify_ca_makes_the_driver_ignore_a_wrong_host_name() {
        let options = |mode| Tls { mode, ca: Some("ca.pem".into()) }.options().expect("it uses TLS");
        let (chain, identity) = (options(TlsMode::VerifyCa), options(TlsMode::VerifyIdentity));
        assert!(chain.skip_domain_validation() && chain.disable_built_in_roots());
        assert!(!chain.accept_invalid_certs() && !identity.accept_invalid_certs());
        assert!(!identity.skip_domain_validation() && identity.tls_hostname_override().is_none());

        let host = chain.tls_hostname_override().expect("the host is replaced").to_owned();
        let expected = ServerName::try_from(host).expect("it is a valid name");
        let error = CertificateError::NotValidForNameContext { expected, presented: Vec::new() };
        assert!(rustls::Error::from(error).to_string().contains("NotValidForName"));
    }
}

//! TLS for the admin address, the gateway and the binlog server, with certificates that are reloaded when their files
//! change. It also extracts the names from a client's certificate.

use std::any::Any;
use std::sync::Arc;

use actix_tls::accept::rustls_0_23::TlsStream;
use actix_web::dev::Extensions;
use actix_web::rt::net::TcpStream;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::config::{AdminTlsFiles, ConfigProblem};
use crate::peer::pem;
use crate::peer::reload::{Watched, warn_if_open};

/// A server's TLS certificate and CAs, which are reloaded when their files change.
#[derive(Clone)]
pub struct AdminTls {
    watched: Arc<Watched<TlsMaterial>>,
    by_certificate: bool,
}

struct TlsMaterial {
    key: Arc<CertifiedKey>,
    /// `None` if client certificates are not requested.
    verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl AdminTls {
    /// # Errors
    /// A file is missing or invalid.
    pub fn open(files: AdminTlsFiles) -> Result<AdminTls, ConfigProblem> {
        let all = [&files.cert, &files.key].into_iter().chain(&files.ca).cloned().collect();
        let by_certificate = files.ca.is_some();
        warn_if_open(&files.key);
        let watched = Watched::open(
            match files.cert.key.split('.').next() {
                Some("admin") => "[admin] tls",
                Some("gateway") => "gateway.tls",
                _ => "binlog.tls",
            },
            all,
            move || read(&files),
        )?;
        Ok(AdminTls { watched: Arc::new(watched), by_certificate })
    }

    /// Returns a server configuration that uses the current files for each connection. Sessions are never
    /// resumed, because that would not notice an expired certificate or a removed CA.
    pub fn server(&self) -> ServerConfig {
        let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites of both versions");
        let own = Arc::new(self.clone());
        let mut config = match self.by_certificate {
            true => builder.with_client_cert_verifier(own.clone()),
            false => builder.with_no_client_auth(),
        }
        .with_cert_resolver(own);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    }

    fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        self.watched
            .get()
            .verifier
            .clone()
            .ok_or_else(|| Error::General("this node does not accept client certificates".to_owned()))
    }
}

impl std::fmt::Debug for AdminTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AdminTls").field("by_certificate", &self.by_certificate).finish_non_exhaustive()
    }
}

fn read(files: &AdminTlsFiles) -> Result<TlsMaterial, ConfigProblem> {
    let provider: Arc<CryptoProvider> = Arc::new(ring::default_provider());
    let (chain, key) = (pem::certificates(&files.cert)?, pem::private_key(&files.key)?);
    let key = CertifiedKey::from_der(chain, key, &provider).map_err(|error| match error {
        Error::InconsistentKeys(_) => pem::unfit(
            &files.key,
            &format!("the private key does not match the certificate in {}", files.cert.key),
        ),
        other => pem::unfit(&files.cert, &other),
    })?;
    let verifier = files.ca.as_ref().map(|ca| {
        let authorities = Arc::new(pem::authorities(ca)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(authorities, provider);
        // A certificate is optional, because other clients use a token, and health checks need neither.
        verifier.allow_unauthenticated().build().map_err(|error| pem::unfit(ca, &error))
    });
    Ok(TlsMaterial { key: Arc::new(key), verifier: verifier.transpose()? })
}

impl ResolvesServerCert for AdminTls {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.watched.get().key.clone())
    }
}

impl ClientCertVerifier for AdminTls {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// No CAs are named, so clients choose their certificate themselves.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verifier()?.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier()?.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier()?.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ring::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

/// The names in a client's verified certificate, with the common name first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CertificateNames(pub Vec<String>);

/// Stores the names in the client's certificate for all requests of the connection.
pub(super) fn note_certificate(connection: &dyn Any, extensions: &mut Extensions) {
    let Some(stream) = connection.downcast_ref::<TlsStream<TcpStream>>() else { return };
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    if let Some(certificate) = shown {
        extensions.insert(CertificateNames(names(certificate)));
    }
}

fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let common = parsed.subject().iter_common_name().filter_map(|name| name.as_str().ok());
    let alternative = parsed.subject_alternative_name().ok().flatten();
    let others =
        alternative.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
            GeneralName::DNSName(name) | GeneralName::RFC822Name(name) => Some(*name),
            _ => None,
        });
    common.chain(others).map(str::to_owned).collect()
}

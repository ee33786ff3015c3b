//! Reads certificates and private keys from PEM files, with errors that name the configuration key and the
//! fix.

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::config::{ConfigProblem, SecurityFile};

/// The certificates in a file, at least one.
///
/// # Errors
/// It cannot be read, or has none.
pub fn certificates(file: &SecurityFile) -> Result<Vec<CertificateDer<'static>>, ConfigProblem> {
    let read = CertificateDer::pem_file_iter(&file.path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = read.map_err(|error| unreadable(file, error))?;
    if found.is_empty() {
        return Err(unreadable(file, pem::Error::NoItemsFound));
    }
    Ok(found)
}

/// Reads the CA certificates in a file.
///
/// # Errors
/// See [`certificates`].
pub fn authorities(file: &SecurityFile) -> Result<RootCertStore, ConfigProblem> {
    let mut authorities = RootCertStore::empty();
    for certificate in certificates(file)? {
        authorities.add(certificate).map_err(|error| unfit(file, &error))?;
    }
    Ok(authorities)
}

/// The private key in a file.
///
/// # Errors
/// It cannot be read, or has none.
pub fn private_key(file: &SecurityFile) -> Result<PrivateKeyDer<'static>, ConfigProblem> {
    PrivateKeyDer::from_pem_file(&file.path).map_err(|error| unreadable(file, error))
}

fn unreadable(file: &SecurityFile, error: pem::Error) -> ConfigProblem {
    let (key, path) = (file.key.clone(), file.path.clone());
    match error {
        pem::Error::Io(error) => ConfigProblem::FileUnreadable { key, path, cause: error.to_string() },
        pem::Error::NoItemsFound => unfit(file, &"the file contains no PEM section of the required kind"),
        other => unfit(file, &other),
    }
}

/// Returns the error for a file that is readable but has invalid contents.
pub fn unfit(file: &SecurityFile, cause: &dyn std::fmt::Display) -> ConfigProblem {
    let fix = match file.key.rsplit('.').next() {
        Some("ca") => "put the CA certificates into the file, in PEM format",
        Some("cert") => "put this node's certificate into the file, in PEM format",
        _ => "put the private key of this node's certificate into the file, in PEM format",
    };
    ConfigProblem::FileUnfit { key: file.key.clone(), path: file.path.clone(), cause: cause.to_string(), fix }
}

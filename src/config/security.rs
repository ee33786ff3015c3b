//! Validates the settings that name security files. Nodes authenticate each other with `token_file` and
//! `[tls]`, and `[admin] tls` enables TLS for the HTTP API.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::error::ConfigProblem;
use super::raw::RawDeployment;
use super::template::{Template, process_environment};

/// The configured paths, before their variables are resolved.
#[derive(Debug, Clone)]
pub(super) struct Security {
    token: Option<Template>,
    tls: Option<[Template; 3]>,
    admin: Option<AdminTemplates>,
}

/// `[admin] tls`.
#[derive(Debug, Clone)]
struct AdminTemplates {
    cert: Template,
    key: Template,
    ca: Option<Template>,
}

/// The files that a node reads, and reads again when they change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecurityFiles {
    /// The secret of the cluster.
    pub token: Option<SecurityFile>,
    pub tls: Option<TlsFiles>,
}

/// Mutual TLS between nodes, PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificates of the CAs that sign the nodes' certificates.
    pub ca: SecurityFile,
    /// This node's certificate, followed by any intermediate certificates.
    pub cert: SecurityFile,
    pub key: SecurityFile,
}

/// The PEM files for TLS on the HTTP API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdminTlsFiles {
    /// The server certificate, followed by any intermediate certificates.
    pub cert: SecurityFile,
    pub key: SecurityFile,
    /// Certificates of the authorities whose client certificates are credentials.
    pub ca: Option<SecurityFile>,
}

/// A file and the configuration's key that names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecurityFile {
    pub key: String,
    pub path: PathBuf,
}

impl Security {
    pub(super) fn check(raw: &RawDeployment) -> Result<Security, ConfigProblem> {
        let token = raw.token_file.as_ref().map(|path| path_template("token_file", path)).transpose()?;
        let tls = match &raw.tls {
            Some(tls) => Some([
                path_template("tls.ca", &tls.ca)?,
                path_template("tls.cert", &tls.cert)?,
                path_template("tls.key", &tls.key)?,
            ]),
            None => None,
        };
        let admin = raw.admin.tls.as_ref().map(|tls| {
            Ok(AdminTemplates {
                cert: path_template("admin.tls.cert", &tls.cert)?,
                key: path_template("admin.tls.key", &tls.key)?,
                ca: tls.ca.as_ref().map(|ca| path_template("admin.tls.ca", ca)).transpose()?,
            })
        });
        Ok(Security { token, tls, admin: admin.transpose()? })
    }

    /// Returns whether nodes authenticate each other.
    pub(super) fn is_some(&self) -> bool {
        self.token.is_some() || self.tls.is_some()
    }

    /// The paths by their keys, as the file has them; empty where there is none.
    pub(super) fn as_written(&self) -> BTreeMap<String, String> {
        let written = |template: Option<&Template>| template.map(ToString::to_string).unwrap_or_default();
        let tls = |index: usize| written(self.tls.as_ref().map(|paths| &paths[index]));
        let paths = [
            ("token_file", written(self.token.as_ref())),
            ("tls.ca", tls(0)),
            ("tls.cert", tls(1)),
            ("tls.key", tls(2)),
            ("admin.tls.cert", written(self.admin.as_ref().map(|admin| &admin.cert))),
            ("admin.tls.key", written(self.admin.as_ref().map(|admin| &admin.key))),
            ("admin.tls.ca", written(self.admin.as_ref().and_then(|admin| admin.ca.as_ref()))),
        ];
        paths.map(|(key, path)| (key.to_owned(), path)).into()
    }

    /// Relative paths begin at the directory of the configuration `file`.
    pub(super) fn files(&self, file: &Path) -> Result<SecurityFiles, ConfigProblem> {
        let resolve = |path: &Template| resolve(path, file);
        let tls = match &self.tls {
            Some([ca, cert, key]) => {
                Some(TlsFiles { ca: resolve(ca)?, cert: resolve(cert)?, key: resolve(key)? })
            }
            None => None,
        };
        Ok(SecurityFiles { token: self.token.as_ref().map(resolve).transpose()?, tls })
    }

    /// Returns the TLS files of the HTTP API. Relative paths start at the directory of the configuration
    /// `file`.
    pub(super) fn admin_files(&self, file: &Path) -> Result<Option<AdminTlsFiles>, ConfigProblem> {
        let files = |admin: &AdminTemplates| {
            Ok(AdminTlsFiles {
                cert: resolve(&admin.cert, file)?,
                key: resolve(&admin.key, file)?,
                ca: admin.ca.as_ref().map(|ca| resolve(ca, file)).transpose()?,
            })
        };
        self.admin.as_ref().map(files).transpose()
    }
}

pub(super) fn resolve(path: &Template, file: &Path) -> Result<SecurityFile, ConfigProblem> {
    let text = path.resolve(&process_environment)?;
    let path_of_file = file.parent().unwrap_or(Path::new("")).join(text);
    Ok(SecurityFile { key: path.key().to_owned(), path: path_of_file })
}

pub(super) fn path_template(key: &str, path: &str) -> Result<Template, ConfigProblem> {
    if path.is_empty() {
        return Err(ConfigProblem::Malformed {
            key: key.to_owned(),
            cause: "it is empty".to_owned(),
            allowed: "the path of a file".to_owned(),
        });
    }
    Template::parse(key, path)
}

//! Validates `[sites.SITE.instances.NAME.binlog]`, which configures the archive of an instance's binlog and
//! the binlog server from which replicas can read it.

use std::collections::BTreeMap;
use std::path::Path;

use super::address::Address;
use super::error::ConfigProblem;
use super::raw::{RawBinlog, RawListen};
use super::security::{AdminTlsFiles, path_template, resolve};
use super::template::{Secret, Template, process_environment, read_secret};
use super::units::{ByteSize, within};

/// The validated section, before its variables are resolved.
#[derive(Debug, Clone)]
pub struct BinlogArchive {
    /// The maximum size of the archive on each node of the site.
    pub keep: ByteSize,
    listen: Option<Template>,
    /// The password file of each user.
    accounts: BTreeMap<String, Option<Template>>,
    /// Certificate and key.
    tls: Option<[Template; 2]>,
    allow_plaintext: bool,
}

/// The resolved settings with which a node accepts binlog clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BinlogListener {
    pub address: Address,
    /// Passwords by user.
    pub accounts: Secret<BTreeMap<String, String>>,
    pub tls: Option<AdminTlsFiles>,
    /// Clients on other machines need not use TLS.
    pub allow_plaintext: bool,
}

impl BinlogArchive {
    pub(super) fn check(key: &str, raw: &RawBinlog) -> Result<BinlogArchive, ConfigProblem> {
        let of = |name: &str| format!("{key}.{name}");
        let keep =
            within(&of("keep"), raw.keep, ByteSize::gib(64), ByteSize::mib(1), ByteSize::gib(1 << 20))?;
        let tls = raw.tls.as_ref().map(|tls| {
            Ok([path_template(&of("tls.cert"), &tls.cert)?, path_template(&of("tls.key"), &tls.key)?])
        });
        let tls = tls.transpose()?;
        let listen = raw.listen.as_ref().map(|listen| match listen {
            RawListen::Port(port) => {
                format!(
                    "{}:{port}",
                    if tls.is_some() || raw.allow_plaintext { "0.0.0.0" } else { "127.0.0.1" }
                )
            }
            RawListen::Address(text) => text.clone(),
        });
        let listen = listen.map(|text| Template::parse(&of("listen"), &text)).transpose()?;
        let mut accounts = BTreeMap::new();
        for account in &raw.accounts {
            let file =
                account.password_file.as_ref().map(|path| path_template(&of("accounts.password_file"), path));
            if account.user.is_empty() || accounts.insert(account.user.clone(), file.transpose()?).is_some() {
                return Err(ConfigProblem::Malformed {
                    key: of("accounts.user"),
                    cause: format!("the user name {:?} is empty or is listed twice", account.user),
                    allowed: "each database user only once, without the host part".to_owned(),
                });
            }
        }
        let archive = BinlogArchive { keep, listen, accounts, tls, allow_plaintext: raw.allow_plaintext };
        match &archive.listen {
            Some(_) if archive.accounts.is_empty() => {
                return Err(ConfigProblem::Missing { key: of("accounts") });
            }
            None if !archive.accounts.is_empty() || archive.tls.is_some() || archive.allow_plaintext => {
                return Err(ConfigProblem::Missing { key: of("listen") });
            }
            Some(listen) if let Some(text) = listen.literal() => drop(archive.address(listen.key(), text)?),
            _ => {}
        }
        Ok(archive)
    }

    /// Parses the listen address. Unless it is a loopback address, TLS is required by default, because a binlog contains
    /// every row and every account's password hash.
    fn address(&self, key: &str, text: &str) -> Result<Address, ConfigProblem> {
        let address = Address::parse(key, text)?;
        if address.is_loopback() || self.tls.is_some() || self.allow_plaintext {
            return Ok(address);
        }
        Err(ConfigProblem::Clash {
            key: key.to_owned(),
            other: key.replace(".binlog.listen", ".binlog.tls"),
            what: format!(
                "other machines can reach {address}, and the binlog would be sent to them unencrypted"
            ),
            fix: "set tls.cert and tls.key in the binlog section, or listen on 127.0.0.1. If the network is \
                  trusted, set allow_plaintext = true there instead"
                .to_owned(),
        })
    }

    /// Returns whether clients may connect.
    pub fn listens(&self) -> bool {
        self.listen.is_some()
    }

    /// Passwords by user. Relative paths begin at the directory of the configuration `file`.
    pub(super) fn accounts(&self, file: &Path) -> Result<BTreeMap<String, String>, ConfigProblem> {
        let password = |path: &Template| read_secret(path.key(), &resolve(path, file)?.path);
        let account = |(user, path): (&String, &Option<Template>)| {
            Ok((user.clone(), path.as_ref().map(password).transpose()?.unwrap_or_default()))
        };
        self.accounts.iter().map(account).collect()
    }

    /// Returns `None` if no listen address is configured.
    pub(super) fn listener(&self, file: &Path) -> Result<Option<BinlogListener>, ConfigProblem> {
        let Some(listen) = &self.listen else { return Ok(None) };
        let files = |[cert, key]: &[Template; 2]| {
            Ok(AdminTlsFiles { cert: resolve(cert, file)?, key: resolve(key, file)?, ca: None })
        };
        Ok(Some(BinlogListener {
            address: self.address(listen.key(), &listen.resolve(&process_environment)?)?,
            accounts: Secret::new(self.accounts(file)?),
            tls: self.tls.as_ref().map(files).transpose()?,
            allow_plaintext: self.allow_plaintext,
        }))
    }
}

//! Validates a `[sites.SITE.instances.NAME]` section, and resolves the addresses, accounts and TLS settings
//! with which nodes connect to the instance's database servers.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use weft_core::common::instance::InstanceId;

use super::archive::{BinlogArchive, BinlogListener};
use super::error::{ConfigError, ConfigProblem};
use super::global::GlobalOptions;
use super::raw::{RawApply, RawHeartbeat, RawInstance, RawInstanceTls, RawTlsMode};
use super::security::path_template;
use super::template::{Lookup, Secret, Template, process_environment, read_secret};
use super::units::{ByteSize, Span, within};
use super::url::ServerUrl;
use weft_mysql::connect::{ApplyAccount, Endpoint};
use weft_mysql::tls::{Tls, TlsMode};

/// A validated instance.
#[derive(Debug, Clone)]
pub struct Instance {
    /// Full name, for example `sh.main`.
    pub name: String,
    pub site: String,
    pub id: InstanceId,
    /// Size of the event buffer on each node that holds it.
    pub buffer: ByteSize,
    pub segment: ByteSize,
    /// How long the ledger remembers a key's version.
    pub conflict_window: Duration,
    /// How often the heartbeat row is written; None: never.
    pub heartbeat: Option<Duration>,
    /// `None` if the instance's binlog is not archived.
    pub binlog: Option<BinlogArchive>,
    /// Set if the instance is the merged binlog of other instances. It then has a `binlog`, and no servers.
    pub global: Option<GlobalOptions>,
    file: PathBuf,
    /// In the file's order. Only a global instance has none.
    urls: Vec<ServerUrl>,
    /// Key and path; relative paths begin at the configuration file's directory.
    password_file: Option<(String, Template)>,
    tls: InstanceTls,
    /// None: the account of the URLs also applies changes.
    apply: Option<ApplySettings>,
}

/// The `apply` account of an instance, before its variables and its password file are read.
#[derive(Debug, Clone)]
struct ApplySettings {
    user: Template,
    password_file: Option<Template>,
}

impl ApplySettings {
    fn check(key: &str, raw: &RawApply) -> Result<ApplySettings, ConfigProblem> {
        let (user_key, file_key) = (format!("{key}.user"), format!("{key}.password_file"));
        if raw.user.is_empty() {
            return Err(ConfigProblem::Malformed {
                key: user_key,
                cause: "it is empty".to_owned(),
                allowed: "the account's user name, without the host part".to_owned(),
            });
        }
        Ok(ApplySettings {
            user: Template::parse(&user_key, &raw.user)?,
            password_file: raw
                .password_file
                .as_ref()
                .map(|path| path_template(&file_key, path))
                .transpose()?,
        })
    }
}

/// TLS of an instance's sessions, before its variables are resolved.
#[derive(Debug, Clone)]
struct InstanceTls {
    mode: TlsMode,
    /// Relative paths begin at the configuration file's directory.
    ca: Option<Template>,
}

impl InstanceTls {
    fn check(key: &str, raw: Option<&RawInstanceTls>) -> Result<InstanceTls, ConfigProblem> {
        let Some(raw) = raw else { return Ok(InstanceTls { mode: TlsMode::Off, ca: None }) };
        let mode = match raw.mode {
            RawTlsMode::Off => TlsMode::Off,
            RawTlsMode::Required => TlsMode::Required,
            RawTlsMode::VerifyCa => TlsMode::VerifyCa,
            RawTlsMode::VerifyIdentity => TlsMode::VerifyIdentity,
        };
        // Anybody can get a certificate from a public CA for a name of their own, so it would prove nothing.
        if raw.ca.is_none() && mode == TlsMode::VerifyCa {
            return Err(ConfigProblem::Missing { key: format!("{key}.ca") });
        }
        if raw.ca.is_some() && matches!(mode, TlsMode::Off | TlsMode::Required) {
            return Err(ConfigProblem::Clash {
                key: format!("{key}.ca"),
                other: format!("{key}.mode"),
                what: "this mode does not verify the server's certificate".to_owned(),
                fix: "set mode to verify-ca or verify-identity, or remove ca".to_owned(),
            });
        }
        let ca = raw.ca.as_ref().map(|path| Template::parse(&format!("{key}.ca"), path)).transpose()?;
        Ok(InstanceTls { mode, ca })
    }
}

/// How to reach an instance: the values of its url, variables and files resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerAccess {
    pub host: String,
    pub port: u16,
    pub user: String,
    /// Empty if the account has no password.
    pub password: Secret<String>,
    pub tls: Tls,
}

impl fmt::Display for ServerAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}:{}", self.user, self.host, self.port)
    }
}

impl ServerAccess {
    /// Converts these settings to the type with which connections are opened.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            host: self.host.clone(),
            port: self.port,
            user: self.user.clone(),
            password: self.password.reveal().clone(),
            tls: self.tls.clone(),
        }
    }
}

impl Instance {
    pub(super) fn check(
        file: &Path,
        site: &str,
        short: &str,
        raw: &RawInstance,
    ) -> Result<Instance, ConfigProblem> {
        let key = format!("sites.{site}.instances.{short}");
        let global = GlobalOptions::check(&key, raw)?;
        let urls = if global.is_some() { Vec::new() } else { parse_urls(&key, raw)? };
        let of = |name: &str| format!("{key}.{name}");
        let buffer =
            within(&of("buffer"), raw.buffer, ByteSize::gib(64), ByteSize::mib(256), ByteSize::gib(1 << 20))?;
        let segment =
            within(&of("segment"), raw.segment, ByteSize::mib(64), ByteSize::mib(1), ByteSize::gib(1))?;
        if segment.0 > buffer.0 / 4 {
            return Err(ConfigProblem::Clash {
                key: of("segment"),
                other: of("buffer"),
                what: format!("a segment of {segment} is more than a quarter of the buffer of {buffer}"),
                fix: "make the segment smaller or the buffer larger".to_owned(),
            });
        }
        let window = (raw.conflict_window, Span::secs(7 * 86_400), Span::secs(1), Span::secs(365 * 86_400));
        let conflict_window = within(&of("conflict_window"), window.0, window.1, window.2, window.3)?;
        let heartbeat = match raw.heartbeat {
            Some(RawHeartbeat::Off) => None,
            None if global.is_some() => None,
            None => Some(Duration::from_secs(1)),
            Some(RawHeartbeat::Every(span)) => {
                let most = Span::secs(3_600);
                Some(within(&of("heartbeat"), Some(span), span, Span::ms(100), most)?.0)
            }
        };
        let password_file = match &raw.password_file {
            Some(path) => Some((of("password_file"), Template::parse(&of("password_file"), path)?)),
            None => None,
        };
        let binlog = raw.binlog.as_ref().map(|raw| BinlogArchive::check(&of("binlog"), raw)).transpose()?;
        let name = format!("{site}.{short}");
        Ok(Instance {
            id: InstanceId::of(&name),
            name,
            site: site.to_owned(),
            buffer,
            segment,
            conflict_window: conflict_window.0,
            heartbeat,
            binlog,
            global,
            file: file.to_owned(),
            urls,
            password_file,
            tls: InstanceTls::check(&of("tls"), raw.tls.as_ref())?,
            apply: raw.apply.as_ref().map(|raw| ApplySettings::check(&of("apply"), raw)).transpose()?,
        })
    }

    /// The key of the instance's section.
    pub fn key(&self) -> String {
        let short = self.name.split_once('.').map_or("", |(_, short)| short);
        format!("sites.{}.instances.{short}", self.site)
    }

    /// `host:port` of each server, as the file has it.
    pub fn places(&self) -> impl Iterator<Item = String> + '_ {
        self.urls.iter().map(ServerUrl::place)
    }

    /// How to reach the instance's servers, in the file's order; at least one.
    ///
    /// # Errors
    /// A variable is not set, a password file cannot be read, or this is a global instance.
    pub fn servers(&self) -> Result<Vec<ServerAccess>, ConfigError> {
        self.servers_with(&process_environment)
            .map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    /// The account that writes to the replicated tables. None: the account of the URLs does.
    ///
    /// # Errors
    /// A variable that is not set, or a password file that cannot be read.
    pub fn apply_account(&self) -> Result<Option<ApplyAccount>, ConfigError> {
        let resolve = |apply: &ApplySettings| -> Result<ApplyAccount, ConfigProblem> {
            let password = match &apply.password_file {
                Some(path) => read_secret(path.key(), &self.beside(&path.resolve(&process_environment)?))?,
                None => String::new(),
            };
            Ok(ApplyAccount { user: apply.user.resolve(&process_environment)?, password })
        };
        let account = self.apply.as_ref().map(resolve).transpose();
        account.map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    /// Returns the settings of the binlog server, or `None` if it accepts no clients.
    ///
    /// # Errors
    /// A variable is not set, the listen address is not allowed, or a password file cannot be read.
    pub fn binlog_listener(&self) -> Result<Option<BinlogListener>, ConfigError> {
        let listener = self.binlog.as_ref().map_or(Ok(None), |binlog| binlog.listener(&self.file));
        listener.map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    /// Returns the passwords of the binlog server's accounts, by user.
    ///
    /// # Errors
    /// A variable is not set, or a password file cannot be read.
    pub fn binlog_accounts(&self) -> Result<BTreeMap<String, String>, ConfigError> {
        let accounts = self.binlog.as_ref().map_or(Ok(BTreeMap::new()), |binlog| binlog.accounts(&self.file));
        accounts.map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }

    pub(super) fn servers_with(&self, lookup: Lookup<'_>) -> Result<Vec<ServerAccess>, ConfigProblem> {
        if self.global.is_some() {
            return Err(ConfigProblem::Unsupported {
                key: format!("{}.global", self.key()),
                what: format!("this for the global instance {}, which has no database server", self.name),
                fix: "use its members instead".to_owned(),
            });
        }
        let from_file = match &self.password_file {
            Some((key, path)) => read_secret(key, &self.beside(&path.resolve(lookup)?))?,
            None => String::new(),
        };
        let ca =
            self.tls.ca.as_ref().map(|path| path.resolve(lookup)).transpose()?.map(|path| self.beside(&path));
        let server = |url: &ServerUrl| {
            let password = match &url.password {
                Some(password) => password.reveal().resolve(lookup)?,
                None => from_file.clone(),
            };
            Ok(ServerAccess {
                host: url.host.resolve(lookup)?,
                port: url.resolve_port(lookup)?,
                user: url.user.resolve(lookup)?,
                password: Secret::new(password),
                tls: Tls { mode: self.tls.mode, ca: ca.clone() },
            })
        };
        self.urls.iter().map(server).collect()
    }

    fn beside(&self, path: &str) -> PathBuf {
        self.file.parent().unwrap_or(Path::new("")).join(path)
    }
}

/// Parses `url` or `urls`, and rejects a server that is listed twice.
fn parse_urls(key: &str, raw: &RawInstance) -> Result<Vec<ServerUrl>, ConfigProblem> {
    let (url_key, texts) = match (&raw.url, raw.urls.as_deref()) {
        (Some(url), None) => (format!("{key}.url"), std::slice::from_ref(url)),
        (None, Some(urls)) if !urls.is_empty() => (format!("{key}.urls"), urls),
        (None, _) => return Err(ConfigProblem::Missing { key: format!("{key}.url") }),
        (Some(_), Some(_)) => {
            return Err(ConfigProblem::Clash {
                key: format!("{key}.url"),
                other: format!("{key}.urls"),
                what: "both specify the instance's servers".to_owned(),
                fix: "keep one of them".to_owned(),
            });
        }
    };
    let mut urls: Vec<ServerUrl> = Vec::new();
    for text in texts {
        let url = ServerUrl::parse(&url_key, text)?;
        if raw.password_file.is_some() && url.password.is_some() {
            return Err(ConfigProblem::Clash {
                key: url_key,
                other: format!("{key}.password_file"),
                what: "both specify a password".to_owned(),
                fix: "keep one of them".to_owned(),
            });
        }
        if urls.iter().any(|other| other.place() == url.place()) {
            return Err(ConfigProblem::Malformed {
                key: url_key,
                cause: format!("it lists the server {} twice", url.place()),
                allowed: "each server of the instance only once".to_owned(),
            });
        }
        urls.push(url);
    }
    Ok(urls)
}

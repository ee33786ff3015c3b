//! Validates an `[apps.NAME]` section: the tables that the sync gateway exposes to an application's clients, and how
//! those clients prove who they are.

use std::path::Path;
use std::sync::Arc;

use reqwest::Url;
use weft_core::common::catalog::is_same_column;
use weft_core::outputs::gateway::app::{AppLimits, AppSpec, ExposedTable};
use weft_core::outputs::gateway::rule::AccessRule;
use weft_mysql::connect::ApplyAccount;

use super::error::ConfigProblem;
use super::raw::gateway::{RawApp, RawAppLimits, RawAppTable, RawAppTokens};
use super::security::{SecurityFile, path_template, resolve};
use super::template::{Template, process_environment, read_secret};
use super::transform::table_name;
use super::units::{ByteSize, Count, within};

/// A validated application.
#[derive(Debug, Clone)]
pub struct App {
    pub spec: Arc<AppSpec>,
    /// Full names, at most one for each site.
    pub instances: Vec<String>,
    /// The origins of the web pages that may use the application, as browsers send them, or `*`.
    pub origins: Vec<String>,
    tokens: Option<TokenOptions>,
    /// The user name and the password file.
    account: Option<(Template, Option<Template>)>,
}

#[derive(Debug, Clone)]
struct TokenOptions {
    jwks: Template,
    ca: Option<Template>,
    audience: String,
    issuer: Option<String>,
}

/// Which JSON Web Tokens an application accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSettings {
    pub keys: KeySetSource,
    pub audience: String,
    pub issuer: Option<String>,
}

/// Where an application's JSON Web Key Set is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySetSource {
    File(SecurityFile),
    /// An HTTPS URL, and the private CAs that may have signed its server's certificate.
    Url {
        url: Url,
        ca: Option<SecurityFile>,
    },
}

impl App {
    pub(super) fn check(name: &str, raw: &RawApp) -> Result<App, ConfigProblem> {
        let key = |field: &str| format!("apps.{name}.{field}");
        for (field, is_empty) in [("instances", raw.instances.is_empty()), ("tables", raw.tables.is_empty())]
        {
            if is_empty {
                return Err(ConfigProblem::Missing { key: key(field) });
            }
        }
        let mut tables: Vec<Arc<ExposedTable>> = Vec::new();
        for (written, table) in &raw.tables {
            let table = exposed_table(&key(&format!("tables.{written}")), written, table)?;
            if let Some(other) = tables.iter().find(|other| other.name.table == table.name.table) {
                return Err(ConfigProblem::Clash {
                    key: key(&format!("tables.{written}")),
                    other: key(&format!("tables.{}", other.name)),
                    what: "clients name a table without its schema, so they could not tell the two apart"
                        .to_owned(),
                    fix: "move one of the tables to another application".to_owned(),
                });
            }
            tables.push(Arc::new(table));
        }
        let is_written = tables.iter().any(|table| table.write.is_some());
        if raw.tokens.is_none() && (is_written || tables.iter().any(|table| !table.read.is_public())) {
            return Err(ConfigProblem::Missing { key: key("tokens") });
        } else if raw.account.is_none() && is_written {
            return Err(ConfigProblem::Missing { key: key("account") });
        }
        let account = raw.account.as_ref().map(|account| {
            let user = Template::parse(&key("account.user"), not_empty(key("account.user"), &account.user)?)?;
            let file =
                account.password_file.as_ref().map(|path| path_template(&key("account.password_file"), path));
            Ok::<_, ConfigProblem>((user, file.transpose()?))
        });
        let origins = raw.origins.iter().map(|text| origin(key("origins"), text));
        Ok(App {
            spec: Arc::new(AppSpec {
                name: name.to_owned(),
                tables,
                limits: limits(&key("limits"), &raw.limits)?,
            }),
            instances: raw.instances.clone(),
            origins: origins.collect::<Result<_, _>>()?,
            tokens: raw
                .tokens
                .as_ref()
                .map(|tokens| TokenOptions::check(&key("tokens"), tokens))
                .transpose()?,
            account: account.transpose()?.filter(|_| is_written),
        })
    }

    /// Returns `None` if the application accepts no tokens. Relative paths begin at the directory of the
    /// configuration `file`.
    ///
    /// # Errors
    /// A variable is not set, or holds a URL that is not allowed.
    pub fn tokens(&self, file: &Path) -> Result<Option<TokenSettings>, ConfigProblem> {
        let Some(TokenOptions { jwks, ca, audience, issuer }) = &self.tokens else { return Ok(None) };
        let keys = match key_set_url(jwks.key(), &jwks.resolve(&process_environment)?)? {
            Some(url) => KeySetSource::Url { url, ca: ca.as_ref().map(|ca| resolve(ca, file)).transpose()? },
            None => KeySetSource::File(resolve(jwks, file)?),
        };
        Ok(Some(TokenSettings { keys, audience: audience.clone(), issuer: issuer.clone() }))
    }

    /// Returns the database account for the clients' writes, or `None` if all tables are read-only.
    ///
    /// # Errors
    /// A variable is not set, or the password file cannot be read.
    pub fn account(&self, file: &Path) -> Result<Option<ApplyAccount>, ConfigProblem> {
        let Some((user, password_file)) = &self.account else { return Ok(None) };
        let password = match password_file {
            Some(path) => read_secret(path.key(), &resolve(path, file)?.path)?,
            None => String::new(),
        };
        Ok(Some(ApplyAccount { user: user.resolve(&process_environment)?, password }))
    }
}

impl TokenOptions {
    fn check(key: &str, raw: &RawAppTokens) -> Result<TokenOptions, ConfigProblem> {
        let jwks = path_template(&format!("{key}.jwks"), &raw.jwks)?;
        jwks.literal().map(|text| key_set_url(jwks.key(), text)).transpose()?;
        Ok(TokenOptions {
            jwks,
            ca: raw.ca.as_ref().map(|path| path_template(&format!("{key}.ca"), path)).transpose()?,
            audience: not_empty(format!("{key}.audience"), &raw.audience)?.to_owned(),
            issuer: raw.issuer.clone(),
        })
    }
}

/// Returns `None` if the text is the path of a file.
fn key_set_url(key: &str, text: &str) -> Result<Option<Url>, ConfigProblem> {
    if !text.contains("://") {
        return Ok(None);
    }
    // Whoever can replace the keys on their way can sign any token.
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https");
    let allowed = "the path of a file, or a URL that starts with https://";
    url.map(Some).ok_or_else(|| malformed(key.to_owned(), "it is not an HTTPS URL", allowed))
}

/// Returns the origin as a browser sends it.
fn origin(key: String, text: &str) -> Result<String, ConfigProblem> {
    if text == "*" {
        return Ok(text.to_owned());
    }
    let is_bare = |url: &Url| {
        let has_more = url.query().is_some() || url.fragment().is_some() || !url.username().is_empty();
        url.host_str().is_some_and(|host| !host.contains('*')) && matches!(url.path(), "" | "/") && !has_more
    };
    // The schemes of mobile apps, such as capacitor://localhost, have no standard form.
    let url = Url::parse(text).ok().filter(is_bare);
    url.map(|url| url.as_str().trim_end_matches('/').to_owned()).ok_or_else(|| {
        let allowed =
            "a scheme, a host and an optional port, such as https://shop.example, or * for all origins";
        malformed(key, &format!("{text:?} is not an origin"), allowed)
    })
}

fn limits(key: &str, raw: &RawAppLimits) -> Result<AppLimits, ConfigProblem> {
    let count = |field: &str, value: Option<Count>, default: usize, least: i64, most: i64| {
        let checked =
            within(&format!("{key}.{field}"), value, Count(default as i64), Count(least), Count(most));
        checked.map(|count| count.0.unsigned_abs() as usize)
    };
    let usual = AppLimits::default();
    let window = ByteSize(usual.window_bytes as u64);
    let window = within(&format!("{key}.window"), raw.window, window, ByteSize::mib(1), ByteSize::gib(64))?;
    Ok(AppLimits {
        window_bytes: window.0 as usize,
        sessions: count("sessions", raw.sessions, usual.sessions, 2, 256)?,
        subscriptions: count("subscriptions", raw.subscriptions, usual.subscriptions, 1, 10_000_000)?,
        subscriptions_per_user: count(
            "subscriptions_per_user",
            raw.subscriptions_per_user,
            usual.subscriptions_per_user,
            1,
            10_000_000,
        )?,
        writes_per_user: count("writes_per_user", raw.writes_per_user, usual.writes_per_user, 1, 1_000_000)?,
    })
}

fn exposed_table(key: &str, name: &str, raw: &RawAppTable) -> Result<ExposedTable, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let rule = |field: &str, text: &str| {
        let allowed = "\"public\", or a condition such as list_id IN $lists";
        AccessRule::parse(text).map_err(|error| malformed(of(field), &error.to_string(), allowed))
    };
    let exposed = |field: &str, column: &String| {
        let found = raw.columns.iter().find(|own| is_same_column(own, column)).cloned();
        let known = raw.columns.join(", ");
        found.ok_or_else(|| ConfigProblem::NoSuch { key: of(field), name: column.clone(), known })
    };
    if raw.columns.is_empty() {
        return Err(ConfigProblem::Missing { key: of("columns") });
    } else if raw.write.is_none() && raw.write_columns.is_some() {
        return Err(ConfigProblem::Missing { key: of("write") });
    }
    let read = rule("read", &raw.read)?;
    let written = distinct(of("write_columns"), raw.write_columns.as_ref().unwrap_or(&raw.columns));
    let columns = distinct(of("columns"), &raw.columns)?;
    Ok(ExposedTable {
        name: table_name(key, name)?,
        columns,
        write: raw.write.as_ref().map(|text| rule("write", text)).transpose()?,
        write_columns: written?
            .iter()
            .map(|column| exposed("write_columns", column))
            .collect::<Result<_, _>>()?,
        index: match &raw.index {
            Some(columns) => distinct(of("index"), columns)?,
            None => read.equality_columns(),
        },
        document: raw.document.as_ref().map(|column| exposed("document", column)).transpose()?,
        read,
    })
}

fn distinct(key: String, columns: &[String]) -> Result<Vec<String>, ConfigProblem> {
    for (at, column) in columns.iter().enumerate() {
        if column.is_empty() || columns[..at].iter().any(|earlier| is_same_column(earlier, column)) {
            return Err(malformed(
                key,
                &format!("{column:?} is empty or listed twice"),
                "different column names",
            ));
        }
    }
    Ok(columns.to_vec())
}

fn not_empty(key: String, text: &str) -> Result<&str, ConfigProblem> {
    if text.is_empty() { Err(malformed(key, "it is empty", "a name")) } else { Ok(text) }
}

fn malformed(key: String, cause: &str, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key, cause: cause.to_owned(), allowed: allowed.to_owned() }
}

//! Validates the `[tracing]` section, which names the OpenTelemetry (OTLP) collector that receives traces and
//! sets the sampling rate.

use std::num::NonZeroU32;
use std::path::Path;

use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};

use super::error::ConfigProblem;
use super::raw::RawTracing;
use super::security::{SecurityFile, path_template, resolve};
use super::template::{Lookup, Secret, Template};
use super::units::{Count, within};

/// `[tracing]` before its variables are resolved.
#[derive(Debug, Clone)]
pub struct Tracing {
    /// One in this many transactions is traced.
    pub one_in: NonZeroU32,
    /// The service name under which the nodes appear in the collector.
    pub service: String,
    /// The URL may contain a password.
    url: Secret<Template>,
    headers: Vec<(HeaderName, Secret<Template>)>,
    token_file: Option<Template>,
    ca: Option<Template>,
}

/// The resolved settings for sending to an OTLP/HTTP collector.
#[derive(Debug, Clone)]
pub struct Collector {
    pub url: Secret<reqwest::Url>,
    pub headers: HeaderMap,
    /// The file that holds a bearer token.
    pub token: Option<SecurityFile>,
    /// The CA certificates that are trusted for the collector. `None` means the public CAs.
    pub ca: Option<SecurityFile>,
}

const ONE_IN: Count = Count(1_000);
const ONE_IN_MAX: Count = Count(1_000_000_000);
/// The path that is used if the collector's URL has none.
const PATH: &str = "/v1/traces";

impl Tracing {
    pub(super) fn check(raw: &RawTracing) -> Result<Tracing, ConfigProblem> {
        let one_in = within("tracing.one_in", raw.one_in, ONE_IN, Count(1), ONE_IN_MAX)?;
        let service = raw.service.clone().unwrap_or_else(|| "weft".to_owned());
        if service.trim().is_empty() {
            return Err(malformed("tracing.service", "it is empty", "a name, such as \"weft\""));
        }
        let url = Template::parse("tracing.url", &raw.url)?;
        if let Some(literal) = url.literal() {
            address(url.key(), literal)?;
        }
        let mut headers = Vec::new();
        for (name, value) in &raw.headers {
            let key = format!("tracing.headers.{name}");
            let parsed = HeaderName::try_from(name.as_str());
            let parsed = parsed
                .map_err(|_| malformed(&key, "it is not an HTTP header name", "letters, digits and -"))?;
            let value = Template::parse(&key, value)?;
            if let Some(literal) = value.literal() {
                header(&key, literal)?;
            }
            headers.push((parsed, Secret::new(value)));
        }
        if raw.token_file.is_some() && headers.iter().any(|(name, _)| *name == AUTHORIZATION) {
            return Err(ConfigProblem::Clash {
                key: "tracing.token_file".to_owned(),
                other: "tracing.headers.authorization".to_owned(),
                what: "both set the Authorization header".to_owned(),
                fix: "keep one of them".to_owned(),
            });
        }
        let file =
            |key, path: &Option<String>| path.as_ref().map(|path| path_template(key, path)).transpose();
        Ok(Tracing {
            one_in: u32::try_from(one_in.0).ok().and_then(NonZeroU32::new).expect("within its range"),
            service,
            url: Secret::new(url),
            headers,
            token_file: file("tracing.token_file", &raw.token_file)?,
            ca: file("tracing.ca", &raw.ca)?,
        })
    }

    /// Relative paths begin at the directory of the configuration `file`.
    pub(super) fn collector(&self, file: &Path, lookup: Lookup<'_>) -> Result<Collector, ConfigProblem> {
        let url = self.url.reveal();
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let value = value.reveal();
            headers.insert(name.clone(), header(value.key(), &value.resolve(lookup)?)?);
        }
        Ok(Collector {
            url: address(url.key(), &url.resolve(lookup)?)?,
            headers,
            token: self.token_file.as_ref().map(|path| resolve(path, file)).transpose()?,
            ca: self.ca.as_ref().map(|path| resolve(path, file)).transpose()?,
        })
    }
}

/// Parses the collector's URL. The error does not quote it, because it may contain a password.
fn address(key: &str, text: &str) -> Result<Secret<reqwest::Url>, ConfigProblem> {
    let allowed = "the address of an OTLP/HTTP collector, such as \"http://127.0.0.1:4318\"";
    let url = reqwest::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or_else(|| malformed(key, "it is not an http:// or https:// URL", allowed))?;
    if url.path() == "/" {
        url.set_path(PATH);
    }
    Ok(Secret::new(url))
}

/// Parses a header value. The error does not quote it, because it may be a secret.
fn header(key: &str, text: &str) -> Result<HeaderValue, ConfigProblem> {
    let value = HeaderValue::try_from(text);
    let mut value = value.map_err(|_| {
        malformed(
            key,
            "it cannot be sent in an HTTP header",
            "text without line breaks or other control characters",
        )
    })?;
    value.set_sensitive(true);
    Ok(value)
}

fn malformed(key: &str, cause: &str, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key: key.to_owned(), cause: cause.to_owned(), allowed: allowed.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Deployment;

    fn parse(lines: &str) -> Result<Deployment, ConfigProblem> {
        Deployment::parse(Path::new("dir/weft.toml"), &format!("cluster = \"shop\"\n[tracing]\n{lines}"))
    }

    fn refusal(lines: &str) -> String {
        parse(lines).map(|_| ()).expect_err("refused").to_string()
    }

    #[test]
    fn an_address_is_enough_and_nothing_is_traced_without() {
        let deployment = parse("url = \"https://otel.example:4318\"").expect("accepted");
        let tracing = deployment.tracing.as_ref().expect("set");
        assert_eq!((tracing.one_in.get(), tracing.service.as_str()), (1_000, "weft"));
        let collector = deployment.collector().expect("no variables").expect("set");
        assert_eq!(collector.url.reveal().as_str(), "https://otel.example:4318/v1/traces");
        let none = Deployment::parse(Path::new("weft.toml"), "cluster = \"shop\"").expect("accepted");
        assert!(none.collector().expect("nothing to resolve").is_none());
    }

    #[test]
    fn a_path_is_kept_and_variables_go_into_headers() {
        let lines = "url = \"http://${HOST}/otlp\"\nheaders = { X-Key = \"${KEY}\" }\ntoken_file = \"t\"";
        let deployment = parse(lines).expect("accepted");
        let lookup = |name: &str| Some(if name == "HOST" { "h:1".to_owned() } else { "hunter2".to_owned() });
        let collector = deployment.tracing.expect("set").collector(&deployment.file, &lookup).expect("sound");
        assert_eq!(collector.url.reveal().as_str(), "http://h:1/otlp");
        assert_eq!(collector.headers["x-key"], "hunter2");
        assert!(!format!("{collector:?}").contains("hunter2"));
        assert_eq!(collector.token.expect("set").path, Path::new("dir/t"));
    }

    #[test]
    fn what_cannot_be_is_refused_by_its_key_and_secrets_are_not_quoted() {
        let url = "url = \"http://c\"\n";
        assert_eq!(refusal(""), "config key tracing.url is missing; add it");
        for odd in ["ftp://u:hunter2@c", "u:hunter2@c", ""] {
            let refused = refusal(&format!("url = \"{odd}\""));
            assert!(
                refused.starts_with("config key tracing.url is not valid") && !refused.contains("hunter2")
            );
        }
        assert_eq!(
            refusal(&format!("{url}one_in = 0")),
            "config key tracing.one_in = 0 is out of range; allowed: 1 to 1000000000"
        );
        let refused = refusal(&format!("{url}headers = {{ a = \"hunter2\\n\" }}"));
        assert!(
            refused.starts_with("config key tracing.headers.a is not valid") && !refused.contains("hunter2")
        );
        let refused = refusal(&format!("{url}token_file = \"t\"\nheaders = {{ Authorization = \"x\" }}"));
        assert!(refused.contains("tracing.token_file and tracing.headers.authorization"), "{refused}");
        assert!(refusal(&format!("{url}every = 1")).starts_with("unknown config key tracing.every;"));
    }
}

//! Parses and validates a sink's URL. Errors never quote it, because what looks like its host may be part of
//! a password.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::options::SinkOptions;

const SCHEMES: &str = "must begin with kafka://, kafkas://, amqp://, amqps://, http://, https://, redis://, rediss://, \
                       redis+sentinel:// or rediss+sentinel://";
const ESCAPES: &str = "in a user name or password, write / as %2F, ? as %3F, # as %23 and % as %25";

/// The kind of sink that a URL names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SinkKind {
    Kafka,
    RabbitMq,
    Webhook,
    Redis,
}

impl SinkKind {
    /// Checks a URL without connecting.
    ///
    /// # Errors
    /// The message says what is wrong with the URL, and never quotes it.
    pub fn of_url(url: &str) -> Result<SinkKind, String> {
        SinkUrl::parse(url).map(|url| url.kind).map_err(|why| format!("the URL {why}"))
    }
}

/// Has no `Debug`, so that it cannot get into a log.
#[derive(Clone)]
pub(crate) struct SinkUrl {
    pub kind: SinkKind,
    pub tls: bool,
    pub user: Option<String>,
    pub password: Option<String>,
    /// The hosts and ports. Only Kafka and Redis Sentinel may have several. An IPv6 address keeps its brackets.
    pub hosts: Vec<(String, u16)>,
    /// A webhook's path and query as written; RabbitMQ's virtual host; the number of Redis's database. May be empty.
    pub path: String,
    /// If the hosts are Redis Sentinels, the name under which they know the primary.
    pub sentinel: Option<String>,
}

impl SinkUrl {
    pub fn parse(text: &str) -> Result<SinkUrl, String> {
        let (scheme, rest) = text.split_once("://").ok_or(SCHEMES)?;
        let scheme = scheme.to_ascii_lowercase();
        let (kind, tls, port) = match scheme.as_str() {
            "kafka" if cfg!(feature = "kafka") => (SinkKind::Kafka, false, 9092),
            "kafkas" if cfg!(feature = "kafka") => (SinkKind::Kafka, true, 9092),
            "kafka" | "kafkas" => {
                return Err("is a Kafka URL, but this build of Weft does not support Kafka: build it with \
                     the feature `kafka`"
                    .into());
            }
            "amqp" => (SinkKind::RabbitMq, false, 5672),
            "amqps" => (SinkKind::RabbitMq, true, 5671),
            "http" => (SinkKind::Webhook, false, 80),
            "https" => (SinkKind::Webhook, true, 443),
            "redis" => (SinkKind::Redis, false, 6379),
            "rediss" => (SinkKind::Redis, true, 6379),
            "redis+sentinel" => (SinkKind::Redis, false, 26379),
            "rediss+sentinel" => (SinkKind::Redis, true, 26379),
            _ => return Err(SCHEMES.into()),
        };
        if rest.chars().any(|c| c.is_whitespace() || c.is_control()) {
            return Err("contains a space or a line break".into());
        }
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        // The paths of webhooks do have an @ at times.
        if path.contains('#') || (path.contains('@') && kind != SinkKind::Webhook) {
            return Err(format!("contains a # or an @ after the host: {ESCAPES}"));
        }
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let hosts = hosts.split(',').map(|host| host_and_port(host, port)).collect::<Result<Vec<_>, _>>()?;
        let (sentinel, path) = if scheme.ends_with("+sentinel") { primary_name(path)? } else { (None, path) };
        if hosts.len() > 1 && kind != SinkKind::Kafka && sentinel.is_none() {
            return Err("lists several hosts, which is allowed only for Kafka and Redis Sentinel".into());
        }
        let (user, password) = (decoded(user)?, decoded(password)?);
        if kind == SinkKind::Kafka && user.is_none() && password.is_some() {
            return Err("has a password but no user".into());
        }
        Ok(SinkUrl { kind, tls, user, password, hosts, path: checked_path(kind, path)?, sentinel })
    }

    /// Whether the password would go to another machine without TLS, although the sink does not allow that.
    pub fn exposes_password(&self, options: &SinkOptions) -> bool {
        // The brokers of Kafka are never reached through the proxy.
        let proxy = options.proxy.as_deref().filter(|_| self.kind != SinkKind::Kafka);
        let is_proxy_local =
            proxy.is_none_or(|proxy| SinkUrl::parse(proxy).is_ok_and(|proxy| proxy.is_local()));
        let is_safe = self.tls || options.allow_plaintext || (self.is_local() && is_proxy_local);
        self.password.is_some() && !is_safe
    }

    fn is_local(&self) -> bool {
        self.hosts.iter().all(|(host, _)| {
            let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
            host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
        })
    }

    /// The scheme and the credentials for an HTTP request. Sources: RFC 7617, RFC 6750.
    pub fn authorization(&self) -> Option<(&'static str, String)> {
        match (&self.user, self.password.as_deref()) {
            (Some(user), password) => {
                Some(("Basic", STANDARD.encode(format!("{user}:{}", password.unwrap_or("")))))
            }
            (None, token) => Some(("Bearer", token?.to_owned())),
        }
    }

    /// The URL of a webhook without its user and password. Its path and query may still be secret.
    pub fn http_target(&self) -> String {
        format!("{}://{}{}", if self.tls { "https" } else { "http" }, self.address(), self.path)
    }

    /// `host:port`, several with commas between.
    pub fn address(&self) -> String {
        self.hosts.iter().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>().join(",")
    }
}

fn host_and_port(text: &str, usual_port: u16) -> Result<(String, u16), String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok().filter(|port| *port != 0)),
        _ => (text, Some(usual_port)),
    };
    let port = port.ok_or_else(|| format!("has a port that is not a number from 1 to 65535; {ESCAPES}"))?;
    let url = Url::parse(&format!("http://{host}:{port}")).ok().filter(|url| url.path() == "/");
    let host = url
        .as_ref()
        .and_then(Url::host_str)
        .ok_or("has no host, or its host is not a valid name or address")?;
    Ok((host.to_owned(), port))
}

/// Splits `/NAME/DATABASE` into the name of a Redis primary and the rest.
fn primary_name(path: &str) -> Result<(Option<String>, &str), String> {
    let path = path.strip_prefix('/').unwrap_or(path);
    let (name, rest) = path.split_at(path.find(['/', '?']).unwrap_or(path.len()));
    let name = decoded(name)?.ok_or("must name the primary, as in redis+sentinel://HOST,HOST/NAME")?;
    Ok((Some(name), rest))
}

fn checked_path(kind: SinkKind, path: &str) -> Result<String, String> {
    let name = path.strip_prefix('/').unwrap_or(path);
    match kind {
        SinkKind::Webhook => Ok(path.to_owned()),
        _ if path.contains('?') => Err("has options after a ?, which is allowed only for a webhook".into()),
        _ if name.is_empty() => Ok(String::new()),
        SinkKind::Kafka => Err("has a path, but a Kafka URL may contain only hosts and ports".into()),
        SinkKind::Redis if name.parse::<u16>().is_ok() => Ok(name.to_owned()),
        SinkKind::Redis => Err("has a path that is not a Redis database number".into()),
        SinkKind::RabbitMq if name.contains('/') => {
            Err("has a / in its virtual host: write it as %2F".into())
        }
        SinkKind::RabbitMq => decoded(name).map(Option::unwrap_or_default),
    }
}

/// Decodes percent escapes, and returns `None` for an empty text.
fn decoded(text: &str) -> Result<Option<String>, String> {
    let plain = percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| format!("has percent escapes that are not valid UTF-8: {ESCAPES}"))?;
    Ok(Some(plain.into_owned()).filter(|plain| !plain.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> SinkUrl {
        SinkUrl::parse(text).unwrap_or_else(|why| panic!("{text} {why}"))
    }

    #[test]
    fn each_scheme_has_its_kind_and_its_usual_port() {
        for (text, kind, tls, address, path) in [
            ("amqp://mq", SinkKind::RabbitMq, false, "mq:5672", ""),
            ("amqps://mq/%2Fshop", SinkKind::RabbitMq, true, "mq:5671", "/shop"),
            ("http://[::1]/in?a=b", SinkKind::Webhook, false, "[::1]:80", "/in?a=b"),
            ("HTTPS://hook/a@b", SinkKind::Webhook, true, "hook:443", "/a@b"),
            ("redis+sentinel://a,b:1/shop/2", SinkKind::Redis, false, "a:26379,b:1", "2"),
            ("redis://cache/", SinkKind::Redis, false, "cache:6379", ""),
            ("rediss://[::1]:7000/3", SinkKind::Redis, true, "[::1]:7000", "3"),
        ] {
            let url = parsed(text);
            assert_eq!(
                (url.kind, url.tls, &*url.address(), &*url.path),
                (kind, tls, address, path),
                "{text}"
            );
        }
    }

    #[test]
    fn user_and_password_are_decoded() {
        let url = parsed("amqp://w%40ft:a%2Fb:c@d@mq");
        assert_eq!((url.user.as_deref(), url.password.as_deref()), (Some("w@ft"), Some("a/b:c@d")));
        let url = parsed("redis://:alone@cache");
        assert_eq!((url.user.as_deref(), url.password.as_deref()), (None, Some("alone")));
    }

    #[test]
    fn kafka_has_several_hosts_or_is_said_to_be_left_out() {
        match SinkUrl::parse("kafka://u:p@k1,k2:9093") {
            Ok(url) => assert_eq!(url.address(), "k1:9092,k2:9093"),
            Err(why) => assert!(!cfg!(feature = "kafka") && why.contains("feature `kafka`"), "{why}"),
        }
    }

    #[test]
    fn a_password_goes_to_another_machine_only_with_tls_or_by_permission() {
        let is_sent = |text: &str, options: &SinkOptions| !parsed(text).exposes_password(options);
        let usual = SinkOptions::default();
        for text in ["rediss://:p@cache", "redis://cache", "redis://:p@localhost", "amqp://u:p@[::1]"] {
            assert!(is_sent(text, &usual), "{text}");
        }
        for text in ["redis://:p@cache", "http://u:p@10.0.0.1", "redis+sentinel://:p@127.0.0.1,b/shop"] {
            assert!(!is_sent(text, &usual), "{text}");
            assert!(is_sent(text, &SinkOptions { allow_plaintext: true, ..usual.clone() }), "{text}");
        }
        assert!(!is_sent("redis://:p@localhost", &SinkOptions { proxy: Some("http://p".into()), ..usual }));
    }

    #[test]
    fn a_wrong_url_is_refused_and_not_quoted() {
        for text in [
            "sesame",
            "sesame://host",
            "redis://",
            "redis://u:sesame",
            "redis://u:sesame@",
            "redis://u:sesame@h:0",
            "redis://u:sesame@h/first",
            "redis://u:sesame@a,b",
            "redis+sentinel://u:sesame@a,b",
            "redis://u:sesame%ff@h",
            "amqp://u:12/sesame@h",
            "amqp://u:sesame@h/a/b",
            "amqp://u:sesame@h?heartbeat=1",
            "https://u:sesame#@h",
            "https://u:sesame/x@h",
            "https://u:sesame@h\n",
            "https://u:sesame@::1",
            "kafka://u:sesame@k1,",
            "kafka://:sesame@k1",
            "kafka://u:sesame@k1/topic",
        ] {
            let why = SinkKind::of_url(text).expect_err(text);
            assert!(!why.contains("sesame") && !why.contains('\n'), "{text}: {why}");
        }
    }
}

//! Validates the `[alerts]` section, which names the webhook, email recipients and heartbeat URL to which
//! nodes send critical alerts.

use std::path::Path;

use lettre::message::Mailbox;
use reqwest::Url;

use super::error::ConfigProblem;
use super::raw::alerts::{AlertFormat, RawAlerts, RawEmail};
use super::security::{SecurityFile, path_template, resolve};
use super::sink::{check_proxy, resolved_url, url_template};
use super::template::{Lookup, Secret, Template};

/// `[alerts]` before variables are resolved.
#[derive(Debug, Clone)]
pub struct AlertOptions {
    webhook: Option<Secret<Template>>,
    format: Option<AlertFormat>,
    secret: Option<Secret<Template>>,
    heartbeat: Option<Secret<Template>>,
    ca: Option<Template>,
    proxy: Option<Secret<Template>>,
    email: Option<MailRelay>,
    login: Option<(String, Secret<Template>)>,
}

/// `[alerts]` with its variables resolved, ready for a node to send to.
#[derive(Debug, Clone)]
pub struct AlertReceivers {
    pub webhook: Option<Secret<Url>>,
    pub format: AlertFormat,
    /// Signs the requests to the webhook.
    pub secret: Option<Secret<String>>,
    /// A node calls this URL regularly, so that an external monitor notices when all nodes are down.
    pub heartbeat: Option<Secret<Url>>,
    pub email: Option<MailRelay>,
    /// User and password at the relay.
    pub login: Option<(String, Secret<String>)>,
    /// CA certificates that are trusted for the receivers, in addition to the public ones.
    pub ca: Option<SecurityFile>,
    /// The HTTP proxy for the webhook and the heartbeat.
    pub proxy: Option<Secret<String>>,
}

/// The SMTP server that relays alerts, with the sender and the recipients.
#[derive(Debug, Clone)]
pub struct MailRelay {
    pub host: String,
    pub port: u16,
    pub tls: RelayTls,
    pub from: Mailbox,
    /// There is at least one recipient.
    pub to: Vec<Mailbox>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayTls {
    Off,
    /// Nothing is sent unless the relay accepts `STARTTLS`.
    StartTls,
    FromTheStart,
}

impl AlertFormat {
    /// Derives the format from the URL, for a webhook whose format is not configured.
    pub fn of_url(url: &Url) -> AlertFormat {
        match url.host_str().unwrap_or_default() {
            "hooks.slack.com" if url.path().starts_with("/services/") => AlertFormat::Slack,
            "oapi.dingtalk.com" => AlertFormat::Dingtalk,
            "qyapi.weixin.qq.com" => AlertFormat::Wecom,
            "open.feishu.cn" | "open.larksuite.com" if url.path().starts_with("/open-apis/bot/") => {
                AlertFormat::Feishu
            }
            _ => AlertFormat::Alertmanager,
        }
    }
}

impl AlertOptions {
    pub(super) fn check(raw: &RawAlerts) -> Result<AlertOptions, ConfigProblem> {
        if raw.webhook.is_none() && raw.email.is_none() && raw.heartbeat.is_none() {
            return Err(malformed("alerts", "it has no receiver", "webhook, heartbeat or [alerts.email]"));
        }
        let url = |key, text: &Option<String>| {
            let Some(text) = text else { return Ok(None) };
            let template = Template::parse(key, text)?;
            template.literal().map(|literal| address(key, literal)).transpose()?;
            Ok(Some(Secret::new(template)))
        };
        let email = raw.email.as_ref().map(relay).transpose()?;
        let login = raw.email.as_ref().zip(email.as_ref()).map(|(raw, relay)| login(raw, relay.tls));
        if raw.webhook.is_none() && (raw.format.is_some() || raw.secret.is_some()) {
            return Err(ConfigProblem::Missing { key: "alerts.webhook".to_owned() });
        }
        let secret =
            raw.secret.as_ref().map(|secret| Template::parse("alerts.secret", secret)).transpose()?;
        let options = AlertOptions {
            webhook: url("alerts.webhook", &raw.webhook)?,
            format: raw.format,
            secret: secret.map(Secret::new),
            heartbeat: url("alerts.heartbeat", &raw.heartbeat)?,
            ca: raw.ca.as_ref().map(|path| path_template("alerts.ca", path)).transpose()?,
            proxy: raw
                .proxy
                .as_ref()
                .map(|url| url_template("alerts.proxy", url, check_proxy))
                .transpose()?,
            login: login.transpose()?.flatten(),
            email,
        };
        let literal = options.webhook.as_ref().and_then(|url| Url::parse(url.reveal().literal()?).ok());
        if raw.format.is_some() || literal.is_some() {
            options.format_for(literal.as_ref())?;
        }
        Ok(options)
    }

    /// Chooses the webhook's format, and rejects a secret if that format does not sign its requests.
    fn format_for(&self, webhook: Option<&Url>) -> Result<AlertFormat, ConfigProblem> {
        let format = self.format.or(webhook.map(AlertFormat::of_url)).unwrap_or(AlertFormat::Alertmanager);
        if self.secret.is_some() && !matches!(format, AlertFormat::Dingtalk | AlertFormat::Feishu) {
            return Err(ConfigProblem::Clash {
                key: "alerts.secret".to_owned(),
                other: "alerts.format".to_owned(),
                what: "only requests to DingTalk and Feishu are signed".to_owned(),
                fix: "remove secret, or set format to \"dingtalk\" or \"feishu\"".to_owned(),
            });
        }
        Ok(format)
    }

    /// Resolves variables and paths. Relative paths start at the directory of the configuration `file`.
    ///
    /// # Errors
    /// A variable is not set, or its value does not make a valid URL.
    pub fn receivers(&self, file: &Path, lookup: Lookup<'_>) -> Result<AlertReceivers, ConfigProblem> {
        let url = |url: &Secret<Template>| address(url.reveal().key(), &url.reveal().resolve(lookup)?);
        let login = |(user, password): &(String, Secret<Template>)| {
            password.reveal().resolve(lookup).map(|password| (user.clone(), Secret::new(password)))
        };
        let webhook = self.webhook.as_ref().map(url).transpose()?;
        let secret = self.secret.as_ref().map(|secret| secret.reveal().resolve(lookup)).transpose()?;
        Ok(AlertReceivers {
            format: self.format_for(webhook.as_ref().map(Secret::reveal))?,
            secret: secret.map(Secret::new),
            webhook,
            heartbeat: self.heartbeat.as_ref().map(url).transpose()?,
            proxy: self
                .proxy
                .as_ref()
                .map(|url| resolved_url(url, lookup, check_proxy))
                .transpose()?
                .map(Secret::new),
            email: self.email.clone(),
            login: self.login.as_ref().map(login).transpose()?,
            ca: self.ca.as_ref().map(|path| resolve(path, file)).transpose()?,
        })
    }
}

/// Parses an HTTP URL. The error does not quote it, because it may contain a key.
fn address(key: &str, text: &str) -> Result<Secret<Url>, ConfigProblem> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let allowed = "a URL such as \"https://chat.example.com/hooks/${HOOK}\"";
    url.map(Secret::new).ok_or_else(|| malformed(key, "it is not an http:// or https:// URL", allowed))
}

fn relay(raw: &RawEmail) -> Result<MailRelay, ConfigProblem> {
    let odd = |cause| {
        let allowed = "smtp://host:25, smtp+starttls://host:587 or smtps://host:465";
        malformed("alerts.email.relay", cause, allowed)
    };
    let url = Url::parse(&raw.relay).map_err(|_| odd("it is not a URL"))?;
    let (tls, port) = match url.scheme() {
        "smtp" => (RelayTls::Off, 25),
        "smtp+starttls" => (RelayTls::StartTls, 587),
        "smtps" => (RelayTls::FromTheStart, 465),
        _ => return Err(odd("its scheme is not supported")),
    };
    if !url.username().is_empty() || url.password().is_some() {
        return Err(odd(
            "it contains credentials, which belong in alerts.email.user and alerts.email.password",
        ));
    }
    let is_bare = url.path().len() <= 1 && url.query().is_none() && !raw.relay.contains("${");
    let host = url
        .host_str()
        .filter(|_| is_bare)
        .ok_or_else(|| odd("it may contain only a host and a port, without a path or variables"))?;
    let mailbox = |key, text: &String| {
        let allowed = "an address such as \"dba@example.com\"";
        text.parse().map_err(|_| malformed(key, &format!("{text:?} is not an email address"), allowed))
    };
    if raw.to.is_empty() {
        return Err(malformed("alerts.email.to", "it is empty", "at least one address"));
    }
    Ok(MailRelay {
        host: host.trim_matches(['[', ']']).to_owned(),
        port: url.port().unwrap_or(port),
        tls,
        from: mailbox("alerts.email.from", &raw.from)?,
        to: raw.to.iter().map(|to| mailbox("alerts.email.to", to)).collect::<Result<_, _>>()?,
    })
}

fn login(raw: &RawEmail, tls: RelayTls) -> Result<Option<(String, Secret<Template>)>, ConfigProblem> {
    let missing = |key: &str| Err(ConfigProblem::Missing { key: format!("alerts.email.{key}") });
    match (&raw.user, &raw.password) {
        (None, None) => Ok(None),
        (None, Some(_)) => missing("user"),
        (Some(_), None) => missing("password"),
        (Some(_), Some(_)) if tls == RelayTls::Off => Err(ConfigProblem::Clash {
            key: "alerts.email.password".to_owned(),
            other: "alerts.email.relay".to_owned(),
            what: "the password would be sent unencrypted".to_owned(),
            fix: "use smtp+starttls:// or smtps:// in relay".to_owned(),
        }),
        (Some(user), Some(password)) => {
            Ok(Some((user.clone(), Secret::new(Template::parse("alerts.email.password", password)?))))
        }
    }
}

fn malformed(key: &str, cause: &str, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key: key.to_owned(), cause: cause.to_owned(), allowed: allowed.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Deployment, difference};

    const MAIL: &str = "[alerts.email]\nfrom = 'Weft <weft@example.com>'\nto = ['dba@example.com']\n";

    fn parse(lines: &str) -> Result<Deployment, ConfigProblem> {
        Deployment::parse(Path::new("weft.toml"), &format!("cluster = \"shop\"\n[alerts]\n{lines}"))
    }

    #[test]
    fn secrets_of_alerts_are_in_no_difference_and_no_debug_output() {
        let lines = format!(
            "format = 'feishu'\nsecret = 'hunter2'\n\
             webhook = 'https://h/hunter2'\nheartbeat = 'https://h/${{KEY}}/hunter2'\n{MAIL}\
             relay = 'smtps://mail'\nuser = 'weft'\npassword = 'hunter2'"
        );
        let deployment = parse(&lines).expect("accepted");
        let options = deployment.alerts.as_ref().expect("set");
        let receivers = options.receivers(&deployment.file, &|_| Some("hunter2".to_owned())).expect("sound");
        assert_eq!(receivers.email.as_ref().map(|relay| relay.port), Some(465));
        let (text, other) = (deployment.text(), deployment.text().replace("hunter2", "hunter22"));
        let changes = [difference("", text), difference(text, &other), difference(text, "")];
        assert_eq!(
            changes[1],
            ["~ alerts.email.password", "~ alerts.heartbeat", "~ alerts.secret", "~ alerts.webhook"]
        );
        let shown = format!("{deployment:?} {receivers:?} {changes:?}");
        assert!(!shown.contains("hunter2"), "{shown}");
        assert!(options.receivers(&deployment.file, &|_| None).is_err());
    }

    #[test]
    fn receivers_that_cannot_be_are_refused_by_their_key_without_a_secret() {
        for (lines, said) in [
            (String::new(), "config key alerts is not valid"),
            ("webhook = 'h/hunter2'".to_owned(), "alerts.webhook is not valid"),
            ("webhook = 'http://h'\nsecret = 'hunter2'".to_owned(), "DingTalk and Feishu"),
            ("heartbeat = 'http://h'\nformat = 'slack'".to_owned(), "alerts.webhook is missing"),
            ("email = 'hunter2'".to_owned(), "alerts.email"),
            (format!("{MAIL}relay = 'smtp://u:hunter2@mail'"), "alerts.email.user and alerts.email.password"),
            (format!("{MAIL}relay = 'mail:25'"), "alerts.email.relay is not valid"),
            (
                format!("{MAIL}relay = 'smtp://mail'\nuser = 'u'\npassword = 'hunter2'"),
                "alerts.email.password and alerts.email.relay",
            ),
            (format!("{MAIL}relay = 'smtps://mail'\npassword = 'hunter2'"), "alerts.email.user is missing"),
            (MAIL.replace("dba@", "dba ") + "relay = 'smtp://mail'", "alerts.email.to is not valid"),
        ] {
            let refused = parse(&lines).map(|_| ()).expect_err(said).to_string();
            assert!(refused.contains(said) && !refused.contains("hunter2"), "{refused}");
        }
    }
}

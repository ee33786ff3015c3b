//! Validates a `[brokers.NAME]` section: a message broker that carries all traffic between some sites.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use weft_sinks::ClientIdentity;
use weft_sinks::brokers::{AwsCredentials, AwsKeys, BrokerKind, BrokerOptions};

use super::error::{ConfigProblem, known};
use super::feed::malformed;
use super::raw::RawDeployment;
use super::raw::broker::RawBroker;
use super::security::{SecurityFile, path_template, resolve};
use super::sink::read_pem;
use super::template::{Secret, Template, process_environment, read_secret};
use super::units::{Span, within};

const URLS: &str = "amqps://user@host/vhost, nats+tls://user@host or sqs://host/account";

/// A validated broker, before its variables are resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteBroker {
    pub name: String,
    /// Nodes of different sites among these communicate only through the broker.
    pub sites: BTreeSet<String>,
    /// The longest round trip that is not a failure.
    pub delay_max: Duration,
    prefix: String,
    /// The queue of each configured node of the sites.
    queues: BTreeSet<String>,
    url: Secret<Template>,
    password_file: Option<Template>,
    ca: Option<Template>,
    /// The client certificate and its key.
    identity: Option<[Template; 2]>,
    allow_plaintext: bool,
    credentials_file: Option<Template>,
    region: Option<String>,
}

impl SiteBroker {
    pub(super) fn check(
        name: &str,
        raw: &RawBroker,
        all: &RawDeployment,
    ) -> Result<SiteBroker, ConfigProblem> {
        let key = |field: &str| format!("brokers.{name}.{field}");
        let file = |field: &str, path: &Option<String>| {
            path.as_ref().map(|path| path_template(&key(field), path)).transpose()
        };
        let sites = BTreeSet::from_iter(raw.sites.iter().cloned());
        if let Some(site) = sites.iter().find(|site| !all.sites.contains_key(*site)) {
            return Err(ConfigProblem::NoSuch {
                key: key("sites"),
                name: site.clone(),
                known: known(all.sites.keys()),
            });
        } else if sites.len() < 2 || sites.len() < raw.sites.len() {
            let cause = "it has fewer than two sites, or has one twice";
            return Err(malformed(key("sites"), cause, "two or more different sites"));
        }
        let identity = match (file("cert", &raw.cert)?, file("key", &raw.key)?) {
            (Some(cert), Some(private_key)) => Some([cert, private_key]),
            (None, None) => None,
            (Some(_), None) => return Err(ConfigProblem::Missing { key: key("key") }),
            (None, Some(_)) => return Err(ConfigProblem::Missing { key: key("cert") }),
        };
        let prefix = raw.prefix.clone().unwrap_or_else(|| format!("weft-{}-{name}", all.cluster));
        let nodes = sites.iter().flat_map(|site| all.sites[site].nodes.keys());
        let broker = SiteBroker {
            name: name.to_owned(),
            delay_max: within(
                &key("delay_max"),
                raw.delay_max,
                Span::secs(5),
                Span::secs(1),
                Span::secs(60),
            )?
            .0,
            queues: nodes.map(|node| format!("{prefix}-{node}")).collect(),
            sites,
            prefix,
            url: Secret::new(Template::parse(&key("url"), &raw.url)?),
            password_file: file("password_file", &raw.password_file)?,
            ca: file("ca", &raw.ca)?,
            identity,
            allow_plaintext: raw.allow_plaintext == Some(true),
            credentials_file: file("credentials_file", &raw.credentials_file)?,
            region: raw.region.clone(),
        };
        broker.url.reveal().literal().map(|url| broker.kind(url)).transpose()?;
        Ok(broker)
    }

    pub(super) fn key(&self, field: &str) -> String {
        format!("brokers.{}.{field}", self.name)
    }

    /// Returns whether nodes of these two sites communicate through this broker.
    pub fn joins(&self, site: &str, other: &str) -> bool {
        site != other && self.sites.contains(site) && self.sites.contains(other)
    }

    /// Returns a queue that both sections would use on the same server.
    pub(super) fn shared_queue<'a>(&'a self, other: &'a SiteBroker) -> Option<&'a String> {
        let server = |broker: &SiteBroker| {
            let url = broker.url.reveal().to_string();
            url.rsplit("://").next().and_then(|rest| rest.rsplit('@').next()).map(str::to_owned)
        };
        self.queues.intersection(&other.queues).next().filter(|_| server(self) == server(other))
    }

    /// Describes the settings that a node reads at startup. The text may contain a password.
    pub(super) fn as_written(&self) -> String {
        format!("{} {:?}", self.url.reveal(), SiteBroker { queues: BTreeSet::new(), ..self.clone() })
    }

    /// Derives the kind of broker from its URL, and checks the keys that depend on the kind.
    fn kind(&self, url: &str) -> Result<BrokerKind, ConfigProblem> {
        let kind = BrokerKind::of_url(url).map_err(|why| malformed(self.key("url"), &why, URLS))?;
        let is_sqs = kind == BrokerKind::Sqs;
        let unfit = [
            ("region", self.region.is_some() && !is_sqs, "only SQS has a region"),
            ("credentials_file", self.credentials_file.is_some() && !is_sqs, "only SQS uses AWS credentials"),
            (
                "password_file",
                self.password_file.is_some() && is_sqs,
                "SQS takes its keys from credentials_file",
            ),
        ];
        if let Some((field, _, what)) = unfit.into_iter().find(|(_, is_unfit, _)| *is_unfit) {
            let (what, fix) = (what.to_owned(), format!("remove {field}"));
            return Err(ConfigProblem::Clash { key: self.key(field), other: self.key("url"), what, fix });
        }
        let is_region = |text: &str| {
            !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        match &self.region {
            None if is_sqs => return Err(ConfigProblem::Missing { key: self.key("region") }),
            Some(region) if !is_region(region) => {
                return Err(malformed(
                    self.key("region"),
                    "it is not the name of a region",
                    "a name such as eu-west-1",
                ));
            }
            _ => {}
        }
        for queue in &self.queues {
            if let Some(rule) = kind.broken_name_rule(queue) {
                let cause = format!("the broker does not allow the queue name {queue:?}");
                return Err(malformed(
                    self.key("prefix"),
                    &cause,
                    &format!("a prefix that gives names of {rule}"),
                ));
            }
        }
        Ok(kind)
    }

    /// Resolves the variables and reads the files. Relative paths begin at the directory of the configuration `file`.
    ///
    /// # Errors
    /// A variable is not set, or a file is missing or invalid.
    pub fn options(&self, file: &Path) -> Result<BrokerOptions, ConfigProblem> {
        let url = self.url.reveal().resolve(&process_environment)?;
        let kind = self.kind(&url)?;
        let read = |path: &Template| read_pem(path, file);
        let password = self.password_file.as_ref().map(|path| resolve(path, file)).transpose()?;
        let identity = match &self.identity {
            Some([cert, key]) => Some(ClientIdentity { cert: read(cert)?, key: read(key)? }),
            None => None,
        };
        Ok(BrokerOptions {
            key: format!("brokers.{}", self.name),
            url,
            password: password.map(|file| read_secret(&file.key, &file.path)).transpose()?,
            ca: self.ca.as_ref().map(read).transpose()?,
            identity,
            allow_plaintext: self.allow_plaintext,
            prefix: self.prefix.clone(),
            region: self.region.clone().unwrap_or_default(),
            aws: (kind == BrokerKind::Sqs).then(|| self.aws_credentials(file)).transpose()?,
        })
    }

    fn aws_credentials(&self, file: &Path) -> Result<AwsCredentials, ConfigProblem> {
        if let Some(path) = &self.credentials_file {
            let SecurityFile { key, path } = resolve(path, file)?;
            let fix = "write aws_access_key_id and aws_secret_access_key into its section [default]";
            return AwsCredentials::from_file(&path).map_err(|cause| ConfigProblem::FileUnfit {
                key,
                path,
                cause,
                fix,
            });
        }
        let variable = |name: &str| process_environment(name).filter(|value| !value.is_empty());
        match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
            (Some(id), Some(secret)) => Ok(AwsCredentials::fixed(AwsKeys {
                id,
                secret,
                session_token: variable("AWS_SESSION_TOKEN"),
            })),
            _ => Err(malformed(
                self.key("credentials_file"),
                "it is missing, and the environment has no access key",
                "an AWS credentials file, or the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            )),
        }
    }
}

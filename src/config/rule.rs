//! Validates a channel's conflict rule if it is not plain last-write-wins: `column`, `site-priority`,
//! `webhook`, `merge` or `home`.

use std::path::Path;
use std::time::Duration;

use weft_core::transport::delivery::Consistency;

use super::error::ConfigProblem;
use super::raw::{RawChannel, RawConflict, RawFallback, RawWebhook};
use super::security::{SecurityFile, path_template, resolve};
use super::template::{Lookup, Secret, Template};
use super::units::{Count, Span, within};

/// A channel's conflict rule, and the site that is configured to apply it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleOptions {
    pub kind: RuleKind,
    /// `decides`: a site's name.
    pub decides: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleKind {
    Plain(PlainRule),
    Webhook(Webhook),
    /// Holds the patterns of the columns that are merged as sums.
    Merge(Vec<String>),
    /// The write of the site that was the row's home most recently wins.
    Home,
}

/// A rule that needs only the two conflicting changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlainRule {
    LastWriteWins,
    /// The column's name.
    Column(String),
    /// Site names, with the highest priority first.
    SitePriority(Vec<String>),
}

/// A user's HTTP service that decides conflicts.
#[derive(Debug, Clone, Eq)]
pub struct Webhook {
    /// The URL may contain a password.
    url: Secret<Template>,
    ca: Option<Template>,
    /// The timeout of one attempt.
    pub timeout: Duration,
    /// The number of attempts after the first.
    pub retries: u32,
    /// The maximum number of concurrent requests.
    pub concurrency: u32,
    /// The rule that applies if the webhook does not decide.
    pub fallback: PlainRule,
}

/// Compares the settings as they are written. A template also holds its key, which differs between channels.
impl PartialEq for Webhook {
    fn eq(&self, other: &Webhook) -> bool {
        let settings = |Webhook { url, ca, timeout, retries, concurrency, fallback }: &Webhook| {
            let ca = ca.as_ref().map(Template::to_string);
            (url.reveal().to_string(), ca, *timeout, *retries, *concurrency, fallback.clone())
        };
        settings(self) == settings(other)
    }
}

impl Webhook {
    /// The address, with the variables' values in it.
    ///
    /// # Errors
    /// A variable that is not set, or a URL that is neither http:// nor https://.
    pub fn url(&self, lookup: Lookup<'_>) -> Result<Secret<reqwest::Url>, ConfigProblem> {
        let template = self.url.reveal();
        http_url(template.key(), &template.resolve(lookup)?)
    }

    /// The file with the CA certificates that are trusted in addition to the public ones. A relative path starts at the
    /// directory of the configuration `file`.
    ///
    /// # Errors
    /// A variable that is not set.
    pub fn ca(&self, file: &Path) -> Result<Option<SecurityFile>, ConfigProblem> {
        self.ca.as_ref().map(|path| resolve(path, file)).transpose()
    }
}

impl RuleKind {
    /// Returns the rule itself if it is a plain one, and otherwise its fallback.
    pub fn plain(&self) -> &PlainRule {
        match self {
            RuleKind::Plain(rule) => rule,
            RuleKind::Webhook(webhook) => &webhook.fallback,
            RuleKind::Merge(_) | RuleKind::Home => &PlainRule::LastWriteWins,
        }
    }
}

/// Parses an HTTP URL. The error does not quote it, because it may contain a password.
fn http_url(key: &str, text: &str) -> Result<Secret<reqwest::Url>, ConfigProblem> {
    let url = reqwest::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.map(Secret::new).ok_or_else(|| ConfigProblem::Malformed {
        key: key.to_owned(),
        cause: "it is not an http:// or https:// URL".to_owned(),
        allowed: "a URL such as \"https://rules.example.com/conflict\"".to_owned(),
    })
}

/// The rule of a two-way channel; None: last-write-wins.
pub(super) fn check(key: &str, raw: &RawChannel) -> Result<Option<RuleOptions>, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let fallback = raw.webhook.as_ref().and_then(|webhook| webhook.fallback);
    let by = |rule, fall_back| {
        raw.conflict == Some(rule)
            || (raw.conflict == Some(RawConflict::Webhook) && fallback == Some(fall_back))
    };
    let unused = [
        ("column", raw.column.is_some() && !by(RawConflict::Column, RawFallback::Column)),
        (
            "site_priority",
            raw.site_priority.is_some() && !by(RawConflict::SitePriority, RawFallback::SitePriority),
        ),
        ("webhook", raw.webhook.is_some() && raw.conflict != Some(RawConflict::Webhook)),
        ("sums", raw.sums.is_some() && raw.conflict != Some(RawConflict::Merge)),
        ("decides", raw.decides.is_some() && !needs_decider(raw.conflict)),
    ];
    if let Some((field, _)) = unused.into_iter().find(|(_, unused)| *unused) {
        return Err(ConfigProblem::Clash {
            key: of(field),
            other: of("conflict"),
            what: "the channel's conflict rule does not use this key".to_owned(),
            fix: format!("remove {field}, or set conflict to a rule that uses it"),
        });
    }
    let missing = |field: &str| ConfigProblem::Missing { key: of(field) };
    let column = || raw.column.clone().map(PlainRule::Column).ok_or_else(|| missing("column"));
    let priority =
        || raw.site_priority.clone().map(PlainRule::SitePriority).ok_or_else(|| missing("site_priority"));
    let kind = match raw.conflict {
        Some(RawConflict::Column) => RuleKind::Plain(column()?),
        Some(RawConflict::SitePriority) => RuleKind::Plain(priority()?),
        Some(RawConflict::Webhook) => {
            let webhook = raw.webhook.as_ref().ok_or_else(|| missing("webhook"))?;
            let fallback = match webhook.fallback.unwrap_or(RawFallback::LastWriteWins) {
                RawFallback::LastWriteWins => PlainRule::LastWriteWins,
                RawFallback::Column => column()?,
                RawFallback::SitePriority => priority()?,
            };
            RuleKind::Webhook(webhook_of(&of("webhook"), webhook, fallback)?)
        }
        Some(RawConflict::Merge) => RuleKind::Merge(sums(key, raw)?),
        Some(RawConflict::Home) => RuleKind::Home,
        Some(RawConflict::LastWriteWins | RawConflict::None) | None => return Ok(None),
    };
    Ok(Some(RuleOptions { kind, decides: raw.decides.clone() }))
}

fn sums(key: &str, raw: &RawChannel) -> Result<Vec<String>, ConfigProblem> {
    if raw.consistency == Some(Consistency::Row) {
        return Err(ConfigProblem::Clash {
            key: format!("{key}.consistency"),
            other: format!("{key}.conflict"),
            what: "the rule \"merge\" must apply each transaction as a whole and exactly once, which \
                 consistency = \"row\" does not do"
                .to_owned(),
            fix: "remove consistency".to_owned(),
        });
    }
    let mut sums = raw.sums.clone().unwrap_or_default();
    let is_no_column =
        |glob: &&String| glob.split('.').filter(|name| !name.is_empty()).count() < 3 || glob.contains('`');
    if let Some(glob) = sums.iter().find(is_no_column) {
        return Err(ConfigProblem::Malformed {
            key: format!("{key}.sums"),
            cause: format!("{glob:?} is not the full name of a column"),
            allowed: "schema.table.column without backticks, such as [\"shop.stock.quantity\"]".to_owned(),
        });
    }
    // The patterns are sorted so that the rules of channels that share tables can be compared.
    sums.sort_unstable();
    Ok(sums)
}

fn needs_decider(conflict: Option<RawConflict>) -> bool {
    matches!(
        conflict,
        Some(
            RawConflict::Column
                | RawConflict::SitePriority
                | RawConflict::Webhook
                | RawConflict::Merge
                | RawConflict::Home
        )
    )
}

fn webhook_of(key: &str, raw: &RawWebhook, fallback: PlainRule) -> Result<Webhook, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let url = Template::parse(&of("url"), &raw.url)?;
    let literal = url.literal().map(|literal| http_url(url.key(), literal)).transpose()?;
    if raw.ca.is_some() && literal.is_some_and(|url| url.reveal().scheme() == "http") {
        return Err(ConfigProblem::Clash {
            key: of("ca"),
            other: of("url"),
            what: "an http:// URL does not use TLS, so no certificate is verified".to_owned(),
            fix: "use an https:// URL, or remove ca".to_owned(),
        });
    }
    let timeout = within(&of("timeout"), raw.timeout, Span::secs(2), Span::ms(10), Span::secs(60))?;
    let retries = within(&of("retries"), raw.retries, Count(3), Count(0), Count(20))?;
    let concurrency = within(&of("concurrency"), raw.concurrency, Count(8), Count(1), Count(64))?;
    let small = |count: Count| u32::try_from(count.0).expect("within its range");
    Ok(Webhook {
        url: Secret::new(url),
        ca: raw.ca.as_ref().map(|path| path_template(&of("ca"), path)).transpose()?,
        timeout: timeout.0,
        retries: small(retries),
        concurrency: small(concurrency),
        fallback,
    })
}

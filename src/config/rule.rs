//! Rules by which conflicts are decided beyond last-write-wins.

use std::time::Duration;

use weft_core::delivery::Consistency;

use super::error::ConfigProblem;
use super::raw::{RawChannel, RawConflict, RawFallback, RawWebhook};
use super::template::{Lookup, Secret, Template};
use super::units::{Count, Span, within};

/// The rule of a channel, and the site that was named to decide by it.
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
    /// With globs over the columns that are sums.
    Merge(Vec<String>),
}

/// A rule that needs nothing from outside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlainRule {
    LastWriteWins,
    /// The column's name.
    Column(String),
    /// Names of sites, the first of them first.
    SitePriority(Vec<String>),
}

/// A user's program that is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    /// There may be a password in it.
    url: Secret<Template>,
    /// Of one try.
    pub timeout: Duration,
    /// Tries after the first.
    pub retries: u32,
    /// Questions under way at a time.
    pub concurrency: u32,
    /// What decides where it does not.
    pub fallback: PlainRule,
}

impl Webhook {
    /// The address, with the variables' values in it.
    ///
    /// # Errors
    /// A variable that is not set, or no http:// address.
    pub fn url(&self, lookup: Lookup<'_>) -> Result<Secret<reqwest::Url>, ConfigProblem> {
        let template = self.url.reveal();
        http_url(template.key(), &template.resolve(lookup)?)
    }
}

impl RuleKind {
    /// The rule, or what stands in for it, that needs nothing from outside.
    pub fn plain(&self) -> &PlainRule {
        match self {
            RuleKind::Plain(rule) => rule,
            RuleKind::Webhook(webhook) => &webhook.fallback,
            RuleKind::Merge(_) => &PlainRule::LastWriteWins,
        }
    }
}

/// The text is not quoted: there may be a password in it.
fn http_url(key: &str, text: &str) -> Result<Secret<reqwest::Url>, ConfigProblem> {
    let malformed = |cause: &str| ConfigProblem::Malformed {
        key: key.to_owned(),
        cause: cause.to_owned(),
        allowed: "a http:// address, such as \"http://127.0.0.1:9000/conflict\"".to_owned(),
    };
    let url = reqwest::Url::parse(text).map_err(|_| malformed("it is no address"))?;
    match url.scheme() {
        "http" => Ok(Secret::new(url)),
        "https" => Err(ConfigProblem::NotBuiltHere {
            key: key.to_owned(),
            what: "https".to_owned(),
            fix: "use http:// to a program or proxy on the same machine".to_owned(),
        }),
        _ => Err(malformed("it is no http:// address")),
    }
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
            what: "the channel's rule does not use it".to_owned(),
            fix: format!("remove {field}, or set conflict to the rule that it is for"),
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
        Some(RawConflict::LastWriteWins | RawConflict::None) | None => return Ok(None),
    };
    Ok(Some(RuleOptions { kind, decides: raw.decides.clone() }))
}

fn sums(key: &str, raw: &RawChannel) -> Result<Vec<String>, ConfigProblem> {
    if raw.consistency == Some(Consistency::Row) {
        return Err(ConfigProblem::Clash {
            key: format!("{key}.consistency"),
            other: format!("{key}.conflict"),
            what: "a merge takes a transaction once, and whole".to_owned(),
            fix: "remove consistency".to_owned(),
        });
    }
    let mut sums = raw.sums.clone().unwrap_or_default();
    let is_no_column =
        |glob: &&String| glob.split('.').filter(|name| !name.is_empty()).count() < 3 || glob.contains('`');
    if let Some(glob) = sums.iter().find(is_no_column) {
        return Err(ConfigProblem::Malformed {
            key: format!("{key}.sums"),
            cause: format!("{glob:?} names no column"),
            allowed: "schema.table.column without quotes, such as [\"shop.stock.quantity\"]".to_owned(),
        });
    }
    // Channels that share tables are held against each other.
    sums.sort_unstable();
    Ok(sums)
}

fn needs_decider(conflict: Option<RawConflict>) -> bool {
    matches!(
        conflict,
        Some(RawConflict::Column | RawConflict::SitePriority | RawConflict::Webhook | RawConflict::Merge)
    )
}

fn webhook_of(key: &str, raw: &RawWebhook, fallback: PlainRule) -> Result<Webhook, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let url = Template::parse(&of("url"), &raw.url)?;
    if let Some(literal) = url.literal() {
        http_url(url.key(), literal)?;
    }
    let timeout = within(&of("timeout"), raw.timeout, Span::secs(2), Span::ms(10), Span::secs(60))?;
    let retries = within(&of("retries"), raw.retries, Count(3), Count(0), Count(20))?;
    let concurrency = within(&of("concurrency"), raw.concurrency, Count(8), Count(1), Count(64))?;
    let small = |count: Count| u32::try_from(count.0).expect("within its range");
    Ok(Webhook {
        url: Secret::new(url),
        timeout: timeout.0,
        retries: small(retries),
        concurrency: small(concurrency),
        fallback,
    })
}

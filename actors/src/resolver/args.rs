//! The arguments of the conflict resolver's actor, including the rule of each channel.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::Semaphore;
use weft_core::transport::filter::resolver::Rule;

use super::metrics::ResolverMetrics;
use super::ports::{ConflictWebhook, HomeRules, PendingConflicts};
use crate::binlog::ledger::SharedLedger;

/// The arguments of the resolver for one instance.
pub struct ResolverArgs {
    /// Full name of the instance that decides.
    pub instance: String,
    pub pending_conflicts: Arc<dyn PendingConflicts>,
    /// The ledger of the same instance.
    pub ledger: Arc<SharedLedger>,
    /// By channel.
    pub rules: BTreeMap<String, ChannelRule>,
    pub metrics: ResolverMetrics,
    /// Limits how many rows are locked at a time.
    pub sessions: Semaphore,
    pub homes: LateHomeRules,
}

/// Set once the node can ask other nodes.
pub type LateHomeRules = Arc<OnceLock<Weak<dyn HomeRules>>>;

/// The rule of one channel.
#[derive(Clone)]
pub struct ChannelRule {
    pub rule: Rule,
    /// Set if the rule asks a webhook.
    pub asking: Option<WebhookSettings>,
}

/// How a channel's webhook is called.
#[derive(Clone)]
pub struct WebhookSettings {
    pub arbiter: Arc<dyn ConflictWebhook>,
    /// The number of attempts after the first.
    pub retries: u32,
    /// Limits the number of concurrent requests.
    pub permits: Arc<Semaphore>,
}

//! What a referee is started with.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::Semaphore;
use weft_core::filter::referee::Rule;

use super::metrics::RefereeMetrics;
use super::ports::{Arbiter, Docket, HomeRules};
use crate::binlog::ledger::SharedLedger;

/// What a referee is made with.
pub struct RefereeArgs {
    /// Full name of the instance that decides.
    pub instance: String,
    pub docket: Arc<dyn Docket>,
    /// Of the same instance.
    pub ledger: Arc<SharedLedger>,
    /// By channel.
    pub rules: BTreeMap<String, ChannelRule>,
    pub metrics: RefereeMetrics,
    /// As many rows are held at a time.
    pub sessions: Semaphore,
    pub homes: LateHomeRules,
}

/// Set once the node can ask other nodes.
pub type LateHomeRules = Arc<OnceLock<Weak<dyn HomeRules>>>;

/// The rule of one channel.
#[derive(Clone)]
pub struct ChannelRule {
    pub rule: Rule,
    /// Some: the rule asks a user's program.
    pub asking: Option<Asking>,
}

/// How a user's program is asked.
#[derive(Clone)]
pub struct Asking {
    pub arbiter: Arc<dyn Arbiter>,
    /// Tries after the first.
    pub retries: u32,
    /// As many questions at a time.
    pub permits: Arc<Semaphore>,
}

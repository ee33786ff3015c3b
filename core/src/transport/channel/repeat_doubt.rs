//! Changes that arrive after a failover, and that a direction may or may not have applied before it.
//!
//! Applying a whole row again does no harm that a comparison would miss. A merged increment would count twice at all
//! sites, so a direction that adds up sums stops before such a change, and an operator decides.

use crate::capture::mark::gtids::GtidSeries;
use crate::common::transaction::TransactionHeader;

/// Why a transaction can be neither skipped as a repeat nor taken for a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepeatCause {
    /// Its GTID was applied, but with an earlier commit time. Changes were applied up to the number `last`.
    LaterTime { last: u64 },
    /// The marks do not say which of the numbers up to `last` were applied.
    Unrecorded { last: u64 },
    /// Nothing was received from its server, and it is older than the first transaction that was received.
    BeforeStart,
}

/// The transactions of one server that are in doubt for one reason. An operator decides about them together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepeatDoubt {
    /// The epoch in which they arrive.
    pub epoch: u32,
    pub series: GtidSeries,
    pub cause: RepeatCause,
}

/// What an operator says about the changes that are in doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepeatDecision {
    /// The target does not have them yet.
    Apply,
    /// The target has them already.
    Skip,
}

impl RepeatDoubt {
    /// Says which changes are in doubt, and why. `first` is the first of them. The instances have their full names.
    pub fn explain(&self, first: &TransactionHeader, source: &str, target: &str) -> String {
        let (scn, server) = (first.scn.transaction(), first.server_id);
        let gtid = first.gtid.as_ref().map(ToString::to_string).unwrap_or_default();
        let (end, why) = match self.cause {
            RepeatCause::LaterTime { last } => (
                format!("up to its transaction number {last}"),
                "These GTIDs were applied before, but now have later commit times. Either the promoted server logs its \
                 own timestamps (secure_timestamp = YES), or a crashed server used the GTIDs again for other transactions",
            ),
            RepeatCause::Unrecorded { last } => (
                format!("up to its transaction number {last}"),
                "Weft has no exact record of these GTIDs, because their numbers did not arrive in increasing order, or \
                 because only some tables had received them",
            ),
            RepeatCause::BeforeStart => (
                "up to the start of the channel".to_owned(),
                "Their commit times are earlier than the first transaction that the channel received. Either they are \
                 from before the channel started, or the clock of the promoted server is behind",
            ),
        };
        format!(
            "after a failover at {source}, Weft cannot tell whether {target} already has the changes of server {server} \
             from GTID {gtid} (SCN {scn}) {end}. {why}. If they were merged a second time, their increments would count \
             twice at all sites"
        )
    }
}

//! Prepares a batch as far as that is possible without the target. A shard does this while its previous batch
//! is still running.

use std::sync::Arc;

use crate::apply::applier::batch::cannot_plan::CannotPlan;
use crate::apply::applier::batch::carried_events::EventCarrier;
use crate::apply::applier::batch::change::Changes;
use crate::apply::applier::batch::ledger_views::NoLedger;
use crate::apply::applier::batch::plan::{self, Plan};
use crate::apply::applier::batch::{ApplyConfig, is_chunk, is_in_parts};
use crate::capture::ledger::LedgerView;
use crate::common::key_hash::KeyMap;
use crate::common::time::Micros;
use crate::transport::delivery::Unit;
use crate::transport::filter::decide::ConflictRule;

/// The units for one transaction at the target, with everything that can be computed from the units alone.
#[derive(Debug)]
pub struct Batch {
    pub(super) config: ApplyConfig,
    pub(super) carrier: EventCarrier,
    /// In the order in which they were pulled.
    pub(super) units: Arc<Vec<Unit>>,
    pub(super) changes: Changes,
    /// Without a conflict rule, nothing is read from the target before the rows are written, so the plan is
    /// known in advance.
    pub(super) plan: Option<Result<Plan, CannotPlan>>,
}

impl Batch {
    /// Shares the units. Cloning them would touch every delivery.
    pub fn units(&self) -> Arc<Vec<Unit>> {
        Arc::clone(&self.units)
    }

    /// Clones the units only if they are still shared.
    pub fn into_units(self) -> Vec<Unit> {
        Arc::unwrap_or_clone(self.units)
    }
}

/// Makes the batches of one shard.
#[derive(Debug)]
pub struct Batcher {
    config: ApplyConfig,
    /// The source's capture may have had a gap until this time.
    source_gap_end: Option<Micros>,
}

impl Batcher {
    pub fn new(config: ApplyConfig) -> Batcher {
        Batcher { config, source_gap_end: None }
    }

    /// Makes a batch of units that the shard was given. A part of a large transaction must be the only unit.
    pub fn batch(&mut self, mut units: Vec<Unit>) -> Batch {
        // After a gap, the source has a new epoch and the direction restarts. Any gap therefore lies before
        // the first units that arrive.
        let first = units.first().filter(|unit| unit.scn.epoch > 1 && unit.delivery.is_logged());
        self.source_gap_end =
            self.source_gap_end.or(first.map(|unit| unit.delivery.transaction.header.commit_time));
        units.sort_by_key(|unit| (unit.sequence, unit.rows.start));
        assert!(!is_in_parts(&units) || units.len() == 1, "parts of large transactions stand alone");
        let config = self.config.clone();
        let ApplyConfig { passes_on, row_events, .. } = config;
        let carrier = EventCarrier {
            passes_on,
            converts: false,
            is_renamed: false,
            gap_end: self.source_gap_end,
            row_events,
        };
        let changes = Changes::of(&units);
        let plan = (config.rule == ConflictRule::None && !is_chunk(&units))
            .then(|| config.plan(&changes, KeyMap::default(), &NoLedger, carrier));
        Batch { config, carrier, units: Arc::new(units), changes, plan }
    }
}

impl ApplyConfig {
    /// Plans the batch without regard to unique keys. See [`plan::plan`].
    pub(super) fn plan<L: LedgerView + ?Sized>(
        &self,
        changes: &Changes,
        there: KeyMap<bool>,
        ledger: &L,
        carrier: EventCarrier,
    ) -> Result<Plan, CannotPlan> {
        plan::plan(changes, self.rule, self.names(), there, ledger, carrier)
    }

    /// Whether a mark lists the keys and versions of the rows that follow it.
    pub(super) fn names(&self) -> bool {
        self.names_versions || self.rule != ConflictRule::None
    }
}

//! Lets the shard replace a batch's units with [rekeyed](crate::apply::applier::rekey) ones, after their table got a
//! new name or primary key.

use std::sync::Arc;

use super::change::Changes;
use super::{Apply, AwaitedStep};
use crate::apply::applier::step::Report;
use crate::transport::delivery::Unit;

impl Apply {
    /// The units, in the order in which they were pulled.
    pub fn units(&self) -> Arc<Vec<Unit>> {
        Arc::clone(&self.units)
    }

    /// Applies these units instead. They must have the same SCNs, in the same order.
    pub fn replace_units(&mut self, units: Vec<Unit>) {
        assert_eq!(self.awaits, AwaitedStep::Start, "units are replaced before the batch starts");
        (self.changes, self.ahead) = (Changes::of(&units), None);
        self.units = Arc::new(units);
        self.report = Report::default();
        self.cut_stages();
    }
}

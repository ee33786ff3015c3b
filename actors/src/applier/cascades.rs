//! The foreign keys and the mass-delete guard that shards share in order to carry out
//! [cascades](weft_core::transport::cascade). They last until the direction's next recovery.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use weft_core::apply::applier::batch::Apply;
use weft_core::apply::applier::step::{Outcome, Report};
use weft_core::apply::hold::delete_guard::CascadeDeleteGuard;
use weft_core::apply::hold::queue::GuardTrip;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::transport::cascade::{CascadeGraph, CascadeLoss};

use crate::ports::holding::HoldingTarget;
use crate::shared_cell::SharedCell;

/// The timeout for counting a table's rows. The count runs in another session, which may be blocked by an
/// `ALTER TABLE` that waits for the shard's transaction.
const COUNT_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Default)]
pub struct QueueCascades {
    pub graph: Arc<CascadeGraph>,
    /// `None` if the channel has no mass-delete guard.
    pub guard: Option<CascadeGuard>,
}

#[derive(Clone)]
pub struct CascadeGuard {
    pub fuse: SharedCell<CascadeDeleteGuard>,
    pub target: Arc<dyn HoldingTarget>,
}

impl QueueCascades {
    /// Enables cascades in the state machine of a batch.
    pub fn given_to(&self, apply: Apply) -> Apply {
        apply.cascading(&self.graph, self.guard.is_some())
    }

    /// Asks the mass-delete guard whether a cascade may delete this many rows.
    pub async fn admit(&self, loss: CascadeLoss) -> Outcome {
        let Some(CascadeGuard { fuse, target }) = &self.guard else { return Outcome::Ok };
        let Some(losses) = fuse.update(|fuse| fuse.admit(&loss)) else { return Outcome::Ok };
        let rows = match timeout(COUNT_MAX, target.count(&loss.table, losses.count_to)).await {
            Ok(Ok(rows)) => rows.unwrap_or(losses.count_to),
            Ok(Err(error)) => return Outcome::Refused(error.into()),
            Err(_) => return Outcome::Deadlock,
        };
        if !fuse.update(|fuse| fuse.blows(&loss, &losses, rows)) {
            return Outcome::Ok;
        }
        let why =
            format!("a cascade would delete more rows of {} than the mass-delete guard allows", loss.table);
        let reason = StopCode::MassDelete.because(why);
        Outcome::Refused(Stop { scn: Some(loss.scn), reason, kind: StopKind::DoesNotFit })
    }

    /// Counts what a batch has committed.
    pub fn committed(&self, report: &Report) {
        if let Some(guard) = &self.guard {
            guard.fuse.update(|fuse| fuse.committed(&report.net_deletes));
        }
    }

    /// The deletes that the guard has refused in this transaction, with the target's names.
    pub fn blown_at(&self, scn: Scn) -> Option<GuardTrip> {
        self.guard.as_ref()?.fuse.update(|fuse| fuse.blown_at(scn))
    }
}

//! Handles changes that may already have been applied before a failover of the source. Their tables are
//! marked as unverified, and a direction that adds up sums waits for an operator before it applies them.

use std::sync::Arc;
use std::time::Duration;

use weft_core::capture::mark::receipts::is_change;
use weft_core::common::tables::TableName;
use weft_core::common::transaction::TransactionHeader;
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_core::transport::channel::repeat_doubt::{RepeatDecision, RepeatDoubt};
use weft_core::transport::channel::repeats::Repeats;
use weft_core::transport::channel::rewind::RewindFilter;
use weft_core::transport::filter::transform::Transforms;

use super::Run;
use crate::ports::Target;
use crate::pulled::Pulled;

/// The pause before another attempt to mark tables as unverified.
const MARK_RETRY: Duration = Duration::from_secs(1);

/// Keeps a direction that adds up sums from applying a change that is in doubt, unless an operator has decided about it.
pub(super) struct SumGuard {
    pub decided: Vec<(RepeatDoubt, RepeatDecision)>,
    /// The first change about which nobody has decided.
    pub undecided: Option<(TransactionHeader, RepeatDoubt)>,
}

impl Run {
    /// Call it before the intake gets the transaction.
    pub(super) fn look_for_repeat(&mut self, header: &TransactionHeader) {
        let (verdict, scn) = (self.scheduler.arrives(header), header.scn.transaction());
        if verdict.is_repeat {
            self.tell_of_repeats(scn);
        }
        let (Some(doubt), Some(guard)) = (verdict.doubt, &mut self.sum_guard) else { return };
        if !is_change(header) || self.scheduler.was_applied(scn) || guard.undecided.is_some() {
            return;
        }
        match guard.decided.iter().find(|(about, _)| *about == doubt).map(|(_, decision)| *decision) {
            Some(RepeatDecision::Apply) => {}
            Some(RepeatDecision::Skip) => {
                self.scheduler.skip_as_repeat();
                self.intake.skip(scn);
            }
            None => {
                self.intake.stops_at = Some(scn);
                guard.undecided = Some((header.clone(), doubt));
            }
        }
    }

    /// The change about which an operator must decide, once everything before it is applied.
    pub fn undecided_repeat(&self) -> Option<&(TransactionHeader, RepeatDoubt)> {
        let undecided = self.sum_guard.as_ref()?.undecided.as_ref()?;
        (self.intake.is_at_stop() && self.scheduler.idle()).then_some(undecided)
    }
}

/// Has the tables marked as unverified before a change may be applied a second time, or without its cascades.
pub(super) struct RepeatWatch {
    repeats: Repeats,
    rewind: RewindFilter,
    transforms: Transforms,
    target: Arc<dyn Target>,
    adds_sums: bool,
    /// Every change that is in doubt stops the direction, so none is applied.
    stops: bool,
}

impl RepeatWatch {
    pub fn new(
        repeats: Repeats,
        rewind: RewindFilter,
        transforms: Transforms,
        target: Arc<dyn Target>,
        guard: Option<&SumGuard>,
    ) -> RepeatWatch {
        let stops = guard.is_some_and(|guard| guard.decided.is_empty());
        RepeatWatch { repeats, rewind, transforms, target, adds_sums: guard.is_some(), stops }
    }

    /// Marks the tables that these changes put in doubt, and returns once the target has stored that. While
    /// it fails, `tell` gets the reason.
    pub async fn look_at(&mut self, pulled: &mut [Pulled], tell: impl Fn(Pulled)) {
        let (mut compares, mut doubts_sums, mut rewound) = (false, false, Vec::new());
        let (graph, mut uncascaded) = (self.target.cascades(), Vec::new());
        for one in pulled {
            if let Pulled::Delivery(delivery, _) = one {
                let verdict = self.repeats.arrives(&delivery.transaction.header);
                compares |= if self.stops { verdict.doubts_earlier } else { verdict.needs_comparison() };
                doubts_sums |= verdict.doubts_earlier && self.adds_sums;
                rewound.extend(self.rewind.filter(delivery));
                let at_target =
                    |name: &TableName| self.transforms.of(name).map_or(name, |own| own.target()).clone();
                uncascaded.extend(graph.may_miss(delivery, at_target));
            }
        }
        let doubts = [
            compares.then(|| Doubt::of_all(DoubtCause::AppliedTwice)),
            doubts_sums.then(|| Doubt::of_all(DoubtCause::MergedTwice)),
            (!rewound.is_empty()).then(|| Doubt::of(DoubtCause::Rewound, rewound)),
            (!uncascaded.is_empty()).then(|| Doubt::of(DoubtCause::CascadesUncertain, uncascaded)),
        ];
        for doubt in doubts.into_iter().flatten() {
            while let Err(error) = self.target.mark_unverified(&doubt).await {
                let reason = error.reason().context(
                    "the next changes may make tables differ, and these cannot be marked as unverified",
                );
                tell(Pulled::Disconnected { reason });
                tokio::time::sleep(MARK_RETRY).await;
            }
        }
    }
}

//! Derives the phase and the reason that a running direction shows, from the state of its pull, its shards
//! and any copy.

use weft_core::apply::applier::delay_reason::ApplyDelay;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;

use crate::direction::run::{PullProblem, Run};
use crate::direction_report::status::Phase;

/// The phase, the reason and the note of a direction that nothing has stopped. `copy` says how far a copy is.
pub(super) fn current_status(run: &Run, copy: Option<String>) -> (Phase, Option<Reason>, Option<String>) {
    let phase = if copy.is_some() { Phase::Copying } else { Phase::Running };
    match (run.trouble(), run.held_up()) {
        (Some(PullProblem { reason, refused: true }), _) => (Phase::Stopped, Some(reason.clone()), None),
        (_, Some(ApplyDelay { reason, is_stalled: true })) => (Phase::Stopped, Some(reason), None),
        (Some(trouble), _) => (phase, Some(trouble.reason.clone()), None),
        (None, Some(held_up)) if copy.is_none() => (phase, Some(held_up.reason), None),
        (None, _) => (phase, None, copy.or_else(|| run.renews_to().map(renewing))),
    }
}

/// The note of a direction that an operator has rewound.
fn renewing(to: Scn) -> String {
    format!(
        "the direction was rewound, and is applying the changes up to SCN {to} again. New changes follow \
         after that"
    )
}

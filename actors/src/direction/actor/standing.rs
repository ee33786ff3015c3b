//! Derives the phase and the reason that a running direction shows, from the state of its pull, its shards
//! and any copy.

use weft_core::scn::Scn;
use weft_core::sink::held_up::HeldUp;
use weft_core::stop::Reason;

use crate::direction::run::{Run, Trouble};
use crate::report::status::Phase;

/// The phase, the reason and the note of a direction that nothing has stopped. `copy` says how far a copy is.
pub(super) fn standing(run: &Run, copy: Option<String>) -> (Phase, Option<Reason>, Option<String>) {
    let phase = if copy.is_some() { Phase::Copying } else { Phase::Running };
    match (run.trouble(), run.held_up()) {
        (Some(Trouble { reason, refused: true }), _) => (Phase::Stopped, Some(reason.clone()), None),
        (_, Some(HeldUp { reason, stands: true })) => (Phase::Stopped, Some(reason), None),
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

//! The phase and the reason that a running direction shows.

use weft_core::scn::Scn;
use weft_core::sink::held_up::HeldUp;

use crate::direction::run::{Run, Trouble};
use crate::report::status::Phase;

/// What a direction does that nothing has stopped. `copy`: how far one is.
pub(super) fn standing(run: &Run, copy: Option<String>) -> (Phase, Option<String>) {
    let phase = if copy.is_some() { Phase::Copying } else { Phase::Running };
    match (run.trouble(), run.held_up()) {
        (Some(Trouble { reason, refused: true }), _) => (Phase::Stopped, Some(reason.clone())),
        (_, Some(HeldUp { reason, stands: true })) => (Phase::Stopped, Some(reason)),
        (Some(trouble), _) => (phase, Some(trouble.reason.clone())),
        (None, Some(held_up)) => (phase, copy.or(Some(held_up.reason))),
        (None, None) => (phase, copy.or_else(|| run.renews_to().map(renewing))),
    }
}

/// What a direction does that an operator had begin again.
fn renewing(to: Scn) -> String {
    format!(
        "writes again what was changed up to SCN {to}, as an operator had it; new changes come after that"
    )
}

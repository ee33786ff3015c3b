//! Builds the errors that a client receives when this node cannot serve its pull from the event buffer.

use weft_core::common::stop::StopCode;

use super::stream::LinkError;
use crate::ports::BufferError;

/// The sentence that tells a client what happens when a follower cannot serve it.
pub(super) const ASK_ANOTHER: &str = "Another node of the source's site takes over";

pub(super) fn not_here(why: &str) -> LinkError {
    LinkError::CannotServe(StopCode::NodeNotReady.because(why).and(ASK_ANOTHER))
}

/// `then` is the sentence that says what happens next.
pub(super) fn cannot_serve(cause: &BufferError, code: StopCode, then: &str) -> LinkError {
    LinkError::CannotServe(code.because(cause.to_string()).and(then))
}

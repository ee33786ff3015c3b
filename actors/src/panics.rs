//! Turns a panic in a future into an error. A spawned task that panics would otherwise end silently, and the
//! actor that waits for it would still appear to be working.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;

/// The message of a panic, on one line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the code panicked: {0}")]
pub struct Panicked(String);

/// Runs the work and catches a panic. Whatever the work owns is then dropped, and any state that it shares
/// must tolerate that.
///
/// # Errors
/// The work panicked.
pub async fn catch_panic<T>(work: impl Future<Output = T>) -> Result<T, Panicked> {
    AssertUnwindSafe(work).catch_unwind().await.map_err(|said| Panicked(text_of(&*said)))
}

fn text_of(said: &(dyn Any + Send)) -> String {
    let text = said.downcast_ref::<&str>().copied();
    let text = text.or_else(|| said.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("the panic had no message").replace(['\n', '\r'], " ")
}

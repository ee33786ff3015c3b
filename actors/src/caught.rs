//! Work beside an actor that somebody waits for. A task that panics ends without a word, and who waits for it would look
//! as if it worked.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;

/// What a panic said, in one line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the code panicked: {0}")]
pub struct Panicked(String);

/// Runs the work. What it owned is gone if it panics; what it shared must bear that.
///
/// # Errors
/// It panicked.
pub async fn caught<T>(work: impl Future<Output = T>) -> Result<T, Panicked> {
    AssertUnwindSafe(work).catch_unwind().await.map_err(|said| Panicked(text_of(&*said)))
}

fn text_of(said: &(dyn Any + Send)) -> String {
    let text = said.downcast_ref::<&str>().copied();
    let text = text.or_else(|| said.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("the panic had no message").replace(['\n', '\r'], " ")
}

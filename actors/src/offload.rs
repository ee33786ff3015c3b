//! Work that waits for disks or takes long, apart from what must not wait for it.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinError;

use crate::task;

/// Runs the work on a thread of its own. A runtime of one thread, which only tests and the simulation have,
/// does it in its turn: there nothing may hang on which thread is faster.
///
/// # Errors
/// The work panicked.
pub async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    // Boxed for the reason that `task` gives.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => task::spawn(async { work() }).await,
        _ => tokio::task::spawn_blocking(work).await,
    }
}

/// Runs blocking work on the calling thread, while the runtime's other tasks move to another one. A runtime of one
/// thread simply runs it.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => tokio::task::block_in_place(work),
    }
}

//! Runs work that blocks on the disk or takes long, without holding up the other async tasks.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinError;

use crate::task;

/// Runs the work on a blocking thread. A single-threaded runtime, which only tests and the simulator use,
/// runs it as an ordinary task, so that no result depends on which thread is faster.
///
/// # Errors
/// The work panicked.
pub async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    // The closure is boxed to save compile time, as the module `task` explains.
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

//! Starts tasks behind a box.
//!
//! tokio compiles its machinery of tasks four times over for each type of future that it is given. Boxed, all futures
//! with one output are one type, at the price of an allocation a task.

use futures::FutureExt;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

/// As [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// As [`JoinSet::spawn`].
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    task: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    set.spawn(task.boxed())
}

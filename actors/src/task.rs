//! Spawns tokio tasks as boxed futures, and reports panics in tasks that the node cannot run without.
//!
//! tokio compiles four copies of its task code for each type of future. Boxed futures with the same output
//! share one type, which saves compile time at the cost of one allocation per task.

use std::sync::LazyLock;

use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::panics::{Panicked, catch_panic};

/// The first [`vital`] work of the process that has panicked.
static BROKEN: LazyLock<watch::Sender<Option<BrokenTask>>> = LazyLock::new(watch::Sender::default);

/// A [`vital`] task has panicked, so the node must exit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the task for {what} crashed: {cause}; the node exits so that other nodes can take over, so start it \
     again and report this as a bug in Weft"
)]
pub struct BrokenTask {
    what: &'static str,
    cause: Panicked,
}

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

/// Runs work that no other task waits for, but without which the node would keep showing outdated state. A
/// panic is reported to [`broken`].
pub async fn vital(what: &'static str, work: impl Future<Output = ()>) {
    if let Err(cause) = catch_panic(work).await {
        BROKEN.send_modify(|first| _ = first.get_or_insert(BrokenTask { what, cause }));
    }
}

/// Waits until any [`vital`] work has panicked.
pub async fn broken() -> BrokenTask {
    let first = BROKEN.subscribe().wait_for(Option::is_some).await.ok().and_then(|first| first.clone());
    first.expect("the sender is never dropped, and has one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn vital_work_is_missed_only_if_it_panics() {
        spawn(vital("ending", async {})).await.expect("it ends");
        let given_up = spawn(vital("waiting", std::future::pending()));
        given_up.abort();
        assert!(given_up.await.is_err() && broken().now_or_never().is_none());
        spawn(vital("steering", async { panic!("an invariant is broken") }));
        let said = broken().await.to_string();
        assert!(
            said.starts_with("the task for steering crashed: the code panicked: an invariant is broken;"),
            "{said}"
        );
    }
}

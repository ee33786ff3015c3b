//! Runs the background jobs of a node, such as copies, sink publishers and the archive.
//!
//! A job depends on a watched value, which is usually the node's role for an instance. [`run`] cancels the job when that
//! value changes, and starts the job for the new value. Most callers use it through `InstanceWorker::while_serving`.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::panics::{Panicked, catch_panic};

/// One run of a job.
pub struct Job<'a> {
    work: BoxFuture<'a, ()>,
    cleanup: BoxFuture<'a, ()>,
}

impl<'a> Job<'a> {
    /// The work can be cancelled at any await. If it returns, the job is restarted at once.
    pub fn new(work: impl Future<Output = ()> + Send + 'a) -> Job<'a> {
        Job { work: work.boxed(), cleanup: async {}.boxed() }
    }

    /// A job that only waits for the next change.
    pub fn idle() -> Job<'a> {
        Job::new(std::future::pending())
    }

    /// The cleanup runs after the work has been dropped, and before the next run starts. It does not run if the runner
    /// itself is dropped.
    #[must_use]
    pub fn with_cleanup(self, cleanup: impl Future<Output = ()> + Send + 'a) -> Job<'a> {
        Job { cleanup: cleanup.boxed(), ..self }
    }
}

/// Runs the job that `start` returns for the current value, and restarts it when the value is no longer the same by
/// `is_same`. It never returns.
pub async fn run<'a, T: Clone>(
    watched: &watch::Sender<T>,
    is_same: fn(&T, &T) -> bool,
    start: impl Fn(T) -> Job<'a>,
) {
    let mut changes = watched.subscribe();
    loop {
        let value = changes.borrow_and_update().clone();
        let Job { work, cleanup } = start(value.clone());
        tokio::select! {
            () = work => {}
            _ = changes.wait_for(|now| !is_same(&value, now)) => {}
        }
        cleanup.await;
    }
}

/// Runs the work until it returns. After each panic, it reports the panic, pauses, and starts the work again.
///
/// Use it for work that must not end the node. A row or an event that causes a panic would cause it again after a
/// restart of the node, and replication can continue without that work.
pub async fn restart_after_panics<'a, T>(
    pause: Duration,
    start: impl Fn() -> BoxFuture<'a, T>,
    report: impl Fn(Panicked),
) -> T {
    loop {
        match catch_panic(start()).await {
            Ok(result) => return result,
            Err(panicked) => report(panicked),
        }
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::Instant;

    use super::*;
    use crate::shared_cell::SharedCell;

    #[tokio::test]
    async fn a_job_is_cleaned_up_and_restarted_only_by_a_change_that_matters() {
        let (watched, log) = (watch::Sender::new(10_u32), SharedCell::<Vec<String>>::default());
        let start = |value: u32| {
            let log = log.clone();
            log.update(|log| log.push(format!("start {value}")));
            Job::idle().with_cleanup(async move { log.update(|log| log.push(format!("clean {value}"))) })
        };
        let mut running = pin!(run(&watched, |old, new| old / 10 == new / 10, start));
        for value in [10, 11, 20] {
            watched.send_replace(value);
            assert!(running.as_mut().now_or_never().is_none());
        }
        assert_eq!(log.get(), ["start 10", "clean 10", "start 20"]);
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_panics_is_reported_and_restarted_after_the_pause() {
        let (panics, began) = (&SharedCell::new(0_u32), Instant::now());
        let start = move || async move { assert_eq!(panics.get(), 2, "the first two runs panic") }.boxed();
        restart_after_panics(Duration::from_secs(10), start, |_| panics.update(|count| *count += 1)).await;
        assert_eq!((panics.get(), began.elapsed().as_secs()), (2, 20));
    }
}

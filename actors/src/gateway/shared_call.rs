//! Lets callers share a call whose result must be newer than their arrival, such as reading the end of the binlog.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// One call runs at a time. Callers that arrive during a call all get the result of the next one.
#[derive(Debug, Default)]
pub struct SharedCall<T> {
    begun: AtomicU64,
    /// The number and the result of the last call that succeeded.
    last: Mutex<(u64, T)>,
}

impl<T: Clone> SharedCall<T> {
    /// Runs `call`, unless a call that began after this one arrived has succeeded.
    ///
    /// # Errors
    /// The error of `call`.
    pub async fn run<E>(&self, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let begun_earlier = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 <= begun_earlier {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, call.await?);
        }
        Ok(last.1.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn callers_that_arrive_during_a_call_share_the_next_one() {
        let (shared, calls) = (SharedCall::<u64>::default(), AtomicU64::new(0));
        let call = async || {
            let number = calls.fetch_add(1, Ordering::SeqCst) + 1;
            tokio::time::sleep(Duration::from_millis(5)).await;
            Ok::<_, ()>(number)
        };
        assert_eq!(join_all((0..4).map(|_| shared.run(call()))).await, [Ok(1), Ok(2), Ok(2), Ok(2)]);
        assert_eq!(shared.run(call()).await, Ok(3));
    }
}

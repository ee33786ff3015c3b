//! A small value that one actor writes and other tasks read or wait for. Actors use it to publish their
//! status, so that a reader need not send them a message.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// A shared value behind a mutex. Clones refer to the same value. Reading copies all of it, so keep it small.
#[derive(Debug, Default)]
pub struct SharedCell<T>(Arc<SharedCellInner<T>>);

#[derive(Debug, Default)]
struct SharedCellInner<T> {
    value: Mutex<T>,
    updated: Notify,
}

impl<T> Clone for SharedCell<T> {
    fn clone(&self) -> SharedCell<T> {
        SharedCell(self.0.clone())
    }
}

impl<T: Clone> SharedCell<T> {
    pub fn new(value: T) -> SharedCell<T> {
        SharedCell(Arc::new(SharedCellInner { value: Mutex::new(value), updated: Notify::new() }))
    }

    fn lock(&self) -> MutexGuard<'_, T> {
        self.0.value.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self) -> T {
        self.lock().clone()
    }

    pub fn set(&self, value: T) {
        self.update(|known| *known = value);
    }

    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.0.updated.notify_waiters();
        result
    }

    /// Returns once the value meets the condition, which is checked now and after updates. Cancel-safe.
    pub async fn wait_for(&self, condition: impl Fn(&T) -> bool) {
        loop {
            // It is created before the check, so that it also sees an update between the check and the await.
            let updated = self.0.updated.notified();
            if condition(&self.lock()) {
                return;
            }
            updated.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_waiter_returns_at_the_update_that_meets_its_condition() {
        let cell = SharedCell::new(1);
        assert!(cell.wait_for(|value| *value == 1).now_or_never().is_some());
        let mut waiting = pin!(cell.wait_for(|value| *value == 3));
        assert!(waiting.as_mut().now_or_never().is_none());
        cell.set(2);
        assert!(waiting.as_mut().now_or_never().is_none());
        cell.set(3);
        assert!(waiting.now_or_never().is_some());
    }
}

//! What one actor writes and others read.

use std::sync::{Arc, Mutex, PoisonError};

/// A value that one actor writes and others read: small, copied whole.
#[derive(Debug, Default)]
pub struct Board<T>(Arc<Mutex<T>>);

impl<T> Clone for Board<T> {
    fn clone(&self) -> Board<T> {
        Board(self.0.clone())
    }
}

impl<T: Clone> Board<T> {
    pub fn new(value: T) -> Board<T> {
        Board(Arc::new(Mutex::new(value)))
    }

    pub fn get(&self) -> T {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn set(&self, value: T) {
        self.update(|known| *known = value);
    }

    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

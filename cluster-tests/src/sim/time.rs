//! Simulated time: one true time for the whole run, and a clock for each machine that can be skewed or jump
//! ahead.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use weft_actors::ports::Clock;
use weft_core::common::time::Micros;

/// All clocks begin about here.
pub const BEGINNING: Micros = Micros::from_secs(1_700_000_000);
/// How far a clock jumps ahead. This is longer than the product's conflict window.
const JUMP_US: u64 = 12 * 86_400_000_000;

thread_local! {
    static NOW_MS: Cell<u64> = const { Cell::new(0) };
}

/// Since the run began.
pub fn now_ms() -> u64 {
    NOW_MS.get()
}

pub fn pass(ms: u64) {
    NOW_MS.set(NOW_MS.get() + ms);
}

/// Whether only a clock that has jumped can say this: no run lasts for so long.
pub fn is_ahead(time: Micros) -> bool {
    time >= BEGINNING.plus(JUMP_US / 2)
}

/// The clock of one machine. Clones are the same.
#[derive(Debug, Clone)]
pub struct MachineClock {
    skew_ms: u64,
    has_jumped: Arc<AtomicBool>,
}

impl MachineClock {
    pub fn new(skew_ms: u64) -> MachineClock {
        MachineClock { skew_ms, has_jumped: Arc::default() }
    }

    /// It is days ahead from now on, or right again.
    pub fn jump(&self, is_ahead: bool) {
        self.has_jumped.store(is_ahead, Ordering::Relaxed);
    }
}

impl Clock for MachineClock {
    fn now(&self) -> Micros {
        let jump_us = if self.has_jumped.load(Ordering::Relaxed) { JUMP_US } else { 0 };
        BEGINNING.plus((now_ms() + self.skew_ms) * 1000 + jump_us)
    }
}

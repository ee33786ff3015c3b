//! Decides whether a shard waits for more changes before it applies a batch that has few rows for each of
//! many tables.

use std::time::Duration;

/// How often the shard checks whether more rows have arrived.
pub const GATHER_EVERY: Duration = Duration::from_millis(10);
/// The longest time for which a batch is deferred.
const GATHER_MAX: Duration = Duration::from_secs(1);
/// A batch may be deferred by its current lag divided by this.
const GATHER_PART: u32 = 16;

/// A batch that is deferred while more rows arrive, because each table in a transaction has a fixed cost at
/// the target. A short extra delay goes unnoticed while a backlog is being applied. Fresh changes never wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deferral {
    /// How many rows were waiting at the last check.
    rows: usize,
    is_over: bool,
}

impl Deferral {
    /// `late` is how long ago the source committed the first of the waiting `rows`.
    pub fn begin(rows: usize, late: Duration) -> Deferral {
        Deferral { rows, is_over: longest(late) < GATHER_EVERY }
    }

    /// Whether the batch must be applied now.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Call this every [`GATHER_EVERY`] until the deferral is over. `rows` are waiting now, the first of them
    /// has been deferred for `waited`, and `late` is its lag.
    pub fn look(&mut self, rows: usize, waited: Duration, late: Duration) {
        self.is_over |= rows <= self.rows || waited >= longest(late);
        self.rows = rows;
    }
}

/// The longest deferral for a batch whose lag is `late`.
pub fn longest(late: Duration) -> Duration {
    (late / GATHER_PART).min(GATHER_MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Simulates a deferral during which rows arrive before each check, and returns its length.
    fn wait(late: Duration, mut comes: impl Iterator<Item = usize>) -> Duration {
        let (mut rows, mut waited) = (1, Duration::ZERO);
        let mut deferral = Deferral::begin(rows, late);
        while !deferral.is_over() {
            waited += GATHER_EVERY;
            rows += comes.next().unwrap_or(0);
            deferral.look(rows, waited, late + waited);
        }
        waited
    }

    #[test]
    fn a_batch_waits_as_long_as_more_comes_and_a_sixteenth_of_how_late_it_is() {
        let ms = Duration::from_millis;
        let endless = || std::iter::repeat(1);
        for (late, waited) in [(0, 0), (159, 0), (160, 20), (1_600, 110), (100_000, 1_000)] {
            assert_eq!(wait(ms(late), endless()), ms(waited), "{late} ms late");
        }
        assert_eq!(wait(ms(100_000), endless().take(3)), ms(40), "nothing came at the fourth look");
    }

    proptest! {
        #[test]
        fn no_batch_waits_much_longer_than_it_may(late_ms in 0u64..1 << 40, comes in proptest::collection::vec(0usize..3, 0..200)) {
            let late = Duration::from_millis(late_ms);
            let waited = wait(late, comes.into_iter());
            prop_assert!(waited <= GATHER_MAX && waited <= late / 15 + GATHER_EVERY, "{waited:?} at {late:?}");
        }
    }
}

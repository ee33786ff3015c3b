//! Estimates the offset of each other node's clock from this node's clock. Every status request between nodes
//! yields a measurement.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use weft_core::common::time::Micros;
use weft_core::outputs::trace::times::ClockOffset;

/// After this many microseconds, a measurement may be replaced by a less exact one.
const KEPT_US: u64 = 30_000_000;

/// The best recent measurement for each node.
#[derive(Clone, Default)]
pub struct Clocks(Arc<Mutex<HashMap<String, (ClockOffset, Micros)>>>);

impl Clocks {
    /// Records a measurement. `asked` and `answered` are times on this node's clock, and `theirs` is the time
    /// in the other node's reply.
    pub fn measured(&self, node: &str, asked: Micros, answered: Micros, theirs: Micros) {
        let new = ClockOffset::measured(asked, answered, theirs);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_better = |(known, at): &(ClockOffset, Micros)| {
            // If the two measurements contradict each other, a clock was adjusted.
            let contradicts = known.ahead_us.abs_diff(new.ahead_us) > known.within_us + new.within_us;
            new.within_us <= known.within_us || contradicts || answered.since(*at) > KEPT_US
        };
        if all.get(node).is_none_or(is_better) {
            all.insert(node.to_owned(), (new, answered));
        }
    }

    /// Returns the node's clock minus this node's clock, or `None` if it was never measured. `own` is this
    /// node's id.
    pub fn apart(&self, node: &str, own: &str) -> Option<ClockOffset> {
        if node == own {
            return Some(ClockOffset { ahead_us: 0, within_us: 0 });
        }
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(node).map(|(apart, _)| *apart)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_exact_measure_holds_until_it_is_old_or_a_clock_was_set() {
        let (clocks, second) = (Clocks::default(), 1_000_000);
        let ask = |at: u64, took_us: u64, theirs: u64| {
            clocks.measured("bj-1", Micros(at), Micros(at + took_us), Micros(theirs));
            clocks.apart("bj-1", "sh-1").expect("it was measured").ahead_us
        };
        assert_eq!(clocks.apart("bj-1", "sh-1"), None);
        assert_eq!(ask(100 * second, 200, 100 * second + 1_100), 1_000);
        assert_eq!(
            ask(101 * second, 8_000, 101 * second + 7_000),
            1_000,
            "the answer took longer than before"
        );
        assert_eq!(ask(140 * second, 8_000, 140 * second + 7_000), 3_000, "the better one is old");
        assert_eq!(ask(141 * second, 9_000, 200 * second), 59 * second as i64 - 4_500, "the clock was set");
    }
}

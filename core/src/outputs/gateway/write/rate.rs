//! Limits how many writes each user may send per second.

use std::collections::HashMap;
use std::time::Duration;

const BURST: Duration = Duration::from_secs(1);

/// The recent writes of an application's users. A user may send one second's writes at once.
#[derive(Debug)]
pub struct WriteRates {
    /// The time that one write uses up.
    cost: Duration,
    /// For each user, the time until which the earlier writes have used up the rate.
    used_until: HashMap<String, Duration>,
    swept: Duration,
}

impl WriteRates {
    pub fn new(per_second: usize) -> WriteRates {
        let cost = BURST / u32::try_from(per_second.max(1)).unwrap_or(u32::MAX);
        WriteRates { cost, used_until: HashMap::new(), swept: Duration::ZERO }
    }

    /// Counts a write, unless the user has sent too many. `now` is measured from any fixed moment.
    pub fn admit(&mut self, user: &str, now: Duration) -> bool {
        if now >= self.swept + 2 * BURST {
            self.used_until.retain(|_, until| *until > now);
            self.swept = now;
        }
        let Some(until) = self.used_until.get_mut(user) else {
            self.used_until.insert(user.to_owned(), now + self.cost);
            return true;
        };
        let next = now.max(*until) + self.cost;
        let is_admitted = next <= now + BURST;
        if is_admitted {
            *until = next;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_has_a_rate_of_their_own_that_recovers() {
        let mut rates = WriteRates::new(10);
        let mut admitted =
            |user, ms| (0..50).filter(|_| rates.admit(user, Duration::from_millis(ms))).count();
        assert_eq!(
            [admitted("ann", 0), admitted("bob", 0), admitted("ann", 300), admitted("ann", 9_000)],
            [10, 10, 3, 10]
        );
    }
}

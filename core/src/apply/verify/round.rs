//! The pacing and progress of continuous verification. It compares all tables of a channel in repeated
//! rounds, and works for only a configured share of the time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ComparisonCursor;

/// Rounds start at least this far apart, however small the tables are.
const ROUND_MIN: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundLimits {
    /// The share of one session's time at each side, in percent from 1 to 100.
    pub load_percent: u64,
    /// The time within which each round should finish.
    pub every: Duration,
}

/// What a channel without the key `verify` gets.
impl Default for RoundLimits {
    fn default() -> RoundLimits {
        RoundLimits { load_percent: 1, every: Duration::from_secs(7 * 86_400) }
    }
}

impl RoundLimits {
    /// Returns how long a node waits after it starts to serve, because it has a backlog to apply first.
    pub fn first_wait(self) -> Duration {
        self.round_min() / 6
    }

    /// Returns the pause after work that took `worked`.
    pub fn rest(self, worked: Duration) -> Duration {
        worked.mul_f64((100 - self.load_percent) as f64 / self.load_percent as f64)
    }

    /// Returns the minimum time between the starts of two rounds.
    pub fn round_min(self) -> Duration {
        ROUND_MIN.min(self.every / 4)
    }

    /// Returns how long this much work takes, including its pauses.
    pub fn spread(self, worked: Duration) -> Duration {
        worked + self.rest(worked)
    }

    /// Returns the load in percent that would finish this much work in time, or `None` if the configured load
    /// does.
    pub fn load_needed(self, worked: Duration) -> Option<u64> {
        let needed = (worked.as_secs_f64() * 100.0 / self.every.as_secs_f64()).ceil() as u64;
        (needed > self.load_percent).then_some(needed)
    }
}

/// The stored progress of one table, from which another node can continue. Times are in milliseconds
/// since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableRounds {
    /// The last round that compared the whole table, or 0 if none has.
    pub round: u64,
    /// The result and cost of that round.
    pub last: TableWalk,
    pub compared_ms: Option<u64>,
    pub equal_ms: Option<u64>,
    /// Why it could not be compared, or what one side alone has.
    pub problem: Option<String>,
    /// The last round could not compare it.
    pub is_left_out: bool,
    /// The result and cost of the current round so far.
    pub walk: TableWalk,
    pub cursor: ComparisonCursor,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableWalk {
    pub rows: u64,
    pub different: u64,
    pub worked_us: u64,
}

impl TableRounds {
    /// Records that the round has reached the table's end, or cannot continue.
    pub fn end(&mut self, round: u64, problem: Option<String>, now_ms: u64) {
        let known = self.different();
        (self.round, self.last, self.cursor) =
            (round, std::mem::take(&mut self.walk), ComparisonCursor::default());
        if problem.is_some() {
            // A table that could not be compared has not become equal.
            self.last.different = known;
        } else if self.last.different == 0 {
            self.equal_ms = Some(now_ms);
        }
        (self.compared_ms, self.problem) = (Some(now_ms), problem);
    }

    /// Another comparison has found all rows equal.
    pub fn found_equal(&mut self, now_ms: u64) {
        (self.last.different, self.walk.different) = (0, 0);
        if self.problem.is_none() {
            self.equal_ms = Some(now_ms);
        }
    }

    /// Keys that are known to differ.
    pub fn different(&self) -> u64 {
        self.last.different.max(self.walk.different)
    }
}

/// Returns the number of the round that is running, or that starts next.
pub fn current<'a>(tables: impl Iterator<Item = &'a TableRounds> + Clone) -> u64 {
    let newest = tables.clone().map(|table| table.round).max().unwrap_or(0);
    newest + u64::from(tables.into_iter().all(|table| table.round == newest))
}

/// Estimates the rows and the working time of a round, or returns `None` if too little has been measured.
/// Each table comes with the server's row estimate, which is used until the table has been compared once.
pub fn forecast<'a>(tables: impl Iterator<Item = (&'a TableRounds, u64)>) -> Option<(u64, Duration)> {
    let (mut rows, mut worked_us, mut unseen) = (0, 0, 0);
    for (table, estimate) in tables {
        let seen = if table.round > 0 { table.last } else { table.walk };
        (rows, worked_us) = (rows + seen.rows, worked_us + seen.worked_us);
        unseen += if table.round > 0 { 0 } else { estimate.saturating_sub(seen.rows) };
    }
    // Small tables have a high overhead per row, so they do not predict the cost of large ones.
    let is_telling = unseen == 0 || rows >= 10_000;
    let more = 1.0 + unseen as f64 / rows.max(1) as f64;
    (worked_us > 0 && is_telling).then(|| (rows + unseen, Duration::from_micros(worked_us).mul_f64(more)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RoundLimits = RoundLimits { load_percent: 3, every: Duration::from_secs(1_000) };

    fn walked(rows: u64, different: u64, worked_s: u64) -> TableRounds {
        TableRounds {
            walk: TableWalk { rows, different, worked_us: worked_s * 1_000_000 },
            ..TableRounds::default()
        }
    }

    #[test]
    fn at_three_percent_it_rests_32_times_as_long_as_it_worked_and_says_what_a_longer_round_needs() {
        assert_eq!(LIMITS.rest(Duration::from_secs(3)).as_secs_f64().round(), 97.0);
        let needed = [30, 31, 2_000].map(|seconds| LIMITS.load_needed(Duration::from_secs(seconds)));
        assert_eq!(needed, [None, Some(4), Some(200)]);
    }

    #[test]
    fn a_table_is_equal_only_where_all_of_it_was_compared_and_nothing_differs() {
        let mut table = walked(10, 0, 1);
        table.end(1, None, 100);
        table.walk.different = 2;
        assert_eq!(table.different(), 2, "before the round ends");
        table.end(2, None, 200);
        assert_eq!((table.equal_ms, table.different()), (Some(100), 2));
        table.end(3, Some("it is held".to_owned()), 300);
        assert_eq!((table.equal_ms, table.compared_ms), (Some(100), Some(300)));
        assert_eq!(table.different(), 2, "it was not found equal");
        table.found_equal(400);
        assert_eq!(table.different(), 0);
    }

    #[test]
    fn a_round_goes_on_until_each_table_has_had_it() {
        let at = |round| TableRounds { round, ..TableRounds::default() };
        let rounds = [[0, 0], [1, 0], [1, 1], [7, 0]].map(|rounds| current(rounds.map(at).iter()));
        assert_eq!(rounds, [1, 1, 2, 7]);
    }

    #[test]
    fn the_first_round_is_forecast_by_the_rows_that_were_compared() {
        let (small, begun, untouched) = (walked(5, 0, 1), walked(50_000, 0, 1), TableRounds::default());
        assert_eq!(forecast([(&small, 5), (&untouched, 1_000_000)].into_iter()), None);
        let forecast = forecast([(&begun, 400_000), (&untouched, 100_000)].into_iter());
        assert_eq!(forecast, Some((500_000, Duration::from_secs(10))));
    }
}

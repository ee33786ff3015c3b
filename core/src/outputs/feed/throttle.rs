//! Limits the CPU time of feed readers, so that they cannot slow down replication.
//!
//! A low thread priority is not enough. It still leaves a thread a tenth of a processor, and even a thread
//! that uses only idle time slows those that share its core or caches. So while a channel catches up on a
//! busy machine, all lagging readers share one budget of CPU time.

use std::time::Duration;

/// The budget is one in this many parts of the total CPU time.
const PARTS: u32 = 50;
/// No reader pauses for longer than this, however many readers there are.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The CPU time since the system started, in clock ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessorTicks {
    /// The ticks used by everything except low-priority threads.
    busy: u64,
    all: u64,
}

impl ProcessorTicks {
    /// Parses the first line of `/proc/stat`. See proc_stat(5).
    pub fn parse(stat: &str) -> Option<ProcessorTicks> {
        let mut ticks = stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().map(str::parse::<u64>);
        let [user, nice, system, idle, waiting, hard, soft] = [(); 7].map(|()| ticks.next()?.ok());
        let busy = user? + system? + hard? + soft?;
        Some(ProcessorTicks { busy, all: busy + nice? + idle? + waiting? })
    }

    /// Returns whether the machine was more than half busy. Otherwise a channel is limited by its network or
    /// its target, and readers do not slow it.
    pub fn were_busy_since(self, before: ProcessorTicks) -> bool {
        2 * self.busy.saturating_sub(before.busy) > self.all.saturating_sub(before.all)
    }
}

/// The CPU budget that all readers of a node share. Times are measured from any fixed moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReaderCpuBudget {
    processors: u32,
    /// The budget is used up until this time.
    spent_until: Duration,
}

impl ReaderCpuBudget {
    pub fn of(processors: u32) -> ReaderCpuBudget {
        ReaderCpuBudget { processors: processors.max(1), spent_until: Duration::ZERO }
    }

    /// Records that a reader has used `taken` of CPU time, and returns how long it must pause.
    pub fn spend(&mut self, now: Duration, taken: Duration) -> Duration {
        let pause = (self.spent_until.saturating_sub(now) + taken * PARTS / self.processors).min(PAUSE_MAX);
        self.spent_until = now + pause;
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TURN: Duration = Duration::from_micros(500);

    /// How many turns each of so many readers gets in a minute, on four processors.
    fn turns(readers: usize) -> Vec<u32> {
        let (mut ration, mut all) = (ReaderCpuBudget::of(4), vec![(Duration::ZERO, 0); readers]);
        while let Some((due, turns)) = all.iter_mut().min().filter(|(due, _)| due.as_secs() < 60) {
            (*due, *turns) = (*due + TURN + ration.spend(*due + TURN, TURN), *turns + 1);
        }
        all.into_iter().map(|(_, turns)| turns).collect()
    }

    #[test]
    fn readers_share_a_fiftieth_of_the_machine_alike_and_none_stands_still() {
        for readers in [1, 10, 100] {
            let turns = turns(readers);
            let share = (TURN * turns.iter().sum()).as_secs_f64() / 240.0;
            assert!((0.018..0.021).contains(&share), "{readers}: {share}");
            assert!(turns.iter().all(|of_one| of_one.abs_diff(turns[0]) <= 1), "{turns:?}");
        }
        assert!(turns(1_000).iter().all(|turns| *turns >= 59));
    }

    #[test]
    fn what_runs_at_a_low_priority_does_not_make_a_machine_busy() {
        let ticks = |line| ProcessorTicks::parse(line).expect("it is whole");
        let before = ticks("cpu  10 10 10 10 10 10 10 0 0 0\ncpu0 1 1");
        assert!(ticks("cpu  50 50 20 19 10 10 11 99 0 0").were_busy_since(before));
        assert!(!ticks("cpu  40 70 20 10 10 10 10 0 0 0").were_busy_since(before));
        assert!(!before.were_busy_since(before));
        assert_eq!(ProcessorTicks::parse("cpu  1 2 3"), None);
    }
}

//! Throttles feed readers that are behind, while a channel is catching up on a busy machine. See
//! [`ReaderCpuBudget`].

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::task::ready;
use std::time::Duration;

use ::metrics::Counter;
use futures::FutureExt;
use futures::future::BoxFuture;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, Sleep, sleep};
use weft_actors::feed::reader::{FeedPart, FeedReader};
use weft_actors::metrics;
use weft_actors::ports::Clock;
use weft_actors::publisher::ports::FeedParts;
use weft_actors::shared_cell::SharedCell;
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::throttle::{ProcessorTicks, ReaderCpuBudget};

use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A reader that was up to date this recently only costs as much as the current writes, so it is not
/// throttled.
const CURRENT_FOR: Duration = Duration::from_secs(2);

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Keeps updating the CPU budget that the runtime's readers share, until the future is dropped.
pub(super) async fn keep_ration(runtime: &Runtime) {
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
    let mut before = None;
    while !runtime.neighbours.deployment.feeds.is_empty() || !runtime.shape_sessions.is_empty() {
        let catches_up = runtime.workers.iter().any(|worker| worker.has_channel_catching_up(WallClock.now()));
        // The file is read only during a catch-up, which takes milliseconds with many processors. The machine
        // counts as busy until the second sample.
        let stat = catches_up.then(|| std::fs::read_to_string("/proc/stat").unwrap_or_default());
        let ticks = stat.and_then(|stat| ProcessorTicks::parse(&stat));
        let is_due = ticks.is_some_and(|ticks| before.is_none_or(|before| ticks.were_busy_since(before)));
        runtime
            .reader_ration
            .update(|ration| *ration = is_due.then(|| ration.unwrap_or(ReaderCpuBudget::of(processors))));
        before = ticks;
        sleep(LOOK_EVERY).await;
    }
}

/// Charges other work to the readers' budget, and returns how long that work must pause.
pub(in crate::node) fn pause_after(runtime: &Runtime, worked: Duration) -> Duration {
    let pause = runtime
        .reader_ration
        .update(|ration| ration.as_mut().map(|ration| ration.spend(BEGAN.elapsed(), worked)));
    pause.unwrap_or_default()
}

pub(super) struct PacedReader {
    reader: FeedReader,
    pace: ReaderPace,
    was_current: Option<Instant>,
}

impl PacedReader {
    pub fn new(reader: FeedReader, runtime: &Runtime) -> PacedReader {
        PacedReader { reader, pace: ReaderPace::new(runtime.reader_ration.clone()), was_current: None }
    }

    /// See [`FeedReader::next`].
    pub async fn next(&mut self, records_max: u64) -> Result<FeedPart, FeedError> {
        let part = match self.was_current.is_some_and(|then| then.elapsed() < CURRENT_FOR) {
            true => self.reader.next(records_max).await?,
            false => self.pace.run(self.reader.next(records_max)).await?,
        };
        self.was_current = part.reached.is_current.then(Instant::now).or(self.was_current);
        Ok(part)
    }
}

impl FeedParts for PacedReader {
    fn next_part(&mut self) -> BoxFuture<'_, Result<FeedPart, FeedError>> {
        self.next(u64::MAX).boxed()
    }
}

struct ReaderPace {
    ration: SharedCell<Option<ReaderCpuBudget>>,
    pause: Option<Pin<Box<Sleep>>>,
    pauses: Counter,
}

impl ReaderPace {
    fn new(ration: SharedCell<Option<ReaderCpuBudget>>) -> ReaderPace {
        ReaderPace { ration, pause: None, pauses: metrics::FEED_PAUSES.counter(&[]) }
    }

    /// Runs the work, and pauses whenever it yields. Pausing per line would not be enough, because a feed of
    /// a quiet table reads much for each line.
    async fn run<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let paced = poll_fn(|context| {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
            }
            let before = thread_time();
            let polled = work.as_mut().poll(context);
            let (taken, mut pause) = (thread_time().saturating_sub(before), None);
            self.ration
                .update(|ration| pause = ration.as_mut().map(|ration| ration.spend(BEGAN.elapsed(), taken)));
            self.pause = pause.map(|pause| Box::pin(sleep(pause)));
            self.pauses.increment(pause.is_some().into());
            polled
        });
        paced.await
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Works for five turns of a millisecond each, and returns the time that has passed on the paused clock.
    async fn work(pace: &mut ReaderPace) -> Duration {
        let began = Instant::now();
        pace.run(async {
            for _ in 0..5 {
                let until = thread_time() + Duration::from_millis(1);
                while thread_time() < until {}
                tokio::task::yield_now().await;
            }
        })
        .await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn work_pauses_between_its_turns_only_while_there_is_a_ration() {
        let mut pace = ReaderPace::new(SharedCell::default());
        assert_eq!(work(&mut pace).await, Duration::ZERO);
        pace.ration.set(Some(ReaderCpuBudget::of(1)));
        assert!(work(&mut pace).await >= Duration::from_millis(250));
        pace.ration.set(None);
        work(&mut pace).await;
        assert_eq!(work(&mut pace).await, Duration::ZERO);
    }
}

//! The process of a simulated node: its own tokio runtime, whose time advances only while the simulator runs
//! it.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, advance, sleep_until};

/// A process. Dropping it kills it: every task ends at the await where it stands.
pub struct ProcessHost {
    runtime: Runtime,
    /// Its clock, up to which it was run.
    now: Instant,
}

impl ProcessHost {
    pub fn start() -> ProcessHost {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without sockets needs nothing of the system");
        let now = runtime.block_on(async { Instant::now() });
        ProcessHost { runtime, now }
    }

    /// Where its tasks are started.
    pub fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Lets it run for so long.
    pub fn run(&mut self, time: Duration) {
        self.now += time;
        self.runtime.block_on(async { sleep_until(self.now).await });
    }

    /// It was stopped for so long, as by SIGSTOP: its clock went on, and nothing ran.
    pub fn was_stopped(&mut self, time: Duration) {
        self.now += time;
        self.runtime.block_on(advance(time));
    }
}

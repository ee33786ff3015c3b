//! Prints the simulated nodes' log, with the simulated time and the node's name, for debugging a single run.

use std::cell::RefCell;
use std::fmt;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::sim::time;

thread_local! {
    static NODE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Attributes what this thread logs from now on to this node.
pub fn speaks(node: &str) {
    NODE.with_borrow_mut(|known| {
        known.clear();
        known.push_str(node);
    });
}

/// The time of the run, and who speaks.
struct WhenAndWho;

impl FormatTime for WhenAndWho {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        let ms = time::now_ms();
        NODE.with_borrow(|node| write!(out, "{:>4}.{:03} {node}", ms / 1000, ms % 1000))
    }
}

/// Prints the log; `RUST_LOG` says how much of it.
pub fn print() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("weft_actors=info"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_timer(WhenAndWho).with_ansi(false);
    // A second run of a process has it already.
    let _ = log.try_init();
}

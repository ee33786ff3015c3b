//! The thread pool that produces the lines of feeds. It has a lower priority than the node's other threads,
//! so that feed readers cannot slow down replication.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};

/// When it competes with a thread of normal priority, a feed thread gets a tenth of a processor. With less,
/// sinks would starve on a busy machine. Readers give up that tenth only for a channel that needs it: see
/// `pace`.
const NICENESS: i32 = 10;

/// The pool starts on first use, so a node without feeds does not have it.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    let give_way = || {
        // On Linux, this affects only the calling thread. Feeds still work if it fails.
        let _ = rustix::process::nice(NICENESS);
    };
    let built =
        Builder::new_multi_thread().thread_name("feed").on_thread_start(give_way).enable_all().build();
    built.expect("the system has threads and sockets")
});

pub(super) fn handle() -> &'static Handle {
    THREADS.handle()
}

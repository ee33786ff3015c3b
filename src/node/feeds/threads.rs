//! Lines are made on threads of their own, which give way to all others of the node: no reader may slow a channel.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};

/// Against a thread of the usual priority, one of these gets a tenth of a processor. With less, sinks would starve on a busy
/// machine. That tenth is given up only for a channel that needs it: see `pace`.
const NICENESS: i32 = 10;

/// A node without feeds never has them.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    let give_way = || {
        // On Linux this is about the calling thread alone. Where it is refused, feeds work all the same.
        let _ = rustix::process::nice(NICENESS);
    };
    let built =
        Builder::new_multi_thread().thread_name("feed").on_thread_start(give_way).enable_all().build();
    built.expect("the system has threads and sockets")
});

pub(super) fn handle() -> &'static Handle {
    THREADS.handle()
}

//! The thread pool that writes and reads binlog archives. It is separate from the node's main pool, so that
//! waiting for the disk never delays replication.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Handle, Runtime};

/// The pool starts on first use, so a node without an archive does not have it.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .thread_name("archive")
        .enable_all()
        .build()
        .expect("the system has threads and sockets")
});

pub(super) fn handle() -> &'static Handle {
    THREADS.handle()
}

//! The event buffer of one instance on this node. It stores recent transactions as frames in a ring of
//! memory-mapped segment files.
//!
//! | File | Contents |
//! |---|---|
//! | `meta` | The instance that the buffer belongs to. |
//! | `catalog` | The schema history, which is append-only. |
//! | `segment-N.weft` | Consecutive frames. `N` increases by one for each segment. |
//! | `segment-N.index` | The summary of a full segment, written once its frames are on disk. |
//!
//! One appender and any number of readers work without waiting for each other. The appender writes frames to
//! the file and then publishes the segment's new end, and readers never look past that end. Small frames are
//! buffered until a reader needs them, and the parts of a large transaction are published with the last one.
//! After a crash, unpublished frames are read from the source again.
//!
//! Readers get frames as slices of the mapping. A slice keeps its segment mapped, and keeps its disk space
//! allocated even after eviction, so callers must limit the bytes that they hold.

mod appender;
mod catalog;
mod chain;
mod layout;
mod mapped;
mod reader;
mod recover;
mod ring;
mod segment;
#[cfg(test)]
mod tests;

pub use mapped::MmapBuffer;
pub use mapped::open::RecoveryReport;
pub use ring::BufferOptions;

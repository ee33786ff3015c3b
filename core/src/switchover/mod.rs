//! Moves the applications' writes from one instance to another.
//!
//! The old instance is *fenced*: Weft sets `read_only` and records that it did so. The new instance is opened only when
//! it has everything. All state is stored in the two instances, so any node can resume the work.
//!
//! | file | what |
//! |---|---|
//! | `record` | what an instance stores, and what follows from it and from the server's settings |
//! | `order` | what one instance does for an order, or why it refuses |
//! | `driver` | which step the node that serves the new instance takes next |
//! | `bypass` | recognizes a write that an application made despite the fence |

pub mod bypass;
pub mod driver;
pub mod order;
pub mod record;
#[cfg(test)]
mod tests;

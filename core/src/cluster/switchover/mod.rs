//! The logic of `weft switchover`, which moves the applications' writes from one instance to another.
//!
//! The old instance is *fenced*: Weft sets `read_only` and records that it did so. The new instance is opened
//! only when it has all changes. All state is stored in the two instances, so any node can resume the work.
//!
//! | Module | Purpose |
//! |---|---|
//! | `record` | The state that an instance stores, and who may write to it as a result. |
//! | `order` | Decides how one instance carries out or refuses an order. |
//! | `driver` | Decides the next step of a switchover. |
//! | `bypass` | Recognizes a write that an application made despite the fence. |

pub mod bypass;
pub mod driver;
pub mod order;
pub mod record;
#[cfg(test)]
mod tests;

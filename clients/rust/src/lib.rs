//! Reads Weft's feeds: the changes of MySQL and MariaDB tables, in whole transactions, in order, each once.
//!
//! ```no_run
//! # async fn read() -> Result<(), weft_client::Error> {
//! let mut feed = weft_client::Feed::new(["http://a:7481", "http://b:7481"], "orders").after("copy");
//! loop {
//!     let transaction = feed.next().await?;
//!     for change in &transaction.changes {
//!         println!("{:?} {:?} {:?}", change.op(), change.table(), change.after());
//!     }
//! }
//! # }
//! ```

mod error;
mod failover;
mod feed;
mod nodes;
mod response;
mod retries;
mod transaction;

pub use error::Error;
pub use failover::{Failover, Unreceived};
pub use feed::Feed;
pub use transaction::{Change, Op, Row, Transaction};

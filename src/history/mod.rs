//! The last day's history of the whole cluster, as one node observed it. The console shows it as charts of
//! lag and throughput, and as a list of events.
//!
//! | Module | Purpose |
//! |---|---|
//! | `report` | The types of points and events. |
//! | `observer` | Derives points and events from successive statuses. It does no I/O. |
//! | `store` | Writes and reads the files. |

pub mod observer;
pub mod report;
pub mod store;

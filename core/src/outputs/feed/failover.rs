//! Lets the reader of a feed continue at another site. `docs/reference/feeds.md` has the design.
//!
//! Call the reader's instance *old* and the other one *new*. A position of the old instance is translated
//! into an SCN of the new one, up to which the new instance had no change that the old one lacked at that
//! position. Every site keeps the greatest version of each row. So a row that does not change after that SCN
//! is already correct at the reader, unless the reader has a change that the new instance never received. The
//! same translation, run backwards, finds those changes.
//!
//! A change can leave a row as it was, and then has no row event. The reader may still have another state of
//! that row. So the marks [carry](crate::capture::mark::Mark::carried) such changes, as at a relay, and a reader that
//! has failed over gets them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `report` | The report in each instance's heartbeats of how far it has applied the other instances. |
//! | `route` | The path between two instances, and the translation of an SCN along it. |
//! | `lookback` | The ranges of history that are searched for reports. |
//! | `notice` | The notice that the reader receives. |

pub mod lookback;
#[cfg(test)]
mod model_tests;
pub mod notice;
pub mod report;
pub mod route;

//! Repairs rows that differ between instances. The decisions are in [`weft_core::apply::repair`].
//!
//! | file | what |
//! |---|---|
//! | `rows` | what is read, ordered and reported about rows |
//! | `ports` | the table at all instances, and a session at one of them |
//! | `rounds` | the node that runs the repair: judges keys, has them restated, and checks the result |
//! | `serving` | the node that serves an instance: reads rows with their versions, and restates them |

pub mod ports;
pub mod rounds;
pub mod rows;
pub mod serving;

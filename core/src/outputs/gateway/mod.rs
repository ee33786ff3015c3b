//! The logic of the sync gateway, which gives browsers and apps live rows.
//!
//! A client follows a [shape](shape::Shape). It gets a snapshot in pages, and then the changes from the
//! [window](window::ChangeWindow). It keeps its own [offset](offset::ShapeOffset), and nodes keep no state for it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `error` | Why a read fails, and why a client is reset. |
//! | `claims` | The claims of a token. |
//! | `condition` | Evaluates a condition on rows, and writes it as SQL. |
//! | `rule` | Read and write rules. |
//! | `app` | An application's tables and limits. |
//! | `value` | The types and texts of values. |
//! | `layout` | The columns that are kept of each table. |
//! | `row` | One image of a row. |
//! | `index` | The keys under which changes and listeners are filed. |
//! | `shape` | A table, columns and conditions. |
//! | `merge` | Merges changes, and pages of a snapshot, into one response. |
//! | `membership` | The results of rules' subqueries. |
//! | `table_window`, `listeners`, `window` | The recent changes, and who waits for more. |
//! | `intake` | Turns frames into transactions for the window. |
//! | `offset` | Signs and verifies offsets. |
//! | `source` | The requests to the database, and their replies. |
//! | `electric` | The formats of Electric's protocol. |
//! | `write` | Clients' writes. |
//! | `tree` | The JSON tree, and the formats of Firebase's protocols. |

pub mod app;
pub mod claims;
pub mod condition;
pub mod electric;
pub mod error;
mod index;
pub mod intake;
pub mod layout;
pub mod listeners;
pub mod membership;
pub mod merge;
pub mod offset;
pub mod row;
pub mod rule;
pub mod shape;
pub mod source;
mod table_window;
pub mod tree;
pub mod value;
pub mod window;
pub mod write;

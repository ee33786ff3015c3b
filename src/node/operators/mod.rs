//! Carries out the requests that operators send to the HTTP API, and the background work that belongs to
//! them. Any node accepts a request, and forwards it to the node that serves the instance concerned.
//!
//! | Module | Purpose |
//! |---|---|
//! | `audit` | Records who changed what. |
//! | `conflicts` | Lists and replays conflicts. |
//! | `insights` | The last day's history, table statistics, and the resources of nodes. |
//! | `instances` | Queries about instances. |
//! | `migrations` | Approvals of migrations, and the details of held tables. |
//! | `new_tables` | Starts copies of tables that a direction finds missing. |
//! | `channel_commands` | Channel commands, such as pause, resume and skip. |
//! | `positions` | Reports positions and watermarks to a barrier on any node. |
//! | `copy` | Runs copies, and handles the requests of other nodes' copies. |
//! | `repair`, `repair_requests` | Runs repairs, and handles the requests of other nodes' repairs. |
//! | `rewind` | Finds the SCN at which a direction restarts or pauses. |
//! | `drain` | Drains and undrains nodes. |
//! | `skip` | Finds the SCN up to which statements are skipped. |
//! | `switchover` | Moves all writes to another instance, and maintains the fence of the old one. |
//! | `verify` | Runs the comparisons that operators request. |
//! | `waits` | Handles requests for a position, and waits for one. |
//! | `watch` | Runs automatic comparisons. |

pub mod audit;
pub mod channel_commands;
pub mod conflicts;
pub mod copy;
pub mod drain;
pub mod insights;
pub mod instances;
pub mod migrations;
mod new_tables;
mod positions;
pub mod repair;
mod repair_requests;
pub mod rewind;
mod run_notes;
pub mod skip;
pub mod switchover;
pub mod verify;
mod waits;
pub mod watch;

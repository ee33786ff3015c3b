//! What operators have done.
//!
//! | file | what |
//! |---|---|
//! | `audit` | writes who had what changed |
//! | `conflicts` | operators' questions about conflicts |
//! | `insights` | the last day, tables, and the machines of nodes |
//! | `instances` | operators' questions about instances |
//! | `migrations` | approvals of migrations, and the details of held tables |
//! | `new_tables` | copies of tables that a direction finds missing |
//! | `orders` | operators' commands, carried out by the node that serves the target |
//! | `positions` | positions and watermarks, for the barrier of any node |
//! | `copy` | copies into the instances that the node serves, and its part in anybody's |
//! | `repair`, `restate` | repairs that the node runs, and its part in anybody's |
//! | `rewind` | where a direction begins again |
//! | `seats` | nodes that an operator has serve nothing |
//! | `skip` | up to where statements are skipped |
//! | `switchover` | moves all writes to another instance, and maintains the fence of the old one |
//! | `verify` | comparisons that operators have the node make |
//! | `waits` | positions and waits that callers request |
//! | `watch` | those that a channel has it make all the time |

pub mod audit;
pub mod conflicts;
pub mod copy;
pub mod insights;
pub mod instances;
pub mod migrations;
mod new_tables;
pub mod orders;
mod positions;
pub mod repair;
mod restate;
pub mod rewind;
mod run_notes;
pub mod seats;
pub mod skip;
pub mod switchover;
pub mod verify;
mod waits;
pub mod watch;

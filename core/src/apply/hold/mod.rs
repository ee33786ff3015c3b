//! Held tables, which wait for an operator while the other tables keep replicating.
//!
//! A direction takes such tables out of its *main queue* and gives them a *held-table queue*, which has its
//! own pull, marks and watermark. The target stores these queues in `weft.line`. Every change belongs to
//! exactly one queue, according to its table. A held-table queue never passes the main queue's watermark.
//! Once it has caught up, both stop at one SCN and are joined. Splitting a queue off and joining it are each
//! one transaction at the target, so a recovery finds either the old or the new state.
//!
//! | File | Contents |
//! |---|---|
//! | `queue` | Held-table queues as the target stores them, and which queue a table belongs to. |
//! | `intake` | Which of the pulled changes a queue admits, and when. |
//! | `settle` | Whether a DDL statement runs at the target or is held. |
//! | `delete_guard` | The mass-delete guard. |
//! | `split` | Whether a refused change holds tables, and which ones. |
//! | `release` | The hold at which a queue waits, and how an operator releases it. |
//! | `report` | What a held-table queue reports to its main queue. |
//! | `rejoin` | When queues are joined. |
//! | `regroup` | What splitting and joining do to the marks. |
//! | `ties` | Which tables foreign keys keep together. |
//! | `migration_tables` | The tables in which frameworks record their migrations. |
//! | `limit` | How far a held-table queue may go, given where the others are. |
//! | `issued` | The statements that a source has logged. |
//! | `approval` | Which of them a migration has approved in advance. |
//! | `position` | Whether a direction has applied a migration. |

pub mod approval;
pub mod delete_guard;
pub mod intake;
pub mod issued;
pub mod limit;
pub mod migration_tables;
pub mod position;
pub mod queue;
pub mod regroup;
pub mod rejoin;
pub mod release;
pub mod report;
pub mod settle;
pub mod split;
#[cfg(test)]
mod tests;
pub mod ties;

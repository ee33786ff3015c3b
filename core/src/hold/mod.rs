//! Held tables, which wait for an operator while the other tables keep replicating.
//!
//! A direction takes such tables out of its *main line* and gives them a *side line*, which has its own pull, marks and
//! watermark. Every change belongs to exactly one line, according to its table. A side line never passes the main line's
//! watermark. Once it has caught up, both stop at one SCN and are joined. Creating a side line (*parting*) and joining it are
//! each one transaction at the target, so a recovery finds either the old or the new state.
//!
//! | File | Contents |
//! |---|---|
//! | `line` | Side lines as the target stores them, and which line a table belongs to. |
//! | `intake` | Which of the pulled changes a line admits, and when. |
//! | `settle` | Whether a DDL statement runs at the target or is held. |
//! | `fuse` | How many rows each table has lost within a minute. |
//! | `parting` | Whether a refused change holds tables, and which ones. |
//! | `waiting` | The hold at which a side line waits, and how an operator releases it. |
//! | `report` | What a side line reports to its main line. |
//! | `rejoin` | When lines are joined. |
//! | `regroup` | What parting and joining do to the marks. |
//! | `ties` | Which tables foreign keys keep together. |
//! | `bookkeeping` | The tables in which frameworks record their migrations. |
//! | `limit` | How far a side line may go, given where the others are. |
//! | `issued` | The statements that a source has logged. |
//! | `approval` | Which of them a migration has approved in advance. |
//! | `place` | Whether a direction has applied a migration. |

pub mod approval;
pub mod bookkeeping;
pub mod fuse;
pub mod intake;
pub mod issued;
pub mod limit;
pub mod line;
pub mod parting;
pub mod place;
pub mod regroup;
pub mod rejoin;
pub mod report;
pub mod settle;
#[cfg(test)]
mod tests;
pub mod ties;
pub mod waiting;

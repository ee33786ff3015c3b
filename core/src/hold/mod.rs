//! Tables that wait for an operator while the others go on.
//!
//! A direction takes such tables out of its *main line* and gives them a *side line*, with a pull, marks and a watermark
//! of its own. Every change is one line's, by its table. A side line never passes the main line's watermark; once it has
//! caught up, both stop at one SCN and are joined. Parting and joining are one transaction at the target each, so that a
//! recovery finds either state whole.
//!
//! | file | what |
//! |---|---|
//! | `line` | side lines as the target stores them, and whose a table is |
//! | `regroup` | parting and joining |
//! | `fuse` | how many rows each table has lost within a minute |
//! | `intake` | what a line lets in of what it pulls, and when |
//! | `settle` | whether a DDL statement runs at the target or is held |
//! | `waiting` | what a side line waits at, and the ways out |
//! | `ties` | which tables foreign keys keep together |
//! | `bookkeeping` | the tables in which frameworks record their migrations |
//! | `limit` | how far a side line may go, given where the others are |
//! | `issued` | the statements that a source has logged |
//! | `approval` | which of them a migration has approved in advance |
//! | `place` | whether a direction has applied a migration |

pub mod approval;
pub mod bookkeeping;
pub mod fuse;
pub mod intake;
pub mod issued;
pub mod limit;
pub mod line;
pub mod place;
pub mod regroup;
pub mod settle;
#[cfg(test)]
mod tests;
pub mod ties;
pub mod waiting;

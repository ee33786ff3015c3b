//! Rows that are in flight in a two-way channel while their table gets another name or another primary key.
//!
//! A row is known by its key hash, which covers the table's name and the values of the primary key as the server compares
//! them. A rename, or a change of the key's columns, types or collations, gives every row a new hash. The sites run such a
//! statement at different times, and keep writing.
//!
//! | incoming row | what the applier does |
//! |---|---|
//! | written before the statement, and the target has not run it | Nothing special. The statement follows the row. |
//! | written before the statement, and the target has run it | The row gets the table's present name, key and hash. |
//! | written after the statement | Nothing special. The target has run the statement first. |
//!
//! In the last two cases the ledger may have the row's newest version under a former hash. The row *inherits* that version
//! for the decision. Each site thus compares the same two versions, whichever side of the statement they are from, and the
//! last write wins everywhere. The [floor](crate::capture::ledger::rekeyed) keeps a row's versions rising across the statement.
//!
//! Sometimes the present hash cannot be computed, because the key has a column that the row lacks, or needs a conversion that
//! only the server can do. Such a row keeps its former key and is found by it. No mark names its new hash, so capture takes
//! the result for a local write and sends it to all sites.
//!
//! Versions of single columns, which the rule `merge` uses, are not inherited, and a table that takes over another table's name
//! meets that table's versions. The statement therefore always marks its tables as [unverified](crate::capture::ddl::doubt).
//!
//! | file | what |
//! |---|---|
//! | `history` | the target's recent statements of this kind, and the names and keys that a table had |
//! | `table` | what must be done to the rows of one version of a table |
//! | `convert` | a key's value in another type or character set |
//! | `units` | rewrites the units of a batch, and collects the versions that they inherit |

mod convert;
mod history;
mod table;
#[cfg(test)]
mod tests;
mod units;

pub use history::{KeyChanges, RenameProgress, TableRename};
pub use table::TableRekey;
pub use units::{InheritedVersions, RekeyedUnits, TableRekeys, UnfitKey, rekey_units};

//! The conflict rule `merge`, under which both of two concurrent changes to a row take effect. Each column
//! keeps its latest write, and the columns that are configured as sums add up.
//!
//! One site merges, in the transaction that applies the incoming change. The merged row is a change of that
//! site. Its version is above all that it merged, so it wins everywhere by last-write-wins. All sites
//! therefore end up equal, whatever a merge decides.
//!
//! | File | Contents |
//! |---|---|
//! | `row` | The rules for one row and its incoming changes. |
//! | `table` | Which columns are sums, and which must be merged together. |
//! | `cell` | A column's value in a row image. |
//! | `converted_texts` | What a value becomes in a column of another type. |
//! | `derivations` | The expressions of generated columns, and the server's time zone. |
//! | `amount` | Exact numbers of any size. |
//! | `record` | What each side contributed, for the conflict log. |
//!
//! The [ledger](crate::capture::ledger::columns) records when each column was written.

mod amount;
mod cell;
mod converted_texts;
mod derivations;
mod record;
mod row;
mod table;

use std::sync::Arc;

pub(super) use cell::compose;
pub use derivations::Derivations;
pub use record::{ColumnGiven, Loss, LossCause, MergeAccount, MergeSide};
pub(super) use row::{CheckFallback, IncomingChange, MergeError, MergingRow, RowProgress, RowResult};
pub(super) use table::MergingTable;
pub use table::{Sums, is_exact_number};

use crate::common::catalog::TableVersion;
use crate::common::flavour::Flavour;
use crate::common::instance::InstanceId;
use crate::common::version::Version;

/// A direction's role under the rule `merge`.
#[derive(Debug, Clone, Default)]
pub enum Merging {
    /// Its channel has another rule.
    #[default]
    No,
    /// Another site merges. This target does not record concurrent changes, because none of them is lost.
    Elsewhere,
    /// The target merges. It is the given instance.
    Here(InstanceId, Arc<Sums>),
}

/// A whole row that was read from the target.
#[derive(Debug, Clone, PartialEq)]
pub struct TargetRow {
    pub table: Arc<TargetRowLayout>,
    pub image: Vec<u8>,
}

/// The layout of the target's rows, and how it maps to one version of the source's table.
#[derive(Debug, Clone, PartialEq)]
pub struct TargetRowLayout {
    /// The layout of the images.
    pub version: TableVersion,
    /// The canonical table map event, in the format of `flavour`.
    pub map: Vec<u8>,
    pub flavour: Flavour,
    /// For each column of the source, its index in the target's table, or `None` if the target lacks it.
    pub places: Vec<Option<usize>>,
    /// The source's images are not written as they are: see [`Found::Converted`](super::step::Found::Converted).
    pub converts: bool,
    pub derivations: Derivations,
}

/// Amounts that a row's sums already include, and that its next insert would add again. It is stored at the
/// target for that row.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Credit {
    /// The version of the update that arrived before its insert, or of the delete that the row survived.
    pub version: Version,
    /// The amount for each column, by its name.
    pub sums: Vec<(String, String)>,
}

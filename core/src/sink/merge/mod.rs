//! `conflict = "merge"`: of two concurrent changes of one row both count. Each column keeps its latest write, and those
//! that are named as sums add up.
//!
//! One site merges, in the transaction that applies. The merged row is a change of that site, with a version above all
//! that it merged, and wins everywhere by last-write-wins: so all sites end equal, whatever a merge decides.
//!
//! | file | what |
//! |---|---|
//! | `row` | the rules: one row, and the changes that come for it one after the other |
//! | `table` | which columns are sums, and which are one value |
//! | `cell` | a column's value in an image |
//! | `readings` | what a value reads as in a column of another type |
//! | `derivations` | what the server makes values from: expressions, and its zone |
//! | `amount` | exact numbers of any size |
//! | `account` | what each side gave, for the conflict log |
//!
//! When each column was written is in the [ledger](crate::ledger::columns).

mod account;
mod amount;
mod cell;
mod derivations;
mod readings;
mod row;
mod table;

use std::sync::Arc;

pub use account::{ColumnGiven, Loss, LossCause, MergeAccount, MergeSide};
pub(super) use cell::compose;
pub use derivations::Derivations;
pub(super) use row::{IncomingChange, MergeError, MergingRow, Restraint, RowProgress, RowStands};
pub(super) use table::MergingTable;
pub use table::{Sums, is_exact_number};

use crate::catalog::TableVersion;
use crate::flavour::Flavour;
use crate::instance::InstanceId;
use crate::version::Version;

/// What a direction has to do with merging.
#[derive(Debug, Clone, Default)]
pub enum Merging {
    /// Its channel has another rule.
    #[default]
    No,
    /// Another site merges. Rows that meet are not on record here: they lose nothing by it.
    Elsewhere,
    /// Its target merges: that instance.
    Here(InstanceId, Arc<Sums>),
}

/// A row of the target, read whole.
#[derive(Debug, Clone, PartialEq)]
pub struct HeldRow {
    pub table: Arc<HeldTable>,
    pub image: Vec<u8>,
}

/// The target's table, as its rows are read for those of one version of the source's.
#[derive(Debug, Clone, PartialEq)]
pub struct HeldTable {
    /// The layout of the images.
    pub version: TableVersion,
    /// Its canonical table map event, and whose that is.
    pub map: Vec<u8>,
    pub flavour: Flavour,
    /// For each column of the source, its index here; None: the table does not have it.
    pub places: Vec<Option<usize>>,
    /// The source's images are not written as they are: see [`Found::Converted`](super::step::Found::Converted).
    pub converts: bool,
    pub derivations: Derivations,
}

/// What the sums of a row hold that its next insert brings once more. Kept at the target, with the row.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Credit {
    /// Of the update that came before its insert, or of the delete that the row outlived.
    pub version: Version,
    /// Names of columns, and numbers.
    pub sums: Vec<(String, String)>,
}

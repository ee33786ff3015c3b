//! What a repair asks of the nodes that serve the instances.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_actors::repair::rows::{RestatedGroup, StoredRow};
use weft_core::repair::LedgerTimes;
use weft_core::scn::Scn;
use weft_core::tables::TableName;
use weft_core::verify::RowKey;

use crate::verify::VerifyError;
use crate::verify::session::SideServer;

/// Instances go by their full names. Every request may arrive twice.
pub trait RepairSites: Send + Sync {
    /// Where queries at the instance are run.
    fn server(&self, instance: &str) -> SideServer;
    /// The same at a native replica of it that is not behind, where it has one.
    fn replica(&self, instance: &str) -> SideServer;
    /// Has the node answer that serves the instance.
    fn ask<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairAnswer, RepairError>>;
    /// The same, without waiting for a site that does not answer.
    fn ask_once<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairAnswer, RepairError>> {
        self.ask(instance, request)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RepairRequest {
    /// The SCN that holds everything committed there until now.
    Tip,
    /// Of a direction into the instance; refused unless it runs.
    Watermark {
        channel: String,
        from: String,
        /// Refused also where this is held, by the source's name.
        #[serde(default)]
        table: Option<TableName>,
        /// Also refused while the direction copies existing rows.
        #[serde(default)]
        unless_copying: bool,
        /// The reply may be delayed for a second while the watermark is before this SCN. Older releases reply at once.
        #[serde(default)]
        until: Option<Scn>,
    },
    Look {
        table: TableName,
        keys: Vec<RowKey>,
    },
    /// The first of these groups, and as many more as a second allows.
    Restate {
        channel: String,
        who: String,
        table: TableName,
        groups: Vec<RestatedGroup>,
    },
    /// See [`weft_core::verify::successors::of`].
    Successors(TableName),
    /// The result of a comparison, for the instance's marks.
    Found {
        channel: String,
        table: TableName,
        finding: ComparisonResult,
    },
    /// Clears the channel's marks without a comparison: all, or those of one table.
    Dismiss {
        channel: String,
        table: Option<String>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum RepairAnswer {
    /// To `Tip` and `Watermark`.
    Scn(Option<Scn>),
    Looked(Vec<StoredRow>, LedgerTimes),
    Tables(BTreeSet<TableName>),
    /// So many groups were restated, or skipped as one of their rows was being written. Or so many marks were changed.
    Handled(usize),
    /// The table or one of its rows is in the way: asking again does not help.
    Unfit(String),
}

impl RepairAnswer {
    /// # Errors
    /// The request was refused.
    pub fn handled(self) -> Result<usize, RepairError> {
        match self {
            RepairAnswer::Handled(count) => Ok(count),
            other => Err(other.into()),
        }
    }
}

/// What a comparison found in one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ComparisonResult {
    /// `problem` names a table or column that only some instances have.
    Different { rows: u64, problem: Option<String> },
    /// All rows are equal, by a comparison that began this long ago.
    EqualRows { took: Duration },
    /// Some rows were repaired, and the others were not compared.
    Repaired,
}

#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The run ends: what the site has written and not sent would lose to a repair.
    #[error(
        "comparing or repairing requires all sites to be reachable and all directions between them to be \
         running: {0}"
    )]
    Away(String),
    /// The table is left.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Compare(#[from] VerifyError),
}

/// An answer in the place of the one that was asked for.
impl From<RepairAnswer> for RepairError {
    fn from(answer: RepairAnswer) -> RepairError {
        match answer {
            RepairAnswer::Unfit(why) => RepairError::Refused(why),
            _ => RepairError::Away(
                "another node sent an unexpected reply; run the same release of Weft on all nodes".to_owned(),
            ),
        }
    }
}

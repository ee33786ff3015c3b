//! The requests that a repair or comparison sends to the nodes that serve the instances, with their replies
//! and errors.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_actors::repair::rows::{RestatedGroup, StoredRow};
use weft_core::apply::repair::LedgerTimes;
use weft_core::apply::verify::RowKey;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;

use crate::verify::VerifyError;
use crate::verify::session::SideServer;

/// Reaches instances by their full names. Any request may be delivered twice.
pub trait RepairSites: Send + Sync {
    /// Where queries at the instance are run.
    fn server(&self, instance: &str) -> SideServer;
    /// Like [`Self::server`], but prefers an up-to-date native replica.
    fn replica(&self, instance: &str) -> SideServer;
    /// Sends a request to the node that serves the instance.
    fn ask<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairReply, RepairError>>;
    /// Like [`Self::ask`], but does not wait for an unreachable site.
    fn ask_once<'a>(
        &'a self,
        instance: &'a str,
        request: RepairRequest,
    ) -> BoxFuture<'a, Result<RepairReply, RepairError>> {
        self.ask(instance, request)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RepairRequest {
    /// Asks for an SCN that covers everything committed at the instance so far.
    Tip,
    /// Asks for the watermark of a direction into the instance. It is refused unless the direction is
    /// running.
    Watermark {
        channel: String,
        from: String,
        /// Also refused while this table is held. The name is the source's.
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
    /// Restates the first group, and as many more as fit into a second.
    Restate {
        channel: String,
        who: String,
        table: TableName,
        groups: Vec<RestatedGroup>,
    },
    /// See [`weft_core::apply::verify::successors::of`].
    Successors(TableName),
    /// Stores the result of a comparison in the instance's `weft.unverified`.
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
pub enum RepairReply {
    /// The reply to `Tip` and `Watermark`.
    Scn(Option<Scn>),
    Looked(Vec<StoredRow>, LedgerTimes),
    Tables(BTreeSet<TableName>),
    /// The number of groups that were restated, or skipped because a row was being written. For other
    /// requests, the number of changed marks.
    Handled(usize),
    /// The table or one of its rows prevents the request, and retrying does not help.
    Unfit(String),
}

impl RepairReply {
    /// # Errors
    /// The request was refused.
    pub fn handled(self) -> Result<usize, RepairError> {
        match self {
            RepairReply::Handled(count) => Ok(count),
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
    /// A site or direction is unavailable. The whole run ends, because that site's unsent writes would lose
    /// to a repair.
    #[error(
        "comparing or repairing requires all sites to be reachable and all directions between them to be \
         running: {0}"
    )]
    Away(String),
    /// This table is skipped.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Compare(#[from] VerifyError),
}

/// Converts a reply other than the expected one.
impl From<RepairReply> for RepairError {
    fn from(answer: RepairReply) -> RepairError {
        match answer {
            RepairReply::Unfit(why) => RepairError::Refused(why),
            _ => RepairError::Away(
                "another node sent an unexpected reply; run the same release of Weft on all nodes".to_owned(),
            ),
        }
    }
}

//! The requests that a copy sends to the nodes that serve its instances.

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use weft_core::apply::copy::job::TableJob;
use weft_core::capture::ddl::objects::definition::ObjectRequest;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{TableFilter, TableName};

use crate::node::fill::CopyError;

/// The number of tables in one [`TableQuestion::Inspect`], so that a node replies within seconds.
pub const INSPECTED_AT_ONCE: usize = 100;

/// Instances are given by their full names. Every request may arrive twice.
pub trait CopySites: Send + Sync {
    /// Asks the node that serves the instance.
    fn answer<'a>(
        &'a self,
        instance: &'a str,
        request: CopyRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>>;
}

/// Each variant names the type of its reply.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum CopyRequest {
    /// A source refuses it until the channel's tables are captured, so that every write after the reply is replicated.
    Look { channel: String, tables: TableFilter, question: TableQuestion },
    /// `Micros`: the time of the newest version in the instance's ledger.
    NewestVersion,
    /// `Scn`: how far the instance is captured. A capture that is stopped at a gap is restarted.
    Tip,
    /// `Option<TableMoves>`: the instance's renames, truncations and drops after this SCN. Without an SCN,
    /// the reply has only the current position. It is `None` if capture is stopped at a gap.
    Moves(Option<Scn>),
    /// `ObjectListing`.
    Objects(ObjectRequest),
    /// `Vec<DirectionCopy>`: the copies of the directions into the instance.
    List,
    /// A request about one direction into the instance.
    Direction(DirectionName, DirectionRequest),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum TableQuestion {
    /// `Vec<TableName>`: the channel's tables, except for these.
    Tables { without: TableFilter },
    /// `(HelperFinder, Vec<TableName>)`: what the instance's binlog shows about helper tables, and all of its
    /// tables.
    Helpers,
    /// `Vec<String>`: the schemas in which the channel may have tables.
    Schemas,
    /// `Inspection`.
    Inspect(Vec<TableName>),
    /// `bool`: whether the table has triggers or foreign keys that would stay with it if it were renamed.
    IsTied(TableName),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum DirectionRequest {
    /// `()`.
    Order(Vec<TableJob>),
    /// `usize`: how many jobs were stopped; of one table, or all.
    Stop(Option<String>),
    /// `usize`: how many jobs were waiting for approval and have it now; of one table, or all.
    Approve(Option<String>),
    /// `bool`: the target's table of this name is not completely filled, or that is not known yet.
    IsFilling(TableName),
    /// `bool`: the direction is stopped, because changes were lost.
    IsAtGap,
    /// `bool`: the direction has passed this SCN. If it is stopped at a gap, it skips to that SCN.
    Reach(Scn),
}

impl dyn CopySites + '_ {
    /// # Errors
    /// No node replies, or the request is refused.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        instance: &str,
        request: CopyRequest,
    ) -> Result<T, CopyError> {
        serde_json::from_value(self.answer(instance, request).await?).map_err(|_| other_release())
    }

    pub async fn ask_direction<T: DeserializeOwned>(
        &self,
        direction: &DirectionName,
        request: DirectionRequest,
    ) -> Result<T, CopyError> {
        self.ask(&direction.to, CopyRequest::Direction(direction.clone(), request)).await
    }
}

pub fn other_release() -> CopyError {
    CopyError::Interrupted(
        "another node sent an unexpected reply; run the same release of Weft on all nodes".to_owned(),
    )
}

/// Ends a pass of the copier, so that the next one follows the statement.
pub fn moved(table: &TableName) -> CopyError {
    CopyError::Interrupted(format!(
        "{table} was renamed, emptied or dropped at the source, so its copy is planned again"
    ))
}

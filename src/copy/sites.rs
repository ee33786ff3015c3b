//! What a copy asks of the nodes that serve the instances.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use weft_actors::node::fill::CopyError;
use weft_core::catalog::CatalogEntry;
use weft_core::copy::job::TableJob;
use weft_core::ddl::objects::definition::ObjectQuestion;
use weft_core::ddl::tools::listed::HelperFinder;
use weft_core::scn::Scn;
use weft_core::site::DirectionName;
use weft_core::tables::{TableFilter, TableName};
use weft_mysql::apply::table_session::TableSession;

/// Instances go by their full names. Every request may arrive twice.
pub trait CopySites: Send + Sync {
    /// Has the node answer that serves the instance.
    fn answer<'a>(
        &'a self,
        instance: &'a str,
        request: CopyRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>>;
}

/// With the type of each answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum CopyRequest {
    /// Refused until the instance is captured with the channel's tables, where it is a source: what is written there
    /// behind the answer travels.
    Look { channel: String, tables: TableFilter, question: TableQuestion },
    /// `Micros`: the time of the newest version that it knows.
    NewestVersion,
    /// `Scn`: how far it is captured. A capture that stands at a gap is told to begin anew.
    Tip,
    /// `Option<TableMoves>`: its statements after this SCN, up to now. Without an SCN the answer only tells where now is.
    /// None: its capture is stopped at a gap.
    Moves(Option<Scn>),
    /// `ObjectLook`.
    Objects(ObjectQuestion),
    /// `Vec<DirectionCopy>`: of the directions into it.
    List,
    /// Of one of these.
    Direction(DirectionName, DirectionRequest),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum TableQuestion {
    /// `Vec<TableName>`: the channel's, but for these.
    Tables { without: TableFilter },
    /// `(HelperFinder, Vec<TableName>)`: what its binlog says about helper tables, and all of its tables.
    Helpers,
    /// `Vec<String>`: the schemas in which the channel may have tables.
    Schemas,
    /// `Inspection`.
    Inspect(Vec<TableName>),
    /// `bool`: see [`TableSession::is_tied`].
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
    /// `bool`: rows are still to be filled into the table of this name there, or it is not known yet.
    IsFilling(TableName),
    /// `bool`: it stands still, as changes were lost.
    IsAtGap,
    /// `bool`: it has passed this SCN. Where it stands at a gap, it skips to it.
    Reach(Scn),
}

impl TableQuestion {
    /// `catalog` is empty where the instance is not captured.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn answer(
        &self,
        session: &mut TableSession,
        tables: &TableFilter,
        catalog: &[Arc<CatalogEntry>],
    ) -> Result<Value, CopyError> {
        Ok(match self {
            TableQuestion::Helpers => {
                let all = session.tables(&TableFilter::new(["*"]), &TableFilter::default()).await?;
                json!((HelperFinder::of(catalog, session.name_case().await?), all))
            }
            TableQuestion::Tables { without } => json!(session.tables(tables, without).await?),
            TableQuestion::Schemas => json!(session.schemas(tables).await?),
            TableQuestion::Inspect(names) => json!(session.inspect(names).await?),
            TableQuestion::IsTied(name) => json!(session.is_tied(name).await?),
        })
    }
}

impl dyn CopySites + '_ {
    /// # Errors
    /// Here and below: nobody answers, or why it is refused.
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

//! The archive of an instance's binlog: who is attached to it, and its files.

use actix_web::http::StatusCode;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, web};
use bytes::Bytes;
use futures::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::time::{Micros, Utc};

use super::access::Caller;
use super::problem::Refusal;
use super::{AdminState, CommandError, fresh, input};

/// Some bytes each, or why there are no more though more were due.
pub type BinlogBytes = mpsc::Receiver<Result<Bytes, String>>;

/// The archives of this node.
pub trait Binlogs: Send + Sync {
    /// The oldest first.
    ///
    /// # Errors
    /// Here and below: the node keeps no such archive, or that no such file.
    fn files(&self, instance: &str) -> Result<Vec<BinlogFile>, CommandError>;
    /// A file as its server wrote it; with `until`, it and those behind it as one that ends before then.
    fn read(&self, instance: &str, file: &str, until: Option<Micros>) -> Result<BinlogBytes, CommandError>;
}

/// A file in a node's binlog archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct BinlogFile {
    /// The file's name as clients of the binlog server see it.
    pub name: String,
    /// The file's name on the database server that wrote it.
    pub name_at_server: String,
    pub server_id: u32,
    pub bytes: u64,
    /// When the server created the file, in milliseconds since 1970.
    pub made_ms: u64,
    /// Whether a client can read continuously from this file to the newest. It is false for a file that lies before a
    /// gap, or that contains transactions which a promoted replica lacked.
    pub is_served: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BinlogQuery {
    until: Option<String>,
}

pub(super) async fn replicas(
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let archives: Vec<ArchiveStatus> =
        state.status().archives.into_iter().filter(|one| one.instance == *name).collect();
    if archives.is_empty() {
        let detail = format!(
            "no reachable node keeps a binlog archive of {name}; to keep one, set the key binlog of that instance"
        );
        return Err(CommandError::NotFound(detail).into());
    }
    Ok(fresh(StatusCode::OK, archives))
}

pub(super) async fn files(
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    Ok(fresh(StatusCode::OK, state.binlogs().files(&name)?))
}

pub(super) async fn read(
    caller: Caller,
    path: web::Path<(String, String)>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let query: BinlogQuery = input::query(&request)?;
    let until = query.until.as_deref().map(str::parse::<Utc>).transpose();
    let until = until
        .map_err(|error| Refusal::bad(format!("the query parameter \"until\" is not valid: {error}")))?;
    let (instance, file) = path.into_inner();
    let mut bytes = state.binlogs().read(&instance, &file, until.map(|Utc(time)| time))?;
    tracing::info!(instance, file, who = caller.who(), "a binlog file is being downloaded");
    // An error breaks the answer off, so that nobody takes it for whole.
    let body = stream::poll_fn(move |context| {
        bytes.poll_recv(context).map_err(actix_web::error::ErrorInternalServerError)
    });
    Ok(HttpResponse::Ok()
        .content_type("application/octet-stream")
        .insert_header((CACHE_CONTROL, "no-store"))
        .streaming(body))
}

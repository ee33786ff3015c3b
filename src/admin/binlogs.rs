//! The HTTP handlers for an instance's binlog archive. They list its connected replicas and its files, and
//! download a file or the dump of a global instance.

use actix_web::http::StatusCode;
use actix_web::http::header::CACHE_CONTROL;
use actix_web::{HttpRequest, HttpResponse, web};
use bytes::Bytes;
use futures::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::common::time::{Micros, Utc};

use super::access::Caller;
use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};

/// The chunks of a download. An error means that it ended early.
pub type BinlogBytes = mpsc::Receiver<Result<Bytes, String>>;

/// Access to this node's binlog archives.
pub trait Binlogs: Send + Sync {
    /// Returns the archive's files, oldest first.
    ///
    /// # Errors
    /// The node has no archive of this instance.
    fn files(&self, instance: &str) -> Result<Vec<BinlogFile>, CommandError>;
    /// Returns a file as its server wrote it. With `until`, it joins this file and the later ones into one
    /// that ends before that time.
    ///
    /// # Errors
    /// The node has no such archive or file.
    fn read(&self, instance: &str, file: &str, until: Option<Micros>) -> Result<BinlogBytes, CommandError>;
    /// Returns the tables of a global instance as SQL. The last line says whether the dump is complete.
    ///
    /// # Errors
    /// The node's site has no such global instance.
    fn dump(&self, instance: &str) -> Result<BinlogBytes, CommandError>;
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
    Ok(uncached_json(StatusCode::OK, archives))
}

pub(super) async fn files(
    name: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    Ok(uncached_json(StatusCode::OK, state.binlogs().files(&name)?))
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
    let bytes = state.binlogs().read(&instance, &file, until.map(|Utc(time)| time))?;
    tracing::info!(instance, file, who = caller.who(), "a binlog file is being downloaded");
    Ok(download(bytes, "application/octet-stream"))
}

pub(super) async fn dump(
    caller: Caller,
    instance: web::Path<String>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let bytes = state.binlogs().dump(&instance)?;
    tracing::info!(instance = instance.as_str(), who = caller.who(), "a dump is being downloaded");
    Ok(download(bytes, "application/sql"))
}

fn download(mut bytes: BinlogBytes, content_type: &'static str) -> HttpResponse {
    // An error aborts the response, so that the client does not take it for complete.
    let body = stream::poll_fn(move |context| {
        bytes.poll_recv(context).map_err(actix_web::error::ErrorInternalServerError)
    });
    HttpResponse::Ok().content_type(content_type).insert_header((CACHE_CONTROL, "no-store")).streaming(body)
}

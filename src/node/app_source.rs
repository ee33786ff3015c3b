//! Reads table definitions, snapshot pages and fences for the sync gateway. The node that captures an application's instance
//! does that for all nodes of its site, even if it has no gateway address itself.
//!
//! A reply between nodes is `+` and a packed [`SourceReply`], or `-` and the error as JSON.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use weft_actors::binlog::chunk::captured_up_to;
use weft_core::common::gtid::GtidPosition;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::source::{SourceContent, SourceReply, SourceRequest};

use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::runtime::Runtime;

/// This includes the wait for a session.
const READ_TIME_MAX: Duration = Duration::from_secs(8);

#[derive(Debug, Serialize, Deserialize)]
pub struct AppSourceRequest {
    pub app: String,
    pub request: SourceRequest,
}

pub struct AppSourceReply(Result<SourceReply, GatewayError>);

impl Payload for AppSourceReply {
    fn encode(&self) -> Vec<u8> {
        match &self.0 {
            Ok(reply) => [&b"+"[..], &reply.pack()[..]].concat(),
            Err(error) => [&b"-"[..], &error.encode()[..]].concat(),
        }
    }

    fn decode(bytes: &[u8]) -> Result<AppSourceReply, String> {
        match bytes.split_first() {
            Some((b'+', packed)) => {
                Ok(AppSourceReply(Ok(SourceReply::unpack(packed).ok_or("it is damaged")?)))
            }
            Some((b'-', error)) => Ok(AppSourceReply(Err(GatewayError::decode(error)?))),
            _ => Err("it is empty".to_owned()),
        }
    }
}

impl NodeRequest for AppSourceRequest {
    const KIND: RequestKind = RequestKind::Apps;
    const IS_SLOW: bool = true;
    type Answer = AppSourceReply;
}

fn not_served() -> GatewayError {
    GatewayError::unavailable("no node is capturing the database at the moment")
}

/// Has the node that serves the instance handle the request.
pub async fn ask(
    runtime: &Runtime,
    rpc: &Rpc,
    instance: &str,
    request: AppSourceRequest,
) -> Result<SourceReply, GatewayError> {
    if runtime.serves(instance) {
        return read(runtime, request).await;
    }
    let node = runtime.neighbours.toward(instance).ok_or_else(not_served)?;
    rpc.ask(&node, &request).await.map_err(|_| not_served())?.0
}

/// Handles another node's request.
pub async fn answer(runtime: &Runtime, request: AppSourceRequest) -> AppSourceReply {
    AppSourceReply(
        runtime.closed.run_until_cancelled(read(runtime, request)).await.unwrap_or_else(|| Err(not_served())),
    )
}

async fn read(
    runtime: &Runtime,
    AppSourceRequest { app, request }: AppSourceRequest,
) -> Result<SourceReply, GatewayError> {
    let sessions = runtime.shape_sessions.get(&app).ok_or_else(not_served)?;
    let instance = &sessions.instance;
    let args =
        &runtime.served(instance).and_then(|worker| worker.captured.as_ref()).ok_or_else(not_served)?.args;
    let reading = async {
        // A fence has a session of its own, so that it never waits for snapshots.
        match runtime.binlog_ends.get(instance).filter(|_| request == SourceRequest::Fence) {
            Some(ends) => {
                let end = ends.read(&GtidPosition::default()).await.map_err(|error| error.to_string())?;
                let end = end.ok_or("the end of the binlog is not known")?;
                Ok((SourceContent::Nothing, (end.server_id, end.position)))
            }
            None => sessions.read(&request).await.map_err(|error| error.to_string()),
        }
    };
    let read = timeout(READ_TIME_MAX, reading).await.unwrap_or_else(|_| Err("it takes too long".to_owned()));
    let (content, position) = read.map_err(|cause| {
        if sessions.is_warning_due() {
            tracing::warn!(app, instance, "the sync gateway cannot read from the database: {cause}");
        }
        GatewayError::unavailable("the database cannot be read at the moment; the node's log has the cause")
    })?;
    let behind = || GatewayError::unavailable("this site has not caught up with the database yet");
    captured_up_to(args, position).await.ok_or_else(behind)?;
    Ok(SourceReply { fence: args.buffer.newest().unwrap_or_default(), content })
}

//! The HTTP handlers that drain, undrain and remove a node.

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use serde::{Deserialize, Serialize};

use super::access::Caller;
use super::audit::{Change, carry_out};
use super::problem::Refusal;
use super::state::{Done, reconfigure};
use super::{AdminState, input, uncached_json};
use crate::config::edit;

/// An operator's command for a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCommand {
    pub node: String,
    pub verb: NodeVerb,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeVerb {
    /// The node hands its instances to other nodes, and continues as a follower.
    Drain,
    Undrain,
}

impl NodeVerb {
    /// Returns the verb as the command line and the URL spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            NodeVerb::Drain => "drain",
            NodeVerb::Undrain => "undrain",
        }
    }
}

pub(super) async fn command(
    caller: Caller,
    path: web::Path<(String, String)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (node, verb) = path.into_inner();
    let verb = match verb.as_str() {
        "drain" => NodeVerb::Drain,
        "undrain" => NodeVerb::Undrain,
        _ => {
            let detail = format!("{verb:?} is not a command for a node; use drain or undrain");
            return Err(Refusal::new(StatusCode::NOT_FOUND, "no such command", detail));
        }
    };
    let change = Change { action: verb.as_str(), subject: format!("node {node}"), detail: String::new() };
    let command = NodeCommand { node, verb };
    carry_out(&state, &caller, change, |state| async move { state.node_command(command).await }).await?;
    Ok(uncached_json(StatusCode::OK, Done { done: true }))
}

pub(super) async fn remove(
    caller: Caller,
    path: web::Path<String>,
    request: HttpRequest,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let id = path.into_inner();
    let subject = format!("node {id}");
    let edit = move |text: &str| edit::remove_node(text, &id);
    reconfigure(&state, &caller, ("remove", subject), input::query(&request)?, edit).await
}

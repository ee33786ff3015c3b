//! Routes a request about an instance to the node that can handle it, which is usually the instance's serving
//! node. This is why any node can accept any request of the HTTP API.

use std::future::Future;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
pub use weft_actors::binlog::status::capture_is_behind;
use weft_actors::ports::CallError;

use crate::admin::CommandError;
use crate::node::rpc::{NodeRequest, RequestKind, Rpc, RpcError};
use crate::node::runtime::{CurrentRuntime, Runtime};

/// How often a request may be forwarded: first to the instance's site, and then to its serving node.
pub const HOPS_MAX: u8 = 3;

/// A request about one instance.
pub trait InstanceRequest: Serialize + DeserializeOwned + Send {
    const KIND: RequestKind;
    /// See [`NodeRequest::IS_SLOW`].
    const IS_SLOW: bool = false;
    type Answer: Serialize + DeserializeOwned + Send;

    /// Returns whether the node with this runtime can handle the request.
    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool;

    /// Handles the request on such a node.
    fn answer(
        self,
        runtime: &Runtime,
        instance: &str,
    ) -> impl Future<Output = Result<Self::Answer, CommandError>> + Send;
}

/// Handles requests about instances, or forwards them to a node that can.
pub struct InstanceRouter {
    pub current: CurrentRuntime,
    pub rpc: Rpc,
}

/// A request as it travels between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForwardedRequest<Q> {
    instance: String,
    question: Q,
    hops: u8,
}

impl<Q: InstanceRequest> NodeRequest for ForwardedRequest<Q> {
    const KIND: RequestKind = Q::KIND;
    const IS_SLOW: bool = Q::IS_SLOW;
    type Answer = Result<Q::Answer, CommandError>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(refused(refusal)))
    }
}

impl InstanceRouter {
    /// Sends a request to the node that can handle it, and returns the reply.
    ///
    /// # Errors
    /// There is no such instance, the request is refused, or no suitable node can be reached.
    pub async fn ask<Q: InstanceRequest>(
        &self,
        instance: String,
        question: Q,
    ) -> Result<Q::Answer, CommandError> {
        known(&self.current.get(), &instance)?;
        self.route(ForwardedRequest { instance, question, hops: 0 }).await
    }

    /// Handles the request, or forwards it toward the node that can.
    pub async fn route<Q: InstanceRequest>(
        &self,
        forwarded: ForwardedRequest<Q>,
    ) -> Result<Q::Answer, CommandError> {
        let runtime = self.current.get();
        let ForwardedRequest { instance, question, hops } = forwarded;
        if question.is_for(&runtime, &instance) {
            return question.answer(&runtime, &instance).await;
        }
        let next = runtime.neighbours.toward(&instance).filter(|_| hops < HOPS_MAX);
        let next = next.ok_or_else(|| refused(unserved(&instance)))?;
        let forwarded = ForwardedRequest { instance, question, hops: hops + 1 };
        match self.rpc.ask(&next, &forwarded).await {
            Ok(answer) => answer,
            Err(error @ RpcError::Unreadable { .. }) => Err(refused(error.to_string())),
            Err(RpcError::Call(CallError::Unheard(cause))) => Err(refused(format!(
                "node {} did not respond ({cause}). Check it with weft status",
                next.name
            ))),
            Err(RpcError::Call(CallError::Unanswered(error))) => Err(refused(format!(
                "node {} did not respond ({error}). If the request changes something, check whether it took \
                 effect before you repeat it",
                next.name
            ))),
        }
    }
}

/// Fails if the configuration has no such instance.
pub fn known(runtime: &Runtime, instance: &str) -> Result<(), CommandError> {
    let known = &runtime.neighbours.deployment.instances;
    if known.contains_key(instance) {
        return Ok(());
    }
    let names: Vec<&str> = known.keys().map(String::as_str).collect();
    let names = names.join(", ");
    Err(CommandError::NotFound(match instance {
        "" => format!("the request needs the parameter instance. Choose one of these: {names}"),
        _ => format!("there is no instance {instance}. Choose one of these: {names}"),
    }))
}

pub fn refused(detail: String) -> CommandError {
    CommandError::Conflict(detail)
}

/// Why a request for the instance cannot be forwarded.
pub fn unserved(instance: &str) -> String {
    format!("no reachable node serves {instance} at the moment. Check its site in weft status, and try again")
}

/// The runtime has no connection settings for the instance.
pub fn not_open(runtime: &Runtime, instance: &str) -> CommandError {
    if runtime.neighbours.deployment.global(instance).is_some() {
        return refused(format!(
            "{instance} is a global instance, and has no database server. Use its members instead"
        ));
    }
    let node = &runtime.neighbours.own;
    refused(format!("node {node} has no connection to {instance}. Check the node in weft status"))
}

pub fn other_release() -> CommandError {
    refused("another node sent an unexpected reply. Run the same release of Weft on all nodes".to_owned())
}

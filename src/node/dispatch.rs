//! Dispatches each request from another node to the part of this node that handles its [`RequestKind`].

use std::future::ready;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::copier::sites::CopyRequest;
use weft_actors::ports::CallHandler;

use crate::barrier::request::BarrierRequest;
use crate::node::app_source;
use crate::node::configuration::{database_checks, version_sync};
use crate::node::homes::request::HomeRequest;
use crate::node::operators::conflicts::ConflictRequest;
use crate::node::operators::insights::TablesRequest;
use crate::node::operators::instances::InstanceQuery;
use crate::node::operators::migrations::MigrationRequest;
use crate::node::operators::switchover::SwitchoverRequest;
use crate::node::peers::global::GlobalRequest;
use crate::node::peers::keys::{self, GossipKeys};
use crate::node::rpc::{RequestKind, serve};
use crate::node::view::status::NodeState;
use crate::repair::sites::RepairRequest;

/// Handles every kind of request. An unknown kind, which a newer release may send, gets an empty reply.
pub struct RequestDispatcher {
    pub state: Arc<NodeState>,
    pub keys: GossipKeys,
}

impl CallHandler for RequestDispatcher {
    fn answer(&self, request: Vec<u8>) -> BoxFuture<'_, Vec<u8>> {
        async move {
            let Some((kind, payload)) = RequestKind::split(&request) else { return Vec::new() };
            let NodeState {
                node,
                group,
                orders,
                conflicts,
                instances,
                comparisons,
                repairs,
                copies,
                feeds,
                archives,
                settings,
                audit,
                insights,
                migrations,
                drains,
                ..
            } = &*self.state;
            let own = &node.id;
            match kind {
                RequestKind::Group => group.answer(payload.to_vec()).await,
                RequestKind::Orders => serve(own, payload, |asked| orders.route(asked)).await,
                RequestKind::Conflicts => {
                    serve(own, payload, |asked| conflicts.0.route::<ConflictRequest>(asked)).await
                }
                RequestKind::Instances => {
                    serve(own, payload, |asked| instances.0.route::<InstanceQuery>(asked)).await
                }
                RequestKind::Readers => serve(own, payload, |asked| comparisons.readers.read(asked)).await,
                RequestKind::Repairs => {
                    serve(own, payload, |asked| repairs.sites.router.route::<RepairRequest>(asked)).await
                }
                RequestKind::Barriers => {
                    serve(own, payload, |asked| repairs.sites.router.route::<BarrierRequest>(asked)).await
                }
                RequestKind::Globals => {
                    serve(own, payload, |asked| instances.0.route::<GlobalRequest>(asked)).await
                }
                RequestKind::Copies => {
                    serve(own, payload, |asked| repairs.sites.router.route::<CopyRequest>(asked)).await
                }
                RequestKind::Chunks => serve(own, payload, |asked| copies.readers.answer(asked)).await,
                RequestKind::FeedLines => serve(own, payload, |asked| feeds.relays.answer(asked)).await,
                RequestKind::FeedOrders => serve(own, payload, |asked| feeds.orders.route(asked)).await,
                RequestKind::Archives => serve(own, payload, |asked| archives.answer(asked)).await,
                RequestKind::GlobalLogs => serve(own, payload, |asked| archives.answer_merger(asked)).await,
                RequestKind::Settings => serve(own, payload, |asked| settings.answer(asked)).await,
                RequestKind::Trials => serve(own, payload, |asked| settings.trial.answer(asked)).await,
                RequestKind::ReusingTrials => {
                    serve(own, payload, |asked| settings.trial.answer_reusing(asked)).await
                }
                RequestKind::RemovedChannels => {
                    serve(own, payload, |asked| settings.answer_about_removed(asked)).await
                }
                RequestKind::Findings => {
                    serve(own, payload, |asked| database_checks::answer(&settings.trial, asked)).await
                }
                RequestKind::Editions => {
                    serve(own, payload, |asked| ready(version_sync::answer(group, asked))).await
                }
                RequestKind::Audit => serve(own, payload, |asked| audit.answer(asked)).await,
                RequestKind::Machine => serve(own, payload, |asked| ready(insights.answer(asked))).await,
                RequestKind::Tables => {
                    serve(own, payload, |asked| insights.router.route::<TablesRequest>(asked)).await
                }
                RequestKind::Migrations => {
                    serve(own, payload, |asked| migrations.router.route::<MigrationRequest>(asked)).await
                }
                RequestKind::Switchovers => {
                    serve(own, payload, |asked| repairs.sites.router.route::<SwitchoverRequest>(asked)).await
                }
                RequestKind::Homes => {
                    serve(own, payload, |asked| self.state.homes.router.route::<HomeRequest>(asked)).await
                }
                RequestKind::Apps => {
                    let runtime = self.state.current.get();
                    serve(own, payload, |asked| app_source::answer(&runtime, asked)).await
                }
                RequestKind::NodeDrains => serve(own, payload, |asked| drains.agree(asked)).await,
                RequestKind::Keys => match &self.keys {
                    GossipKeys::Learned(known) => {
                        serve(own, payload, |told| ready(keys::answer(known, own, told))).await
                    }
                    GossipKeys::Shared(_) => Vec::new(),
                },
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use weft_actors::ports::{CallError, Calls};
    use weft_core::cluster::site::Member;

    use super::*;
    use crate::node::configuration::settings::ProposedConfiguration;
    use crate::node::configuration::trial::TrialRequest;
    use crate::node::configuration::version_sync::KnownConfigVersion;
    use crate::node::operators::audit::AuditStored;
    use crate::node::rpc::{NodeRequest, Payload, Rpc, RpcError};

    /// A fake node that expects the first string as the request, and replies with the second.
    struct Scripted(&'static str, &'static str);

    impl Calls for Scripted {
        fn call<'a>(&'a self, _: &'a Member, sent: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
            assert_eq!(sent, self.0.as_bytes());
            ready(Ok(self.1.into())).boxed()
        }
    }

    async fn ask<R: NodeRequest>(request: R, node: Scripted) -> Result<R::Answer, RpcError> {
        let to = Member { name: "bj-1".to_owned(), peer: String::new(), zone: String::new() };
        Rpc::new(Arc::new(node)).ask(&to, &request).await
    }

    #[tokio::test]
    async fn requests_and_answers_have_the_bytes_of_the_released_build() {
        assert_eq!(ask(TrialRequest("a = 1".to_owned()), Scripted("ta = 1", "null")).await, Ok(None));
        assert_eq!(ask(ProposedConfiguration(None), Scripted("snull", r#"{"Ok":null}"#)).await, Ok(Ok(None)));
        let unserved = ask(KnownConfigVersion(None), Scripted("enull", "")).await;
        assert_eq!(unserved.err(), Some(RpcError::Unreadable { node: "bj-1".to_owned() }));
        assert_eq!([true, false].map(|is_kept| AuditStored(is_kept).encode()), [&b"kept"[..], b""]);
    }

    #[tokio::test]
    async fn a_request_that_cannot_be_decoded_is_refused_as_its_kind_says() {
        let refusal = serve("sh-1", b"[", |_: ProposedConfiguration| ready(Ok(None))).await;
        assert!(refusal.starts_with(br#"{"Err":"node sh-1 "#));
        assert!(serve("sh-1", b"[", |_: KnownConfigVersion| ready(None)).await.is_empty());
        assert_eq!(RequestKind::split(b"?null"), None);
    }
}

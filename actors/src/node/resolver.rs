//! Runs the conflict resolver of an instance under the supervisor.

use std::sync::Arc;

use futures::FutureExt;
use ractor::Actor;

use super::supervisor::{Child, ChildKind};
use crate::resolver::actor::Resolver;
use crate::resolver::args::ResolverArgs;

/// The resolver's actor, as the supervisor starts it.
pub fn child(args: Arc<ResolverArgs>) -> Child {
    let dead = args.clone();
    Child {
        kind: ChildKind::Resolver,
        name: args.instance.clone(),
        report_crash: Arc::new(move |_, after| dead.metrics.unheard(after)),
        start: Arc::new(move |supervisor| {
            let args = args.clone();
            async move { Ok(Actor::spawn_linked(None, Resolver, args, supervisor).await?.0.get_cell()) }
                .boxed()
        }),
    }
}

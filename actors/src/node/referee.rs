//! Runs the conflict resolver of an instance under the supervisor.

use std::sync::Arc;

use futures::FutureExt;
use ractor::Actor;

use super::supervisor::{Child, ChildKind};
use crate::referee::actor::Referee;
use crate::referee::args::RefereeArgs;

/// The resolver's actor, as the supervisor starts it.
pub fn child(args: Arc<RefereeArgs>) -> Child {
    let dead = args.clone();
    Child {
        kind: ChildKind::Referee,
        name: args.instance.clone(),
        tell_dead: Arc::new(move |_, after| dead.metrics.unheard(after)),
        start: Arc::new(move |supervisor| {
            let args = args.clone();
            async move { Ok(Actor::spawn_linked(None, Referee, args, supervisor).await?.0.get_cell()) }
                .boxed()
        }),
    }
}

//! Streams the changes of one path as server-sent events.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actix_web::HttpResponse;
use bytes::Bytes;
use weft_core::outputs::gateway::tree::rest::{
    KEEP_ALIVE_EVENT, TOKEN_EXPIRED_EVENT, cancel_event, data_event,
};
use weft_core::outputs::gateway::tree::view::{TreeSelection, ViewUpdate};

use super::listeners::ListenerSet;
use super::{expiry, has_expired};
use crate::gateway::outlet::{Disconnect, Outlet};
use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::GatewayApp;
use crate::gateway::tokens::AppCaller;
use crate::gateway::tree_usage::CountedConnection;

/// This is shorter than the minute for which proxies usually keep a silent connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// Takes the first snapshot before it responds, so that a refusal has its HTTP status.
pub(super) async fn open(
    app: Arc<GatewayApp>,
    caller: AppCaller,
    selection: TreeSelection,
) -> Result<HttpResponse, GatewayProblem> {
    let mut listeners = ListenerSet::new(app.clone(), caller.claims);
    listeners.add(selection)?;
    let Some((_, first)) = listeners.step().await.pop() else {
        return Err(GatewayProblem::new(ProblemCode::Unavailable, "the table cannot be read now; try again"));
    };
    let first = first?;
    let (outlet, body) = Outlet::new(&app.tree);
    let mut stream = PathStream { listeners, outlet, expires: caller.expires };
    actix_web::rt::spawn(async move {
        let _counted = CountedConnection::new(&app.tree.streams);
        app.closed.run_until_cancelled(stream.run(first)).await;
    });
    // The second header keeps nginx from holding events back.
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        .insert_header(("x-accel-buffering", "no"))
        .body(body))
}

struct PathStream {
    listeners: ListenerSet,
    outlet: Outlet,
    expires: Option<SystemTime>,
}

impl PathStream {
    async fn run(&mut self, first: ViewUpdate) -> Result<(), Disconnect> {
        let mut news = Some(Ok(first));
        while !has_expired(self.expires) {
            match news {
                Some(Ok(update)) => {
                    let event = data_event(&update);
                    drop(update);
                    self.outlet.send(event.into()).await?;
                }
                Some(Err(GatewayProblem { detail, .. })) => {
                    return self.outlet.send(cancel_event(&detail).into()).await;
                }
                None => {}
            }
            if !self.listeners.has_due() {
                tokio::select! {
                    () = self.listeners.woken() => {}
                    () = expiry(self.expires) => break,
                    () = self.outlet.closed() => return Err(Disconnect),
                    () = tokio::time::sleep(KEEP_ALIVE_INTERVAL) => {
                        self.outlet.send(Bytes::from_static(KEEP_ALIVE_EVENT)).await?;
                    }
                }
            }
            news = self.listeners.step().await.pop().map(|(_, news)| news);
        }
        self.outlet.send(Bytes::from_static(TOKEN_EXPIRED_EVENT)).await
    }
}

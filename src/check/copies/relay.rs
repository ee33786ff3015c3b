//! Lets a preview query instances through [`CheckedSites`], which it can only borrow.

use std::sync::Arc;

use futures::FutureExt;
use futures::StreamExt;
use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use serde::Deserialize;

use super::{CheckedSites, PlanRequest};
use crate::verify::session::{Elsewhere, ReadStatement, SideServer, TextRows};

/// The instance, the query, and the channel for its rows. Each session of a preview has at most one query in
/// flight.
type Query = (String, ReadStatement, oneshot::Sender<Result<TextRows, String>>);

pub(super) struct QueryRelay(mpsc::UnboundedSender<Query>);

struct RelayedServer {
    instance: String,
    queries: mpsc::UnboundedSender<Query>,
}

impl QueryRelay {
    /// The relay works while the future is polled.
    pub fn new(sites: &dyn CheckedSites) -> (QueryRelay, BoxFuture<'_, ()>) {
        let (sender, queries) = mpsc::unbounded();
        let serving =
            queries.for_each_concurrent(None, move |(instance, statement, reply): Query| async move {
                let answer = sites.question(&instance, PlanRequest::Read(statement)).await;
                let answer = answer.map_err(|error| error.to_string());
                let _ = reply.send(
                    answer.and_then(|rows| TextRows::deserialize(rows).map_err(|error| error.to_string())),
                );
            });
        (QueryRelay(sender), serving.boxed())
    }

    pub fn server(&self, instance: &str) -> SideServer {
        SideServer::Elsewhere(Arc::new(RelayedServer {
            instance: instance.to_owned(),
            queries: self.0.clone(),
        }))
    }
}

impl Elsewhere for RelayedServer {
    fn run(&self, statement: ReadStatement) -> BoxFuture<'_, Result<TextRows, String>> {
        let (reply, rows) = oneshot::channel();
        // If nobody serves the relay any more, `reply` is dropped and the error follows.
        let _ = self.queries.unbounded_send((self.instance.clone(), statement, reply));
        rows.map(|rows| {
            rows.unwrap_or_else(|_| Err("the check ended before the query was answered".to_owned()))
        })
        .boxed()
    }
}

//! Carries requests between simulated nodes. A request is handled in the process of the node that receives
//! it, so it fails if that node does.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use weft_actors::shared_cell::SharedCell;

use crate::sim::net::Net;

/// A real node gives up after the same time.
const REPLY_MAX: Duration = Duration::from_secs(5);

type Mailbox<Q, A> = mpsc::UnboundedSender<(Q, oneshot::Sender<A>)>;

/// The mailbox of each node, for requests `Q` with replies `A`.
pub struct Mailboxes<Q, A>(SharedCell<BTreeMap<String, Mailbox<Q, A>>>);

impl<Q, A> Default for Mailboxes<Q, A> {
    fn default() -> Mailboxes<Q, A> {
        Mailboxes(SharedCell::default())
    }
}

impl<Q: Send + 'static, A: Send + 'static> Mailboxes<Q, A> {
    /// The calling process answers for the node until it ends.
    pub fn serve(&self, node: &str, answer: impl Fn(Q) -> BoxFuture<'static, A> + Send + 'static) {
        let (mailbox, mut requests) = mpsc::unbounded_channel::<(Q, oneshot::Sender<A>)>();
        self.0.update(|all| all.insert(node.to_owned(), mailbox));
        tokio::spawn(async move {
            while let Some((request, reply)) = requests.recv().await {
                tokio::spawn(answer(request).map(move |answer| reply.send(answer).is_ok()));
            }
        });
    }

    /// Returns None if no reply arrives. The request may have been carried out all the same.
    pub async fn ask(&self, net: &Net, from: &str, to: &str, request: Q) -> Option<A> {
        if !net.travel(from, to).await {
            return None;
        }
        let (reply, replied) = oneshot::channel();
        self.0.update(|all| all.get(to).cloned())?.send((request, reply)).ok()?;
        let answer = timeout(REPLY_MAX, replied).await.ok()?.ok()?;
        net.travel(to, from).await.then_some(answer)
    }
}

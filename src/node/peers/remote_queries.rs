//! Runs the read-only queries of comparisons and repairs at instances of other sites, by forwarding them to
//! those sites' nodes. Only a site's own nodes know its passwords, and often only they can reach its
//! databases.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use weft_actors::ports::Clock;
use weft_actors::task;

use crate::node::peers::forward::unserved;
use crate::node::rpc::{NodeRequest, RequestKind, Rpc, RpcError};
use crate::node::runtime::CurrentRuntime;
use crate::node::wall_clock::WallClock;
use crate::verify::session::{Elsewhere, ReadStatement, Reader, SideServer, TextRows};
use weft_mysql::connect::Endpoint;
use weft_mysql::replicas;

/// A session that gets no query for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The length of a session's queue of queries. Further callers wait for room.
const WAITING_MAX: usize = 4;
/// How long an up-to-date replica is used before its lag is checked again.
const REPLICA_FOR: Duration = Duration::from_secs(10);
/// A query is forwarded to a node of the site, and from there to a node that knows the primary.
const HOPS_MAX: u8 = 2;
/// The pauses between attempts to reach the other site. After the last attempt, the comparison fails.
const PAUSES: [Duration; 4] =
    [Duration::from_millis(500), Duration::from_secs(1), Duration::from_secs(3), Duration::from_secs(10)];

/// Runs queries for other nodes, and forwards this node's queries to them.
#[derive(Clone)]
pub struct Readers {
    current: CurrentRuntime,
    rpc: Rpc,
    /// The open sessions, by the server's address.
    open: Arc<Mutex<HashMap<String, mpsc::Sender<PendingRead>>>>,
    /// The chosen replicas, by instance.
    replicas: Arc<Mutex<HashMap<String, ChosenReplica>>>,
}

/// An instance's up-to-date replica, if it had one, and when that was checked.
type ChosenReplica = (Option<Endpoint>, Instant);
type ReadReply = Result<TextRows, String>;
type PendingRead = (ReadStatement, oneshot::Sender<ReadReply>);

/// A query as it travels between nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ForwardedRead {
    instance: String,
    statement: ReadStatement,
    hops: u8,
    /// A native replica that is not behind may answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    at_replica: bool,
}

impl NodeRequest for ForwardedRead {
    const KIND: RequestKind = RequestKind::Readers;
    type Answer = ReadReply;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(refusal))
    }
}

impl Readers {
    pub fn new(current: CurrentRuntime, rpc: Rpc) -> Readers {
        Readers { current, rpc, open: Arc::default(), replicas: Arc::default() }
    }

    /// Returns where queries for the instance's primary are run.
    pub fn place(&self, instance: &str) -> SideServer {
        match self.primary(instance) {
            Some(endpoint) => SideServer::Here(endpoint),
            None => self.far(instance, false),
        }
    }

    /// Returns where queries are run if an up-to-date native replica may answer them.
    pub fn replica(&self, instance: &str) -> SideServer {
        let is_one = self.current.get().servers.get(instance).is_some_and(|servers| servers.is_one());
        if is_one { self.place(instance) } else { self.far(instance, true) }
    }

    fn far(&self, instance: &str, at_replica: bool) -> SideServer {
        SideServer::Elsewhere(Arc::new(RemoteInstance {
            readers: self.clone(),
            instance: instance.to_owned(),
            at_replica,
        }))
    }

    async fn chosen_replica(&self, instance: &str) -> Option<Endpoint> {
        let known = || self.replicas.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((chosen, _)) = known().get(instance).filter(|(_, at)| at.elapsed() < REPLICA_FOR) {
            return chosen.clone();
        }
        let servers = self.current.get().servers.get(instance)?.clone();
        let chosen = replicas::up_to_date(instance, &servers, WallClock.now()).await;
        known().insert(instance.to_owned(), (chosen.clone(), Instant::now()));
        chosen
    }

    /// Returns the instance's primary, if this node knows it.
    fn primary(&self, instance: &str) -> Option<Endpoint> {
        let runtime = self.current.get();
        let servers = runtime.servers.get(instance).filter(|servers| servers.is_known())?;
        Some(servers.primary().endpoint)
    }

    /// Runs another node's query, or forwards it toward the node that knows the primary.
    pub async fn read(&self, forwarded: ForwardedRead) -> ReadReply {
        let Some(endpoint) = self.primary(&forwarded.instance) else {
            return self.pass_on(&forwarded).await.unwrap_or_else(Err);
        };
        let replica =
            if forwarded.at_replica { self.chosen_replica(&forwarded.instance).await } else { None };
        let (reply, answer) = oneshot::channel();
        let session = self.session(replica.unwrap_or(endpoint));
        let gone = || format!("the connection to {} was closed. Try again", forwarded.instance);
        session.send((forwarded.statement, reply)).await.map_err(|_| gone())?;
        answer.await.unwrap_or_else(|_| Err(gone()))
    }

    fn session(&self, endpoint: Endpoint) -> mpsc::Sender<PendingRead> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|_, session| !session.is_closed());
        let open = open.entry(endpoint.address()).or_insert_with(|| {
            let (session, asked) = mpsc::channel(WAITING_MAX);
            task::spawn(serve(endpoint, asked));
            session
        });
        open.clone()
    }

    /// Forwards the query to the next node. The outer error means that the node was not reached, and a retry
    /// may succeed.
    async fn pass_on(&self, forwarded: &ForwardedRead) -> Result<ReadReply, String> {
        let ForwardedRead { instance, hops, .. } = forwarded;
        let next = self.current.get().neighbours.toward(instance).filter(|_| *hops < HOPS_MAX);
        let Some(next) = next else {
            return Err(unserved(instance));
        };
        let question = ForwardedRead { hops: hops + 1, ..forwarded.clone() };
        match self.rpc.ask(&next, &question).await {
            Ok(answer) => Ok(answer),
            Err(error @ RpcError::Unreadable { .. }) => Ok(Err(error.to_string())),
            Err(RpcError::Call(error)) => Err(format!("node {} did not respond: {error}", next.name)),
        }
    }
}

/// Runs queries one after another in one session. After an error, it opens a new session, because the old one
/// may be the cause.
async fn serve(endpoint: Endpoint, mut asked: mpsc::Receiver<PendingRead>) {
    let mut reader: Option<Reader> = None;
    while let Ok(Some((statement, reply))) = timeout(IDLE_MAX, asked.recv()).await {
        let opened = match reader.take() {
            Some(reader) => Ok(reader),
            None => Reader::open(&endpoint).await,
        };
        let answer = match opened {
            Ok(mut open) => {
                let answer = open.run(&statement).await;
                reader = answer.is_ok().then_some(open);
                answer
            }
            Err(error) => Err(error),
        };
        let _ = reply.send(answer);
    }
}

/// An instance that only other nodes can reach, or whose server is chosen for each query.
struct RemoteInstance {
    readers: Readers,
    instance: String,
    at_replica: bool,
}

impl Elsewhere for RemoteInstance {
    /// Retries the query, which is safe because it only reads. One lost packet must not end a comparison that
    /// takes hours.
    fn run(&self, statement: ReadStatement) -> BoxFuture<'_, ReadReply> {
        async move {
            let question = ForwardedRead {
                instance: self.instance.clone(),
                statement,
                hops: 0,
                at_replica: self.at_replica,
            };
            if self.readers.primary(&self.instance).is_some() {
                return self.readers.read(question).await;
            }
            for pause in PAUSES {
                if let Ok(answer) = self.readers.pass_on(&question).await {
                    return answer;
                }
                sleep(pause).await;
            }
            self.readers.pass_on(&question).await?
        }
        .boxed()
    }
}

//! Serves `/.ws?ns=APP`, the WebSocket that Firebase's SDK opens.
//!
//! Requests are served one at a time, in order. Any error status makes the SDK roll a write back, so after a temporary
//! failure the socket is closed instead. The SDK then reconnects and sends the write again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use actix_ws::{AggregatedMessage, CloseCode};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};
use weft_core::outputs::gateway::tree::error::TreeError;
use weft_core::outputs::gateway::tree::message::{
    self, ListenerName, MessageJoiner, SocketMessage, TreeRequest,
};
use weft_core::outputs::gateway::tree::new_value::PathWrites;
use weft_core::outputs::gateway::tree::view::{TreeSelection, ViewUpdate};

use super::frames::{self, FrameReader, FrameWriter};
use super::listeners::{ListenerNews, ListenerSet};
use super::rest::{app_of, error_response};
use super::writes::TreeWrite;
use super::{expiry, has_expired, now_ms};
use crate::gateway::outlet::Disconnect;
use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::{GatewayApp, GatewayState};
use crate::gateway::tokens::AppCaller;
use crate::gateway::tree_usage::{ByteShare, CountedConnection};

/// A client that has sent nothing for this long is pinged, and it is disconnected after three such intervals.
const PING_INTERVAL: Duration = Duration::from_secs(50);
const SILENT_INTERVALS_MAX: u8 = 3;

/// A user's writes beyond the permitted rate wait, because the SDK sends all that it collected offline at once.
const LIMITED_PAUSE: Duration = Duration::from_millis(100);
const LIMITED_ATTEMPTS: usize = 100;

const EMPTY_REPLY: &[u8] = b"{}";

pub(super) async fn open(
    request: HttpRequest,
    state: web::Data<GatewayState>,
    payload: web::Payload,
) -> HttpResponse {
    accept(&request, &state, payload).unwrap_or_else(|problem| error_response(&problem))
}

fn accept(
    request: &HttpRequest,
    state: &GatewayState,
    payload: web::Payload,
) -> Result<HttpResponse, GatewayProblem> {
    let parameter = |name: &str| {
        form_urlencoded::parse(request.query_string().as_bytes())
            .find(|(own, _)| own == name)
            .map(|(_, value)| value)
    };
    let app = app_of(request, state, parameter("ns").as_deref())?;
    if parameter("v").is_some_and(|version| version != "5") {
        return Err(TreeError::Unsupported("versions of the WebSocket protocol other than 5").into());
    }
    let (response, reader, writer) = frames::upgrade(request, payload, &app.tree)
        .map_err(|_| TreeError::Malformed("this route requires a WebSocket over HTTP/1.1"))?;
    let host = request.headers().get("host").and_then(|host| host.to_str().ok()).unwrap_or_default();
    let handshake = message::handshake(now_ms(), host, &format!("{:032x}", rand::random::<u128>()));
    let caller = AppCaller::default();
    let mut socket = Box::new(TreeConnection {
        listeners: ListenerSet::new(app.clone(), caller.claims.clone()),
        caller,
        reader,
        writer,
        joiner: MessageJoiner::default(),
        joined: ByteShare::new(&app.tree.received),
        purposes: HashMap::new(),
        numbers: HashMap::new(),
        app: app.clone(),
    });
    actix_web::rt::spawn(async move {
        let _counted = CountedConnection::new(&app.tree.sockets);
        app.closed.run_until_cancelled(socket.run(handshake)).await;
    });
    Ok(response)
}

/// What a client does with the value of a listener.
enum ListenerPurpose {
    /// It reads the value once. The SDK puts the reply into the cache of its listeners, so all must be at one position.
    Get { request: u64 },
    /// It follows the value. `request` is answered after the first push.
    Listen { name: ListenerName, query_json: Option<Box<str>>, request: Option<u64> },
}

struct TreeConnection {
    app: Arc<GatewayApp>,
    caller: AppCaller,
    reader: FrameReader,
    writer: FrameWriter,
    joiner: MessageJoiner,
    /// The memory of the joiner.
    joined: ByteShare,
    listeners: ListenerSet,
    /// By the numbers that `listeners` gave.
    purposes: HashMap<u64, ListenerPurpose>,
    numbers: HashMap<ListenerName, u64>,
}

impl TreeConnection {
    async fn run(&mut self, handshake: Vec<u8>) -> Result<(), Disconnect> {
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silent_intervals = 0;
        let mut expires = None;
        let mut expired = Box::pin(expiry(expires));
        self.writer.push(handshake).await?;
        loop {
            self.writer.flush().await?;
            if expires != self.caller.expires {
                expires = self.caller.expires;
                expired.set(expiry(expires));
            }
            // The large futures are boxed, which keeps them out of the memory of idle connections.
            tokio::select! {
                frame = self.reader.next() => {
                    silent_intervals = 0;
                    Box::pin(self.receive(frame?)).await?;
                }
                () = self.listeners.woken() => Box::pin(self.catch_up()).await?,
                () = &mut expired => return Box::pin(self.revoke()).await,
                _ = pings.tick() => {
                    silent_intervals += 1;
                    if silent_intervals > SILENT_INTERVALS_MAX {
                        return Err(Disconnect);
                    }
                    self.writer.ping().await?;
                }
            }
        }
    }

    /// Sends the last frames, and always returns the error.
    async fn close(&mut self, code: CloseCode, description: String) -> Result<(), Disconnect> {
        self.writer.close(code, description).await?;
        self.writer.flush().await?;
        Err(Disconnect)
    }

    /// The SDK fetches a new token and reconnects.
    async fn revoke(&mut self) -> Result<(), Disconnect> {
        self.writer.push(message::token_expired_push()).await?;
        self.close(CloseCode::Normal, "the token has expired".to_owned()).await
    }

    async fn receive(&mut self, frame: AggregatedMessage) -> Result<(), Disconnect> {
        let joined = match frame {
            AggregatedMessage::Text(text) => self.joiner.push(&text, now_ms()),
            AggregatedMessage::Binary(_) => Err(TreeError::Unsupported("binary frames")),
            AggregatedMessage::Ping(payload) => return self.writer.pong(&payload).await,
            AggregatedMessage::Pong(_) => return Ok(()),
            AggregatedMessage::Close(_) => return self.close(CloseCode::Normal, String::new()).await,
        };
        if !self.joined.set(self.joiner.held_bytes()) {
            return self
                .close(CloseCode::Again, "the application is receiving too many large requests".to_owned())
                .await;
        }
        match joined {
            Ok(None) => Ok(()),
            Ok(Some(SocketMessage::Ping)) => self.writer.push(message::PONG.to_vec()).await,
            Ok(Some(SocketMessage::Request { number, request })) => match *request {
                Ok(request) => self.serve(number, request).await,
                Err(error) => self.refuse(number, &error.into()).await,
            },
            Err(error) => self.close(CloseCode::Protocol, error.to_string()).await,
        }
    }

    async fn serve(&mut self, number: u64, request: TreeRequest) -> Result<(), Disconnect> {
        match request {
            TreeRequest::Authenticate(token) => self.authenticate(number, token.as_deref()).await,
            _ if has_expired(self.caller.expires) => self.revoke().await,
            TreeRequest::Listen { name, query, query_json } => {
                self.unlisten(&name);
                let selection = TreeSelection { path: name.path.clone(), query };
                self.listen(
                    number,
                    selection,
                    ListenerPurpose::Listen { name, query_json, request: Some(number) },
                )
                .await
            }
            TreeRequest::Get { path, query } => {
                self.listen(number, TreeSelection { path, query }, ListenerPurpose::Get { request: number })
                    .await
            }
            TreeRequest::Unlisten(name) => {
                self.unlisten(&name);
                self.acknowledge(number).await
            }
            TreeRequest::Write { writes, hash } => self.write(number, writes, hash).await,
            TreeRequest::Ignored => self.acknowledge(number).await,
        }
    }

    async fn acknowledge(&mut self, number: u64) -> Result<(), Disconnect> {
        self.writer.push(message::success(number, EMPTY_REPLY)).await
    }

    async fn refuse(&mut self, number: u64, problem: &GatewayProblem) -> Result<(), Disconnect> {
        self.writer.push(message::failure(number, &status_of(problem), &problem.detail)).await
    }

    /// A token that is refused ends the connection, so that no request of the client is served without it.
    async fn authenticate(&mut self, number: u64, token: Option<&str>) -> Result<(), Disconnect> {
        match self.app.caller(token).await {
            Ok(caller) => self.caller = caller,
            Err(problem) if problem.code == ProblemCode::Unavailable => {
                return self.close(CloseCode::Again, problem.detail).await;
            }
            Err(problem) => {
                let status =
                    if problem.code == ProblemCode::Expired { "expired_token" } else { "invalid_token" };
                self.writer.push(message::failure(number, status, &problem.detail)).await?;
                return self.close(CloseCode::Policy, problem.detail).await;
            }
        }
        let refused = self.listeners.set_claims(self.caller.claims.clone());
        self.deliver(refused).await?;
        self.catch_up().await?;
        self.acknowledge(number).await
    }

    async fn listen(
        &mut self,
        request: u64,
        selection: TreeSelection,
        purpose: ListenerPurpose,
    ) -> Result<(), Disconnect> {
        let number = match self.listeners.add(selection) {
            Ok(number) => number,
            Err(problem) if problem.code == ProblemCode::Unavailable => {
                return self.close(CloseCode::Again, problem.detail).await;
            }
            Err(problem) => return self.refuse(request, &problem).await,
        };
        if let ListenerPurpose::Listen { name, .. } = &purpose {
            self.numbers.insert(name.clone(), number);
        }
        self.purposes.insert(number, purpose);
        self.catch_up().await
    }

    fn unlisten(&mut self, name: &ListenerName) {
        if let Some(number) = self.numbers.remove(name) {
            self.listeners.remove(number);
            self.purposes.remove(&number);
        }
    }

    async fn write(
        &mut self,
        number: u64,
        writes: PathWrites,
        hash: Option<String>,
    ) -> Result<(), Disconnect> {
        let outcome = self.commit(writes, hash).await;
        match &outcome {
            Err(problem) if matches!(problem.code, ProblemCode::Unavailable | ProblemCode::Limited) => {
                return self.close(CloseCode::Again, problem.detail.clone()).await;
            }
            Err(problem) if problem.code != ProblemCode::Stale => return self.refuse(number, problem).await,
            _ => {}
        }
        // On the reply, the SDK drops its own copy of the write, or retries the transaction. Its listeners must have the
        // current value by then. If the fence fails, the reply is still better than a write that is sent twice.
        if !self.listeners.is_empty() && self.app.reads.fence().await.is_ok() {
            self.catch_up().await?;
        }
        match outcome {
            Ok(()) => self.acknowledge(number).await,
            Err(problem) => self.refuse(number, &problem).await,
        }
    }

    async fn commit(&self, writes: PathWrites, hash: Option<String>) -> Result<(), GatewayProblem> {
        let write = TreeWrite::prepare(&self.app, &self.caller.claims, writes, hash).await?;
        for _ in 1..LIMITED_ATTEMPTS {
            match write.commit(&self.app, &self.caller.claims).await {
                Err(problem) if problem.code == ProblemCode::Limited => sleep(LIMITED_PAUSE).await,
                outcome => return outcome,
            }
        }
        write.commit(&self.app, &self.caller.claims).await
    }

    /// Brings all listeners to the reader's position. The caller flushes the last frames.
    async fn catch_up(&mut self) -> Result<(), Disconnect> {
        loop {
            let news = self.listeners.step().await;
            if has_expired(self.caller.expires) {
                return self.revoke().await;
            }
            self.deliver(news).await?;
            if !self.listeners.has_due() {
                return Ok(());
            }
            self.writer.flush().await?;
        }
    }

    async fn deliver(&mut self, all: Vec<ListenerNews>) -> Result<(), Disconnect> {
        for (number, news) in all {
            if let (Some(ListenerPurpose::Listen { name, request, .. }), Ok(update)) =
                (self.purposes.get_mut(&number), &news)
            {
                self.writer.push(message::data_push(name, update)).await?;
                if let Some(request) = request.take() {
                    self.acknowledge(request).await?;
                }
                continue;
            }
            self.listeners.remove(number);
            match (self.purposes.remove(&number), news) {
                (
                    Some(ListenerPurpose::Get { request }),
                    Ok(ViewUpdate::Replace(json) | ViewUpdate::Merge(json)),
                ) => {
                    self.writer.push(message::success(request, &json)).await?;
                }
                (Some(ListenerPurpose::Get { request }), Err(problem)) => {
                    self.refuse(request, &problem).await?
                }
                (Some(ListenerPurpose::Listen { name, query_json, request }), Err(problem)) => {
                    self.numbers.remove(&name);
                    match request {
                        Some(request) => self.refuse(request, &problem).await?,
                        None => {
                            self.writer.push(message::cancel_push(&name.path, query_json.as_deref())).await?
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The SDK reports only the status of a listener or a transaction, so one that it does not know includes the cause.
fn status_of(problem: &GatewayProblem) -> String {
    match problem.code {
        ProblemCode::Unauthorized | ProblemCode::Expired | ProblemCode::Forbidden | ProblemCode::NotFound => {
            "permission_denied".to_owned()
        }
        ProblemCode::Stale => "datastale".to_owned(),
        ProblemCode::TooLarge => "too_big".to_owned(),
        ProblemCode::Limited => format!("limited ({})", problem.detail),
        ProblemCode::Constraint => format!("constraint ({})", problem.detail),
        ProblemCode::Invalid
        | ProblemCode::Superseded
        | ProblemCode::WrongInstance
        | ProblemCode::Unavailable => {
            format!("invalid ({})", problem.detail)
        }
    }
}

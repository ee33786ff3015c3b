//! Starts and stops the HTTP server at the node's gateway address, and serves the routes that need no application.

use std::any::Any;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use actix_web::dev::ServerHandle;
use actix_web::http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use actix_web::middleware::from_fn;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use tokio::task::JoinHandle;
use weft_actors::task;
use xxhash_rust::xxh3::xxh3_64;

use super::access::{self, OpenConnection};
use super::problem::{GatewayProblem, ProblemCode};
use super::state::GatewayState;
use super::{shape, tree, write};
use crate::admin::{AdminError, AdminTls};
use crate::config::GatewayListener;

const LIBRARY: &str = include_str!("../../clients/js/weft.js");
static LIBRARY_TAG: LazyLock<String> = LazyLock::new(|| format!("\"{:016x}\"", xxh3_64(LIBRARY.as_bytes())));

const THREADS_MAX: usize = 8;
const BACKLOG: u32 = 4096;
/// Connections above the configured limit are accepted up to this number, to tell their clients to try again.
const REFUSED_CONNECTIONS_MAX: usize = 1000;
/// The time for the TLS handshake, and again for the headers of the first request.
const HEAD_WITHIN: Duration = Duration::from_secs(10);
/// This is longer than the minute for which load balancers usually keep an idle connection.
const IDLE_MAX: Duration = Duration::from_secs(75);
const SHUTDOWN_TIMEOUT_S: u64 = 1;

/// A running server. Stop it with [`GatewayServer::stop`].
pub struct GatewayServer {
    pub listener: GatewayListener,
    handle: ServerHandle,
    serving: JoinHandle<io::Result<()>>,
}

impl GatewayServer {
    /// Binds the address and serves it. With `tls`, clients may use HTTP/2.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub fn start(
        listener: GatewayListener,
        tls: Option<&AdminTls>,
        state: Arc<GatewayState>,
    ) -> Result<GatewayServer, AdminError> {
        let (state, open, limit) =
            (web::Data::from(state), Arc::new(AtomicUsize::new(0)), listener.connections);
        let server = HttpServer::new(move || {
            App::new()
                .app_data(state.clone())
                .wrap(from_fn(access::guard))
                .route("/readyz", web::get().to(readiness))
                .route("/weft.js", web::get().to(library))
                .configure(write::configure)
                .configure(shape::configure)
                .configure(tree::configure)
                .default_service(web::to(no_route))
        })
        .workers(std::thread::available_parallelism().map_or(1, |count| count.get().min(THREADS_MAX)))
        .backlog(BACKLOG)
        .max_connections(limit + REFUSED_CONNECTIONS_MAX)
        .keep_alive(IDLE_MAX)
        .client_request_timeout(HEAD_WITHIN)
        .tls_handshake_timeout(HEAD_WITHIN)
        // The poll of a client that has gone must not count against the limits until it times out.
        .h1_allow_half_closed(false)
        .tcp_nodelay(true)
        .disable_signals()
        .shutdown_timeout(SHUTDOWN_TIMEOUT_S)
        .on_connect(move |connection, data| {
            limit_stalls(connection);
            data.insert(OpenConnection::count(&open, limit));
        });
        let address = (listener.address.host.as_str(), listener.address.port);
        let bound = match tls {
            Some(tls) => server.bind_rustls_0_23(address, tls.server()),
            None => server.bind(address),
        };
        let server =
            bound.map_err(|cause| AdminError::of_bind(&listener.key, &listener.address, cause))?.run();
        Ok(GatewayServer { listener, handle: server.handle(), serving: task::spawn(server) })
    }

    /// Stops accepting connections, lets running requests finish, and returns when the port is free.
    pub async fn stop(self) {
        self.handle.stop(true).await;
        if let Ok(Err(error)) = self.serving.await {
            tracing::warn!(%error, "the gateway's HTTP server stopped with an error");
        }
    }
}

/// Makes the kernel drop a connection whose client accepts no data for two minutes. The HTTP server has no such timeout.
#[cfg(target_os = "linux")]
fn limit_stalls(connection: &dyn Any) {
    use actix_tls::accept::rustls_0_23::TlsStream;
    use tokio::net::TcpStream;

    let secured = || connection.downcast_ref::<TlsStream<TcpStream>>().map(|stream| stream.get_ref().0);
    if let Some(stream) = connection.downcast_ref::<TcpStream>().or_else(secured) {
        // This fails only if the connection has ended already.
        let _ = socket2::SockRef::from(stream).set_tcp_user_timeout(Some(Duration::from_secs(120)));
    }
}

#[cfg(not(target_os = "linux"))]
fn limit_stalls(_: &dyn Any) {}

/// The response names no application, because anybody may ask. `weft status` has the details.
async fn readiness(state: web::Data<GatewayState>) -> Result<&'static str, GatewayProblem> {
    if state.running().is_some_and(|apps| apps.iter().all(|app| app.is_ready())) {
        return Ok("ready\n");
    }
    Err(GatewayProblem::new(ProblemCode::Unavailable, "this node cannot serve all its applications now"))
}

/// Any web page may import the library.
async fn library(request: HttpRequest) -> HttpResponse {
    let tag = LIBRARY_TAG.as_str();
    let is_cached = request.headers().get(IF_NONE_MATCH).is_some_and(|known| known == tag);
    let mut response = if is_cached { HttpResponse::NotModified() } else { HttpResponse::Ok() };
    response.insert_header((ETAG, tag)).insert_header((ACCESS_CONTROL_ALLOW_ORIGIN, "*"));
    response.insert_header((CACHE_CONTROL, "public, max-age=300, stale-while-revalidate=604800"));
    if is_cached {
        response.finish()
    } else {
        response.content_type("text/javascript; charset=utf-8").body(LIBRARY)
    }
}

async fn no_route() -> Result<HttpResponse, GatewayProblem> {
    Err(GatewayProblem::new(ProblemCode::NotFound, "the gateway has no such route"))
}

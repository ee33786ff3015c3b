//! Starts and stops the HTTP server at the node's admin address.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::ServerHandle;
use actix_web::{App, HttpServer, web};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::task::JoinHandle;
use weft_actors::task;

use super::access::IsLocal;
use super::error::AdminError;
use super::tls::{AdminTls, note_certificate};
use super::{AdminState, denials, metrics, routes};
use crate::config::Address;

/// How many seconds a running request may take to finish when the server stops.
const SHUTDOWN_TIMEOUT_S: u64 = 2;
/// This is longer than clients keep an idle connection. If the node closed it first, a request that was just
/// being sent would be lost.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// The timeout for a request's headers. It is generous, because the machine itself may stall for a few
/// seconds.
const HEAD_WITHIN: Duration = Duration::from_secs(30);

/// A running server. Stop it with [`AdminServer::stop`]. If it is only dropped, it runs until the runtime
/// ends.
#[derive(Debug)]
pub struct AdminServer {
    handle: ServerHandle,
    serving: JoinHandle<io::Result<()>>,
    upkeep: JoinHandle<()>,
}

/// Binds `address`, the value of the config key `key`, and serves it, over TLS if there is `tls`.
///
/// # Errors
/// The address cannot be bound.
pub fn serve(
    key: &str,
    address: &Address,
    state: Arc<dyn AdminState>,
    prometheus: PrometheusHandle,
    tls: Option<&AdminTls>,
) -> Result<AdminServer, AdminError> {
    let listener = bind(key, address)?;
    let is_local = IsLocal(address.is_loopback());
    let app_state = web::Data::from(state);
    let app_metrics = web::Data::new(prometheus.clone());
    let recorded = web::Data::new(denials::RecentDenials::default());
    denials::begin_counting();
    let server = HttpServer::new(move || {
        let app = App::new().app_data(app_state.clone()).app_data(app_metrics.clone()).app_data(is_local);
        app.app_data(recorded.clone()).configure(routes::configure)
    })
    .workers(1)
    .keep_alive(IDLE_MAX)
    .client_request_timeout(HEAD_WITHIN)
    // A line of a feed must not wait until the previous one is acknowledged.
    .tcp_nodelay(true)
    .disable_signals()
    .shutdown_timeout(SHUTDOWN_TIMEOUT_S)
    .on_connect(note_certificate);
    let server = match tls {
        Some(tls) => server.listen_rustls_0_23(listener, tls.server()),
        None => server.listen(listener),
    }
    .map_err(|cause| AdminError::Bind { key: key.to_owned(), address: address.clone(), cause })?
    .run();
    Ok(AdminServer {
        handle: server.handle(),
        serving: task::spawn(server),
        upkeep: task::spawn(metrics::upkeep(prometheus)),
    })
}

impl AdminServer {
    /// Stops accepting connections, lets running requests finish, and returns when the port is free.
    pub async fn stop(self) {
        self.upkeep.abort();
        self.handle.stop(true).await;
        if let Ok(Err(error)) = self.serving.await {
            tracing::warn!(%error, "the admin HTTP server stopped with an error");
        }
    }
}

/// Binds the first of the host's addresses that works. The standard listener sets `SO_REUSEADDR`, so a
/// restart does not wait for old connections, and a port with another listener is still refused.
fn bind(key: &str, address: &Address) -> Result<TcpListener, AdminError> {
    TcpListener::bind((address.host.as_str(), address.port))
        .map_err(|cause| AdminError::of_bind(key, address, cause))
}

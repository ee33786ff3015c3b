//! The applications that the gateway's routes serve. The node replaces them whenever its configuration changes.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use actix_web::HttpRequest;
use actix_web::http::header::{HeaderValue, ORIGIN};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use weft_actors::gateway::reads::AppReads;
use weft_actors::gateway::writer::AppWriter;
use weft_core::outputs::gateway::app::AppSpec;

use super::problem::{GatewayProblem, ProblemCode};
use super::tokens::{AppCaller, TokenVerifier};
use super::tree_usage::TreeUsage;

/// One running application.
pub struct GatewayApp {
    pub spec: Arc<AppSpec>,
    /// The full name of its instance at this site.
    pub instance: String,
    pub reads: Arc<AppReads>,
    /// `None` if all tables are read-only.
    pub writer: Option<AppWriter>,
    /// `None` if the application accepts no tokens.
    pub tokens: Option<Arc<TokenVerifier>>,
    pub tree: TreeUsage,
    /// One permit for each byte of a request body that may be in memory.
    pub body_bytes: Semaphore,
    /// Cancelled when the configuration changes or the node exits. Polls and sockets must then end.
    pub closed: CancellationToken,
}

impl GatewayApp {
    /// The permits of [`GatewayApp::body_bytes`].
    pub const BODY_BYTES_MAX: usize = 64 << 20;

    /// Identifies the sender of a token. Without a token, the caller is anonymous.
    ///
    /// # Errors
    /// The token is not valid now, or cannot be verified yet.
    pub async fn caller(&self, token: Option<&str>) -> Result<AppCaller, GatewayProblem> {
        match (token, &self.tokens) {
            (None, _) => Ok(AppCaller::default()),
            (Some(token), Some(tokens)) => tokens.verify(token).await,
            (Some(_), None) => {
                Err(GatewayProblem::new(ProblemCode::Unauthorized, "the application accepts no tokens"))
            }
        }
    }

    pub fn is_ready(&self) -> bool {
        self.reads.is_ready() && self.tokens.as_ref().is_none_or(|tokens| tokens.has_keys())
    }
}

/// What is known about an application even while it restarts, so that web pages can read the error responses.
pub struct ConfiguredApp {
    pub name: String,
    pub origins: Vec<String>,
}

impl ConfiguredApp {
    pub(super) fn allows(&self, origin: &HeaderValue) -> bool {
        self.origins.iter().any(|own| own == "*" || own.as_bytes() == origin.as_bytes())
    }
}

/// The applications of this node, shared by all routes.
#[derive(Default)]
pub struct GatewayState(RwLock<AppsByName>);

#[derive(Default)]
struct AppsByName {
    configured: HashMap<String, Arc<ConfiguredApp>>,
    /// `None` while no configuration is in use.
    running: Option<HashMap<String, Arc<GatewayApp>>>,
}

impl GatewayState {
    fn read(&self) -> RwLockReadGuard<'_, AppsByName> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts serving these applications.
    pub fn open(&self, apps: Vec<(ConfiguredApp, Arc<GatewayApp>)>) {
        let running = apps.iter().map(|(configured, app)| (configured.name.clone(), app.clone())).collect();
        let configured = apps.into_iter().map(|(app, _)| (app.name.clone(), Arc::new(app))).collect();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) =
            AppsByName { configured, running: Some(running) };
    }

    /// Ends all polls and sockets. Requests get status 503 until [`GatewayState::open`] is called.
    pub fn close(&self) {
        let running = self.0.write().unwrap_or_else(PoisonError::into_inner).running.take();
        running.iter().flat_map(HashMap::values).for_each(|app| app.closed.cancel());
    }

    /// The running applications, sorted by name, or `None` while no configuration is in use.
    pub fn running(&self) -> Option<Vec<Arc<GatewayApp>>> {
        let mut apps: Vec<Arc<GatewayApp>> = self.read().running.as_ref()?.values().cloned().collect();
        apps.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
        Some(apps)
    }

    pub(super) fn configured(&self, name: &str) -> Option<Arc<ConfiguredApp>> {
        self.read().configured.get(name).cloned()
    }

    /// Returns the application that a request names.
    ///
    /// # Errors
    /// There is no such application at this site, it is restarting, or the request comes from a web page that it does
    /// not allow.
    pub fn app(&self, request: &HttpRequest, name: &str) -> Result<Arc<GatewayApp>, GatewayProblem> {
        let apps = self.read();
        let Some(running) = &apps.running else {
            return Err(GatewayProblem::new(
                ProblemCode::Unavailable,
                "this node is loading its configuration",
            ));
        };
        let Some((configured, app)) = apps.configured.get(name).zip(running.get(name)) else {
            return Err(GatewayProblem::new(ProblemCode::NotFound, "this site has no such application"));
        };
        // The middleware has checked this too, but a route may read the name differently.
        if request.headers().get(ORIGIN).is_some_and(|origin| !configured.allows(origin)) {
            return Err(foreign_origin());
        }
        Ok(app.clone())
    }
}

pub(super) fn foreign_origin() -> GatewayProblem {
    GatewayProblem::new(
        ProblemCode::Forbidden,
        "the origin of this web page is not among the application's origins",
    )
}

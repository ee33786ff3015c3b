//! Runs the sync gateway of a node: its listener, and the reader and writer of each application of its site.
//!
//! The listener outlives a change of the configuration unless its own settings change, so clients keep their connections.

mod reads;
mod status;

use std::collections::HashMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{Mutex, Semaphore};
use weft_actors::gateway::writer::{AppWriter, WriteWorkers};
use weft_mysql::app_writes::AppDatabase;

use crate::admin::{AdminError, AdminTls};
use crate::config::{App, ConfigError, ConfigProblem, Deployment, GatewayListener, Node};
use crate::gateway::access::export_refusals;
use crate::gateway::server::GatewayServer;
use crate::gateway::state::{ConfiguredApp, GatewayApp, GatewayState};
use crate::gateway::tokens::TokenVerifier;
use crate::gateway::tree_usage::TreeUsage;
use crate::node::error::NodeError;
use crate::node::rpc::Rpc;
use crate::node::runtime::Runtime;

const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// The gateway of this node. It does nothing unless the node has a `gateway` address.
pub struct NodeGateway {
    pub state: Arc<GatewayState>,
    node: Node,
    rpc: Rpc,
    server: Mutex<Option<GatewayServer>>,
    /// By application. They are kept across configurations, so that downloaded keys survive an outage of their provider.
    verifiers: std::sync::Mutex<HashMap<String, Arc<TokenVerifier>>>,
}

/// Stops serving the applications when their configuration is no longer in use.
struct ServedApps<'a> {
    state: &'a GatewayState,
    _workers: Vec<WriteWorkers>,
}

impl Drop for ServedApps<'_> {
    fn drop(&mut self) {
        self.state.close();
    }
}

impl NodeGateway {
    pub fn new(node: Node, rpc: Rpc) -> NodeGateway {
        NodeGateway {
            state: Arc::default(),
            node,
            rpc,
            server: Mutex::default(),
            verifiers: Default::default(),
        }
    }

    /// Starts, moves or stops the listener, as the configuration says. Returns whether the node has one.
    ///
    /// # Errors
    /// The address cannot be bound, or the certificate cannot be read.
    pub async fn listen(&self, deployment: &Deployment) -> Result<bool, NodeError> {
        let wanted = deployment.gateway_listener(&self.node)?;
        let mut server = self.server.lock().await;
        if server.as_ref().map(|running| &running.listener) != wanted.as_ref() {
            let tls = wanted.as_ref().map_or(Ok(None), |listener| open_tls(deployment, listener))?;
            if let Some(running) = server.take() {
                running.stop().await;
            }
            *server = wanted
                .map(|listener| GatewayServer::start(listener, tls.as_ref(), self.state.clone()))
                .transpose()?;
        }
        Ok(server.is_some())
    }

    pub async fn stop(&self) {
        if let Some(running) = self.server.lock().await.take() {
            running.stop().await;
        }
    }

    /// Serves the applications of one configuration until the future is dropped.
    pub async fn attend(&self, runtime: &Arc<Runtime>) {
        let mut reported = String::new();
        let _served = loop {
            match self.open(runtime).await {
                Ok(Some(served)) => break served,
                Ok(None) => return,
                Err(error) if error.to_string() == reported => {}
                Err(error) => {
                    tracing::error!(
                        "the sync gateway cannot start: {error}; the node tries again automatically"
                    );
                    reported = error.to_string();
                }
            }
            tokio::time::sleep(OPEN_AGAIN_AFTER).await;
        };
        let verifiers =
            Vec::from_iter(self.state.running().into_iter().flatten().filter_map(|app| app.tokens.clone()));
        join_all(verifiers.iter().map(|tokens| tokens.keep_current())).await;
        std::future::pending::<()>().await;
    }

    async fn open(&self, runtime: &Arc<Runtime>) -> Result<Option<ServedApps<'_>>, NodeError> {
        let deployment = &runtime.neighbours.deployment;
        if !self.listen(deployment).await? {
            return Ok(None);
        }
        // Everything that can fail comes first, because a reader runs until the configuration changes.
        let mut prepared = Vec::new();
        for (app, instance) in deployment.apps_at(&self.node.site) {
            let failed = |problem| in_file(deployment, problem);
            prepared.push((
                app,
                instance,
                self.verifier(deployment, app).map_err(failed)?,
                app.account(&deployment.file).map_err(failed)?,
            ));
        }
        let (mut apps, mut workers, mut verifiers) = (Vec::new(), Vec::new(), HashMap::new());
        for (app, instance, tokens, account) in prepared {
            let (spec, name) = (app.spec.clone(), &app.spec.name);
            let Some(reads) = reads::start(runtime, &self.rpc, spec.clone(), instance) else { continue };
            let writer = account.zip(runtime.servers.get(instance)).map(|(account, servers)| {
                let database = AppDatabase::new(name, servers.clone(), account);
                let (writer, own) = AppWriter::start(spec.clone(), instance, database, reads.clone());
                workers.push(own);
                writer
            });
            verifiers.extend(tokens.clone().map(|tokens| (name.clone(), tokens)));
            export_refusals(name);
            let running = GatewayApp {
                tree: TreeUsage::new(name),
                spec,
                instance: instance.to_owned(),
                reads,
                writer,
                tokens,
                body_bytes: Semaphore::new(GatewayApp::BODY_BYTES_MAX),
                closed: runtime.closed.child_token(),
            };
            apps.push((
                ConfiguredApp { name: name.clone(), origins: app.origins.clone() },
                Arc::new(running),
            ));
        }
        *self.verifiers.lock().unwrap_or_else(PoisonError::into_inner) = verifiers;
        self.state.open(apps);
        Ok(Some(ServedApps { state: &self.state, _workers: workers }))
    }

    fn verifier(
        &self,
        deployment: &Deployment,
        app: &App,
    ) -> Result<Option<Arc<TokenVerifier>>, ConfigProblem> {
        let Some(settings) = app.tokens(&deployment.file)? else { return Ok(None) };
        let known =
            self.verifiers.lock().unwrap_or_else(PoisonError::into_inner).get(&app.spec.name).cloned();
        match known.filter(|known| *known.settings() == settings) {
            Some(known) => Ok(Some(known)),
            None => Ok(Some(Arc::new(TokenVerifier::open(&app.spec.name, settings)?))),
        }
    }
}

/// Fails if the node could not run its gateway with a `new` configuration. `present` is the one that it runs with, whose port
/// it may hold itself.
///
/// # Errors
/// A certificate, key set or password cannot be read, or the new port cannot be bound.
pub fn try_configuration(present: &Deployment, new: &Deployment, node: &Node) -> Result<(), NodeError> {
    let Some(listener) = new.gateway_listener(node)? else { return Ok(()) };
    open_tls(new, &listener)?;
    for (app, _) in new.apps_at(&node.site) {
        let opened = app.account(&new.file).and_then(|_| app.tokens(&new.file));
        let opened = opened
            .and_then(|tokens| tokens.map(|tokens| TokenVerifier::open(&app.spec.name, tokens)).transpose());
        opened.map_err(|problem| in_file(new, problem))?;
    }
    let GatewayListener { key, address, .. } = &listener;
    if present.gateway_listener(node).ok().flatten().is_none_or(|held| held.address.port != address.port) {
        let bound = std::net::TcpListener::bind((address.host.as_str(), address.port));
        bound.map_err(|cause| AdminError::of_bind(key, address, cause))?;
    }
    Ok(())
}

fn open_tls(deployment: &Deployment, listener: &GatewayListener) -> Result<Option<AdminTls>, ConfigError> {
    listener.tls.clone().map(AdminTls::open).transpose().map_err(|problem| in_file(deployment, problem))
}

fn in_file(deployment: &Deployment, problem: ConfigProblem) -> ConfigError {
    ConfigError { file: deployment.file.clone(), problem }
}

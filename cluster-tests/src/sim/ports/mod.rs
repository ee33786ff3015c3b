//! Implements the actors' database ports on a simulated instance, as `weft-mysql` does for a real server.
//! Every request travels over the simulated network and can fail.

pub mod archive;
mod cascade;
pub mod conflict_log;
pub mod copy;
pub mod ddl;
mod dump;
mod events;
pub mod lossy;
pub mod repair;
mod session;
pub mod source;
mod statement;
pub mod target;

use std::sync::Arc;
use std::time::Duration;

use weft_actors::ports::TargetError;

use super::database::{Database, SessionId};
use super::instance::{Instance, ModelServer};
use super::net::Net;
use super::setup::Setup;

/// The network path from a node to a server.
#[derive(Clone)]
pub struct ServerRoute {
    pub net: Net,
    pub node: Arc<str>,
    pub instance: Instance,
    pub setup: Arc<Setup>,
}

impl ServerRoute {
    /// Sends a request to the server. Returns `None` if no reply arrived, in which case it may or may not
    /// have been carried out.
    async fn ask<T>(&self, what: impl FnOnce(&mut ModelServer) -> T) -> Option<T> {
        self.be_slow().await;
        if !self.net.travel(&self.node, &self.instance.name).await {
            return None;
        }
        let answer = {
            let mut server = self.instance.server();
            if server.is_down { None } else { Some(what(&mut server)) }
        };
        // A server that is down refuses at once.
        let answer = answer?;
        self.net.travel(&self.instance.name, &self.node).await.then_some(answer)
    }

    /// Like [`ServerRoute::ask`], with the error of a target.
    async fn ask_target<T>(&self, what: impl FnOnce(&mut ModelServer) -> T) -> Result<T, TargetError> {
        self.ask(what).await.ok_or_else(|| TargetError::Unreachable("the server does not answer".into()))
    }

    /// Asks in a session, which the server may have ended.
    async fn ask_in<T>(
        &self,
        session: SessionId,
        what: impl FnOnce(&mut Database) -> T,
    ) -> Result<T, TargetError> {
        let if_connected = move |server: &mut ModelServer| {
            server.database.is_connected(session).then(|| what(&mut server.database))
        };
        self.ask_target(if_connected)
            .await?
            .ok_or_else(|| TargetError::Unreachable("the session has ended".into()))
    }

    async fn be_slow(&self) {
        let slow_ms = self.instance.server().slow_ms;
        if slow_ms > 0 {
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..=slow_ms))).await;
        }
    }

    async fn pause(&self, ticks_max: u64) {
        let ticks = rand::random_range(1..=ticks_max);
        tokio::time::sleep(Duration::from_millis(ticks * self.setup.tick_ms)).await;
    }

    /// Ends a session, if the server can be told.
    fn hang_up(&self, session: SessionId) {
        let mut server = self.instance.server();
        if self.net.is_cut(&self.node, &self.instance.name) {
            server.abandon(session);
        } else {
            server.database.disconnect(session);
        }
    }
}

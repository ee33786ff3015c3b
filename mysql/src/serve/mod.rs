//! The binlog server: the server's side of the protocol, over an archive.
//!
//! | file | what |
//! |---|---|
//! | `replies` | what a client is answered, as packets |
//! | `greeting` | TLS, and who the client is |
//! | `upstream` | its own session at the database |
//! | `rights` | what the database lets its account do |
//! | `clients` | all sessions |
//! | `context` | what they share |
//! | `answers` | statements about the binlog |
//! | `dump` | sends events |
//! | `session` | one command after the other |

mod answers;
mod clients;
mod context;
mod dump;
mod greeting;
mod promotion;
mod replies;
mod rights;
mod session;
mod upstream;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;
use weft_actors::status::archive::ReplicaStatus;
use weft_actors::task;

use context::ServerContext;
pub use context::ServerOptions;
pub use greeting::is_binlog_server;
pub use rights::{BinlogRight, GrantedRights, rights_at};

/// An account that has lost a right does not have it here for longer, should the database go down then.
const RIGHTS_FOR: Duration = Duration::from_secs(60);
const AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Of one instance at one node.
pub struct BinlogServer(Arc<ServerContext>);

impl BinlogServer {
    pub fn new(options: ServerOptions) -> BinlogServer {
        BinlogServer(Arc::new(ServerContext::new(options)))
    }

    /// Serves whoever connects. Dropping it ends all sessions.
    pub async fn serve(&self, listener: TcpListener) {
        let mut sessions = JoinSet::new();
        let context = self.0.clone();
        task::spawn_in(&mut sessions, async move {
            loop {
                sleep(if context.ask_for_rights().await { RIGHTS_FOR } else { AGAIN_AFTER }).await;
            }
        });
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((tcp, from)) => drop(task::spawn_in(&mut sessions, session::serve(self.0.clone(), tcp, from))),
                    Err(error) => {
                        tracing::warn!(instance = self.0.options.instance, %error,
                            "cannot accept a connection to the binlog server");
                        sleep(AGAIN_AFTER).await;
                    }
                },
                _ = sessions.join_next() => {}
            }
        }
    }

    /// Why some account cannot attach here, as of a minute ago.
    pub fn refusal(&self) -> Option<String> {
        self.0.refusal.get()
    }

    /// Those with a dump, the furthest behind first. What they lack is counted up to the end of the archive only.
    pub fn replicas(&self) -> Vec<ReplicaStatus> {
        self.0.clients.replicas(&self.0.options.archive.listing())
    }
}

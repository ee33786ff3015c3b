//! The binlog server, which speaks the server side of the MySQL protocol and serves the binlog archive to
//! replicas and other clients. Statements that do not concern the binlog are forwarded to the database.
//!
//! | Module | Purpose |
//! |---|---|
//! | `session` | Runs one client's commands. |
//! | `greeting` | Negotiates TLS and authenticates the client. |
//! | `upstream` | Forwards commands over the client's own database session. |
//! | `privileges` | Checks the account's privileges at the database. |
//! | `local_queries` | Replies to statements about the binlog. |
//! | `merged` | Runs statements about the tables of a global instance. |
//! | `dump` | Sends binlog events. |
//! | `promotion` | Withholds events that a promoted replica lacks. |
//! | `replies` | Encodes reply packets. |
//! | `clients` | Lists all sessions. |
//! | `context` | Holds the state that sessions share. |

mod clients;
mod context;
mod dump;
mod greeting;
mod local_queries;
mod merged;
mod privileges;
mod promotion;
mod replies;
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
pub use privileges::{BinlogPrivilege, PrivilegeCache, privileges_at};

/// How often cached privileges are refreshed. A privilege that was revoked longer ago than this is not
/// honoured if the database then goes down.
const RIGHTS_FOR: Duration = Duration::from_secs(60);
const AGAIN_AFTER: Duration = Duration::from_millis(500);

/// The binlog server of one instance on one node.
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
                sleep(if context.refresh_privileges().await { RIGHTS_FOR } else { AGAIN_AFTER }).await;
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

    /// Why the database rejected an account at the last check, which runs once a minute.
    pub fn refusal(&self) -> Option<String> {
        self.0.refusal.get()
    }

    /// The clients that have a dump, the furthest behind first. Their lag is measured against the end of the
    /// archive.
    pub fn replicas(&self) -> Vec<ReplicaStatus> {
        self.0.clients.replicas(&self.0.options.archive.listing())
    }
}

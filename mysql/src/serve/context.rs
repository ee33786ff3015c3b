//! What all sessions of one binlog server share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mysql_async::Error;
use rustls::ServerConfig;
use tokio::time::timeout;
use weft_actors::board::Board;
use weft_actors::ports::archive::Archive;
use weft_core::archive::file::ArchiveFile;

use super::clients::Clients;
use super::replies::Refused;
use super::rights::{BinlogRight, GrantedRights};
use super::upstream::Upstream;
use crate::connect::{Endpoint, cause, is_connection_lost};
use crate::servers::Servers;
use crate::wire::SessionTraits;

/// A database that takes longer is down: replicas are served without it.
const LOGIN_MAX: Duration = Duration::from_secs(4);

pub struct ServerOptions {
    /// Full name.
    pub instance: String,
    pub archive: Arc<dyn Archive>,
    pub servers: Arc<Servers>,
    /// Passwords by user.
    pub accounts: BTreeMap<String, String>,
    /// With it, clients of other machines must use it.
    pub tls: Option<Arc<ServerConfig>>,
    pub rights: GrantedRights,
}

pub(super) struct ServerContext {
    pub options: ServerOptions,
    pub clients: Clients,
    /// Why the database refused an account when it was asked last.
    pub refusal: Board<Option<String>>,
}

impl ServerContext {
    pub fn new(options: ServerOptions) -> ServerContext {
        ServerContext { options, clients: Clients::default(), refusal: Board::default() }
    }

    pub fn newest(&self) -> Option<ArchiveFile> {
        self.options.archive.listing().newest().cloned()
    }

    /// A session of one of the accounts at the server with this id; None: that is down, or has none to give.
    ///
    /// # Errors
    /// It refuses the account.
    pub async fn log_in(
        &self,
        user: &str,
        server_id: u32,
        traits: &SessionTraits,
    ) -> Result<Option<Upstream>, Refused> {
        let ServerOptions { servers, accounts, rights, .. } = &self.options;
        let opening = async {
            let Ok(endpoint) = servers.with_id(server_id).await else { return Ok(None) };
            let endpoint = Endpoint { user: user.to_owned(), password: accounts[user].clone(), ..endpoint };
            Upstream::open(&endpoint, traits, Some(server_id)).await
        };
        match timeout(LOGIN_MAX, opening).await {
            Ok(Ok(Some(upstream))) => Ok(Some(upstream)),
            Ok(Err(error)) if !is_connection_lost(&error) => {
                // MySQL asks for any plugin where it knows no such account.
                let refused = match error {
                    Error::Server(_) => Refused::from(error),
                    other => Refused::new(
                        1045,
                        "28000",
                        format!("Access denied for user '{user}': {}", cause(&other)),
                    ),
                };
                if !refused.is_of_the_schema() {
                    BinlogRight::ALL.into_iter().for_each(|right| rights.note(user, right, false));
                }
                Err(refused)
            }
            Ok(Ok(None) | Err(_)) | Err(_) => {
                servers.forget();
                Ok(None)
            }
        }
    }

    /// Of all accounts, for when the database is down; false: it is now.
    pub async fn ask_for_rights(&self) -> bool {
        let Some(newest) = self.newest() else { return false };
        let mut refusal = None;
        for user in self.options.accounts.keys() {
            match self.log_in(user, newest.server.server_id, &SessionTraits::default()).await {
                Ok(None) => return false,
                Ok(Some(mut upstream)) => {
                    for right in BinlogRight::ALL {
                        let _ = self.options.rights.require(user, right, Some(&mut upstream)).await;
                    }
                    upstream.quit().await;
                }
                Err(Refused { message, .. }) => {
                    refusal = Some(format!(
                        "the database rejects logins of {user} from this node: {message}; run `weft check` \
                         on this node"
                    ));
                }
            }
        }
        self.refusal.set(refusal);
        true
    }
}

//! The options and state that all sessions of one binlog server share, and logging in to the database on
//! behalf of a client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use mysql_async::Error;
use rustls::ServerConfig;
use tokio::time::timeout;
use weft_actors::ports::SourceError;
use weft_actors::ports::archive::Archive;
use weft_actors::shared_cell::SharedCell;
use weft_core::outputs::archive::file::ArchiveFile;

use super::clients::Clients;
use super::privileges::{BinlogPrivilege, PrivilegeCache};
use super::replies::ErrorReply;
use super::upstream::Upstream;
use crate::connect::{Endpoint, cause, is_connection_lost};
use crate::global::GlobalMembers;
use crate::servers::Servers;
use crate::wire::SessionTraits;

/// If a login takes longer, the database is considered down, and replicas are served without it.
const LOGIN_MAX: Duration = Duration::from_secs(4);

pub struct ServerOptions {
    /// The instance's full name.
    pub instance: String,
    pub archive: Arc<dyn Archive>,
    pub servers: Arc<Servers>,
    /// The members, if the instance is a global one. Sessions then use those instead of `servers`.
    pub members: Option<Arc<GlobalMembers>>,
    /// Passwords by user.
    pub accounts: BTreeMap<String, String>,
    pub tls: Option<Arc<ServerConfig>>,
    /// Clients on other machines need not use TLS.
    pub allow_plaintext: bool,
    pub rights: PrivilegeCache,
}

pub(super) struct ServerContext {
    pub options: ServerOptions,
    pub clients: Clients,
    /// Why the database rejected an account at the last check.
    pub refusal: SharedCell<Option<String>>,
}

impl ServerContext {
    pub fn new(options: ServerOptions) -> ServerContext {
        ServerContext { options, clients: Clients::default(), refusal: SharedCell::default() }
    }

    pub fn newest(&self) -> Option<ArchiveFile> {
        self.options.archive.listing().newest().cloned()
    }

    /// Logs in as `user` at the server with this id, or at the first member of a global instance that responds. Returns
    /// `None` if no such server accepts a session.
    ///
    /// # Errors
    /// The server rejects the account.
    pub async fn log_in(
        &self,
        user: &str,
        server_id: u32,
        traits: &SessionTraits,
    ) -> Result<Option<Upstream>, ErrorReply> {
        let Some(members) = &self.options.members else {
            let servers = &self.options.servers;
            let upstream =
                self.log_in_at(servers.with_id(server_id).boxed(), Some(server_id), user, traits).await?;
            if upstream.is_none() {
                servers.forget();
            }
            return Ok(upstream);
        };
        // A merged schema need not exist at any member.
        let traits = SessionTraits { schema: Vec::new(), ..traits.clone() };
        for member in &members.all {
            if let Some(upstream) = self.log_in_at(member.primary().boxed(), None, user, &traits).await? {
                return Ok(Some(upstream));
            }
        }
        Ok(None)
    }

    async fn log_in_at(
        &self,
        endpoint: BoxFuture<'_, Result<Endpoint, SourceError>>,
        server_id: Option<u32>,
        user: &str,
        traits: &SessionTraits,
    ) -> Result<Option<Upstream>, ErrorReply> {
        let ServerOptions { accounts, rights, .. } = &self.options;
        let opening = async {
            let Ok(endpoint) = endpoint.await else { return Ok(None) };
            let endpoint = Endpoint { user: user.to_owned(), password: accounts[user].clone(), ..endpoint };
            Upstream::open(&endpoint, traits, server_id).await
        };
        match timeout(LOGIN_MAX, opening).await {
            Ok(Ok(Some(upstream))) => Ok(Some(upstream)),
            Ok(Err(error)) if !is_connection_lost(&error) => {
                // For an unknown account, MySQL may request any authentication plugin, which causes a driver
                // error.
                let refused = match error {
                    Error::Server(_) => ErrorReply::from(error),
                    other => ErrorReply::new(
                        1045,
                        "28000",
                        format!("Access denied for user '{user}': {}", cause(&other)),
                    ),
                };
                if !refused.is_of_the_schema() {
                    BinlogPrivilege::ALL.into_iter().for_each(|right| rights.note(user, right, false));
                }
                Err(refused)
            }
            Ok(Ok(None) | Err(_)) | Err(_) => Ok(None),
        }
    }

    /// Refreshes the cached privileges of all accounts, which apply while the database is down. Returns false
    /// if it is down now.
    pub async fn refresh_privileges(&self) -> bool {
        let Some(newest) = self.newest() else { return false };
        let mut refusal = None;
        for user in self.options.accounts.keys() {
            match self.log_in(user, newest.server.server_id, &SessionTraits::default()).await {
                Ok(None) => return false,
                Ok(Some(mut upstream)) => {
                    for right in BinlogPrivilege::ALL {
                        let _ = self.options.rights.require(user, right, Some(&mut upstream)).await;
                    }
                    upstream.quit().await;
                }
                Err(ErrorReply { message, .. }) => {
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

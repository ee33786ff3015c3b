//! Carries out the [orders of a switchover](weft_core::cluster::switchover::order) at an instance's primary.
//!
//! Two user-level locks are involved. [`ORDER_LOCK`] keeps orders apart, also those of a node that was replaced.
//! `weft.fence` is held for as long as the server is read-only because of its fence and for no other reason. It is what
//! [`TAKES_WRITES`](crate::dialect::TAKES_WRITES) tests, so Weft's other sessions stop writing when it is released. It
//! ends with the server and with the session, and it is not replicated.

mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_async::{Error, ServerError};
use tokio::time::{Instant, sleep_until};
use weft_actors::ports::SourceError;
use weft_actors::shared_cell::SharedCell;
use weft_core::cluster::switchover::order::{ServerAction, SwitchoverOrder, SwitchoverRefusal, decide};
use weft_core::cluster::switchover::record::{InstanceWrites, WriteAccess};
use weft_core::common::tables::{NameCase, TableName};

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::{SessionRole, connect};
use super::fence;
use super::grants::Grants;
use super::install::create_if_missing;
use super::reusable_session::ReusableSession;
use super::schema::SWITCHOVER;
use super::servers::Servers;
use super::source_error::failed;
use super::table_name_case::name_case;
pub use survey::missing_grants;

/// Shorter than the timeout of the requesting node.
const TIMEOUT: Duration = Duration::from_secs(4);
/// InnoDB refreshes its list of transactions only if nobody has read it for 100 ms.
const TRANSACTIONS_EVERY: Duration = Duration::from_millis(110);
/// No order takes so many actions, unless somebody keeps undoing them.
const ACTIONS_MAX: usize = 8;
const ER_LOCK_WAIT_TIMEOUT: u16 = 1205;

const ORDER_LOCK: &str = "weft.switchover";
/// `SET GLOBAL read_only` blocks all writers while it waits for a running statement, so it must not wait long. The
/// locks of a node whose machine has died end with its session.
const SETTINGS: &str = "SET SESSION lock_wait_timeout = 1, wait_timeout = 10";
const TAKE_FENCE_LOCK: &str = "DO IF(IS_FREE_LOCK('weft.fence'), GET_LOCK('weft.fence', 0), 0)";
const RELEASE_FENCE_LOCK: &str = "DO RELEASE_LOCK('weft.fence')";

/// The state after an order, or why it was refused.
pub type OrderResult = Result<InstanceWrites, SwitchoverRefusal>;

/// What decides whether a server can take part in a switchover.
#[derive(Debug)]
pub struct ServerSurvey {
    /// Statements for an administrator.
    pub missing_grants: Vec<String>,
    pub tables: Vec<TableName>,
    pub name_case: NameCase,
    /// It is a node of a Galera cluster.
    pub is_clustered: bool,
}

/// The switchovers of one instance, on a session of their own.
#[derive(Debug)]
pub struct SwitchoverStore {
    instance: String,
    servers: Arc<Servers>,
    session: ReusableSession,
    /// When InnoDB's list of transactions was read last.
    listed_at: SharedCell<Option<Instant>>,
}

impl SwitchoverStore {
    /// Does not connect yet.
    pub fn new(instance: &str, servers: Arc<Servers>) -> SwitchoverStore {
        SwitchoverStore {
            instance: instance.to_owned(),
            session: ReusableSession::new(servers.clone(), TIMEOUT),
            listed_at: SharedCell::default(),
            servers,
        }
    }

    /// While the instance is fenced, this must be called every few seconds, or Weft stops writing to it.
    ///
    /// # Errors
    /// Here and below: the server does not answer, or a statement fails.
    pub async fn carry_out(&self, order: &SwitchoverOrder) -> Result<OrderResult, SourceError> {
        if !self.servers.is_known() {
            return Err(SourceError::Unreachable(format!(
                "the primary of {} is not known yet",
                self.instance
            )));
        }
        let carried_out = self.session.run("checking or changing the fence of a switchover", |conn| {
            carry_out(conn, self.instance.clone(), order.clone()).boxed()
        });
        carried_out.await
    }

    /// Ends the session, and with it Weft's permission to write to the fenced server.
    pub async fn disconnect(&self) {
        self.session.close().await;
    }

    /// Waits until the transactions have ended that have changed rows by now. Describes those that are left after
    /// `limit`.
    pub async fn drain(&self, limit: Duration) -> Result<Vec<String>, SourceError> {
        let (began, mut left) = (Instant::now(), self.unfinished().await?);
        while !left.is_empty() && began.elapsed() < limit {
            let now = self.unfinished().await?;
            left.retain(|id, _| now.contains_key(id));
        }
        Ok(left.into_values().collect())
    }

    async fn unfinished(&self) -> Result<BTreeMap<String, String>, SourceError> {
        if let Some(listed_at) = self.listed_at.get() {
            sleep_until(listed_at + TRANSACTIONS_EVERY).await;
        }
        let listed =
            self.session.run("listing the open transactions", |conn| survey::unfinished(conn).boxed()).await;
        self.listed_at.set(Some(Instant::now()));
        listed
    }

    /// Uses sessions of its own, because listing the tables may take long.
    pub async fn survey(&self) -> Result<ServerSurvey, SourceError> {
        let endpoint = self.servers.primary().endpoint;
        let mut conn = connect(&endpoint, SessionRole::Control).await?;
        let mut writer = connect(&self.servers.for_writing(endpoint.clone()), SessionRole::Control).await?;
        let dialect = conn.dialect();
        let asking = async {
            let (main, apply) = (Grants::read(&mut conn).await?, Grants::read(&mut writer).await?);
            Ok::<_, Error>(ServerSurvey {
                missing_grants: missing_grants(dialect.flavour(), &main, Some(&apply)),
                tables: survey::tables(&mut conn).await?,
                name_case: name_case(&mut conn).await?,
                is_clustered: conn.is_galera(),
            })
        };
        asking.await.map_err(|error| failed(&endpoint, dialect, "preparing a switchover", &error))
    }
}

/// After an error the session is dropped, which releases both locks.
async fn carry_out(conn: &mut Conn, instance: String, order: SwitchoverOrder) -> Result<OrderResult, Error> {
    conn.query_drop(SETTINGS).await?;
    if order == SwitchoverOrder::Maintain && fence::record(conn, &instance).await?.is_none() {
        conn.query_drop(RELEASE_FENCE_LOCK).await.or_else(ignore_refusal)?;
        return Ok(Ok(fence::writes(conn, &instance).await?));
    }
    let locked: Option<Option<u8>> = conn.query_first(format!("SELECT GET_LOCK('{ORDER_LOCK}', 1)")).await?;
    if locked != Some(Some(1)) {
        return Err(try_again("another session is changing the fence"));
    }
    let done = act(conn, &instance, &order).await;
    if done.is_err() && fence::writes(conn, &instance).await?.access() == WriteAccess::Open {
        // A fence that could not be set must not explain a read_only that somebody else sets later.
        let _ = act(conn, &instance, &SwitchoverOrder::Release).await?;
    }
    let done = done?;
    conn.query_drop(format!("DO RELEASE_LOCK('{ORDER_LOCK}')")).await?;
    Ok(done)
}

async fn act(conn: &mut Conn, instance: &str, order: &SwitchoverOrder) -> Result<OrderResult, Error> {
    for _ in 0..ACTIONS_MAX {
        let now = fence::writes(conn, instance).await?;
        match decide(&now, order) {
            Ok(Some(ServerAction::Store(record))) => {
                create_if_missing(conn, SWITCHOVER).await?;
                let store = "INSERT INTO `weft`.`switchover` (`instance`, `body`) VALUES (?, ?) ON DUPLICATE KEY \
                             UPDATE `body` = VALUES(`body`)";
                conn.exec_drop(store, (instance.to_owned(), record.encode())).await?;
            }
            // The lock comes first, so that the directions into the instance never notice.
            Ok(Some(ServerAction::SetReadOnly(true))) => {
                conn.query_drop(TAKE_FENCE_LOCK).await?;
                conn.query_drop("SET GLOBAL read_only = ON").await?;
            }
            Ok(Some(ServerAction::SetReadOnly(false))) => {
                conn.query_drop("SET GLOBAL read_only = OFF").await?
            }
            ended => {
                let is_fenced = now.access() == WriteAccess::Fenced;
                conn.query_drop(if is_fenced { TAKE_FENCE_LOCK } else { RELEASE_FENCE_LOCK }).await?;
                return Ok(ended.map(|_| now));
            }
        }
    }
    Err(try_again("somebody keeps changing read_only"))
}

/// Some Galera versions have no user-level locks, and so have none to release.
fn ignore_refusal(error: Error) -> Result<(), Error> {
    if matches!(error, Error::Server(_)) { Ok(()) } else { Err(error) }
}

fn try_again(message: &str) -> Error {
    ServerError { code: ER_LOCK_WAIT_TIMEOUT, message: message.to_owned(), state: "HY000".to_owned() }.into()
}

//! Tracks the servers of one instance, and which of them is currently the primary.
//!
//! All code that connects to the instance gets the address from [`Servers`]. Only [`Servers::find`] and the
//! related search methods change the current primary.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{join_all, select_ok};
use weft_actors::ports::{SourceError, SourceIdentity};
use weft_core::capture::binlog::galera::{ClusterMember, keep_one_writable};
use weft_core::capture::binlog::primary::{
    Candidate, LastCaptured, PrimaryChoice, Promotion, choose, promotion_over,
};
use weft_core::capture::binlog::read_only::{ReadOnlyRole, count_fence, last_primary};
use weft_core::capture::binlog::successor::{CapturedHistory, check_successor};

use super::conn::Conn;
use super::connect::{ApplyAccount, Endpoint, SessionRole, connect};
use super::fence::read_only_role;
use super::galera;
use super::identify;
use super::source_error::failed;

/// The timeout for identifying a server, including the connection.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for checking only whether the primary is reachable. It is shorter than the caller's, so that
/// one dead host does not hide the live ones.
const REACH_MAX: Duration = Duration::from_millis(1500);

/// The timeout for a server that an operator names. The node that forwards the request waits for five
/// seconds.
const NAMED_MAX: Duration = Duration::from_secs(3);

/// The servers of an instance.
#[derive(Debug)]
pub struct Servers {
    /// Full name of the instance, for messages.
    instance: String,
    /// In the order of the configuration; at least one.
    endpoints: Vec<Endpoint>,
    /// `None` if the endpoints' account also writes to the replicated tables.
    apply: Option<ApplyAccount>,
    current: Mutex<CurrentPrimary>,
}

/// Where the primary was found last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CurrentPrimary {
    index: usize,
    /// The id of the server found there, or 0 if none has been found yet.
    server_id: u32,
}

/// What the caller needs the primary for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PrimaryUse {
    Write,
    /// The last primary will do even if it is read-only now.
    Read,
}

/// The primary's address and id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Primary {
    pub endpoint: Endpoint,
    /// The id of the server found there, or 0 if it is unknown.
    pub server_id: u32,
}

/// What one server reports about itself.
struct ServerReport {
    identity: SourceIdentity,
    role: ReadOnlyRole,
    member: Option<ClusterMember>,
}

impl Servers {
    /// # Panics
    /// `endpoints` is empty.
    pub fn new(instance: &str, endpoints: Vec<Endpoint>) -> Servers {
        assert!(!endpoints.is_empty(), "an instance has a server");
        let current = Mutex::new(CurrentPrimary { index: 0, server_id: 0 });
        Servers { instance: instance.to_owned(), endpoints, apply: None, current }
    }

    /// Sets the account that writes to the replicated tables.
    #[must_use]
    pub fn with_apply_account(self, apply: Option<ApplyAccount>) -> Servers {
        Servers { apply, ..self }
    }

    /// One of the servers, for a session that writes to the replicated tables. All other methods return the main account.
    pub fn for_writing(&self, endpoint: Endpoint) -> Endpoint {
        match &self.apply {
            Some(account) => account.at(endpoint),
            None => endpoint,
        }
    }

    fn now(&self) -> MutexGuard<'_, CurrentPrimary> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the primary that was last found, or the first server if none has been found yet.
    pub fn primary(&self) -> Primary {
        let CurrentPrimary { index, server_id } = *self.now();
        Primary { endpoint: self.endpoints[index].clone(), server_id }
    }

    pub(super) fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Whether the instance has only one server.
    pub fn is_one(&self) -> bool {
        self.endpoints.len() == 1
    }

    /// Whether it is known where the primary is: it was found, or there is one server only.
    pub fn is_known(&self) -> bool {
        self.is_one() || self.now().server_id != 0
    }

    /// Queries all servers over new connections, and remembers which is the primary.
    ///
    /// # Errors
    /// No server can be reached, there is not exactly one primary, or the primary lacks transactions that
    /// were captured.
    pub async fn find(&self, last: Option<&LastCaptured>) -> Result<SourceIdentity, SourceError> {
        self.find_for(PrimaryUse::Write, last).await
    }

    /// Like [`Self::find`], but for capture, which also reads from a primary that was made read-only.
    pub(super) async fn find_to_read(
        &self,
        last: Option<&LastCaptured>,
    ) -> Result<SourceIdentity, SourceError> {
        self.find_for(PrimaryUse::Read, last).await
    }

    async fn find_for(
        &self,
        usage: PrimaryUse,
        last: Option<&LastCaptured>,
    ) -> Result<SourceIdentity, SourceError> {
        let (index, identity) = self.look(usage, last, REPLY_TIMEOUT).await?;
        *self.now() = CurrentPrimary { index, server_id: identity.server.server_id };
        Ok(identity)
    }

    /// Whether another server than `last` is the primary now, or changes were lost.
    pub(super) async fn has_moved(&self, last: &LastCaptured) -> bool {
        match self.look(PrimaryUse::Read, Some(last), REPLY_TIMEOUT).await {
            Ok((_, identity)) => identity.server.server_id != last.server_id,
            Err(SourceError::Unreachable(_)) => false,
            Err(SourceError::Purged(_) | SourceError::Refused(_)) => true,
        }
    }

    /// Whether this server answers, and no other server that can be reached now has been promoted in its place.
    pub(super) async fn is_still_chosen(&self, server_id: u32) -> bool {
        let last = LastCaptured { server_id, gtids: Default::default() };
        let chosen = self.look(PrimaryUse::Read, Some(&last), REACH_MAX).await;
        chosen.is_ok_and(|(_, identity)| identity.server.server_id == server_id)
    }

    /// Returns the primary if this node can reach it now, even if it lacks captured transactions.
    pub async fn reached(&self) -> Option<Endpoint> {
        let (index, _) = self.look(PrimaryUse::Write, None, REACH_MAX).await.ok()?;
        Some(self.endpoints[index].clone())
    }

    /// Like [`Self::reached`], but also accepts a primary that was made read-only.
    pub(super) async fn reached_to_read(&self) -> Option<Endpoint> {
        let (index, _) = self.look(PrimaryUse::Read, None, REACH_MAX).await.ok()?;
        Some(self.endpoints[index].clone())
    }

    /// Asks the reachable servers whether one has been promoted to replace the server `old`.
    pub(super) async fn promotion_over(&self, old: u32, seen: Option<u32>) -> Promotion {
        promotion_over(old, &self.candidates(self.endpoints.iter()).await, self.endpoints.len(), seen)
    }

    /// Like [`Self::promotion_over`], but does not wait for a possibly unresponsive primary if all other
    /// servers report that they are not promoted.
    pub(super) async fn promotion_by_standbys(&self, old: u32) -> Promotion {
        let primary = self.now().index;
        let (before, behind) = (&self.endpoints[..primary], &self.endpoints[primary + 1..]);
        let mut answered = self.candidates(before.iter().chain(behind)).await;
        if !self.is_one() && promotion_over(old, &answered, self.endpoints.len(), None) == Promotion::None {
            return Promotion::None;
        }
        answered.extend(self.candidates(std::iter::once(&self.endpoints[primary])).await);
        promotion_over(old, &answered, self.endpoints.len(), None)
    }

    /// Returns the address of the server with this id, and treats it as the primary until [`Self::forget`] is
    /// called. The caller must verify the id after connecting.
    pub(super) async fn with_id(&self, server_id: u32) -> Result<Endpoint, SourceError> {
        if self.is_one() || self.now().server_id == server_id {
            return Ok(self.primary().endpoint);
        }
        let finding = self.endpoints.iter().enumerate().map(|(index, endpoint)| {
            Box::pin(async move {
                let is_it = self
                    .ask(endpoint, REPLY_TIMEOUT)
                    .await
                    .is_ok_and(|found| found.identity.server.server_id == server_id);
                is_it.then_some(index).ok_or(())
            })
        });
        let gone = |()| {
            SourceError::Unreachable(format!("server {server_id} of {} cannot be reached", self.instance))
        };
        let (index, _) = select_ok(finding).await.map_err(gone)?;
        *self.now() = CurrentPrimary { index, server_id };
        Ok(self.endpoints[index].clone())
    }

    pub(super) fn forget(&self) {
        self.now().server_id = 0;
    }

    /// Checks that `new`, which an operator has named, can become the instance's primary. Returns the
    /// configuration indexes of the current servers that remain as its replicas.
    ///
    /// # Errors
    /// A one-line reason why it cannot.
    pub async fn successor(
        &self,
        new: &Endpoint,
        captured: Option<&CapturedHistory>,
    ) -> Result<Vec<usize>, String> {
        let asking = self.endpoints.iter().map(|endpoint| self.ask(endpoint, NAMED_MAX));
        let (new, others) = tokio::join!(self.ask(new, NAMED_MAX), join_all(asking));
        let new = new.map_err(|error| error.to_string())?;
        if new.member.is_some() && !self.is_one() {
            return Err(format!(
                "{} is a Galera node, and Weft moves between the nodes of a cluster by itself; list them in the urls of \
                 {}, and run weft apply",
                new.identity.server.address, self.instance
            ));
        }
        let answered = others
            .into_iter()
            .enumerate()
            .filter_map(|(index, one)| Some((index, one.ok()?.identity.server)));
        let (places, others): (Vec<usize>, Vec<Candidate>) = answered.unzip();
        let stay = check_successor(captured, &new.identity.server, &others)?;
        Ok(stay.into_iter().map(|index| places[index]).collect())
    }

    /// Chooses among the servers that answer within `limit`.
    async fn look(
        &self,
        usage: PrimaryUse,
        last: Option<&LastCaptured>,
        limit: Duration,
    ) -> Result<(usize, SourceIdentity), SourceError> {
        let (mut answers, mut roles, mut members) = (Vec::new(), Vec::new(), Vec::new());
        let mut failures = Vec::new();
        let asking = self.endpoints.iter().map(|endpoint| self.ask(endpoint, limit));
        for (index, asked) in join_all(asking).await.into_iter().enumerate() {
            match asked {
                Ok(ServerReport { identity, role, member }) => {
                    answers.push((index, identity));
                    roles.push(role);
                    members.push(member);
                }
                Err(error) => failures.push(error),
            }
        }
        if answers.is_empty() {
            return Err(all_failed(failures));
        }
        let mut candidates: Vec<Candidate> = answers.iter().map(|(_, one)| one.server.clone()).collect();
        let in_use = self.now().server_id;
        keep_one_writable(&mut candidates, &members, last, in_use);
        count_fence(&mut candidates, &roles);
        let choice = match choose(last, &candidates) {
            nobody @ PrimaryChoice::Nobody(_) if usage == PrimaryUse::Read && last.is_none() => {
                last_primary(&candidates, &roles, self.endpoints.len()).map_or(nobody, PrimaryChoice::Server)
            }
            choice => choice,
        };
        match choice {
            PrimaryChoice::Server(chosen) => {
                if let (Some(member), Some(last)) = (&members[chosen], last)
                    && let Some(reason) = member.refusal(&candidates[chosen], last)
                {
                    return Err(SourceError::Refused(reason.context(&self.instance)));
                }
                let (index, identity) = answers.swap_remove(chosen);
                Ok((index, SourceIdentity { server: candidates.swap_remove(chosen), ..identity }))
            }
            PrimaryChoice::Nobody(reason) => {
                let failed = failures.iter().map(|error| format!("; {error}"));
                Err(SourceError::Unreachable(format!(
                    "{}: {reason}{}",
                    self.instance,
                    failed.collect::<String>()
                )))
            }
            PrimaryChoice::Stop(reason) => Err(SourceError::Refused(reason.context(&self.instance))),
        }
    }

    /// Identifies those of the endpoints that are reachable now.
    async fn candidates(&self, endpoints: impl Iterator<Item = &Endpoint>) -> Vec<Candidate> {
        let asked = join_all(endpoints.map(|endpoint| self.ask(endpoint, REACH_MAX))).await;
        let (mut candidates, roles): (Vec<Candidate>, Vec<ReadOnlyRole>) =
            asked.into_iter().flatten().map(|report| (report.identity.server, report.role)).unzip();
        count_fence(&mut candidates, &roles);
        candidates
    }

    async fn ask(&self, endpoint: &Endpoint, limit: Duration) -> Result<ServerReport, SourceError> {
        let asking = async {
            let mut conn = connect(endpoint, SessionRole::Control).await?;
            let identity = identify_with_role(&mut conn, endpoint, &self.instance).await;
            // The result is complete, so an error in disconnecting does not matter.
            let _ = conn.disconnect().await;
            identity
        };
        tokio::time::timeout(limit, asking).await.unwrap_or_else(|_| {
            let address = endpoint.address();
            Err(SourceError::Unreachable(format!("the server at {address} did not answer within {limit:?}")))
        })
    }
}

async fn identify_with_role(
    conn: &mut Conn,
    endpoint: &Endpoint,
    instance: &str,
) -> Result<ServerReport, SourceError> {
    let (identity, dialect) = (identify::identify(conn, endpoint).await?, conn.dialect());
    let member = galera::member(conn).await;
    let member =
        member.map_err(|error| failed(endpoint, dialect, "identifying the Galera cluster", &error))?;
    if identity.server.writable {
        return Ok(ServerReport { identity, role: ReadOnlyRole::Unknown, member });
    }
    let role = read_only_role(conn, instance).await;
    let role =
        role.map_err(|error| failed(endpoint, dialect, "looking for the fence of a switchover", &error))?;
    Ok(ServerReport { identity, role, member })
}

/// Combines the failures. Refusals come first, because they need an operator and do not end by waiting.
fn all_failed(mut failures: Vec<SourceError>) -> SourceError {
    failures.sort_by_key(|error| matches!(error, SourceError::Unreachable(_)));
    let reasons: Vec<String> = failures.iter().map(|error| error.reason().text).collect();
    let reason = reasons.join("; ");
    match failures.first() {
        Some(SourceError::Refused(first)) => SourceError::Refused(first.code.because(reason)),
        Some(SourceError::Purged(first)) => SourceError::Purged(first.code.because(reason)),
        Some(SourceError::Unreachable(_)) | None => SourceError::Unreachable(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Tls;

    fn closed(port: u16) -> Endpoint {
        Endpoint {
            host: "127.0.0.1".into(),
            port,
            user: "weft".into(),
            password: String::new(),
            tls: Tls::default(),
        }
    }

    #[tokio::test]
    async fn servers_that_are_all_down_are_named_in_one_line_and_tried_again() {
        let servers = Servers::new("sh.main", vec![closed(1), closed(2)]);
        let error = servers.find(None).await.expect_err("nobody listens");
        assert!(matches!(&error, SourceError::Unreachable(_)), "{error:?}");
        let text = error.to_string();
        assert!(
            text.contains("127.0.0.1:1") && text.contains("127.0.0.1:2") && !text.contains('\n'),
            "{text}"
        );
        assert!(!servers.is_known() && Servers::new("sh.main", vec![closed(1)]).is_known());
    }
}

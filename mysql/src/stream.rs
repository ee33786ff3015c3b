//! Reads a binlog dump from a server, as a replica does, and returns whole events in batches. The events are
//! either unchanged, or verified and stripped of their checksums.

mod begin;
mod failure;
mod replica_id;

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::{EventStream, SourceError, StreamFrom};
use weft_core::capture::binlog::event::{EventHeader, EventType};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::format::{Checksum, Checksums};
use weft_core::common::flavour::Flavour;

use super::connect::{Endpoint, connect_dump};
use super::wire::WireSession;
use failure::{broken, is_same_id, unframed};
pub(super) use replica_id::{ReplicaId, ReplicaIds};

/// After this much silence, the server or the network is considered dead.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The limit until the server has reached the start position. To find a GTID it may read a whole file, and
/// sends nothing meanwhile.
const SEEK_MAX: Duration = Duration::from_secs(120);
/// A batch ends after so many events or bytes.
const BATCH_EVENTS_MAX: usize = 2_000;
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The form in which events are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventForm {
    Canonical,
    /// With their checksums, unchecked, and with MariaDB's annotations.
    AsSent,
}

/// An open dump. Dropping it closes the connection; the server's thread ends with its next
/// heartbeat.
pub(super) struct Dump {
    /// None once it failed.
    session: Option<WireSession>,
    /// `None` if events keep their checksums.
    checksums: Option<Checksums>,
    /// What the last call returned.
    events: Events,
    /// `events` already has the first event, which was read to confirm that the server accepts the dump.
    has_first: bool,
    /// Once the dump has failed, every later call returns this error.
    failure: Option<SourceError>,
    /// The server has reached the position.
    reached: bool,
    /// The last nonzero end position in an event header, for error messages.
    end: u32,
    endpoint: Endpoint,
    id: ReplicaId,
}

/// Opens the dump of this server and waits for its first event, so that a position that is gone is known at once.
pub(super) async fn open(
    endpoint: &Endpoint,
    id: ReplicaId,
    from: StreamFrom,
    server_id: u32,
    form: EventForm,
) -> Result<Box<dyn EventStream>, SourceError> {
    let mut session = connect_dump(endpoint).await?;
    let answers = within(endpoint, SILENCE_MAX, session.value("SELECT @@GLOBAL.server_id"))
        .await?
        .map_err(|error| broken(endpoint, &error))?;
    if answers != Some(server_id.to_string()) {
        return Err(SourceError::Unreachable(format!(
            "the server at {} is no longer server {server_id}",
            endpoint.address()
        )));
    }
    let place = begin::begin(endpoint, &mut session, &id, &from).await?;
    let annotated = form == EventForm::AsSent && session.dialect().flavour() == Flavour::MariaDb;
    within(endpoint, SILENCE_MAX, session.dump(id.number(), &place.request(&id), annotated))
        .await?
        .map_err(|error| broken(endpoint, &error))?;
    let mut dump = Dump {
        session: Some(session),
        checksums: (form == EventForm::Canonical).then(|| Checksums::new(Checksum::None)),
        events: Events::default(),
        has_first: true,
        failure: None,
        // A file and position are opened at once.
        reached: !place.file.is_empty(),
        end: 0,
        endpoint: endpoint.clone(),
        id,
    };
    dump.wait().await?;
    Ok(Box::new(dump))
}

/// Whether a dump sends this type of event at the start of a file. Such events describe the position, and not
/// a change.
fn is_head(kind: EventType) -> bool {
    use EventType::*;
    matches!(kind, Rotate | FormatDescription | PreviousGtids | BinlogCheckpoint | GtidList)
}

/// Waits at most `limit` for an answer.
async fn within<T>(
    endpoint: &Endpoint,
    limit: Duration,
    answer: impl Future<Output = T>,
) -> Result<T, SourceError> {
    tokio::time::timeout(limit, answer).await.map_err(|_| silent(&endpoint.address(), limit))
}

impl Dump {
    /// Reads the next event, and fails if the server is silent for too long.
    async fn wait(&mut self) -> Result<(), SourceError> {
        let limit = if self.reached { SILENCE_MAX } else { SEEK_MAX };
        match tokio::time::timeout(limit, self.event()).await {
            Ok(result) => result,
            Err(_) => Err(silent(&self.endpoint.address(), limit)),
        }
    }

    /// Reads the next event. This is cancel-safe, because the session buffers a partly received event.
    async fn event(&mut self) -> Result<(), SourceError> {
        let Some(session) = self.session.as_mut() else { return Err(self.lost()) };
        let event = match session.event().await {
            Ok(Some(event)) => event,
            Ok(None) => return Err(self.lost()),
            Err(error) => {
                if is_same_id(&error) {
                    self.id.give_up();
                }
                return Err(broken(&self.endpoint, &error));
            }
        };
        // The message is built lazily, because this code runs for each event.
        let unreadable = |why: String| unframed(&self.endpoint.address(), &why);
        let header = EventHeader::parse(event).map_err(|error| unreadable(error.to_string()))?;
        self.reached |= !is_head(header.kind);
        let Some(checksums) = &mut self.checksums else {
            self.events.push(event);
            return Ok(());
        };
        let event = checksums.strip(event).map_err(|error| {
            let place = match header.log_pos {
                // MariaDB 11.4 and later log no end position inside a transaction.
                0 => format!("behind {}", self.end),
                end => format!("that ends at {end}"),
            };
            unreadable(format!("event of type {} {place}: {error}", header.kind.code()))
        })?;
        if header.log_pos != 0 {
            self.end = header.log_pos;
        }
        self.events.push(event);
        Ok(())
    }

    async fn batch(&mut self) -> Result<&Events, SourceError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        if !std::mem::take(&mut self.has_first) {
            self.events.clear();
            let first = self.wait().await;
            first.inspect_err(|error| self.fail(error.clone()))?;
        }
        // From here on nothing waits: a caller that drops this future loses no event.
        while self.events.len() < BATCH_EVENTS_MAX && self.events.bytes() < BATCH_BYTES_MAX {
            match self.event().now_or_never() {
                Some(Ok(())) => {}
                Some(Err(error)) => {
                    self.fail(error);
                    break;
                }
                None => break,
            }
        }
        Ok(&self.events)
    }

    /// Closes the connection and keeps the reason.
    fn fail(&mut self, error: SourceError) {
        self.session = None;
        self.failure = Some(error);
    }

    fn lost(&self) -> SourceError {
        SourceError::Unreachable(format!(
            "{} ended the binlog dump, because it is shutting down or the session was killed",
            self.endpoint.address()
        ))
    }
}

impl EventStream for Dump {
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>> {
        self.batch().boxed()
    }
}

fn silent(address: &str, limit: Duration) -> SourceError {
    SourceError::Unreachable(format!(
        "{address} sent nothing for {} s, not even a heartbeat",
        limit.as_secs()
    ))
}

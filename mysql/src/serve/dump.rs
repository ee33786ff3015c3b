//! Streams archived binlog events to a client, until it disconnects or has received all that it requested.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};
use weft_actors::archive::reader::{ArchiveReadError, ArchiveReader, ReadProgress};
use weft_actors::metrics;
use weft_core::capture::binlog::event_batch::Events;
use weft_core::common::flavour::Flavour;
use weft_core::outputs::archive::listing::ReaderBound;
use weft_core::outputs::serve::options::{ClientGtids, DumpError, DumpOptions};

use super::clients::{ClientEntry, SessionEnd};
use super::context::ServerOptions;
use super::local_queries::AHEAD_MAX;
use super::promotion::PromotionGuard;
use super::replies::{self, AUTOCOMMIT, ClientPackets, ErrorReply};
use crate::wire::OK;

/// A client that reads nothing for this long is disconnected.
const STALL_MAX: Duration = Duration::from_secs(2 * 3_600);
/// The header of each event in a semi-synchronous dump. It requests no acknowledgement.
const SEMI_SYNC: [u8; 3] = [OK, 0xef, 0];

impl From<DumpError> for ErrorReply {
    fn from(error: DumpError) -> ErrorReply {
        ErrorReply::new(1236, "HY000", error.to_string())
    }
}

/// The error for a dump that the same replica has replaced. Without it, two replicas with one id would end
/// each other's dumps for ever.
fn replaced(flavour: Flavour) -> ErrorReply {
    match flavour {
        Flavour::MariaDb => {
            ErrorReply::new(4052, "HY000", "A slave with the same server_id is already connected")
        }
        Flavour::MySql => {
            ErrorReply::new(1236, "HY000", "A replica with the same server_uuid/server_id has connected")
        }
    }
}

/// # Errors
/// The error to send to the client.
pub(super) async fn send(
    options: &ServerOptions,
    terms: DumpOptions,
    client: &mut ClientPackets,
    entry: &mut ClientEntry,
) -> Result<(), ErrorReply> {
    let is_primary_down = terms.primary.is_none();
    match stream(options, terms, client, entry).await {
        Err(ArchiveReadError::Dump(error)) if is_primary_down && error.depends_on_primary() => Ok(()),
        Err(ArchiveReadError::Dump(error)) => {
            metrics::ARCHIVE_REFUSALS.counter(&[("database", &options.instance)]).increment(1);
            tracing::warn!(instance = options.instance, session = entry.id, %error,
                "rejected a client's request for a binlog dump");
            Err(error.into())
        }
        Err(ArchiveReadError::Store(error)) => Err(error.into()),
        // Closes without an error, which would stop a replica for good. The client then reconnects, perhaps
        // to another node.
        Err(ArchiveReadError::Ahead) | Ok(()) => Ok(()),
    }
}

async fn stream(
    options: &ServerOptions,
    terms: DumpOptions,
    client: &mut ClientPackets,
    entry: &mut ClientEntry,
) -> Result<(), ArchiveReadError> {
    let DumpOptions { ends, heartbeat, is_semi_sync, .. } = terms;
    let bound =
        if ends || terms.gtids != ClientGtids::None { ReaderBound::Primary } else { ReaderBound::Shared };
    let mut guard = PromotionGuard::begin(options).await?;
    let mut reader = ArchiveReader::open(options.archive.clone(), terms, bound, AHEAD_MAX).await?;
    let sent_bytes = metrics::ARCHIVE_SENT_BYTES.counter(&[("database", &options.instance)]);
    let head = if is_semi_sync { &SEMI_SYNC[..] } else { &[OK] };
    let (mut events, mut spoke) = (Events::default(), Instant::now());
    loop {
        if guard.is_due() && reader.has_more() {
            guard.renew().await?;
        }
        events.clear();
        let progress = reader.read(&mut events);
        if events.is_empty() && !heartbeat.is_zero() && spoke.elapsed() >= heartbeat {
            reader.dump().heartbeat(&mut events);
        }
        if !events.is_empty() {
            events.iter().for_each(|event| client.queue_with_head(head, event));
            if !matches!(timeout(STALL_MAX, client.flush()).await, Ok(Ok(()))) {
                return Ok(());
            }
            sent_bytes.increment(events.bytes() as u64);
            spoke = Instant::now();
        }
        entry.has_sent(reader.dump().place(), reader.dump().time_s());
        if let Some(end) = *entry.end.borrow_and_update() {
            if end == SessionEnd::Replaced {
                client.queue(&replaced(reader.dump().file().server.flavour).packet());
            }
            return Ok(());
        }
        match progress? {
            ReadProgress::More => tokio::task::consume_budget().await,
            ReadProgress::CaughtUp if !ends => tokio::select! {
                () = reader.changed() => {}
                () = sleep_until(spoke + heartbeat), if !heartbeat.is_zero() => {}
                _ = entry.end.changed() => {}
                () = client.closed() => return Ok(()),
            },
            ReadProgress::CaughtUp | ReadProgress::Done => {
                client.queue(&replies::end(AUTOCOMMIT));
                return Ok(());
            }
        }
    }
}

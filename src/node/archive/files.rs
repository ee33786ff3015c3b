//! Lists and downloads the files of a binlog archive for operators. A download is either one file unchanged,
//! or several files joined into one that ends at a point in time.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::mpsc;
use weft_actors::archive::pieces::FilePieces;
use weft_actors::archive::reader::{ArchiveReadError, ArchiveReader, ReadProgress};
use weft_actors::panics::catch_panic;
use weft_actors::ports::archive::Archive;
use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::common::time::Micros;
use weft_core::outputs::archive::listing::{ListedFile, ReaderBound};
use weft_core::outputs::serve::options::{ClientGtids, DumpOptions};
use weft_core::outputs::serve::recovery::RecoveryLog;

use super::instance_archive::InstanceArchive;
use super::threads;
use crate::admin::CommandError;
use crate::admin::binlogs::{BinlogBytes, BinlogFile};

type ByteSender = mpsc::Sender<Result<Bytes, String>>;

pub(super) fn list(instance_archive: &InstanceArchive) -> Vec<BinlogFile> {
    let listing = instance_archive.archive().listing();
    let served: BTreeSet<u32> = listing.history().map(|(file, _)| file.number).collect();
    let shown = |ListedFile { file, length }: &ListedFile| BinlogFile {
        name: file.name(),
        name_at_server: file.log_name.clone(),
        server_id: file.server.server_id,
        bytes: *length,
        made_ms: u64::from(file.made_s) * 1_000,
        is_served: served.contains(&file.number),
    };
    listing.files.iter().map(shown).collect()
}

pub(super) fn read(
    instance_archive: &InstanceArchive,
    name: &str,
    until: Option<Micros>,
) -> Result<BinlogBytes, CommandError> {
    let (archive, instance): (Arc<dyn Archive>, _) =
        (instance_archive.archive().clone(), instance_archive.plan.instance.clone());
    let found = archive.listing().files.iter().find(|listed| listed.file.name() == name).cloned();
    let missing = || {
        CommandError::NotFound(format!(
            "the binlog archive of {instance} has no file {name}. To list its files, run weft instance \
             binlog {instance}"
        ))
    };
    let (found, (out, bytes)) = (found.ok_or_else(missing)?, mpsc::channel(2));
    let reading = async move {
        let read = catch_panic(async {
            match until {
                Some(until) => up_to(archive, found, until, &out).await,
                None => as_it_was(&*archive, &found, &out).await,
            }
        });
        // An error must be sent, or the client would take the truncated download for a complete one.
        let error = match read.await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(panicked) => panicked.to_string(),
        };
        tracing::error!(instance, %error, "a binlog download ended early, because the archive could not be read");
        let _ = out.send(Err(error)).await;
    };
    threads::handle().spawn(reading.boxed());
    Ok(bytes)
}

async fn as_it_was(
    archive: &dyn Archive,
    listed: &ListedFile,
    out: &ByteSender,
) -> Result<(), ArchiveReadError> {
    let (mut pieces, mut position) = (FilePieces::open(archive, listed.file.number)?, 0);
    while position < listed.length && !out.is_closed() {
        let piece = Bytes::copy_from_slice(pieces.read(position, listed.length)?);
        position += piece.len() as u64;
        let _ = out.send(Ok(piece)).await;
    }
    Ok(())
}

async fn up_to(
    archive: Arc<dyn Archive>,
    first: ListedFile,
    until: Micros,
    out: &ByteSender,
) -> Result<(), ArchiveReadError> {
    let terms = DumpOptions::all(first.file.name(), FIRST_EVENT, ClientGtids::None);
    let mut reader = ArchiveReader::at(archive, terms, ReaderBound::All, first.file, FIRST_EVENT);
    let (mut log, mut events) = (RecoveryLog::until(until), Events::default());
    loop {
        events.clear();
        let (progress, bytes) = (reader.read(&mut events), log.take(&events));
        // An empty chunk would end the HTTP response.
        if !bytes.is_empty() {
            let _ = out.send(Ok(bytes.into())).await;
        }
        if log.is_reached() || progress? != ReadProgress::More || out.is_closed() {
            return Ok(());
        }
    }
}

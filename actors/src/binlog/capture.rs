//! The main loop of capture. It reads the binlog dump, passes the events through a [`CaptureDriver`], appends the
//! resulting frames to the event buffer, and notifies the readers.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::ledger::clock_jump::ClockJumpGuard;
use weft_core::capture::pipeline::{CaptureEngine, CapturePass, StopProgress, UnclearedStop};
use weft_core::capture::stamp::heartbeat_time;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction};

use super::args::ReplicatorArgs;
use super::dump_position::DumpPosition;
use super::error::CaptureError;
use super::metrics::CaptureMetrics;
use super::pipe::{CaptureDriver, Output};
use super::reader_check;
use super::status::clock_skew_us;
use crate::ports::{BufferError, EventBuffer};
use crate::task;

/// The pause before a write to a full disk is retried.
const DISK_RETRY: Duration = Duration::from_secs(1);
/// Only one in this many failed writes is logged, because the log may be on the same disk.
const LOG_EVERY: u64 = 60;

/// If capture stays at one position this long without an error, the error that stopped the previous capture is
/// considered fixed.
const HEALTHY_AFTER: Duration = Duration::from_secs(3);

/// Captures from `place` until an error occurs. `was_stopped` says that the previous capture stopped with an
/// error that needs an operator. That error is reported until capture has passed the position of the error, or
/// has waited for a while without failing.
///
/// # Errors
/// The function only ever returns with an error.
pub async fn run(
    args: &Arc<ReplicatorArgs>,
    place: DumpPosition,
    mut was_stopped: bool,
) -> Result<Infallible, CaptureError> {
    let mut stream = args.source.reader.stream(place.from.clone(), place.server_id).await?;
    args.ledger.write(|ledger| ledger.set_window(args.conflict_window.as_micros() as u64));
    if !was_stopped {
        note_progress(args);
    }
    let began_at = LogPosition { log_index: place.log_index, log_pos: place.log_pos };
    let stop = UnclearedStop::new(place.epoch, began_at, args.status_cell.get().failed_after);
    let mut meets_nothing = pin!(tokio::time::sleep(HEALTHY_AFTER));
    let mut pipe = CaptureDriver::new(args.clone(), &place, CapturePass::First).await?;
    let metrics = CaptureMetrics::new(&args.instance);
    let mut output =
        ToBuffer { args: args.clone(), metrics: metrics.clone(), leaps: ClockJumpGuard::default() };
    let (reached, server_id) = (args.reached.clone(), place.server_id);
    let last = move || LastCaptured { server_id, gtids: reached.get().gtids };
    let mut moved = args.source.reader.moved(Arc::new(last));
    // The check runs as a separate task. As a future, it would hold the pipe's metadata connection while it
    // is not polled.
    let mut beyond = JoinSet::new();
    task::spawn_in(
        &mut beyond,
        reader_check::wait_for_reader_beyond_binlog(args.clone(), place.epoch, server_id),
    );
    loop {
        let events = tokio::select! {
            events = stream.next() => events?,
            () = &mut moved => return Err(CaptureError::Moved(server_id)),
            Some(reader) = beyond.join_next() => return Err(reader_check::stop_at(args, place.epoch, reader?)),
            () = &mut meets_nothing, if was_stopped => {
                was_stopped = false;
                note_progress(args);
                continue;
            }
        };
        args.trace.read();
        let before = pipe.engine().position();
        if let Err(error) = pipe.take(events, &mut output).await {
            let failed_after = Some((place.epoch, pipe.engine().position()));
            args.status_cell.update(|status| status.failed_after = failed_after);
            return Err(error);
        }
        // Readers take the announced position for the end of the buffer, so the frames are published first.
        output.store(|buffer| buffer.publish()).await?;
        metrics.read(events.len(), events.bytes());
        match was_stopped.then(|| stop.progress(before, pipe.engine().position())) {
            Some(StopProgress::Passed) => {
                was_stopped = false;
                note_progress(args);
            }
            Some(StopProgress::Approaching) => {
                meets_nothing.as_mut().reset(tokio::time::Instant::now() + HEALTHY_AFTER);
            }
            Some(StopProgress::Unmoved) | None => {}
        }
        tell(args, pipe.engine());
        // The readers that were just woken are in this thread's queue, and no other thread can run them.
        tokio::task::yield_now().await;
    }
}

fn note_progress(args: &ReplicatorArgs) {
    args.ledger.set_stop_reason(None);
    args.status_cell.update(|status| {
        (status.running, status.fails_here, status.lacks_history) = (true, false, false);
        (status.reason, status.stop_reason, status.is_resync_requested) = (None, None, false);
    });
}

/// Notifies the readers of the event buffer and the ledger of the position that capture has reached.
fn tell(args: &ReplicatorArgs, engine: &CaptureEngine) {
    let position = engine.position();
    args.ledger.announce(position);
    if let Some(newest) = args.buffer.newest() {
        args.newest.send_if_modified(|current| {
            let moved = *current != newest;
            *current = newest;
            moved
        });
    }
    args.reached.update(|reached| {
        reached.scn = args.buffer.newest().unwrap_or(reached.scn);
        reached.gtids.clone_from(engine.gtids());
    });
    args.status_cell.update(|status| {
        status.scn = args.buffer.newest();
        status.gtid = engine.gtids().to_string();
        status.file = format!("{}:{}", engine.file(), position.log_pos);
    });
}

/// Appends to the event buffer, waiting while its disk is full.
struct ToBuffer {
    args: Arc<ReplicatorArgs>,
    metrics: CaptureMetrics,
    leaps: ClockJumpGuard,
}

impl ToBuffer {
    /// Retries the write until the disk accepts it.
    async fn store(
        &self,
        write: impl Fn(&dyn EventBuffer) -> Result<(), BufferError>,
    ) -> Result<(), CaptureError> {
        let mut tries = 0_u64;
        loop {
            match write(&*self.args.buffer) {
                Ok(()) => break,
                Err(error @ BufferError::Write { .. }) => {
                    if tries.is_multiple_of(LOG_EVERY) {
                        tracing::error!(instance = self.args.instance, %error,
                            "capture is waiting, because it cannot write to the event buffer");
                    }
                    self.metrics.write_failed();
                    tries += 1;
                    self.args.status_cell.update(|status| {
                        status.reason = Some(StopCode::NodeStorage.because(error.to_string()));
                        status.fails_here = true;
                    });
                    tokio::time::sleep(DISK_RETRY).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        if tries > 0 {
            tracing::info!(instance = self.args.instance, "capture resumed");
            self.args.status_cell.update(|status| (status.reason, status.fails_here) = (None, false));
        }
        Ok(())
    }
}

impl Output for ToBuffer {
    async fn frame(&mut self, transaction: Transaction) -> Result<(), CaptureError> {
        if let Body::Heartbeat { written } = transaction.header.body {
            let read = self.args.clock.now();
            let skew_us = clock_skew_us(written, transaction.header.commit_time);
            self.args.status_cell.update(|status| {
                (status.heartbeat, status.clock_skew_us) = (Some((written, read)), skew_us);
            });
            let proven = heartbeat_time(written, transaction.header.commit_time);
            expire(&self.args, &mut self.leaps, proven);
        }
        self.store(|buffer| buffer.append(&transaction)).await?;
        self.metrics.captured(&transaction);
        self.args.trace.stored(&transaction, || self.args.status_cell.get().clock_skew_us);
        Ok(())
    }

    fn stamp(&mut self, scn: Scn, time: Micros, bumped: bool) -> Result<(), CaptureError> {
        if bumped {
            self.metrics.bumped();
            self.args.status_cell.update(|status| status.raised_stamp = status.raised_stamp.max(time));
        }
        Ok(self.args.store.record_stamp(scn, time)?)
    }
}

/// Drops the ledger entries that are older than the conflict window, in binlog time. Each heartbeat sweeps a
/// part of the ledger.
fn expire(args: &ReplicatorArgs, leaps: &mut ClockJumpGuard, heartbeat: Micros) {
    let window_us = args.conflict_window.as_micros() as u64;
    let inbound = (args.inbound_time)();
    args.ledger.write(|ledger| {
        let trusted = leaps.trusted(heartbeat, ledger, window_us).unwrap_or_default();
        let before = Ledger::horizon_at(trusted, inbound, window_us);
        // Once a minute is often enough: an entry that lives a little longer does no harm.
        if before.since(weft_core::capture::ledger::LedgerView::horizon(ledger)) > 60_000_000 {
            ledger.note_passed(trusted.min(inbound), window_us);
        }
        for _ in 0..8 {
            ledger.sweep();
        }
    });
}

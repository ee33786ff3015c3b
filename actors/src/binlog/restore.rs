//! Restores the ledger before capture or a follower starts. It loads the last checkpoint, and replays the
//! event buffer's later frames into it.

use std::sync::MutexGuard;

use weft_core::capture::buffer::frame;
use weft_core::capture::buffer::restore::LostVersions;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::stamp;
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Body;

use super::args::{CapturePosition, ReplicatorArgs};
use super::checkpoint::{self, Checkpoints, LoadError, Loaded};
use super::error::CaptureError;
use super::replace_history::finish_replacing;

#[derive(Debug, PartialEq)]
pub(crate) enum RestoreOutcome {
    To(CapturePosition),
    /// The checkpoint and the buffer together lack versions. Both are left unchanged, because the serving
    /// node or the source may have what is missing. `ahead` is the checkpoint's position if only the frames
    /// up to it are missing.
    Lacking {
        ahead: Option<CapturePosition>,
    },
}

/// Brings the ledger up to the end of the buffer, and returns the position that capture had reached. The
/// position is exact, because after a failover no buffered transaction may be read again. An interrupted
/// replacement is finished first.
pub(crate) fn restore_ledger(args: &ReplicatorArgs) -> Result<RestoreOutcome, CaptureError> {
    if args.store.is_void()? {
        tracing::warn!(
            instance = args.instance,
            "finishing an interrupted replacement of this node's event buffer and ledger"
        );
        finish_replacing(args)?;
    }
    // A frame that is not written yet would be captured again, and then rejected as a duplicate.
    args.buffer.publish()?;
    // A half-stamped transaction is captured again and must get the same stamps, so such a ledger is
    // reloaded.
    let can_go_on = {
        let ledger = args.ledger.read();
        ledger.scn() > Scn::ZERO && !ledger.is_midway()
    };
    if can_go_on {
        let mut reached = args.reached.get();
        args.ledger.write(|ledger| roll_forward(args, ledger, &mut reached))?;
        args.reached.update(|current| current.clone_from(&reached));
        return Ok(RestoreOutcome::To(reached));
    }
    // A checkpoint that was saved meanwhile would release frames that the previous checkpoint needs.
    let saving = args.ledger.saving();
    let loaded = checkpoint::load(args.store.as_ref(), args.buffer.newest());
    let saved = loaded.as_ref().ok().and_then(Option::as_ref).map(|(ledger, _)| ledger.scn());
    if lost_versions(args, saved).is_none() {
        return start_from(args, loaded, &saving).map(RestoreOutcome::To);
    }
    let Err(LoadError::Ahead { image, reached, .. }) = loaded else {
        return Ok(RestoreOutcome::Lacking { ahead: None });
    };
    // On a full disk, the oldest frames make space for the lost ones.
    args.buffer.keep_after(image);
    Ok(RestoreOutcome::Lacking { ahead: Some(reached) })
}

/// Continues after [`RestoreOutcome::Lacking`] with whatever the node has now. Versions that are still missing are
/// given up.
pub(super) fn restore_what_is_left(args: &ReplicatorArgs) -> Result<CapturePosition, CaptureError> {
    args.buffer.publish()?;
    let saving = args.ledger.saving();
    start_from(args, checkpoint::load(args.store.as_ref(), args.buffer.newest()), &saving)
}

fn lost_versions(args: &ReplicatorArgs, saved: Option<Scn>) -> Option<LostVersions> {
    let oldest = args.buffer.oldest()?;
    LostVersions::between(saved, oldest, args.buffer.digest(oldest))
}

fn start_from(
    args: &ReplicatorArgs,
    loaded: Loaded,
    saving: &MutexGuard<'_, ()>,
) -> Result<CapturePosition, CaptureError> {
    let dropped_horizon =
        if let Err(LoadError::Ahead { horizon, .. }) = loaded { Some(horizon) } else { None };
    let loaded = loaded.unwrap_or_else(|error| {
        tracing::warn!(instance = args.instance, %error, "rebuilding the ledger from the event buffer");
        None
    });
    let (mut ledger, mut reached) = loaded.unwrap_or_default();
    args.buffer.keep_after(ledger.scn().min(reached.scn));
    // The effect of heartbeats depends on the window, and the ledger must end up as if it had seen them live.
    let window_us = args.conflict_window.as_micros() as u64;
    ledger.set_window(window_us);
    roll_forward(args, &mut ledger, &mut reached)?;
    if let Some(horizon) = dropped_horizon {
        // The horizon is kept, because it is used to detect wrong clocks.
        ledger.follow_horizon(horizon, window_us);
    }
    args.reached.update(|current| current.clone_from(&reached));
    args.ledger.write(|current| *current = ledger);
    if dropped_horizon.is_some() {
        // The dropped checkpoint is overwritten now. Once the buffer had caught up with it, it would look
        // valid again.
        Checkpoints::of(args).save(saving)?;
    }
    Ok(reached)
}

/// Replays the frames that the ledger may lack, and advances `reached` past them. It also stores their raised
/// stamps again, because a power failure may have kept frames but lost their stamps since the last
/// checkpoint.
fn roll_forward(
    args: &ReplicatorArgs,
    ledger: &mut Ledger,
    reached: &mut CapturePosition,
) -> Result<(), CaptureError> {
    let buffer = args.buffer.as_ref();
    let Some(oldest) = buffer.oldest() else { return Ok(()) };
    let known = ledger.scn();
    let mut lost = lost_versions(args, (reached.scn > Scn::ZERO).then_some(known));
    let mut reader = buffer.reader(known.min(reached.scn).max(oldest))?;
    while let Some(bytes) = reader.next()? {
        let transaction = frame::decode(&bytes)?;
        // Frames before the ledger's SCN are recorded too, because their tables may have been added to a
        // channel later.
        stamp::record_captured(&transaction, ledger);
        if let Some(time) = stamp::raised_time(&transaction, args.id) {
            args.store.record_stamp(transaction.header.scn.transaction(), time)?;
        }
        reached.pass(&transaction);
        if let (Some(lost), Body::Heartbeat { written }) = (&mut lost, &transaction.header.body) {
            lost.note_heartbeat(stamp::heartbeat_time(*written, transaction.header.commit_time));
        }
    }
    if let Some(lost) = lost {
        let horizon = lost.horizon(args.clock.now());
        tracing::warn!(
            instance = args.instance,
            horizon_us = horizon.0,
            "row versions were lost; older changes will be rejected, and the tables of the instance will \
             be compared"
        );
        args.ledger.unreported_loss.set(Some(reached.scn));
        ledger.raise_horizon(horizon);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use weft_core::capture::ledger::LedgerView;
    use weft_core::common::key_hash::KeyHash;
    use weft_core::common::time::Micros;

    use super::*;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::captured::{Logged, capture};
    use crate::testing::site::SiteNode;
    use crate::testing::store::ModelStore;
    use crate::testing::transactions::scn;

    const HEARTBEAT: &[u8] = &[];

    fn process((buffer, store): &(ModelBuffer, ModelStore)) -> Arc<ReplicatorArgs> {
        SiteNode::start("a", Arc::new(buffer.clone()), store.clone()).args
    }

    fn restored(disk: &(ModelBuffer, ModelStore)) -> Arc<ReplicatorArgs> {
        let args = process(disk);
        assert!(matches!(restore_ledger(&args), Ok(RestoreOutcome::To(_))));
        args
    }

    /// Builds transactions from their keys and commit times.
    fn log(transactions: &[(&[u8], u64)]) -> Vec<Logged> {
        let logged = |(&(keys, second), number): (&(&[u8], u64), u64)| Logged {
            number,
            keys: keys.to_vec(),
            second,
            part_rows: 10,
            table: 0,
        };
        transactions.iter().zip(1..).map(logged).collect()
    }

    /// The horizon was once taken from the first remaining frame. If that was too early, an older change
    /// could win. If it was in the future, all changes were rejected.
    #[tokio::test(start_paused = true)]
    async fn the_horizon_is_above_what_was_lost_whatever_time_a_session_has_set() {
        for set in [450, 500, 9_000_000] {
            let disk = Default::default();
            capture(&process(&disk), &log(&[(HEARTBEAT, 499), (&[1], 500), (&[2], set), (HEARTBEAT, 501)]));
            assert_eq!(restored(&disk).ledger.read().horizon(), Micros::ZERO);
            disk.0.forget_up_to(scn(2));
            let args = process(&disk);
            assert_eq!(restore_ledger(&args).ok(), Some(RestoreOutcome::Lacking { ahead: None }));
            restore_what_is_left(&args).expect("what is held is sound");
            assert_eq!(args.ledger.read().horizon(), Micros::from_secs(501), "{set}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lost_versions_are_noticed_again_after_a_restart_until_they_are_reported() {
        let disk = Default::default();
        capture(&process(&disk), &log(&[(&[1], 500), (&[2], 500), (HEARTBEAT, 501)]));
        disk.0.forget_up_to(scn(1));
        for _ in 0..2 {
            let args = process(&disk);
            assert_eq!(restore_ledger(&args).ok(), Some(RestoreOutcome::Lacking { ahead: None }));
            restore_what_is_left(&args).expect("what is held is sound");
            assert_eq!(Checkpoints::of(&args).write(), Ok(None));
        }
        let args = process(&disk);
        restore_what_is_left(&args).expect("what is held is sound");
        crate::binlog::lost_frames::report_lost_versions(&args).await.expect("the source takes the mark");
        assert_eq!(Checkpoints::of(&args).write(), Ok(Some(scn(3))));
        assert_eq!(restored(&disk).ledger.unreported_loss.get(), None);
    }

    /// The node once saved its empty ledger over the checkpoint that it had not loaded yet.
    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_stopped_before_it_has_restored_its_ledger_keeps_it() {
        let disk = Default::default();
        let first = restored(&disk);
        capture(&first, &log(&[(&[1], 500), (HEARTBEAT, 501)]));
        assert_eq!(disk.0.kept_after(), Scn::ZERO);
        assert_eq!(Checkpoints::of(&first).write(), Ok(Some(scn(2))));
        assert_eq!(disk.0.forget_up_to(disk.0.kept_after()).len(), 2);
        Checkpoints::of(&process(&disk)).write().expect("memory takes it");
        let known = restored(&disk).ledger.newest(&KeyHash(2));
        assert_eq!(known.map(|version| version.time), Some(Micros::from_secs(500)));
    }

    /// The rows once got higher versions the second time, above those that other sites had written since.
    #[tokio::test(start_paused = true)]
    async fn what_the_buffer_has_lost_before_its_checkpoint_gets_the_stamps_that_it_had() {
        let log = log(&[(&[1], 500), (&[1], 500), (HEARTBEAT, 501), (&[1], 502)]);
        for (told, left) in (1..=log.len()).flat_map(|told| (0..=log.len()).map(move |left| (told, left))) {
            let disk = Default::default();
            let first = restored(&disk);
            // Capture announces its position once for each read of the dump.
            capture(&first, &log[..told]);
            let reached = first.reached.get();
            capture(&first, &log);
            first.reached.set(reached);
            Checkpoints::of(&first).write().expect("memory takes it");
            let history = first.buffer.digest(scn(4));
            disk.0.forget_syncs(log.len());
            disk.0.lose_power(|_| left);
            let second = restored(&disk);
            capture(&second, &log);
            assert_eq!(second.buffer.digest(scn(4)), history, "{told} were told of, {left} left");
        }
    }

    /// Without a horizon, the node trusted clocks that were days ahead.
    #[tokio::test(start_paused = true)]
    async fn the_horizon_outlives_a_checkpoint_that_is_dropped() {
        let disk = Default::default();
        let first = restored(&disk);
        capture(&first, &log(&[(HEARTBEAT, 900_000), (&[1], 900_001)]));
        first.ledger.write(|ledger| ledger.raise_horizon(Micros::from_secs(500)));
        Checkpoints::of(&first).write().expect("memory takes it");
        disk.0.forget_syncs(1);
        disk.0.lose_power(|_| 0);
        for start in 1..=2 {
            assert_eq!(restored(&disk).ledger.read().horizon(), Micros::from_secs(500), "{start}");
        }
    }

    /// A node that loses its disk in the next epoch rejects changes that are older than this time.
    #[tokio::test(start_paused = true)]
    async fn versions_behind_the_last_heartbeat_count_among_those_of_an_epoch() {
        let disk = Default::default();
        capture(&process(&disk), &log(&[(HEARTBEAT, 500), (&[1], 700)]));
        assert_eq!(restored(&disk).versions_to(), Micros::from_secs(700));
    }
}

//! Shares an instance's ledger of row versions between capture, which writes it, and the shards, which read
//! it to resolve conflicts. A shard can also wait until the ledger has reached a binlog position, or until a
//! mark that its direction wrote has appeared in the binlog.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::task::JoinError;
use weft_core::capture::ledger::{Ledger, LedgerView, SUB_MAPS};
use weft_core::capture::mark::Epoch;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;

use crate::offload::offload;
use crate::shared_cell::SharedCell;

/// One writer (the capture), many readers (the shards that apply to this instance).
pub struct SharedLedger {
    ledger: RwLock<Ledger>,
    read_to: watch::Sender<ReadTo>,
    probes: watch::Sender<Probes>,
    /// Why capture is stopped and needs an operator.
    stop_reason: watch::Sender<Option<Reason>>,
    /// Held during slow work on the ledger and its files.
    turn: Arc<Mutex<()>>,
    /// Held while a checkpoint is saved.
    saving: std::sync::Mutex<()>,
    /// The capture position at which versions were lost. It is cleared once the tables are marked as
    /// unverified.
    pub(super) unreported_loss: SharedCell<Option<Scn>>,
}

/// The server whose binlog is read, and the position reached. Positions of different servers cannot be
/// compared.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct ReadTo {
    server_id: u32,
    position: LogPosition,
    /// Increases each time capture starts on this node.
    capture: u64,
    /// Increases whenever something is read or stamped, even in the middle of a transaction.
    steps: u64,
}

/// The marks that have appeared in the binlog of one server.
#[derive(Debug, Default)]
struct Probes {
    server_id: u32,
    /// The newest epoch seen, by channel and source.
    seen: HashMap<(String, String), Epoch>,
}

impl SharedLedger {
    pub fn new(ledger: Ledger) -> SharedLedger {
        let (read_to, _) = watch::channel(ReadTo::default());
        let (probes, _) = watch::channel(Probes::default());
        SharedLedger {
            ledger: RwLock::new(ledger),
            read_to,
            probes,
            stop_reason: watch::Sender::new(None),
            turn: Arc::default(),
            saving: std::sync::Mutex::default(),
            unreported_loss: SharedCell::default(),
        }
    }

    /// Runs work that blocks on the disk, one piece at a time. The work continues if the future is dropped,
    /// and [`SharedLedger::idle`] then waits for it.
    ///
    /// # Errors
    /// The work panicked.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let turn = self.turn.clone().lock_owned().await;
        let work = move || {
            let _turn = turn;
            work()
        };
        offload(work).await
    }

    /// Ensures that only one checkpoint is saved at a time, and none while the history is being deleted. It
    /// is a separate lock because the next actor need not wait for a checkpoint, which is a state of the same
    /// history.
    pub(super) fn saving(&self) -> std::sync::MutexGuard<'_, ()> {
        self.saving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until all [blocking](SharedLedger::blocking) work has finished, so that another actor can take
    /// over.
    pub async fn idle(&self) {
        drop(self.turn.lock().await);
    }

    /// Records why capture is stopped. `None` means that it runs.
    pub fn set_stop_reason(&self, why: Option<Reason>) {
        self.stop_reason.send_replace(why);
    }

    /// Whether capture is stopped and needs an operator.
    pub fn is_capture_stopped(&self) -> bool {
        self.stop_reason.borrow().is_some()
    }

    /// Waits until capture is stopped, and returns the reason.
    pub async fn wait_until_stopped(&self) -> Reason {
        let mut stop_reason = self.stop_reason.subscribe();
        match stop_reason.wait_for(Option::is_some).await.map(|why| why.clone()) {
            Ok(Some(why)) => why,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Locks the ledger for reading. A poisoned lock is ignored, because a panicking writer leaves only
    /// complete entries.
    pub fn read(&self) -> RwLockReadGuard<'_, Ledger> {
        self.ledger.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest version of the key; None if it was not changed since the horizon.
    pub fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.read().newest(key)
    }

    /// The time of the newest version of any key. It scans the whole ledger, and releases the lock between
    /// sub-maps.
    pub fn newest_time(&self) -> Micros {
        (0..SUB_MAPS).filter_map(|at| self.read().newest_time(at)).max().unwrap_or_default()
    }

    /// Runs `change` on the ledger. Only the capture calls it.
    pub fn write<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        change(&mut self.lock())
    }

    pub(super) fn lock(&self) -> RwLockWriteGuard<'_, Ledger> {
        self.ledger.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that capture resumes at `position` in this server's binlog. If the server has changed, the
    /// marks seen so far are forgotten.
    pub fn follow(&self, server_id: u32, position: LogPosition) {
        self.probes.send_if_modified(|probes| {
            if probes.server_id != server_id {
                *probes = Probes { server_id, seen: HashMap::new() };
            }
            false
        });
        self.read_to.send_modify(|current| {
            let capture = current.capture + 1;
            *current = ReadTo { server_id, position, capture, steps: 0 };
        });
    }

    /// Announces that the ledger has everything up to this position of the current server's binlog. This also
    /// counts as progress.
    pub fn announce(&self, position: LogPosition) {
        self.read_to.send_modify(|current| (current.position, current.steps) = (position, current.steps + 1));
    }

    /// Announces that capture is making progress within a long transaction.
    pub fn note_progress(&self) {
        self.read_to.send_modify(|current| current.steps += 1);
    }

    /// How far the binlog was read.
    pub fn read_to(&self) -> LogPosition {
        self.read_to.borrow().position
    }

    /// The server whose binlog is read; 0 before the first.
    pub fn server_id(&self) -> u32 {
        self.read_to.borrow().server_id
    }

    /// Waits until the ledger has passed `position` in this server's binlog. Returns false after `timeout`.
    pub async fn passed(&self, server_id: u32, position: LogPosition, timeout: Duration) -> bool {
        let mut read_to = self.read_to.subscribe();
        let reached =
            read_to.wait_for(|current| current.server_id == server_id && current.position >= position);
        matches!(tokio::time::timeout(timeout, reached).await, Ok(Ok(_)))
    }

    /// Waits until the ledger has passed `position` in this server's binlog, as long as capture makes
    /// progress. Returns false if nothing was read for `still`, or if capture has restarted, because it may
    /// then fail at the same event again.
    pub async fn passed_while_it_reads(
        &self,
        server_id: u32,
        position: LogPosition,
        still: Duration,
    ) -> bool {
        let mut read_to = self.read_to.subscribe();
        let began = *read_to.borrow_and_update();
        loop {
            let now = *read_to.borrow_and_update();
            if now.server_id != server_id || now.capture != began.capture {
                return false;
            }
            if now.position >= position {
                return true;
            }
            if !matches!(tokio::time::timeout(still, read_to.changed()).await, Ok(Ok(()))) {
                return false;
            }
        }
    }

    /// Records that a mark of this channel has appeared in the binlog.
    pub fn mark_seen(&self, channel: &str, source: &str, epoch: Epoch) {
        self.probes.send_if_modified(|probes| {
            let newest = probes.seen.entry((channel.to_owned(), source.to_owned())).or_default();
            let newer = epoch > *newest;
            *newest = epoch.max(*newest);
            newer
        });
    }

    /// Forgets this channel's marks before a recovery writes its own. A server that has lost its last commits
    /// hands out the same epochs again, so a mark from the lost history would be mistaken for the new one.
    pub fn forget_marks(&self, channel: &str, source: &str) {
        self.probes.send_modify(|probes| {
            probes.seen.remove(&(channel.to_owned(), source.to_owned()));
        });
    }

    /// Waits until a mark of this channel with at least this epoch has appeared in this server's binlog.
    /// Returns false after `timeout`.
    pub async fn probe_returned(
        &self,
        server_id: u32,
        (channel, source): (&str, &str),
        epoch: Epoch,
        timeout: Duration,
    ) -> bool {
        let key = (channel.to_owned(), source.to_owned());
        let mut probes = self.probes.subscribe();
        let returned = probes.wait_for(|probes| {
            probes.server_id == server_id && probes.seen.get(&key).is_some_and(|seen| *seen >= epoch)
        });
        matches!(tokio::time::timeout(timeout, returned).await, Ok(Ok(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target crashed and lost the commit that raised the epoch to 8. The next recovery raised it to 8
    /// again, while capture was stopped because of the lost commits.
    #[tokio::test(start_paused = true)]
    async fn a_mark_from_before_the_recovery_is_not_its_probe() {
        let ledger = SharedLedger::new(Ledger::default());
        let returned =
            |epoch| ledger.probe_returned(1, ("orders", "sh.main"), Epoch(epoch), Duration::from_secs(30));
        ledger.follow(1, LogPosition::default());
        ledger.mark_seen("orders", "sh.main", Epoch(8));
        assert!(returned(8).await);
        ledger.forget_marks("orders", "sh.main");
        assert!(!returned(8).await);
        ledger.mark_seen("orders", "sh.main", Epoch(8));
        assert!(returned(8).await);
    }

    const SOON: Duration = Duration::from_millis(20);

    fn at(log_pos: u64) -> LogPosition {
        LogPosition { log_index: 1, log_pos }
    }

    /// Reading one of the target's transactions takes a minute, while a shard that has written a hundred
    /// parts waits for it.
    #[tokio::test(start_paused = true)]
    async fn a_ledger_is_awaited_while_its_binlog_is_read_and_no_longer() {
        let ledger = Arc::new(SharedLedger::new(Ledger::default()));
        let passed = |log_pos| {
            let ledger = ledger.clone();
            tokio::spawn(async move { ledger.passed_while_it_reads(1, at(log_pos), 10 * SECOND).await })
        };
        ledger.follow(1, at(4));
        let long = passed(900);
        for _ in 0..12 {
            tokio::time::sleep(5 * SECOND).await;
            ledger.note_progress();
        }
        assert!(!long.is_finished());
        ledger.announce(at(900));
        assert!(long.await.expect("no panic"));
        let stands = passed(1_000);
        tokio::time::sleep(9 * SECOND).await;
        assert!(!stands.is_finished());
        assert!(!stands.await.expect("no panic"), "nothing is read any more");
        let begun_anew = passed(1_000);
        tokio::time::sleep(SECOND).await;
        ledger.follow(1, at(900));
        assert!(!begun_anew.await.expect("no panic"), "it may fail again and again");
    }

    const SECOND: Duration = Duration::from_secs(1);

    /// The former primary had a later position and had seen the epoch raised. Its replica did not get that
    /// far, so the same epoch was raised again after the promotion.
    #[tokio::test]
    async fn neither_position_nor_probe_of_one_server_counts_for_another() {
        let ledger = SharedLedger::new(Ledger::default());
        ledger.follow(1, at(4));
        ledger.announce(at(900));
        ledger.mark_seen("orders", "bj.main", Epoch(7));
        assert!(ledger.passed(1, at(900), SOON).await && !ledger.passed(2, at(100), SOON).await);
        ledger.follow(2, at(50));
        assert!(!ledger.passed(2, at(100), SOON).await && !ledger.passed(1, at(4), SOON).await);
        let probe = ("orders", "bj.main");
        assert!(!ledger.probe_returned(2, probe, Epoch(7), SOON).await);
        ledger.mark_seen("orders", "bj.main", Epoch(7));
        assert!(ledger.probe_returned(2, probe, Epoch(7), SOON).await);
        assert!(!ledger.probe_returned(1, probe, Epoch(7), SOON).await);
        ledger.follow(2, at(60));
        assert!(ledger.probe_returned(2, probe, Epoch(7), SOON).await, "a reconnect forgets nothing");
    }
}

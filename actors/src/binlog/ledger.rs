//! The ledger of one instance, shared between the capture that writes it and the shards that ask it.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::task::JoinError;
use weft_core::key_hash::KeyHash;
use weft_core::ledger::{Ledger, LedgerView, SUB_MAPS};
use weft_core::mark::Epoch;
use weft_core::scn::{LogPosition, Scn};
use weft_core::stop::Reason;
use weft_core::time::Micros;
use weft_core::version::Version;

use crate::board::Board;
use crate::offload::offload;

/// One writer (the capture), many readers (the shards that apply to this instance).
pub struct SharedLedger {
    ledger: RwLock<Ledger>,
    read_to: watch::Sender<ReadTo>,
    probes: watch::Sender<Probes>,
    /// Why the capture that writes it goes no further before a person has seen to it.
    standstill: watch::Sender<Option<Reason>>,
    /// Held by slow work on the ledger and on what belongs to it.
    turn: Arc<Mutex<()>>,
    /// Held while a checkpoint is saved.
    saving: std::sync::Mutex<()>,
    /// Versions were given up when capture had come this far, and the tables are not marked as unverified yet.
    pub(super) unreported_loss: Board<Option<Scn>>,
}

/// How far which server's binlog was read. Positions of two servers say nothing about each other.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct ReadTo {
    server_id: u32,
    position: LogPosition,
    /// Rises with each capture that goes on here.
    capture: u64,
    /// Rises whenever something was read or stamped, be it in the midst of a transaction.
    steps: u64,
}

/// The marks that came by in the binlog of this server.
#[derive(Debug, Default)]
struct Probes {
    server_id: u32,
    /// By channel and source: the newest epoch seen.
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
            standstill: watch::Sender::new(None),
            turn: Arc::default(),
            saving: std::sync::Mutex::default(),
            unreported_loss: Board::default(),
        }
    }

    /// Runs work that waits for disks, one at a time. It goes on when nobody waits for it any more, and then
    /// [`SharedLedger::idle`] does.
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

    /// One checkpoint is saved at a time, and none while what it is of is dropped. Apart from the rest, as
    /// another owner need not wait for it: it holds a moment of the same history.
    pub(super) fn saving(&self) -> std::sync::MutexGuard<'_, ()> {
        self.saving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until no such work is left, so that another owner can go on.
    pub async fn idle(&self) {
        drop(self.turn.lock().await);
    }

    /// The capture says that it stands still, and why, or that it runs.
    pub fn stand_still(&self, why: Option<Reason>) {
        self.standstill.send_replace(why);
    }

    /// Whether the capture stands still now.
    pub fn is_at_standstill(&self) -> bool {
        self.standstill.borrow().is_some()
    }

    /// Waits until the capture stands still; says why.
    pub async fn stands_still(&self) -> Reason {
        let mut standstill = self.standstill.subscribe();
        match standstill.wait_for(Option::is_some).await.map(|why| why.clone()) {
            Ok(Some(why)) => why,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// For asking. A panic of the writer leaves whole entries behind, so a poisoned lock is read on.
    pub fn read(&self) -> RwLockReadGuard<'_, Ledger> {
        self.ledger.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest version of the key; None if it was not changed since the horizon.
    pub fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.read().newest(key)
    }

    /// The time of the newest version of any key. Looks at all, and lets the capture in between.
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

    /// The capture goes on with this server's binlog at `position`. Another server than before has yet
    /// to show everything: its position, and the marks.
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

    /// Announces that everything up to this position of the followed server's binlog is in the ledger, and that
    /// more was read.
    pub fn announce(&self, position: LogPosition) {
        self.read_to.send_modify(|current| (current.position, current.steps) = (position, current.steps + 1));
    }

    /// The capture gets on with a transaction that takes long.
    pub fn gets_on(&self) {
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

    /// Waits until the ledger has passed `position` of this server; false if it did not within
    /// `timeout`.
    pub async fn passed(&self, server_id: u32, position: LogPosition, timeout: Duration) -> bool {
        let mut read_to = self.read_to.subscribe();
        let reached =
            read_to.wait_for(|current| current.server_id == server_id && current.position >= position);
        matches!(tokio::time::timeout(timeout, reached).await, Ok(Ok(_)))
    }

    /// Waits until the ledger has passed `position` of this server, for as long as its binlog is read; false if nothing
    /// was for `still`, or another capture began, which may meet again what the one before failed at.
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

    /// Notes that a mark of this channel came by in the binlog.
    pub fn mark_seen(&self, channel: &str, source: &str, epoch: Epoch) {
        self.probes.send_if_modified(|probes| {
            let newest = probes.seen.entry((channel.to_owned(), source.to_owned())).or_default();
            let newer = epoch > *newest;
            *newest = epoch.max(*newest);
            newer
        });
    }

    /// Forgets the marks of this channel that came by: before a recovery writes its own. A server that
    /// lost its last commits gives the same epochs out again, and a mark from the history that it lost
    /// would pass for one that came back.
    pub fn forget_marks(&self, channel: &str, source: &str) {
        self.probes.send_modify(|probes| {
            probes.seen.remove(&(channel.to_owned(), source.to_owned()));
        });
    }

    /// Waits until a mark of this channel with at least this epoch has come back in the binlog of this
    /// server; false if none did within `timeout`.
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

    /// The target crashed and lost the commit that raised the epoch to 8; the next recovery raised it to
    /// 8 again, while the capture stood still at the lost history.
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

    /// A transaction of the target takes a minute to be read; what waits for it has written a hundred parts.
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
            ledger.gets_on();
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

    /// The server before had read further, and had seen the same epoch raised: its replica did not get
    /// that far, and the epoch was raised again there.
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

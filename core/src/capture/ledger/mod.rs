//! The ledger: a map from each recently changed row key to its newest version in an instance's binlog.
//! Capture uses it to assign increasing versions, and the applier uses it to detect and decide conflicts.
//!
//! The ledger depends only on the binlog up to an SCN, and never on when that was read. All nodes that read
//! the same binlog therefore have the same ledger and assign the same versions.
//!
//! Entries expire when they are older than the *horizon*, which trails the clock by the conflict window. An
//! expired entry is invisible at once, even before the sweep has freed it, so the speed of the sweep affects
//! only memory use.

pub mod checkpoint;
pub mod clock_jump;
pub mod columns;
pub mod compensations;
pub mod rekeyed;
mod table;

use std::sync::Arc;

pub use table::OWN_BLOCK_BYTES;

use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::scn::Scn;
use crate::common::time::{JUMP_MAX_US, Micros};
use crate::common::version::Version;
use table::VersionTable;

/// The read-only interface of a ledger, for the code that decides conflicts.
pub trait LedgerView {
    /// The newest version of the key; None if it was not changed since the horizon.
    fn newest(&self, key: &KeyHash) -> Option<Version>;
    /// Entries older than this time have expired, so conflicts of older changes can no longer be decided.
    fn horizon(&self) -> Micros;
    /// A time that no site's horizon has reached, for evictions.
    fn eviction_floor(&self) -> Micros;
    /// The time of the instance's last heartbeat.
    fn now(&self) -> Option<Micros> {
        None
    }
    /// While a large transaction is applied: the version that one of its earlier parts found the key to have
    /// already.
    fn came_again(&self, _key: &KeyHash) -> Option<Version> {
        None
    }
    /// When capture last resumed after a gap. The ledger may lack changes from before that time.
    fn gap_end(&self) -> Option<Micros> {
        self.newest(&GAP_END).map(|version| version.time)
    }
    /// Prefetches the keys that will be looked up next.
    fn fetch(&self, _keys: &mut dyn Iterator<Item = KeyHash>) {}
}

/// The key under which the end of a gap is stored. It is an ordinary entry, so checkpoints and followers keep
/// it and it expires like a row. The value is part of the stored formats.
pub const GAP_END: KeyHash = KeyHash(1);

/// Number of sub-maps. Keys are spread by their first byte, so that no growth, sweep or checkpoint
/// step touches more than a 256th of the ledger.
pub const SUB_MAPS: usize = 256;

/// Maps keys to their newest version. It holds ten million keys and more, at 33 to 42 bytes each.
///
/// Sub-maps are shared with running checkpoints and are copied on write. A checkpoint of a live ledger is
/// therefore exact, and costs the writer at most one copy of each sub-map.
#[derive(Debug, Clone)]
pub struct Ledger {
    sub_maps: Vec<Arc<VersionTable>>,
    scn: Scn,
    horizon: Micros,
    /// No older change can still arrive, so older versions of [`columns`] are swept.
    columns_horizon: Micros,
    heartbeat: Option<Micros>,
    /// The first heartbeat since the ledger was created or loaded.
    first_heartbeat: Option<Micros>,
    /// Length of the conflict window.
    window_us: Option<u64>,
    /// The time of the newest version that was ever recorded, for [`rekeyed`].
    greatest_time: Micros,
    /// The next sub-map to sweep, or `SUB_MAPS` if the sweep is finished.
    sweep: usize,
    /// Whether entries were recorded since the last complete transaction.
    has_open_transaction: bool,
}

impl Default for Ledger {
    fn default() -> Ledger {
        Ledger {
            sub_maps: (0..SUB_MAPS).map(|_| Arc::new(VersionTable::default())).collect(),
            scn: Scn::ZERO,
            horizon: Micros::ZERO,
            columns_horizon: Micros::ZERO,
            heartbeat: None,
            first_heartbeat: None,
            window_us: None,
            greatest_time: Micros::ZERO,
            sweep: SUB_MAPS,
            has_open_transaction: false,
        }
    }
}

impl Ledger {
    /// Records `version` for the key unless a greater one is known, and returns the previous
    /// [newest](LedgerView::newest) version. [`KeyHash::NONE`] and versions older than the horizon are not
    /// stored.
    pub fn record(&mut self, key: KeyHash, version: Version) -> Option<Version> {
        if key == KeyHash::NONE || version.time < self.horizon {
            return self.newest(&key);
        }
        self.has_open_transaction = true;
        if key != GAP_END {
            self.greatest_time = self.greatest_time.max(version.time);
        }
        let before = Arc::make_mut(&mut self.sub_maps[sub_map_of(key)]).record(key, version);
        before.filter(|before| before.time >= self.horizon)
    }

    /// Records that capture resumes at this time after a gap. See [`LedgerView::gap_end`].
    pub fn note_gap_end(&mut self, now: Micros) {
        let has_open_transaction = self.has_open_transaction;
        self.record(GAP_END, Version::new(now, InstanceId(0)));
        self.has_open_transaction = has_open_transaction;
    }

    /// Whether the ledger has entries of an unfinished transaction. If that transaction were stamped again,
    /// it would get different versions, because its rows would be raised above their own entries.
    pub fn is_midway(&self) -> bool {
        self.has_open_transaction
    }

    /// Number of entries held in memory, those below the horizon included until they are swept.
    pub fn len(&self) -> usize {
        self.sub_maps.iter().map(|table| table.len()).sum()
    }

    /// The time of the newest version in one of the [`SUB_MAPS`].
    pub fn newest_time(&self, sub_map: usize) -> Option<Micros> {
        let of_rows = self.sub_maps[sub_map].iter().filter(|(key, _)| *key != GAP_END);
        of_rows.map(|(_, version)| version.time).max()
    }

    /// Whether no entry is held.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory of the entries, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.sub_maps.iter().map(|table| table.size_bytes()).sum()
    }

    /// Raises the horizon to `before`, and starts a sweep. Entries of exactly that time stay. The memory is
    /// freed by [`Ledger::sweep`]. The horizon never decreases.
    pub fn raise_horizon(&mut self, before: Micros) {
        if before > self.horizon {
            self.horizon = before;
            self.sweep = 0;
        }
    }

    /// Adopts the horizon of another ledger of the same binlog, but only as far as this ledger's heartbeats
    /// allow. The other ledger may be ahead, and it stamped the transactions that come next before its
    /// horizon got that far.
    pub fn follow_horizon(&mut self, horizon: Micros, window_us: u64) {
        let allowed = self.heartbeat.map_or(Micros::ZERO, |heartbeat| heartbeat.minus(window_us));
        match horizon <= allowed && horizon > Micros::ZERO {
            true => self.note_passed(horizon.plus(window_us), window_us),
            false => self.raise_horizon(horizon.min(allowed)),
        }
    }

    /// Records that this binlog and every inbound channel have passed `time`, and raises the horizon to one
    /// conflict window before it.
    pub fn note_passed(&mut self, time: Micros, window_us: u64) {
        // A version is at most `JUMP_MAX_US` older than its heartbeat. The factor 2 is a safety margin.
        self.columns_horizon = self.columns_horizon.max(time.minus(2 * JUMP_MAX_US));
        self.raise_horizon(time.minus(window_us));
    }

    /// Sweeps the next sub-map, and returns how many entries were dropped. Returns `None` once the sweep is
    /// finished.
    pub fn sweep(&mut self) -> Option<usize> {
        let table = self.sub_maps.get_mut(self.sweep)?;
        self.sweep += 1;
        let is_stale = |key: KeyHash, version: Version| {
            version.time < self.horizon || version.time < self.columns_horizon && columns::is_short_lived(key)
        };
        let stale = table.iter().filter(|(key, version)| is_stale(*key, *version)).count();
        if stale > 0 {
            *table = Arc::new(table.without(is_stale));
        }
        Some(stale)
    }

    /// How far the horizon may be raised. The result is one conflict window (`window_us`) before the earlier
    /// of two times: the last heartbeat in this binlog, and the source time that every inbound channel has
    /// passed (`inbound`).
    ///
    /// The window is needed before `inbound` too, because a change after a watermark may be older than the
    /// watermark's time. Commit times can be the start of a statement in whole seconds, whereas heartbeats
    /// have the current time in microseconds.
    pub fn horizon_at(heartbeat: Micros, inbound: Micros, window_us: u64) -> Micros {
        heartbeat.min(inbound).minus(window_us)
    }

    /// Raises the horizon to `before`, sweeps all sub-maps at once, and returns how many entries were
    /// dropped.
    pub fn expire(&mut self, before: Micros) -> usize {
        self.raise_horizon(before);
        std::iter::from_fn(|| self.sweep()).sum()
    }

    /// The SCN up to which (inclusive) the binlog is in the ledger.
    pub fn scn(&self) -> Scn {
        self.scn
    }

    /// Notes that everything up to this SCN (inclusive) is recorded, and nothing after it. A lower SCN than
    /// before is ignored, because a capture that resumes at the newest frame rereads transactions that left
    /// no frame.
    pub fn advance(&mut self, scn: Scn) {
        self.scn = self.scn.max(scn);
        self.has_open_transaction = false;
    }

    /// Returns a copy that is rewound to `scn` and this heartbeat. `keys` has the version, if any, that each
    /// affected key had then. The horizon is unchanged.
    pub(crate) fn set_back(
        &self,
        scn: Scn,
        heartbeat: Option<Micros>,
        keys: &KeyMap<Option<Version>>,
    ) -> Ledger {
        let without = |table: &Arc<VersionTable>| Arc::new(table.without(|key, _| keys.contains_key(&key)));
        let mut ledger = Ledger { sub_maps: self.sub_maps.iter().map(without).collect(), ..self.clone() };
        for (key, version) in keys.iter().filter_map(|(key, version)| Some((*key, (*version)?))) {
            ledger.record(key, version);
        }
        let greatest_time =
            (0..SUB_MAPS).filter_map(|at| ledger.newest_time(at)).max().unwrap_or(Micros::ZERO);
        Ledger { scn, heartbeat, first_heartbeat: None, has_open_transaction: false, greatest_time, ..ledger }
    }

    /// Time of the last heartbeat seen in the binlog.
    pub fn heartbeat(&self) -> Option<Micros> {
        self.heartbeat
    }

    /// Sets the length of the conflict window, in microseconds.
    pub fn set_window(&mut self, window_us: u64) {
        self.window_us = Some(window_us);
    }

    /// The length of the conflict window in microseconds, or `None` if it has not been set.
    pub fn window_us(&self) -> Option<u64> {
        self.window_us
    }

    /// Records a heartbeat from the binlog. If the time went backwards, the clock is assumed to have been
    /// ahead and to be correct now. The exception is a time before what all sites had reached when the
    /// horizon was raised. Then the clock is wrong now, and the heartbeat is ignored, because new writes
    /// would be older than other sites remember.
    pub fn note_heartbeat(&mut self, written: Micros) {
        let reached = self.window_us.map_or(Micros(u64::MAX), |window_us| self.horizon.plus(window_us));
        let before = self.heartbeat.filter(|before| written < *before && written < reached);
        self.first_heartbeat.get_or_insert(self.heartbeat.unwrap_or(written));
        self.heartbeat = Some(before.unwrap_or(written));
    }
}

impl LedgerView for Ledger {
    fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.sub_maps[sub_map_of(*key)].get(*key).filter(|version| version.time >= self.horizon)
    }

    fn horizon(&self) -> Micros {
        self.horizon
    }

    fn now(&self) -> Option<Micros> {
        self.heartbeat
    }

    /// Half a conflict window before the last heartbeat.
    ///
    /// A site that receives the eviction has passed nothing newer in this binlog, and its horizon is a whole
    /// window earlier. This ledger's own horizon says nothing about theirs, because it stalls while a link
    /// into this site is down, and theirs do not. Only if the window is unknown is the result halfway between
    /// this horizon and the heartbeat.
    fn eviction_floor(&self) -> Micros {
        let heartbeat = self.heartbeat.unwrap_or(self.horizon);
        let halfway = self.horizon.plus(heartbeat.since(self.horizon) / 2);
        self.window_us.map_or(halfway, |window_us| heartbeat.minus(window_us / 2).max(self.horizon))
    }

    /// Each lookup is a cache miss. Lookups that are each followed by a decision wait for memory one after
    /// the other, whereas these independent reads overlap.
    fn fetch(&self, keys: &mut dyn Iterator<Item = KeyHash>) {
        let touched = keys.fold(0_u32, |all, key| all ^ self.sub_maps[sub_map_of(key)].touch(key));
        std::hint::black_box(touched);
    }
}

fn sub_map_of(key: KeyHash) -> usize {
    (key.0 >> 120) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(time: u64) -> Version {
        Version::new(Micros(time), InstanceId(1))
    }

    fn key(n: u64) -> KeyHash {
        KeyHash(xxhash_rust::xxh3::xxh3_128(&n.to_be_bytes()))
    }

    #[test]
    fn the_newest_version_of_a_key_is_kept_whatever_the_order() {
        let mut ledger = Ledger::default();
        ledger.record(key(1), version(20));
        ledger.record(key(1), version(10));
        assert_eq!(ledger.newest(&key(1)), Some(version(20)));
        ledger.record(key(1), version(20).evicted());
        ledger.record(key(1), version(20));
        assert_eq!(ledger.newest(&key(1)), Some(version(20).evicted()));
        assert_eq!(ledger.newest(&key(2)), None);
    }

    #[test]
    fn the_end_of_a_gap_is_no_version_and_goes_with_the_horizon() {
        let mut ledger = Ledger::default();
        ledger.note_gap_end(Micros(50));
        assert_eq!((ledger.gap_end(), ledger.is_midway()), (Some(Micros(50)), false));
        assert!((0..SUB_MAPS).all(|at| ledger.newest_time(at).is_none()));
        ledger.expire(Micros(51));
        assert_eq!(ledger.gap_end(), None);
    }

    #[test]
    fn rows_without_a_key_are_not_kept() {
        let mut ledger = Ledger::default();
        ledger.record(KeyHash::NONE, version(1));
        assert!(ledger.is_empty());
    }

    #[test]
    fn an_entry_below_the_horizon_is_gone_before_its_memory_is() {
        let mut ledger = Ledger::default();
        for n in 0..1000 {
            ledger.record(key(n), version(n));
        }
        ledger.raise_horizon(Micros(600));
        assert_eq!(ledger.newest(&key(599)), None);
        assert_eq!(ledger.newest(&key(600)), Some(version(600)));
        assert_eq!(ledger.len(), 1000);
        assert_eq!(ledger.expire(Micros(600)), 600);
        assert_eq!((ledger.len(), ledger.horizon()), (400, Micros(600)));
        assert!((600..1000).all(|n| ledger.newest(&key(n)) == Some(version(n))));
        assert_eq!(ledger.sweep(), None);
        ledger.record(key(1), version(1));
        assert_eq!(ledger.len(), 400);
    }

    /// The follower lags by more than the conflict window, and is promoted.
    #[test]
    fn a_follower_that_is_late_keeps_what_the_next_stamps_need() {
        let (window_us, mut late) = (60_000_000, Ledger::default());
        late.follow_horizon(Micros::from_secs(940), window_us);
        assert_eq!(late.horizon(), Micros::ZERO, "it has seen no heartbeat");
        late.note_heartbeat(Micros::from_secs(100));
        late.record(key(1), version(99_000_000));
        late.follow_horizon(Micros::from_secs(940), window_us);
        assert_eq!(late.newest(&key(1)), Some(version(99_000_000)));
        assert_eq!(late.horizon(), Micros::from_secs(40));
        late.follow_horizon(Micros::from_secs(30), window_us);
        assert_eq!(late.horizon(), Micros::from_secs(40), "a horizon never falls");
    }

    /// A link is cut for longer than the window. When it heals, a heartbeat of 10.9 s is applied, then
    /// comes a transaction that began at 10.4 s, stamped in whole seconds: it must not be refused.
    #[test]
    fn what_follows_a_heartbeat_after_a_long_cut_is_not_below_the_horizon() {
        let (heartbeat, passed) = (Micros::from_secs(500), Micros(10_900_000));
        let mut ledger = Ledger::default();
        ledger.raise_horizon(Ledger::horizon_at(heartbeat, passed, 60_000_000));
        assert!(ledger.horizon() <= Micros::from_secs(10));
        ledger.raise_horizon(Ledger::horizon_at(heartbeat, heartbeat.plus(5), 60_000_000));
        assert_eq!(ledger.horizon(), Micros::from_secs(440));
    }

    /// A clock was twelve days ahead for a moment. Until it was as late as that, all changes of the site won over
    /// later ones of others, and rows that it evicted stayed away whatever was done to them.
    #[test]
    fn a_clock_that_was_ahead_is_forgotten_once_it_is_right_and_one_that_is_behind_is_not_believed() {
        let (day, now) = (86_400_000_000, Micros::from_secs(100 * 86_400));
        let mut ledger = Ledger::default();
        ledger.set_window(7 * day);
        ledger.note_heartbeat(now);
        ledger.raise_horizon(Ledger::horizon_at(now, now, 7 * day));
        ledger.note_heartbeat(now.plus(12 * day));
        ledger.raise_horizon(Ledger::horizon_at(now.plus(12 * day), now.plus(1), 7 * day));
        ledger.note_heartbeat(now.plus(2));
        assert_eq!(ledger.heartbeat(), Some(now.plus(2)));
        assert!(ledger.eviction_floor() < now);
        ledger.note_heartbeat(now.minus(12 * day));
        assert_eq!(ledger.heartbeat(), Some(now.plus(2)));
    }

    /// The link from the third site to this one is cut for ten windows, so this horizon stands still;
    /// the second site's follows the clock. An eviction decided here must be above it there.
    #[test]
    fn an_eviction_decided_while_a_link_is_cut_is_above_every_horizon() {
        let (window_us, now) = (60_000_000, Micros::from_secs(1_000));
        let mut here = Ledger::default();
        here.set_window(window_us);
        here.note_heartbeat(now);
        here.raise_horizon(Ledger::horizon_at(now, Micros::from_secs(400), window_us));
        let there = Ledger::horizon_at(now, now, window_us);
        assert!(here.horizon() < there && here.eviction_floor() > there);
    }

    #[test]
    fn a_key_takes_at_most_forty_bytes_or_little_more() {
        let mut ledger = Ledger::default();
        for n in 0..300_000 {
            ledger.record(key(n), version(n));
            if n > 100_000 && n % 1000 == 0 {
                let each = ledger.size_bytes() / ledger.len();
                assert!((28..=42).contains(&each), "{each} bytes a key at {n}");
            }
        }
    }
}

//! Applies one batch of units on one shard, as one transaction at the target.
//!
//! [`Apply`] is a state machine that does no I/O. It is given the outcome of each step, and returns the next
//! step. Under last-write-wins, the usual steps are:
//!
//! `Begin, Lock, ReadPosition, AwaitLedger, [ReadRows], WriteMark, Write, [RecordConflicts], Commit, Done`
//!
//! - The rows are locked before the target's binlog position is read, and conflicts are decided once the
//!   ledger has passed that position. Nothing that the decision depends on can then change before the commit.
//! - A missing row cannot be locked. If the batch deletes one, it restarts under REPEATABLE READ, whose gap
//!   locks keep inserts out. An insert relies on the duplicate key error instead. However, the row may have
//!   been inserted *and deleted* in between, or another channel may have deleted it while it was missing. A
//!   batch that inserted rows therefore checks the ledger again after `Write`, when those rows are locked.
//! - After a duplicate key, the batch restarts and also locks the holders of all its unique values (see
//!   `unique_plan`). If it would have to evict a row, it may first ask for the changes that follow. If only the
//!   server can compare the values, two rows of a batch may clash unnoticed. Its transactions are then
//!   applied one at a time, because the rows of one transaction did not clash at the source.
//! - A one-way channel has no conflict rule, and neither locks nor waits. If a row is not as expected, the
//!   batch restarts, looks up which rows exist, and writes accordingly. If a unique value is taken even then,
//!   see `stale_rows`.
//! - If the target relays changes, another `WriteMark` follows `Write`, with the changes that the server may
//!   not have logged.
//! - The parts of a large transaction go through the same steps inside one transaction at the target, each
//!   with its own mark. All but the last end with `NeedPart` instead of `Commit`. A part that has to restart
//!   rolls back to the savepoint after its mark. A part waits out delays that would make another batch roll
//!   back, because a retry would repeat all the work and meet the same delay (see [`Apply::waits_on`]). A row
//!   that clashes in a unique key is postponed, because a later part may release the value. It joins the next
//!   part that changes it, or else the last part.
//! - A batch that removes parent rows is written in stages, each followed by its cascades. See `cascade`.
//! - A chunk of a copy inserts the missing rows. See `copy_plan`.
//! - The changes of tables without a primary key are added to the finished plan. See `keyless`.
//! - A row that may have been written without the ledger's knowledge is read before it is replaced. See
//!   `unversioned_rows`.
//! - If the target merges, rows with concurrent changes are read and merged before the batch is planned. See
//!   `merging`. After a duplicate key, merged rows may be tried out on the server first.

mod batcher;
mod cannot_plan;
mod carried_events;
mod cascade;
mod change;
mod comparable;
mod compensating_writes;
mod copy_plan;
mod keyless;
mod ledger_views;
mod merge_steps;
mod merging;
mod plan;
mod rekeyed;
mod stale_rows;
mod steps;
mod unique_plan;
mod unversioned_rows;

pub use batcher::{Batch, Batcher};
pub use carried_events::{RowEvents, flavour_of, row_events};
pub use stale_rows::StaleTables;

use std::collections::HashSet;
use std::sync::Arc;

use crate::apply::applier::merge::Merging;
use crate::apply::applier::step::{Isolation, Outcome, Report, RetryCause, Step};
use crate::capture::ledger::LedgerView;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::scn::LogPosition;
use crate::common::scn::Scn;
use crate::common::stop::Stop;
use crate::common::time::Micros;
use crate::common::version::Version;
use crate::transport::channel::runs::ShardRuns;
use crate::transport::delivery::Unit;
use crate::transport::filter::decide::ConflictRule;
use cannot_plan::CannotPlan;
use carried_events::EventCarrier;
use change::{Change, Changes};
use plan::Plan;

/// The limit for the raw bytes of earlier parts that stay in memory for their postponed rows. Above it,
/// clashes in unique keys are decided within each part.
const POSTPONED_BYTES_MAX: usize = 64 << 20;
/// How many lock wait timeouts a part of a large transaction accepts before all parts are rolled back. The
/// other session may be waiting for our rows in a way that the server does not detect as a deadlock, as an
/// `ALTER TABLE` does.
const LOCK_WAITS_MAX: u32 = 12;

/// What all batches of a channel have in common.
#[derive(Debug, Clone)]
pub struct ApplyConfig {
    pub rule: ConflictRule,
    /// The target is itself a source, so marks name the versions of their rows even without a conflict rule.
    pub names_versions: bool,
    /// The instance that the channel reads from.
    pub source: InstanceId,
    pub target: InstanceId,
    /// The target relays changes to instances that have no channel with their origin. Marks then carry the
    /// changes that the target's server may not log.
    pub passes_on: bool,
    /// The sites started with different rows, so an insert that replaces an unchanged row is a conflict.
    pub began_with_different_rows: bool,
    /// The target runs the [conflict resolver](crate::transport::filter::resolver) for the channel.
    pub decides: bool,
    pub merging: Merging,
    pub row_events: RowEvents,
}

/// The position from which a batch's mark is built.
#[derive(Debug, Clone)]
pub struct MarkBase {
    /// The direction's current watermark, and its time at the source.
    pub watermark: Scn,
    pub watermark_time: Micros,
    /// What the shard has applied above the watermark before this batch.
    pub runs: ShardRuns,
}

/// The state machine for one batch.
///
/// Call [`Apply::start`], and then [`Apply::next`] or [`Apply::part`] until the step is `Done`, `Retry` or
/// `Stop`. To retry, create a new one from the same units. A large transaction is retried from its first
/// part.
#[derive(Debug)]
pub struct Apply {
    config: ApplyConfig,
    /// In the order in which they were pulled.
    units: Arc<Vec<Unit>>,
    base: MarkBase,
    changes: Changes,
    /// The plan that was prepared with the batch, until it is used.
    ahead: Option<Result<Plan, CannotPlan>>,
    isolation: Isolation,
    plan_mode: PlanMode,
    awaits: AwaitedStep,
    /// The keys and changes that the pending lock request is for.
    asked: LockRequests,
    there: KeyMap<bool>,
    carrier: EventCarrier,
    holders: unique_plan::Holders,
    stale: StaleTables,
    plan: Plan,
    /// The binlog position that the ledger had to pass before the decision.
    fence: Option<LogPosition>,
    /// How many times in a row these units have ended in `Retry(Raced)`.
    raced: u32,
    /// The versions of the rows that earlier parts of the large transaction evicted or merged. The ledger
    /// does not have them yet, and a later change of the same row needs them to detect its conflict.
    uncommitted: KeyMap<Version>,
    /// See [`LedgerView::came_again`].
    came_again: KeyMap<Version>,
    merge: merge_steps::MergeStage,
    /// `None` if the channel has no cascades to carry out.
    cascading: Option<cascade::BatchCascades>,
    /// Changes of earlier parts whose rows clashed with others in a unique key.
    postponed: Vec<Change>,
    /// Whether to ask for the changes after the batch before evicting a row.
    asks_for_more: bool,
    /// A mark has been written in the open transaction.
    marked: bool,
    /// Earlier parts have been written in the open transaction.
    goes_on: bool,
    /// How many lock wait timeouts this part has had.
    lock_waits: u32,
    report: Report,
}

/// What a batch looks up before it writes. It moves to a more thorough mode after a write has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlanMode {
    /// Rows are locked by primary key, if the conflict rule needs that.
    Usual,
    /// There is no conflict rule, but the batch looks up which rows exist.
    Corrected,
    /// Like `Corrected`, and the holders of unique values in stale tables are looked up too.
    Evicting,
    /// The holders of all unique values are locked, and clashes are decided by version.
    UniqueAware,
}

/// What the last `Lock` step requested, in its order: first the rows by key, and then the holders, each by
/// its change and unique key.
#[derive(Debug, Default)]
struct LockRequests {
    keys: Vec<KeyHash>,
    holders_of: Vec<(usize, u16)>,
}

/// The step whose outcome is expected next.
#[derive(Debug, Clone, PartialEq)]
enum AwaitedStep {
    Start,
    Begin,
    Lock,
    Position,
    Ledger,
    PositionAfter,
    LedgerAfter,
    HeldRows,
    Credits,
    Rehearsal,
    Rows,
    Mark,
    Savepoint,
    Write,
    SavepointRolledBack,
    CarriedRows,
    Carried,
    CreditsWritten,
    Conflicts,
    Children,
    Cascade,
    /// This and the next two are for two-way cascades: the wait for the ledger after locking children, and
    /// the comparison of rows with updates that the target's own removals caused.
    ChildrenPosition,
    ChildrenLedger,
    OwnUpdates,
    Part,
    Commit,
    RollBack(AfterRollback),
    Nothing,
}

/// What follows a rollback.
#[derive(Debug, Clone, PartialEq)]
enum AfterRollback {
    BeginAgain,
    Retry(RetryCause),
    Stop(Stop),
    Done,
}

impl Apply {
    pub fn new(batch: Batch, base: MarkBase) -> Apply {
        let Batch { config, carrier, units, changes, plan } = batch;
        // A large transaction cannot restart to get gap locks, because its first parts are gone by then.
        // Without a conflict rule it needs none, and must see the current table definitions. Under REPEATABLE
        // READ, MySQL would report those from the transaction's snapshot.
        let holds_gaps = is_in_parts(&units) && config.rule != ConflictRule::None;
        let mut apply = Apply {
            config,
            units,
            base,
            changes,
            ahead: plan,
            isolation: if holds_gaps { Isolation::RepeatableRead } else { Isolation::ReadCommitted },
            plan_mode: PlanMode::Usual,
            awaits: AwaitedStep::Start,
            asked: LockRequests::default(),
            there: KeyMap::default(),
            carrier,
            holders: Vec::new(),
            stale: StaleTables::default(),
            plan: Plan::default(),
            fence: None,
            raced: 0,
            uncommitted: KeyMap::default(),
            came_again: KeyMap::default(),
            merge: merge_steps::MergeStage::default(),
            cascading: None,
            postponed: Vec::new(),
            asks_for_more: false,
            marked: false,
            goes_on: false,
            lock_waits: 0,
            report: Report::default(),
        };
        apply.base.runs.trim(apply.base.watermark);
        apply.claim();
        apply
    }

    /// Sets how many times in a row these units have ended in `Retry(Raced)`. After too many, the cause is
    /// not a race, and the batch stops instead.
    pub fn after_races(mut self, raced: u32) -> Apply {
        self.raced = raced;
        self
    }

    /// Makes the batch end in `Retry(Contested)` instead of evicting a row, because later changes may release
    /// the unique value.
    pub fn asking_for_more(mut self) -> Apply {
        self.asks_for_more = true;
        self
    }

    /// Lets a batch without a conflict rule evict rows of these tables when a change needs their unique
    /// value.
    pub fn over_stale(mut self, stale: StaleTables) -> Apply {
        self.stale = stale;
        self
    }

    /// The first step.
    pub fn start(&mut self) -> Step {
        assert_eq!(self.awaits, AwaitedStep::Start, "a batch starts once");
        self.begin()
    }

    /// Continues with the next part of the large transaction, after `NeedPart`.
    pub fn part(&mut self, unit: Unit) -> Step {
        assert_eq!(self.awaits, AwaitedStep::Part, "parts are given when they are asked for");
        self.units = Arc::new(vec![unit]);
        self.changes = Changes::of(&self.units);
        self.claim();
        self.plan_mode = PlanMode::Usual;
        let due = match self.is_partial() {
            true => self.changes.take_earlier(&mut self.postponed),
            false => std::mem::take(&mut self.postponed),
        };
        if !due.is_empty() {
            // These changes were counted in their own parts, and are now decided again.
            self.report.rows_applied -= self.changes.follow(due.clone());
            self.plan_mode = PlanMode::UniqueAware;
        }
        self.cut_stages();
        self.begin_stages_with(due);
        self.rewind_stages();
        (self.goes_on, self.lock_waits) = (true, 0);
        self.look()
    }

    /// Whether to wait for the ledger as long as it makes progress, instead of only briefly. Locking and
    /// writing the parts of a large transaction again takes long, and would block other sessions just as much
    /// as the wait does.
    pub fn waits_on(&self) -> bool {
        self.is_in_parts()
    }

    /// Returns the step that follows the outcome of the last one.
    ///
    /// # Panics
    /// If the last step cannot have this outcome, which means that the session has a bug.
    pub fn next(&mut self, outcome: Outcome, ledger: &dyn LedgerView) -> Step {
        let awaited = std::mem::replace(&mut self.awaits, AwaitedStep::Nothing);
        match outcome {
            Outcome::ConnectionLost => Step::Stop(Stop::connection_lost()),
            Outcome::LockTimedOut if self.may_wait_for_locks(&awaited) => self.wait_for_locks(&awaited),
            Outcome::Deadlock | Outcome::LockTimedOut => {
                self.roll_back(AfterRollback::Retry(RetryCause::Deadlock))
            }
            Outcome::FenceTimedOut => self.roll_back(AfterRollback::Retry(RetryCause::FenceTimedOut)),
            Outcome::Fenced => self.roll_back(AfterRollback::Stop(steps::fenced())),
            Outcome::Refused(stop) => self.refused(stop),
            Outcome::BreaksCheck(keys, stop) => self.restrain(&awaited, &keys, stop),
            Outcome::DuplicateKey | Outcome::MissingRow => {
                assert!(
                    matches!(awaited, AwaitedStep::Write | AwaitedStep::Rehearsal | AwaitedStep::Cascade),
                    "only a write meets rows"
                );
                let is_duplicate = matches!(outcome, Outcome::DuplicateKey);
                match is_duplicate && awaited == AwaitedStep::Cascade && self.is_correcting() {
                    true => self.cascade_met_a_row(),
                    false => self.write_failed(is_duplicate),
                }
            }
            Outcome::Ok
            | Outcome::Locked(_)
            | Outcome::Deleted(_)
            | Outcome::Children(_)
            | Outcome::Position(_)
            | Outcome::RowsRead(_)
            | Outcome::Credits(_) => self.go_on(awaited, outcome, ledger),
        }
    }

    fn refused(&mut self, mut stop: Stop) -> Step {
        // If the batch has only one unit, that must be the one which was refused.
        let single = (self.units.len() == 1).then(|| self.units[0].scn);
        stop.scn = stop.scn.or(single);
        self.roll_back(AfterRollback::Stop(stop))
    }

    /// The shard's applied ranges including this batch. The next batch starts from them once this one is
    /// done.
    pub fn runs(&self) -> &ShardRuns {
        &self.base.runs
    }

    /// Adds the units to the applied ranges that the following marks report. A large transaction is added
    /// only with its last part, whose mark is the one that remains.
    fn claim(&mut self) {
        if !self.is_partial() && !is_chunk(&self.units) {
            self.base.runs.extend(self.units.iter());
        }
    }

    /// Whether the batch is a part of a large transaction.
    fn is_in_parts(&self) -> bool {
        is_in_parts(&self.units)
    }

    /// Whether the parts that are kept for postponed rows leave enough memory to postpone more.
    fn may_postpone(&self) -> bool {
        let mut parts = HashSet::new();
        let kept = self
            .postponed
            .iter()
            .map(|change| &change.delivery)
            .filter(|part| parts.insert(Arc::as_ptr(part)));
        let bytes: usize = kept.map(|part| part.transaction.raw.len()).sum();
        bytes <= POSTPONED_BYTES_MAX
    }

    /// Whether another part of the same transaction is to come.
    fn is_partial(&self) -> bool {
        self.units.iter().any(|unit| unit.part().is_some_and(|part| !part.last))
    }
}

fn is_chunk(units: &[Unit]) -> bool {
    units.first().is_some_and(|unit| unit.chunk().is_some())
}

fn is_in_parts(units: &[Unit]) -> bool {
    units.iter().any(|unit| unit.part().is_some())
}

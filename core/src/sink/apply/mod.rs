//! Applies one batch of units on one shard, as one transaction at the target.
//!
//! [`Apply`] is an engine: it is told what the target answered and says the next step; it does
//! nothing itself. The way of a batch, for last-write-wins:
//!
//! `Begin, Lock, ReadPosition, AwaitLedger, [ReadRows], WriteMark, Write, [RecordConflicts], Commit, Done`
//!
//! - The lock comes before the position, and the decision after the ledger has passed that position:
//!   what the decision sees cannot change any more before the commit.
//! - A row that is not there cannot be locked. If the batch deletes one, it begins again under
//!   REPEATABLE READ, whose gap locks hold the place against inserts. An insert fails with a
//!   duplicate key instead; and as the row may have come *and gone* since, or been deleted by another
//!   channel without having been there, a batch that inserted asks the ledger once more after `Write`,
//!   when its rows are locked.
//! - After a duplicate key the batch begins again *with care*: with the holders of all its unique values
//!   locked and known. If a row would have to go, it may ask for what comes behind it first.
//!   Where only the server can compare the values, two rows of a batch may clash with each other unnoticed. Its
//!   transactions are then applied one at a time: the rows that one transaction leaves fitted together at the source.
//! - Without a rule (one way) nothing is locked nor waited for, until a row is not as expected: then
//!   the batch begins again, looks at what is there, and writes what fits. Where a unique value is taken even so, see `stale`.
//! - Where the target passes rows on, `WriteMark` comes once more behind `Write`, with the changes that may
//!   have left no event.
//! - The parts of a large transaction go through the same steps, each with its own mark, inside one
//!   transaction at the target: `NeedPart` instead of `Commit` until the last. One that has to begin again goes
//!   back to the savepoint behind its mark. What holds others up for a while holds them up too, and no more: they
//!   would cost as much again, and meet the same again. See [`Apply::waits_on`]. Rows that meet others in a unique
//!   value are postponed, as a later part may give the value up: to the next one that changes them, or else the last.
//! - A batch that has removals is written in stages, each followed by its cascades: see `cascade`.
//! - A chunk of a copy inserts what is missing: see `fill`.
//! - The changes of tables without a key join the plan when it is complete: see `keyless`.
//! - A row that may have been written without the ledger's knowledge is read before it is replaced: see `unseen`.
//! - Where the target merges, rows whose changes met others are read, and their changes replaced by one, before the batch is
//!   planned: see `merging`. With care, merged rows may be rehearsed first.

mod answered;
mod batch;
mod cannot_plan;
mod careful;
mod carry;
mod cascade;
mod change;
mod comparable;
mod fill;
mod keyless;
mod merge_steps;
mod merging;
mod plan;
mod rekeyed;
mod stale;
mod steps;
mod unseen;
mod views;

pub use batch::{Batch, Batcher};
pub use carry::{RowEvents, flavour_of, row_events};
pub use stale::StaleTables;

use std::collections::HashSet;
use std::sync::Arc;

use crate::channel::runs::ShardRuns;
use crate::delivery::Unit;
use crate::filter::decide::ConflictRule;
use crate::instance::InstanceId;
use crate::key_hash::{KeyHash, KeyMap};
use crate::ledger::LedgerView;
use crate::scn::LogPosition;
use crate::scn::Scn;
use crate::sink::merge::Merging;
use crate::sink::step::{Isolation, Outcome, Report, RetryCause, Step};
use crate::stop::Stop;
use crate::time::Micros;
use crate::version::Version;
use cannot_plan::CannotPlan;
use carry::Carrier;
use change::{Change, Changes};
use plan::Plan;

/// Raw bytes of the parts that are kept for the rows postponed in them. Where they are more, values are contested
/// within each part.
const POSTPONED_BYTES_MAX: usize = 64 << 20;
/// So often a part of a large transaction waits in vain for locks of others before all parts are rolled back: one of
/// those may wait for rows of ours in a way that no server sees, as a statement that alters a table does.
const LOCK_WAITS_MAX: u32 = 12;

/// What all batches of a channel have in common.
#[derive(Debug, Clone)]
pub struct ApplyConfig {
    pub rule: ConflictRule,
    /// The target is itself a source: marks name the versions of what follows, even without a rule.
    pub names_versions: bool,
    /// The instance that the channel reads from.
    pub source: InstanceId,
    pub target: InstanceId,
    /// The target passes rows on to instances that have no channel with their origin: marks carry the
    /// changes that may leave no event there.
    pub passes_on: bool,
    /// The sites began with different rows: an insert that replaces a row which nobody changed is a conflict.
    pub began_apart: bool,
    /// The target has a [referee](crate::filter::referee) for the channel.
    pub decides: bool,
    pub merging: Merging,
    pub row_events: RowEvents,
}

/// Where a batch begins.
#[derive(Debug, Clone)]
pub struct MarkBase {
    /// The channel's watermark as it is now, and its source time.
    pub watermark: Scn,
    pub watermark_time: Micros,
    /// What the shard applied above it before this batch.
    pub runs: ShardRuns,
}

/// The engine of one batch. Start it with [`Apply::start`]; feed it with [`Apply::next`] (and
/// [`Apply::part`]) until the step is `Done`, `Retry` or `Stop`. To retry, make a new one of the same
/// units; a large transaction is retried from its first part.
#[derive(Debug)]
pub struct Apply {
    config: ApplyConfig,
    /// In the order of pulling.
    units: Arc<Vec<Unit>>,
    base: MarkBase,
    changes: Changes,
    /// The plan that came with the batch, until it is used.
    ahead: Option<Result<Plan, CannotPlan>>,
    isolation: Isolation,
    care: Care,
    awaits: Awaits,
    /// Keys or changes that the requested locks stand for.
    asked: Asked,
    there: KeyMap<bool>,
    carrier: Carrier,
    holders: careful::Holders,
    stale: StaleTables,
    plan: Plan,
    /// Where the ledger was awaited before deciding.
    fence: Option<LogPosition>,
    /// How often these units raced before.
    raced: u32,
    /// What earlier parts of the large transaction evicted or merged: no ledger shows it yet, and nothing else
    /// tells a later change of the same row that it has met another.
    uncommitted: KeyMap<Version>,
    /// See [`LedgerView::came_again`].
    came_again: KeyMap<Version>,
    merge: merge_steps::MergeStage,
    /// None: the channel has no cascades to carry out.
    cascading: Option<cascade::Cascading>,
    /// Changes of earlier parts whose rows met others in a unique value.
    postponed: Vec<Change>,
    /// Whether to ask for what comes behind the batch before a row is evicted.
    asks_for_more: bool,
    /// A mark is written in the open transaction.
    marked: bool,
    /// Parts before this one are written in the open transaction.
    goes_on: bool,
    /// How often this part waited for locks in vain.
    lock_waits: u32,
    report: Report,
}

/// How a batch looks before it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Care {
    /// By primary key, as the rule has it.
    Usual,
    /// Without a rule: what is there is looked up after all.
    Corrected,
    /// The same, and so are the holders of unique values in stale tables.
    Evicting,
    /// Unfolded, with the holders of unique values.
    Careful,
}

/// The rows of the last `Lock`, in its order: first the keys, then a change and a unique key for each holder.
#[derive(Debug, Default)]
struct Asked {
    keys: Vec<KeyHash>,
    holders_of: Vec<(usize, u16)>,
}

/// Which step's outcome comes next.
#[derive(Debug, Clone, PartialEq)]
enum Awaits {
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
    /// Two ways: the fence for the children that were locked, and the rows that returning updates are compared with.
    ChildrenPosition,
    ChildrenLedger,
    OwnUpdates,
    Part,
    Commit,
    RollBack(Then),
    Nothing,
}

/// What follows a rollback.
#[derive(Debug, Clone, PartialEq)]
enum Then {
    BeginAgain,
    Retry(RetryCause),
    Stop(Stop),
    Done,
}

impl Apply {
    pub fn new(batch: Batch, base: MarkBase) -> Apply {
        let Batch { config, carrier, units, changes, plan } = batch;
        // A large transaction cannot begin again for its gaps: its first parts are gone by then. Without a rule it needs
        // none, and must see tables as they are now: MySQL answers for them from the transaction's snapshot.
        let holds_gaps = is_in_parts(&units) && config.rule != ConflictRule::None;
        let mut apply = Apply {
            config,
            units,
            base,
            changes,
            ahead: plan,
            isolation: if holds_gaps { Isolation::RepeatableRead } else { Isolation::ReadCommitted },
            care: Care::Usual,
            awaits: Awaits::Start,
            asked: Asked::default(),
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

    /// Says how often in a row these units ended in `Retry(Raced)`. After too many the engine stops
    /// instead: what is met then is no race.
    pub fn after_races(mut self, raced: u32) -> Apply {
        self.raced = raced;
        self
    }

    /// Has the engine end in `Retry(Contested)` where a row would have to go, as changes behind these units may give
    /// up the value that it is about.
    pub fn asking_for_more(mut self) -> Apply {
        self.asks_for_more = true;
        self
    }

    /// Without a rule, has rows of these tables give way where a change takes their unique value.
    pub fn over_stale(mut self, stale: StaleTables) -> Apply {
        self.stale = stale;
        self
    }

    /// The first step.
    pub fn start(&mut self) -> Step {
        assert_eq!(self.awaits, Awaits::Start, "a batch starts once");
        self.begin()
    }

    /// The next part of the large transaction, after `NeedPart`.
    pub fn part(&mut self, unit: Unit) -> Step {
        assert_eq!(self.awaits, Awaits::Part, "parts are given when they are asked for");
        self.units = Arc::new(vec![unit]);
        self.changes = Changes::of(&self.units);
        self.claim();
        self.care = Care::Usual;
        let due = match self.is_partial() {
            true => self.changes.take_earlier(&mut self.postponed),
            false => std::mem::take(&mut self.postponed),
        };
        if !due.is_empty() {
            // They were counted in their parts, and are decided again.
            self.report.rows_applied -= self.changes.follow(due.clone());
            self.care = Care::Careful;
        }
        self.cut_stages();
        self.begin_stages_with(due);
        self.rewind_stages();
        (self.goes_on, self.lock_waits) = (true, 0);
        self.look()
    }

    /// Whether the ledger is to be awaited for as long as it gets on, and not for a moment: to lock a part of a large
    /// transaction again takes long, and to write those before it longer. Others wait for their rows meanwhile, as they
    /// would then.
    pub fn waits_on(&self) -> bool {
        self.is_in_parts()
    }

    /// The step that follows the outcome of the last one.
    ///
    /// # Panics
    /// If the outcome is none that the last step can have: the session is broken.
    pub fn next(&mut self, outcome: Outcome, ledger: &dyn LedgerView) -> Step {
        let awaited = std::mem::replace(&mut self.awaits, Awaits::Nothing);
        match outcome {
            Outcome::ConnectionLost => Step::Stop(Stop::connection_lost()),
            Outcome::LockTimedOut if self.may_wait_for_locks(&awaited) => self.wait_for_locks(&awaited),
            Outcome::Deadlock | Outcome::LockTimedOut => self.roll_back(Then::Retry(RetryCause::Deadlock)),
            Outcome::FenceTimedOut => self.roll_back(Then::Retry(RetryCause::FenceTimedOut)),
            Outcome::Fenced => self.roll_back(Then::Stop(steps::fenced())),
            Outcome::Refused(stop) => self.refused(stop),
            Outcome::BreaksCheck(keys, stop) => self.restrain(&awaited, &keys, stop),
            Outcome::DuplicateKey | Outcome::MissingRow => {
                assert!(
                    matches!(awaited, Awaits::Write | Awaits::Rehearsal | Awaits::Cascade),
                    "only a write meets rows"
                );
                let is_duplicate = matches!(outcome, Outcome::DuplicateKey);
                match is_duplicate && awaited == Awaits::Cascade && self.is_correcting() {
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
        // One unit alone is known to be the one that does not fit.
        let single = (self.units.len() == 1).then(|| self.units[0].scn);
        stop.scn = stop.scn.or(single);
        self.roll_back(Then::Stop(stop))
    }

    /// The shard's runs with this batch in them: the base of the next one, once this is done.
    pub fn runs(&self) -> &ShardRuns {
        &self.base.runs
    }

    /// Has the marks from here on say that the units are applied. Only what is complete is claimed: the last
    /// mark of a large transaction is the one that stays.
    fn claim(&mut self) {
        if !self.is_partial() && !is_chunk(&self.units) {
            self.base.runs.extend(self.units.iter());
        }
    }

    /// Whether the batch is a part of a large transaction.
    fn is_in_parts(&self) -> bool {
        is_in_parts(&self.units)
    }

    /// Whether the memory of the parts that postponed rows are in allows for more of them.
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

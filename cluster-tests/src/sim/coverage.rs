//! Counts the notable situations that a simulation run reached, such as a lost acknowledgement. Tests require
//! them, because seeds that never reach a situation prove nothing about it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use clap::ValueEnum;

use crate::unjudged;

/// Something that the simulation is to reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Situation {
    /// A shard's connection broke amid a batch.
    ConnectionLost,
    /// A connection was gone that had nothing to do.
    IdleSessionLost,
    /// A commit that nobody heard of: its acknowledgement was lost.
    CommitUnheard,
    /// A link between two nodes was cut.
    LinkCut,
    /// It was cut amid a large transaction.
    LargeCut,
    /// A capture's connection to its server broke.
    DumpCut,
    NodeCrash,
    /// A node crashed, and frames that it had captured were not on its disk.
    FramesLost,
    /// An event buffer that had given up its beginning had not stored what it synced last.
    BothEndsLost,
    /// An event buffer took a frame that its disk had no room for.
    FrameWaited,
    /// A recovery met the sessions of another owner, and killed them.
    TwoOwners,
    DatabaseCrash,
    /// A database crashed and lost its last commits; nobody had captured them.
    LastCommitsLost,
    /// The same, and some of them were captured: they are at other sites.
    CapturedCommitsLost,
    /// A replica that had everything was promoted.
    Promoted,
    /// A replica that lacked the last commits was promoted; nobody had captured them.
    PromotedLacking,
    /// The same, and some of them were captured.
    PromotedLackingCaptured,
    /// A replica was promoted that has other transactions under GTIDs which a dump had brought before a crash.
    PromotedWithReusedGtids,
    /// A capture was still at the old server when another one took the address over.
    OldServerRead,
    /// Capture went on at another server, by GTID, in the next epoch.
    EpochRaised,
    /// A node had come further than the one that did so, and was set back.
    SetBack,
    /// Its event buffer did not reach back there.
    VersionsDropped,
    /// The connection broke between the switch and the first transaction.
    SwitchedForNothing,
    /// Capture stopped: changes that it had captured are not in the server's binlog.
    CaptureStopped,
    /// What a node remembered of a direction was void: the target had lost commits.
    StoredWatermarkVoid,
    /// What a node remembered of a direction counted: the marks were behind it.
    StoredWatermarkUsed,
    /// A target lost commits of a direction, which had to be pulled again.
    LostTailPulledAgain,
    /// A reader was older than the event buffer, and history was read from the source again.
    Refilled,
    /// That history was another server's, and the link said so.
    RefillRefused,
    /// The horizon of a ledger rose.
    HorizonRaised,
    /// Entries below it were dropped.
    EntriesExpired,
    /// A key changed that had been dropped.
    ForgottenKeyChanged,
    /// A row lost its unique value to a newer one.
    Evicted,
    /// Another node came to serve an instance.
    TakenOver,
    /// A transaction went in parts.
    LargeTransaction,
    /// A row was merged; one that stayed as it was, was sent all the same; an insert met a credit.
    Merged,
    SaidAgain,
    CreditSettled,
    /// The version time of a local transaction was not its commit time.
    StampRaised,
    /// A mark carried a change that left no event, and it was passed on.
    Carried,
    /// A direction was cut for longer than the conflict window.
    LongCut,
    /// A clock was days ahead for a moment.
    ClockAhead,
    /// A channel began or ended while others ran.
    ChannelChanged,
    /// A site joined the others over a dump.
    Joined,
    /// A site left the others.
    Left,
    /// A copy went on behind the key that it had stored.
    CopyResumed,
    /// A server lost chunks, and the word of them.
    ChunksLost,
    /// Capture went on behind a gap, as an operator said.
    Resynchronized,
    /// Its node died right then.
    KilledAtGapEnd,
    /// A direction skipped to there.
    GapSkipped,
    /// Another site's change replaced what was written in a gap.
    GapWriteReplaced,
    /// One way, a change took the unique value of a row that a gap had left at the target.
    StaleRowEvicted,
    /// A target carried out a cascade that its source had not logged.
    Cascaded,
    /// It undid a removal that a foreign key restricts.
    RemovalRefused,
    /// It logged rows as they were.
    Restated,
    /// It asked the other sites for the descendants of a row.
    Requested,
    /// A row arrived without its parent.
    OrphanNoted,
    /// No correction came for such a row, so that its site had to write.
    OrphanSettled,
    /// A target ran a DDL statement of its source.
    StatementRan,
    /// It refused one, because the table was in use or would have been locked.
    StatementRefused,
    /// A direction found that a statement had been started, and did not know whether it had run.
    StatementInterrupted,
    /// Administrators ran the same statement at both sites, and Weft recognized that.
    StatementAtBothSites,
    /// Tables were moved to a held-table queue.
    TablesHeld,
    /// An operator passed a statement that was held.
    HoldPassed,
    /// Held tables caught up, and returned to the main line.
    TablesRejoined,
    /// The conflict resolver closed a conflict with this ruling.
    ConflictUpheld,
    ConflictOverturned,
    ConflictSuperseded,
    ConflictAbandoned,
    /// The webhook named a winner.
    WebhookDecided,
    /// Several sites inserted a row at the same moment, and the oracle checked which one was kept.
    ContestChecked,
    /// A repair logged a row as it was.
    RowRestated,
    /// It restated rows together, because they had the same unique value at different sites.
    RivalsRestated,
    /// It saw that a restated row had become equal.
    RowRepaired,
    /// An exactly-once sink committed a batch, and its acknowledgement was lost.
    SinkCommitUnheard,
    /// Another sink got a message twice.
    MessageRepeated,
    /// The oracle found that a sink had all changes of its instance.
    FeedComplete,
    /// A node lost power, and with it the end of its archive.
    ArchiveTailLost,
    /// The oracle read a complete archive that had continued by GTID, after a promotion or a crash.
    ArchiveSeamRead,
    /// It found the archive complete at all nodes of a site that has several.
    ArchiveMirrored,
    /// The broker between the sites lost a message.
    BrokerLost,
    /// The broker delivered a message twice.
    BrokerRepeated,
}

thread_local! {
    /// A run has a thread of its own, and models at every depth report here.
    static SEEN: RefCell<Coverage> = RefCell::default();
}

pub(super) fn saw(situation: Situation) {
    SEEN.with_borrow_mut(|seen| *seen.0.entry(situation).or_default() += 1);
}

pub(super) fn saw_if(occurred: bool, situation: Situation) {
    if occurred {
        saw(situation);
    }
}

/// How often each situation occurred.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<Situation, u64>);

impl Coverage {
    pub(super) fn of_this_run() -> Coverage {
        SEEN.take()
    }

    /// Parses the output of `Display`.
    pub(super) fn read(line: &str) -> Coverage {
        let count = |word: &str| {
            let (name, times) = word.split_once('=')?;
            let situation = Situation::value_variants().iter().find(|one| format!("{one:?}") == name)?;
            Some((*situation, times.parse().ok()?))
        };
        Coverage(line.split(' ').filter_map(count).collect())
    }

    pub fn add(&mut self, other: &Coverage) {
        other.0.iter().for_each(|(situation, times)| *self.0.entry(*situation).or_default() += times);
    }

    /// How many runs ended without a verdict. A run ends the first time that a node drops its versions.
    pub fn unjudged_runs(&self) -> u64 {
        self.0.get(&Situation::VersionsDropped).copied().unwrap_or(0)
    }

    /// Checks that nearly all of so many runs got a verdict.
    ///
    /// # Errors
    /// A message with both counts.
    pub fn check_judged(&self, runs: u64) -> Result<(), String> {
        unjudged::check_few("the simulation", self.unjudged_runs(), runs)
    }

    /// Those of `wanted` that never occurred.
    pub fn missing(&self, wanted: &[Situation]) -> Vec<Situation> {
        wanted.iter().copied().filter(|situation| !self.0.contains_key(situation)).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("reached:")?;
        self.0.iter().try_for_each(|(situation, times)| write!(out, " {situation:?}={times}"))
    }
}

//! The merger's main loop. It reads the members' frames, asks the [`MergeOrder`] what comes next, and appends that to
//! this node's copy of the log. Everything that is ready goes into one write.
//!
//! | Module | Contents |
//! |---|---|
//! | `writing` | Transactions, schema changes, checkpoints and files. |
//! | `requests` | `sync`, `skip` and the status. |

mod requests;
mod writing;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_all;
use tokio::time::{Instant, sleep_until};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::outputs::global::cascades::MissedCascades;
use weft_core::outputs::global::checkpoint::{MergeCheckpoint, RecoveredMerge};
use weft_core::outputs::global::log_writer::LogWriter;
use weft_core::outputs::global::order::{Lookahead, MergeOrder, MergeStep, MergeWait};
use weft_core::outputs::global::schema::{MemberTables, MergedSchema};
use weft_core::outputs::global::status::MergeCounters;
use weft_core::outputs::global::transcribe::{RowTranscriber, pending_statements};

use super::election::unreadable;
use super::member_frames::MemberFrames;
use super::term::RunningTerm;
use requests::PendingSync;
use writing::RefusedWrite;

/// How often the status is updated, and members with a problem are tried again.
const TICK: Duration = Duration::from_millis(250);
const CHECKPOINT_EVERY: Duration = Duration::from_secs(1);
/// The most entries that are read from one member, and the most steps, before the other tasks get a turn.
const BATCH_ENTRIES: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;
/// The merger pauses while this many writes wait for a majority.
const UNRELEASED_MAX: usize = 256;

pub(super) struct Merger<'a> {
    running: &'a RunningTerm<'a>,
    members: Vec<MemberFrames>,
    order: MergeOrder,
    schema: MergedSchema,
    /// The schema's revision when it was last asked which members' tables it needs.
    checked_revision: Option<u64>,
    log: LogWriter,
    rows: RowTranscriber,
    /// By member.
    cascades: Vec<MissedCascades>,
    /// The tables of admitted members whose first barrier has not been passed yet.
    joining: BTreeMap<usize, MemberTables>,
    /// Why the cursors that are held cannot move.
    refused: Vec<RefusedWrite>,
    /// The commits whose rows are missing from the binlog, and that an operator has abandoned.
    skipped: Vec<(usize, Scn)>,
    /// By member, the last statement that the schema has followed.
    stated: Vec<Scn>,
    syncs: Vec<PendingSync>,
    /// The member and the cursor of the order's main wait, and when it was first seen.
    waiting: Option<((usize, Scn), Instant)>,
    /// When the last write was made that had none before it waiting for a majority, or a write was last released.
    release_awaited_since: Instant,
    counters: MergeCounters,
    next_checkpoint: Instant,
    next_tick: Instant,
}

impl<'a> Merger<'a> {
    /// Starts the first file of the term.
    pub fn start(
        running: &'a RunningTerm<'a>,
        format: Format,
        recovered: RecoveredMerge,
    ) -> Result<Merger<'a>, Reason> {
        let (duty, instance, now) = (running.duty, running.instance, Instant::now());
        let MergeCheckpoint { members: progress, mut statements } = recovered.checkpoint;
        let names: Vec<String> = duty.members.iter().map(|member| member.capture.instance.clone()).collect();
        let mut schema = MergedSchema::new(duty.routes.clone());
        recovered.schema.iter().try_for_each(|state| schema.restore(state)).map_err(unreadable)?;
        for left in progress.iter().filter(|member| !names.contains(&member.name)) {
            tracing::info!(instance, member = left.name, scn = %left.cursor, "a member has left the global binlog");
            statements.extend(pending_statements(schema.leave(&left.name), None, duty.clock.now()));
        }
        let frames = duty.members.iter().enumerate().map(|(index, member)| {
            let known = progress.iter().find(|known| known.name == member.capture.instance);
            MemberFrames::new(instance, index, member.capture.clone(), known)
        });
        let listing = running.copy.store.listing();
        let mut merger = Merger {
            running,
            members: frames.collect(),
            order: MergeOrder::new(&names, &progress, duty.limits),
            schema,
            checked_revision: None,
            log: LogWriter::new(instance, duty.server_id, format, names.len(), &listing.gtids),
            rows: RowTranscriber::default(),
            cascades: names.iter().map(|_| MissedCascades::default()).collect(),
            joining: BTreeMap::new(),
            refused: Vec::new(),
            skipped: Vec::new(),
            stated: vec![Scn::ZERO; names.len()],
            syncs: Vec::new(),
            waiting: None,
            release_awaited_since: now,
            counters: running.desk.status.get().counters,
            next_checkpoint: now + CHECKPOINT_EVERY,
            next_tick: now,
        };
        merger.begin_file(listing.end(), statements)?;
        Ok(merger)
    }

    /// The members that have not joined, and the highest round that the log has passed.
    pub fn rounds_so_far(&self) -> (Vec<usize>, BarrierRound) {
        let all = 0..self.members.len();
        let passed = all.clone().map(|member| self.order.passed(member)).max().unwrap_or_default();
        (all.filter(|member| !self.order.is_joined(*member)).collect(), passed)
    }

    pub async fn run(&mut self) -> Result<Infallible, Reason> {
        let (mut releases, mut barriers) =
            (self.running.released.subscribe(), self.running.barriers.subscribe());
        // Whether the last step was idle, and nothing has changed since.
        let mut is_idle = false;
        loop {
            let is_paused = self.running.tracker.update(|tracker| tracker.unreleased()) >= UNRELEASED_MAX;
            let mut is_busy = false;
            if !is_paused {
                is_busy = self.admit() | self.read().await? | !is_idle;
                is_idle = self.merge().await?;
                if Instant::now() >= self.next_checkpoint {
                    self.checkpoint(Vec::new());
                }
                self.flush_and_rotate()?;
            }
            if releases.has_changed().unwrap_or(false) {
                releases.mark_unchanged();
                self.release_awaited_since = Instant::now();
            }
            if self.attend(is_idle)? {
                is_idle = false;
            }
            if !is_paused && (is_busy || !is_idle || self.look_further()) {
                tokio::task::yield_now().await;
                continue;
            }
            let (running, tick) = (self.running, self.next_tick);
            let frames = select_all(self.members.iter_mut().map(|member| member.newest.changed().boxed()));
            tokio::select! {
                _ = frames, if !is_paused => {}
                _ = releases.changed() => self.release_awaited_since = Instant::now(),
                _ = barriers.changed() => {}
                () = running.desk.has_requests.notified() => {}
                () = sleep_until(tick) => {}
            }
        }
    }

    /// Lets the members join whose first barrier has been written. Returns whether there were any.
    fn admit(&mut self) -> bool {
        let mut admissions = BTreeMap::new();
        self.running.barriers.send_if_modified(|progress| {
            admissions = std::mem::take(&mut progress.admissions);
            false
        });
        let has_any = !admissions.is_empty();
        for (member, admission) in admissions {
            self.order.admit(member, admission.round, admission.after);
            self.members[member].seek(admission.after);
            self.joining.insert(member, admission.tables);
        }
        has_any
    }

    /// Returns whether any entry was read.
    async fn read(&mut self) -> Result<bool, Reason> {
        let mut has_read = false;
        for (index, member) in self.members.iter_mut().enumerate() {
            member.newest.mark_unchanged();
            let mut left = BATCH_ENTRIES;
            while left > 0 && self.order.wants_more(index) {
                let Some(entry) = member.next().await? else { break };
                self.order.push(index, entry);
                (has_read, left) = (true, left - 1);
            }
        }
        Ok(has_read)
    }

    /// Writes one batch. Returns whether nothing more is ready.
    async fn merge(&mut self) -> Result<bool, Reason> {
        for _ in 0..BATCH_ENTRIES {
            if self.checked_revision != Some(self.schema.revision()) {
                self.read_tables().await?;
            }
            match self.order.step() {
                MergeStep::Write(group) => self.write(&group).await?,
                MergeStep::Barrier { member, .. } => self.pass_barrier(member),
                MergeStep::Idle => {
                    for (_, wait) in self.order.waits() {
                        if let MergeWait::Barrier { round, xid: Some(_), .. } = wait {
                            self.running.want_round(*round);
                        }
                    }
                    return Ok(true);
                }
            }
            if self.log.pending().len() >= BATCH_BYTES {
                break;
            }
        }
        Ok(false)
    }

    fn pass_barrier(&mut self, member: usize) {
        self.log.barrier();
        if let Some(tables) = self.joining.remove(&member) {
            let name = self.members[member].name();
            tracing::info!(
                instance = self.running.instance,
                member = name,
                "a member has joined the global binlog"
            );
            let statements = self.schema.join(name, tables);
            self.log_statements(statements, None);
        }
    }

    /// Returns whether there is more to read now.
    fn look_further(&mut self) -> bool {
        let lookahead = self.order.look_further();
        if lookahead == Lookahead::Rewound {
            for (index, member) in self.members.iter_mut().enumerate() {
                member.seek(self.order.read_to(index));
            }
        }
        lookahead != Lookahead::Unchanged
    }
}

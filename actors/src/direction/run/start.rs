//! Starts an incarnation of a direction after its recovery: spawns the shards and the pull, and builds the
//! intake and the scheduler.

use std::collections::BTreeMap;
use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::hold::delete_guard::Fuse;
use weft_core::apply::hold::intake::{Intake, IntakeRules};
use weft_core::capture::ddl::DdlPolicy;
use weft_core::capture::mark::ScnRange as AppliedRun;
use weft_core::common::instance::DirectionName;
use weft_core::transport::channel::ordered_tables::OrderedTables;
use weft_core::transport::channel::repeat_doubt::{RepeatDecision, RepeatDoubt};
use weft_core::transport::channel::repeats::Repeats;
use weft_core::transport::channel::rewind::RewindFilter;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{ScheduleConfig, Scheduler};
use weft_core::transport::channel::throttle::Throttle;
use weft_core::transport::channel::watermark::AllApplied;
use weft_core::transport::filter::transform::Transformer;
use weft_core::transport::link::floor::ReceivedFloor;

use super::repeats::{RepeatWatch, SumGuard};
use super::{Run, RunningShard, cascades};
use crate::applier::batch::BatchContext;
use crate::applier::cascades::QueueCascades;
use crate::applier::progress::ShardProgress;
use crate::applier::rekey::Rekeyer;
use crate::applier::shard::{Shard, ShardArgs};
use crate::direction::args::{DirectionArgs, PullFrom};
use crate::direction::chunks::OpenChunks;
use crate::direction::lag::Lag;
use crate::direction::message::{DirectionMessage, Incarnation};
use crate::direction::pacer::Pacer;
use crate::direction::recovery::RecoveredStart;
use crate::link::puller::{PULLED_MAX, PullControl, PullHandle};
use crate::shared_cell::SharedCell;
use crate::task;

impl Run {
    /// Starts the shards and the pull. For `finds_broken`, see [`ShardArgs::finds_broken`]. `fuse` is the
    /// mass-delete guard with the counts of earlier incarnations.
    ///
    /// # Errors
    /// An actor cannot be spawned, which means that the runtime is broken.
    pub async fn start(
        myself: &ActorRef<DirectionMessage>,
        args: &DirectionArgs,
        incarnation: Incarnation,
        ready: RecoveredStart,
        (finds_broken, fuse): (bool, Option<Fuse>),
        decided: Vec<(RepeatDoubt, RepeatDecision)>,
    ) -> Result<Run, ActorProcessingErr> {
        let (watermark, epoch, target_server_id) = (ready.start.watermark, ready.epoch, ready.server_id);
        let (applied, applied_rx) =
            watch::channel(AllApplied { watermark, gtids: ready.start.gtids.clone() });
        let ordered = args.target.ordered_tables();
        ordered.update(OrderedTables::begin);
        let (mut shards, rekeyer) = (Vec::new(), rekeyer(args).map(Arc::new));
        let cascades = cascades::of_incarnation(args, &ready.lines);
        for shard in 0..ready.shards {
            let runs = ready
                .runs
                .iter()
                .find(|(of, _)| *of == shard)
                .map_or_else(Vec::new, |(_, runs)| runs.clone());
            let shard_args = shard_args(
                myself,
                args,
                incarnation,
                &ready,
                (shard, runs),
                applied_rx.clone(),
                (rekeyer.clone(), cascades.clone()),
            );
            let shard_args = ShardArgs { finds_broken, ..shard_args };
            let progress = shard_args.context.progress.clone();
            let (actor, _) = Actor::spawn_linked(None, Shard, shard_args, myself.get_cell()).await?;
            shards.push(RunningShard { actor, progress });
        }
        let adds_sums = matches!(&args.apply.merging, Merging::Here(_, sums) if !sums.is_empty());
        let sum_guard = adds_sums.then_some(SumGuard { decided, undecided: None });
        let (pull, control) = start_pull(myself, args, incarnation, &ready, sum_guard.as_ref());
        let rules = args.holding.as_ref().map(|holding| IntakeRules {
            policy: holding.policy,
            source: args.apply.source,
            filter: holding.filter.clone(),
            parents: ready.foreign_keys.held_parents(&ready.lines),
            migration_tables: holding.migration_tables.clone(),
            lines: ready.lines,
            skipped: ready.skipped.into_iter().collect(),
            own: holding.held_queue.as_ref().map(|held_queue| held_queue.id),
        });
        let config = ScheduleConfig { shards: ready.shards, ..args.schedule.clone() };
        let mut scheduler = Scheduler::new(config, ready.start);
        scheduler.clock_reads(args.clock.now());
        scheduler.throttle = Throttle::new(args.limit);
        Ok(Run {
            intake: Intake::new(rules, watermark.scn, fuse),
            is_at_gate: false,
            has_given_up: false,
            beside: cascades::watching(args, myself, incarnation),
            cascades,
            transformer: Transformer::new(args.transforms.clone()),
            ordered,
            scheduler,
            chunks: OpenChunks::default(),
            is_unplanned: args.copy.is_unplanned.clone(),
            pacer: Pacer::start(myself, args),
            shards,
            rekeyer,
            began: Instant::now(),
            pull,
            control,
            trouble: None,
            applied,
            has_told_of_repeats: false,
            sum_guard,
            lag: Lag::new(args.clock.now(), watermark.time),
            floor: args.is_relayed.then(ReceivedFloor::default),
            held_bytes: 0,
            behind_bytes: 0,
            epoch,
            between: (args.source.clone(), args.target_name.clone(), target_server_id),
            has_distinct_ids: false,
            renews_to: ready.renews_to,
            committed: BTreeMap::new(),
            has_applied: false,
            has_all: false,
            is_asked: false,
            holding: false,
            metrics: args.metrics.clone(),
            trace: args.trace.clone(),
        })
    }
}

/// Starts the pull, and the task that forwards its items to the actor.
fn start_pull(
    myself: &ActorRef<DirectionMessage>,
    args: &DirectionArgs,
    incarnation: Incarnation,
    ready: &RecoveredStart,
    sum_guard: Option<&SumGuard>,
) -> (JoinHandle<()>, PullControl) {
    let (after, gtids) = (Some(ready.start.watermark.scn), &ready.start.gtids);
    let pull =
        (args.pulls)(PullFrom { after, renews_to: ready.renews_to, receipts: Some(gtids.receipts.clone()) });
    let control = pull.control.clone();
    let rewind = RewindFilter::new(ready.renews_to, args.transforms.clone());
    let watch = RepeatWatch::new(
        Repeats::new(gtids.clone()),
        rewind,
        args.transforms.clone(),
        args.target.clone(),
        sum_guard,
    );
    (task::spawn(forward(pull, watch, myself.clone(), incarnation)), control)
}

/// Forwards the pulled items in batches, until the direction or the pull ends.
async fn forward(
    mut pull: PullHandle,
    mut watch: RepeatWatch,
    to: ActorRef<DirectionMessage>,
    incarnation: Incarnation,
) {
    loop {
        let mut pulled = Vec::new();
        let count = pull.pulled.recv_many(&mut pulled, PULLED_MAX).await;
        watch
            .look_at(&mut pulled, |trouble| _ = to.cast(DirectionMessage::Pulled(incarnation, vec![trouble])))
            .await;
        let message = match count {
            // A pull ends only by panicking.
            0 => DirectionMessage::PullEnded(incarnation),
            _ => DirectionMessage::Pulled(incarnation, pulled),
        };
        let has_ended = matches!(message, DirectionMessage::PullEnded(_));
        if to.cast(message).is_err() || has_ended {
            return;
        }
    }
}

/// Rows can be in flight to a table that was already renamed or rekeyed only if Weft replicates DDL in both
/// directions.
fn rekeyer(args: &DirectionArgs) -> Option<Rekeyer> {
    let holding =
        args.holding.as_ref().filter(|holding| holding.two_way && holding.policy == DdlPolicy::Replicate)?;
    Some(Rekeyer {
        direction: DirectionName {
            channel: args.channel.clone(),
            from: args.source.clone(),
            to: args.target_name.clone(),
        },
        tables: args.schedule.tables.clone(),
        may_keep_key: !args.apply.passes_on && matches!(args.apply.merging, Merging::No),
        target: holding.target.clone(),
        source: holding.source.clone(),
        history: holding.history.clone()?,
        ledger: args.ledger.clone()?,
        known: SharedCell::default(),
    })
}

fn shard_args(
    myself: &ActorRef<DirectionMessage>,
    args: &DirectionArgs,
    incarnation: Incarnation,
    ready: &RecoveredStart,
    (shard, runs): (u16, Vec<AppliedRun>),
    applied: watch::Receiver<AllApplied>,
    (rekeyer, cascades): (Option<Arc<Rekeyer>>, QueueCascades),
) -> ShardArgs {
    let to_channel = myself.clone();
    ShardArgs {
        shard,
        epoch: ready.epoch,
        target: args.target.clone(),
        context: Arc::new(BatchContext {
            ledger: args.ledger_or_empty(),
            server_id: ready.server_id,
            fence_timeout: args.fence_timeout,
            rekeyer,
            cascades,
            progress: ShardProgress::default(),
            metrics: args.metrics.clone(),
            trace: args.trace.shard(shard),
        }),
        apply: args.apply.clone(),
        stale: args.copy.stale.clone(),
        batch_rows_max: args.batch_rows_max,
        applied,
        runs: ShardRuns::recovered(runs, args.schedule.consistency),
        finds_broken: false,
        clock: args.clock.clone(),
        report: Arc::new(move |report| {
            // The send fails only when the node shuts down, because the direction outlives its shards.
            let _ = to_channel.cast(DirectionMessage::Shard(incarnation, report));
        }),
    }
}

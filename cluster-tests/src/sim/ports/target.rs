//! Implements a direction's target port on a model database. It recovers from the marks and opens the shards'
//! sessions.

mod holding;

use std::sync::{Arc, Mutex, MutexGuard};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::ports::{Recovered, Session, Target, TargetError, WatermarkStore};
use weft_actors::testing::store::ModelStore;
use weft_core::apply::applier::step::Isolation;
use weft_core::apply::hold::queue::QueueId;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::transport::cascade::CascadeGraph;
use weft_core::transport::channel::recovery::{StoredWatermark, start_after};

use super::ServerRoute;
use super::session::{LOCK_POLL_TICKS, LOCK_TRIES, ModelSession};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::{MarkId, StatementFailure};
use crate::sim::instance::ModelServer;
use crate::sim::mutation::Mutation;
use crate::sim::topology::ModelInstanceId;

/// The target behind a way, for the direction from one source.
pub struct ModelTarget {
    way: ServerRoute,
    source: ModelInstanceId,
    /// The held-table queue whose marks it uses. None is the main line.
    line: Option<QueueId>,
    cascades: Arc<CascadeGraph>,
    /// These two are the node's. No server sees them; oracles, coverage and mutations do.
    store: ModelStore,
    ledger: Option<Arc<SharedLedger>>,
    /// What the last recovery raised the epoch to, and at which server.
    raised: Mutex<(Epoch, u32)>,
}

/// What raising the epoch found.
type FoundEpochs = Option<(Epoch, Epoch, Vec<(u16, Mark)>)>;

impl ModelTarget {
    pub fn new(
        way: ServerRoute,
        source: ModelInstanceId,
        cascades: CascadeGraph,
        store: ModelStore,
        ledger: Option<Arc<SharedLedger>>,
    ) -> ModelTarget {
        ModelTarget {
            way,
            source,
            line: None,
            cascades: Arc::new(cascades),
            store,
            ledger,
            raised: Mutex::default(),
        }
    }

    fn source_id(&self) -> u16 {
        self.source.id().0 as u16
    }

    fn mark_id(&self, shard: u16) -> MarkId {
        MarkId { source: self.source_id(), line: self.line, shard }
    }

    fn raised(&self) -> MutexGuard<'_, (Epoch, u32)> {
        self.raised.lock().expect("no holder of the lock panics")
    }

    /// Whether only the present owner may write.
    fn fences(&self) -> bool {
        !self.way.setup.has(Mutation::NoFence)
    }

    fn remembered(&self) -> Option<StoredWatermark> {
        self.store.load(&self.way.instance.place.direction(self.source.site))
    }

    /// The mark as a recovery reads it.
    fn reported(&self, mark: Mark) -> Mark {
        match (self.way.setup.mutation, self.remembered()) {
            (Some(Mutation::NoMarks), _) => self.first(Scn::of_transaction(1, 1, 4)),
            (Some(Mutation::NoRuns), _) => self.first(mark.watermark),
            (Some(Mutation::NoAppliedGtids), _) => Mark { runs: mark.runs, ..self.first(mark.watermark) },
            (Some(Mutation::TrustMemory), Some(stored)) if stored.watermark > mark.watermark => {
                let runs = mark.runs.into_iter().filter(|run| run.first.transaction() > stored.watermark);
                Mark { runs: runs.collect(), ..self.first(stored.watermark) }
            }
            _ => mark.unnamed(),
        }
    }

    /// Counts what the recovery will make of the node's memory.
    fn cover(&self, before: Epoch, marks: &[(u16, Mark)]) {
        let of_marks = start_after(before, marks, &[], None).watermark.scn;
        let Some(stored) = self.remembered().filter(|stored| stored.watermark > of_marks) else { return };
        let start = start_after(before, marks, &[], Some(&stored));
        let is_used = start.watermark.scn == stored.watermark;
        saw(if is_used { Situation::StoredWatermarkUsed } else { Situation::StoredWatermarkVoid });
        saw_if(
            stored.committed.iter().any(|scn| !start.applied.contains(*scn)),
            Situation::LostTailPulledAgain,
        );
    }

    async fn ask<T>(&self, what: impl FnOnce(&mut ModelServer) -> T) -> Result<T, TargetError> {
        self.way.ask_target(what).await
    }

    /// Shuts the old owner out and raises the epoch, in one transaction. The marks then say that all up to `skips_to` is
    /// applied.
    fn raise(
        &self,
        server: &mut ModelServer,
        shards: u16,
        start: Option<Scn>,
        skips_to: Scn,
    ) -> Result<FoundEpochs, StatementFailure> {
        let database = &mut server.database;
        let now = self.way.instance.now();
        let is_others = database.marks.get(&self.mark_id(0)).is_some_and(|mark| mark.epoch > self.raised().0);
        saw_if(
            self.way.setup.nodes > 1 && is_others && database.is_owned(self.mark_id(0)),
            Situation::TwoOwners,
        );
        if self.fences() {
            (0..shards).for_each(|shard| database.kill_owner(self.mark_id(shard)));
        }
        let session = database.connect();
        let mut raise = || {
            database.begin(session, Isolation::ReadCommitted, now)?;
            let mut before = Epoch(0);
            let mut marks = Vec::new();
            for shard in 0..shards {
                let stored = database.lock_mark(session, self.mark_id(shard))?;
                before = before.max(stored.as_ref().map_or(Epoch(0), |stored| stored.epoch));
                let Some(mut mark) =
                    stored.map(|stored| stored.mark()).or(start.map(|start| self.first(start)))
                else {
                    return Ok(None);
                };
                if skips_to > Scn::ZERO {
                    mark.skip_to(skips_to);
                }
                marks.push((shard, self.reported(mark)));
            }
            let epoch = before.raised(now);
            for (shard, mark) in &marks {
                database.write_mark(session, self.mark_id(*shard), epoch, mark, self.fences())?;
            }
            database.commit(session, now)?;
            self.cover(before, &marks);
            Ok(Some((epoch, before, marks)))
        };
        let raised = raise();
        database.disconnect(session);
        raised
    }

    fn first(&self, watermark: Scn) -> Mark {
        Mark::at(self.source.id(), watermark, Micros::ZERO)
    }
}

impl Target for ModelTarget {
    fn recover(&self, shards: u16, start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        // A queue has the marks of all shards, even while it uses only one.
        let shards = if self.line.is_some() { self.way.setup.shards } else { shards };
        async move {
            for _ in 0..LOCK_TRIES {
                let raised = self
                    .ask(|server| {
                        let raised = self.raise(server, shards, start, Scn::ZERO);
                        let lines = server.database.side_lines(self.source_id());
                        (raised, server.database.server_id, server.database.position(), lines)
                    })
                    .await?;
                let (raised, server_id, position, lines) = match raised {
                    (Ok(raised), server_id, position, lines) => (raised, server_id, position, lines),
                    (Err(_), ..) => {
                        self.way.pause(LOCK_POLL_TICKS).await;
                        continue;
                    }
                };
                let (epoch, before, marks) = match raised {
                    Some((epoch, before, marks)) => (epoch, before, Some(marks)),
                    None => (Epoch(0), Epoch(0), None),
                };
                *self.raised() = (epoch, server_id);
                return Ok(Recovered {
                    lines,
                    epoch,
                    before,
                    server_id,
                    marks,
                    skipped: vec![],
                    renews_to: None,
                    position,
                });
            }
            Err(TargetError::Unreachable("the marks are locked".into()))
        }
        .boxed()
    }

    fn session(&self, shard: u16, epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        async move {
            let (of, fences) = (self.mark_id(shard), self.fences());
            let (way, ledger, recovered_at) = (self.way.clone(), self.ledger.clone(), self.raised().1);
            let opened = self
                .ask(|server| {
                    let (id, server_id) = (server.database.connect(), server.database.server_id);
                    // Whatever happens to the answer, the session ends with this.
                    let session = ModelSession {
                        way,
                        id,
                        server_id,
                        of,
                        epoch,
                        ledger,
                        written: 0,
                        rows_read: Vec::new(),
                    };
                    let stored = server.database.marks.get(&of).map(|mark| mark.epoch);
                    let ours = server.database.take_owner_lock(id, of) && stored == Some(epoch) || !fences;
                    (session, ours)
                })
                .await?;
            match opened {
                (session, _) if session.server_id != recovered_at => {
                    Err(TargetError::Unreachable("another server answers".into()))
                }
                (session, true) => Ok(Box::new(session) as Box<dyn Session>),
                (_, false) => Err(TargetError::Fenced("another owner holds the channel".into())),
            }
        }
        .boxed()
    }

    fn cascades(&self) -> Arc<CascadeGraph> {
        Arc::clone(&self.cascades)
    }

    fn record_skip<'a>(&'a self, _: Scn, _: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        unreachable!("no operator skips anything")
    }

    fn may_rewind(&self, _: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn rewind(&self, _: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        unreachable!("no operator has it begin again")
    }

    fn skip_to(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        async move {
            let raised = self.ask(|server| self.raise(server, self.way.setup.shards, None, to)).await?;
            let raised = raised.map_err(|_| TargetError::Unreachable("the marks are locked".into()))?;
            if let Some((epoch, ..)) = raised {
                self.raised().0 = epoch;
                saw(Situation::GapSkipped);
            }
            Ok(())
        }
        .boxed()
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        let (of, ours) = (self.mark_id(0), self.raised().0);
        self.ask(move |server| {
            let newer = server.database.marks.get(&of).is_some_and(|mark| mark.epoch > ours);
            newer && server.database.is_owned(of)
        })
        .boxed()
    }
}

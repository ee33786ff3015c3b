//! Commits the writes of one application's clients. Writes wait in one queue, from which a few workers take them. While all
//! workers are busy, the waiting writes gather, and then share a transaction.
//!
//! `weft_core::outputs::gateway::write` has the decisions.

pub mod ports;
mod transaction;
mod worker;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ::metrics::Counter;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use weft_core::outputs::gateway::app::AppSpec;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::write::{
    ClientId, WriteError, WriteOutcome, WriteRates, WriteRequest, batch,
};

use crate::task;
use ports::{LayoutSource, WriteDatabase};
use transaction::AdmittedWrite;
use worker::WriteWorker;

/// Further writes are refused while this many wait.
const QUEUE_MAX: usize = 10_000;

/// Accepts the writes of one application.
#[derive(Clone)]
pub struct AppWriter(Arc<WriteQueue>);

/// The workers of an [`AppWriter`]. Dropping this stops them, and rolls back their transactions.
pub struct WriteWorkers {
    queue: Arc<WriteQueue>,
    tasks: JoinSet<()>,
}

struct WriteQueue {
    spec: Arc<AppSpec>,
    instance: String,
    began: Instant,
    waiting: Mutex<WaitingWrites>,
    filled: Notify,
    /// Counts the writes that are committed, rejected, limited and failed.
    counters: [Counter; 4],
}

struct WaitingWrites {
    writes: VecDeque<QueuedWrite>,
    rates: WriteRates,
    is_closed: bool,
}

struct QueuedWrite {
    write: AdmittedWrite,
    since: Instant,
    retries: u8,
    reply: oneshot::Sender<WriteOutcome>,
}

impl QueuedWrite {
    fn answer(self, outcome: WriteOutcome) {
        // A client that has hung up learns the outcome when it repeats the write.
        let _ = self.reply.send(outcome);
    }
}

impl AppWriter {
    /// Starts the workers, which connect when they are first needed. `instance` is the full name of the one that `database`
    /// writes to.
    pub fn start<D: WriteDatabase, L: LayoutSource>(
        spec: Arc<AppSpec>,
        instance: &str,
        database: D,
        layouts: L,
    ) -> (AppWriter, WriteWorkers) {
        let counter =
            |outcome| crate::metrics::GATEWAY_WRITES.counter(&[("app", &spec.name), ("outcome", outcome)]);
        let rates = WriteRates::new(spec.limits.writes_per_user);
        let queue = Arc::new(WriteQueue {
            counters: ["ok", "rejected", "limited", "failed"].map(counter),
            instance: instance.to_owned(),
            began: Instant::now(),
            waiting: Mutex::new(WaitingWrites { writes: VecDeque::new(), rates, is_closed: false }),
            filled: Notify::new(),
            spec,
        });
        let (mut tasks, sources) = (JoinSet::new(), Arc::new((database, layouts)));
        for number in 0..queue.spec.limits.sessions.div_ceil(2) {
            let worker = WriteWorker::new(queue.clone(), sources.clone(), number == 0);
            task::spawn_in(&mut tasks, task::vital("the writes of an application", worker.run()));
        }
        (AppWriter(queue.clone()), WriteWorkers { queue, tasks })
    }

    /// Runs the operations as one transaction, and returns after its commit. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// The write was not applied, unless the error is [`WriteError::Unknown`].
    pub async fn write(&self, claims: Arc<Claims>, request: WriteRequest) -> WriteOutcome {
        let outcome = match self.0.push(claims, request) {
            Ok(reply) => reply.await.unwrap_or(Err(WriteError::Unknown)),
            Err(error) => Err(error),
        };
        let [committed, rejected, limited, failed] = &self.0.counters;
        match &outcome {
            Ok(_) => committed.increment(1),
            Err(WriteError::Limited) => limited.increment(1),
            Err(error) if error.is_temporary() => failed.increment(1),
            Err(_) => rejected.increment(1),
        }
        outcome
    }
}

impl WriteQueue {
    fn waiting(&self) -> MutexGuard<'_, WaitingWrites> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(
        &self,
        claims: Arc<Claims>,
        request: WriteRequest,
    ) -> Result<oneshot::Receiver<WriteOutcome>, WriteError> {
        let user = claims.subject().ok_or(WriteError::Unauthorized)?;
        request.check(&self.instance)?;
        let number =
            request.numbered.map(|number| (ClientId::of(&self.spec.name, user, &number), number.seq));
        let (since, (reply, receiver)) = (Instant::now(), oneshot::channel());
        let mut waiting = self.waiting();
        if waiting.is_closed {
            return Err(WriteError::Unavailable);
        } else if waiting.writes.len() >= QUEUE_MAX || !waiting.rates.admit(user, since - self.began) {
            return Err(WriteError::Limited);
        }
        let write = AdmittedWrite { claims, operations: request.operations, number, rejection: None };
        waiting.writes.push_back(QueuedWrite { write, since, retries: 0, reply });
        drop(waiting);
        self.filled.notify_one();
        Ok(receiver)
    }

    fn take(&self) -> Vec<QueuedWrite> {
        batch::take(&mut self.waiting().writes, |queued| queued.write.operations.len())
    }
}

impl Drop for WriteWorkers {
    fn drop(&mut self) {
        self.tasks.abort_all();
        let mut waiting = self.queue.waiting();
        waiting.is_closed = true;
        waiting.writes.drain(..).for_each(|write| write.answer(Err(WriteError::Unavailable)));
    }
}

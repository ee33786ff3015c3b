//! Runs the waiting writes on one database connection, and retries those whose transaction failed.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use weft_core::outputs::gateway::write::{WriteError, WriteOutcome, batch};

use super::ports::{LayoutSource, WriteDatabase, WriteFault, WriteSession};
use super::transaction::{self, AbortedWrites, AdmittedWrite};
use super::{QueuedWrite, WriteQueue};
use crate::panics::catch_panic;

/// A write that has waited this long is not started.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The time for a transaction, and again for its commit.
const STEP_MAX: Duration = Duration::from_secs(15);
/// An unused connection is closed after this time, which is shorter than the server's limit for it.
const IDLE_MAX: Duration = Duration::from_secs(20);
/// How often a write runs again after it has lost a conflict alone, or has lost its connection.
const RETRIES_MAX: u8 = 3;
const FORGET_EVERY: Duration = Duration::from_secs(3600);

pub(super) struct WriteWorker<D: WriteDatabase, L> {
    queue: Arc<WriteQueue>,
    sources: Arc<(D, L)>,
    session: Option<D::Session>,
    /// When the rows of old clients are deleted next. Only one of an application's workers does that.
    forget_at: Option<Instant>,
}

impl<D: WriteDatabase, L: LayoutSource> WriteWorker<D, L> {
    pub fn new(queue: Arc<WriteQueue>, sources: Arc<(D, L)>, forgets: bool) -> Self {
        WriteWorker {
            queue,
            sources,
            session: None,
            forget_at: forgets.then(|| Instant::now() + 3 * IDLE_MAX),
        }
    }

    pub async fn run(mut self) {
        loop {
            if self.forget_at.is_some_and(|at| at <= Instant::now()) {
                self.forget_old_clients().await;
            }
            let writes = self.queue.take();
            if writes.is_empty() {
                if timeout(IDLE_MAX, self.queue.filled.notified()).await.is_err() {
                    self.session = None;
                }
            } else if let Err(cause) = catch_panic(self.finish(writes)).await {
                self.session = None;
                tracing::error!(
                    app = self.queue.spec.name,
                    "a write crashed: {cause}; report this as a bug in Weft"
                );
            }
        }
    }

    async fn forget_old_clients(&mut self) {
        let mut has_more = false;
        if let Some(mut session) = self.take_session().await
            && let Ok(Ok(more)) = timeout(STEP_MAX, session.forget_old_clients()).await
        {
            (self.session, has_more) = (Some(session), more);
        }
        self.forget_at =
            Some(Instant::now() + if has_more { Duration::from_millis(100) } else { FORGET_EVERY });
    }

    async fn take_session(&mut self) -> Option<D::Session> {
        match self.session.take() {
            Some(session) => Some(session),
            None => self.sources.0.connect().await,
        }
    }

    /// Answers all these writes, in as few transactions as possible.
    async fn finish(&mut self, writes: Vec<QueuedWrite>) {
        let mut parts = vec![writes];
        while let Some(part) = parts.pop() {
            let (late, writes): (Vec<_>, Vec<_>) = part
                .into_iter()
                .partition(|write| write.since.elapsed() > WAIT_MAX || write.retries > RETRIES_MAX);
            refuse(late, &WriteError::Unavailable);
            if writes.is_empty() {
                continue;
            }
            match self.attempt(&writes).await {
                Ok(outcomes) => {
                    writes.into_iter().zip(outcomes).for_each(|(write, outcome)| write.answer(outcome))
                }
                Err(aborted) => parts.extend(again(writes, aborted).into_iter().rev()),
            }
        }
    }

    /// Runs one transaction. After an error, it has been rolled back.
    async fn attempt(&mut self, writes: &[QueuedWrite]) -> Result<Vec<WriteOutcome>, AbortedWrites> {
        let all = |error: WriteError| Ok(vec![Err(error); writes.len()]);
        let Some(mut session) = self.take_session().await else { return all(WriteError::Unavailable) };
        let admitted: Vec<&AdmittedWrite> = writes.iter().map(|queued| &queued.write).collect();
        let preparing = transaction::prepare(&mut session, &self.queue.spec, &self.sources.1, &admitted);
        let Ok(prepared) = timeout(STEP_MAX, preparing).await else { return all(WriteError::Unavailable) };
        let aborted = match prepared {
            Err(aborted) => aborted,
            Ok(outcomes) => match timeout(STEP_MAX, session.commit()).await {
                Ok(Ok(txid)) => {
                    self.session = Some(session);
                    let numbered = |(mut outcome, has_changed): (WriteOutcome, bool)| {
                        outcome.iter_mut().for_each(|written| written.txid = txid.filter(|_| has_changed));
                        outcome
                    };
                    return Ok(outcomes.into_iter().map(numbered).collect());
                }
                // A Galera cluster finds conflicts between its nodes at the commit.
                Ok(Err(WriteFault::Conflict)) => AbortedWrites { fault: WriteFault::Conflict, culprit: None },
                _ => return all(WriteError::Unknown),
            },
        };
        if aborted.fault != WriteFault::Lost
            && matches!(timeout(STEP_MAX, session.roll_back()).await, Ok(Ok(())))
        {
            self.session = Some(session);
        }
        Err(aborted)
    }
}

/// Returns the transactions in which the writes of a failed one run again, and answers the writes that do not.
fn again(
    mut writes: Vec<QueuedWrite>,
    AbortedWrites { fault, culprit }: AbortedWrites,
) -> Vec<Vec<QueuedWrite>> {
    match (fault, writes.as_mut_slice()) {
        (WriteFault::Lost, all) | (WriteFault::Conflict, all @ [_]) => {
            all.iter_mut().for_each(|one| one.retries += 1)
        }
        (WriteFault::Refused(error), [only]) if culprit.is_some() => only.write.rejection = Some(error),
        (_, [_]) => {
            refuse(writes, &WriteError::Unavailable);
            return Vec::new();
        }
        _ => return batch::divide(writes, culprit),
    }
    vec![writes]
}

fn refuse(writes: Vec<QueuedWrite>, error: &WriteError) {
    writes.into_iter().for_each(|write| write.answer(Err(error.clone())));
}

//! Enforces an application's limits on this node: how many subscriptions it and each user may have, and whose snapshot is
//! next.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use tokio::sync::{Semaphore, SemaphorePermit};
use weft_core::outputs::gateway::app::AppLimits;
use weft_core::outputs::gateway::error::GatewayError;

/// How long a page of a snapshot waits for a database session.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Admission {
    limits: AppLimits,
    counts: Mutex<SubscriptionCounts>,
    /// By user. Only the holder of a user's lock waits for `sessions`, so the users take turns.
    queues: Mutex<HashMap<String, UserQueue>>,
    sessions: Semaphore,
}

type UserQueue = Arc<tokio::sync::Mutex<()>>;

#[derive(Default)]
struct SubscriptionCounts {
    all: usize,
    by_user: HashMap<String, usize>,
}

/// Counts as one subscription until it is dropped.
pub struct SubscriptionPermit {
    admission: Arc<Admission>,
    user: Option<String>,
}

/// A place in a user's queue. The queue is removed with its last place.
struct QueuePlace<'a> {
    admission: &'a Admission,
    user: &'a str,
    queue: Option<UserQueue>,
}

/// No panic leaves the gateway's shared state half changed in a way that could show a client another's rows.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Admission {
    pub fn new(limits: AppLimits) -> Admission {
        let sessions = Semaphore::new((limits.sessions / 2).max(1));
        Admission { limits, counts: Mutex::default(), queues: Mutex::default(), sessions }
    }

    pub fn subscriptions(&self) -> usize {
        lock(&self.counts).all
    }

    pub fn admit(self: &Arc<Self>, user: Option<&str>) -> Result<SubscriptionPermit, GatewayError> {
        let limited = |whose: &str, limit: usize| {
            Err(GatewayError::Limited(format!("{whose} has reached its limit of {limit} subscriptions")))
        };
        let mut counts = lock(&self.counts);
        if counts.all >= self.limits.subscriptions {
            return limited("the application", self.limits.subscriptions);
        }
        if let Some(user) = user {
            let count = counts.by_user.entry_ref(user).or_insert(0);
            if *count >= self.limits.subscriptions_per_user {
                return limited("the user", self.limits.subscriptions_per_user);
            }
            *count += 1;
        }
        counts.all += 1;
        Ok(SubscriptionPermit { admission: self.clone(), user: user.map(str::to_owned) })
    }

    /// Waits for the right to read one page. All anonymous clients together count as one user.
    pub async fn snapshot_turn(&self, user: Option<&str>) -> Result<SemaphorePermit<'_>, GatewayError> {
        let user = user.unwrap_or_default();
        let queue = lock(&self.queues).entry_ref(user).or_default().clone();
        let place = QueuePlace { admission: self, user, queue: Some(queue) };
        let waiting = async {
            let _first = place.queue.as_ref()?.lock().await;
            self.sessions.acquire().await.ok()
        };
        let turn = tokio::time::timeout(QUEUE_WAIT_MAX, waiting).await.ok().flatten();
        turn.ok_or_else(|| GatewayError::unavailable("too many clients are waiting for snapshots"))
    }
}

impl Drop for SubscriptionPermit {
    fn drop(&mut self) {
        let mut counts = lock(&self.admission.counts);
        counts.all -= 1;
        if let Some(user) = &self.user {
            match counts.by_user.get_mut(user) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = counts.by_user.remove(user),
            }
        }
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        let mut queues = lock(&self.admission.queues);
        self.queue = None;
        if queues.get(self.user).is_some_and(|queue| Arc::strong_count(queue) == 1) {
            queues.remove(self.user);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    fn admission() -> Arc<Admission> {
        let limits =
            AppLimits { sessions: 2, subscriptions: 3, subscriptions_per_user: 2, ..AppLimits::default() };
        Arc::new(Admission::new(limits))
    }

    #[test]
    fn a_user_and_the_application_are_limited_until_permits_are_dropped() {
        let admission = admission();
        let mut permits = vec![admission.admit(Some("ann")), admission.admit(Some("ann"))];
        assert!(admission.admit(Some("ann")).is_err());
        permits.push(admission.admit(None));
        assert!(permits.iter().all(Result::is_ok) && admission.admit(Some("bob")).is_err());
        permits.clear();
        assert!(admission.subscriptions() == 0 && lock(&admission.counts).by_user.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_with_many_snapshots_does_not_delay_another() {
        let (admission, served) = (&admission(), &Mutex::new(Vec::new()));
        let page = |user: &'static str| async move {
            let _turn = admission.snapshot_turn(Some(user)).await?;
            lock(served).push(user);
            tokio::time::sleep(Duration::from_secs(3)).await;
            Ok::<_, GatewayError>(())
        };
        let results = join_all(["ann"; 9].into_iter().chain(["bob"]).map(page)).await;
        assert_eq!(*lock(served), ["ann", "ann", "bob", "ann"]);
        assert_eq!(results.iter().filter(|result| result.is_err()).count(), 6);
        assert!(lock(&admission.queues).is_empty());
    }
}

//! In-memory disks and a partitionable network for testing a site's Raft group in one process.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::cluster::site::Member;

use crate::ports::{CallError, CallHandler, Calls, StoreError};
use crate::site::{DiskChange, RaftDisk};

/// The latency of a message.
const ON_THE_WAY: Duration = Duration::from_millis(1);

/// Clones share the content.
#[derive(Debug, Clone, Default)]
pub struct ModelRaftDisk(Arc<Mutex<GroupDisk>>);

#[derive(Debug, Default)]
struct GroupDisk {
    values: HashMap<&'static str, Vec<u8>>,
    /// `values` as they were after the last change that may not be lost.
    durable: HashMap<&'static str, Vec<u8>>,
    entries: BTreeMap<u64, Vec<u8>>,
    is_full: bool,
}

impl ModelRaftDisk {
    /// Makes the disk full.
    pub fn fill(&self) {
        self.held().is_full = true;
    }

    /// Returns the disk as it is after a crash, without the changes that were not synced.
    pub fn reopened(self) -> ModelRaftDisk {
        let durable = self.held().durable.clone();
        self.held().values = durable;
        self
    }

    fn held(&self) -> MutexGuard<'_, GroupDisk> {
        self.0.lock().expect("no holder of the lock panics")
    }
}

impl RaftDisk for ModelRaftDisk {
    fn value(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.held().values.get(name).cloned())
    }

    fn entries(&self, indexes: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.held().entries.range(indexes).map(|(_, entry)| entry.clone()).collect())
    }

    fn last_entry(&self) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.held().entries.last_key_value().map(|(_, entry)| entry.clone()))
    }

    fn write(&self, change: &DiskChange) -> Result<(), StoreError> {
        let mut held = self.held();
        if held.is_full {
            return Err(StoreError { path: "raft".into(), cause: "no space left".into() });
        }
        held.values.extend(change.values.iter().cloned());
        held.entries.retain(|index, _| !change.remove.contains(index));
        held.entries.extend(change.entries.iter().cloned());
        if !change.may_be_lost {
            held.durable = held.values.clone();
        }
        Ok(())
    }
}

/// Connects nodes by their peer addresses. Clones are the same wires.
#[derive(Clone, Default)]
pub struct Wires(Arc<Mutex<Plugged>>);

#[derive(Default)]
struct Plugged {
    nodes: HashMap<String, (String, Arc<dyn CallHandler>)>,
    /// From and to, by name.
    cut: BTreeSet<(String, String)>,
}

impl Wires {
    fn plugged(&self) -> MutexGuard<'_, Plugged> {
        self.0.lock().expect("no holder of the lock panics")
    }

    /// The node answers at its address from now on.
    pub fn plug(&self, node: &Member, answers: Arc<dyn CallHandler>) {
        self.plugged().nodes.insert(node.peer.clone(), (node.name.clone(), answers));
    }

    /// Nobody listens at the node's address any more.
    pub fn unplug(&self, node: &Member) {
        self.plugged().nodes.remove(&node.peer);
    }

    /// What `from` sends does not come to `to`.
    pub fn cut(&self, from: &str, to: &str) {
        self.plugged().cut.insert((from.to_owned(), to.to_owned()));
    }

    /// Nothing goes between the two groups of nodes.
    pub fn split(&self, here: &[&str], there: &[&str]) {
        for (a, b) in here.iter().flat_map(|a| there.iter().map(move |b| (a, b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    pub fn heal(&self) {
        self.plugged().cut.clear();
    }

    /// How the node with this name calls the others.
    pub fn calls_of(&self, name: &str) -> Arc<dyn Calls> {
        Arc::new(Plug { wires: self.clone(), name: name.to_owned() })
    }
}

struct Plug {
    wires: Wires,
    name: String,
}

impl Plug {
    /// A message that is lost is not heard of again.
    async fn pass(&self, from: &str, to: &str) {
        tokio::time::sleep(ON_THE_WAY).await;
        let lost = self.wires.plugged().cut.contains(&(from.to_owned(), to.to_owned()));
        if lost {
            std::future::pending::<()>().await;
        }
    }
}

impl Calls for Plug {
    fn call<'a>(&'a self, to: &'a Member, question: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        async move {
            self.pass(&self.name, &to.name).await;
            let found = self.wires.plugged().nodes.get(&to.peer).cloned();
            let Some((name, answers)) = found else {
                return Err(CallError::Unheard(format!("nobody listens at {}", to.peer)));
            };
            let answer = answers.answer(question).await;
            self.pass(&name, &self.name).await;
            Ok(answer)
        }
        .boxed()
    }
}

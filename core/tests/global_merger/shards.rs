//! Shards with row locks and binlogs, and the clients that move money between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::Rng;
use rand::rngs::StdRng;
use weft_core::capture::binlog::xa::Xid;
use weft_core::capture::pipeline::member::{BarrierRound, MemberEvent, XaBranch};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::outputs::global::release::MergerTerm;

use crate::world::Mutation;

pub const ACCOUNTS: u32 = 18;
pub const BALANCE: i64 = 100;

/// A key, and its balance before and after. `None` means that there is no row.
pub type Change = (u32, Option<i64>, Option<i64>);

pub fn apply(rows: &mut BTreeMap<u32, i64>, (key, _, after): Change) {
    match after {
        Some(balance) => rows.insert(key, balance),
        None => rows.remove(&key),
    };
}

#[derive(Debug, Clone)]
pub struct Logged {
    pub event: MemberEvent,
    pub changes: Vec<Change>,
    /// The application's transaction, or 0. Only the oracles look at it.
    pub identity: usize,
}

impl Logged {
    pub fn is_commit(&self) -> bool {
        self.identity > 0 && matches!(self.event, MemberEvent::Local | MemberEvent::Commit(_))
    }
}

/// The SCN of the binlog entry with this index. It is never zero.
pub fn scn(index: usize) -> Scn {
    Scn::of_transaction(1, 1, index as u64 + 1)
}

/// The index of the first entry after this SCN.
pub fn index_after(scn: Scn) -> usize {
    scn.log_pos as usize
}

#[derive(Debug, Default)]
pub struct Shard {
    pub rows: BTreeMap<u32, i64>,
    pub locks: BTreeSet<u32>,
    pub binlog: Vec<Logged>,
    /// How many entries mergers can read.
    pub captured: usize,
    pub barrier: (MergerTerm, BarrierRound),
    pub takes_rows: bool,
    /// Its clock, which is wrong, minus the true time.
    pub skew: u64,
    /// The XA ids of its unfinished branches. A server refuses a second branch of the same name.
    xids: BTreeSet<usize>,
}

impl Shard {
    /// As the statement that writes `weft.barrier`. Returns false if a later term has fenced the writer off.
    pub fn raise(&mut self, term: MergerTerm, round: BarrierRound, is_lost: bool) -> bool {
        let raised = (term, round.max(self.barrier.1));
        if term >= self.barrier.0 && is_lost {
            // The promoted replica has neither the binlog entry nor the new round in its row.
            self.barrier.0 = term;
        } else if term >= self.barrier.0 && raised != self.barrier {
            self.barrier = raised;
            self.log(MemberEvent::Barrier(InstanceId(0), raised.1), Vec::new(), 0);
        }
        term == self.barrier.0
    }

    pub fn log(&mut self, event: MemberEvent, changes: Vec<Change>, identity: usize) {
        changes.iter().for_each(|change| apply(&mut self.rows, *change));
        self.binlog.push(Logged { event, changes, identity });
    }
}

#[derive(Debug, Clone)]
enum ClientStep {
    Local([Change; 2]),
    Prepare,
    Commit(Change),
    Rollback(u32),
}

#[derive(Debug, Default)]
pub struct Client {
    /// How many transfers it has yet to start.
    pub left: u32,
    pub identity: usize,
    xid: usize,
    steps: VecDeque<(usize, ClientStep)>,
}

impl Client {
    pub fn with(transfers: u32) -> Client {
        Client { left: transfers, ..Client::default() }
    }

    pub fn is_between(&self) -> bool {
        self.steps.is_empty()
    }

    /// Locks two accounts and plans a transfer. Returns false if they are not free.
    pub fn begin(
        &mut self,
        shards: &mut [Shard],
        (identity, xa_share): (usize, f64),
        mutation: Option<Mutation>,
        random: &mut StdRng,
    ) -> bool {
        let all: Vec<(usize, u32)> = shards
            .iter()
            .enumerate()
            .flat_map(|(at, shard)| shard.rows.keys().map(move |key| (at, *key)))
            .collect();
        let [(a, x), (b, y)] = [(); 2].map(|()| all[random.random_range(0..all.len())]);
        let is_move = a != b && shards[b].takes_rows && random.random_bool(0.15);
        let (y, xid) = (
            if is_move { x } else { y },
            if mutation == Some(Mutation::ReusedXids) { identity % 5 } else { identity },
        );
        let is_busy = [(a, x), (b, y)]
            .iter()
            .any(|(at, key)| shards[*at].locks.contains(key) || shards[*at].xids.contains(&xid));
        if is_busy || (a, x) == (b, y) || a != b && !random.random_bool(xa_share) {
            return false;
        }
        let (from, amount) = (shards[a].rows[&x], random.random_range(1..30));
        let changes = match shards[b].rows.get(&y).filter(|_| !is_move) {
            Some(to) => [(x, Some(from), Some(from - amount)), (y, Some(*to), Some(to + amount))],
            None => [(x, Some(from), None), (x, None, Some(from))],
        };
        shards[a].locks.insert(x);
        shards[b].locks.insert(y);
        (self.left, self.identity, self.xid) = (self.left - 1, identity, xid);
        if a == b {
            self.steps.push_back((a, ClientStep::Local(changes)));
            return true;
        }
        shards[a].xids.insert(xid);
        shards[b].xids.insert(xid);
        let commits = random.random_bool(0.9);
        let decide = |at: usize, change: Change| {
            (at, if commits { ClientStep::Commit(change) } else { ClientStep::Rollback(change.0) })
        };
        self.steps = [
            (a, ClientStep::Prepare),
            (b, ClientStep::Prepare),
            decide(a, changes[0]),
            decide(b, changes[1]),
        ]
        .into();
        if mutation == Some(Mutation::CommitBeforePrepare) {
            self.steps.swap(1, 2);
        } else if random.random() {
            self.steps.swap(2, 3);
        }
        true
    }

    /// Logs the next step, and only then releases its locks.
    pub fn step(&mut self, shards: &mut [Shard]) {
        let Some((at, step)) = self.steps.pop_front() else { return };
        let xid = Xid::new(1, self.xid.to_string().as_bytes(), b"").expect("it is short");
        let (shard, branch) = (&mut shards[at], XaBranch::of(&xid));
        let (event, changes, keys) = match step {
            ClientStep::Prepare => return shard.log(MemberEvent::Prepare(branch), Vec::new(), self.identity),
            ClientStep::Local(changes) => {
                (MemberEvent::Local, changes.to_vec(), vec![changes[0].0, changes[1].0])
            }
            ClientStep::Commit(change) => (MemberEvent::Commit(branch), vec![change], vec![change.0]),
            ClientStep::Rollback(key) => (MemberEvent::Rollback(branch), Vec::new(), vec![key]),
        };
        if event != MemberEvent::Local {
            shard.xids.remove(&self.xid);
        }
        shard.log(event, changes, self.identity);
        shard.locks.retain(|key| !keys.contains(key));
    }
}

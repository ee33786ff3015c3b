//! The scheduler, the operator who splits a shard, and the oracles.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::capture::pipeline::member::{BarrierRound, MemberEvent};

use crate::shards::{ACCOUNTS, BALANCE, Change, Client, Shard, apply};
use crate::site::Site;

const CLIENTS: usize = 6;
const TRANSFERS: u32 = 12;
/// A run in which no client receives anything for this many steps is stuck.
const PATIENCE: u64 = 30_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// One shard's barriers have higher numbers, as heartbeats from a wrong clock would.
    SkewedRounds,
    /// No XA commit waits for its other branches, as in multi-source replication.
    SkipEveryWait,
    /// Writes to a moved row resume on its new shard without a sync.
    HandOverAtOnce,
    /// The new shard takes writes before it has joined.
    JoinLate,
    /// Clients get what only one node has.
    ReleaseAlone,
    AcknowledgeUnsynced,
    /// A new merger continues its own node's copy.
    KeepOwnCopy,
    /// Nodes still copy from a merger that was replaced.
    AcceptOldTerms,
    /// Recovery forgets the branches that were written ahead of a cursor.
    ForgetWrittenBranches,
    /// Recovery forgets the branches that were prepared before a cursor.
    ForgetOpenBranches,
    ReusedXids,
    /// The application commits one branch before it prepares the next.
    CommitBeforePrepare,
}

impl Mutation {
    pub const ALL: [Mutation; 12] = [
        Mutation::SkewedRounds,
        Mutation::SkipEveryWait,
        Mutation::HandOverAtOnce,
        Mutation::JoinLate,
        Mutation::ReleaseAlone,
        Mutation::AcknowledgeUnsynced,
        Mutation::KeepOwnCopy,
        Mutation::AcceptOldTerms,
        Mutation::ForgetWrittenBranches,
        Mutation::ForgetOpenBranches,
        Mutation::ReusedXids,
        Mutation::CommitBeforePrepare,
    ];
}

/// What the operator does once the last sync has returned. Shard 3 takes over the rows of shard 0.
#[derive(Debug, Clone, PartialEq)]
enum OperatorStep {
    Start,
    Join,
    LockRows,
    HandOver(Vec<u32>),
    Leave,
    Finish,
    Check,
    Done,
}

pub struct World {
    random: StdRng,
    mutation: Option<Mutation>,
    shards: Vec<Shard>,
    clients: Vec<Client>,
    pub site: Site,
    operator: OperatorStep,
    xa_share: f64,
    /// By transaction: the newest complete round at its start, and the newest started round at its end.
    rounds: Vec<(BarrierRound, BarrierRound)>,
    /// The shard that is not captured at the moment, and whether barriers are written.
    slow_shard: usize,
    writes_barriers: bool,
}

impl World {
    pub fn new(seed: u64, mutation: Option<Mutation>) -> World {
        let mut random = StdRng::seed_from_u64(seed);
        let mut shards: Vec<Shard> = (0..4).map(|_| Shard::default()).collect();
        (0..ACCOUNTS).for_each(|key| apply(&mut shards[key as usize % 3].rows, (key, None, Some(BALANCE))));
        for (index, shard) in shards.iter_mut().enumerate() {
            (shard.takes_rows, shard.skew) = (index < 3, random.random_range(0..100));
        }
        World {
            site: Site::new(mutation, &mut random),
            xa_share: [0.0, 0.2, 1.0, 1.0][random.random_range(0..4)],
            random,
            mutation,
            shards,
            clients: (0..CLIENTS).map(|_| Client::with(TRANSFERS)).collect(),
            operator: OperatorStep::Start,
            rounds: vec![Default::default()],
            slow_shard: 0,
            writes_barriers: true,
        }
    }

    /// # Errors
    /// An oracle has failed.
    pub fn run(&mut self) -> Result<(), String> {
        let (mut quiet, mut delivered) = (0, 0);
        while self.operator != OperatorStep::Done {
            self.step()?;
            let has_news = self.site.seen[delivered..].iter().any(|written| !written.sources.is_empty());
            (quiet, delivered) = (if has_news { 0 } else { quiet + 1 }, self.site.seen.len());
            if quiet > PATIENCE {
                return Err(format!("the log is stuck while the operator waits to {:?}", self.operator));
            }
        }
        self.check()
    }

    fn step(&mut self) -> Result<(), String> {
        let has_faults = self.site.terms < 12;
        match self.random.random_range(0..1_000) {
            0..2 if has_faults => self.site.lose_power(&mut self.random),
            2..5 if has_faults => self.site.elect(&self.shards, &mut self.random),
            5..30 if !self.site.is_merging() => self.site.elect(&self.shards, &mut self.random),
            30..45 => self.slow_shard = self.random.random_range(0..6),
            45..52 => self.writes_barriers = self.random.random_bool(0.85),
            52..70 => self.operate(),
            70..130 => self.run_client(),
            130..300 => {
                let index = self.random.random_range(0..self.shards.len());
                let shard = &mut self.shards[index];
                if index != self.slow_shard {
                    shard.captured = self.random.random_range(shard.captured..=shard.binlog.len());
                }
            }
            _ => self.site.step(&mut self.shards, self.writes_barriers, &mut self.random)?,
        }
        Ok(())
    }

    fn run_client(&mut self) {
        let client = &mut self.clients[self.random.random_range(0..CLIENTS)];
        if !client.is_between() {
            client.step(&mut self.shards);
            self.rounds[client.identity].1 = self.site.newest_round;
        } else if client.left > 0
            && self.site.syncs.1 > 0
            && client.begin(
                &mut self.shards,
                (self.rounds.len(), self.xa_share),
                self.mutation,
                &mut self.random,
            )
        {
            let complete =
                self.site.members.iter().map(|shard| self.shards[*shard].barrier.1).min().unwrap_or_default();
            self.rounds.push((complete, self.site.newest_round));
        }
    }

    fn operate(&mut self) {
        if self.site.syncs.0 > self.site.syncs.1 {
            return;
        }
        let (mutation, [old, .., new]) = (self.mutation, &mut self.shards[..]) else { return };
        let (next, syncs) = match self.operator.clone() {
            OperatorStep::Start => (OperatorStep::Join, true),
            OperatorStep::Join if self.random.random_bool(0.9) => (OperatorStep::Join, false),
            OperatorStep::Join if mutation == Some(Mutation::JoinLate) => (OperatorStep::LockRows, false),
            OperatorStep::Join => {
                self.site.members.push(3);
                (OperatorStep::LockRows, true)
            }
            OperatorStep::LockRows if old.rows.is_empty() && old.locks.is_empty() => {
                (OperatorStep::Leave, true)
            }
            OperatorStep::LockRows => {
                (old.takes_rows, new.takes_rows) = (false, true);
                let keys: Vec<u32> = old
                    .rows
                    .keys()
                    .copied()
                    .filter(|key| !old.locks.contains(key) && !new.locks.contains(key))
                    .collect();
                old.locks.extend(&keys);
                new.locks.extend(&keys);
                (OperatorStep::HandOver(keys), mutation != Some(Mutation::HandOverAtOnce))
            }
            OperatorStep::HandOver(keys) => {
                // The log omits these transactions, so they have no identity.
                new.log(
                    MemberEvent::Local,
                    keys.iter().map(|key| (*key, None, Some(old.rows[key]))).collect(),
                    0,
                );
                old.log(
                    MemberEvent::Local,
                    keys.iter().map(|key| (*key, Some(old.rows[key]), None)).collect(),
                    0,
                );
                old.locks.retain(|key| !keys.contains(key));
                new.locks.retain(|key| !keys.contains(key));
                (OperatorStep::LockRows, false)
            }
            OperatorStep::Leave => {
                self.site.members = vec![1, 2, 3];
                (OperatorStep::Finish, false)
            }
            OperatorStep::Finish
                if self.clients.iter().any(|client| client.left > 0 || !client.is_between()) =>
            {
                (OperatorStep::Finish, false)
            }
            OperatorStep::Finish => (OperatorStep::Check, true),
            OperatorStep::Check | OperatorStep::Done => (OperatorStep::Done, false),
        };
        self.operator = next;
        self.site.syncs.0 += u64::from(syncs);
    }

    fn check(&self) -> Result<(), String> {
        let mut places = BTreeMap::new();
        for (place, written) in self.site.seen.iter().enumerate() {
            if let Some(source) =
                written.sources.iter().find(|source| places.insert(**source, place).is_some())
            {
                return Err(format!("the commit {source:?} is in the log twice"));
            }
        }
        for (shard, binlog) in self.shards.iter().map(|shard| &shard.binlog).enumerate() {
            if let Some(index) = (0..binlog.len())
                .find(|index| binlog[*index].is_commit() && !places.contains_key(&(shard, *index)))
            {
                return Err(format!("the commit {:?} is not in the log after a sync", (shard, index)));
            }
        }
        if self.site.skips_circles {
            return Ok(());
        }
        self.replay()?;
        self.check_order(&places)
    }

    /// Applies the log as a strict replica would.
    fn replay(&self) -> Result<(), String> {
        let mut rows: BTreeMap<u32, i64> = (0..ACCOUNTS).map(|key| (key, BALANCE)).collect();
        for (place, written) in self.site.seen.iter().enumerate() {
            let logged = written.sources.iter().map(|(shard, index)| &self.shards[*shard].binlog[*index]);
            let mut changes: Vec<Change> = logged
                .filter(|logged| logged.is_commit())
                .flat_map(|logged| logged.changes.clone())
                .collect();
            changes.sort_by_key(|(_, _, after)| after.is_some());
            for change in changes {
                if rows.get(&change.0).copied() != change.1 {
                    return Err(format!(
                        "the change {change:?} at position {place} does not fit the replica's row"
                    ));
                }
                apply(&mut rows, change);
            }
            if rows.values().sum::<i64>() != i64::from(ACCOUNTS) * BALANCE {
                return Err(format!("the sum is wrong after position {place}"));
            }
        }
        let expected: BTreeMap<u32, i64> = self.shards.iter().flat_map(|shard| shard.rows.clone()).collect();
        if rows == expected {
            Ok(())
        } else {
            Err("the replica ends with other rows than the shards".to_owned())
        }
    }

    fn check_order(&self, places: &BTreeMap<(usize, usize), usize>) -> Result<(), String> {
        let mut by_identity = BTreeMap::new();
        for (shard, binlog) in self.shards.iter().map(|shard| &shard.binlog).enumerate() {
            // A transaction follows everything that committed on the shard before its first entry there.
            let (mut newest, mut floors) = (None, BTreeMap::new());
            for (index, logged) in binlog.iter().enumerate().filter(|(_, logged)| logged.identity > 0) {
                let floor = *floors.entry(logged.identity).or_insert(newest);
                let Some(place) = places.get(&(shard, index)).copied() else { continue };
                if Some(place) <= floor {
                    return Err(format!(
                        "the commit {:?} overtook one that ended before it began",
                        (shard, index)
                    ));
                }
                newest = newest.max(Some(place));
                by_identity.insert(logged.identity, place);
            }
        }
        let pairs =
            by_identity.iter().flat_map(|first| by_identity.iter().map(move |second| (first, second)));
        let mut swapped =
            pairs.filter(|((_, first), (_, second))| first > second && !self.site.loses_barriers);
        match swapped
            .find(|((first, _), (second, _))| self.rounds[**second].0 >= self.rounds[**first].1.next().next())
        {
            Some(((first, _), (second, _))) => {
                Err(format!("transaction {second} precedes {first}, which ended two rounds earlier"))
            }
            None => Ok(()),
        }
    }
}

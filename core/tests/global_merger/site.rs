//! Three nodes with copies of the log, and the mergers that write it. A position in a file counts transactions.

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use weft_core::capture::pipeline::member::BarrierRound;
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::GtidState;
use weft_core::common::instance::InstanceId;
use weft_core::common::time::Micros;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition, ServerFacts};
use weft_core::outputs::archive::listing::{ListedFile, Listing};
use weft_core::outputs::global::checkpoint::{MergeCheckpoint, MergeRecovery, encode_sources};
use weft_core::outputs::global::order::{Lookahead, MemberEntry, MergeOrder, MergeStep, QueueLimits};
use weft_core::outputs::global::release::{
    CopyEnd, LogCopyStep, LogMark, MergerTerm, ReleaseTracker, best_copy,
};

use crate::shards::{Shard, index_after, scn};
use crate::world::Mutation;

const NODES: usize = 3;
const FILE_TRANSACTIONS: usize = 25;

/// A transaction or checkpoint of the log.
#[derive(Debug, Clone, PartialEq)]
pub struct Written {
    term: MergerTerm,
    record: Vec<u8>,
    /// Each is a shard and an index into its binlog.
    pub sources: Vec<(usize, usize)>,
}

#[derive(Debug, Default)]
struct Node {
    promised: MergerTerm,
    listing: Listing,
    /// Parallel to the listing's files.
    files: Vec<Vec<Written>>,
    /// How much of the newest file survives a loss of power. Its first transaction always does.
    synced: usize,
}

impl Node {
    fn end(&self) -> Option<CopyEnd> {
        self.listing.files.last().map(|last| CopyEnd::of(&last.file, last.length))
    }

    fn change(&mut self, change: impl FnOnce(&mut Vec<Written>)) {
        if let (Some(listed), Some(file)) = (self.listing.files.last_mut(), self.files.last_mut()) {
            change(file);
            (listed.length, self.synced) = (file.len() as u64, self.synced.min(file.len()));
        }
    }

    fn sync(&mut self) {
        self.synced = self.files.last().map_or(0, Vec::len);
    }

    fn take(&mut self, step: &LogCopyStep, written: &[Written]) {
        match step {
            LogCopyStep::Append | LogCopyStep::Rest => {}
            LogCopyStep::Begin(file) => {
                self.listing.files.push(ListedFile { file: (**file).clone(), length: 0 });
                self.files.push(Vec::new());
                self.synced = 1;
            }
            LogCopyStep::Cut(length) => self.change(|file| file.truncate(*length as usize)),
            LogCopyStep::Drop => {
                self.listing.files.pop();
                self.files.pop();
                self.sync();
            }
        }
        self.change(|file| file.extend_from_slice(written));
    }

    fn step_for(&self, theirs: Option<CopyEnd>, most: usize) -> (LogCopyStep, Vec<Written>) {
        let (step, part) = LogCopyStep::towards(&self.listing, theirs);
        let part = part.map(|(number, range)| {
            &self.files[number as usize - 1][range.start as usize..range.end as usize]
        });
        (step, part.unwrap_or_default().iter().take(most).cloned().collect())
    }

    fn up_to(&self, end: ArchivePosition) -> impl Iterator<Item = &Written> {
        let last = end.number as usize - 1;
        self.files[..last].iter().flatten().chain(&self.files[last][..end.position as usize])
    }
}

fn file(number: u32, term: MergerTerm) -> ArchiveFile {
    let server = ServerFacts {
        server_id: 1,
        flavour: Flavour::MariaDb,
        version: String::new(),
        binlog_checksum: String::new(),
        server_uuid: String::new(),
        gtid_mode: String::new(),
        gtid_domain_id: 1,
    };
    ArchiveFile {
        number,
        base: String::new(),
        log_name: String::new(),
        made_s: 0,
        server,
        follows: None,
        start: 0,
        before: GtidState::default(),
        had: None,
        inherited_server_id: None,
        term: Some(term.0),
    }
}

fn name(shard: usize) -> String {
    format!("sh.s{shard}")
}

struct Merger {
    node: usize,
    term: MergerTerm,
    /// Indexes of shards.
    members: Vec<usize>,
    order: MergeOrder,
    tracker: ReleaseTracker,
    released: Option<ArchivePosition>,
    /// The round that is being written, and the members that lack it. Round 0 fences earlier mergers off.
    round: BarrierRound,
    unwritten: Vec<usize>,
    /// How many rounds it has completed. The second is the highest one that it found.
    rounds: u64,
    /// The sync that it works on: the ticket, its round, and then the end of the log.
    sync: Option<(u64, BarrierRound, Option<ArchivePosition>)>,
}

pub struct Site {
    nodes: [Node; NODES],
    /// The last is the newest. The others run on until they notice that they are replaced.
    mergers: Vec<Merger>,
    pub members: Vec<usize>,
    /// What clients have received.
    pub seen: Vec<Written>,
    /// The numbers of the last sync that was requested, and of the last that has returned.
    pub syncs: (u64, u64),
    pub newest_round: BarrierRound,
    pub loses_barriers: bool,
    pub skips_circles: bool,
    pub skips: u64,
    pub rewinds: u64,
    pub terms: u64,
    limits: QueueLimits,
    mutation: Option<Mutation>,
}

impl Site {
    pub fn new(mutation: Option<Mutation>, random: &mut StdRng) -> Site {
        let entries_max = if random.random() { random.random_range(1..8) } else { 10_000 };
        Site {
            nodes: Default::default(),
            mergers: Vec::new(),
            members: vec![0, 1, 2],
            seen: Vec::new(),
            syncs: (0, 0),
            newest_round: BarrierRound(0),
            loses_barriers: random.random(),
            skips_circles: false,
            skips: 0,
            rewinds: 0,
            terms: 0,
            limits: QueueLimits { entries_usual: 3, entries_max, bytes_max: 1 },
            mutation,
        }
    }

    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Whether a merger with the current members runs, and has not been replaced.
    pub fn is_merging(&self) -> bool {
        self.mergers
            .last()
            .is_some_and(|last| last.members == self.members && self.nodes[last.node].promised == last.term)
    }

    pub fn lose_power(&mut self, random: &mut StdRng) {
        let node = random.random_range(0..NODES);
        self.mergers.retain(|merger| merger.node != node);
        let synced = self.nodes[node].synced.max(1);
        self.nodes[node].change(|file| file.truncate(random.random_range(synced..=file.len())));
    }

    /// Starts a merger at a random node, with the promise of one other node.
    pub fn elect(&mut self, shards: &[Shard], random: &mut StdRng) {
        let own = random.random_range(0..NODES);
        let voters = [own, (own + random.random_range(1..NODES)) % NODES];
        let term = MergerTerm(voters.iter().map(|node| self.nodes[*node].promised.0).max().unwrap_or(0) + 1);
        voters.iter().for_each(|node| self.nodes[*node].promised = term);
        let is_new = shards.iter().all(|shard| shard.barrier.0 == MergerTerm(0));
        let Some(best) = best_copy(&voters.map(|node| self.nodes[node].end()), NODES, is_new) else { return };
        while !self.has(Mutation::KeepOwnCopy) {
            match self.nodes[voters[best]].step_for(self.nodes[own].end(), 7) {
                (LogCopyStep::Rest, _) => break,
                // The node crashes while it adopts the copy.
                _ if random.random_bool(0.03) => return,
                (step, written) => self.nodes[own].take(&step, &written),
            }
        }
        let mut recovery = MergeRecovery::default();
        for written in self.nodes[own].files.last().into_iter().flatten() {
            recovery.take_record(&written.record).expect("the record is valid");
        }
        let mut progress = recovery.finish().unwrap_or_default().checkpoint.members;
        for member in &mut progress {
            member.ahead.retain(|_| !self.has(Mutation::ForgetWrittenBranches));
            member.open.retain(|_| !self.has(Mutation::ForgetOpenBranches));
        }
        let names: Vec<String> = self.members.iter().map(|shard| name(*shard)).collect();
        let mut merger = Merger {
            node: own,
            term,
            members: self.members.clone(),
            order: MergeOrder::new(&names, &progress, self.limits),
            tracker: ReleaseTracker::new(if self.has(Mutation::ReleaseAlone) { 1 } else { NODES }),
            released: None,
            round: BarrierRound(0),
            unwritten: (0..names.len()).collect(),
            rounds: 0,
            sync: None,
        };
        self.checkpoint(&mut merger, true);
        self.mergers.retain(|other| other.node != own);
        self.mergers.push(merger);
        self.terms += 1;
    }

    fn append(&mut self, merger: &mut Merger, record: Vec<u8>, sources: Vec<(usize, usize)>) {
        let node = &mut self.nodes[merger.node];
        node.change(|file| file.push(Written { term: merger.term, record, sources }));
        merger.tracker.wrote(LogMark::at_end_of(&node.listing).expect("a file was begun"));
    }

    fn checkpoint(&mut self, merger: &mut Merger, begins_file: bool) {
        let (node, mut record) = (&mut self.nodes[merger.node], Vec::new());
        if begins_file {
            node.take(&LogCopyStep::Begin(Box::new(file(node.files.len() as u32 + 1, merger.term))), &[]);
        }
        MergeCheckpoint { members: merger.order.progress(), statements: Vec::new() }.encode(&[], &mut record);
        self.append(merger, record, Vec::new());
    }

    /// Lets one merger do one thing.
    ///
    /// # Errors
    /// A position that a client has received has changed its meaning.
    pub fn step(
        &mut self,
        shards: &mut [Shard],
        writes_barriers: bool,
        random: &mut StdRng,
    ) -> Result<(), String> {
        if self.mergers.is_empty() {
            return Ok(());
        }
        let index = random.random_range(0..self.mergers.len());
        let mut merger = self.mergers.remove(index);
        let runs = self.nodes[merger.node].promised == merger.term
            && match random.random_range(0..3) {
                0 => self.merge(&mut merger, shards, random),
                1 => self.replicate(&mut merger, random)?,
                _ => !writes_barriers || self.write_barrier(&mut merger, shards, random),
            };
        if runs {
            self.attend_sync(&mut merger);
            self.mergers.insert(index, merger);
        }
        Ok(())
    }

    fn merge(&mut self, merger: &mut Merger, shards: &[Shard], random: &mut StdRng) -> bool {
        let mut has_read = false;
        for (member, shard) in merger.members.iter().map(|shard| &shards[*shard]).enumerate() {
            while let Some(logged) =
                shard.binlog[..shard.captured].get(index_after(merger.order.read_to(member)))
                && merger.order.wants_more(member)
            {
                let index = index_after(merger.order.read_to(member));
                let (time, event) = (Micros(index as u64 + shard.skew), Some(logged.event.clone()));
                merger
                    .order
                    .push(member, MemberEntry { scn: scn(index), time, event, frame: None, bytes: 0 });
                has_read = true;
            }
        }
        for steps in 0..random.random_range(1..12) {
            let joined = (0..merger.members.len()).filter(|member| merger.order.is_joined(*member)).count();
            match merger.order.step() {
                MergeStep::Write(group) => {
                    let (mut record, shard) = (Vec::new(), |member: usize| merger.members[member]);
                    let ids = group
                        .sources
                        .iter()
                        .map(|source| (InstanceId::of(&name(shard(source.member))), source.scn));
                    encode_sources(ids, &mut record);
                    let sources = group
                        .sources
                        .iter()
                        .map(|source| (shard(source.member), index_after(source.scn) - 1))
                        .collect();
                    self.append(merger, record, sources);
                    merger.order.written(&group);
                }
                MergeStep::Barrier { .. } if joined < merger.members.len() => self.checkpoint(merger, false),
                MergeStep::Barrier { .. } => {}
                MergeStep::Idle => {
                    self.when_idle(merger, shards, !has_read && steps == 0);
                    break;
                }
            }
        }
        let is_full =
            self.nodes[merger.node].files.last().is_some_and(|file| file.len() >= FILE_TRANSACTIONS);
        if is_full || random.random_bool(0.05) {
            self.checkpoint(merger, is_full);
        }
        true
    }

    fn when_idle(&mut self, merger: &mut Merger, shards: &[Shard], is_quiet: bool) {
        let order = &mut merger.order;
        let can_read = |(member, shard): (usize, &usize)| {
            order.wants_more(member) && index_after(order.read_to(member)) < shards[*shard].captured
        };
        if !is_quiet || merger.members.iter().enumerate().any(can_read) {
            return;
        }
        match order.look_further() {
            Lookahead::Rewound => self.rewinds += 1,
            Lookahead::Widened => {}
            Lookahead::Unchanged => {
                let skips = |needs_reading: bool| {
                    self.has(Mutation::SkipEveryWait) || self.skips_circles && !needs_reading
                };
                let wait =
                    order.main_wait().filter(|(_, wait)| wait.xid().is_some() && skips(wait.needs_reading()));
                if let Some(member) = wait.map(|(member, _)| member) {
                    order.separate(member);
                    self.skips += 1;
                }
            }
        }
    }

    /// Syncs the merger's copy, or takes one step at another node.
    fn replicate(&mut self, merger: &mut Merger, random: &mut StdRng) -> Result<bool, String> {
        let node = if self.has(Mutation::ReleaseAlone) && random.random() {
            merger.node
        } else {
            random.random_range(0..NODES)
        };
        if self.nodes[node].promised > merger.term && !self.has(Mutation::AcceptOldTerms) {
            // The merger may not get the reply.
            return Ok(random.random_bool(0.9));
        }
        self.nodes[node].promised = self.nodes[node].promised.max(merger.term);
        let (step, written) =
            self.nodes[merger.node].step_for(self.nodes[node].end(), random.random_range(1..30));
        self.nodes[node].take(&step, &written);
        if !self.has(Mutation::AcknowledgeUnsynced) {
            self.nodes[node].sync();
        }
        let counted_as = if self.has(Mutation::ReleaseAlone) { 0 } else { node };
        let synced = self.nodes[node].listing.end().filter(|_| step.leaves_prefix());
        let Some(mark) = synced.and_then(|at| merger.tracker.synced(counted_as, at)) else { return Ok(true) };
        merger.released = Some(mark.end);
        for (index, written) in self.nodes[merger.node].up_to(mark.end).enumerate() {
            match self.seen.get(index) {
                Some(seen) if seen != written => {
                    return Err(format!("position {index} of the log has changed"));
                }
                Some(_) => {}
                None => self.seen.push(written.clone()),
            }
        }
        Ok(true)
    }

    fn write_barrier(&mut self, merger: &mut Merger, shards: &mut [Shard], random: &mut StdRng) -> bool {
        if merger.released.is_none() {
            return true;
        }
        if let Some(member) = merger.unwritten.pop() {
            let shard = merger.members[member];
            let skew =
                if self.has(Mutation::SkewedRounds) && shard == 2 && merger.rounds > 1 { 3 } else { 0 };
            let is_lost = self.loses_barriers && shard == 1 && random.random_bool(0.3);
            return shards[shard].raise(merger.term, BarrierRound(merger.round.0 + skew), is_lost);
        }
        merger.rounds += 1;
        merger.round = match merger.rounds {
            1 => merger.members.iter().map(|shard| shards[*shard].barrier.1).max().unwrap_or_default(),
            _ => merger.round.next(),
        };
        self.newest_round = self.newest_round.max(merger.round);
        merger.unwritten = (0..merger.members.len()).collect();
        merger.unwritten.shuffle(random);
        for (member, shard) in merger.members.iter().enumerate().filter(|_| merger.rounds > 1) {
            let after = shards[*shard].captured.checked_sub(1).map(scn).unwrap_or_default();
            merger.order.admit(member, merger.round, after);
        }
        true
    }

    fn attend_sync(&mut self, merger: &mut Merger) {
        if merger.sync.is_none()
            && self.syncs.0 > self.syncs.1
            && merger.rounds > 1
            && merger.members == self.members
        {
            merger.sync = Some((self.syncs.0, merger.round.next(), None));
        }
        match &mut merger.sync {
            Some((_, round, end @ None)) if merger.order.has_passed(*round) => {
                *end = self.nodes[merger.node].listing.end()
            }
            Some((ticket, _, Some(end))) if Some(*end) <= merger.released => {
                self.syncs.1 = self.syncs.1.max(*ticket);
                merger.sync = None;
            }
            _ => {}
        }
    }
}

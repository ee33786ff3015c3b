//! Tests that no change is applied twice when a source fails over and sends transactions again under the SCNs
//! of a new epoch.

use std::collections::VecDeque;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::gtid::Gtid;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::{StoredWatermark, start_after};
use weft_core::transport::channel::repeats::Repeats;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::channel::schedule::{Scheduler, ShardId};
use weft_core::transport::channel::watermark::AllApplied;
use weft_core::transport::delivery::{Consistency, Delivery, Unit};

use super::schedule::config;
use super::support::{Builder, Row};

const SHARDS: u16 = 3;

/// A transaction of the source. Its domain has rows of its own, so a replica may commit another's before it.
#[derive(Debug, Clone)]
struct Written {
    domain: u32,
    /// The primary of its time.
    server: u32,
    number: u64,
    ids: Vec<u64>,
}

impl Written {
    fn at(&self, scn: Scn) -> Arc<Delivery> {
        let gtid = Some(Gtid::mariadb(self.domain, self.server, self.number));
        let row = |id: &u64| Row { id: id + 10 * u64::from(self.domain), unique: 0, value: self.number };
        let builder = Builder { scn, gtid, ..Builder::new(self.number) };
        self.ids.iter().fold(builder, |builder, id| builder.insert(row(id), self.number)).build()
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Pull,
    /// From a node that still has the frames which the last failover lost.
    PullOvertaken,
    /// The shard commits so many of its units.
    Commit(u16, usize),
    /// The node keeps how far it is.
    Store,
    Recover,
    /// The source keeps all but so many of the frames that it has sent. Its replica may have one domain ahead.
    FailOver(usize, Option<u32>),
}

struct Line {
    consistency: Consistency,
    history: Vec<(Scn, Written)>,
    overtaken: Vec<(Scn, Written)>,
    epoch: u32,
    pulled: Scn,
    scheduler: Scheduler,
    /// Sees what is pulled before the scheduler does.
    watch: Repeats,
    is_unverified: bool,
    shards: Vec<(ShardRuns, VecDeque<Unit>)>,
    told: Option<AllApplied>,
    marks: Vec<(u16, Mark)>,
    stored: Option<StoredWatermark>,
    /// Row and number, in the order in which they were applied.
    applied: Vec<(u64, u64)>,
}

impl Line {
    fn new(consistency: Consistency, written: Vec<Written>) -> Line {
        let begun = Mark::at(InstanceId(1), Scn::of_transaction(1, 1, 0), Micros::ZERO);
        let marks: Vec<_> = (0..SHARDS).map(|shard| (shard, begun.clone())).collect();
        let mut line = Line {
            consistency,
            history: (1..).map(|at| Scn::of_transaction(1, 1, at)).zip(written).collect(),
            overtaken: Vec::new(),
            epoch: 1,
            pulled: Scn::ZERO,
            scheduler: Scheduler::new(config(consistency, SHARDS), start_after(Epoch(1), &marks, &[], None)),
            watch: Repeats::new(Default::default()),
            is_unverified: false,
            shards: Vec::new(),
            told: None,
            marks,
            stored: None,
            applied: Vec::new(),
        };
        line.recover();
        line
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Pull => self.pull(false),
            Event::PullOvertaken => self.pull(true),
            Event::Commit(shard, units) => self.commit(shard, units),
            Event::Store => self.stored = Some(self.scheduler.stored_watermark(Epoch(1), Vec::new())),
            Event::Recover => self.recover(),
            Event::FailOver(lost, ahead) => self.fail_over(lost, ahead),
        }
        let mut is_any_given = false;
        for given in self.scheduler.poll() {
            self.shards[usize::from(given.shard.0)].1.extend(given.units);
            is_any_given = true;
        }
        // As late as shards may hear of it.
        if is_any_given {
            self.told = Some(self.scheduler.all_applied());
        }
    }

    fn pull(&mut self, is_overtaken: bool) {
        let history = if is_overtaken { &self.overtaken } else { &self.history };
        let Some((scn, written)) = history.iter().find(|(scn, _)| *scn > self.pulled) else { return };
        let delivery = written.at(*scn);
        self.pulled = *scn;
        self.is_unverified |= self.watch.arrives(&delivery.transaction.header).needs_comparison();
        self.scheduler.arrives(&delivery.transaction.header);
        self.scheduler.push(delivery, 0);
    }

    fn commit(&mut self, shard: u16, most: usize) {
        let (runs, queue) = &mut self.shards[usize::from(shard)];
        let units: Vec<Unit> = queue.drain(..most.min(queue.len())).collect();
        if units.is_empty() {
            return;
        }
        let all = self.told.clone().expect("it was given something");
        runs.follow(&all.gtids);
        runs.trim(all.watermark.scn);
        runs.extend(&units);
        let bare = Mark::at(InstanceId(1), all.watermark.scn, all.watermark.time);
        let mark = Mark { runs: runs.to_vec(), gtids: runs.gtids().clone(), ..bare };
        self.marks[usize::from(shard)].1 = Mark::decode(&mark.encode()).expect("what was encoded is read");
        for unit in &units {
            let transaction = &unit.delivery.transaction;
            let stamps = &transaction.rows().expect("a unit has rows").rows;
            let rows = unit.rows.clone().map(|at| Row::read(transaction.bytes(stamps[at as usize].after)));
            self.applied.extend(rows.map(|row| (row.id, row.value)));
        }
        self.scheduler.acked(ShardId(shard), &units);
    }

    fn recover(&mut self) {
        let start = start_after(Epoch(1), &self.marks, &[], self.stored.as_ref());
        self.pulled = start.watermark.scn;
        self.watch = Repeats::new(start.gtids.clone());
        self.scheduler = Scheduler::new(config(self.consistency, SHARDS), start);
        let shard = |(_, mark): &(u16, Mark)| {
            (ShardRuns::recovered(mark.runs.clone(), self.consistency), VecDeque::new())
        };
        self.shards = self.marks.iter().map(shard).collect();
    }

    fn fail_over(&mut self, lost: usize, ahead: Option<u32>) {
        self.epoch += 1;
        self.overtaken = self.history.clone();
        let kept = self.history.partition_point(|(scn, _)| *scn <= self.pulled).saturating_sub(lost);
        let again = &mut self.history[kept..];
        again.sort_by_key(|(_, written)| Some(written.domain) != ahead);
        (1..).zip(again).for_each(|(at, (scn, _))| *scn = Scn::of_transaction(self.epoch, 1, at));
    }

    /// Applies the rest, and gives the numbers that each row had.
    fn finish(&mut self) -> Vec<(u64, u64)> {
        self.history.clone().iter().for_each(|_| self.happen(Event::Pull));
        while !self.scheduler.idle() {
            (0..SHARDS).for_each(|shard| self.happen(Event::Commit(shard, usize::MAX)));
        }
        self.applied.sort_by_key(|(id, _)| *id);
        self.applied.clone()
    }
}

fn history() -> impl Strategy<Value = Vec<Written>> {
    let one = (0..2_u32, proptest::collection::btree_set(0..5_u64, 0..3));
    (vec(one, 1..30), 2..30_u32).prop_map(|(all, each)| {
        let written = |(number, (domain, ids)): (u32, _)| Written {
            domain,
            server: 1 + number / each,
            number: number.into(),
            ids: Vec::from_iter(ids),
        };
        (1..).zip(all).map(written).collect()
    })
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        12 => Just(Event::Pull),
        3 => Just(Event::PullOvertaken),
        6 => (0..SHARDS, 1..4_usize).prop_map(|(shard, units)| Event::Commit(shard, units)),
        2 => Just(Event::Store),
        1 => Just(Event::Recover),
        1 => (0..12_usize, proptest::option::of(0..2_u32)).prop_map(|(lost, ahead)| Event::FailOver(lost, ahead)),
    ];
    vec(event, 0..120)
}

fn applied(consistency: Consistency, history: &[Written], events: &[Event]) -> Vec<(u64, u64)> {
    let mut line = Line::new(consistency, history.to_vec());
    events.iter().for_each(|event| line.happen(*event));
    line.finish()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]

    #[test]
    fn each_change_is_applied_once_and_in_order(history in history(), events in events()) {
        let once = applied(Consistency::Ordered, &history, &[]);
        prop_assert_eq!(once.len(), history.iter().map(|written| written.ids.len()).sum::<usize>());
        for consistency in [Consistency::Ordered, Consistency::Transaction] {
            prop_assert_eq!(&applied(consistency, &history, &events), &once);
        }
    }

    #[test]
    fn rows_that_go_one_by_one_lose_no_change_and_end_with_their_last(history in history(), events in events()) {
        let (once, got) = (applied(Consistency::Ordered, &history, &[]), applied(Consistency::Row, &history, &events));
        prop_assert!(once.iter().all(|change| got.contains(change)));
        let last = |all: &[(u64, u64)]| all.iter().copied().collect::<std::collections::BTreeMap<_, _>>();
        prop_assert_eq!(last(&got), last(&once));
    }

    #[test]
    fn rows_that_go_one_by_one_are_applied_twice_only_in_unverified_tables(history in history(), events in events()) {
        let mut line = Line::new(Consistency::Row, history.clone());
        events.iter().for_each(|event| line.happen(*event));
        prop_assert!(line.finish() == applied(Consistency::Ordered, &history, &[]) || line.is_unverified);
    }
}

/// The replica has 3 from its source, and commits it behind 4. Nothing was lost, so nothing comes again.
#[test]
fn where_numbers_fall_no_transaction_is_taken_for_one_that_has_come() {
    let history = [2, 1, 4, 3].map(|number| Written { domain: 0, server: 1, number, ids: vec![number] });
    let events = [Event::Pull, Event::Pull, Event::Pull, Event::FailOver(0, None)];
    assert_eq!(applied(Consistency::Ordered, &history, &events), [(1, 1), (2, 2), (3, 3), (4, 4)]);
}

/// The first is applied, and the second in the new epoch. The overtaken node has the second and the third between these two.
#[test]
fn what_an_overtaken_node_sends_after_a_recovery_is_neither_lost_nor_applied_twice() {
    let history = [1, 2, 3].map(|number| Written { domain: 0, server: 1, number, ids: vec![number] });
    let mut events = vec![Event::Pull, Event::FailOver(0, None), Event::Pull];
    events.extend([Event::Commit(0, 2), Event::Commit(0, 1), Event::Recover]);
    events.extend([Event::PullOvertaken; 3]);
    assert_eq!(applied(Consistency::Ordered, &history, &events), [(1, 1), (2, 2), (3, 3)]);
}

/// No mark knows the last of the first primary by its GTID, and nothing of the second stands for it.
#[test]
fn what_only_the_node_has_passed_is_known_when_it_comes_again() {
    let history = [1, 2, 3].map(|n| Written { domain: 0, server: n.min(2), number: n.into(), ids: vec![0] });
    let applies = [Event::Pull, Event::Commit(0, 1), Event::Commit(1, 1), Event::Commit(2, 1)];
    let events =
        [&applies[..], &[Event::Store, Event::Recover], &applies, &applies, &[Event::FailOver(3, None)]];
    assert_eq!(applied(Consistency::Row, &history, &events.concat()), [(0, 1), (0, 2), (0, 3)]);
}

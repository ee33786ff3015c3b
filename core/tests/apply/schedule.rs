//! Property tests of the scheduler's ordering guarantees, under any order of acknowledgements from the
//! shards.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use proptest::prelude::*;
use weft_core::capture::mark::ScnRange;
use weft_core::capture::mark::gtids::AppliedGtids;
use weft_core::capture::mark::runs::AppliedSet;
use weft_core::common::catalog::CatalogId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{DdlKind, Part, RowKind};
use weft_core::transport::channel::recovery::ScheduleStart;
use weft_core::transport::channel::schedule::{Pushed, ScheduleConfig, Scheduler, ShardId};
use weft_core::transport::channel::watermark::Watermark;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::delivery::Unit;

use super::support::{Builder, Change, Row, key, scn, unique_key, version};

pub fn config(consistency: Consistency, shards: u16) -> ScheduleConfig {
    ScheduleConfig {
        consistency,
        shards,
        window_units_max: 4,
        window_rows_max: 8,
        window_bytes_max: 1 << 20,
        enough_rows: 6,
        above_watermark_max: 12,
        many_tables: 3,
        tables: TableFilter::new(["shop.*"]),
    }
}

pub fn scheduler(config: ScheduleConfig, applied: Vec<ScnRange>) -> Scheduler {
    let watermark = Watermark { scn: scn(0), time: Micros::ZERO };
    let applied = AppliedSet::new(watermark.scn, applied);
    Scheduler::new(config, ScheduleStart { watermark, applied, gtids: AppliedGtids::default() })
}

/// One thing that a source did.
#[derive(Debug, Clone)]
enum Did {
    Rows(Vec<DidRow>),
    Large(Vec<Vec<u64>>),
    Statement,
    Heartbeat,
}

#[derive(Debug, Clone)]
struct DidRow {
    id: u64,
    /// 0: NULL.
    unique: u64,
    how: How,
    /// A row key or a unique value of a parent that the row begins to refer to.
    parent: Option<KeyHash>,
}

#[derive(Debug, Clone, Copy)]
enum How {
    Insert,
    Delete,
    /// Key and unique value stay.
    Update,
    /// The unique value was another one.
    NewValue,
}

fn any_row() -> impl Strategy<Value = DidRow> {
    let how = prop_oneof![Just(How::Insert), Just(How::Delete), Just(How::Update), Just(How::NewValue)];
    let parent = prop_oneof![(0..12u64).prop_map(key), (1..8u64).prop_map(unique_key)];
    (0..12u64, 0..8u64, how, prop::option::of(parent)).prop_map(|(id, unique, how, parent)| DidRow {
        id,
        unique,
        how,
        parent,
    })
}

fn anything() -> impl Strategy<Value = Did> {
    let rows = prop::collection::vec(any_row(), 1..4).prop_map(Did::Rows);
    let parts = prop::collection::vec(prop::collection::vec(0..12u64, 1..3), 2..4).prop_map(Did::Large);
    prop_oneof![20 => rows, 1 => parts, 1 => Just(Did::Statement), 2 => Just(Did::Heartbeat)]
}

fn deliveries(history: &[Did]) -> Vec<Arc<Delivery>> {
    let mut out = Vec::new();
    for (n, did) in (1..).zip(history) {
        let n = n * 10;
        match did {
            Did::Heartbeat => out.push(Builder::new(n).heartbeat()),
            Did::Statement => out.push(Builder::new(n).statement(DdlKind::Other, "t")),
            Did::Rows(rows) => {
                let mut builder = Builder::new(n);
                builder.has_unique = true;
                builder.table = CatalogId(rows[0].id as u32 % 5);
                for &DidRow { id, unique, how, parent } in rows {
                    let row = Row { id, unique, value: n };
                    let (before, after) = match how {
                        How::Insert => (None, Some(row)),
                        How::Delete => (Some(row), None),
                        How::Update => (Some(row), Some(row)),
                        How::NewValue => (Some(Row { unique: (unique + 1) % 8, ..row }), Some(row)),
                    };
                    builder = builder.change(Change::of(before, after, version(n), None));
                    builder = parent.into_iter().fold(builder, Builder::refers);
                }
                out.push(builder.build());
            }
            Did::Large(parts) => {
                let mut row = 0;
                for (index, ids) in parts.iter().enumerate() {
                    let mut builder = Builder::new(n);
                    builder.scn.row = row;
                    builder.part = Some(Part { index: index as u32, last: index + 1 == parts.len() });
                    for &id in ids {
                        builder = builder.insert(Row { id, unique: 0, value: n }, n);
                    }
                    row += ids.len() as u32;
                    out.push(builder.build());
                }
            }
        }
    }
    out
}

/// The rows of a unit as (SCN of the row, keys of the unit).
fn rows_of(unit: &Unit) -> Vec<Scn> {
    unit.stamps().map(|(_, stamp)| stamp.scn(unit.scn)).collect()
}

/// What a unit does with a key, as the promise has it: rows that have it stay in order, and children with
/// the changes by which their parent comes or goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Role {
    Row,
    ComesOrGoes,
    Child,
}

impl Role {
    const ALL: [Role; 3] = [Role::Row, Role::ComesOrGoes, Role::Child];

    fn in_order_with(self, other: Role) -> bool {
        match self {
            Role::Row => other != Role::Child,
            Role::ComesOrGoes => true,
            Role::Child => other == Role::ComesOrGoes,
        }
    }
}

fn roles_of(unit: &Unit) -> HashSet<(KeyHash, Role)> {
    let mut roles = HashSet::new();
    let rows = unit.delivery.transaction.rows().expect("rows");
    for (_, stamp) in unit.stamps() {
        let role = if stamp.kind == RowKind::Update { Role::Row } else { Role::ComesOrGoes };
        roles.insert((stamp.key, role));
    }
    for value in rows.unique.iter().filter(|value| unit.rows.contains(&value.row)) {
        roles.insert((value.hash, if value.changed { Role::ComesOrGoes } else { Role::Row }));
    }
    for parent in rows.parents.iter().filter(|parent| unit.rows.contains(&parent.row)) {
        roles.insert((parent.hash, Role::Child));
    }
    roles
}

/// What has been seen of one run.
#[derive(Default)]
struct Seen {
    /// Queues of the shards: what was handed out and is not applied yet.
    queues: Vec<VecDeque<Unit>>,
    applied: Vec<Scn>,
    /// The newest row in each role of a key.
    newest: HashMap<(KeyHash, Role), Scn>,
}

impl Seen {
    /// A shard commits some units together, and tries them one by one when it cannot: in the order of pulling then.
    fn sort_first(&mut self, shard: usize) {
        let queue = self.queues[shard].make_contiguous();
        let first = queue.len().min(4);
        queue[..first].sort_by_key(|unit| (unit.sequence, unit.rows.start));
    }

    fn apply_one(&mut self, shard: usize, scheduler: &mut Scheduler) {
        let Some(unit) = self.queues[shard].pop_front() else { return };
        let rows = rows_of(&unit);
        let roles = roles_of(&unit);
        for &(key, role) in &roles {
            for other in Role::ALL.into_iter().filter(|other| role.in_order_with(*other)) {
                let before = self.newest.get(&(key, other));
                assert!(before.is_none_or(|before| *before < rows[0]), "{key:?}: {before:?} before {rows:?}");
            }
        }
        for of in roles {
            let newest = self.newest.entry(of).or_insert(rows[0]);
            *newest = *rows.last().expect("rows").max(newest);
        }
        self.applied.extend(rows_of(&unit));
        scheduler.acked(ShardId(shard as u16), &[unit]);
    }
}

fn any_consistency() -> impl Strategy<Value = Consistency> {
    prop_oneof![Just(Consistency::Ordered), Just(Consistency::Transaction), Just(Consistency::Row)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn any_order_of_acknowledgements_keeps_the_promises(
        history in prop::collection::vec(anything(), 1..40),
        consistency in any_consistency(),
        shards in 1..5u16,
        choices in prop::collection::vec((0..6usize, 0..5usize), 0..400),
    ) {
        let deliveries = deliveries(&history);
        let mut scheduler = scheduler(config(consistency, shards), Vec::new());
        let mut seen = Seen { queues: vec![VecDeque::new(); usize::from(shards)], ..Seen::default() };
        let mut next = 0;
        let mut choices = choices.into_iter().chain(std::iter::repeat((9, 9)));
        let mut idle_rounds = 0;
        while !(next == deliveries.len() && scheduler.idle()) {
            let (choice, shard) = choices.next().expect("endless");
            if (choice < 2 || choice == 9) && next < deliveries.len() {
                prop_assert_eq!(scheduler.push(deliveries[next].clone(), 100), Pushed::Taken);
                next += 1;
            }
            for assignment in scheduler.poll() {
                for unit in &assignment.units {
                    let whole = unit.delivery.transaction.rows().expect("rows").rows.len();
                    let split = unit.rows.len() != whole;
                    prop_assert!(!split || consistency == Consistency::Row, "a transaction was split");
                }
                seen.queues[usize::from(assignment.shard.0)].extend(assignment.units);
            }
            let before = seen.applied.len();
            match choice {
                9 => (0..usize::from(shards)).for_each(|shard| seen.apply_one(shard, &mut scheduler)),
                2.. => {
                    let shard = shard % usize::from(shards);
                    if choice == 5 {
                        seen.sort_first(shard);
                    }
                    seen.apply_one(shard, &mut scheduler);
                }
                _ => {}
            }
            idle_rounds = if choice == 9 && seen.applied.len() == before { idle_rounds + 1 } else { 0 };
            prop_assert!(idle_rounds < 100, "no progress: {:?}", scheduler);
        }
        let expected: Vec<Scn> = deliveries
            .iter()
            .flat_map(|delivery| {
                let scn = delivery.transaction.header.scn;
                let rows = delivery.transaction.rows().map_or(&[][..], |rows| &rows.rows);
                rows.iter().map(move |stamp| stamp.scn(scn))
            })
            .collect();
        if consistency == Consistency::Ordered {
            prop_assert_eq!(&seen.applied, &expected);
        }
        seen.applied.sort();
        prop_assert_eq!(&seen.applied, &expected, "every row exactly once");
        let last = deliveries.last().expect("some").transaction.header.scn.transaction();
        prop_assert_eq!(scheduler.watermark().scn, last);
        prop_assert_eq!(scheduler.take_freed_bytes(), 100 * deliveries.len() as u64);
    }

    #[test]
    fn the_watermark_never_passes_what_is_not_applied(
        history in prop::collection::vec(anything(), 1..30),
        choices in prop::collection::vec(0..4usize, 0..200),
    ) {
        let deliveries = deliveries(&history);
        let mut scheduler = scheduler(config(Consistency::Transaction, 4), Vec::new());
        for delivery in &deliveries {
            scheduler.push(delivery.clone(), 1);
        }
        let mut seen = Seen { queues: vec![VecDeque::new(); 4], ..Seen::default() };
        for shard in choices {
            for assignment in scheduler.poll() {
                seen.queues[usize::from(assignment.shard.0)].extend(assignment.units);
            }
            seen.apply_one(shard, &mut scheduler);
            let watermark = scheduler.watermark().scn;
            let applied: HashSet<Scn> = seen.applied.iter().copied().collect();
            for delivery in deliveries.iter().filter(|d| d.transaction.header.scn <= watermark) {
                let scn = delivery.transaction.header.scn;
                for stamp in delivery.transaction.rows().map_or(&[][..], |rows| &rows.rows) {
                    prop_assert!(applied.contains(&stamp.scn(scn)));
                }
            }
        }
    }
}

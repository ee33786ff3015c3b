//! Tests of single cases of the scheduler: which units it hands to which shard, and when.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::capture::mark::ScnRange;
use weft_core::common::catalog::CatalogId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, DdlKind, Part};
use weft_core::transport::channel::schedule::{Pushed, ScheduleConfig, Scheduler, ShardId, ShardUnits};
use weft_core::transport::delivery::Consistency;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::delivery::Unit;

use super::schedule::{config, scheduler};
use super::support::{Builder, Change, Row, key, scn, version};

fn one(n: u64, id: u64) -> Arc<Delivery> {
    Builder::new(n).insert(Row { id, unique: 0, value: n }, n).build()
}

/// All that may be handed out now, by shard.
fn hand_out(scheduler: &mut Scheduler) -> Vec<ShardUnits> {
    let mut all: Vec<ShardUnits> = Vec::new();
    for assignment in scheduler.poll() {
        match all.iter_mut().find(|before| before.shard == assignment.shard) {
            Some(before) => before.units.extend(assignment.units),
            None => all.push(assignment),
        }
    }
    all
}

#[test]
fn what_the_marks_name_is_skipped_after_a_recovery() {
    let applied = vec![ScnRange { first: scn(20), last: scn(30) }];
    let mut scheduler = scheduler(config(Consistency::Transaction, 1), applied);
    for n in [10, 20, 30, 40] {
        scheduler.push(one(n, n), 1);
    }
    let units: Vec<Unit> =
        hand_out(&mut scheduler).into_iter().flat_map(|assignment| assignment.units).collect();
    assert_eq!(units.iter().map(|unit| unit.scn).collect::<Vec<_>>(), [scn(10), scn(40)]);
    assert_eq!(units[1].sequence, units[0].sequence + 1, "neighbours: what is between is applied");
    scheduler.acked(ShardId(0), &units[..1]);
    assert_eq!(scheduler.watermark().scn, scn(30));
}

/// A site relayed such a transaction as two, with the same version. When history was read again, the next
/// site got the second one without its base. It took that for a repeat, and kept the old value.
#[test]
fn row_by_row_a_transaction_that_changed_one_row_twice_stays_whole() {
    let handed_out = |ids: [u64; 2], applied: Vec<ScnRange>| {
        let row = |id, value| Row { id, unique: 0, value };
        let base = (ids[0] == ids[1]).then_some(version(8));
        let second = Change::of(Some(row(ids[1], 1)), Some(row(ids[1], 2)), version(8), base);
        let mut scheduler = scheduler(config(Consistency::Row, 1), applied);
        scheduler.push(Builder::new(10).insert(row(ids[0], 1), 8).change(second).build(), 1);
        let units = hand_out(&mut scheduler).into_iter().flat_map(|assignment| assignment.units);
        units.map(|unit| (unit.rows.start, unit.rows.end)).collect::<Vec<_>>()
    };
    assert_eq!(handed_out([1, 2], Vec::new()), [(0, 1), (1, 2)]);
    assert_eq!(handed_out([1, 1], Vec::new()), [(0, 2)]);
    let first = ScnRange::of(scn(10).with_row(1));
    assert_eq!(handed_out([1, 1], vec![first]), [(1, 2)], "an earlier release had cut it");
}

#[test]
fn a_destructive_statement_stops_the_channel_until_a_recovery_skips_it() {
    let mut scheduler = scheduler(config(Consistency::Transaction, 2), Vec::new());
    scheduler.push(one(10, 1), 1);
    scheduler.push(Builder::new(20).statement(DdlKind::Destructive, "t"), 1);
    scheduler.push(one(30, 2), 1);
    let first = hand_out(&mut scheduler);
    assert_eq!(first.len(), 1);
    assert!(scheduler.stopped().is_none(), "what came before is not applied yet");
    scheduler.acked(first[0].shard, &first[0].units);
    assert!(hand_out(&mut scheduler).is_empty());
    assert_eq!(scheduler.stopped().expect("stopped").transaction.header.scn, scn(20));
    // The target says that it does not matter there.
    scheduler.skip_statement();
    assert_eq!(hand_out(&mut scheduler)[0].units[0].scn, scn(30));
    assert_eq!((scheduler.watermark().scn, scheduler.stopped().is_none()), (scn(20), true));
    // The operator's skip is recorded: the next recovery finds it among what is applied.
    let skipped = vec![ScnRange { first: scn(20), last: scn(20) }];
    let mut scheduler = self::scheduler(config(Consistency::Transaction, 2), skipped);
    scheduler.push(Builder::new(20).statement(DdlKind::Destructive, "t"), 1);
    scheduler.push(one(30, 2), 1);
    assert_eq!(hand_out(&mut scheduler)[0].units[0].scn, scn(30));
    assert!(scheduler.stopped().is_none());
    assert_eq!(scheduler.watermark().scn, scn(20));
}

#[test]
fn a_destructive_statement_on_a_table_that_is_not_replicated_is_skipped() {
    let mut config = config(Consistency::Transaction, 2);
    config.tables = TableFilter::new(["shop.*", "!shop.audit"]);
    let mut scheduler = scheduler(config, Vec::new());
    scheduler.push(Builder::new(20).statement(DdlKind::Destructive, "audit"), 1);
    assert!(hand_out(&mut scheduler).is_empty());
    assert!(scheduler.stopped().is_none());
    assert_eq!(scheduler.watermark().scn, scn(20));
}

#[test]
fn a_group_whose_keys_are_in_two_shards_waits_for_one_and_others_pass_it() {
    let mut config = config(Consistency::Transaction, 2);
    config.window_units_max = 1;
    let mut scheduler = scheduler(config, Vec::new());
    let (a, b, c) = (1, 2, 3);
    scheduler.push(one(10, a), 1);
    scheduler.push(one(20, b), 1);
    let row = |id| Row { id, unique: 0, value: 0 };
    let both = Builder::new(30).insert(row(a), 30).insert(row(b), 30).build();
    scheduler.push(both, 1);
    scheduler.push(one(40, c), 1);
    scheduler.push(one(50, b), 1);
    let handed = hand_out(&mut scheduler);
    let scns = |shard: u16| -> Vec<Scn> {
        let of_shard = handed.iter().filter(|assignment| assignment.shard == ShardId(shard));
        of_shard.flat_map(|assignment| &assignment.units).map(|unit| unit.scn).collect()
    };
    assert_eq!(scns(0), [scn(10), scn(40)], "40 passes 30");
    assert_eq!(scns(1), [scn(20)], "50 waits behind 30");
    let first_of_0 = handed.iter().find(|assignment| assignment.shard == ShardId(0)).expect("there");
    scheduler.acked(ShardId(0), &first_of_0.units[..1]);
    let handed = hand_out(&mut scheduler);
    assert_eq!(handed.len(), 1);
    assert_eq!(handed[0].shard, ShardId(1));
    assert_eq!(handed[0].units.iter().map(|unit| unit.scn).collect::<Vec<_>>(), [scn(30), scn(50)]);
}

#[test]
fn children_pass_each_other_and_their_parent_s_updates_and_hold_up_its_end() {
    let mut config = config(Consistency::Transaction, 2);
    config.window_units_max = 1;
    let mut scheduler = scheduler(config, Vec::new());
    let (parent, child, sibling) = (1, 2, 3);
    let row = |id| Row { id, unique: 0, value: 0 };
    let refers = |n, id| Builder::new(n).insert(row(id), n).refers(key(parent)).build();
    let changed =
        |n, after| Builder::new(n).change(Change::of(Some(row(parent)), after, version(n), None)).build();
    scheduler.push(one(10, parent), 1);
    scheduler.push(refers(20, sibling), 1);
    let first = hand_out(&mut scheduler);
    assert_eq!(shards_of(&first), [(scn(10), 0), (scn(20), 0)], "behind the parent, in its shard");
    scheduler.acked(ShardId(0), &first[0].units);
    scheduler.push(changed(30, Some(row(parent))), 1);
    scheduler.push(refers(40, sibling), 1);
    scheduler.push(refers(50, child), 1);
    scheduler.push(changed(60, None), 1);
    scheduler.push(refers(70, sibling), 1);
    let second = hand_out(&mut scheduler);
    assert_eq!(shards_of(&second), [(scn(30), 0), (scn(40), 1), (scn(50), 0)], "the end and 70 wait");
    let of = |shard: u16| &second.iter().find(|one| one.shard == ShardId(shard)).expect("there").units;
    scheduler.acked(ShardId(0), of(0));
    let third = hand_out(&mut scheduler);
    assert_eq!(shards_of(&third), [(scn(60), 1), (scn(70), 1)], "behind the child that is left");
    scheduler.acked(ShardId(1), of(1));
    scheduler.acked(ShardId(1), &third[0].units);
    assert!(scheduler.idle());
}

/// What is pulled together makes one batch, one run in the mark, and neighbours in a table.
#[test]
fn a_window_stays_together_and_the_next_goes_to_who_has_the_least_to_do() {
    let mut config = config(Consistency::Transaction, 3);
    config.window_units_max = 2;
    let mut scheduler = scheduler(config, Vec::new());
    for n in 1..=5 {
        scheduler.push(one(n * 10, n), 1);
    }
    let first = hand_out(&mut scheduler);
    assert_eq!(
        shards_of(&first),
        [10, 20, 30, 40, 50].map(scn).into_iter().zip([0, 0, 1, 1, 2]).collect::<Vec<_>>()
    );
    scheduler.acked(ShardId(1), &first[1].units);
    scheduler.push(one(60, 6), 1);
    assert_eq!(shards_of(&hand_out(&mut scheduler)), [(scn(60), 1)]);
}

/// Otherwise a link with a long delay would not be used fully, however much may be in flight.
#[test]
fn more_is_wanted_once_the_source_waits_while_a_shard_could_commit_more_together() {
    let mut config = config(Consistency::Transaction, 2);
    (config.window_units_max, config.enough_rows) = (1, 2);
    let mut scheduler = scheduler(config, Vec::new());
    for n in 1..=2 {
        scheduler.push(one(n * 10, n), 1);
    }
    let first = hand_out(&mut scheduler);
    scheduler.source_waits();
    assert!(!scheduler.take_wants_more(), "both have a batch");
    scheduler.acked(ShardId(1), &first[1].units);
    assert_eq!([scheduler.take_wants_more(), scheduler.take_wants_more()], [true, false], "said once");
    scheduler.source_waits();
    scheduler.push(one(30, 3), 1);
    assert!(!scheduler.take_wants_more(), "it sends again");
}

#[test]
fn a_shard_that_has_nothing_does_not_wait_for_what_comes_behind() {
    let mut config = config(Consistency::Transaction, 2);
    (config.window_units_max, config.enough_rows) = (1, 3);
    let mut scheduler = scheduler(config, Vec::new());
    (1..=9).for_each(|n| assert_eq!(scheduler.push(one(n, n), 1), Pushed::Taken));
    let sizes: Vec<(ShardId, usize)> =
        scheduler.poll().map(|given| (given.shard, given.units.len())).collect();
    assert_eq!(sizes, [(ShardId(0), 1), (ShardId(1), 1), (ShardId(0), 2), (ShardId(1), 2)]);
}

/// Of a long backlog the rest waits until a shard has less than that.
#[test]
fn no_more_is_handed_out_once_every_shard_has_enough() {
    let mut config = config(Consistency::Transaction, 2);
    (config.above_watermark_max, config.enough_rows) = (1_000, 6);
    let mut scheduler = scheduler(config, Vec::new());
    for n in 1..=100 {
        scheduler.push(one(n * 10, n), 1);
    }
    let handed = hand_out(&mut scheduler);
    let rows: Vec<usize> = handed.iter().map(|assignment| assignment.units.len()).collect();
    assert_eq!(rows, [8, 8], "the second window of each makes it enough");
    assert!(hand_out(&mut scheduler).is_empty());
    scheduler.acked(handed[1].shard, &handed[1].units[..3]);
    let more = hand_out(&mut scheduler);
    assert_eq!((more.len(), more[0].shard, more[0].units.len()), (1, handed[1].shard, 4));
}

#[test]
fn a_backlog_of_many_tables_is_handed_out_in_larger_pieces() {
    let handed = |tables: u64| {
        let mut config = config(Consistency::Transaction, 2);
        (config.window_units_max, config.window_rows_max, config.many_tables) = (20, 20, 10);
        (config.above_watermark_max, config.enough_rows) = (200, 40);
        let mut scheduler = scheduler(config, Vec::new());
        for n in 1..=2_000 {
            let mut builder = Builder::new(n).insert(Row { id: n, unique: 0, value: n }, n);
            builder.table = CatalogId((n % tables) as u32);
            scheduler.push(builder.build(), 1);
        }
        scheduler.poll().map(|given| given.units.len()).sum::<usize>()
    };
    assert_eq!((handed(9), handed(20)), (80, 320));
}

/// The SCNs of what was handed out, in their order, and whose they are.
fn shards_of(assignments: &[ShardUnits]) -> Vec<(Scn, u16)> {
    let units =
        |one: &ShardUnits| -> Vec<_> { one.units.iter().map(|unit| (unit.scn, one.shard.0)).collect() };
    let mut all: Vec<_> = assignments.iter().flat_map(units).collect();
    all.sort();
    all
}

#[test]
fn a_delivery_that_comes_again_is_not_scheduled_again() {
    let mut scheduler = scheduler(config(Consistency::Transaction, 1), Vec::new());
    assert_eq!(scheduler.push(one(10, 1), 7), Pushed::Taken);
    assert_eq!(scheduler.push(one(10, 1), 7), Pushed::Repeated);
    assert_eq!(scheduler.take_freed_bytes(), 7);
    assert_eq!(hand_out(&mut scheduler)[0].units.len(), 1);
}

#[test]
fn a_part_without_those_before_it_is_refused() {
    let mut scheduler = scheduler(config(Consistency::Transaction, 1), Vec::new());
    let mut part =
        Builder::new(10).change(Change::of(None, Some(Row { id: 1, unique: 0, value: 1 }), version(1), None));
    part.scn.row = 5;
    part.part = Some(Part { index: 1, last: true });
    assert_eq!(scheduler.push(part.build(), 7), Pushed::Broken);
}

#[test]
fn scheduling_a_row_costs_little() {
    // A guard against quadratic work, not a benchmark: unoptimised, on a busy machine.
    let mut config = config(Consistency::Transaction, 8);
    (config.window_units_max, config.window_rows_max, config.above_watermark_max) = (4096, 8192, 16_384);
    let mut scheduler = scheduler(config, Vec::new());
    let deliveries: Vec<_> = (1..=20_000).map(|n| one(n, n % 5_000)).collect();
    let begun = std::time::Instant::now();
    let mut done = 0;
    for delivery in deliveries {
        scheduler.push(delivery, 1);
    }
    while !scheduler.idle() {
        for assignment in hand_out(&mut scheduler) {
            done += assignment.units.len();
            scheduler.acked(assignment.shard, &assignment.units);
        }
    }
    let per_row = begun.elapsed() / 20_000;
    println!("{per_row:?} a row");
    assert_eq!(done, 20_000);
    assert!(per_row < std::time::Duration::from_micros(200), "{per_row:?} a row");
}

/// The tables of the rows that each of two shards gets of a backlog in windows of 20 rows.
fn tables_handed_out(many_tables: usize, table_of: impl Fn(u64) -> u32) -> [Vec<u32>; 2] {
    tables_given(many_tables, table_of, |delivery| delivery)
}

fn tables_given(
    many_tables: usize,
    table_of: impl Fn(u64) -> u32,
    made: impl Fn(Arc<Delivery>) -> Arc<Delivery>,
) -> [Vec<u32>; 2] {
    let mut config = config(Consistency::Transaction, 2);
    (config.window_units_max, config.window_rows_max, config.many_tables) = (20, 20, many_tables);
    (config.above_watermark_max, config.enough_rows) = (1_000, 100);
    let mut scheduler = scheduler(config, Vec::new());
    for n in 1..=61 {
        let mut builder = Builder::new(n).insert(Row { id: n, unique: 0, value: n }, n);
        builder.table = CatalogId(table_of(n));
        assert_eq!(scheduler.push(made(builder.build()), 1), Pushed::Taken);
    }
    let mut tables = [Vec::new(), Vec::new()];
    for ShardUnits { shard, units } in hand_out(&mut scheduler) {
        // The last has nothing behind it, and goes to one shard as ever.
        let backlog = units.iter().map(|unit| unit.scn.log_pos).filter(|n| *n <= 60);
        tables[usize::from(shard.0)].extend(backlog.map(&table_of));
    }
    tables
}

#[test]
fn each_shard_gets_tables_of_its_own_while_a_backlog_changes_many() {
    // Also where only each second entry of the catalog is a table.
    for step in [1, 2] {
        let [first, second] = tables_handed_out(10, |n| step * (n as u32 % 10));
        assert!(first.iter().all(|table| !second.contains(table)), "{first:?} {second:?}");
        assert!(first.len() + second.len() == 60 && first.len().abs_diff(second.len()) <= 12);
    }
    let [first, second] = tables_handed_out(11, |n| n as u32 % 10);
    assert!(first.iter().any(|table| second.contains(table)), "ten tables are not many");
}

#[test]
fn a_table_that_has_most_of_the_rows_keeps_more_than_one_shard_busy() {
    let shards = tables_handed_out(4, |n| if n % 5 == 0 { n as u32 % 20 } else { 2 });
    assert_eq!(shards.map(|tables| tables.len()), [40, 20]);
}

/// As if the transaction changed another table as well.
fn several(delivery: Arc<Delivery>) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&delivery);
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { unreachable!("it has a row") };
    rows.tables.push(rows.tables[0].clone());
    delivery.tables.push(delivery.tables[0].clone());
    Arc::new(delivery)
}

/// Each shard would meet most tables all the same.
#[test]
fn transactions_of_several_tables_are_not_distinguished_by_the_first() {
    let [first, second] = tables_given(10, |n| n as u32 % 10, several);
    assert!(first.iter().any(|table| second.contains(table)), "{first:?} {second:?}");
}

/// Each table costs the target something in every transaction, whoever applies it.
#[test]
fn shards_get_more_at_a_time_while_a_backlog_changes_many_tables() {
    let rows_handed_out = |shards, many_tables, table_of: fn(u64) -> u64, made: fn(Arc<Delivery>) -> _| {
        let mut config = config(Consistency::Transaction, shards);
        (config.window_units_max, config.window_rows_max, config.many_tables) = (20, 20, many_tables);
        (config.above_watermark_max, config.enough_rows) = (1_000, 20);
        let mut scheduler = scheduler(config, Vec::new());
        for n in 1..=400 {
            let mut builder = Builder::new(n).insert(Row { id: n, unique: 0, value: n }, n);
            builder.table = CatalogId(table_of(n) as u32);
            scheduler.push(made(builder.build()), 1);
        }
        hand_out(&mut scheduler).iter().map(|assignment| assignment.units.len()).sum::<usize>()
    };
    let evenly: fn(u64) -> u64 = |n| n % 10;
    let mostly_one = |n: u64| (n % 20).min(9);
    let as_is: fn(Arc<Delivery>) -> Arc<Delivery> = |delivery| delivery;
    for (shards, table_of, made) in
        [(1, evenly, as_is), (1, evenly, several), (2, evenly, several), (2, mostly_one, as_is)]
    {
        let few = rows_handed_out(shards, 11, table_of, made);
        assert_eq!(few, 20 * usize::from(shards));
        assert_eq!(rows_handed_out(shards, 10, table_of, made), 4 * few, "{shards} shards");
    }
}

/// A session had set its clock to 2040. The direction seemed to have passed everything up to then, so changes
/// that arrived after a long outage were refused.
#[test]
fn a_source_time_that_nobody_has_reached_is_not_taken_for_passed() {
    let day = 86_400_000_000;
    let mut scheduler = scheduler(config(Consistency::Transaction, 1), Vec::new());
    scheduler.clock_reads(Micros(20 * day));
    scheduler.progress(scn(10), Micros(9_000 * day));
    let ahead = scheduler.watermark().time.since(Micros(20 * day));
    assert!(ahead < day, "{ahead} microseconds");
    scheduler.clock_reads(Micros(21 * day));
    scheduler.progress(scn(20), Micros(21 * day));
    assert_eq!(scheduler.watermark().time, Micros(21 * day));
}

/// A backlog with hot rows arrived in small slices. Groups that had waited for two shards were spread over
/// them again, so the next ones had to wait too. Each commit had only ten transactions, which was slower than
/// a single-threaded native replica.
#[test]
fn a_tangled_backlog_is_committed_in_few_batches() {
    let mut rng = StdRng::seed_from_u64(1);
    let roomy = ScheduleConfig {
        enough_rows: 20_000,
        above_watermark_max: 50_000,
        ..config(Consistency::Transaction, 4)
    };
    let (mut scheduler, mut handed) = (scheduler(roomy, Vec::new()), Vec::new());
    for n in 10..3_010 {
        let ids: [u64; 3] = std::array::from_fn(|at| 200 * at as u64 + rng.random_range(1..200));
        let all =
            ids.into_iter().fold(Builder::new(n), |all, id| all.insert(Row { id, unique: 0, value: n }, n));
        scheduler.push(all.build(), 1);
        handed.extend(hand_out(&mut scheduler));
    }
    // What a shard gets while it commits is its next batch.
    let (mut batches, mut committing) = (0, std::collections::VecDeque::<ShardUnits>::new());
    loop {
        for shard in (0..4).map(ShardId) {
            let is_free = committing.iter().all(|batch| batch.shard != shard);
            let units: Vec<Unit> = handed
                .extract_if(.., |one| is_free && one.shard == shard)
                .flat_map(|one| one.units)
                .collect();
            committing.extend((!units.is_empty()).then_some(ShardUnits { shard, units }));
        }
        let Some(batch) = committing.pop_front() else { break };
        scheduler.acked(batch.shard, &batch.units);
        handed.extend(hand_out(&mut scheduler));
        batches += 1;
    }
    assert!(scheduler.idle() && batches <= 12, "{batches} batches");
}

//! Runs seeds of each simulator scene, and proves with deliberate bugs that the oracles can fail.
//!
//! No test depends on a particular seed. Each one tries seeds until its situation has occurred. A failure
//! message starts with the command that repeats it.

use std::path::Path;

use cluster_tests::sim::coverage::Situation::*;
use cluster_tests::sim::coverage::{Coverage, Situation};
use cluster_tests::sim::mutation::Mutation;
use cluster_tests::sim::oracle::Violation;
use cluster_tests::sim::seeds::run_one;
use cluster_tests::sim::setup::{RunOptions, Scene};
use cluster_tests::sim::topology::Shape;

/// Many times as many as any search needs on average.
const SEEDS_MAX: u64 = 400;

/// How a change that is applied twice shows in a one-way channel: in the binlog, or as a stop because another
/// row now has its unique value.
const AGAIN: &[Violation] = &[Violation::Repeated, Violation::StoppedForNothing];

fn run(seed: u64, options: RunOptions) -> Result<(String, Coverage), String> {
    run_one(Path::new(env!("CARGO_BIN_EXE_sim")), seed, options)
}

/// Every oracle holds in so many seeds, which take the shapes in turn, and in as many more as reach all situations.
fn holds(scene: Scene, shapes: &[Shape], seeds_min: u64, situations: &[Situation]) {
    let mut coverage = Coverage::default();
    for (seed, shape) in (0..SEEDS_MAX).zip(shapes.iter().cycle()) {
        let options = RunOptions { scene: Some(scene), shape: Some(*shape), mutation: None };
        let (summary, reached) = run(seed, options).unwrap_or_else(|failure| panic!("{failure}"));
        println!("{summary}");
        coverage.add(&reached);
        let runs = seed + 1;
        if runs - coverage.unjudged_runs() >= seeds_min && coverage.missing(situations).is_empty() {
            coverage.check_judged(runs).unwrap_or_else(|problem| panic!("{problem}"));
            return;
        }
    }
    panic!("no seed reaches {:?}", coverage.missing(situations));
}

/// Checks that the first seed which fails with the mutation is caught by one of these oracles, and that it
/// passes without the mutation.
fn is_seen(mutation: Mutation, scene: Scene, shape: Shape, oracles: &[Violation]) {
    let control = RunOptions { scene: Some(scene), shape: Some(shape), mutation: None };
    let fails = |seed| Some((seed, run(seed, RunOptions { mutation: Some(mutation), ..control }).err()?));
    let (seed, failure) =
        (0..SEEDS_MAX).find_map(fails).unwrap_or_else(|| panic!("no oracle sees {mutation:?}"));
    let first = failure.lines().next().unwrap_or_default();
    println!("{first}");
    let is_its_oracle = oracles.iter().any(|oracle| first.contains(&format!(": {oracle:?}: ")));
    assert!(is_its_oracle, "not what {mutation:?} breaks: {first}");
    if let Err(failure) = run(seed, control) {
        panic!("without the mutation: {failure}");
    }
}

#[test]
fn one_node_serves_at_a_time_and_no_change_is_lost_whatever_fails() {
    let shapes = [Shape::Pair, Shape::Single, Shape::OneWay, Shape::Pair];
    holds(Scene::Cluster, &shapes, 6, &[TakenOver, NodeCrash, FramesLost, DatabaseCrash]);
}

#[test]
fn the_fences_at_the_databases_hold_where_two_nodes_own_a_direction() {
    holds(Scene::TwoOwners, &[Shape::OneWay, Shape::Pair], 2, &[TwoOwners]);
}

#[test]
fn sites_end_equal_though_nodes_databases_and_connections_die() {
    let situations = [
        ConnectionLost,
        IdleSessionLost,
        CommitUnheard,
        LinkCut,
        LargeCut,
        DumpCut,
        NodeCrash,
        FramesLost,
        FrameWaited,
        DatabaseCrash,
        StoredWatermarkUsed,
        LargeTransaction,
        StampRaised,
        Evicted,
    ];
    holds(Scene::Crashes, &[Shape::Pair, Shape::OneWay, Shape::Pair, Shape::Mesh], 16, &situations);
}

#[test]
fn sites_that_meet_by_way_of_others_end_equal() {
    let shapes = [Shape::Chain, Shape::LongChain, Shape::Star, Shape::Tail];
    holds(Scene::Crashes, &shapes, 4, &[Carried]);
}

#[test]
fn sites_end_equal_though_all_want_the_same_rows_and_unique_values() {
    holds(Scene::Conflicts, &[Shape::Pair, Shape::Mesh], 6, &[Evicted, LargeTransaction]);
    holds(Scene::Conflicts, &[Shape::Chain, Shape::LongChain], 6, &[Carried, Evicted, LargeTransaction]);
}

#[test]
fn merged_sums_are_exact_whatever_fails() {
    let situations = [Merged, CreditSettled, CommitUnheard, TakenOver, NodeCrash, LargeTransaction, Evicted];
    holds(Scene::Merge, &[Shape::Pair, Shape::Mesh], 8, &situations);
    // It is rare, and rarest in a mesh, which takes longest.
    holds(Scene::Merge, &[Shape::Pair], 1, &[SaidAgain]);
}

/// Versions make a repeat harmless for whole rows only.
#[test]
fn without_marks_a_difference_counts_twice() {
    is_seen(Mutation::NoRuns, Scene::Merge, Shape::Pair, &[Violation::WrongSum]);
}

#[test]
fn sites_end_equal_though_one_joins_and_one_leaves_while_others_lag() {
    holds(Scene::Crashes, &[Shape::Changing], 4, &[ChannelChanged, Joined, Left]);
}

#[test]
fn clocks_that_jump_and_come_back_carry_no_later_version_away() {
    holds(Scene::Clocks, &[Shape::Pair, Shape::Mesh, Shape::Pair, Shape::Chain], 6, &[ClockAhead]);
}

#[test]
fn what_a_server_loses_comes_again_or_stops_its_capture() {
    let situations = [
        LastCommitsLost,
        CapturedCommitsLost,
        Promoted,
        PromotedLacking,
        PromotedLackingCaptured,
        PromotedWithReusedGtids,
        OldServerRead,
        EpochRaised,
        SwitchedForNothing,
        CaptureStopped,
        StoredWatermarkVoid,
        LostTailPulledAgain,
    ];
    holds(Scene::Failover, &[Shape::Pair, Shape::OneWay, Shape::Mesh, Shape::Chain], 16, &situations);
}

#[test]
fn a_node_that_another_has_overtaken_gives_the_same_versions_again() {
    holds(Scene::Overtaken, &[Shape::Pair, Shape::OneWay, Shape::Chain], 6, &[SetBack]);
}

#[test]
fn sites_go_on_behind_a_gap_when_an_operator_says_so() {
    let situations = [Resynchronized, KilledAtGapEnd, GapSkipped, GapWriteReplaced];
    holds(Scene::Gap, &[Shape::Pair, Shape::Mesh, Shape::Chain], 6, &situations);
    holds(Scene::Gap, &[Shape::OneWay], 2, &[StaleRowEvicted]);
}

#[test]
fn what_the_event_buffer_has_dropped_is_read_again_or_refused() {
    holds(
        Scene::Refill,
        &[Shape::Pair, Shape::OneWay, Shape::Chain],
        6,
        &[Refilled, RefillRefused, BothEndsLost],
    );
}

#[test]
fn sites_end_equal_though_ledgers_forget_and_cuts_outlast_the_conflict_window() {
    let situations = [HorizonRaised, EntriesExpired, ForgottenKeyChanged, LongCut];
    holds(Scene::Window, &[Shape::Pair, Shape::Chain], 2, &situations);
}

#[test]
fn a_site_is_filled_while_others_write_and_anything_fails() {
    holds(Scene::Copy, &[Shape::OneWay, Shape::Pair, Shape::Chain], 6, &[CopyResumed, ChunksLost]);
}

#[test]
fn one_way_a_target_repeats_the_cascades_of_foreign_keys_whatever_fails() {
    holds(Scene::ForeignKeys, &[Shape::OneWay], 3, &[Cascaded]);
}

/// Every rule of two-way cascades has acted.
const CORRECTIONS: [Situation; 5] = [Cascaded, RemovalRefused, Restated, Requested, OrphanNoted];

#[test]
fn foreign_keys_hold_in_a_pair_whatever_fails() {
    holds(Scene::ForeignKeys, &[Shape::Pair], 6, &CORRECTIONS);
}

#[test]
fn foreign_keys_hold_in_a_chain_whatever_fails() {
    holds(Scene::ForeignKeys, &[Shape::Chain], 3, &CORRECTIONS);
}

#[test]
fn foreign_keys_hold_in_a_mesh_whatever_fails() {
    holds(Scene::ForeignKeys, &[Shape::Mesh], 3, &CORRECTIONS);
}

#[test]
fn without_the_foreign_keys_that_restrict_a_child_loses_its_parent_without_a_word() {
    is_seen(
        Mutation::NoRestrictKeys,
        Scene::ForeignKeys,
        Shape::Pair,
        &[Violation::Orphan, Violation::SitesDiffer],
    );
}

#[test]
fn without_restatements_what_foreign_keys_have_changed_stays_different() {
    is_seen(Mutation::NoRestatements, Scene::ForeignKeys, Shape::Pair, &[Violation::SitesDiffer]);
}

#[test]
fn a_chunk_that_is_not_of_its_place_in_the_stream_brings_wrong_rows() {
    for mutation in [Mutation::StaleChunks, Mutation::EarlyChunks] {
        let oracles =
            [Violation::Repeated, Violation::SitesDiffer, Violation::StoppedForNothing, Violation::Split];
        is_seen(mutation, Scene::Copy, Shape::OneWay, &oracles);
    }
}

#[test]
fn a_repair_restores_the_correct_rows_while_applications_write_and_anything_fails() {
    holds(
        Scene::Repair,
        &[Shape::Pair, Shape::Chain, Shape::Mesh],
        3,
        &[RowRestated, RivalsRestated, RowRepaired],
    );
}

#[test]
fn a_repair_that_restates_rivals_one_by_one_loses_a_correct_row() {
    is_seen(Mutation::NoRivals, Scene::Repair, Shape::Pair, &[Violation::WronglyRepaired]);
}

#[test]
fn a_sink_gets_every_change_in_order_whatever_fails() {
    holds(Scene::Feeds, &[Shape::Pair], 4, &[FeedComplete, SinkCommitUnheard, MessageRepeated, TakenOver]);
}

#[test]
fn a_sink_that_acknowledges_too_much_lacks_changes() {
    is_seen(Mutation::LossySink, Scene::Feeds, Shape::Pair, &[Violation::FeedDiffers]);
}

#[test]
fn a_sink_that_commits_messages_without_their_progress_gets_them_twice() {
    is_seen(Mutation::StaleSinkProgress, Scene::Feeds, Shape::Pair, &[Violation::FeedRepeats]);
}

#[test]
fn sites_that_share_only_a_faulty_broker_end_equal() {
    let situations = [BrokerLost, BrokerRepeated, NodeCrash, TakenOver, LinkCut];
    holds(Scene::Broker, &[Shape::Pair, Shape::OneWay], 4, &situations);
}

#[test]
fn every_node_archives_the_history_of_the_primary_whatever_fails() {
    holds(Scene::Archive, &[Shape::Pair], 4, &[ArchiveSeamRead, ArchiveTailLost, ArchiveMirrored]);
}

#[test]
fn an_archive_that_continues_too_late_after_a_promotion_lacks_a_transaction() {
    is_seen(Mutation::LateArchiveDump, Scene::Archive, Shape::Pair, &[Violation::ArchiveDiffers]);
}

#[test]
fn a_seed_is_the_same_run_every_time() {
    for (scene, shape) in [(Scene::Cluster, Shape::OneWay), (Scene::Failover, Shape::Chain)] {
        let options = RunOptions { scene: Some(scene), shape: Some(shape), mutation: None };
        assert_eq!(run(0, options), run(0, options));
    }
}

#[test]
fn a_lease_that_lasts_too_long_shows_as_two_nodes_that_serve() {
    is_seen(Mutation::LongLeases, Scene::TakeOver, Shape::Single, &[Violation::ServedTwice]);
}

#[test]
fn without_the_fence_an_old_owner_applies_changes_again() {
    is_seen(Mutation::NoFence, Scene::TwoOwners, Shape::OneWay, AGAIN);
}

#[test]
fn without_the_marks_changes_are_applied_again() {
    is_seen(Mutation::NoMarks, Scene::Crashes, Shape::OneWay, AGAIN);
}

#[test]
fn without_the_runs_in_the_marks_changes_are_applied_again() {
    is_seen(Mutation::NoRuns, Scene::Crashes, Shape::OneWay, AGAIN);
}

#[test]
fn without_the_gtids_in_the_marks_what_is_read_again_from_a_promoted_server_is_applied_again() {
    is_seen(Mutation::NoAppliedGtids, Scene::Failover, Shape::OneWay, AGAIN);
}

#[test]
fn without_doubt_in_what_a_node_remembers_a_target_lacks_what_it_lost() {
    is_seen(
        Mutation::TrustMemory,
        Scene::Failover,
        Shape::OneWay,
        &[Violation::Lost, Violation::SitesDiffer, Violation::StoppedForNothing],
    );
}

#[test]
fn without_the_wait_for_the_ledger_versions_fall() {
    is_seen(Mutation::NoLedgerWait, Scene::Conflicts, Shape::Pair, &[Violation::VersionFell]);
}

#[test]
fn without_telling_servers_apart_rows_are_decided_by_the_ledger_of_another() {
    is_seen(Mutation::NoServerInFence, Scene::Failover, Shape::Pair, &[Violation::StaleLedger]);
}

#[test]
fn without_names_in_the_marks_foreign_rows_are_taken_for_local_ones() {
    is_seen(Mutation::NoNames, Scene::Crashes, Shape::Pair, &[Violation::ForeignTakenForLocal]);
}

#[test]
fn without_forwarded_evictions_sites_differ() {
    is_seen(
        Mutation::NoEvictionForwarding,
        Scene::Conflicts,
        Shape::Pair,
        &[Violation::SitesDiffer, Violation::Lost],
    );
}

#[test]
fn without_records_a_write_is_lost_without_a_word() {
    is_seen(Mutation::NoRecords, Scene::Conflicts, Shape::Pair, &[Violation::NotRecorded]);
}

#[test]
fn without_records_of_unversioned_rows_a_write_of_a_gap_is_lost_without_a_word() {
    is_seen(Mutation::NoGapRecords, Scene::Gap, Shape::Pair, &[Violation::NotRecorded]);
}

#[test]
fn without_carried_changes_what_the_middle_had_already_is_lost() {
    is_seen(
        Mutation::NoCarriedRows,
        Scene::Conflicts,
        Shape::Chain,
        &[Violation::Lost, Violation::SitesDiffer],
    );
}

#[test]
fn without_the_look_at_gtids_capture_goes_on_behind_a_loss() {
    is_seen(Mutation::NoGtidCheck, Scene::Failover, Shape::Pair, &[Violation::LossNotSeen]);
}

#[test]
fn without_raised_stamps_history_is_read_again_with_other_versions() {
    is_seen(
        Mutation::NoRaisedStamps,
        Scene::Refill,
        Shape::Pair,
        &[Violation::ForeignTakenForLocal, Violation::VersionFell, Violation::Lost, Violation::SitesDiffer],
    );
}

#[test]
fn without_the_floor_of_relays_changes_come_too_late() {
    is_seen(
        Mutation::NoRelayFloor,
        Scene::Window,
        Shape::Chain,
        &[Violation::StoppedForNothing, Violation::SitesDiffer, Violation::Lost],
    );
}

#[test]
fn where_channels_close_or_open_rings_what_was_on_its_way_is_lost() {
    is_seen(
        Mutation::NoRingRule,
        Scene::Conflicts,
        Shape::Changing,
        &[Violation::Lost, Violation::SitesDiffer],
    );
}

#[test]
fn one_way_every_ddl_statement_runs_once_and_in_order_with_the_rows() {
    let situations =
        [StatementRan, StatementRefused, StatementInterrupted, TablesHeld, HoldPassed, TablesRejoined];
    holds(Scene::Ddl, &[Shape::OneWay], 3, &situations);
}

#[test]
fn two_sites_that_both_alter_tables_end_with_the_same_definitions() {
    holds(Scene::Ddl, &[Shape::Pair], 3, &[StatementRan, StatementAtBothSites, HoldPassed, TablesRejoined]);
}

#[test]
fn ddl_reaches_each_of_three_sites_once() {
    holds(Scene::Ddl, &[Shape::Chain, Shape::Mesh], 2, &[StatementRan, TablesRejoined]);
}

#[test]
fn without_its_record_an_interrupted_ddl_statement_runs_again() {
    is_seen(Mutation::NoDdlLog, Scene::Ddl, Shape::OneWay, &[Violation::StatementRepeated]);
}

#[test]
fn a_held_table_queue_that_starts_too_late_loses_its_statement() {
    is_seen(
        Mutation::LateQueues,
        Scene::Ddl,
        Shape::OneWay,
        &[Violation::DefinitionsDiffer, Violation::StatementOutOfOrder],
    );
}

#[test]
fn a_pair_keeps_the_rows_that_its_conflict_rule_prefers() {
    let situations = [ConflictUpheld, ConflictOverturned, ConflictSuperseded, WebhookDecided, ContestChecked];
    holds(Scene::Rules, &[Shape::Pair], 4, &situations);
}

#[test]
fn a_mesh_keeps_the_rows_that_its_conflict_rule_prefers() {
    holds(Scene::Rules, &[Shape::Mesh], 2, &[ConflictOverturned, ContestChecked]);
}

#[test]
fn if_the_preferred_row_is_not_written_the_last_write_stays() {
    is_seen(Mutation::NoRuledRows, Scene::Rules, Shape::Pair, &[Violation::WrongWinner]);
}

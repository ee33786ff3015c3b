//! Tests the ownership of a direction at its target: recovery from the marks, fencing by epoch, and killing
//! an old owner's sessions.

use std::sync::Arc;
use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, ServerOptions};
use cluster_tests::wait::wait_until;
use futures::future::join_all;
use mysql_async::prelude::Queryable;
use weft_actors::ports::holding::HoldingTarget;
use weft_actors::ports::{Session, Target, TargetError};
use weft_core::apply::applier::step::{LockBy, Outcome, Step};
use weft_core::apply::hold::regroup::Regroup;
use weft_core::capture::mark::Epoch;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_mysql::apply::{ServerTarget, TargetOptions};
use weft_mysql::migrations::MigrationStore;
use weft_mysql::servers::Servers;

use crate::sessions::support::{
    Pair, TARGET, Way, apply, begin, installed, mark, ok, options, requests, writes,
};

on_both_flavours! {
    a_statement_that_the_server_still_runs_is_waited_for
}

#[tokio::test]
async fn first_recovery_needs_a_start_and_creates_the_marks_with_it() {
    let server = installed(2, TARGET).await;
    let target = ServerTarget::new(options(&server));
    let nothing = target.recover(2, None).await.expect("the target answers");
    assert_eq!(nothing.marks, None);
    let start = Scn::of_transaction(1, 2, 3);
    let first = target.recover(2, Some(start)).await.expect("the target answers");
    assert!(first.epoch > first.before);
    let marks = first.marks.expect("they were created");
    assert_eq!(
        marks.iter().map(|(shard, mark)| (*shard, mark.watermark)).collect::<Vec<_>>(),
        [(0, start), (1, start)]
    );
    assert!(first.position > nothing.position, "the new marks are in the binlog: they are the probe");
    let again = target.recover(1, Some(Scn::ZERO)).await.expect("the target answers");
    assert!(again.epoch > first.epoch);
    assert_eq!(again.before, first.epoch);
    let marks = again.marks.expect("they are there");
    assert_eq!(marks.len(), 2, "the row of a shard that is not configured any more is read all the same");
    assert_eq!(marks[0].1.watermark, start, "what is stored rules, not the start");
    let more = target.recover(3, None).await.expect("the target answers");
    assert_eq!(more.marks.expect("they are there")[2].1.watermark, start);
}

#[tokio::test]
async fn old_owner_is_killed_with_its_row_locks_and_its_mark_matches_no_more() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)").await;
    let delivery = pair.capture("INSERT INTO t VALUES (1)").await;
    let mut old = pair.session(Way::Replay).await;
    begin(&mut old).await;
    ok(&mut old, Step::WriteMark(Box::new(mark(5)))).await;
    ok(&mut old, Step::Write(writes(&delivery))).await;
    let other = ServerTarget::new(options(&pair.target));
    assert!(other.owned_by_other().await.expect("the target answers"));
    let recovered = other.recover(1, None).await.expect("the old owner goes");
    assert!(recovered.epoch > recovered.before && recovered.before > Epoch(0));
    let marks = recovered.marks.expect("they are there");
    assert_eq!(marks[0].1.watermark, Scn::ZERO, "what the old owner had not committed is gone");
    assert!(matches!(old.run(Step::Commit).await, Outcome::ConnectionLost));
    assert!(matches!(old.run(Step::RollBack).await, Outcome::ConnectionLost));
    let own = other.session(0, recovered.epoch).await.expect("the epoch is ours");
    assert!(!other.owned_by_other().await.expect("the target answers"));
    let third = ServerTarget::new(options(&pair.target));
    let after = third.recover(1, None).await.expect("the second owner goes");
    let taken = third.session(0, after.epoch).await.expect("the epoch is its own");
    assert!(other.owned_by_other().await.expect("the target answers"), "it must not take it back");
    drop(own);
    drop(taken);
    let mut new = retake(&other).await;
    begin(&mut new).await;
    ok(&mut new, Step::Write(writes(&delivery))).await;
    ok(&mut new, Step::Commit).await;
}

/// The owner before is gone: the direction is taken back.
async fn retake(target: &ServerTarget) -> Box<dyn Session> {
    wait_until(Duration::from_secs(10), "nobody owns the channel", async || {
        match target.owned_by_other().await {
            Ok(false) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    let recovered = target.recover(1, None).await.expect("the target answers");
    target.session(0, recovered.epoch).await.expect("the epoch is ours")
}

/// The network dropped the owner's connection without the server's noticing.
#[tokio::test]
async fn a_forgotten_session_of_our_own_is_not_another_owner() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)").await;
    let target = ServerTarget::new(options(&pair.target));
    let recovered = target.recover(1, Some(Scn::ZERO)).await.expect("the target answers");
    let mut lingering = pair.target.conn().await;
    let lock =
        weft_mysql::schema::owner_lock(&options(&pair.target).channel, &options(&pair.target).source, 0);
    let taken: Option<u8> =
        lingering.exec_first("SELECT GET_LOCK(?, 5)", (lock,)).await.expect("the target answers");
    assert_eq!(taken, Some(1));
    assert!(!target.owned_by_other().await.expect("the target answers"));
    let again = target.recover(1, None).await.expect("it shuts the lingering session out");
    assert!(again.epoch > recovered.epoch);
}

#[tokio::test]
async fn session_of_an_older_epoch_is_fenced() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)").await;
    let delivery = pair.capture("INSERT INTO t VALUES (1)").await;
    let mut session = pair.session(Way::Replay).await;
    // The other owner could not find the session (its lock is not seen by another server, say).
    pair.target.execute("UPDATE weft.mark SET epoch = epoch + 1").await;
    let before: Vec<Vec<u8>> = pair.target.query("SELECT body FROM weft.mark").await;
    begin(&mut session).await;
    ok(&mut session, Step::WriteMark(Box::new(mark(5)))).await;
    assert!(matches!(session.run(Step::Commit).await, Outcome::Fenced), "the mark found another owner");
    ok(&mut session, Step::RollBack).await;
    assert!(matches!(apply(&mut session, &delivery).await, Outcome::Fenced));
    assert_eq!(pair.target.query::<Vec<u8>>("SELECT body FROM weft.mark").await, before);
    assert_eq!(pair.target.text("SELECT COUNT(*) FROM s.t").await, ["0"]);
    drop(session);
    let target = ServerTarget::new(options(&pair.target));
    let raised = target.recover(1, None).await.expect("the dropped session goes").epoch;
    let refused =
        wait_until(Duration::from_secs(10), "the lock of the dropped session", async || {
            match target.session(0, Epoch(1)).await {
                Err(TargetError::Fenced(reason)) if reason.contains(&format!("epoch {}", raised.0)) => {
                    Ok(reason)
                }
                other => Err(format!("{:?}", other.err())),
            }
        })
        .await;
    assert!(refused.contains(TARGET), "{refused}");
}

#[tokio::test]
async fn read_only_target_is_never_written() {
    let server = installed(2, TARGET).await;
    let target = ServerTarget::new(options(&server));
    server.execute("SET GLOBAL read_only = ON").await;
    let before = server.binlog_position().await;
    let refused = target.recover(1, Some(Scn::ZERO)).await.expect_err("root could write there, and must not");
    assert!(
        matches!(&refused, TargetError::Refused(reason) if reason.code == StopCode::ReadOnly),
        "{refused:?}"
    );
    assert_eq!(server.binlog_position().await, before);
    server.execute("SET GLOBAL read_only = OFF").await;
    let epoch = target.recover(1, Some(Scn::ZERO)).await.expect("it takes writes").epoch;
    let mut session = target.session(0, epoch).await.expect("the epoch is ours");
    begin(&mut session).await;
    ok(&mut session, Step::RollBack).await;
    server.execute("SET GLOBAL read_only = ON").await;
    begin(&mut session).await;
    ok(&mut session, Step::WriteMark(Box::new(mark(5)))).await;
    let outcome = session.run(Step::Commit).await;
    assert!(
        matches!(&outcome, Outcome::Refused(stop) if stop.reason.code == StopCode::ReadOnly),
        "{outcome:?}"
    );
    ok(&mut session, Step::RollBack).await;
}

#[tokio::test]
async fn a_lock_that_is_not_had_in_time_costs_the_statement_and_not_the_transaction() {
    let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    let delivery = pair.capture("DELETE FROM t").await;
    for (undoes_all, setting) in [(false, "OFF"), (true, "ON")] {
        let setting = format!("--innodb-rollback-on-timeout={setting}");
        pair.target.restart_with(ServerOptions::new(2).arg(setting)).await;
        let mut session = pair.session(Way::Replay).await;
        let mut local = pair.target.conn().await;
        crate::sessions::support::execute(&mut local, "BEGIN").await;
        crate::sessions::support::execute(&mut local, "SELECT * FROM s.t FOR UPDATE").await;
        begin(&mut session).await;
        ok(&mut session, Step::WriteMark(Box::new(mark(5)))).await;
        let lock = || Step::Lock(requests(&delivery, LockBy::PrimaryKey));
        let outcome = session.run(lock()).await;
        if undoes_all {
            assert!(matches!(outcome, Outcome::Deadlock), "{outcome:?}");
            ok(&mut session, Step::RollBack).await;
            continue;
        }
        assert!(matches!(outcome, Outcome::LockTimedOut), "{outcome:?}");
        crate::sessions::support::execute(&mut local, "ROLLBACK").await;
        let outcome = session.run(lock()).await;
        assert!(matches!(&outcome, Outcome::Locked(found) if found.len() == 1), "{outcome:?}");
        ok(&mut session, Step::Commit).await;
        let body: Vec<Vec<u8>> = pair.target.query("SELECT body FROM weft.mark").await;
        assert_eq!(body, [mark(5).encode()], "what was written before is kept");
    }
}

/// A transaction that the target needed more than a minute for was dropped and begun again, for ever.
async fn a_statement_that_the_server_still_runs_is_waited_for(flavour: Flavour) {
    let pair = Pair::start_on(flavour, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    let delivery = pair.capture("DELETE FROM t").await;
    let options = TargetOptions { silence_max: Duration::from_secs(1), ..options(&pair.target) };
    let target = ServerTarget::new(options);
    let epoch = target.recover(1, Some(Scn::ZERO)).await.expect("the target is free").epoch;
    let mut session = target.session(0, epoch).await.expect("the epoch is ours");
    let mut local = pair.target.conn().await;
    crate::sessions::support::execute(&mut local, "BEGIN").await;
    crate::sessions::support::execute(&mut local, "SELECT * FROM s.t FOR UPDATE").await;
    begin(&mut session).await;
    let goes = async {
        tokio::time::sleep(Duration::from_secs(4)).await;
        crate::sessions::support::execute(&mut local, "ROLLBACK").await;
    };
    let (outcome, ()) = tokio::join!(session.run(Step::Lock(requests(&delivery, LockBy::PrimaryKey))), goes);
    assert!(matches!(&outcome, Outcome::Locked(found) if found.len() == 1), "{outcome:?}");
}

#[tokio::test]
async fn dead_and_frozen_servers_lose_the_session_in_time() {
    let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)").await;
    let mut options = options(&pair.target);
    options.silence_max = Duration::from_secs(1);
    let target = ServerTarget::new(options);
    let epoch = target.recover(1, Some(Scn::ZERO)).await.expect("the target is free").epoch;
    let mut session = target.session(0, epoch).await.expect("the epoch is ours");
    begin(&mut session).await;
    pair.target.sigstop();
    assert!(matches!(session.run(Step::ReadPosition).await, Outcome::ConnectionLost));
    pair.target.sigcont();
    assert!(matches!(session.run(Step::RollBack).await, Outcome::ConnectionLost), "it is not used again");
    drop(session);
    let epoch = target.recover(1, None).await.expect("its own old session goes").epoch;
    let mut session = target.session(0, epoch).await.expect("the epoch is ours");
    pair.target.kill9();
    assert!(matches!(session.run(Step::ReadPosition).await, Outcome::ConnectionLost));
    assert!(matches!(target.recover(1, None).await, Err(TargetError::Unreachable(_))));
}

#[tokio::test]
async fn nothing_that_moves_marks_waits_for_ever_for_a_server_that_freezes() {
    let server = installed(2, TARGET).await;
    let target = ServerTarget::new(TargetOptions { silence_max: Duration::from_secs(5), ..options(&server) });
    let epoch = target.recover(1, Some(Scn::ZERO)).await.expect("the target is free").epoch;
    let main = StoredWatermark::new(Scn::ZERO, Micros::ZERO, epoch, Vec::new());
    let tables = vec![TableName::new("shop", "t")];
    let part = Regroup::Part {
        main,
        tables,
        held_at: Scn::ZERO,
        why: StopCode::MassDelete.because(""),
        orders: Vec::new(),
    };
    let mut holder = server.conn().await;
    holder.query_drop("LOCK TABLES weft.mark WRITE").await.expect("it is free");
    let moves = join_all([target.regroup(part), target.rewind(Scn::ZERO), target.skip_to(Scn::ZERO)]);
    let freezes = async {
        let waiting = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE LIKE '%metadata lock'";
        wait_until(PATIENCE, "three that wait", async || match server.text(waiting).await {
            ids if ids.len() >= 3 => Ok(()),
            ids => Err(format!("{ids:?}")),
        })
        .await;
        server.sigstop();
    };
    let (ends, ()) = tokio::join!(tokio::time::timeout(PATIENCE, moves), freezes);
    server.sigcont();
    for end in ends.expect("they give up") {
        assert!(matches!(end, Err(TargetError::Unreachable(_))), "{end:?}");
    }
}

#[tokio::test]
async fn skipped_change_is_on_record_until_the_watermark_passes_it() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)").await;
    let target = ServerTarget::new(options(&pair.target));
    let scn = Scn::of_transaction(1, 1, 6);
    target.record_skip(scn, "TRUNCATE TABLE t").await.expect("the target answers");
    let recovered = target.recover(1, Some(Scn::ZERO)).await.expect("the target is free");
    assert_eq!(recovered.skipped, [scn]);
    let mut session = target.session(0, recovered.epoch).await.expect("the epoch is ours");
    begin(&mut session).await;
    ok(&mut session, Step::WriteMark(Box::new(mark(6)))).await;
    ok(&mut session, Step::Commit).await;
    assert_eq!(target.recover(1, None).await.expect("the target is free").skipped, []);
}

#[tokio::test]
async fn a_skipped_gap_counts_only_for_migrations_that_it_may_have_cut() {
    let server = installed(2, TARGET).await;
    let options = TargetOptions { replicates: true, ..options(&server) };
    let (channel, from, to) = (options.channel.clone(), options.source.clone(), TARGET.to_owned());
    let (direction, target) = (DirectionName { channel, from, to }, ServerTarget::new(options));
    let store = MigrationStore::new(TARGET, Arc::new(Servers::new(TARGET, vec![server.endpoint()])));
    let scn = |at| Scn::of_transaction(1, 1, at);
    target.recover(1, Some(scn(10))).await.expect("the target is free");
    let before = Micros(server.query::<u64>("SELECT UNIX_TIMESTAMP()").await[0] * 1_000_000);
    assert!(!store.has_skipped_gap(&direction, before, scn(20)).await.expect("it answers"));
    target.skip_to(scn(30)).await.expect("the target answers");
    let later = before.plus(3_600_000_000);
    for (started, end, is_cut) in [(before, 20, true), (before, 10, false), (later, 40, false)] {
        let found = store.has_skipped_gap(&direction, started, scn(end)).await.expect("it answers");
        assert_eq!(found, is_cut, "{started:?} to {end}");
    }
}

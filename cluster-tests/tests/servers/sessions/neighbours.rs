//! Tests that directions into one instance, which share the table `weft.mark`, neither block nor deadlock
//! each other.

use std::time::Duration;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use futures::future::join_all;
use mysql_async::prelude::Queryable;
use weft_actors::ports::holding::HoldingTarget;
use weft_actors::ports::{Recovered, Target, TargetError};
use weft_core::apply::hold::regroup::{QueueAt, Regroup};
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_mysql::apply::ServerTarget;

use crate::sessions::support::{TARGET, installed_on, options};

on_both_flavours! {
    directions_that_begin_part_and_join_at_once_meet_no_deadlock
    no_direction_waits_for_the_open_transaction_of_another
}

const SHARDS: u16 = 2;

fn target(server: &Server, channel: &str) -> ServerTarget {
    let mut options = options(server);
    (options.channel, options.source) = (channel.to_owned(), format!("{channel}.main"));
    ServerTarget::new(options)
}

/// Takes over the direction, moves a table into a held-table queue, and merges that queue back.
async fn part_and_join(target: &ServerTarget) -> Result<(), TargetError> {
    let start = Scn::of_transaction(1, 2, 3);
    let stored = |at: &Recovered| StoredWatermark::new(start, Micros::ZERO, at.epoch, Vec::new());
    let (main, tables) =
        (stored(&target.recover(SHARDS, Some(start)).await?), vec![TableName::new("shop", "t")]);
    target
        .regroup(Regroup::Part {
            main,
            tables,
            held_at: start,
            why: StopCode::MassDelete.because(""),
            orders: Vec::new(),
        })
        .await?;
    let main = target.recover(SHARDS, None).await?;
    let line = main.lines.0[0].id;
    let held_queue = target.held_queue(line).recover(SHARDS, None).await?;
    target
        .regroup(Regroup::Join {
            from: (line, stored(&held_queue)),
            into: QueueAt { line: None, stored: stored(&main) },
        })
        .await
}

async fn directions_that_begin_part_and_join_at_once_meet_no_deadlock(flavour: Flavour) {
    let server = installed_on(flavour, 2, TARGET).await;
    // The marks of held-table queues sort between these.
    let targets = ["a", "b", "c", "x", "y", "z"].map(|channel| target(&server, channel));
    for _ in 0..10 {
        for done in join_all(targets.iter().map(part_and_join)).await {
            done.expect("it goes at the first try");
        }
    }
    assert_eq!(server.text("SELECT COUNT(*) FROM weft.mark").await, ["12"]);
}

async fn no_direction_waits_for_the_open_transaction_of_another(flavour: Flavour) {
    let server = installed_on(flavour, 2, TARGET).await;
    let mut busy = server.conn().await;
    for channel in ["a", "c", "x"] {
        part_and_join(&target(&server, channel)).await.expect("it is alone");
    }
    busy.query_drop(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN; UPDATE weft.mark SET epoch = epoch + 1",
    )
    .await
    .expect("it has their marks, as their shards would");
    let done = tokio::time::timeout(Duration::from_secs(40), part_and_join(&target(&server, "b"))).await;
    done.expect("it does not wait").expect("it goes");
}

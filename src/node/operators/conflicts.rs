//! Lists and replays conflicts for operators. Each request is forwarded to a node that can reach the instance
//! whose conflict log has them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::resolver::replay::replay;
use weft_core::common::tables::TableName;
use weft_core::transport::filter::verdict::Verdict;

use crate::admin::CommandError;
use crate::admin::conflicts::{Conflict, ConflictList, ConflictQuery, ConflictSide, Conflicts};
use crate::config::Deployment;
use crate::node::peers::forward::{self, InstanceRouter, not_open, other_release, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::phrases::no_such_conflict;
use weft_mysql::apply::history::TargetHistory;
use weft_mysql::apply::pending_conflicts::ServerConflicts;
use weft_mysql::apply::pending_conflicts::log::{ConflictEntry, ConflictSelection, RecordedSide};

/// How long a list waits for the current rows. A replay checks them again in any case.
const ROWS_WITHIN: Duration = Duration::from_secs(2);

/// The verdict of a row that a repair replaced.
const REPAIRED: &str = "repaired";

/// Handles requests about conflicts, or forwards them to a node that can.
pub struct ConflictLogs(pub InstanceRouter);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ConflictRequest {
    List(ConflictQuery),
    Replay(u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ConflictReply {
    Listed(ConflictList),
    Replayed,
}

impl Conflicts for ConflictLogs {
    fn list(&self, wanted: ConflictQuery) -> BoxFuture<'_, Result<ConflictList, CommandError>> {
        async move {
            match self.0.ask(wanted.instance.clone(), ConflictRequest::List(wanted)).await? {
                ConflictReply::Listed(list) => Ok(list),
                ConflictReply::Replayed => Err(other_release()),
            }
        }
        .boxed()
    }

    fn replay(&self, instance: String, id: u64) -> BoxFuture<'_, Result<(), CommandError>> {
        async move { self.0.ask(instance, ConflictRequest::Replay(id)).await.map(|_| ()) }.boxed()
    }
}

impl forward::InstanceRequest for ConflictRequest {
    const KIND: RequestKind = RequestKind::Conflicts;
    type Answer = ConflictReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        match self {
            ConflictRequest::List(_) => {
                runtime.servers.get(instance).is_some_and(|servers| servers.is_known())
            }
            ConflictRequest::Replay(_) => runtime.serves(instance),
        }
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<ConflictReply, CommandError> {
        match self {
            ConflictRequest::List(wanted) => {
                list(runtime, instance, &wanted).await.map(ConflictReply::Listed)
            }
            ConflictRequest::Replay(id) => {
                replay_conflict(runtime, instance, id).await.map(|()| ConflictReply::Replayed)
            }
        }
    }
}

/// Counts the last day's conflicts at an instance that this node serves. It counts again after new conflicts,
/// and periodically as old ones expire.
pub async fn keep_counting(runtime: &Runtime, worker: &InstanceWorker) {
    const LOOK_EVERY: Duration = Duration::from_secs(1);
    const AGAIN_AFTER: Duration = Duration::from_secs(600);
    /// The count reads the whole conflict log, so the task then pauses for this multiple of its duration.
    const REST_TIMES: u32 = 100;
    const REST_MAX: Duration = Duration::from_secs(60);
    let conflict_log = ServerConflicts::new(runtime.servers[&worker.instance].clone(), &worker.instance);
    let mut counted: Option<(u64, Instant)> = None;
    loop {
        sleep(LOOK_EVERY).await;
        if !worker.is_served() || worker.directions.is_empty() {
            counted = None;
            continue;
        }
        let met = worker.directions.iter().map(|direction| direction.status_cell.get().conflicts).sum();
        if counted.is_some_and(|(before, at)| before == met && at.elapsed() < AGAIN_AFTER) {
            continue;
        }
        let began = Instant::now();
        if let Ok(counts) = conflict_log.count_of_last_day().await {
            runtime.conflicts_24h[&worker.instance].update(|known| *known = Some(counts));
            counted = Some((met, began));
        }
        sleep((began.elapsed() * REST_TIMES).min(REST_MAX)).await;
    }
}

fn conflict_log(runtime: &Runtime, instance: &str) -> Result<ServerConflicts, CommandError> {
    let servers = runtime.servers.get(instance).ok_or_else(|| not_open(runtime, instance))?;
    Ok(ServerConflicts::new(servers.clone(), instance))
}

async fn list(
    runtime: &Runtime,
    instance: &str,
    wanted: &ConflictQuery,
) -> Result<ConflictList, CommandError> {
    let asked = ConflictSelection {
        channel: wanted.channel.clone(),
        table: wanted.table.clone(),
        value: wanted.key.clone(),
        before: wanted.before,
        limit: wanted.limit.unwrap_or(1),
    };
    let conflict_log = conflict_log(runtime, instance)?;
    let found = conflict_log.log(&asked).await.map_err(|error| refused(error.to_string()))?;
    let ledger = runtime.served(instance).and_then(|worker| Some(&worker.captured.as_ref()?.args.ledger));
    let deadline = Instant::now() + ROWS_WITHIN;
    let mut conflicts = Vec::with_capacity(found.len());
    let mut keys: BTreeMap<TableName, Vec<String>> = BTreeMap::new();
    for mut one in found {
        let winner = one.winner.take();
        let rows = [one.incoming.clone(), one.local.clone()];
        let is_recorded_with_key = !one.key.is_empty();
        if let Some(table) = one.table.as_ref().filter(|_| !is_recorded_with_key) {
            if !keys.contains_key(table) {
                keys.insert(
                    table.clone(),
                    in_time(deadline, conflict_log.primary_key(table)).await.unwrap_or_default(),
                );
            }
            one.key.clone_from(&keys[table]);
        }
        let mut conflict = shown(&runtime.neighbours.deployment, instance, one);
        conflict.replayable &= is_recorded_with_key;
        if let Some(winner) = winner.filter(|_| conflict.replayable) {
            // This is the test that a replay uses. It compares versions, or the rows if no version is known.
            let newest = ledger.and_then(|ledger| ledger.newest(&winner.case.key));
            if newest.is_none_or(|newest| newest > winner.version) {
                let current = in_time(deadline, conflict_log.current_row(&winner)).await.flatten();
                let is_current = |side: &RecordedSide| current.as_ref()?.equals(side);
                conflict.changed_since = newest.is_some() || is_current(&winner.side) == Some(false);
                let loser = rows.iter().find(|side| side.row != winner.side.row);
                conflict.restored = conflict.changed_since && loser.and_then(is_current) == Some(true);
            }
            conflict.replayable = !conflict.changed_since;
        }
        conflicts.push(conflict);
    }
    Ok(ConflictList { instance: instance.to_owned(), conflicts })
}

/// Returns the result of a query that only adds detail to a list, or `None` if it fails or times out.
async fn in_time<T, E>(deadline: Instant, query: impl Future<Output = Result<T, E>>) -> Option<T> {
    if Instant::now() >= deadline {
        return None;
    }
    timeout_at(deadline, query).await.ok()?.ok()
}

fn shown(deployment: &Deployment, instance: &str, one: ConflictEntry) -> Conflict {
    let is_repair = one.verdict == REPAIRED;
    let side = |side: RecordedSide, holder: &str| {
        // A repair shows which instance had each row. Their versions often have the same origin, or none.
        let origin = match is_repair {
            true => deployment.instances.get(holder),
            false => {
                side.origin.and_then(|id| deployment.instances.values().find(|instance| instance.id == id))
            }
        };
        ConflictSide {
            row: side.row,
            too_long: side.is_long,
            time_ms: side.time_us.map(|time| time / 1_000),
            instance: origin.map(|instance| instance.name.clone()),
            site: origin.map(|instance| instance.site.clone()),
        }
    };
    // The rows of an eviction have different keys, and the entry is about the one that was deleted.
    let rows = [one.incoming.row.as_ref(), one.local.row.as_ref()];
    let row =
        if one.verdict == Verdict::LocalEvicted.as_str() { rows[1].or(rows[0]) } else { rows[0].or(rows[1]) };
    let value = |name: &String| Some((name.clone(), row?.get(name)?.clone()));
    let is_settled = matches!(one.ruling.as_deref(), Some("open" | "overturned"));
    Conflict {
        id: one.id,
        time_ms: one.at_us / 1_000,
        channel: one.channel,
        source: one.source.clone(),
        scn: one.scn,
        table: one.table.map(|table| table.to_string()).unwrap_or_default(),
        key: one.key.iter().filter_map(value).collect(),
        incoming: side(one.incoming, &one.source),
        local: side(one.local, instance),
        verdict: one.verdict,
        replayable: !one.key.is_empty() && !is_settled && one.merged.is_none() && !one.is_discarded,
        changed_since: false,
        restored: false,
        ruling: one.ruling,
        ruled_by: one.ruled_by,
        kind: one.kind,
        note: one.note,
        merged: one.merged.map(Into::into),
    }
}

/// Without this, a replay would report an unknown id as a conflict whose rows were not kept.
async fn require_recorded(runtime: &Runtime, instance: &str, id: u64) -> Result<(), CommandError> {
    let wanted = ConflictSelection {
        channel: None,
        table: None,
        value: None,
        before: Some(id.saturating_add(1)),
        limit: 1,
    };
    let conflict_log = conflict_log(runtime, instance)?;
    let found = conflict_log.log(&wanted).await.map_err(|error| refused(error.to_string()))?;
    if found.iter().any(|entry| entry.id == id) {
        return Ok(());
    }
    Err(CommandError::NotFound(no_such_conflict(instance, id)))
}

async fn replay_conflict(runtime: &Runtime, instance: &str, id: u64) -> Result<(), CommandError> {
    require_recorded(runtime, instance, id).await?;
    let worker = runtime.workers.iter().find(|worker| worker.instance == instance);
    let Some(captured) = worker.and_then(|worker| worker.captured.as_ref()) else {
        return Err(refused(format!(
            "conflict {id} cannot be replayed. No channel reads from {instance}, so Weft does not know \
             which row is newer. Change the row at {instance} by hand"
        )));
    };
    let conflict_log =
        conflict_log(runtime, instance)?.with_history(TargetHistory::of(captured.args.buffer.clone()));
    let done = replay(&conflict_log, &captured.args.ledger, id).await;
    done.map_err(|error| refused(format!("conflict {id} at {instance} cannot be replayed: {error}")))?;
    tracing::info!(instance, conflict = id, "an operator restored the row that lost a conflict");
    Ok(())
}

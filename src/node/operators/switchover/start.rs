//! Starts a switchover, unless it is certain to fail or would make more tables read-only than the operator
//! expects.

use std::time::Duration;

use tokio::time::timeout;
use weft_core::cluster::switchover::order::{SwitchoverOrder, SwitchoverRefusal};
use weft_core::cluster::switchover::record::{
    InstanceWrites, Switchover, SwitchoverId, SwitchoverPhase, WriteAccess,
};

use super::proof::{assess, moved_channels};
use super::requests::{SwitchoverFitness, SwitchoverReply, SwitchoverRequest, ask, order};
use crate::admin::CommandError;
use crate::admin::switchovers::StartSwitchover;
use crate::config::Deployment;
use crate::node::peers::forward::{InstanceRouter, other_release, refused};
use crate::phrases::counted;

const SURVEY_WITHIN: Duration = Duration::from_secs(30);
/// A forced switchover does not wait longer for the old instance, which is probably dead.
const FORCED_SURVEY_WITHIN: Duration = Duration::from_secs(2);

/// One of the two instances, before the switchover.
struct SurveyedEnd {
    writes: InstanceWrites,
    fitness: SwitchoverFitness,
}

/// Returns the new switchover. If the same one is running or in effect already, it returns that.
pub async fn start(router: &InstanceRouter, wanted: &StartSwitchover) -> Result<Switchover, CommandError> {
    let StartSwitchover { channel, from, to, force, .. } = wanted;
    let deployment = router.current.get().neighbours.deployment.clone();
    let channels = channel_names(&deployment, wanted)?;
    let new = survey(router, to, &channels).await?;
    let same = new.writes.record.incoming.as_ref().filter(|incoming| incoming.from == *from);
    if let Some(running) = same.filter(|same| !same.phase.is_finished() && (same.force || !force)) {
        return Ok(running.clone());
    }
    let old = match force {
        true => {
            timeout(FORCED_SURVEY_WITHIN, survey(router, from, &channels)).await.ok().and_then(Result::ok)
        }
        false => Some(survey(router, from, &channels).await.map_err(|error| {
            refused(format!(
                "{error}. If {from} is lost, use --force, which cannot prove that {to} has everything"
            ))
        })?),
    };
    let done =
        same.filter(|same| same.phase == SwitchoverPhase::Done && new.writes.access() == WriteAccess::Open);
    let fence = old.as_ref().and_then(|old| old.writes.record.wanted_fence());
    if let Some(done) = done.filter(|done| fence.is_some_and(|fence| fence.switchover == done.id)) {
        return Ok(done.clone());
    }
    refuse_unfit(to, &new.fitness)?;
    if new.writes.access() == WriteAccess::ReadOnly {
        return Err(refused(SwitchoverRefusal::ReadOnly.at(to)));
    }
    if let Some(old) = &old {
        refuse_unfit(from, &old.fitness)?;
        if !force {
            refuse_home_buckets(
                wanted,
                &old.fitness.home_buckets,
                new.writes.record.wanted_fence().is_some(),
            )?;
            refuse_to_close(wanted, old)?;
        }
    }
    let now_ms = new.fitness.now_ms;
    let id = SwitchoverId::after(old.iter().chain([&new]).map(|end| &end.writes.record), now_ms);
    let mut switchover =
        Switchover::new(id, channel, (from.as_str(), to.as_str()), *force, now_ms, wanted.timeout_ms());
    if !wanted.dry_run {
        order(router, to, SwitchoverOrder::Begin(Box::new(switchover.clone()))).await?;
    } else if *force {
        let can_close = old.is_some_and(|old| old.writes.access() != WriteAccess::ReadOnly);
        switchover.at_risk = assess(router, &switchover, can_close).await;
    }
    Ok(switchover)
}

/// The names of all channels that move.
fn channel_names(deployment: &Deployment, wanted: &StartSwitchover) -> Result<Vec<String>, CommandError> {
    let StartSwitchover { channel, from, to, .. } = wanted;
    let unknown = |kind: &str, name: &str, all: Vec<&str>| {
        CommandError::NotFound(format!("there is no {kind} {name}. Choose one of these: {}", all.join(", ")))
    };
    if !deployment.channels.contains_key(channel) {
        return Err(unknown("channel", channel, deployment.channels.keys().map(String::as_str).collect()));
    }
    if let Some(instance) =
        [from, to].into_iter().find(|instance| !deployment.instances.contains_key(*instance))
    {
        return Err(unknown("instance", instance, deployment.instances.keys().map(String::as_str).collect()));
    }
    let moved: Vec<String> =
        moved_channels(deployment, from, to).iter().map(|moved| moved.name.clone()).collect();
    if from == to || !moved.contains(channel) {
        return Err(refused(format!(
            "channel {channel} does not replicate both ways between {from} and {to}. A switchover needs two \
             different instances that a two-way channel connects"
        )));
    }
    Ok(moved)
}

async fn survey(
    router: &InstanceRouter,
    instance: &str,
    channels: &[String],
) -> Result<SurveyedEnd, CommandError> {
    let request = SwitchoverRequest::Survey(channels.to_vec());
    let SwitchoverReply::Surveyed(fitness) = ask(router, instance, request, SURVEY_WITHIN).await? else {
        return Err(other_release());
    };
    Ok(SurveyedEnd { writes: order(router, instance, SwitchoverOrder::Maintain).await?.writes, fitness })
}

/// Both instances must pass this check, or it would be impossible to switch back.
fn refuse_unfit(instance: &str, fitness: &SwitchoverFitness) -> Result<(), CommandError> {
    if fitness.is_clustered {
        return Err(refused(format!(
            "{instance} is a Galera cluster, and read_only would fence only one of its nodes. Stop the writes in \
             your proxy instead, and use weft wait"
        )));
    }
    if !fitness.missing_grants.is_empty() {
        return Err(refused(format!(
            "Weft lacks the privileges for a switchover at {instance}. Run this on its primary: {}",
            fitness.missing_grants.join("; ")
        )));
    }
    Ok(())
}

/// `left` has each home map with the buckets that are still at the old instance.
fn refuse_home_buckets(
    wanted: &StartSwitchover,
    left: &[(String, String)],
    is_new_fenced: bool,
) -> Result<(), CommandError> {
    if left.is_empty() {
        return Ok(());
    }
    let StartSwitchover { from, to, .. } = wanted;
    let site = to.split('.').next().unwrap_or_default();
    let moves: Vec<String> = left
        .iter()
        .map(|(map, buckets)| format!("weft home move {map} --buckets {buckets} --to {site}"))
        .collect();
    // Buckets cannot be moved to a fenced instance.
    let advice = if is_new_fenced {
        format!("First lift the fence of {to} with SET GLOBAL read_only = OFF on its primary. Then move them")
    } else {
        "Move them first".to_owned()
    };
    Err(refused(format!("{from} is still the home of some buckets. {advice}, with {}", moves.join(" and "))))
}

fn refuse_to_close(wanted: &StartSwitchover, old: &SurveyedEnd) -> Result<(), CommandError> {
    let StartSwitchover { from, to, .. } = wanted;
    let (record, (count, named)) = (&old.writes.record, &old.fitness.other_tables);
    let why = match (record.running(), record.wanted_fence()) {
        (Some(running), _) => SwitchoverRefusal::Busy { from: running.from.clone() }.at(from),
        (_, Some(fence)) => SwitchoverRefusal::AlreadyFenced { to: fence.to.clone() }.at(from),
        _ if old.writes.access() == WriteAccess::ReadOnly => SwitchoverRefusal::ReadOnly.at(from),
        _ if *count > 0 && !wanted.whole_server => format!(
            "read_only applies to the whole server, so {from} would also refuse writes to {} that no two-way \
             channel replicates to {to}, such as {}. If that is acceptable, add --whole-server",
            counted(*count, "table"),
            named.join(", ")
        ),
        _ => return Ok(()),
    };
    Err(refused(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_for_home_buckets_has_every_command_that_is_needed() {
        let wanted =
            StartSwitchover { from: "bj.main".to_owned(), to: "sh.main".to_owned(), ..Default::default() };
        assert!(refuse_home_buckets(&wanted, &[], true).is_ok());
        let left = [("users".to_owned(), "0-3".to_owned()), ("tags".to_owned(), "7".to_owned())];
        for is_fenced in [false, true] {
            let said = refuse_home_buckets(&wanted, &left, is_fenced).expect_err("it is refused").to_string();
            assert!(said.contains("weft home move users --buckets 0-3 --to sh"), "{said}");
            assert!(said.contains("weft home move tags --buckets 7 --to sh"), "{said}");
            assert_eq!(said.contains("SET GLOBAL read_only = OFF"), is_fenced, "{said}");
        }
    }
}

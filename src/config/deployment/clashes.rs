//! Rejects channels that are valid alone, but would write to the same tables in ways that cannot agree.

use super::Deployment;
use crate::config::channel::{Channel, Direction};
use crate::config::error::ConfigProblem;
use crate::config::overlap::shared_glob;

/// Rejects a one-way channel into a table that the target also replicates both ways. The one-way channel may
/// overwrite a newer row, which would survive at the third instance, so the two would differ for ever.
pub(super) fn check_one_way_into_two_way(deployment: &Deployment) -> Result<(), ConfigProblem> {
    for (feed, into) in deployment.directions().filter(|(channel, _)| !channel.is_two_way()) {
        let brought = feed.tables_at(&into.to);
        let two_way = deployment.sharing(&into.to, &brought).filter(|channel| channel.is_two_way());
        let held = two_way.flat_map(|channel| channel.directions.iter().map(move |one| (channel, one)));
        for (other, held) in held.filter(|(_, held)| held.from == into.to) {
            let kept = other.tables_at(&into.to);
            let Some(glob) = shared_glob(&brought, &kept) else { continue };
            return Err(ConfigProblem::Clash {
                key: format!("channels.{}.tables", feed.name),
                other: format!("channels.{}.tables", other.name),
                what: format!(
                    "{glob} is replicated both ways between {} and {}. A one-way channel into {} \
                     overwrites rows without comparing their versions, so the two instances could end up \
                     different",
                    held.from, held.to, into.to
                ),
                fix: format!("use between in channels.{}, or give the channels different tables", feed.name),
            });
        }
    }
    Ok(())
}

/// Rejects two channels that replicate one table between the same two instances.
pub(super) fn check_overlap(new: &Channel, other: &Channel) -> Result<(), ConfigProblem> {
    renamed_into_another(new, other).map_or(Ok(()), Err)?;
    renamed_into_another(other, new).map_or(Ok(()), Err)?;
    let joins = |a: &Direction, b: &Direction| a == b || (a.from == b.to && a.to == b.from);
    let joined = new.directions.iter().find(|a| other.directions.iter().any(|b| joins(a, b)));
    let Some(direction) = joined else { return Ok(()) };
    let shared = [&direction.from, &direction.to].into_iter().find_map(|instance| {
        let (own, others) = (new.tables_at(instance), other.tables_at(instance));
        shared_glob(&own, &others).map(str::to_owned)
    });
    let Some(glob) = shared else { return Ok(()) };
    Err(ConfigProblem::Clash {
        key: format!("channels.{}.tables", new.name),
        other: format!("channels.{}.tables", other.name),
        what: format!("both channels replicate {glob} between {} and {}", direction.from, direction.to),
        fix: "keep each table in only one of the channels, and use between to replicate it both ways"
            .to_owned(),
    })
}

/// If one channel renames a table, no other channel may write to the renamed table at that target.
fn renamed_into_another(renaming: &Channel, other: &Channel) -> Option<ConfigProblem> {
    renaming.directions.iter().find_map(|direction| {
        let into_same = other.directions.iter().any(|theirs| theirs.to == direction.to);
        let transforms = renaming.transforms(direction);
        let theirs = other.tables_at(&direction.to);
        let mut renamed = transforms.list.iter().filter_map(|transform| transform.rename_table.as_ref());
        let name = renamed.find(|name| into_same && theirs.chooses(name))?;
        Some(ConfigProblem::Clash {
            key: format!("channels.{}.transform", renaming.name),
            other: format!("channels.{}.tables", other.name),
            what: format!("both channels write to table {name} at {}", direction.to),
            fix: format!("add \"!{name}\" to channels.{}.tables", other.name),
        })
    })
}

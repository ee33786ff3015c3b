//! Checks that channels can start at their configured positions. This queries the servers, because only their
//! binlogs can tell.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use weft_actors::ports::{SourceError, SourceReader};
use weft_core::capture::binlog::start_position::StartAt;

use super::facts::InstanceFacts;
use super::finding::{Finding, Level};
use super::gather::{begun_at, is_captured};
use crate::config::{Channel, ConfigError, ConfigProblem, Deployment, Instance, ServerAccess};
use weft_mysql::servers::Servers;
use weft_mysql::source::ServerSource;

/// The timeout for finding one position, which may read a whole binlog file.
const SEARCH_MAX: Duration = Duration::from_secs(120);
/// The node name from which the replica ids of these dumps are derived. No real node has it.
const READER: &str = "(weft check)";
const COPY_INSTEAD: &str = "use start = \"copy\" instead (see docs/guides/add-a-site.md)";

/// Returns what prevents the channel's start at this source instance. Returns `None` if nothing does, or no
/// start position is configured.
///
/// # Errors
/// A variable or password file of the instance is missing.
pub(super) async fn look(
    channel: &Channel,
    instance: &Instance,
    facts: &InstanceFacts,
) -> Result<Option<Finding>, ConfigError> {
    let Some(start) = channel.start_at(&instance.name) else { return Ok(None) };
    let found = match facts.begun.get(&channel.name) {
        Some(asked) => (*asked != start.to_string()).then(|| start_ignored(&instance.name, start)),
        None => {
            let access = instance.servers()?;
            let endpoints = access.iter().map(ServerAccess::endpoint).collect();
            let servers = Arc::new(Servers::new(&instance.name, endpoints));
            let source = ServerSource::among(servers, &instance.name, READER);
            match cannot_begin(&source, &instance.name, start).await {
                None if is_captured(&instance.name, &access).await => {
                    let what = captured_beyond(&instance.name, start);
                    Some(Finding::error("start-captured", &instance.name, what, COPY_INSTEAD))
                }
                found => found,
            }
        }
    };
    Ok(found.map(|finding| finding.of_channel(&channel.name)))
}

/// The channels that have ever started at this source. None if none of its servers can be asked.
///
/// # Errors
/// A variable or password file of the instance is missing.
pub async fn started_channels(
    deployment: &Deployment,
    instance: &Instance,
) -> Result<Option<BTreeSet<String>>, ConfigError> {
    let mut started: Option<BTreeSet<String>> = None;
    for database in deployment.databases_of(instance) {
        if let Some(begun) = begun_at(&instance.name, &database.servers()?).await {
            started.get_or_insert_default().extend(begun.into_keys());
        }
    }
    Ok(started)
}

/// Refuses a channel that `new` adds to `running`, if a channel of that name has already started at one of
/// this site's instances. An unreachable server is ignored. The channels in `reused` are allowed, because
/// their old positions are deleted before they start.
///
/// # Errors
/// There is such a channel, or a variable or password file of an instance is missing.
pub async fn refuse_ran_before(
    running: &Deployment,
    new: &Deployment,
    site: &str,
    reused: &BTreeSet<String>,
) -> Result<(), ConfigError> {
    for instance in new.at_work(site) {
        let added = new.directions().filter(|(channel, direction)| {
            direction.from == instance.name
                && !running.reads(&channel.name, &instance.name)
                && !reused.contains(&channel.name)
        });
        let added: Vec<&str> = added.map(|(channel, _)| channel.name.as_str()).collect();
        if added.is_empty() {
            continue;
        }
        let begun = started_channels(new, instance).await?.unwrap_or_default();
        if let Some(name) = added.into_iter().find(|name| begun.contains(*name)) {
            return Err(new.error(ConfigProblem::RanBefore { name: name.to_owned() }));
        }
    }
    Ok(())
}

/// Refuses a start position that `new` adds to `running`, at an instance of this site that is already being
/// captured. The channel would stop before its first change. `reads` tells whether the caller is known to
/// capture an instance.
///
/// # Errors
/// There is such a channel, or a variable or password file of an instance is missing.
pub async fn refuse_captured_start(
    running: &Deployment,
    new: &Deployment,
    site: &str,
    reads: impl Fn(&str) -> bool,
) -> Result<(), ConfigError> {
    for (channel, direction) in new.directions() {
        let (name, instance) = (&channel.name, &new.instances[&direction.from]);
        let before = running.channels.get(name).and_then(|before| before.start_at(&instance.name));
        let start =
            channel.start_at(&instance.name).filter(|start| instance.site == site && before != Some(start));
        let Some(start) = start else { continue };
        let servers = new.databases_of(instance)[0].servers()?;
        let is_new = started_channels(new, instance).await?.is_some_and(|begun| !begun.contains(name));
        if is_new && (reads(&instance.name) || is_captured(&instance.name, &servers).await) {
            let what = format!("channels.{name}: {}", captured_beyond(&instance.name, start));
            return Err(new.error(ConfigProblem::transition(&what, COPY_INSTEAD)));
        }
    }
    Ok(())
}

fn captured_beyond(instance: &str, start: &StartAt) -> String {
    format!(
        "the channel cannot start at {start}, because a node is already reading the binlog of {instance} \
         and has passed that position"
    )
}

/// Reports a new channel that must not start while other channels for its tables are running. A channel is
/// new if its source has started other channels, but not this one.
pub(super) fn closes_ring(
    deployment: &Deployment,
    facts: &BTreeMap<String, InstanceFacts>,
) -> Option<Finding> {
    let is_new = |channel: &Channel| {
        let begun =
            channel.directions.iter().filter_map(|direction| Some(&facts.get(&direction.from)?.begun));
        begun.clone().any(|begun| !begun.is_empty())
            && !begun.into_iter().any(|begun| begun.contains_key(&channel.name))
    };
    let (what, fix) = match deployment.check_beginnings(is_new).err()? {
        ConfigProblem::Transition { cause, fix } => (cause, fix),
        other => (other.to_string(), "correct the channels".to_owned()),
    };
    Some(Finding {
        level: Level::Error,
        code: "closes-ring",
        instance: None,
        channel: None,
        table: None,
        what,
        fix,
    })
}

fn start_ignored(instance: &str, start: &StartAt) -> Finding {
    let what = format!("the channel has already started, so the start position {start} is ignored");
    Finding::warning("start-passed", instance, what, "remove the start setting from the channel")
}

async fn cannot_begin(source: &ServerSource, instance: &str, start: &StartAt) -> Option<Finding> {
    let search = async {
        source.identify(None).await?;
        source.locate(start).await
    };
    let failed = tokio::time::timeout(SEARCH_MAX, search).await.unwrap_or_else(|_| {
        let limit = SEARCH_MAX.as_secs();
        Err(SourceError::Unreachable(format!("the position was not found in the binlog within {limit} s")))
    });
    let what = format!("the channel cannot start at {start}: {}", failed.err()?);
    Some(Finding::error("start", instance, what, "correct the position in the channel's start setting"))
}

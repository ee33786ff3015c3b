//! Lists the pairs of instances to compare for each channel, and finds their servers.

use std::collections::{BTreeMap, BTreeSet};

use super::PairToCompare;
use super::session::SideServer;
use crate::config::{Channel, ConfigError, Deployment, Instance, ServerAccess};
use weft_mysql::connect::Endpoint;
use weft_mysql::servers::Servers;

/// Why an instance's server could not be found.
#[derive(Debug, thiserror::Error)]
pub enum FindServerError {
    /// A password cannot be read here.
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{0}")]
    NoPrimary(String),
}

/// Returns each pair of instances that a channel keeps equal. If `channel` is given, returns only its pairs.
pub fn of(
    deployment: &Deployment,
    channel: Option<&str>,
    place: impl Fn(&str) -> SideServer,
) -> Vec<PairToCompare> {
    let mut pairs: Vec<PairToCompare> = Vec::new();
    for (channel, direction) in deployment.directions().filter(|(one, _)| is_wanted(one, channel)) {
        let there_and_back = |pair: &&PairToCompare| {
            pair.channel == channel.name && pair.left.0 == direction.to && pair.right.0 == direction.from
        };
        if pairs.iter().find(there_and_back).is_none() {
            pairs.push(PairToCompare {
                channel: channel.name.clone(),
                left: (direction.from.clone(), place(&direction.from)),
                right: (direction.to.clone(), place(&direction.to)),
                left_tables: channel.tables_at(&direction.from),
                right_tables: channel.tables_at(&direction.to),
                transforms: channel.transforms(direction),
                stored_objects: channel.stored_objects,
            });
        }
    }
    pairs
}

/// A delayed channel differs by design, so it is compared only if it is named.
fn is_wanted(channel: &Channel, named: Option<&str>) -> bool {
    named.map_or(channel.delay.is_none(), |name| name == channel.name)
}

/// Like [`of`], for a process that connects to all instances directly.
///
/// # Errors
/// An instance cannot be found from this machine.
pub async fn from_here(
    deployment: &Deployment,
    channel: Option<&str>,
) -> Result<Vec<PairToCompare>, FindServerError> {
    let directions = deployment.directions().filter(|(one, _)| is_wanted(one, channel));
    let names: BTreeSet<&String> = directions.flat_map(|(_, one)| [&one.from, &one.to]).collect();
    let mut places: BTreeMap<&str, SideServer> = BTreeMap::new();
    for name in names {
        places.insert(name, SideServer::Here(primary_of(&deployment.instances[name]).await?));
    }
    Ok(of(deployment, channel, |name| places[name].clone()))
}

/// Finds the instance's primary. An only server is returned without a check, because connecting to it reports
/// any problem.
///
/// # Errors
/// A password cannot be read on this machine, or none of several servers is the primary.
pub async fn primary_of(instance: &Instance) -> Result<Endpoint, FindServerError> {
    let endpoints: Vec<Endpoint> = instance.servers()?.iter().map(ServerAccess::endpoint).collect();
    let servers = Servers::new(&instance.name, endpoints);
    if !servers.is_known() {
        servers.find(None).await.map_err(|error| FindServerError::NoPrimary(error.to_string()))?;
    }
    Ok(servers.primary().endpoint)
}

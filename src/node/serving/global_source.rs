//! Builds what reads a global instance: the connections to its members, and the source through which its binlog is
//! captured for feeds and channels.

use std::sync::Arc;

use weft_actors::ports::Source;
use weft_actors::ports::archive::Archive;
use weft_mysql::global::{GlobalMembers, GlobalSource, MemberServers};

use crate::config::{ConfigError, Deployment, GlobalOptions, ServerAccess};

/// Returns the members of the global instance `name`. It does not connect yet.
///
/// # Errors
/// This and the next function fail if a password is named by a file or variable that is not there.
pub fn members(
    deployment: &Deployment,
    name: &str,
    global: &GlobalOptions,
) -> Result<Arc<GlobalMembers>, ConfigError> {
    let member = |member: &String| {
        let servers = deployment.instances[member].servers()?;
        Ok(MemberServers::new(member, servers.iter().map(ServerAccess::endpoint).collect()))
    };
    let all = global.members.iter().map(member).collect::<Result<_, ConfigError>>()?;
    Ok(Arc::new(GlobalMembers { instance: name.to_owned(), routes: global.routes.clone(), all }))
}

/// `released` is the part of the global binlog that a majority of the nodes has.
pub fn source(
    deployment: &Deployment,
    name: &str,
    released: Arc<dyn Archive>,
    node: &str,
) -> Result<Source, ConfigError> {
    let global = deployment.global(name).expect("the caller names a global instance");
    Ok(Source::of(GlobalSource::new(members(deployment, name, global)?, released, global.server_id, node)))
}

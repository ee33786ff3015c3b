//! Builds what reads a global instance: the connections to its members, and the source through which its binlog is
//! captured for feeds and channels.

use std::sync::Arc;

use weft_actors::ports::Source;
use weft_actors::ports::archive::Archive;
use weft_mysql::global::{GlobalMembers, GlobalSource, MemberServers};

use crate::config::{ConfigError, Deployment, GlobalOptions, Instance, ServerAccess};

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

/// Returns `None` if the instance is not a global one.
pub fn source(
    deployment: &Deployment,
    instance: &Instance,
    archive: Option<Arc<dyn Archive>>,
    node: &str,
) -> Result<Option<Source>, ConfigError> {
    let Some((global, archive)) = instance.global.as_ref().zip(archive) else { return Ok(None) };
    let members = members(deployment, &instance.name, global)?;
    Ok(Some(Source::of(GlobalSource::new(members, archive, global.server_id, node))))
}

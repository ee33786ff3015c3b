//! Waits for a global binlog when a new configuration changes its members. The merger drops a member at once, so the
//! log must have that member's changes before the configuration is applied.

use std::time::Duration;

use super::ClusterSettings;
use crate::admin::{Acceptance, CommandError};
use crate::config::Deployment;
use crate::node::peers::forward::InstanceRouter;
use crate::node::peers::global::sync_with;

/// With this code, an operator abandons the changes of a leaving member that are not in the log.
const UNREAD: &str = "global-unread";
const SYNC_MAX: Duration = Duration::from_secs(10);

impl ClusterSettings {
    fn router(&self) -> InstanceRouter {
        InstanceRouter { current: self.current.clone(), rpc: self.rpc.clone() }
    }

    /// # Errors
    /// A log may lack changes of a member that `new` removes, and the operator has not accepted that.
    pub(super) async fn drain_leaving_members(
        &self,
        present: &Deployment,
        new: &Deployment,
        acceptance: &Acceptance,
    ) -> Result<(), CommandError> {
        if acceptance.codes.iter().any(|code| code == UNREAD) {
            return Ok(());
        }
        for (instance, before) in present.globals() {
            let Some(now) = new.global(&instance.name) else { continue };
            let Some(leaving) = before.members.iter().find(|member| !now.has_member(member)) else {
                continue;
            };
            sync_with(&self.router(), &instance.name, &[], SYNC_MAX).await.map_err(|why| {
                CommandError::Conflict(format!(
                    "nothing was applied, because the changes of {leaving} could be lost: {why}. Try again, or abandon \
                     those changes with --accept {UNREAD} (over HTTP: accept={UNREAD})"
                ))
            })?;
        }
        Ok(())
    }

    /// Returns a line for each running log that has not begun to merge its new members.
    pub(super) async fn await_joining_members(&self, present: &Deployment, new: &Deployment) -> Vec<String> {
        let mut late = Vec::new();
        for (instance, now) in new.globals() {
            let Some(before) = present.global(&instance.name) else { continue };
            if now.members.iter().any(|member| !before.has_member(member)) {
                let synced = sync_with(&self.router(), &instance.name, &now.members, SYNC_MAX).await;
                late.extend(synced.err().map(|why| why.to_string()));
            }
        }
        late
    }
}

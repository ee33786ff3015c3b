//! Opens a copy's session on the right server of an instance, including after a failover that left a gap.

use weft_actors::node::fill::CopyError;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::servers::Servers;

/// An instance that this node serves.
#[derive(Clone, Copy)]
pub struct ServedInstance<'a> {
    pub worker: &'a InstanceWorker,
    pub servers: &'a Servers,
}

impl ServedInstance<'_> {
    /// Opens a session to the primary. If a promoted server lacks changes, capture stays with the old one
    /// until a copy resynchronizes it. That copy is planned and stored on the new server.
    ///
    /// The session has the account that writes, because a copy creates and renames tables, and must see their
    /// triggers.
    ///
    /// # Errors
    /// No primary is known, or it does not respond.
    pub async fn open(self) -> Result<TableSession, CopyError> {
        let InstanceWorker { instance, captured, .. } = self.worker;
        let is_at_gap = captured.as_ref().is_some_and(|captured| captured.args.status_cell.get().is_at_gap());
        let endpoint = match !self.servers.is_one() && (is_at_gap || !self.servers.is_known()) {
            true => self.servers.reached().await,
            false => Some(self.servers.primary().endpoint),
        };
        let unknown = || {
            CopyError::Interrupted(format!(
                "the primary of {instance} is not known at the moment; run weft status to see why"
            ))
        };
        Ok(TableSession::open(self.servers.for_writing(endpoint.ok_or_else(unknown)?), instance).await?)
    }
}

//! Chooses the session on which a transaction reads `information_schema` for a table that it has locked.
//!
//! MySQL serves `information_schema` from the transaction's snapshot, while locks and `SHOW CREATE TABLE`
//! reflect the present. At REPEATABLE READ it could return the old columns of an altered table, and row
//! events would be applied in that column order. A second session avoids this.

use weft_actors::ports::TargetError;
use weft_core::common::flavour::Flavour;

use super::TargetOptions;
use super::deferred::DeferredStatements;
use super::errors::StepFailure;
use super::recover::server_id;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

/// A transaction's session, and another one once that is needed.
pub(super) struct DictionarySession<'a> {
    own: &'a mut Conn,
    options: &'a TargetOptions,
    is_behind: bool,
    beside: Option<Conn>,
}

impl<'a> DictionarySession<'a> {
    pub(super) fn of(
        own: &'a mut Conn,
        deferred: &DeferredStatements,
        options: &'a TargetOptions,
    ) -> DictionarySession<'a> {
        let is_behind = deferred.keeps_snapshot() && own.dialect().flavour() == Flavour::MySql;
        DictionarySession { own, options, is_behind, beside: None }
    }

    /// A session that sees tables as they are now. It must lock none: an `ALTER` may be waiting for the transaction.
    pub(super) async fn conn(&mut self) -> Result<&mut Conn, StepFailure> {
        if self.is_behind && self.beside.is_none() {
            self.beside = Some(self.open().await?);
        }
        Ok(self.beside.as_mut().unwrap_or(self.own))
    }

    async fn open(&mut self) -> Result<Conn, StepFailure> {
        let options = self.options;
        // If this were reported as a lost session, the session would be reopened, fail here again, and show
        // no reason. If the main session is lost too, its rollback reports that.
        let refused = |error| StepFailure::refused(TargetError::from(error).reason());
        let mut conn = connect(&options.endpoint, SessionRole::Apply).await.map_err(refused)?;
        let failed = |error| options.failure(&error, "reading the server id");
        if server_id(&mut conn).await.map_err(failed)? != server_id(self.own).await.map_err(failed)? {
            return Err(StepFailure::Lost(format!("a different server now answers at {}", options.place())));
        }
        Ok(conn)
    }
}

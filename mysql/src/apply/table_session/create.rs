//! Creates the target's tables for a copy, and renames old ones out of the way. These statements are logged,
//! because the target's own replicas need them too.

use weft_actors::ports::TargetError;
use weft_core::capture::ddl::origin::OF_A_COPY;
use weft_core::capture::quoting::sql_line;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};
use weft_core::common::terminal_text::plain;

use super::{MISSING, TableSession, failed, is_among};
use crate::apply::recover::refuse_read_only;
use crate::checked_query::CheckedQuery;
use crate::connect::is_connection_lost;

/// ER_TABLE_EXISTS_ERROR.
const EXISTS: u16 = 1050;

impl TableSession {
    /// Creates the table, and if necessary its schema with this collation. Returns false if the table already
    /// exists.
    pub async fn create(
        &mut self,
        table: &TableName,
        statement: &str,
        collation: &str,
    ) -> Result<bool, TargetError> {
        refuse_read_only(&mut self.conn, &self.options).await?;
        // Otherwise a TIMESTAMP column could get a default that the source's lacks. MariaDB has the session
        // variable since 10.5.17.
        let _ = self.conn.query_drop("SET SESSION explicit_defaults_for_timestamp = ON").await;
        let signed = format!("{OF_A_COPY}{statement}");
        let mut made = self.conn.run_single(&signed).await;
        if made.as_ref().is_err_and(|error| is_among(error, &MISSING)) {
            let schema = format!(
                "CREATE DATABASE IF NOT EXISTS {} COLLATE {}",
                quote(&table.schema),
                quote(collation)
            );
            made = match self.conn.run_single(&format!("{OF_A_COPY}{schema}")).await {
                Ok(()) => self.conn.run_single(&signed).await,
                refused => refused,
            };
        }
        match made {
            Err(error) if is_among(&error, &[EXISTS]) => Ok(false),
            made => made.map(|()| true).map_err(|error| self.cannot(&error, "CREATE, REFERENCES", statement)),
        }
    }

    /// Renames the table, unless that was already done. Nothing is lost if a node dies before the new table
    /// is created.
    pub async fn set_aside(&mut self, table: &TableName, aside: &TableName) -> Result<(), TargetError> {
        refuse_read_only(&mut self.conn, &self.options).await?;
        if !self.is_missing(aside).await || self.is_missing(table).await {
            return Ok(());
        }
        let rename = format!("RENAME TABLE {} TO {}", table.quoted(), aside.quoted());
        self.conn
            .run_single(&rename)
            .await
            .map_err(|error| self.cannot(&error, "ALTER, DROP, CREATE", &rename))
    }

    /// Sets the table's next `AUTO_INCREMENT` value.
    pub async fn count_from(&mut self, table: &TableName, number: u64) -> Result<(), TargetError> {
        refuse_read_only(&mut self.conn, &self.options).await?;
        let alter = format!("ALTER TABLE {} AUTO_INCREMENT = {number}", table.quoted());
        self.conn
            .run_single(&format!("{OF_A_COPY}{alter}"))
            .await
            .map_err(|error| self.cannot(&error, "ALTER", &alter))
    }

    fn cannot(&self, error: &mysql_async::Error, privileges: &str, statement: &str) -> TargetError {
        let server = match error {
            mysql_async::Error::Server(server) if !is_connection_lost(error) => server,
            _ => return failed(&self.options, error),
        };
        let by_hand = format!("run this yourself: {}", sql_line(statement));
        let (code, advice) = match server.code {
            1044 | 1142 => (
                StopCode::MissingPrivilege,
                format!("grant {privileges} on its schema to Weft's account on that server, or {by_hand}"),
            ),
            // A column default uses a sequence that does not exist.
            1146 => (
                StopCode::TableMissing,
                "create that object as the source has it, and the copy continues automatically".to_owned(),
            ),
            _ => (StopCode::ServerError, by_hand),
        };
        TargetError::Refused(code.because(format!(
            "{}: {}; {advice}",
            self.options.place(),
            plain(&server.message)
        )))
    }
}

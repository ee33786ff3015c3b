//! Stores each table's progress in continuous comparison, in `weft.verify`, which is created on first use.
//! Also reads recently conflicting rows, so that they can be compared.

use std::collections::BTreeMap;

use weft_actors::ports::TargetError;
use weft_core::apply::verify::round::TableRounds;
use weft_core::common::tables::TableName;

use super::{MISSING, TableSession, failed, is_among};
use crate::apply::recover::refuse_read_only;
use crate::checked_query::CheckedQuery;
use crate::install::create_if_missing;
use crate::schema::VERIFY;

/// A row that had a conflict: its id in the conflict log, its table, and its columns as JSON.
pub type RecentConflictRow = (u64, TableName, String);

impl TableSession {
    /// Reads the progress of a channel's tables. A table whose record is unreadable is compared from the
    /// start.
    pub async fn rounds(&mut self, channel: &str) -> Result<BTreeMap<TableName, TableRounds>, TargetError> {
        let select = "SELECT table_schema, table_name, body FROM weft.verify WHERE channel = ?";
        let rows: Vec<(String, String, String)> = match self.conn.exec(select, (channel,)).await {
            Err(error) if is_among(&error, &MISSING) => Vec::new(),
            rows => rows.map_err(|error| self.options.failure(&error, "reading weft.verify"))?,
        };
        let read = |(schema, table, body): (String, String, String)| {
            (TableName::new(schema, table), serde_json::from_str(&body).unwrap_or_default())
        };
        Ok(rows.into_iter().map(read).collect())
    }

    /// Stores a table's progress. `None` deletes it, for a table that no longer exists.
    pub async fn save_rounds(
        &mut self,
        (channel, table): (&str, &TableName),
        rounds: Option<&TableRounds>,
    ) -> Result<(), TargetError> {
        refuse_read_only(&mut self.conn, &self.options).await?;
        let created = create_if_missing(&mut self.conn, VERIFY).await;
        created.map_err(|error| self.options.failure(&error, "creating weft.verify"))?;
        let (schema, table) = (&*table.schema, &*table.table);
        let Some(rounds) = rounds else {
            let delete = "DELETE FROM weft.verify WHERE channel = ? AND table_schema = ? AND table_name = ?";
            return self.execute(delete, (channel, schema, table).into()).await;
        };
        let put = "REPLACE INTO weft.verify (channel, table_schema, table_name, body) VALUES (?, ?, ?, ?)";
        self.execute(put, (channel, schema, table, serde_json::json!(rounds).to_string()).into()).await
    }

    /// Returns the newest `most` conflicting or evicted rows of the last ten minutes whose id is greater than
    /// `after`.
    pub async fn recent_conflict_rows(
        &mut self,
        channel: &str,
        after: u64,
        most: usize,
    ) -> Result<Vec<RecentConflictRow>, TargetError> {
        let select = format!(
            "SELECT id, table_schema, table_name, COALESCE(incoming, local) FROM weft.conflict WHERE id > ? AND channel = ? \
             AND table_name > '' AND LENGTH(COALESCE(incoming, local)) < 65536 AND at > NOW() - INTERVAL 10 MINUTE ORDER BY \
             id DESC LIMIT {most}"
        );
        let rows: Vec<(u64, String, String, String)> =
            self.conn.exec(select, (after, channel)).await.map_err(|error| failed(&self.options, &error))?;
        Ok(rows
            .into_iter()
            .map(|(id, schema, table, row)| (id, TableName::new(schema, table), row))
            .collect())
    }
}

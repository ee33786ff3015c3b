//! Stores the copy jobs into an instance in `weft.copy`, which is created with the first job.
//!
//! A job's progress is stored on the same server as its rows, and is written after them. So a server that
//! loses its last commits also loses the record that they were copied.

use weft_actors::ports::TargetError;
use weft_core::apply::copy::job::{StoredJob, StoredJobs, TableJob};
use weft_core::common::instance::DirectionName;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableFilter, TableName, WEFT_SCHEMA};
use weft_core::transport::filter::verdict::Verdict;

use super::{MISSING, TableSession, failed, is_among};
use crate::apply::recover::refuse_read_only;
use crate::checked_query::CheckedQuery;
use crate::dialect::TAKES_WRITES;
use crate::install::create_missing;
use crate::schema::COPY;

impl TableSession {
    pub async fn jobs(&mut self, of: &DirectionName) -> Result<StoredJobs, TargetError> {
        let select = "SELECT table_name = '', ordered, body FROM weft.copy WHERE channel = ? AND source = ?";
        let rows: Vec<(bool, u64, String)> = match self.conn.exec(select, (&of.channel, &of.from)).await {
            Err(error) if is_among(&error, &MISSING) => Vec::new(),
            rows => rows.map_err(|error| failed(&self.options, &error))?,
        };
        let unreadable = |error| {
            TargetError::Refused(
                StopCode::WeftSchema
                    .because(format!("a row of weft.copy at {} cannot be read: {error}; delete it", of.to)),
            )
        };
        let mut stored = StoredJobs::default();
        for (is_plan, order, body) in rows {
            match is_plan {
                true => stored.planned = serde_json::from_str(&body).map_err(unreadable)?,
                false => stored
                    .jobs
                    .push(StoredJob { order, job: serde_json::from_str(&body).map_err(unreadable)? }),
            }
        }
        Ok(stored)
    }

    /// Whether the conflict log has a row of the table that a change of the direction evicted.
    pub async fn has_evicted(&mut self, of: &DirectionName, table: &TableName) -> Result<bool, TargetError> {
        let select = "SELECT id FROM weft.conflict WHERE channel = ? AND source = ? AND verdict = ? AND table_schema = ? AND \
                      table_name = ? LIMIT 1";
        let named = (&of.channel, &of.from, Verdict::LocalEvicted.as_str(), &*table.schema, &*table.table);
        let found: Vec<u64> =
            self.conn.exec(select, named).await.map_err(|error| failed(&self.options, &error))?;
        Ok(!found.is_empty())
    }

    /// Atomically stores the jobs, replacing any earlier jobs for their tables.
    pub async fn order(
        &mut self,
        of: &DirectionName,
        jobs: &[TableJob],
        planned: Option<&TableFilter>,
    ) -> Result<(), TargetError> {
        refuse_read_only(&mut self.conn, &self.options).await?;
        if self.is_missing(&TableName::new(WEFT_SCHEMA, "copy")).await {
            // A replacement server may not have the schema `weft` yet.
            create_missing(&mut self.conn).await.map_err(|error| failed(&self.options, &error))?;
            self.run(COPY).await?;
        }
        self.begin().await?;
        let put = "INSERT INTO weft.copy (channel, source, table_schema, table_name, ordered, body) VALUES (?, ?, ?, ?, 1, ?) \
                   ON DUPLICATE KEY UPDATE ordered = ordered + 1, body = VALUES(body)";
        for job in jobs {
            let body = serde_json::json!(job).to_string();
            self.execute(put, (&of.channel, &of.from, &*job.table.schema, &*job.table.table, body).into())
                .await?;
        }
        if let Some(planned) = planned {
            self.execute(put, (&of.channel, &of.from, "", "", serde_json::json!(planned).to_string()).into())
                .await?;
        }
        self.commit().await
    }

    /// Deletes the job if this instance does not have its table. Returns whether the table is missing.
    pub async fn forget_if_missing(
        &mut self,
        of: &DirectionName,
        StoredJob { order, job }: &StoredJob,
    ) -> Result<bool, TargetError> {
        if !self.is_missing(&job.into).await {
            return Ok(false);
        }
        refuse_read_only(&mut self.conn, &self.options).await?;
        let delete = "DELETE FROM weft.copy WHERE channel = ? AND source = ? AND table_schema = ? AND table_name = ? AND \
                      ordered = ?";
        self.execute(delete, (&of.channel, &of.from, &*job.table.schema, &*job.table.table, order).into())
            .await?;
        Ok(true)
    }

    /// Stores a job's progress. The session must have been opened before the rows were committed, because a
    /// later one may reach a server that has lost them.
    pub async fn save(
        &mut self,
        of: &DirectionName,
        StoredJob { order, job }: &StoredJob,
    ) -> Result<(), TargetError> {
        let update = format!(
            "UPDATE weft.copy SET body = ? WHERE channel = ? AND source = ? AND table_schema = ? AND table_name = ? AND \
             ordered = ? AND {TAKES_WRITES}"
        );
        let body = serde_json::json!(job).to_string();
        self.execute(
            &update,
            (body, &of.channel, &of.from, &*job.table.schema, &*job.table.table, order).into(),
        )
        .await?;
        match self.conn.affected_rows() {
            0 => Err(TargetError::Fenced(format!(
                "{} is read-only, or another copy of the table was started",
                of.to
            ))),
            _ => Ok(()),
        }
    }
}

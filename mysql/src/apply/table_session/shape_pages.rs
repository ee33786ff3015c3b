//! Reads the definitions of the sync gateway's tables, and the pages of their snapshots.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mysql_async::Params;
use weft_actors::ports::TargetError;
use weft_core::apply::copy::chunk::KeyCursor;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{TableName, WEFT_SCHEMA, quote};
use weft_core::outputs::gateway::layout::{definition, narrow};
use weft_core::outputs::gateway::source::{
    PAGE_BYTES_MAX, PAGE_ROWS_MAX, PageQuery, PageRows, SourceContent, TableDescription,
};

use super::chunks::key_order;
use super::{TableSession, failed};
use crate::apply::errors::StepFailure;
use crate::apply::recover::refuse_read_only;
use crate::apply::row_packer::PackedTable;
use crate::checked_query::{CheckedQuery, prepared_row_by_row};
use crate::install::create_missing;
use crate::parameters::{bound, selected};
use crate::schema::GATEWAY;

/// Logged DDL resets a snapshot anyway. DDL that is not logged is noticed within this time.
const DEFINITION_TRUSTED_FOR: Duration = Duration::from_secs(1);
const QUERY_SECONDS_MAX: u32 = 5;

/// A session for the snapshots of one application.
pub(super) struct PageSession {
    pub session: TableSession,
    /// By the digest of their narrowed definitions.
    tables: HashMap<u64, PagedTable>,
}

struct PagedTable {
    verified: Instant,
    whole: Arc<PackedTable>,
    /// It has only the columns of the pages.
    narrowed: PackedTable,
}

impl PageSession {
    pub async fn new(session: TableSession) -> Result<PageSession, TargetError> {
        let mut new = PageSession { session, tables: HashMap::new() };
        new.limit_query_time().await?;
        Ok(new)
    }

    async fn limit_query_time(&mut self) -> Result<(), TargetError> {
        let setting = match self.session.head.flavour {
            Flavour::MariaDb => format!("SET SESSION max_statement_time = {QUERY_SECONDS_MAX}"),
            Flavour::MySql => format!("SET SESSION max_execution_time = {QUERY_SECONDS_MAX}000"),
        };
        self.session.run(&setting).await
    }

    /// Returns `None` if the table does not exist.
    async fn table(&mut self, name: &TableName) -> Result<Option<Arc<PackedTable>>, TargetError> {
        self.session.begin().await?;
        let table = match self.session.packed(name).await {
            Ok(table) => Some(table),
            Err(StepFailure::Refused { .. }) if self.session.is_missing(name).await => None,
            Err(failure) => return Err(failure.into()),
        };
        self.session.run("ROLLBACK").await?;
        Ok(table)
    }

    pub async fn describe(&mut self, name: &TableName) -> Result<SourceContent, TargetError> {
        let table = match self.table(name).await {
            Ok(Some(table)) => table,
            Ok(None) => return Ok(no_table()),
            Err(TargetError::Refused(reason)) => return Ok(SourceContent::Missing(reason.to_string())),
            Err(error) => return Err(error),
        };
        let mut json_columns = Vec::new();
        if self.session.head.flavour == Flavour::MariaDb {
            let shown = self
                .session
                .first::<(Vec<u8>, Vec<u8>)>(&format!("SHOW CREATE TABLE {}", name.quoted()))
                .await?;
            let statement = String::from_utf8_lossy(&shown.unwrap_or_default().1).into_owned();
            let is_json =
                |name: &&String| statement.contains(&format!("CHECK (json_valid({}))", quote(name)));
            json_columns
                .extend(table.table.columns.iter().map(|column| &column.name).filter(is_json).cloned());
        }
        let secret = self.secret().await?;
        Ok(SourceContent::Description(TableDescription {
            version: table.table.clone(),
            json_columns,
            secret,
        }))
    }

    /// Reads the secret for signing offsets. The first reader creates it.
    async fn secret(&mut self) -> Result<Vec<u8>, TargetError> {
        const SELECT: &str = "SELECT secret FROM weft.gateway WHERE name = 'offsets'";
        let session = &mut self.session;
        let has_table = !session.is_missing(&TableName::new(WEFT_SCHEMA, GATEWAY.name)).await;
        if has_table && let Some(secret) = session.first(SELECT).await? {
            return Ok(secret);
        }
        refuse_read_only(&mut session.conn, &session.options).await?;
        if !has_table {
            create_missing(&mut session.conn).await.map_err(|error| failed(&session.options, &error))?;
            session.run(GATEWAY.create).await?;
        }
        let insert = "INSERT IGNORE INTO weft.gateway (name, secret) VALUES ('offsets', UNHEX(?))";
        let digits = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
        session.execute(insert, Params::Positional(vec![digits.into()])).await?;
        let stored =
            session.conn.query_first(SELECT).await.map_err(|error| failed(&session.options, &error))?;
        stored
            .ok_or_else(|| TargetError::Unreachable("the row of weft.gateway was deleted at once".to_owned()))
    }

    /// The caller commits the barrier before, and takes the fence afterwards.
    pub async fn page(&mut self, query: &PageQuery) -> Result<SourceContent, TargetError> {
        self.tables.retain(|_, table| table.verified.elapsed() < DEFINITION_TRUSTED_FOR);
        if self.tables.contains_key(&query.definition) {
            match self.select(query).await {
                // DDL since the definition was read may be the cause.
                Err(TargetError::Refused(_)) => {}
                selected => return selected,
            }
        }
        let Some(whole) = self.table(&query.table).await? else { return Ok(no_table()) };
        match narrow(&whole.table, &query.columns) {
            Ok((version, _)) if definition(&version) == query.definition => {
                let table = PagedTable { verified: Instant::now(), narrowed: whole.narrowed(version), whole };
                self.tables.insert(query.definition, table);
                self.select(query).await
            }
            _ => Ok(SourceContent::Missing("the table was altered".to_owned())),
        }
    }

    async fn select(&mut self, query: &PageQuery) -> Result<SourceContent, TargetError> {
        let (page, is_cut) = select(&mut self.session, &self.tables[&query.definition], query).await?;
        if is_cut {
            self.session.abandon_result().await?;
            self.limit_query_time().await?;
        }
        Ok(SourceContent::Page(page))
    }
}

fn no_table() -> SourceContent {
    SourceContent::Missing("the table does not exist".to_owned())
}

/// The flag is true if the byte limit was reached before the result ended.
async fn select(
    session: &mut TableSession,
    PagedTable { whole, narrowed, .. }: &PagedTable,
    query: &PageQuery,
) -> Result<(PageRows, bool), TargetError> {
    let mut condition = query.condition.text.clone();
    if let Some(values) = &query.after {
        let behind = session.behind(whole, &KeyCursor { order: String::new(), values: values.clone() });
        let unfit =
            || TargetError::Unreachable(format!("the key of a snapshot does not fit {}", query.table));
        condition += &format!(" AND ({})", behind.ok_or_else(unfit)?);
    }
    let (columns, name, order) = (narrowed.printed(), query.table.quoted(), key_order(whole));
    let sql =
        format!("SELECT {columns} FROM {name} t WHERE {condition} ORDER BY {order} LIMIT {PAGE_ROWS_MAX}");
    let TableSession { conn, options, .. } = session;
    let failed =
        |error| TargetError::from(options.failure(&error, &format!("reading rows of {}", query.table)));
    let mut answer =
        prepared_row_by_row(conn, sql, bound(&query.condition.parameters)).await.map_err(failed)?;
    let (mut images, mut count, mut last, mut is_cut) = (Vec::new(), 0, Vec::new(), false);
    while !is_cut && let Some(row) = answer.next().await.map_err(failed)? {
        last = selected(row);
        images.extend(narrowed.row_image(options, &last)?);
        count += 1;
        is_cut = images.len() >= PAGE_BYTES_MAX && count < PAGE_ROWS_MAX;
    }
    if !is_cut {
        answer.drop_result().await.map_err(failed)?;
    }
    // The first selected value lists the columns that are NULL.
    let value = |at: &u16| last.get(usize::from(*at) + 1).cloned().flatten().unwrap_or_default();
    let next =
        (is_cut || count == PAGE_ROWS_MAX).then(|| narrowed.table.primary_key.iter().map(value).collect());
    Ok((PageRows { images, next }, is_cut))
}

//! Runs a client's statements about the merged tables of a global instance. Names come from the members' listing.
//! Definitions and rows are read from the members with the client's own account.

use mysql_common::io::{BufMutExt, ParseBuf};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;
use weft_core::outputs::global::schema::merged_create;
use weft_core::outputs::global::tables::{TablePart, TableParts};
use weft_core::outputs::serve::merged::MergedStatement;
use weft_core::outputs::serve::request::ReplyShape;

use super::replies::ColumnKind::{self, Number, Text};
use super::replies::{self, AUTOCOMMIT, ClientPackets, ErrorReply};
use super::upstream::Upstream;
use crate::apply::table_session::TableSession;
use crate::connect::Endpoint;
use crate::global::GlobalMembers;
use crate::wire::SessionTraits;

/// A session remembers this many different settings, of this many bytes each.
const SETTINGS_MAX: usize = 64;
const SETTING_BYTES_MAX: usize = 4 << 10;

/// What a client's session at a global instance has besides its session at one member.
pub(super) struct MergedSession<'a> {
    members: &'a GlobalMembers,
    flavour: Flavour,
    /// The client's user and password.
    account: (String, String),
    traits: SessionTraits,
    /// The default schema, or empty. No member needs to have it.
    pub schema: String,
    /// The `SET` statements so far, oldest first.
    settings: Vec<Vec<u8>>,
}

pub(super) fn unsupported() -> ErrorReply {
    ErrorReply::new(
        1235,
        "42000",
        "A global binlog does not support this statement. Run it on the shards or on a replica, or use weft \
         instance dump",
    )
}

fn for_now(error: impl std::fmt::Display) -> ErrorReply {
    ErrorReply::for_now(format!("A shard of the global binlog cannot be read: {error}"))
}

fn query(sql: &str) -> Vec<u8> {
    [b"\x03", sql.as_bytes()].concat()
}

fn reply(client: &mut ClientPackets, columns: &[(&str, ColumnKind)], rows: Vec<Vec<String>>) {
    replies::columns(client, columns, AUTOCOMMIT);
    rows.into_iter().for_each(|row| replies::row(client, row.into_iter().map(Some)));
    client.queue(&replies::end(AUTOCOMMIT));
}

/// Replaces the first two values of a row, if `change` returns new ones for them.
pub(super) fn changed_pair(
    row: &[u8],
    change: impl Fn(&str, &str) -> Option<[String; 2]>,
) -> Option<Vec<u8>> {
    let (mut rest, mut changed) = (ParseBuf(row), Vec::new());
    let (first, second) = (rest.checked_eat_lenenc_str()?, rest.checked_eat_lenenc_str()?);
    for value in change(&String::from_utf8_lossy(first), &String::from_utf8_lossy(second))? {
        changed.put_lenenc_str(value.as_bytes());
    }
    changed.extend_from_slice(rest.0);
    Some(changed)
}

impl<'a> MergedSession<'a> {
    pub fn new(
        members: &'a GlobalMembers,
        flavour: Flavour,
        account: (String, String),
        mut traits: SessionTraits,
    ) -> MergedSession<'a> {
        let schema = String::from_utf8_lossy(&std::mem::take(&mut traits.schema)).into_owned();
        MergedSession { members, flavour, account, traits, schema, settings: Vec::new() }
    }

    pub fn forget_settings(&mut self) {
        self.settings.clear();
    }

    /// Remembers a `SET` statement for the sessions that read rows.
    ///
    /// # Errors
    /// This and the following methods return the error to send to the client.
    pub fn remember(&mut self, packet: &[u8]) -> Result<(), ErrorReply> {
        self.settings.retain(|earlier| earlier != packet);
        if self.settings.len() >= SETTINGS_MAX || packet.len() > SETTING_BYTES_MAX {
            let limits = format!("{SETTINGS_MAX} different SET statements of {SETTING_BYTES_MAX} bytes");
            return Err(ErrorReply::new(1041, "HY000", format!("A session may run at most {limits}")));
        }
        self.settings.push(packet.to_vec());
        Ok(())
    }

    /// Runs a statement that is not for the session's member, and queues its reply.
    pub async fn run(
        &mut self,
        statement: MergedStatement,
        client: &mut ClientPackets,
    ) -> Result<(), ErrorReply> {
        match statement {
            MergedStatement::Acknowledged => client.queue(&replies::ok(AUTOCOMMIT)),
            MergedStatement::Use(schema) => {
                self.schema = schema;
                client.queue(&replies::ok(AUTOCOMMIT));
            }
            MergedStatement::ShowDatabases => {
                let listing = self.members.list().await.map_err(for_now)?;
                let rows = listing.schemas().into_iter().map(|schema| vec![schema.to_owned()]);
                reply(client, &[("Database", Text)], rows.collect());
            }
            MergedStatement::ShowTables { schema, is_full } => {
                let (listing, count) =
                    (self.members.list().await.map_err(for_now)?, 1 + usize::from(is_full));
                let names = listing.0.keys().filter(|name| name.schema == schema);
                let rows =
                    names.map(|name| [name.table.to_string(), "BASE TABLE".to_owned()][..count].to_vec());
                let heading = format!("Tables_in_{schema}");
                reply(client, &[(heading.as_str(), Text), ("Table_type", Text)][..count], rows.collect());
            }
            MergedStatement::ShowTableStatus(table) => {
                let listing = self.members.list().await.map_err(for_now)?;
                let row = |parts: &TableParts| {
                    let values = [table.table.as_str(), "InnoDB", "10", "Dynamic", &parts.rows.to_string()];
                    values.map(str::to_owned).to_vec()
                };
                let columns = [
                    ("Name", Text),
                    ("Engine", Text),
                    ("Version", Number),
                    ("Row_format", Text),
                    ("Rows", Number),
                ];
                reply(client, &columns, Vec::from_iter(listing.0.get(&table).map(row)));
            }
            MergedStatement::ShowCreateTable(table) => self.show_create(&table, client).await?,
            MergedStatement::Rows { columns, table } => self.rows(&columns, &table, client).await?,
            MergedStatement::Count { column, table } => {
                let count = self.count(&table).await?;
                reply(client, &[(column.as_str(), Number)], vec![vec![count.to_string()]]);
            }
            MergedStatement::Setting
            | MergedStatement::Forwarded
            | MergedStatement::Variables
            | MergedStatement::Unsupported => return Err(unsupported()),
        }
        Ok(())
    }

    /// The parts of a table, sorted by member. There is at least one.
    async fn parts(&self, table: &TableName) -> Result<Vec<TablePart>, ErrorReply> {
        let listing = self.members.list().await.map_err(for_now)?;
        let missing = || ErrorReply::new(1146, "42S02", format!("Table '{table}' doesn't exist"));
        let parts = listing.0.get(table).ok_or_else(missing)?;
        match parts.disagreement() {
            Some(why) => Err(ErrorReply::new(1412, "HY000", format!("{table} cannot be read now: {why}"))),
            None => Ok(parts.parts().cloned().collect()),
        }
    }

    /// Opens a session of the client's account, with its settings, at the member of a part.
    async fn open(&self, part: &TablePart) -> Result<Upstream, ErrorReply> {
        let (user, password) = self.account.clone();
        let endpoint = Endpoint { user, password, ..self.members.of(part).primary().await.map_err(for_now)? };
        let opened = Upstream::open(&endpoint, &self.traits, None).await?;
        let mut upstream = opened.ok_or_else(|| for_now("its address leads to another server"))?;
        for setting in &self.settings {
            upstream.ask(setting).await?;
        }
        Ok(upstream)
    }

    async fn show_create(&self, table: &TableName, client: &mut ClientPackets) -> Result<(), ErrorReply> {
        let part = &self.parts(table).await?[0];
        let mut upstream = self.open(part).await?;
        upstream.ask(&query("SET SESSION sql_quote_show_create = 1, sql_mode = ''")).await?;
        let renamed = |_: &str, definition: &str| {
            Some([table.table.to_string(), merged_create(table, definition, self.flavour)?])
        };
        let command = query(&format!("SHOW CREATE TABLE {}", part.table.quoted()));
        upstream
            .pass_changing(&command, ReplyShape::Results, client, &|row| changed_pair(row, renamed))
            .await?;
        upstream.quit().await;
        Ok(())
    }

    /// Sends the rows of all parts as one result.
    async fn rows(
        &self,
        columns: &str,
        table: &TableName,
        client: &mut ClientPackets,
    ) -> Result<(), ErrorReply> {
        let mut has_columns = false;
        for parts in self.parts(table).await?.chunk_by(|one, next| one.member == next.member) {
            // The client streams from a position that it got earlier, so the rows must have all changes before it.
            let member = self.members.of(&parts[0]);
            let endpoint = member.primary().await.map_err(for_now)?;
            let mut own = TableSession::open(endpoint, &member.name).await.map_err(for_now)?;
            own.see_all_that_is_logged().await.map_err(for_now)?;
            drop(own);
            let mut upstream = self.open(&parts[0]).await?;
            upstream.ask(&query("SET SESSION autocommit = 1, net_write_timeout = 3600")).await?;
            for part in parts {
                let command = query(&format!("SELECT {columns} FROM {}", part.table.quoted()));
                upstream.pass_rows(&command, !std::mem::replace(&mut has_columns, true), client).await?;
            }
            upstream.quit().await;
        }
        client.queue(&replies::end(AUTOCOMMIT));
        Ok(())
    }

    async fn count(&self, table: &TableName) -> Result<u64, ErrorReply> {
        let mut count = 0;
        for parts in self.parts(table).await?.chunk_by(|one, next| one.member == next.member) {
            let mut upstream = self.open(&parts[0]).await?;
            for part in parts {
                let own = upstream.value(&format!("SELECT COUNT(*) FROM {}", part.table.quoted())).await?;
                count += own
                    .and_then(|own| own.parse::<u64>().ok())
                    .ok_or_else(|| for_now("it returned no count"))?;
            }
            upstream.quit().await;
        }
        Ok(count)
    }
}

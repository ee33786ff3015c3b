//! Replies to the statements that the binlog server handles itself, such as `SHOW BINARY LOGS` and queries
//! for the source's variables. The replies come from the archive.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mysql_common::io::{BufMutExt, ParseBuf};
use tokio::time::timeout;
use weft_actors::archive::pieces::FilePieces;
use weft_actors::archive::search::gtids_at;
use weft_actors::ports::StoreError;
use weft_core::capture::binlog::event::EventHeader;
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::common::byte_cursor::Malformed;
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::Uuid;
use weft_core::outputs::archive::file::{ArchiveFile, ServerFacts};
use weft_core::outputs::archive::groups::GroupTracker;
use weft_core::outputs::archive::splitter::EventSplitter;
use weft_core::outputs::serve::describe::{info, type_name};
use weft_core::outputs::serve::find::NotFound;
use weft_core::outputs::serve::primary::PrimaryGtids;
use weft_core::outputs::serve::statement::{EventsWanted, SourceValue};

use super::context::ServerOptions;
use super::replies::ColumnKind::{self, Number, Text};
use super::replies::{self, ClientPackets, ErrorReply};

/// How long a client that is ahead of the archive waits for it to catch up.
pub(super) const AHEAD_MAX: Duration = Duration::from_secs(10);

/// The session state that is needed to build replies.
pub(super) struct LocalQueries<'a> {
    pub options: &'a ServerOptions,
    pub server: &'a ServerFacts,
    /// The value of `@@server_id` that this client gets.
    pub server_id: u32,
    pub primary: Option<&'a PrimaryGtids>,
    pub variables: &'a BTreeMap<String, String>,
    pub id: u32,
    pub status: u16,
}

impl From<StoreError> for ErrorReply {
    fn from(error: StoreError) -> ErrorReply {
        tracing::error!(%error, "cannot read the binlog archive");
        ErrorReply::for_now("Weft cannot read its binlog archive; check the node's log")
    }
}

impl LocalQueries<'_> {
    /// # Errors
    /// This and the following methods return the error to send to the client.
    pub async fn value(&self, value: &SourceValue) -> Result<(Option<String>, ColumnKind), ErrorReply> {
        let now_s = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Ok(match value {
            SourceValue::Null => (None, Text),
            SourceValue::Literal(text) => (Some(text.clone()), Text),
            SourceValue::DumpVariable(name) => (self.variables.get(name).cloned(), Text),
            SourceValue::SourceVariable(name) => {
                let unknown = || ErrorReply::new(1193, "HY000", format!("Unknown system variable '{name}'"));
                let text = self.variable(name).ok_or_else(unknown)?;
                (Some(text), if name.ends_with("_id") { Number } else { Text })
            }
            SourceValue::SemiSync(_) => (Some("0".to_owned()), Number),
            SourceValue::Now => (Some(now_s().to_string()), Number),
            SourceValue::Version => (Some(self.server.version.clone()), Text),
            SourceValue::NewUuid => (Some(Uuid(rand::random()).to_string()), Text),
            SourceValue::ConnectionId => (Some(self.id.to_string()), Number),
            SourceValue::GtidsAt { file, position } => {
                self.reach(file, *position).await?;
                let gtids = gtids_at(&*self.options.archive, file, FIRST_EVENT.max(*position)).await?;
                (gtids.map(|gtids| gtids.to_string()), Text)
            }
        })
    }

    /// Waits until the archive has reached this position. A client may have it from the database or from
    /// another node, and would consider its history lost if it were told that the position does not exist.
    async fn reach(&self, file: &str, position: u64) -> Result<(), ErrorReply> {
        let reached = self
            .options
            .archive
            .watch()
            .wait_for(|listing| listing.named(file, position).err() != Some(NotFound::Ahead));
        let behind = |_| {
            ErrorReply::for_now(format!(
                "this node's binlog archive has not reached {file} yet; connect again"
            ))
        };
        timeout(AHEAD_MAX, reached).await.map_err(behind)
    }

    /// Returns `None` if the server's flavour has no such variable.
    pub fn variable(&self, name: &str) -> Option<String> {
        let server = self.server;
        Some(match (name, server.flavour) {
            ("server_id", _) => self.server_id.to_string(),
            ("binlog_checksum", _) => server.binlog_checksum.clone(),
            ("weft_instance", _) => self.options.instance.clone(),
            ("gtid_domain_id", Flavour::MariaDb) => server.gtid_domain_id.to_string(),
            ("server_uuid", Flavour::MySql) => server.server_uuid.clone(),
            ("gtid_mode", Flavour::MySql) => server.gtid_mode.clone(),
            ("gtid_purged", Flavour::MySql) => {
                self.options.archive.listing().purged(self.primary)?.to_string()
            }
            ("gtid_executed", Flavour::MySql)
            | ("gtid_binlog_pos" | "gtid_binlog_state" | "gtid_current_pos", Flavour::MariaDb) => {
                self.options.archive.listing().gtids.position().to_string()
            }
            _ => return None,
        })
    }

    fn rows(
        &self,
        client: &mut ClientPackets,
        columns: &[(&str, ColumnKind)],
        rows: Vec<Vec<Option<String>>>,
    ) {
        replies::columns(client, columns, self.status);
        rows.into_iter().for_each(|row| replies::row(client, row));
        client.queue(&replies::end(self.status));
    }

    pub async fn select(
        &self,
        client: &mut ClientPackets,
        wanted: &[(String, SourceValue)],
    ) -> Result<(), ErrorReply> {
        let (mut columns, mut row) = (Vec::new(), Vec::new());
        for (name, value) in wanted {
            let (text, kind) = self.value(value).await?;
            columns.push((name.as_str(), kind));
            row.push(text);
        }
        self.rows(client, &columns, vec![row]);
        Ok(())
    }

    pub fn show_variable(&self, client: &mut ClientPackets, name: &str, value: &SourceValue) {
        let text = if matches!(value, SourceValue::SemiSync(_)) {
            Some("OFF".to_owned())
        } else {
            self.variable(name)
        };
        let rows = text.map(|text| vec![Some(name.to_owned()), Some(text)]);
        self.rows(client, &[("Variable_name", Text), ("Value", Text)], Vec::from_iter(rows));
    }

    /// Replies to `SHOW MASTER STATUS` with the end of the archive.
    pub fn show_end(&self, client: &mut ClientPackets) {
        let columns = ["File", "Position", "Binlog_Do_DB", "Binlog_Ignore_DB", "Executed_Gtid_Set"];
        let count = if self.server.flavour == Flavour::MySql { 5 } else { 4 };
        let columns: Vec<_> = columns.into_iter().zip([Text, Number, Text, Text, Text]).take(count).collect();
        let listing = self.options.archive.listing();
        let row = |(file, end): (&ArchiveFile, u64)| {
            let gtids = listing.gtids.position().to_string();
            [file.name(), end.to_string(), String::new(), String::new(), gtids]
                .into_iter()
                .take(count)
                .map(Some)
                .collect()
        };
        self.rows(client, &columns, Vec::from_iter(listing.history().next().map(row)));
    }

    /// `newest` is the database's newest binlog file, for which the reply waits.
    pub async fn show_logs(
        &self,
        client: &mut ClientPackets,
        newest: Option<&str>,
    ) -> Result<(), ErrorReply> {
        if let Some(newest) = newest {
            self.reach(newest, FIRST_EVENT).await?;
        }
        let columns = [("Log_name", Text), ("File_size", Number), ("Encrypted", Text)];
        let columns = &columns[..if self.server.flavour == Flavour::MySql { 3 } else { 2 }];
        let row = |(file, end): (&ArchiveFile, u64)| {
            [file.name(), end.to_string(), "No".to_owned()]
                .into_iter()
                .take(columns.len())
                .map(Some)
                .collect()
        };
        let mut rows: Vec<_> = self.options.archive.listing().history().map(row).collect();
        rows.reverse();
        self.rows(client, columns, rows);
        Ok(())
    }

    pub async fn show_events(
        &self,
        client: &mut ClientPackets,
        wanted: &EventsWanted,
    ) -> Result<(), ErrorReply> {
        let failed = |why: &str| {
            ErrorReply::new(1220, "HY000", format!("Error when executing command SHOW BINLOG EVENTS: {why}"))
        };
        let unreadable = || failed("Wrong offset or I/O error");
        if let Some(file) = &wanted.file {
            self.reach(file, wanted.position.max(FIRST_EVENT)).await?;
        }
        let found = {
            let listing = self.options.archive.listing();
            let named = listing
                .history()
                .filter(|(file, _)| wanted.file.as_ref().is_none_or(|name| *name == file.name()));
            let held = |number| listing.parted.filter(|parted| parted.number <= number);
            let bound = |number, end| {
                held(number).map_or(end, |parted| if parted.number == number { parted.position } else { 0 })
            };
            named.last().map(|(file, end)| (file.clone(), bound(file.number, end)))
        };
        let (file, end) = found.ok_or_else(|| failed("Could not find target log"))?;
        let mut pieces = FilePieces::open(&*self.options.archive, file.number)?;
        let tracker = GroupTracker::new(Format::parse(pieces.format()?).map_err(|_| unreadable())?);
        let columns = ["Log_name", "Pos", "Event_type", "Server_id", "End_log_pos", "Info"];
        let columns: Vec<_> = columns.into_iter().zip([Text, Number, Text, Number, Number, Text]).collect();
        replies::columns(client, &columns, self.status);
        let (mut splitter, mut read) = (EventSplitter::at(wanted.position), 0);
        let shown = wanted.skip..wanted.skip.saturating_add(wanted.limit);
        while splitter.fed() < end && read < shown.end {
            let each = |position: u64, event: &[u8]| {
                let EventHeader { kind, server_id, log_pos, .. } = EventHeader::parse(event)?;
                if shown.contains(&read) {
                    let kind = type_name(kind, file.server.flavour).to_owned();
                    let info = info(event, &tracker, &file).unwrap_or_default();
                    let row = [
                        file.name(),
                        position.to_string(),
                        kind,
                        server_id.to_string(),
                        log_pos.to_string(),
                        info,
                    ];
                    replies::row(client, row.map(Some));
                }
                read += 1;
                Ok::<(), Malformed>(())
            };
            splitter.feed(pieces.read(splitter.fed(), end)?, each).map_err(|_| unreadable())?;
            client.flush().await?;
            tokio::task::yield_now().await;
        }
        if read < shown.end && splitter.position() != end {
            return Err(unreadable());
        }
        client.queue(&replies::end(self.status));
        Ok(())
    }
}

/// Replaces the binlog file name in the first column of a database row with the archive's name for that file.
pub(super) fn renamed(row: &[u8], of_server: &ArchiveFile) -> Option<Vec<u8>> {
    let (mut rest, mut renamed) = (ParseBuf(row), Vec::new());
    let name = of_server.rename(str::from_utf8(rest.checked_eat_lenenc_str()?).ok()?)?;
    renamed.put_lenenc_str(name.as_bytes());
    renamed.extend_from_slice(rest.0);
    Some(renamed)
}

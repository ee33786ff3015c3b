//! One client session of the binlog server. After the handshake, each command is either handled from the
//! archive or forwarded to the database.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mysql_async::consts::CapabilityFlags;
use mysql_async::{DriverError, Error};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use weft_core::common::flavour::Flavour;
use weft_core::outputs::archive::file::ArchiveFile;
use weft_core::outputs::serve::merged::{BINLOG_VARIABLES, MergedStatement};
use weft_core::outputs::serve::options::{ClientGtids, DumpOptions};
use weft_core::outputs::serve::primary::PrimaryGtids;
use weft_core::outputs::serve::request::{ClientCommand, DumpCommand, ReplyShape};
use weft_core::outputs::serve::statement::{ClientStatement, SourceValue};

use super::clients::{ClientEntry, DumpInfo, SessionEnd};
use super::context::ServerContext;
use super::dump;
use super::greeting::{Greeting, PASSED_ON};
use super::local_queries::{LocalQueries, renamed};
use super::merged::{MergedSession, changed_pair, unsupported};
use super::privileges::BinlogPrivilege;
use super::replies::{self, AUTOCOMMIT, ClientPackets, ErrorReply};
use super::upstream::Upstream;
use crate::wire::{Packets, SessionTraits};

/// These match a server's default `connect_timeout` and `wait_timeout`.
const GREETING_MAX: Duration = Duration::from_secs(10);
const IDLE_MAX: Duration = Duration::from_secs(8 * 3_600);
const COM_INIT_DB: u8 = 0x02;
const COMMAND_BYTES_MAX: usize = 64 << 20;
/// More than twice as many user variables as any known client sets.
const VARIABLES_MAX: usize = 32;
/// How long a session that is ending may take to send its last packet.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn serve(context: Arc<ServerContext>, tcp: TcpStream, from: SocketAddr) {
    let _ = tcp.set_nodelay(true);
    let (entry, newest) = match (context.clients.enter(), context.newest()) {
        (Some(entry), Some(newest)) => (entry, newest),
        (entry, _) => {
            let empty = || {
                ErrorReply::for_now(format!(
                    "the binlog archive of {} is still empty on this Weft node",
                    context.options.instance
                ))
            };
            let refused =
                entry.map_or_else(|| ErrorReply::new(1040, "08004", "Too many connections"), |_| empty());
            let _ = Packets::new(tcp).write(&refused.first_packet()).await;
            return;
        }
    };
    let mut end = entry.end.clone();
    let told_to_end = async {
        if end.wait_for(Option::is_some).await.is_ok_and(|end| *end == Some(SessionEnd::Replaced)) {
            sleep(FINAL_FLUSH_TIMEOUT).await;
        }
    };
    let serving = async {
        if let Some(session) = ClientSession::begin(&context, tcp, from, entry, newest).await {
            session.run().await;
        }
    };
    tokio::select! {
        biased;
        () = told_to_end => {}
        () = serving => {}
    }
}

struct ClientSession<'a> {
    context: &'a ServerContext,
    client: ClientPackets,
    entry: ClientEntry,
    /// The newest archive file when the session began. It identifies the database server that the session
    /// uses.
    newest: ArchiveFile,
    user: String,
    address: String,
    /// `None` if the database was down at login.
    upstream: Option<Upstream>,
    /// `None` unless the instance is a global one.
    merged: Option<MergedSession<'a>>,
    /// The database's GTIDs when they were last read.
    primary: Option<PrimaryGtids>,
    variables: BTreeMap<String, String>,
    skips_marked: bool,
    /// The client has selected only the current time, which is how a MySQL or MariaDB replica begins its
    /// handshake.
    is_database: bool,
}

impl<'a> ClientSession<'a> {
    async fn begin(
        context: &'a ServerContext,
        tcp: TcpStream,
        from: SocketAddr,
        entry: ClientEntry,
        newest: ArchiveFile,
    ) -> Option<ClientSession<'a>> {
        let greeting = Greeting { options: &context.options, server: &newest.server, id: entry.id, from };
        let (mut client, login) = timeout(GREETING_MAX, greeting.exchange(tcp)).await.ok()?.ok()?;
        let logged_in = async {
            let login = login?;
            let capabilities = CapabilityFlags::from_bits_truncate(login.capabilities) & PASSED_ON;
            let traits =
                SessionTraits { capabilities, collation: Some(login.collation), schema: login.schema };
            Ok::<_, ErrorReply>((
                context.log_in(&login.user, newest.server.server_id, &traits).await?,
                login.user,
                traits,
            ))
        };
        let (upstream, user, traits) = match logged_in.await {
            Ok(logged_in) => logged_in,
            Err(refused) => {
                tracing::info!(instance = context.options.instance, %from, why = refused.message,
                    "the binlog server rejected a client");
                let _ = client.write(&refused.packet()).await;
                return None;
            }
        };
        entry.is_of(&user);
        let account = (user.clone(), context.options.accounts[&user].clone());
        let members = context.options.members.as_deref();
        let merged =
            members.map(|members| MergedSession::new(members, newest.server.flavour, account, traits));
        let (client, address, variables) =
            (client.up_to(COMMAND_BYTES_MAX), from.to_string(), BTreeMap::new());
        Some(ClientSession {
            context,
            client,
            entry,
            newest,
            user,
            address,
            upstream,
            merged,
            variables,
            primary: None,
            skips_marked: false,
            is_database: false,
        })
    }

    async fn run(mut self) {
        self.done();
        while self.client.flush().await.is_ok() {
            let goes_on = match self.next_command().await {
                Ok(Some(packet)) => self.carry_out(&packet).await,
                other => other.map(|_| false),
            };
            let goes_on = match goes_on {
                Err(refused) if refused == down() && self.is_database_back().await => {
                    Err(ErrorReply::for_now("the database was down when this session began; connect again"))
                }
                other => other,
            };
            let goes_on = goes_on.unwrap_or_else(|refused| {
                self.client.queue(&refused.packet());
                !refused.ends()
            });
            if !goes_on {
                let _ = timeout(FINAL_FLUSH_TIMEOUT, self.client.flush()).await;
                break;
            }
        }
        if let Some(upstream) = self.upstream {
            upstream.quit().await;
        }
    }

    /// Whether a new session would reach the database. This one cannot be attached to it, because the settings that the
    /// client has made in the meantime were not kept.
    async fn is_database_back(&mut self) -> bool {
        let Some(server_id) = self.context.newest().map(|newest| newest.server.server_id) else {
            return false;
        };
        match self.context.log_in(&self.user, server_id, &SessionTraits::default()).await {
            Ok(None) => return false,
            Ok(Some(upstream)) => upstream.quit().await,
            Err(_) => {}
        }
        true
    }

    /// Returns `None` if the client has disconnected, or its database session has ended and lost its locks
    /// and snapshot.
    async fn next_command(&mut self) -> Result<Option<Vec<u8>>, ErrorReply> {
        let upstream_ended = async {
            match &mut self.upstream {
                Some(upstream) => upstream.ended().await,
                None => sleep(IDLE_MAX).await,
            }
        };
        tokio::select! {
            command = self.client.read_command() => match command {
                Err(Error::Driver(DriverError::PacketTooLarge)) => {
                    Err(ErrorReply::new(1153, "08S01", "Got a packet bigger than 'max_allowed_packet' bytes"))
                }
                command => Ok(command.ok().map(|command| command.to_vec())),
            },
            () = upstream_ended => Ok(None),
        }
    }

    /// Runs a command and queues the reply. Returns false if the session ends with it.
    async fn carry_out(&mut self, packet: &[u8]) -> Result<bool, ErrorReply> {
        let malformed = |_| ErrorReply::new(1835, "HY000", "Malformed communication packet");
        match ClientCommand::parse(packet).map_err(malformed)? {
            ClientCommand::Quit => return Ok(false),
            ClientCommand::Dump(command) => {
                if let Err(refused) = self.dump(command).await {
                    self.client.queue(&refused.packet());
                }
                return Ok(false);
            }
            ClientCommand::Query(text) => self.statement(ClientStatement::of(text), packet).await?,
            ClientCommand::Prepare(text) => match ClientStatement::of(text) {
                ClientStatement::Other | ClientStatement::Set { others: true, .. }
                    if self.merged.is_none() =>
                {
                    self.pass(packet, ReplyShape::Prepared).await?;
                }
                _ => Err(ErrorReply::new(
                    1295,
                    "HY000",
                    "This command is not supported in the prepared statement protocol",
                ))?,
            },
            ClientCommand::Kill(id) => self.kill(Some(id.into()))?,
            ClientCommand::Register { host, port } => {
                if !host.is_empty() {
                    self.address = format!("{}:{port}", host.escape_default());
                }
                self.done();
            }
            ClientCommand::Ping => self.pass_if_up(packet).await?,
            ClientCommand::Reset => {
                (self.variables, self.skips_marked) = (BTreeMap::new(), false);
                self.merged.iter_mut().for_each(MergedSession::forget_settings);
                self.pass_if_up(packet).await?;
            }
            ClientCommand::Passed(shape) => match (&mut self.merged, packet) {
                (None, _) => self.pass(packet, shape).await?,
                (Some(merged), [COM_INIT_DB, schema @ ..]) => {
                    merged
                        .run(MergedStatement::Use(String::from_utf8_lossy(schema).into()), &mut self.client)
                        .await?;
                }
                (Some(_), _) if shape == ReplyShape::Nothing => {}
                (Some(_), _) => Err(unsupported())?,
            },
            ClientCommand::Unoffered => Err(ErrorReply::new(1047, "08S01", "Unknown command"))?,
        }
        Ok(true)
    }

    async fn statement(&mut self, statement: ClientStatement, packet: &[u8]) -> Result<(), ErrorReply> {
        if statement.asks_what_is_purged() {
            self.ask_primary().await?;
        }
        match statement {
            ClientStatement::Set { assigned, others, skips_marked } => {
                self.set(assigned).await?;
                self.skips_marked = skips_marked.unwrap_or(self.skips_marked);
                if others && self.merged.is_some() {
                    return self.merged_statement(packet).await;
                } else if others {
                    return self.pass_if_up(packet).await;
                }
                self.done();
            }
            ClientStatement::Select(columns) => {
                self.is_database |= matches!(columns[..], [(_, SourceValue::Now)]);
                let (answers, client) = self.answers();
                answers.select(client, &columns).await?;
            }
            ClientStatement::ShowVariable(name, value) => {
                let (answers, client) = self.answers();
                answers.show_variable(client, name, &value);
            }
            ClientStatement::ShowLogs => {
                let newest = self.require(BinlogPrivilege::Files).await?.filter(|_| self.merged.is_none());
                let newest = newest.and_then(|name| self.newest.rename(&name));
                let (answers, client) = self.answers();
                answers.show_logs(client, newest.as_deref()).await?;
            }
            ClientStatement::ShowEvents(wanted) => {
                self.require(BinlogPrivilege::Events).await?;
                let (answers, client) = self.answers();
                answers.show_events(client, &wanted).await?;
            }
            ClientStatement::ShowStatus if self.merged.is_some() => {
                self.require(BinlogPrivilege::Files).await?;
                let (answers, client) = self.answers();
                answers.show_end(client);
            }
            ClientStatement::ShowStatus => self.show_status(packet).await?,
            ClientStatement::Kill(id) => self.kill(id)?,
            ClientStatement::Mixed => Err(ErrorReply::new(
                1235,
                "42000",
                "Weft's binlog server answers one of these statements itself; send each in a query of its own",
            ))?,
            ClientStatement::Other if self.merged.is_some() => self.merged_statement(packet).await?,
            ClientStatement::Other => self.pass(packet, ReplyShape::Results).await?,
        }
        Ok(())
    }

    /// Runs a statement that a server would get, for a global instance.
    async fn merged_statement(&mut self, packet: &[u8]) -> Result<(), ErrorReply> {
        let text = String::from_utf8_lossy(&packet[1..]);
        if let Some(ClientStatement::Select(columns)) = ClientStatement::of_binlog_end(&text) {
            let (answers, client) = self.answers();
            return answers.select(client, &columns).await;
        }
        let merged = self.merged.as_mut().ok_or_else(unsupported)?;
        match MergedStatement::of(&text, &merged.schema) {
            MergedStatement::Setting => {
                if let Some(upstream) = &mut self.upstream {
                    upstream.ask(packet).await?;
                }
                merged.remember(packet)?;
                self.done();
                Ok(())
            }
            MergedStatement::Forwarded => self.pass(packet, ReplyShape::Results).await,
            MergedStatement::Variables => {
                let own = BINLOG_VARIABLES.map(|name| (name, self.answers().0.variable(name)));
                let replaced = |name: &str, _: &str| {
                    Some([name.to_owned(), own.iter().find(|(known, _)| *known == name)?.1.clone()?])
                };
                let (upstream, change) =
                    (self.upstream.as_mut().ok_or_else(down)?, |row: &[u8]| changed_pair(row, replaced));
                Ok(upstream.pass_changing(packet, ReplyShape::Results, &mut self.client, &change).await?)
            }
            statement => merged.run(statement, &mut self.client).await,
        }
    }

    fn status(&self) -> u16 {
        self.upstream.as_ref().map_or(AUTOCOMMIT, Upstream::status)
    }

    fn done(&mut self) {
        self.client.queue(&replies::ok(self.status()));
    }

    fn answers(&mut self) -> (LocalQueries<'_>, &mut ClientPackets) {
        let (options, id, status) = (&self.context.options, self.entry.id, self.status());
        let (server, primary, variables) = (&self.newest.server, self.primary.as_ref(), &self.variables);
        // A replica refuses a source with its own id, and a former primary may have the id of the instance.
        let server_id = if self.is_database { server.server_id } else { self.newest.instance_server_id() };
        (LocalQueries { options, server, server_id, primary, variables, id, status }, &mut self.client)
    }

    async fn ask_primary(&mut self) -> Result<(), ErrorReply> {
        if self.merged.is_some() {
            // A global binlog has no GTIDs besides those in its files.
            self.primary = Some(PrimaryGtids::default());
        } else if let Some(upstream) = &mut self.upstream {
            let answer = upstream.value(PrimaryGtids::query(self.newest.server.flavour)).await?;
            self.primary = answer.and_then(|answer| PrimaryGtids::parse(&answer).ok());
        }
        Ok(())
    }

    async fn require(&mut self, right: BinlogPrivilege) -> Result<Option<String>, ErrorReply> {
        self.context.options.rights.require(&self.user, right, self.upstream.as_mut()).await
    }

    async fn set(&mut self, assigned: Vec<(String, SourceValue)>) -> Result<(), ErrorReply> {
        for (name, value) in assigned {
            match self.answers().0.value(&value).await?.0 {
                Some(_) if self.variables.len() >= VARIABLES_MAX && !self.variables.contains_key(&name) => {
                    Err(ErrorReply::new(1041, "HY000", "Too many variables"))?
                }
                Some(text) => self.variables.insert(name, text),
                None => self.variables.remove(&name),
            };
        }
        Ok(())
    }

    async fn pass(&mut self, packet: &[u8], shape: ReplyShape) -> Result<(), ErrorReply> {
        let upstream = self.upstream.as_mut().ok_or_else(down)?;
        Ok(upstream.pass(packet, shape, &mut self.client).await?)
    }

    /// Forwards a command that only prepares the session. If the database is down, such a command has no
    /// effect and succeeds.
    async fn pass_if_up(&mut self, packet: &[u8]) -> Result<(), ErrorReply> {
        if self.upstream.is_some() {
            return self.pass(packet, ReplyShape::Results).await;
        }
        self.done();
        Ok(())
    }

    /// Forwards the request to the database without waiting for the archive, because the client may hold a
    /// lock that would block the archive.
    async fn show_status(&mut self, packet: &[u8]) -> Result<(), ErrorReply> {
        let of_server =
            self.context.newest().filter(|now| now.server.server_id == self.newest.server.server_id);
        let of_server = of_server.ok_or_else(|| {
            ErrorReply::for_now("the instance has switched to another primary; connect again")
        })?;
        let (upstream, rename) =
            (self.upstream.as_mut().ok_or_else(down)?, |row: &[u8]| renamed(row, &of_server));
        Ok(upstream.pass_changing(packet, ReplyShape::Results, &mut self.client, &rename).await?)
    }

    /// `KILL` is never forwarded. The client knows only Weft's session ids, which could name an unrelated
    /// session at the database.
    fn kill(&mut self, id: Option<u64>) -> Result<(), ErrorReply> {
        let id = id.ok_or_else(|| {
            ErrorReply::new(
                1235,
                "42000",
                "Weft's binlog server can kill only its own sessions; use KILL with a session id",
            )
        })?;
        match self.context.clients.kill(id, &self.user) {
            Some(true) => self.done(),
            Some(false) => Err(ErrorReply::new(1095, "HY000", format!("You are not owner of thread {id}")))?,
            None => Err(ErrorReply::new(1094, "HY000", format!("Unknown thread id: {id}")))?,
        }
        Ok(())
    }

    async fn dump(&mut self, command: DumpCommand) -> Result<(), ErrorReply> {
        self.require(BinlogPrivilege::Dump).await?;
        self.ask_primary().await?;
        if let Some(upstream) = self.upstream.take() {
            upstream.quit().await;
        }
        let (flavour, server_id) = (self.newest.server.flavour, command.server_id);
        let terms = DumpOptions {
            skips_marked: self.skips_marked,
            primary: self.primary.take(),
            ..DumpOptions::of(flavour, command, &self.variables)?
        };
        let uuid = ["replica_uuid", "slave_uuid"].iter().find_map(|name| self.variables.get(*name)).cloned();
        let (uuid, by_gtid) = (uuid.filter(|_| flavour == Flavour::MySql), terms.gtids != ClientGtids::None);
        self.entry.attach(DumpInfo { address: self.address.clone(), server_id, uuid, by_gtid, sent: None });
        let (instance, session) = (&self.context.options.instance, self.entry.id);
        tracing::info!(
            instance,
            session,
            user = self.user,
            from = self.address,
            server_id,
            "a client started a binlog dump"
        );
        dump::send(&self.context.options, terms, &mut self.client, &mut self.entry).await
    }
}

/// An ordinary error (`ER_UNKNOWN_ERROR`), after which the client can still start a dump.
fn down() -> ErrorReply {
    ErrorReply::new(1105, "HY000", "the database is down, so Weft serves only binlog dumps")
}

//! The test rig of the differential tests: real servers and nodes that stay up for many cases. It runs each
//! case on fresh tables, and its child modules check the result.

mod arrival;
mod compare;
mod ddl;
mod endless_writes;
mod journal;
mod own_column;
mod packets;
mod progress;
mod winner;
mod written_values;

use std::fs;
use std::ops::AddAssign;
use std::time::Duration;

use futures::future::join_all;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;

use self::journal::Journal;
use super::case::schema::TableChange;
use super::case::statement::BALLAST;
use super::case::{Case, CaseDirection, CaseRows, Channel, RemovedParts, Side, Victim};
use super::report::Difference;
use crate::nodes::{Deployment, PATIENCE, tail};
use crate::servers::{Flavour, Server, ServerOptions, kill_sessions};
use crate::types::{is_generated_key, leaves_generated_out, unknown_types};
use crate::wait::wait_until;

const SESSION: &str = "SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', innodb_lock_wait_timeout = 2";

/// The running servers and nodes.
pub struct TestRig {
    /// This field comes first, so that the nodes are dropped before their servers.
    deployment: Deployment,
    /// By [`Side`].
    conns: Vec<Conn>,
    /// Of the case that runs.
    journals: [Journal; 3],
    servers: Vec<Server>,
    channels: Vec<Channel>,
    /// Column types that at least one of the servers lacks.
    unknown_types: Vec<&'static str>,
    /// Whether at least one server leaves generated columns out of its row events.
    leaves_generated_out: bool,
    /// Cases that ran.
    runs: u32,
    /// The number of cases that had very large values.
    vast_runs: u32,
    fences: u32,
    waits: Waits,
    nodes_run: bool,
    /// A node or its sessions were killed, and not all directions have been seen running since.
    is_recovering: bool,
}

/// How long to wait for what should come.
#[derive(Debug, Clone, Copy)]
struct Waits {
    /// What was written arrives within it.
    arrival: Duration,
    /// A direction may be stopped for this long without failing the case.
    stop: Duration,
}

/// The counts from running a case.
#[derive(Debug, Clone, Copy, Default)]
pub struct CaseCounts {
    pub cases: u64,
    pub statements: u64,
    /// Of them those that a server refused: duplicate keys, deadlocks and the like.
    pub refused: u64,
    /// Rows that were compared.
    pub rows: u64,
    /// Cases in which the winners of a table were not judged, because a row did not fit the altered table.
    pub winners_unjudged: u64,
    /// Cases that were not compared with a single writer's result, because a compensating write overtook its change.
    pub writers_unjudged: u64,
}

impl AddAssign for CaseCounts {
    fn add_assign(&mut self, more: CaseCounts) {
        self.cases += more.cases;
        self.statements += more.statements;
        self.refused += more.refused;
        self.rows += more.rows;
        self.winners_unjudged += more.winners_unjudged;
        self.writers_unjudged += more.writers_unjudged;
    }
}

/// A case on its tables.
struct Run<'a> {
    case: &'a Case,
    out: &'a RemovedParts,
    /// By the case's tables.
    names: Vec<String>,
}

impl Run<'_> {
    /// The names of the tables that are not left out.
    fn kept_names(&self) -> impl Iterator<Item = &String> {
        let named = self.case.tables.iter().zip(&self.names);
        named.filter(|(table, _)| !self.out.contains(&table.part)).map(|(_, name)| name)
    }
}

impl TestRig {
    /// Starts all and waits until it is ready.
    pub async fn start(channels: &[Channel], flavours: [Flavour; 2]) -> TestRig {
        let sides = channels[0].ways.sides();
        let options = |side: &Side| ServerOptions::of(flavours[*side as usize % 2], 11 + *side as u32);
        let servers = join_all(sides.iter().map(options).map(Server::start)).await;
        let unknown_types = join_all(servers.iter().map(unknown_types)).await.concat();
        let leaves_generated_out = join_all(servers.iter().map(leaves_generated_out)).await.contains(&true);
        let conns = join_all(servers.iter().map(|server| set_up(server, channels))).await;
        let names: Vec<&str> = sides.iter().map(|side| side.name()).collect();
        let toml: String = channels.iter().map(|channel| channel.toml()).collect();
        let heartbeat = std::env::var("WEFT_HEARTBEAT").map(|every| format!("heartbeat = \"{every}\""));
        let mut deployment =
            Deployment::new(&names, &Vec::from_iter(&servers), &heartbeat.unwrap_or_default(), &toml);
        let config = fs::read_to_string(deployment.config()).expect("written");
        fs::write(deployment.config(), config.replace("//root@", "//weft@")).expect("writable");
        deployment.start_all().await;
        let waits = Waits { arrival: PATIENCE, stop: Duration::from_secs(8) };
        TestRig {
            deployment,
            conns,
            journals: Default::default(),
            servers,
            channels: channels.to_vec(),
            unknown_types,
            leaves_generated_out,
            runs: 0,
            vast_runs: 0,
            fences: 0,
            waits,
            nodes_run: true,
            is_recovering: false,
        }
    }

    /// Starts one like it.
    pub async fn another(&self) -> TestRig {
        TestRig::start(&self.channels, [self.servers[0].flavour(), self.servers[1].flavour()]).await
    }

    fn sides(&self) -> &'static [Side] {
        &Side::ALL[..self.servers.len()]
    }

    /// Shortens the timeouts for shrinking, since the failure has already been seen.
    pub fn hurry(&mut self) {
        self.waits = Waits { arrival: Duration::from_secs(20), stop: Duration::from_secs(3) };
    }

    /// The end of each node's log.
    pub fn logs(&self) -> String {
        let of_side = |side: &Side| {
            format!("--- the log of {} then:\n{}\n", side.name(), tail(&self.deployment.log(*side as usize)))
        };
        self.sides().iter().map(of_side).collect()
    }

    /// Returns whether the servers and nodes should be replaced, because they keep every table and binlog in
    /// memory.
    pub fn is_full(&self) -> bool {
        self.runs >= 250 || self.vast_runs >= 10
    }

    /// Whether the servers have all types of the case, and log all its keys.
    pub fn can_run(&self, case: &Case) -> bool {
        let columns = case.tables.iter().flat_map(|table| &table.columns).map(|column| &column.definition);
        let later = case.phases.iter().flat_map(|phase| &phase.ddl).filter_map(|ddl| match &ddl.change {
            TableChange::Modify(_, definition) => Some(definition),
            _ => None,
        });
        let is_unknown = |kind: &str| self.unknown_types.iter().any(|unknown| kind.starts_with(unknown));
        !columns
            .chain(later)
            .any(|kind| is_unknown(kind) || self.leaves_generated_out && is_generated_key(kind))
    }

    /// Runs a case on fresh tables.
    ///
    /// # Errors
    /// What went wrong.
    ///
    /// # Panics
    /// A server does not understand what it must, or is gone.
    pub async fn run(&mut self, case: &Case, out: &RemovedParts) -> Result<CaseCounts, Difference> {
        self.runs += 1;
        self.journals = Default::default();
        let name = |at| format!("seed{}_{at}_{}", case.seed, self.runs);
        let names = (0..case.tables.len()).map(name).collect();
        if case.has_huge_values() {
            self.vast_runs += 1;
            self.tighten_packets().await;
        }
        let ran = self.run_on(&Run { case, out, names }).await;
        if case.has_huge_values() {
            self.loosen_packets().await;
        }
        // A panic explains more than the difference that it caused.
        match (0..self.servers.len()).find_map(|index| self.deployment.panicked(index)) {
            Some(panic) => Err(Difference::Panicked(panic)),
            None => ran,
        }
    }

    async fn run_on(&mut self, run: &Run<'_>) -> Result<CaseCounts, Difference> {
        let Run { case, out, names } = run;
        for conn in &mut self.conns {
            must(conn, &format!("USE {}; {}", case.channel.name, case.set_zone())).await;
        }
        self.create(run).await?;
        self.load_old_rows(run).await;
        if case.has_own_column {
            self.add_own_columns(run).await;
        }
        let mut ran = CaseCounts { cases: 1, ..CaseCounts::default() };
        let mut contest = None;
        for (number, phase) in case.phases.iter().enumerate() {
            if case.rows == CaseRows::Contested && number + 1 == case.phases.len() {
                contest = Some(self.begin_contest(run).await?);
            }
            let (early, late) = phase.order.split_at(phase.early);
            if early.is_empty() {
                self.alter_ahead(run, number).await?;
            }
            self.alter(run, number, early).await?;
            self.nodes_run(!phase.unread).await;
            let writers = self.conns.iter_mut().zip(&mut self.journals).zip(Side::ALL);
            let writing = writers.map(|((conn, journal), side)| {
                journal.write(conn, case.writes(number, side, out, names), phase.pause)
            });
            join_all(writing).await.into_iter().for_each(|more| ran += more);
            if let Some(contest) = &mut contest {
                self.note_what_is_left(run, contest).await;
            }
            if let Some((side, victim)) = phase.killed {
                self.kill(side, victim).await;
            }
            if phase.lingers {
                self.nodes_run(true).await;
                self.linger(run).await?;
            }
            self.alter(run, number, late).await?;
        }
        self.nodes_run(true).await;
        let phases = case.phases.len();
        let own = match case.writer() {
            Some(side) => Some((side, self.rows(side, run, phases).await)),
            None => None,
        };
        ran.rows = self.settle(run, phases).await?;
        self.recover().await?;
        self.checksums(run).await?;
        self.vast_values_stayed(run).await?;
        if case.has_own_column {
            self.own_values_stayed(run).await?;
        }
        if case.rows == CaseRows::Counted {
            self.added_up(run).await?;
        }
        if let Some(contest) = &contest {
            let are_all_judged = self.winners_stayed(run, contest).await?;
            ran.winners_unjudged = u64::from(!are_all_judged);
        }
        if self.has_set_rows_back(run).await {
            eprintln!("seed {}: not judged as one writer's, as an answer came before its change", case.seed);
            return Ok(CaseCounts { writers_unjudged: 1, ..ran });
        }
        if case.rows == CaseRows::Own {
            self.as_if_alone(run).await?;
        }
        if let Some((side, wrote)) = own {
            self.unchanged(run, side, wrote).await?;
        }
        if case.rows == CaseRows::Own || case.writer().is_some() {
            let conflicts = self.conflicts(run).await;
            if !conflicts.is_empty() {
                return Err(Difference::Conflicts(conflicts));
            }
        }
        Ok(ran)
    }

    async fn load_old_rows(&mut self, run: &Run<'_>) {
        for &side in self.sides() {
            let conn = &mut self.conns[side as usize];
            must(conn, "SET sql_log_bin = 0, timestamp = 1600000000").await;
            for owner in Side::ALL {
                let inserts = vec![run.case.old_rows(owner, run.out, &run.names)];
                let journal =
                    if owner == side { &mut self.journals[side as usize] } else { &mut Journal::default() };
                journal.write(conn, inserts, Duration::ZERO).await;
            }
        }
        // One insert may give two results: by `UUID()`, or by how a flavour orders a point's axes. Such a table begins empty.
        let (sh, bj) = (self.rows(Side::Sh, run, 1).await, self.rows(Side::Bj, run, 1).await);
        for conn in &mut self.conns {
            for at in (0..run.names.len()).filter(|at| sh[*at] != bj[*at]) {
                must(
                    conn,
                    &format!(
                        "SET foreign_key_checks = 0; DELETE FROM {}; SET foreign_key_checks = 1",
                        run.names[at]
                    ),
                )
                .await;
            }
            must(conn, "SET sql_log_bin = 1, timestamp = DEFAULT").await;
        }
    }

    async fn kill(&mut self, side: Side, victim: Victim) {
        self.is_recovering = true;
        match victim {
            Victim::Node => {
                self.deployment.kill9(side as usize);
                self.start_again(&[side]).await;
            }
            Victim::Sessions => kill_sessions(&mut self.conns[side as usize], "weft").await,
        }
    }

    /// Starts or stops the nodes.
    async fn nodes_run(&mut self, run: bool) {
        match (self.nodes_run, run) {
            (true, false) => {
                self.is_recovering = true;
                for index in 0..self.servers.len() {
                    self.deployment.terminate(index);
                }
            }
            (false, true) => self.start_again(self.sides()).await,
            _ => {}
        }
        self.nodes_run = run;
    }

    /// The nodes need not get ready: a direction may wait for an `ALTER` that one side has yet to run. A stop that
    /// outlasts that fails the case when it settles.
    async fn start_again(&mut self, sides: &[Side]) {
        sides.iter().for_each(|side| self.deployment.start(*side as usize));
        for CaseDirection { name, from, to } in self.channels.iter().flat_map(|channel| channel.directions())
        {
            let has_begun = async || {
                let now =
                    self.deployment.direction(to as usize, &name, &format!("{}.main", from.name())).await?;
                match now.state {
                    ChannelState::Running | ChannelState::Stopped => Ok(()),
                    _ => Err(format!("{now:?}")),
                }
            };
            wait_until(PATIENCE, "the direction has begun", has_begun).await;
        }
    }
}

/// Creates the schemas, and an account with the fewest privileges that `weft check` accepts. Servers hide
/// things from that account that root would see.
async fn set_up(server: &Server, channels: &[Channel]) -> Conn {
    let mut conn = packets::roomy_session(server).await;
    let global = server.flavour().global_rights();
    must(&mut conn, &format!("CREATE USER weft; GRANT {global} ON *.* TO weft")).await;
    must(&mut conn, "GRANT CREATE, DROP, SELECT, INSERT, UPDATE, DELETE ON weft.* TO weft").await;
    for schema in channels.iter().map(|channel| channel.name).chain([compare::ALONE]) {
        must(&mut conn, &format!("CREATE DATABASE {schema}; USE {schema}; {}; {BALLAST}", arrival::FENCE))
            .await;
    }
    for channel in channels {
        let more = if channel.replicates_ddl() { ", CREATE, ALTER, DROP, INDEX, REFERENCES" } else { "" };
        must(&mut conn, &format!("GRANT SELECT, INSERT, UPDATE, DELETE{more} ON {}.* TO weft", channel.name))
            .await;
    }
    must(&mut conn, SESSION).await;
    conn
}

async fn must(conn: &mut Conn, sql: &str) {
    if let Err(error) = conn.query_drop(sql).await {
        panic!("{sql}: {error}");
    }
}

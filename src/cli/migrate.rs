//! `weft migrate`: approves the statements of a command while it runs, and waits until every site has applied them.
//!
//! The command owns standard input and standard output, so everything that Weft reports goes to standard error.

use std::cell::Cell;
use std::process::ExitStatus;
use std::time::Duration;

use reqwest::RequestBuilder;
use serde::de::DeserializeOwned;
use tokio::process::Command;
use tokio::time::{Instant, sleep};
use weft_core::apply::hold::approval::RENEWED_WITHIN_S;
use weft_core::common::terminal_text::Lines;

use super::args::MigrateArgs;
use super::client::AdminClient;
use super::text::on_one_line;
use super::{check_instance, check_name, out};
use crate::admin::migrations::{
    Migration, MigrationProgress, MigrationState, MigrationTarget, MigrationTargetState, StartMigration,
    expired,
};
use crate::error::Failure;
use crate::phrases::counted;

/// A statement that needs the approval waits for the next renewal.
const RENEW_EVERY: Duration = Duration::from_millis(300);
const ASK_EVERY: Duration = Duration::from_millis(500);
/// The node may have to wait for several sites that do not answer.
const PROGRESS_MAX: Duration = Duration::from_secs(60);
/// What the sites lack is reported after this time, and then at most this often.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The nodes that the command line names. After a failure, the next one is used.
struct AdminNodes {
    clients: Vec<AdminClient>,
    current: Cell<usize>,
}

impl AdminNodes {
    async fn ask<T: DeserializeOwned>(
        &self,
        request: impl Fn(&AdminClient) -> RequestBuilder,
    ) -> Result<T, Failure> {
        let client = &self.clients[self.current.get()];
        let reply = client.ask(request(client)).await;
        if reply.is_err() {
            self.current.set((self.current.get() + 1) % self.clients.len());
        }
        reply
    }
}

pub async fn run(args: &MigrateArgs) -> Result<u8, Failure> {
    check_name("channel", &args.channel)?;
    check_instance(&args.from)?;
    for instance in &args.except {
        check_instance(instance)?;
    }
    let urls = std::iter::once(&args.admin.admin).chain(&args.fallback);
    let clients = urls.map(|url| AdminClient::at(url, &args.admin.credentials)).collect::<Result<_, _>>()?;
    let nodes = AdminNodes { clients, current: Cell::new(0) };
    let migration = start(&nodes, args).await?;
    let path = format!("/v1/instances/{}/migrations/{}", args.from, migration.id);
    say(format!(
        "migration {} approves the statements of channel {} at {}",
        migration.id, args.channel, args.from
    ));
    if !migration.may_destroy {
        say(
            "statements that delete rows or drop tables are not approved, because that requires the role admin",
        );
    }
    let ended = tokio::select! {
        ended = run_command(args) => ended,
        never = keep_renewing(&nodes, &path) => match never {},
    };
    let finished = finish(&nodes, &path).await;
    let (status, ()) = (ended?, finished?);
    // A command that failed may have changed some tables, and the other sites are to have the same changes.
    let applied = wait_until_applied(&nodes, &path, args).await;
    if status.success() {
        return applied.map(|()| 0);
    }
    if let Err(failure) = applied {
        say(failure);
    }
    Err(Failure::Failed(format!(
        "the migration's command failed ({status}); the statements that it did issue stay approved"
    )))
}

fn say(line: impl std::fmt::Display) {
    out::to_stderr(Lines::of(format!("weft: {line}")).as_str());
}

/// Tries each node once.
async fn start(nodes: &AdminNodes, args: &MigrateArgs) -> Result<Migration, Failure> {
    let (path, body) =
        (format!("/v1/instances/{}/migrations", args.from), StartMigration { channel: args.channel.clone() });
    let request = |client: &AdminClient| client.post(&path).json(&body);
    for _ in 1..nodes.clients.len() {
        match nodes.ask(request).await {
            Ok(migration) => return Ok(migration),
            Err(failure) => say(failure),
        }
    }
    nodes.ask(request).await
}

async fn run_command(args: &MigrateArgs) -> Result<ExitStatus, Failure> {
    let (program, arguments) = args.command.split_first().expect("the command line requires a command");
    let ended = Command::new(program).args(arguments).status().await;
    ended.map_err(|error| Failure::Failed(format!("cannot run {}: {error}", program.display())))
}

/// The command is never interrupted, because a migration that stops halfway is worse than one that is held.
async fn keep_renewing(nodes: &AdminNodes, path: &str) -> std::convert::Infallible {
    let (path, mut has_failed) = (format!("{path}/renew"), false);
    loop {
        sleep(RENEW_EVERY).await;
        let renewed: Result<Migration, Failure> = nodes.ask(|client| client.post(&path)).await;
        match &renewed {
            Ok(migration) if migration.state == MigrationState::Expired => {
                say(expired(migration));
                return std::future::pending().await;
            }
            Err(failure) if !has_failed => {
                say(format!("cannot renew the approval, and will keep trying: {failure}"))
            }
            _ => {}
        }
        has_failed = renewed.is_err();
    }
}

/// Tries for as long as the approval can be alive, since another node may be taking the instance over.
async fn finish(nodes: &AdminNodes, path: &str) -> Result<(), Failure> {
    let give_up = Instant::now() + Duration::from_secs(RENEWED_WITHIN_S);
    let (renew, finish) = (format!("{path}/renew"), format!("{path}/finish"));
    loop {
        // Each attempt to finish is audited, so one is made only when a renewal shows that it can work.
        let failure = match nodes.ask::<Migration>(|client| client.post(&renew)).await {
            Ok(migration) if migration.state == MigrationState::Expired => {
                return Err(Failure::Failed(expired(&migration)));
            }
            Ok(_) => match nodes.ask::<Migration>(|client| client.post(&finish)).await {
                Ok(_) => return Ok(()),
                Err(failure) => failure,
            },
            Err(failure) => failure,
        };
        if Instant::now() >= give_up {
            return Err(Failure::Failed(format!(
                "the command has ended, but its last statements may not be approved: {failure}; check weft held list"
            )));
        }
        sleep(ASK_EVERY).await;
    }
}

async fn wait_until_applied(nodes: &AdminNodes, path: &str, args: &MigrateArgs) -> Result<(), Failure> {
    let (give_up, mut report_at, mut reported) =
        (Instant::now() + args.wait, Instant::now() + REPORT_EVERY, Lines::default());
    loop {
        let progress: Result<MigrationProgress, Failure> =
            nodes.ask(|client| client.get(path).timeout(PROGRESS_MAX)).await;
        let is_waiting = |target: &MigrationTarget| target.state == MigrationTargetState::Waiting;
        let is_over =
            progress.as_ref().is_ok_and(|progress| !lacking(progress, &args.except).any(is_waiting));
        if is_over || Instant::now() >= give_up {
            let unknown = |failure| {
                Failure::Failed(format!("cannot find out which sites have applied the migration: {failure}"))
            };
            return conclude(&progress.map_err(unknown)?, &args.except);
        }
        if Instant::now() >= report_at {
            let text = progress.as_ref().map_or_else(
                |failure| Lines::of(format!("weft: {failure}")),
                |progress| render_waiting(lacking(progress, &args.except)),
            );
            if text != reported {
                out::to_stderr(text.as_str());
            }
            (reported, report_at) = (text, Instant::now() + REPORT_EVERY);
        }
        sleep(ASK_EVERY).await;
    }
}

/// The targets that keep the migration from succeeding.
fn lacking<'a>(
    progress: &'a MigrationProgress,
    except: &'a [String],
) -> impl Iterator<Item = &'a MigrationTarget> {
    progress.targets.iter().filter(move |target| target.lacks_migration() && !except.contains(&target.to))
}

fn conclude(progress: &MigrationProgress, except: &[String]) -> Result<(), Failure> {
    // A promoted replica may lack the last renewals, and then has too short a range of statements.
    if progress.migration.state != MigrationState::Finished {
        return Err(Failure::Failed(format!(
            "{} has lost the record that the migration finished, probably in a failover. Check that it has all of the \
             migration's changes, and look for unapproved statements with weft held list",
            progress.migration.from
        )));
    }
    out::to_stderr(render(progress, except).as_str());
    let names: Vec<&str> = lacking(progress, except).map(|target| target.to.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "the migration is not applied at {}; statements that are still on their way stay approved",
        names.join(", ")
    )))
}

/// One line for each target. A migration can have hundreds of statements, so only the last report lists them.
fn render_waiting<'a>(targets: impl Iterator<Item = &'a MigrationTarget>) -> Lines {
    let mut text = Lines::default();
    for target in targets.filter(|target| target.state == MigrationTargetState::Waiting) {
        let left = counted(target.missing.len(), "statement");
        let why = target.why.as_deref().unwrap_or_default();
        text.add(format!("weft: still waiting for {}, with {left} left: {why}", target.to));
    }
    text
}

fn render(progress: &MigrationProgress, except: &[String]) -> Lines {
    let mut text = Lines::default();
    for MigrationTarget { to, state, why, missing, .. } in &progress.targets {
        let why = why.as_deref().unwrap_or_default();
        match state {
            MigrationTargetState::Applied => {
                text.add(format!("weft: {to} has applied {}", counted(progress.statements, "statement")))
            }
            MigrationTargetState::NotAwaited => text.add(format!("weft: not waiting for {to}: {why}")),
            _ if except.contains(to) => text.add(format!("weft: not waiting for {to}, because of --except")),
            MigrationTargetState::Waiting
            | MigrationTargetState::Skipped
            | MigrationTargetState::NotReplicated => {
                text.add(format!("weft: {to} has not applied the migration: {why}"));
                missing
                    .iter()
                    .for_each(|statement| text.add(format!("  missing: {}", on_one_line(statement))));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_while_waiting_counts_the_statements_instead_of_listing_them() {
        let target = MigrationTarget {
            channel: "orders".to_owned(),
            to: "bj.main".to_owned(),
            state: MigrationTargetState::Waiting,
            why: Some("the channel is paused".to_owned()),
            missing: vec!["DROP TABLE t".to_owned(); 300],
        };
        let report = render_waiting(std::iter::once(&target));
        let report = report.as_str();
        assert_eq!(report.lines().count(), 1, "{report}");
        assert!(["bj.main", "300", "paused"].iter().all(|word| report.contains(word)), "{report}");
    }
}

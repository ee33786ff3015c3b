//! Follows a migration from the instance where it ran to every instance that is to receive it.
//!
//! A direction has applied the migration once its main queue and its held-table queues have passed the
//! migration's end at the direction's source. At the origin, that end is the end of the approval. At a relay,
//! it is the end of the relay's binlog at some moment after the relay has applied the migration.

use std::time::Duration;

use tokio::time::timeout;
use weft_core::apply::hold::approval::{Approval, ApprovalState};
use weft_core::apply::hold::issued::IssuedStatements;
use weft_core::apply::hold::position::Outstanding;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;

use super::NodeMigrations;
use super::requests::{DirectionReport, MigrationReply, MigrationRequest};
use crate::admin::CommandError;
use crate::admin::migrations::{Migration, MigrationProgress, MigrationTarget, MigrationTargetState};
use crate::config::{Channel, Direction};
use crate::node::peers::forward::{other_release, refused, unserved};

/// A site that does not answer must not keep the others from being reported.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// With more entries than this, all remembered SCNs of relays are dropped.
const RELAYED_MAX: usize = 1_000;

/// The migration that is followed.
struct FollowedMigration<'a> {
    origin: &'a str,
    approval: &'a Approval,
    /// The SCN of its last transaction at the origin.
    end: Scn,
    statements: &'a IssuedStatements,
}

impl NodeMigrations {
    pub(super) async fn follow(
        &self,
        origin: &str,
        approval: Approval,
    ) -> Result<MigrationProgress, CommandError> {
        let deployment = self.router.current.get().neighbours.deployment.clone();
        let removed = || CommandError::NotFound(format!("channel {} has been removed", approval.channel));
        let channel = deployment.channels.get(&approval.channel).ok_or_else(removed)?;
        // The list of statements is complete only after the binlog has been captured.
        let end = self.captured(origin, Some(approval.through)).await?;
        let MigrationReply::Statements(statements) =
            self.ask_briefly(origin, MigrationRequest::Approved(approval.clone())).await?
        else {
            return Err(other_release());
        };
        let migration = FollowedMigration { origin, approval: &approval, end, statements: &statements };
        let mut targets: Vec<MigrationTarget> = Vec::new();
        for (channel, direction) in deployment.directions_from_origin(channel, origin) {
            let is_concerned =
                statements.concern(&deployment.row_filter(channel, direction), InstanceId::of(origin));
            let target = self.target(&migration, (channel, direction), is_concerned, &targets).await;
            targets.push(target);
        }
        Ok(MigrationProgress {
            statements: statements.listed.len() as u64 + statements.unlisted,
            applied: approval.state == ApprovalState::Finished
                && !targets.iter().any(MigrationTarget::lacks_migration),
            migration: Migration::of(origin, approval),
            targets,
        })
    }

    /// `is_concerned` says whether the statements change any of the direction's tables. `earlier` has the
    /// directions into its source.
    async fn target(
        &self,
        migration: &FollowedMigration<'_>,
        (channel, direction): (&Channel, &Direction),
        is_concerned: bool,
        earlier: &[MigrationTarget],
    ) -> MigrationTarget {
        let (name, Direction { from, to }) = (&channel.name, direction);
        let lacking = |state, why: String| MigrationTarget {
            channel: name.clone(),
            to: to.clone(),
            state,
            why: Some(why),
            missing: migration.statements.listed.iter().map(|one| one.text.clone()).collect(),
        };
        let replicates = channel.ddl == DdlPolicy::Replicate;
        if !is_concerned && *name != migration.approval.channel && (!replicates || channel.delay.is_some()) {
            let why = format!("the migration's statements change no table that channel {name} brings to it");
            return MigrationTarget { missing: Vec::new(), ..lacking(MigrationTargetState::NotAwaited, why) };
        } else if !replicates {
            let why = format!(
                "channel {name} does not replicate schema changes, so make the same changes at {to} yourself. To \
                 leave it out of later migrations, use --except {to}"
            );
            return lacking(MigrationTargetState::NotReplicated, why);
        }
        if let Some(relay) = earlier.iter().find(|one| one.to == *from && one.lacks_migration()) {
            return lacking(
                relay.state,
                format!("it receives the migration through {from}, which has not applied it"),
            );
        }
        let direction = DirectionName { channel: name.clone(), from: from.clone(), to: to.clone() };
        let found = self.ask_target(migration, channel, direction).await;
        found.unwrap_or_else(|error| lacking(MigrationTargetState::Waiting, error.to_string()))
    }

    async fn ask_target(
        &self,
        migration: &FollowedMigration<'_>,
        channel: &Channel,
        name: DirectionName,
    ) -> Result<MigrationTarget, CommandError> {
        let FollowedMigration { origin, approval, statements, .. } = *migration;
        let end =
            if name.from == origin { migration.end } else { self.end_at_relay(approval, &name.from).await? };
        let report = self.place(&name).await?;
        // This is asked second, so that it has every skip that let the direction come this far.
        let request = MigrationRequest::Settled(
            name.clone(),
            InstanceId::of(origin),
            (approval.after, approval.through),
            statements.of_objects.clone(),
        );
        let MigrationReply::Settled(settled) = self.ask_briefly(&name.to, request).await? else {
            return Err(other_release());
        };
        let outstanding = report.place.outstanding(end, &statements.tables, &channel.migration_tables);
        let has_gap = outstanding.is_none() && self.has_skipped_gap(approval, &name, end).await?;
        let (state, why) = match outstanding {
            _ if settled.iter().any(|(_, is_skipped)| *is_skipped) => {
                let why =
                    format!("an operator skipped part of the migration. Make the same change at {}", name.to);
                (MigrationTargetState::Skipped, Some(why))
            }
            Some(outstanding) => {
                (MigrationTargetState::Waiting, Some(explain((&name, channel), &report, outstanding)))
            }
            None if has_gap => {
                let DirectionName { from, to, .. } = &name;
                let why = format!(
                    "an operator skipped lost changes from {from}, and they may include part of the migration. Compare \
                     the table definitions at {from} and {to}, and make any missing change at {to}"
                );
                (MigrationTargetState::Skipped, Some(why))
            }
            None => (MigrationTargetState::Applied, None),
        };
        let missing =
            statements.listed.iter().filter(|one| why.is_some() && !settled.contains(&(one.scn, false)));
        let missing = missing.map(|one| one.text.clone()).collect();
        Ok(MigrationTarget { channel: name.channel, to: name.to, state, why, missing })
    }

    /// A skipped gap moves the watermark past statements that have not run, and that the source may not even list.
    async fn has_skipped_gap(
        &self,
        approval: &Approval,
        name: &DirectionName,
        end: Scn,
    ) -> Result<bool, CommandError> {
        let request = MigrationRequest::SkippedGap(name.clone(), approval.started, end);
        match self.ask_briefly(&name.to, request).await? {
            MigrationReply::SkippedGap(has_skipped) => Ok(has_skipped),
            _ => Err(other_release()),
        }
    }

    /// Returns the migration's end in the relay's binlog. The relay must have applied everything that the
    /// approval covers so far.
    async fn end_at_relay(&self, approval: &Approval, relay: &str) -> Result<Scn, CommandError> {
        let key = (approval.id.clone(), relay.to_owned());
        if let Some(end) = self.relayed.update(|relayed| relayed.get(&key).copied()) {
            return Ok(end);
        }
        let end = self.captured(relay, None).await?;
        if approval.state != ApprovalState::Running {
            self.relayed.update(|relayed| {
                if relayed.len() >= RELAYED_MAX {
                    relayed.clear();
                }
                relayed.insert(key, end);
            });
        }
        Ok(end)
    }

    async fn captured(&self, instance: &str, through: Option<Scn>) -> Result<Scn, CommandError> {
        match self.ask_briefly(instance, MigrationRequest::Captured(through)).await? {
            MigrationReply::Captured(scn) => Ok(scn),
            _ => Err(other_release()),
        }
    }

    pub(super) async fn place(&self, name: &DirectionName) -> Result<DirectionReport, CommandError> {
        match self.ask_briefly(&name.to, MigrationRequest::Place(name.clone())).await? {
            MigrationReply::Place(report) => Ok(report),
            _ => Err(other_release()),
        }
    }

    pub(super) async fn ask_briefly(
        &self,
        instance: &str,
        request: MigrationRequest,
    ) -> Result<MigrationReply, CommandError> {
        let answer = timeout(
            ANSWER_MAX + self.router.current.broker_delay(),
            self.router.ask(instance.to_owned(), request),
        )
        .await;
        answer.unwrap_or_else(|_| Err(refused(unserved(instance))))
    }
}

fn explain(
    (name, channel): (&DirectionName, &Channel),
    report: &DirectionReport,
    outstanding: Outstanding,
) -> String {
    let mut lines = report.place.lines.iter().zip(&report.held);
    let held = lines.find(|(line, _)| outstanding == Outstanding::Held(line.id)).map(|(_, held)| held);
    match (held, &report.reason) {
        _ if report.is_paused => {
            format!(
                "channel {name} is paused. Resume it with weft channel resume {} --to {}",
                name.channel, name.to
            )
        }
        (Some(held), _) => match held.number {
            Some(number) => {
                format!("it is waiting for held change {number} (see weft held list): {}", held.why)
            }
            None => format!("its tables are held (see weft held list): {}", held.why),
        },
        (None, Some(reason)) => format!("channel {name} has not reached the end of the migration: {reason}"),
        (None, None) if channel.delay.is_some() => format!(
            "channel {name} applies the migration after its delay. To leave it out of later migrations, use --except {}",
            name.to
        ),
        (None, None) => format!("channel {name} has not reached the end of the migration yet"),
    }
}

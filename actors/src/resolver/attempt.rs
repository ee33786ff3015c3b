//! One attempt to resolve the open conflicts of a key: lock the row, wait for the ledger, decide, and commit
//! the result.

use std::sync::Weak;
use std::time::Duration;

use weft_core::capture::ledger::LedgerView;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    CaseDecision, Close, ConflictCase, Contest, PureRule, Resolution, Rule, Ruling, RulingReason,
    WebhookReplies, WebhookReply, decide_case,
};

use super::args::{ChannelRule, ResolverArgs};
use super::ports::{LockedConflictRow, OpenCase};
use crate::binlog::ledger::SharedLedger;
use crate::ports::TargetError;
use crate::timing::Backoff;

/// How long the ledger may take to pass the binlog position while the row is locked.
pub(super) const FENCE_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum number of webhook requests in one attempt. Further contests are left for the next attempt.
const QUESTIONS_MAX: usize = 16;

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq)]
pub enum AttemptEnd {
    /// These conflicts are closed, and that is committed.
    Closed(Vec<Close>),
    /// Something is still missing, so the case must be tried again.
    Later,
}

/// Tries to resolve a case. The webhook's replies stay in `replies` for the next attempt if this one closes
/// nothing, because a request may take a person's time or have side effects.
///
/// # Errors
/// The instance has failed. The case stays open, or its commit was not acknowledged.
pub async fn resolve_case(
    args: &ResolverArgs,
    case: &OpenCase,
    replies: &mut WebhookReplies,
) -> Result<AttemptEnd, TargetError> {
    let last_write_wins = ChannelRule { rule: Rule::Pure(PureRule::LastWriteWins), asking: None };
    // If the channel's rule was removed, the outcome of last-write-wins stays.
    let channel = args.rules.get(&case.channel).unwrap_or(&last_write_wins);
    // Under the rule `home`: the newest record for which the writers' maps were fetched, and the ranks that they gave.
    let mut ranked: Option<(Option<u64>, Rule)> = None;
    for _ in 0..=QUESTIONS_MAX {
        let session = args.sessions.acquire().await;
        let mut held = args.pending_conflicts.hold(case).await?;
        if !args.ledger.passed(held.server_id(), held.position(), FENCE_TIMEOUT).await {
            held.release().await;
            return Ok(AttemptEnd::Later);
        }
        let (facts, newest) = facts_of(&args.ledger, case.key, &mut *held).await?;
        let last_entry = facts.entries.last().map(|entry| entry.id);
        let needs_ranks = held.fits() && matches!(channel.rule, Rule::Pure(PureRule::Home(_)));
        if needs_ranks && ranked.as_ref().is_none_or(|(entry, _)| *entry != last_entry) {
            held.release().await;
            drop(session);
            let Some(homes) = args.homes.get().and_then(Weak::upgrade) else { break };
            let Some(rule) = homes.rule(&args.instance, &case.table, &facts).await else { break };
            ranked = Some((last_entry, Rule::Pure(rule)));
            continue;
        }
        let hearing = if held.fits() {
            decide_case(&facts, ranked.as_ref().map_or(&channel.rule, |(_, rule)| rule), replies)
        } else {
            CaseDecision::Resolution(Resolution::all(
                &facts.entries,
                Ruling::Abandoned,
                RulingReason::DoesNotFit,
            ))
        };
        match hearing {
            CaseDecision::Resolution(ruled) => return settle(args, case, held, ruled, newest).await,
            CaseDecision::Wait => {
                held.release().await;
                return Ok(AttemptEnd::Later);
            }
            CaseDecision::Ask(contest) => {
                held.release().await;
                drop(session);
                let reply = ask(args, channel, case, &contest).await;
                replies.insert(contest.entry, (contest.standing.version, reply));
            }
        }
    }
    Ok(AttemptEnd::Later)
}

/// The case of a locked row, and the row's newest version. The ledger must have passed the position of the
/// lock.
pub(super) async fn facts_of(
    ledger: &SharedLedger,
    key: KeyHash,
    held: &mut dyn LockedConflictRow,
) -> Result<(ConflictCase, Option<Version>), TargetError> {
    let entries = held.entries().await?;
    let ledger = ledger.read();
    Ok((ConflictCase::new(key, entries, held.row(), &*ledger), ledger.newest(&key)))
}

/// Writes the resolution, checks the ledger once more, and commits.
async fn settle(
    args: &ResolverArgs,
    case: &OpenCase,
    mut held: Box<dyn LockedConflictRow>,
    mut ruled: Resolution,
    newest: Option<Version>,
) -> Result<AttemptEnd, TargetError> {
    if let Err(why) = held.write(&ruled).await? {
        ruled = ruled.abandoned(why);
        if held.write(&ruled).await?.is_err() {
            held.release().await;
            return Ok(AttemptEnd::Later);
        }
    }
    let is_done = commit_unless_changed(&args.ledger, &case.key, held, newest).await?;
    Ok(if is_done { AttemptEnd::Closed(ruled.closes) } else { AttemptEnd::Later })
}

/// Commits the writes. Returns false, and rolls back, if the row may have changed in the meantime.
///
/// A missing row cannot be fully locked. Another session may have inserted and deleted it since, or deleted
/// it once more. Now that it is written, one more check of the ledger is enough.
pub(super) async fn commit_unless_changed(
    ledger: &SharedLedger,
    key: &KeyHash,
    mut held: Box<dyn LockedConflictRow>,
    newest: Option<Version>,
) -> Result<bool, TargetError> {
    let now = held.position_now().await?;
    if now != held.position() {
        let passed = ledger.passed(held.server_id(), now, FENCE_TIMEOUT).await;
        if !passed || ledger.newest(key) != newest {
            held.release().await;
            return Ok(false);
        }
    }
    held.commit().await?;
    Ok(true)
}

/// Calls the webhook, with as many retries as the channel allows.
async fn ask(args: &ResolverArgs, channel: &ChannelRule, case: &OpenCase, contest: &Contest) -> WebhookReply {
    let Some(asking) = &channel.asking else { return WebhookReply::Nothing };
    let _permit = asking.permits.acquire().await;
    let mut backoff = Backoff::default();
    for tried in 0..=asking.retries {
        if tried > 0 {
            tokio::time::sleep(backoff.next(rand::random())).await;
        }
        match asking.arbiter.ask(case, contest).await {
            Ok(winner) => return WebhookReply::Winner(winner),
            Err(error) => {
                args.metrics.ask_failed(&case.channel, error);
                tracing::debug!(channel = case.channel, table = %case.table, %error, "the webhook did not decide");
            }
        }
    }
    args.metrics.fell_back(&case.channel);
    tracing::warn!(
        channel = case.channel,
        table = %case.table,
        conflict = contest.entry,
        "the webhook did not resolve a conflict, so its fallback rule is used"
    );
    WebhookReply::Nothing
}

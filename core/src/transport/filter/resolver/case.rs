//! Decides the open conflicts of one key. A *case* is that key's records in the conflict log, together with
//! the current row and what the ledger knows about it.
//!
//! The result says which conflicts are closed, and whether a row that lost by last-write-wins is written
//! again.

mod ancestry;
mod compensating_writes;

use std::collections::{BTreeMap, BTreeSet};

use super::Row;
use super::rule::{Claim, Contest, Rule, Winner};
use crate::capture::ledger::LedgerView;
use crate::capture::ledger::compensations::stands_for;
use crate::capture::stamp::OVERTURNED;
use crate::common::key_hash::{KeyHash, last_verdict, overwritten, verdict_for};
use crate::common::scn::Scn;
use crate::common::version::Version;
use crate::transport::filter::resolver::ruling_reason::RulingReason;
use crate::transport::filter::verdict::Verdict;

/// How long a conflict waits, in microseconds, for the base of its incoming change to arrive through another
/// channel.
///
/// Without that base it is unknown whether there is a conflict at all. After this time the last write stays,
/// because open conflicts would delay the others of their channel.
pub const BASE_WAIT_US: u64 = 60_000_000;

/// One record of the conflict log.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The ids of one key's records rise in the order in which they were decided.
    pub id: u64,
    /// The SCN of the incoming change.
    pub scn: Scn,
    /// Microseconds since it was recorded.
    pub age_us: u64,
    pub incoming: ConflictingRow,
    /// The version that the incoming change overwrote at its origin.
    pub base: Option<Version>,
    pub local: ConflictingRow,
    /// The outcome by last-write-wins: `IncomingWon` or `LocalWon`.
    pub verdict: Verdict,
    pub ruling: Ruling,
    /// If the ruling is `Overturned`, the change whose row was written again.
    pub stands_for: Option<Version>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ConflictingRow {
    pub version: Version,
    /// `None` if the row was deleted.
    pub row: Option<Row>,
}

impl Entry {
    pub(super) fn winner(&self) -> &ConflictingRow {
        if self.verdict == Verdict::IncomingWon { &self.incoming } else { &self.local }
    }

    pub(super) fn loser(&self) -> &ConflictingRow {
        if self.verdict == Verdict::IncomingWon { &self.local } else { &self.incoming }
    }

    fn came_in_and_lost(&self) -> bool {
        self.verdict == Verdict::LocalWon
    }

    fn is_open(&self) -> bool {
        self.ruling == Ruling::Open
    }
}

/// What became of a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ruling {
    /// The channel has no rule but last-write-wins, or the rule does not apply.
    None,
    Open,
    /// The outcome of last-write-wins stays, because the rule agrees or there was no real conflict.
    Upheld,
    /// The row that lost was written again.
    Overturned,
    /// Another change or conflict of the row has made this one irrelevant.
    Superseded,
    /// The rule prefers the other row, but that cannot be written.
    Abandoned,
}

impl Ruling {
    /// The rulings that close a conflict, in the order of the metrics.
    pub const GIVEN: [Ruling; 4] =
        [Ruling::Upheld, Ruling::Overturned, Ruling::Superseded, Ruling::Abandoned];

    /// As `weft.conflict` and the metrics spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Ruling::None => "",
            Ruling::Open => "open",
            Ruling::Upheld => "upheld",
            Ruling::Overturned => OVERTURNED,
            Ruling::Superseded => "superseded",
            Ruling::Abandoned => "abandoned",
        }
    }

    /// Reads what `as_str` spells; anything else is `None`.
    pub fn from_text(text: &str) -> Ruling {
        let given = Ruling::GIVEN.into_iter().chain([Ruling::Open]);
        given.into_iter().find(|ruling| ruling.as_str() == text).unwrap_or(Ruling::None)
    }
}

/// All records of one key and its current row, read while the row is locked.
#[derive(Debug, Clone, PartialEq)]
pub struct ConflictCase {
    /// In the order of their ids. Closed conflicts are included as far back as they are kept.
    pub entries: Vec<Entry>,
    /// The ledger's newest version of the key, or the change which that [`stands_for`]. It is `None` if the
    /// row has not changed within the conflict window.
    pub newest: Option<Version>,
    /// The version of the last resolver write to the row, or `None` if there was none within the conflict
    /// window.
    pub last_verdict: Option<Version>,
    /// Maps those versions of this case that are resolver writes to the changes whose rows they wrote. The
    /// ledger forgets an entry together with its change.
    pub verdicts: BTreeMap<Version, Version>,
    /// For each instance in the records, the version up to which its changes are
    /// [overwritten](super::overwritten_by).
    pub overwritten: Vec<Version>,
    /// The row in the table, or `None` if there is none.
    pub row: Option<Row>,
}

/// A webhook's reply about one contest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WebhookReply {
    Winner(Winner),
    /// No attempt brought a usable reply.
    Nothing,
}

/// For each record id, the version of the current winner when the webhook was asked, and its reply.
pub type WebhookReplies = BTreeMap<u64, (Version, WebhookReply)>;

/// What to do with a case.
#[derive(Debug, Clone, PartialEq)]
pub enum CaseDecision {
    /// A change that the decision needs is still in transit.
    Wait,
    /// Unlock the row, ask the webhook, and decide again with its reply.
    Ask(Box<Contest>),
    /// Write the row and close the conflicts, in one transaction.
    Resolution(Resolution),
}

/// The resolution of a case.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Resolution {
    /// The record whose losing row is written, or `None` if the table stays as it is.
    pub write: Option<u64>,
    pub closes: Vec<Close>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Close {
    pub entry: u64,
    pub ruling: Ruling,
    pub why: RulingReason,
    /// If the ruling is `Overturned`, the change whose row is written.
    pub stands_for: Option<Version>,
}

impl Resolution {
    /// Closes all open conflicts in the same way, and writes nothing.
    pub fn all(entries: &[Entry], ruling: Ruling, why: RulingReason) -> Resolution {
        Resolution::of(entries.iter().filter(|entry| entry.is_open()), ruling, why)
    }

    fn of<'a>(entries: impl IntoIterator<Item = &'a Entry>, ruling: Ruling, why: RulingReason) -> Resolution {
        let close = |entry: &Entry| Close { entry: entry.id, ruling, why, stands_for: None };
        Resolution { write: None, closes: entries.into_iter().map(close).collect() }
    }

    /// This resolution for the case that the row could not be written. The table stays as last-write-wins
    /// left it.
    pub fn abandoned(&self, why: RulingReason) -> Resolution {
        let close = |close: &Close| match close.ruling {
            Ruling::Overturned => Close { ruling: Ruling::Abandoned, why, stands_for: None, ..*close },
            _ => *close,
        };
        Resolution { write: None, closes: self.closes.iter().map(close).collect() }
    }
}

/// Whether the resolver must decide a conflict, which is so if applications at different sites made the two
/// changes. Evictions are always decided by version. Of two changes from one site, the later has seen the
/// earlier, and can lose only to a compensating write.
pub fn opens(verdict: Verdict, incoming: Version, local: Option<Version>) -> bool {
    let (winner, loser) = match (verdict, local) {
        (Verdict::IncomingWon, Some(local)) => (incoming, local),
        (Verdict::LocalWon, Some(local)) => (local, incoming),
        _ => return false,
    };
    !winner.removed && !loser.removed && (winner.origin != loser.origin || winner <= loser)
}

/// Decides a case by the rule, from everything that is known.
///
/// `replies` are the webhook's replies since the first attempt at this case. The webhook is not asked again
/// about a contest that has changed since its reply. The newer change stays in that case.
pub fn decide_case(case: &ConflictCase, rule: &Rule, replies: &WebhookReplies) -> CaseDecision {
    let open: Vec<&Entry> = case.entries.iter().filter(|entry| case.is_due(entry)).collect();
    let Some(last) = open.last() else { return CaseDecision::Resolution(Resolution::default()) };
    let void = |why| CaseDecision::Resolution(Resolution::of(open.iter().copied(), Ruling::Superseded, why));
    let Some(newest) = case.newest else { return void(RulingReason::Expired) };
    let left = if last.is_repeat() { newest } else { last.winner().version };
    // A later change from the winner's own site only continues the winner's history, and has seen no more
    // than the winner had.
    if newest.removed || newest < left || newest.origin != left.origin {
        return void(RulingReason::NewerChange);
    }
    if open.iter().any(|entry| entry.age_us < BASE_WAIT_US && case.lacks_base(entry)) {
        return CaseDecision::Wait;
    }
    case.judge(&open, rule, replies, (newest, left))
}

impl ConflictCase {
    /// The case of a locked row. The ledger must have passed the binlog position at which the row was locked.
    pub fn new(key: KeyHash, entries: Vec<Entry>, row: Option<Row>, ledger: &dyn LedgerView) -> ConflictCase {
        let sides = entries.iter().flat_map(|entry| [entry.incoming.version, entry.local.version]);
        let origins: BTreeSet<_> = sides.clone().map(|version| version.origin).collect();
        let newest = ledger.newest(&key).map(|newest| stands_for(key, newest, ledger));
        let as_verdict = |version| Some((version, ledger.newest(&verdict_for(key, version))?));
        ConflictCase {
            verdicts: sides.chain(newest).filter_map(as_verdict).collect(),
            entries,
            newest,
            last_verdict: ledger.newest(&last_verdict(key)),
            overwritten: origins
                .iter()
                .filter_map(|origin| ledger.newest(&overwritten(key, *origin)))
                .collect(),
            row,
        }
    }

    /// The base of the incoming change, if the change may have overtaken it.
    fn overtaken(&self, entry: &Entry) -> Option<Version> {
        let base = entry.base.filter(|base| *base != entry.incoming.version || entry.is_of_compensation())?;
        (base > entry.local.version || self.may_follow_verdict(base, entry)).then_some(base)
    }

    /// Whether the incoming change is based on one that has not yet arrived through its own channel.
    fn lacks_base(&self, entry: &Entry) -> bool {
        self.overtaken(entry).is_some_and(|base| !self.has_come(base))
    }

    /// Whether the conflict must be decided now: it is open, or it was closed for lack of a change that has
    /// now arrived. Of one site's losing changes, the last represents all.
    fn is_due(&self, entry: &Entry) -> bool {
        let gets_base = |early: &Entry| {
            let mut come = self.entries.iter().filter(|other| other.is_open() && !other.is_of_compensation());
            self.overtaken(early).is_some_and(|base| come.any(|other| other.incoming.version == base))
        };
        let origin = entry.incoming.version.origin;
        let mut line = self
            .entries
            .iter()
            .filter(|other| other.incoming.version.origin == origin && !other.is_of_compensation());
        match entry.ruling {
            Ruling::Open => true,
            Ruling::Upheld if entry.came_in_and_lost() => {
                line.clone().all(|other| other.id <= entry.id)
                    && line.any(|early| early.came_in_and_lost() && gets_base(early))
            }
            Ruling::Upheld => gets_base(entry),
            _ => false,
        }
    }

    fn judge(
        &self,
        open: &[&Entry],
        rule: &Rule,
        replies: &WebhookReplies,
        (newest, left): (Version, Version),
    ) -> CaseDecision {
        let in_table = self.claim(newest, self.row.as_ref());
        let mut standing = in_table.clone();
        let mut left = self.claim(left, self.row.as_ref());
        let (void, claims): (Vec<&Entry>, Vec<&Entry>) =
            open.iter().partition(|entry| self.has_no_claim(entry, open));
        let mut losers: Vec<(&Entry, Claim)> =
            claims.into_iter().map(|entry| (entry, self.challenger(entry))).collect();
        losers.sort_by_key(|(entry, claim)| (!entry.has_jumped(), claim.version, entry.id));
        let mut ruled = Resolution::of(void, Ruling::Upheld, RulingReason::Followed);
        let mut written: Option<usize> = None;
        for (entry, challenger) in &losers {
            let is_other =
                |other: &Claim| (other.version, other.lost_in) != (challenger.version, challenger.lost_in);
            let gone_on = losers.iter().any(|(_, other)| is_other(other) && self.follows(other, challenger));
            let (winner, why) = if entry.has_jumped() && standing.version == entry.incoming.version {
                left = challenger.clone();
                (Winner::Challenger, RulingReason::LastWriteWins)
            } else if gone_on || self.follows(&standing, challenger) || self.follows(&left, challenger) {
                (Winner::Standing, RulingReason::Followed)
            } else if challenger.row == standing.row {
                (Winner::Standing, RulingReason::SameRow)
            } else if self.follows(challenger, &standing) {
                (Winner::Challenger, RulingReason::Followed)
            } else if self.is_overwritten(challenger) {
                (Winner::Standing, RulingReason::Followed)
            } else if self.lacks_base(entry) {
                (Winner::Standing, RulingReason::BaseMissing)
            } else {
                let contest = Contest {
                    entry: entry.id,
                    scn: entry.scn,
                    challenger_came_in: entry.came_in_and_lost(),
                    standing: standing.clone(),
                    challenger: challenger.clone(),
                };
                match judge_by(rule, &contest, replies) {
                    Some(judged) => judged,
                    None => return CaseDecision::Ask(Box::new(contest)),
                }
            };
            if why == RulingReason::NewerChange {
                let ruling = Ruling::Superseded;
                ruled.closes.push(Close { entry: entry.id, ruling, why, stands_for: None });
                continue;
            }
            let mut ruling = Ruling::Upheld;
            if winner == Winner::Challenger {
                standing = challenger.clone();
                ruling = Ruling::Overturned;
                // Only the last winner is written. An earlier one has lost to it.
                if let Some(before) = written.replace(ruled.closes.len()) {
                    let before: &mut Close = &mut ruled.closes[before];
                    (before.ruling, before.stands_for) = (Ruling::Superseded, None);
                }
                ruled.write = Some(entry.id);
            }
            let stands_for = (ruling == Ruling::Overturned).then_some(challenger.stands_for);
            ruled.closes.push(Close { entry: entry.id, ruling, why, stands_for });
        }
        // A compensating write has beaten a later change, and the rule prefers its original change anyway.
        let is_there = standing.stands_for == in_table.stands_for && self.follows(&in_table, &standing);
        if let Some(close) = written.filter(|_| is_there).map(|at| &mut ruled.closes[at]) {
            (close.ruling, close.stands_for, ruled.write) = (Ruling::Upheld, None, None);
        }
        CaseDecision::Resolution(ruled)
    }
}

/// Returns `None` if the webhook has not been asked yet.
fn judge_by(rule: &Rule, contest: &Contest, replies: &WebhookReplies) -> Option<(Winner, RulingReason)> {
    match rule {
        Rule::Pure(rule) => Some(rule.judge(contest)),
        Rule::Webhook { fallback } => Some(match *replies.get(&contest.entry)? {
            (standing, _) if standing != contest.standing.version => {
                (Winner::Standing, RulingReason::NewerChange)
            }
            (_, WebhookReply::Winner(winner)) => (winner, RulingReason::Webhook),
            (_, WebhookReply::Nothing) => (fallback.judge(contest).0, RulingReason::Fallback),
        }),
    }
}

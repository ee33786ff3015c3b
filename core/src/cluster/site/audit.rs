//! The audit log, which records who changed what. It is part of the site's shared state, so every node of the
//! site has it.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// The log keeps this many records, and drops the oldest first.
pub const RECORDS_MAX: usize = 1000;
/// The limit on records of refused changes, so that a user with few privileges cannot push the other records
/// out.
pub const REFUSED_MAX: usize = 100;
/// The limit on each text of a record in bytes. Longer texts are truncated.
pub const TEXT_BYTES_MAX: usize = 500;
/// The limit for the detail and the outcome, which list changed keys and quote statements.
pub const DETAIL_BYTES_MAX: usize = 4000;

/// The prefix of a refused change's outcome.
const REFUSED: &str = "refused: ";

/// A change that somebody requested from a node. No text contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// A random id. It is needed because a record is written twice, before the change and after it.
    pub id: u64,
    /// When it began, in milliseconds since 1970 UTC, by the node's clock.
    pub time_ms: u64,
    /// The name of the token, or `loopback` if no token is required.
    pub who: String,
    /// The node that received the request.
    pub node: String,
    /// What was done, such as `pause`.
    pub action: String,
    /// The object of the action, such as `channel orders`.
    pub subject: String,
    pub detail: String,
    /// This is `None` while the change is running, or if the node stopped during it.
    pub outcome: Option<String>,
    /// What the change did, if the history shows such changes. Release e7a59f37 ignores this field and never sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<Box<AuditEffect>>,
}

/// What a completed change did, for code that must not depend on the wording of its record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum AuditEffect {
    Configured,
    /// A held change was passed or skipped.
    Decided {
        channel: String,
        number: u32,
        is_skip: bool,
    },
    /// Several held changes and waiting statements were passed with one request.
    PassedTogether {
        channels: BTreeSet<String>,
        count: u64,
    },
    /// An effect that only a later release knows.
    #[serde(other)]
    Unknown,
}

impl Record {
    /// Returns the record with a refusal as its outcome.
    #[must_use]
    pub fn refused(self, why: &dyn Display) -> Record {
        Record { outcome: Some(format!("{REFUSED}{why}")), ..self }
    }

    pub fn is_refused(&self) -> bool {
        self.outcome.as_ref().is_some_and(|outcome| outcome.starts_with(REFUSED))
    }

    /// Adds the effect that the texts of a record from release e7a59f37 imply.
    ///
    /// That release stored no effect. The texts below are its formats, and must not follow later changes of
    /// wording.
    fn with_implied_effect(self) -> Record {
        if self.effect.is_some() || self.outcome.is_none() || self.is_refused() {
            return self;
        }
        let held = self.subject.strip_prefix("held ").and_then(|number| number.parse::<u32>().ok());
        let effect = match (held, self.detail.split_once(' ')) {
            (_, Some(("+" | "-" | "~", _))) => AuditEffect::Configured,
            (Some(number), Some((channel, _))) => {
                AuditEffect::Decided { channel: channel.to_owned(), number, is_skip: self.action == "skip" }
            }
            _ => return self,
        };
        Record { effect: Some(Box::new(effect)), ..self }
    }

    /// Truncates every text to its limit.
    #[must_use]
    pub fn cut(mut self) -> Record {
        let short = [&mut self.who, &mut self.node, &mut self.action, &mut self.subject];
        let long =
            [&mut self.detail].into_iter().chain(&mut self.outcome).map(|text| (text, DETAIL_BYTES_MAX));
        for (text, limit) in short.into_iter().map(|text| (text, TEXT_BYTES_MAX)).chain(long) {
            if text.len() > limit {
                text.truncate(text.floor_char_boundary(limit - '…'.len_utf8()));
                text.push('…');
            }
        }
        self
    }
}

/// The most recent changes, in the order in which the site recorded them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Record>")]
pub struct Audit(VecDeque<Record>);

/// The records of a stored snapshot.
impl From<Vec<Record>> for Audit {
    fn from(stored: Vec<Record>) -> Audit {
        Audit(stored.into_iter().map(Record::with_implied_effect).collect())
    }
}

impl Audit {
    /// Adds a record, or the outcome of an existing one. Returns `false` if nothing was new.
    pub(super) fn note(&mut self, record: Record) -> bool {
        // The entry may come from the stored Raft log, or from a node that is not upgraded yet.
        let record = record.with_implied_effect();
        match self.0.iter_mut().rev().find(|known| known.id == record.id) {
            Some(known) if known.outcome.is_none() && record.outcome.is_some() => *known = record,
            Some(_) => return false,
            None => self.0.push_back(record),
        }
        self.make_room();
        true
    }

    /// Drops the oldest refusal if there are too many refusals, or else the oldest record if there are too
    /// many records.
    fn make_room(&mut self) {
        if self.0.iter().filter(|record| record.is_refused()).count() > REFUSED_MAX {
            let oldest = self.0.iter().position(Record::is_refused);
            self.0.remove(oldest.expect("there are some"));
        } else if self.0.len() > RECORDS_MAX {
            self.0.pop_front();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the records, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: u64, outcome: Option<&str>) -> Record {
        Record {
            id,
            time_ms: 1,
            who: "oncall".into(),
            node: "sh-1".into(),
            action: "pause".into(),
            subject: "channel orders".into(),
            detail: String::new(),
            outcome: outcome.map(str::to_owned),
            effect: None,
        }
    }

    #[test]
    fn records_of_earlier_and_later_releases_open() {
        let mut json = serde_json::to_value(record(1, Some("done"))).expect("plain data");
        assert!(json.get("effect").is_none());
        assert_eq!(serde_json::from_value::<Record>(json.clone()).ok(), Some(record(1, Some("done"))));
        json["effect"] = serde_json::json!({ "kind": "not_invented_yet", "with": 1 });
        let later: Record = serde_json::from_value(json).expect("it opens");
        assert_eq!(later.effect.as_deref(), Some(&AuditEffect::Unknown));
    }

    #[test]
    fn records_of_release_e7a59f37_get_their_effects_from_a_snapshot_and_from_the_log() {
        let decided =
            |is_skip| Some(AuditEffect::Decided { channel: "orders".to_owned(), number: 658_233, is_skip });
        let held = "orders to bj.main: TRUNCATE shop.carts";
        let cases = [
            (
                "apply",
                "configuration",
                "+ channels.a.shards = 2",
                Some("done"),
                Some(AuditEffect::Configured),
            ),
            (
                "remove",
                "channel a",
                "- channels.a",
                Some("not everywhere: bj"),
                Some(AuditEffect::Configured),
            ),
            ("set", "channel a", "~ channels.a.shards", Some("done"), Some(AuditEffect::Configured)),
            ("pass", "held 658233", held, Some("done"), decided(false)),
            ("skip", "held 658233", held, Some("done"), decided(true)),
            ("apply", "configuration", "", Some("done"), None),
            ("apply", "configuration", "+ channels.a.shards = 2", None, None),
            ("pass", "held 658233", held, Some("refused: no"), None),
            ("skip", "channel orders", "to bj.main", Some("done"), None),
        ];
        for (action, subject, detail, outcome, expected) in cases {
            let stored = serde_json::json!([{
                "id": 1, "time_ms": 1, "who": "oncall", "node": "sh-1",
                "action": action, "subject": subject, "detail": detail, "outcome": outcome,
            }]);
            let from_snapshot: Audit = serde_json::from_value(stored.clone()).expect("it opens");
            let effects: Vec<_> = from_snapshot.newest().map(|record| record.effect.as_deref()).collect();
            assert_eq!(effects, [expected.as_ref()], "{stored}");

            let mut from_log = Audit::default();
            assert!(from_log.note(serde_json::from_value(stored[0].clone()).expect("it opens")));
            assert_eq!(from_log, from_snapshot);
            // That release must still read the next snapshot, which has to be a plain list.
            assert!(serde_json::to_value(&from_log).expect("plain data").is_array());
        }
    }

    #[test]
    fn what_became_of_a_change_takes_its_place_and_a_late_repetition_does_not_undo_it() {
        let mut audit = Audit::default();
        assert!(audit.note(record(1, None)) && audit.note(record(2, None)));
        assert!(audit.note(record(1, Some("done"))));
        assert!(!audit.note(record(1, None)) && !audit.note(record(1, Some("done"))));
        let kept: Vec<_> = audit.newest().map(|record| (record.id, record.outcome.as_deref())).collect();
        assert_eq!(kept, [(2, None), (1, Some("done"))]);
    }

    #[test]
    fn the_oldest_changes_go_first() {
        let mut audit = Audit::default();
        assert!((0..=RECORDS_MAX as u64).all(|id| audit.note(record(id, None))));
        assert_eq!(
            (audit.newest().count(), audit.newest().last().map(|record| record.id)),
            (RECORDS_MAX, Some(1))
        );
    }

    #[test]
    fn refusals_push_out_each_other_and_no_change_that_was_made() {
        let mut audit = Audit::default();
        assert!(audit.note(record(0, Some("done"))) && audit.note(record(1, None)));
        for id in 2..2 + 2 * RECORDS_MAX as u64 {
            assert!(audit.note(record(id, None).refused(&"no")));
        }
        // A change that was running is refused as well.
        assert!(audit.note(record(1, None).refused(&"no")));
        let kept: Vec<_> = audit.newest().map(|record| record.id).collect();
        assert_eq!((kept.len(), kept.last()), (1 + REFUSED_MAX, Some(&0)));
    }

    #[test]
    fn long_texts_are_cut_between_letters() {
        let cut = Record { detail: "é".repeat(DETAIL_BYTES_MAX), ..record(1, None) }.cut();
        assert!(cut.detail.len() <= DETAIL_BYTES_MAX && cut.detail.ends_with("é…"), "{}", cut.detail);
        assert_eq!(record(1, Some("done")).cut(), record(1, Some("done")));
    }
}

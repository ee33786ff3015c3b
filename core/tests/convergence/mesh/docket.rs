//! A model of a deciding site's conflict log, which passes its open conflicts to the real resolver logic.

use weft_core::apply::applier::step::ConflictRecord;
use weft_core::capture::ledger::Ledger;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    self, CaseDecision, ConflictCase, ConflictingRow, Entry, PureRule, Rule, Ruling, WebhookReplies,
    decide_case,
};
use weft_core::transport::filter::verdict::Verdict;

use super::kept::{Columns, Kept};
use super::table::Row;
use super::world::tell;

/// Of one row.
#[derive(Debug, Clone, Default)]
pub struct PendingConflicts {
    pub entries: Vec<Entry>,
    /// The row that lost in each.
    losers: Vec<Option<Row>>,
}

impl PendingConflicts {
    pub fn record(&mut self, record: &ConflictRecord, local: Option<Row>, kept: &Kept) {
        let incoming = record.incoming.map(|image| Row::read(record.delivery.transaction.bytes(image)));
        let side = |version, row, columns| ConflictingRow { version, row: texts(row, columns) };
        let entry = Entry {
            id: self.entries.len() as u64,
            scn: record.scn,
            age_us: 0,
            incoming: side(record.incoming_version, incoming, kept.at_source),
            base: record.base,
            local: side(record.local_version.expect("it has met one"), local, kept.here),
            verdict: record.verdict,
            ruling: if record.opens() { Ruling::Open } else { Ruling::None },
            stands_for: None,
        };
        tell(|| format!("    {entry:?}"));
        self.entries.push(entry);
        self.losers.push(if record.verdict == Verdict::IncomingWon { local } else { incoming });
    }

    pub fn has_open(&self) -> bool {
        self.entries.iter().any(|entry| entry.ruling == Ruling::Open)
    }

    /// Ages the conflicts, so that none waits any longer for a change in transit.
    pub fn lose_patience(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.age_us = u64::MAX);
    }

    /// Closes the conflicts that can be decided. If the rule prefers another row, returns that row and the
    /// change that first wrote it.
    pub fn decide_case(
        &mut self,
        rule: &PureRule,
        (key, row): (KeyHash, Option<Row>),
        columns: Columns,
        ledger: &Ledger,
    ) -> Option<(Option<Row>, Option<Version>)> {
        let case = ConflictCase::new(key, self.entries.clone(), texts(row, columns), ledger);
        let CaseDecision::Resolution(ruled) =
            decide_case(&case, &Rule::Pure(rule.clone()), &WebhookReplies::new())
        else {
            return None;
        };
        for close in &ruled.closes {
            tell(|| format!("    {close:?}"));
            let entry = &mut self.entries[close.entry as usize];
            (entry.ruling, entry.stands_for) = (close.ruling, close.stands_for);
        }
        ruled.write.map(|entry| (self.losers[entry as usize], self.entries[entry as usize].stands_for))
    }
}

fn texts(row: Option<Row>, columns: Columns) -> Option<resolver::Row> {
    let values = [("n", row?.n), ("further", columns.into())];
    Some(values.map(|(name, value)| (name.to_owned(), Some(value.to_string()))).into())
}

//! The conflict log of a site that decides by a rule, and its hearings.

use weft_core::filter::referee::{
    self, Answers, Case, ConflictingRow, Entry, Hearing, PureRule, Rule, Ruling, hear,
};
use weft_core::filter::verdict::Verdict;
use weft_core::key_hash::KeyHash;
use weft_core::ledger::Ledger;
use weft_core::sink::step::ConflictRecord;
use weft_core::version::Version;

use super::kept::{Columns, Kept};
use super::table::Row;
use super::world::tell;

/// Of one row.
#[derive(Debug, Clone, Default)]
pub struct Docket {
    pub entries: Vec<Entry>,
    /// The row that lost in each.
    losers: Vec<Option<Row>>,
}

impl Docket {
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

    /// No conflict waits any longer for what is under way.
    pub fn lose_patience(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.age_us = u64::MAX);
    }

    /// Closes what can be judged. Gives what the row is to become, if the rule wants another, and by which change.
    pub fn hear(
        &mut self,
        rule: &PureRule,
        (key, row): (KeyHash, Option<Row>),
        columns: Columns,
        ledger: &Ledger,
    ) -> Option<(Option<Row>, Option<Version>)> {
        let case = Case::new(key, self.entries.clone(), texts(row, columns), ledger);
        let Hearing::Ruled(ruled) = hear(&case, &Rule::Pure(rule.clone()), &Answers::new()) else {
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

fn texts(row: Option<Row>, columns: Columns) -> Option<referee::Row> {
    let values = [("n", row?.n), ("further", columns.into())];
    Some(values.map(|(name, value)| (name.to_owned(), Some(value.to_string()))).into())
}

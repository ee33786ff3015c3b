//! A model of a deciding site's conflict log, which passes its open conflicts to the real resolver logic.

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

    /// Ages the conflicts, so that none waits any longer for a change in transit.
    pub fn lose_patience(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.age_us = u64::MAX);
    }

    /// Closes the conflicts that can be decided. If the rule prefers another row, returns that row and the
    /// change that first wrote it.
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

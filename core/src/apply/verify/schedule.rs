//! Schedules the comparisons of a channel's unverified tables: which table is compared next, and when a table
//! that is still unverified is retried.
//!
//! In this module, a *mark* is a stored record that a table is unverified.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::unverified::{DoubtCause, StoredDoubt};

/// The wait before the next try doubles from the first value to the second.
const RETRY_FIRST: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// A table, a whole schema (`schema.*`), or with None all tables of the channel.
pub type Subject = Option<TableName>;

/// The marks of one channel at one instance. Times come from any monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct ComparisonSchedule {
    entries: BTreeMap<Subject, ScheduleEntry>,
    /// Marks that a comparison cannot judge. They stay until an operator dismisses them.
    for_operator: Vec<StoredDoubt>,
}

#[derive(Debug, Clone, Default)]
struct ScheduleEntry {
    marks: Vec<StoredDoubt>,
    due: Micros,
    /// Tries in a row that did not clear the marks.
    tries: u32,
    /// Why the last try could not compare the table.
    problem: Option<String>,
}

impl ScheduleEntry {
    /// A difference does not count: each comparison that finds it again renews it.
    fn newest_doubt(&self) -> Option<Micros> {
        self.marks.iter().filter(|mark| mark.cause != DoubtCause::Difference).map(|mark| mark.marked).max()
    }
}

impl ComparisonSchedule {
    /// Replaces the marks with those that are stored now. A table with a new mark is due at once.
    pub fn update(&mut self, marks: impl IntoIterator<Item = StoredDoubt>) {
        let mut before = std::mem::take(&mut self.entries);
        self.for_operator.clear();
        for mark in marks {
            if matches!(mark.cause, DoubtCause::MergedTwice | DoubtCause::TriggerFired) {
                self.for_operator.push(mark);
            } else {
                self.entries.entry(mark.table.clone()).or_default().marks.push(mark);
            }
        }
        for (subject, entry) in &mut self.entries {
            let known = before.remove(subject).filter(|known| known.newest_doubt() >= entry.newest_doubt());
            if let Some(ScheduleEntry { due, tries, problem, .. }) = known {
                (entry.due, entry.tries, entry.problem) = (due, tries, problem);
            }
        }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn marks_of(&self, subject: &Subject) -> &[StoredDoubt] {
        self.entries.get(subject).map_or(&[], |entry| &entry.marks)
    }

    /// All marks, each with the reason why its table could not be compared.
    pub fn marks(&self) -> impl Iterator<Item = (&StoredDoubt, Option<&str>)> {
        self.entries
            .values()
            .flat_map(|entry| entry.marks.iter().map(|mark| (mark, entry.problem.as_deref())))
            .chain(self.for_operator.iter().map(|mark| (mark, None)))
    }

    /// Returns the table that has been due the longest, so that a large table does not keep the others
    /// waiting.
    pub fn next(&self, now: Micros) -> Option<Subject> {
        let due = self.entries.iter().filter(|(_, entry)| entry.due <= now);
        due.min_by_key(|(_, entry)| entry.due).map(|(subject, _)| subject.clone())
    }

    /// A part of the table was compared, and the next part is due at this time.
    pub fn continue_at(&mut self, subject: &Subject, due: Micros) {
        if let Some(entry) = self.entries.get_mut(subject) {
            (entry.due, entry.problem) = (due, None);
        }
    }

    /// The table differs, or could not be compared because of `problem`. The wait is added to `from`.
    pub fn retry(&mut self, subject: &Subject, from: Micros, problem: Option<String>) {
        if let Some(entry) = self.entries.get_mut(subject) {
            let wait = RETRY_FIRST.saturating_mul(2u32.saturating_pow(entry.tries)).min(RETRY_MAX);
            (entry.due, entry.problem) = (from.plus(wait.as_micros() as u64), problem);
            entry.tries = entry.tries.saturating_add(1);
        }
    }

    /// Postpones all tables, because a site is down or a direction is not running.
    pub fn retry_all(&mut self, now: Micros, problem: &str) {
        for entry in self.entries.values_mut() {
            entry.due = entry.due.max(now.plus(RETRY_FIRST.as_micros() as u64));
            entry.problem = Some(problem.to_owned());
        }
    }

    /// Makes the table due at once, because an operator has repaired it or found it equal.
    pub fn hurry(&mut self, subject: &Subject) {
        if let Some(entry) = self.entries.get_mut(subject) {
            (entry.due, entry.tries) = (Micros::ZERO, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str) -> Subject {
        Some(TableName::new("shop", name))
    }

    fn mark(name: &str, cause: DoubtCause, marked: u64) -> StoredDoubt {
        let (since, marked) = (Micros(1), Micros(marked));
        StoredDoubt { channel: None, table: table(name), cause, since, marked, rows: 0, problem: None }
    }

    fn second(second: u64) -> Micros {
        Micros::from_secs(second)
    }

    #[test]
    fn a_doubt_about_sums_is_shown_but_no_comparison_gets_to_clear_it() {
        let mut agenda = ComparisonSchedule::default();
        let applied_twice = mark("a", DoubtCause::AppliedTwice, 1);
        agenda.update([mark("a", DoubtCause::MergedTwice, 1), applied_twice.clone()]);
        assert_eq!((agenda.marks().count(), agenda.marks_of(&table("a"))), (2, &[applied_twice][..]));
        agenda.update([mark("a", DoubtCause::MergedTwice, 1)]);
        assert_eq!((agenda.marks().count(), agenda.next(second(100))), (1, None));
    }

    #[test]
    fn a_large_table_takes_turns_with_the_others() {
        let mut agenda = ComparisonSchedule::default();
        agenda.update(["a", "b"].map(|name| mark(name, DoubtCause::VersionsLost, 1)));
        let mut turns = Vec::new();
        for now in (1..=4).map(second) {
            let subject = agenda.next(now).expect("both are due");
            agenda.continue_at(&subject, now);
            turns.push(subject);
        }
        assert_eq!(turns, ["a", "b", "a", "b"].map(table));
    }

    #[test]
    fn a_table_that_stays_marked_is_tried_less_often_until_an_operator_repairs_it() {
        let mut agenda = ComparisonSchedule::default();
        agenda.update([mark("a", DoubtCause::SkippedChange, 1)]);
        for wait in [2, 4, 8, 16, 30, 30] {
            agenda.retry(&table("a"), second(100), None);
            assert_eq!(
                (agenda.next(second(99 + wait)), agenda.next(second(100 + wait))),
                (None, Some(table("a")))
            );
        }
        agenda.hurry(&table("a"));
        assert_eq!(agenda.next(second(100)), Some(table("a")));
    }

    #[test]
    fn a_new_doubt_is_due_at_once_but_a_difference_that_was_found_again_is_not() {
        let mut agenda = ComparisonSchedule::default();
        agenda.update([mark("a", DoubtCause::SkippedChange, 1)]);
        agenda.retry(&table("a"), second(10), Some("it is held".to_owned()));
        agenda.update([mark("a", DoubtCause::SkippedChange, 1), mark("a", DoubtCause::Difference, 5)]);
        assert_eq!(agenda.next(second(10)), None);
        assert!(agenda.marks().all(|(_, problem)| problem == Some("it is held")));
        agenda.update([mark("a", DoubtCause::SkippedChange, 6)]);
        assert_eq!(agenda.next(second(10)), Some(table("a")));
        agenda.update([]);
        assert!(agenda.is_empty());
    }
}

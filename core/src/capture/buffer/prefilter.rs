//! A fast path for filtering frames. It reads a frame's header in place, and decides whether a reader needs
//! all of the frame or none of it. Most frames are forwarded or skipped whole, and so are never decoded.

use hashbrown::HashMap;

use super::select::TableRule;
use crate::capture::buffer::row_filter::RowFilter;
use crate::common::catalog::CatalogId;
use crate::common::tables::{ArchivedTableName, TableName};
use crate::common::transaction::{ArchivedBody, ArchivedRows, ArchivedTransactionHeader};

/// What a reader wants of a whole transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameMatch {
    All,
    Nothing,
    /// The reader needs part of the frame, or only [`select`](super::select::select) can decide.
    NeedsDecoding,
}

/// Caches the filter's result for each table that has been seen.
#[derive(Debug, Default)]
pub struct TableRuleCache {
    rules: HashMap<CatalogId, (TableName, TableRule)>,
}

impl TableRuleCache {
    /// Gives the same result as [`select`](super::select::select) wherever the header is enough to decide.
    pub fn match_frame(&mut self, header: &ArchivedTransactionHeader, filter: &RowFilter) -> FrameMatch {
        match &header.body {
            ArchivedBody::Rows(rows) if rows.part.is_none() => self.rows(rows, filter),
            _ => FrameMatch::NeedsDecoding,
        }
    }

    fn rows(&mut self, rows: &ArchivedRows, filter: &RowFilter) -> FrameMatch {
        let [table] = rows.tables.as_slice() else { return self.rows_of_many(rows, filter) };
        let rule = self.rule(CatalogId(table.version.0.to_native()), &table.name, filter);
        let slots = rows.rows.slots();
        let wanted = slots.iter().filter(|row| rule.wants_slot(row, filter.target)).count();
        verdict(wanted, slots.len())
    }

    fn rows_of_many(&mut self, rows: &ArchivedRows, filter: &RowFilter) -> FrameMatch {
        for table in rows.tables.iter() {
            self.rule(CatalogId(table.version.0.to_native()), &table.name, filter);
        }
        let slots = rows.rows.slots();
        let wanted = slots.iter().filter(|row| {
            let version = rows.tables.get(row.table()).map(|table| table.version.0);
            let rule = version.and_then(|version| self.rules.get(&CatalogId(version.to_native())));
            rule.is_some_and(|(_, rule)| rule.wants_slot(row, filter.target))
        });
        verdict(wanted.count(), slots.len())
    }

    fn rule(&mut self, id: CatalogId, name: &ArchivedTableName, filter: &RowFilter) -> &TableRule {
        let is_same = |known: &TableName| name.schema == known.schema && name.table == known.table;
        if !self.rules.get(&id).is_some_and(|(known, _)| is_same(known)) {
            let name = TableName::new(name.schema.as_str(), name.table.as_str());
            let rule = TableRule::of(&name, filter);
            self.rules.insert(id, (name, rule));
        }
        &self.rules[&id].1
    }
}

fn verdict(wanted: usize, rows: usize) -> FrameMatch {
    match wanted {
        0 => FrameMatch::Nothing,
        all if all == rows => FrameMatch::All,
        _ => FrameMatch::NeedsDecoding,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::frame::{encode, view};
    use super::super::sample::any_transaction;
    use super::super::select::tests::any_filter;
    use super::super::select::{Selection, select};
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1024))]

        #[test]
        fn a_glance_sees_what_a_close_look_does(
            transactions in prop::collection::vec(any_transaction(), 1..4), filter in any_filter(),
        ) {
            let mut tables = TableRuleCache::default();
            for transaction in &transactions {
                let mut frame = rkyv::util::AlignedVec::<16>::new();
                frame.extend_from_slice(&encode(transaction).expect("a sound transaction"));
                let (_, header) = view(&frame).expect("sound").expect("aligned");
                let selection = select(transaction, &filter);
                match tables.match_frame(header, &filter) {
                    FrameMatch::All => prop_assert_eq!(selection, Selection::All),
                    FrameMatch::Nothing => prop_assert_eq!(selection, Selection::None),
                    FrameMatch::NeedsDecoding => {
                        let whole = transaction.rows().is_some_and(|rows| rows.part.is_none());
                        prop_assert!(!whole || matches!(selection, Selection::Some(_)));
                    }
                }
            }
        }
    }
}

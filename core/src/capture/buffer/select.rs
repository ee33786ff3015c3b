//! Reduces a transaction to the rows that a direction needs, before it is sent. Those are the rows of the
//! channel's tables, except the ones that reach the target by another route.

use bytes::{Bytes, BytesMut};

use crate::capture::binlog::event::set_event_size;
use crate::capture::binlog::rows_index::RowsEventIndex;
use crate::capture::buffer::row_filter::RowFilter;
use crate::capture::ddl::objects::statement::is_wanted;
use crate::common::instance::InstanceId;
use crate::common::tables::TableName;
use crate::common::transaction::packed::ArchivedPackedStamp;
use crate::common::transaction::{
    Body, RowKind, RowStamp, Rows, Span, Transaction, TransactionHeader, names_chosen_table,
};

/// What is left of a transaction for a reader.
#[derive(Debug, Clone, PartialEq)]
pub enum Selection {
    /// All of it: the frame can be sent as it is.
    All,
    /// Nothing; only the position moves.
    None,
    /// The rows wanted, with the raw bytes cut down to them.
    Some(Box<Transaction>),
}

/// Applies the filter.
///
/// A row is sent if its table is selected, it did not originate at the target, and no direct channel from its
/// origin covers its table. Evictions in selected tables are always sent, even to their origin. Rows that are
/// captured only for feeds are never sent.
///
/// The last part of a large transaction is always sent, if necessary without rows, so that the reader learns
/// that the transaction is complete. Earlier parts may be omitted, so the part indexes that a reader sees can
/// have gaps.
///
/// A statement is sent if it names a selected table, or a schema (table `*`) that could contain one. A
/// destructive statement is also sent if its tables are unknown. A statement on a stored object is sent if
/// the filter asks for those. Heartbeats are always sent.
pub fn select(transaction: &Transaction, filter: &RowFilter) -> Selection {
    select_unless(transaction, filter, |_| false)
}

/// Like [`select`], but also omits the rows for which `replaced` returns true.
pub fn select_unless(
    transaction: &Transaction,
    filter: &RowFilter,
    replaced: impl Fn(&RowStamp) -> bool,
) -> Selection {
    match &transaction.header.body {
        Body::Heartbeat { .. } => Selection::All,
        Body::Ddl(ddl) if names_chosen_table(ddl, &filter.tables) || is_wanted(ddl, &filter.tables) => {
            Selection::All
        }
        Body::Ddl(_) => Selection::None,
        Body::Rows(rows) => select_rows(transaction, rows, filter, replaced),
    }
}

fn select_rows(
    transaction: &Transaction,
    rows: &Rows,
    filter: &RowFilter,
    replaced: impl Fn(&RowStamp) -> bool,
) -> Selection {
    let tables: Vec<TableRule> = rows.tables.iter().map(|table| TableRule::of(&table.name, filter)).collect();
    let wanted = |row: &RowStamp| tables[usize::from(row.table)].wants(row, filter.target) && !replaced(row);
    let count = rows.rows.iter().filter(|row| wanted(row)).count();
    let closes = rows.part.is_some_and(|part| part.last);
    if count == 0 && !closes {
        Selection::None
    } else if count == rows.rows.len() {
        Selection::All
    } else {
        Selection::Some(Box::new(cut_down(transaction, rows, wanted)))
    }
}

/// The filter's result for one table, computed once for all its rows.
#[derive(Debug)]
pub(super) struct TableRule {
    chosen: bool,
    /// Origins whose rows of this table reach the target directly.
    direct: Vec<InstanceId>,
}

impl TableRule {
    pub(super) fn of(name: &TableName, filter: &RowFilter) -> TableRule {
        let chosen = filter.tables.chooses(name);
        let covering = filter.direct.iter().filter(|(_, tables)| chosen && tables.chooses(name));
        TableRule { chosen, direct: covering.map(|(origin, _)| *origin).collect() }
    }

    fn wants(&self, row: &RowStamp, target: InstanceId) -> bool {
        !row.is_for_feeds_only() && self.wants_from(row.version.origin, row.kind == RowKind::Evict, target)
    }

    /// Like [`TableRule::wants`], for a row that is read in place.
    pub(super) fn wants_slot(&self, row: &ArchivedPackedStamp, target: InstanceId) -> bool {
        !row.is_for_feeds_only() && self.wants_from(row.origin(), row.kind() == RowKind::Evict, target)
    }

    fn wants_from(&self, origin: InstanceId, evicts: bool, target: InstanceId) -> bool {
        self.chosen && (evicts || (origin != target && !self.direct.contains(&origin)))
    }
}

/// Copies the raw bytes that are still needed into a new buffer.
struct Compaction<'a> {
    from: &'a Transaction,
    events: RowsEventIndex<'a>,
    raw: BytesMut,
    /// The head of the event from which the last image was kept, and where its copy starts.
    head: Option<(&'a [u8], usize)>,
}

impl Compaction<'_> {
    fn keep(&mut self, span: Span) -> Span {
        if span.len == 0 {
            return Span::NONE;
        }
        // The cast is safe, because the copy is not longer than the original bytes.
        let at = self.raw.len() as u32;
        self.raw.extend_from_slice(self.from.bytes(span));
        Span { at, len: span.len }
    }

    /// Copies a row image, after the head of its rows event, which holds the flags.
    fn keep_image(&mut self, span: Span) -> Span {
        if let Some(head) = self.events.head_of(span)
            && self.head.is_none_or(|(last, _)| !std::ptr::eq(last, head))
        {
            self.head = Some((head, self.raw.len()));
            self.raw.extend_from_slice(head);
        }
        let kept = self.keep(span);
        if let Some((_, at)) = self.head {
            set_event_size(&mut self.raw[at..]);
        }
        kept
    }
}

fn cut_down(transaction: &Transaction, rows: &Rows, wanted: impl Fn(&RowStamp) -> bool) -> Transaction {
    let mut kept = rows.keeping(wanted);
    let spans = kept.tables.iter().map(|table| table.table_map);
    let spans = spans.chain(kept.rows.iter().flat_map(|row| [row.before, row.after]));
    let bytes: u64 = spans.map(|span| u64::from(span.len)).sum();
    // Copying overlapping spans could use unbounded memory, so in that case the original bytes are kept.
    let raw = if bytes <= transaction.raw.len() as u64 {
        let (events, raw) = (RowsEventIndex::of(&transaction.raw), BytesMut::with_capacity(bytes as usize));
        let mut compaction = Compaction { from: transaction, events, raw, head: None };
        for table in &mut kept.tables {
            table.table_map = compaction.keep(table.table_map);
        }
        for row in &mut kept.rows {
            row.before = compaction.keep_image(row.before);
            row.after = compaction.keep_image(row.after);
        }
        compaction.raw.freeze()
    } else {
        Bytes::clone(&transaction.raw)
    };
    let TransactionHeader { scn, server_id, ref gtid, commit_time, format, .. } = transaction.header;
    let (gtid, body) = (gtid.clone(), Body::Rows(kept));
    Transaction { header: TransactionHeader { scn, server_id, gtid, commit_time, format, body }, raw }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;
    use proptest::strategy::ValueTree;

    use super::super::frame::{decode, encode};
    use super::super::sample::{ORIGINS, TABLES, any_transaction};
    use super::*;
    use crate::common::key_hash::KeyHash;
    use crate::common::tables::TableFilter;
    use crate::common::transaction::{Ddl, DdlKind};

    /// A row with all that belongs to it, free of places and numbers.
    #[derive(Debug, PartialEq)]
    struct WholeRow {
        stamp: RowStamp,
        name: TableName,
        table_map: Vec<u8>,
        before: Vec<u8>,
        after: Vec<u8>,
        unique: Vec<(KeyHash, bool, bool)>,
        parents: Vec<KeyHash>,
    }

    fn whole_rows(transaction: &Transaction) -> Vec<WholeRow> {
        let rows = transaction.rows().expect("rows");
        let whole = |(index, row): (usize, &RowStamp)| {
            let table = &rows.tables[usize::from(row.table)];
            let unique = rows.unique.iter().filter(|stamp| stamp.row as usize == index);
            let parents = rows.parents.iter().filter(|stamp| stamp.row as usize == index);
            WholeRow {
                stamp: RowStamp { table: 0, before: Span::NONE, after: Span::NONE, ..row.clone() },
                name: table.name.clone(),
                table_map: transaction.bytes(table.table_map).to_vec(),
                before: transaction.bytes(row.before).to_vec(),
                after: transaction.bytes(row.after).to_vec(),
                unique: unique.map(|stamp| (stamp.hash, stamp.after, stamp.changed)).collect(),
                parents: parents.map(|stamp| stamp.hash).collect(),
            }
        };
        rows.rows.iter().enumerate().map(whole).collect()
    }

    pub fn any_filter() -> impl Strategy<Value = RowFilter> {
        let globs = || {
            let choices = vec!["*", "shop.*", "crm.*", "!shop.audit*", "shop.orders", "none.x"];
            prop::collection::vec(prop::sample::select(choices), 0..3).prop_map(TableFilter::new)
        };
        let direct = prop::collection::vec((prop::sample::select(ORIGINS.to_vec()), globs()), 0..3);
        (globs(), prop::sample::select(ORIGINS.to_vec()), direct)
            .prop_map(|(tables, target, direct)| RowFilter { tables, target, direct })
    }

    /// The rule row by row, as the peer link states it.
    fn is_sent(row: &WholeRow, filter: &RowFilter) -> bool {
        let origin = row.stamp.version.origin;
        let direct = filter.direct.iter().any(|(from, tables)| *from == origin && tables.chooses(&row.name));
        filter.tables.chooses(&row.name)
            && !row.stamp.is_for_feeds_only()
            && (row.stamp.kind == RowKind::Evict || (origin != filter.target && !direct))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1024))]

        #[test]
        fn exactly_the_wanted_rows_go_on(transaction in any_transaction(), filter in any_filter()) {
            let Some(rows) = transaction.rows() else { return Ok(()) };
            let all = whole_rows(&transaction);
            let count = all.len();
            let wanted: Vec<WholeRow> = all.into_iter().filter(|row| is_sent(row, &filter)).collect();
            let last = rows.part.is_some_and(|part| part.last);
            match select(&transaction, &filter) {
                Selection::All => prop_assert_eq!(wanted.len(), count),
                Selection::None => prop_assert!(wanted.is_empty() && !last),
                Selection::Some(cut) => {
                    prop_assert!(wanted.len() < count);
                    prop_assert!(!wanted.is_empty() || last);
                    prop_assert_eq!(whole_rows(&cut), wanted);
                    prop_assert!(cut.raw.len() < transaction.raw.len());
                    prop_assert_eq!(cut.completes(), transaction.completes());
                    prop_assert_eq!(&cut.header.gtid, &transaction.header.gtid);
                    prop_assert_eq!(decode(&encode(&cut).expect("sound").into()), Ok(*cut));
                }
            }
        }
    }

    #[test]
    fn overlapping_images_do_not_make_the_raw_bytes_grow() {
        let strategy =
            any_transaction().prop_filter("two tables", |t| t.rows().is_some_and(|r| r.rows.len() > 4));
        let mut runner = proptest::test_runner::TestRunner::deterministic();
        let tree = strategy.new_tree(&mut runner).expect("a sample");
        let mut transaction = tree.current();
        let whole = Span { at: 0, len: transaction.raw.len() as u32 };
        let Body::Rows(rows) = &mut transaction.header.body else { panic!("rows were asked for") };
        for (index, row) in rows.rows.iter_mut().enumerate() {
            (row.before, row.after) = (whole, whole);
            (row.table, row.version.origin) = (0, ORIGINS[index % 2]);
            row.kind = RowKind::Update;
        }
        let filter = RowFilter { tables: TableFilter::new(["*"]), target: ORIGINS[0], direct: Vec::new() };
        let Selection::Some(cut) = select(&transaction, &filter) else { panic!("some rows are wanted") };
        assert_eq!(cut.raw, transaction.raw);
        assert!(cut.rows().is_some_and(|rows| rows.rows.iter().all(|row| row.after == whole)));
    }

    #[test]
    fn a_statement_goes_on_if_it_names_a_chosen_table_or_a_schema_of_one() {
        let filter = RowFilter {
            tables: TableFilter::new(["shop.*"]),
            target: ORIGINS[0],
            direct: vec![(ORIGINS[1], TableFilter::new(["*"]))],
        };
        let named = |names: &[(&str, &str)]| Ddl {
            kind: DdlKind::Destructive,
            schema: "shop".into(),
            statement: String::new(),
            tables: names.iter().map(|(schema, table)| TableName::new(*schema, *table)).collect(),
        };
        assert!(names_chosen_table(&named(&[("crm", "people"), ("shop", "orders")]), &filter.tables));
        assert!(names_chosen_table(&named(&[("shop", "*")]), &filter.tables));
        assert!(!names_chosen_table(&named(&[("crm", "*")]), &filter.tables));
        assert!(names_chosen_table(&named(&[]), &filter.tables), "any table's rows may be gone");
        assert!(!names_chosen_table(&Ddl { kind: DdlKind::Other, ..named(&[]) }, &filter.tables));
        assert!(!names_chosen_table(&named(&[TABLES[2]]), &filter.tables));
    }
}

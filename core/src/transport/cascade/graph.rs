//! The graph of cascading foreign keys among a channel's tables. It finds the *removals* in a transaction,
//! which are the deletes and key changes of parent rows, and keeps them in order with related changes.
//!
//! Tables that such keys connect form a *family*, which has one scheduling key. A removal changes that key,
//! and every other change of a child table refers to it. So removals keep their order against all of these
//! changes, while the others may still overtake each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::checked;
use super::key::{CascadeKey, ReferentialAction, digest, may_change_keys};
use crate::capture::binlog::rows_index::RowsEventIndex;
use crate::capture::binlog::sql::SqlTokens;
use crate::capture::key::KeyHasher;
use crate::common::catalog::{TableVersion, is_same_column};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::note::RowNote;
use crate::common::transaction::{Body, Ddl, ParentSide, ParentStamp, RowKind, RowStamp, Rows, Transaction};
use crate::transport::delivery::Delivery;

/// Names the scheduling key of a family. No index has this name.
const FAMILY: &str = "\0family";

/// The numbers of some rows in their transaction, rising, and what the source did to each.
type SilentRows = SmallVec<[(u32, RowKind); 8]>;

/// The keys of which a table is the child, and those of which it is the parent.
type TableLinks = [Vec<Arc<CascadeKey>>; 2];

#[derive(Debug, Default)]
pub struct CascadeGraph {
    case: NameCase,
    is_two_way: bool,
    is_dormant: bool,
    has_actions: bool,
    mesh: Vec<InstanceId>,
    tables: HashMap<TableName, LinkedTable>,
}

/// A table that is the parent or the child of a cascading key.
#[derive(Debug)]
pub struct LinkedTable {
    pub name: TableName,
    /// The keys of which it is the child.
    pub own: Vec<Arc<CascadeKey>>,
    /// The keys of which it is the parent, in the order in which InnoDB carries them out.
    pub referring: Vec<Arc<CascadeKey>>,
    /// The tables that its keys lead to, in one step or more. They include the table itself if it is part of a cycle.
    pub descendants: BTreeSet<TableName>,
    /// Whether the cascades of deletes in it have the same result in any order. They may not if one key sets a column to
    /// NULL that another key uses.
    pub deletes_commute: bool,
    /// The [`digest`] of its own keys.
    pub digest: u64,
    family: KeyHash,
}

impl CascadeGraph {
    /// `case` is how the server of these keys compares table names.
    pub fn new(keys: impl IntoIterator<Item = CascadeKey>, case: NameCase) -> CascadeGraph {
        let as_compared = |key: CascadeKey| CascadeKey {
            child: case.name(key.child),
            parent: case.name(key.parent),
            ..key
        };
        let mut keys: Vec<Arc<CascadeKey>> = keys.into_iter().map(as_compared).map(Arc::new).collect();
        keys.sort();
        let mut links: BTreeMap<TableName, TableLinks> = BTreeMap::new();
        for key in &keys {
            links.entry(key.child.clone()).or_default()[0].push(Arc::clone(key));
            links.entry(key.parent.clone()).or_default()[1].push(Arc::clone(key));
        }
        let children =
            |table: &TableName| Vec::from_iter(links[table][1].iter().map(|key| key.child.clone()));
        let neighbours = |table: &TableName| {
            Vec::from_iter(links[table][0].iter().map(|key| key.parent.clone()).chain(children(table)))
        };
        let mut families: BTreeMap<TableName, KeyHash> = BTreeMap::new();
        let mut tables = HashMap::new();
        for (name, [own, referring]) in &links {
            if !families.contains_key(name) {
                let family = KeyHasher::new(name, FAMILY).finish().expect("it has no values, and so no NULL");
                families.extend(reached(name, neighbours).into_iter().map(|member| (member, family)));
            }
            let descendants = reached(name, children);
            let deletes_commute = !descendants.iter().any(|table| nulls_a_shared_column(&links[table]));
            let (own, referring, family) = (own.clone(), referring.clone(), families[name]);
            let digest = digest(own.iter().map(Arc::as_ref));
            let table = LinkedTable {
                name: name.clone(),
                own,
                referring,
                descendants,
                deletes_commute,
                digest,
                family,
            };
            tables.insert(name.clone(), table);
        }
        let has_actions = keys.iter().any(|key| key.acts());
        CascadeGraph { case, is_two_way: false, is_dormant: false, has_actions, mesh: Vec::new(), tables }
    }

    /// The graph of a two-way channel, from all foreign keys among its tables.
    pub fn two_way(keys: Vec<CascadeKey>, case: NameCase) -> CascadeGraph {
        CascadeGraph { is_two_way: true, ..CascadeGraph::new(keys, case) }
    }

    /// The same while some node could not read corrections yet. Changes are then applied as the earlier release does, except
    /// for cascades that are not logged, which that release refused.
    #[must_use]
    pub fn dormant(self) -> CascadeGraph {
        CascadeGraph { is_dormant: true, ..self }
    }

    pub fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    /// Whether any of its keys changes rows. Otherwise every change is logged, and no descendant needs a correction.
    pub fn has_actions(&self) -> bool {
        self.has_actions
    }

    /// Names the instances whose changes may overtake each other on the way to the target: those that replicate both ways
    /// with both ends of the direction, and if there are any, its source.
    #[must_use]
    pub fn in_mesh(self, mesh: Vec<InstanceId>) -> CascadeGraph {
        CascadeGraph { mesh, ..self }
    }

    pub fn mesh(&self) -> &[InstanceId] {
        &self.mesh
    }

    pub fn is_two_way(&self) -> bool {
        self.is_two_way
    }

    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns `None` if no cascading key involves the table.
    pub fn table(&self, name: &TableName) -> Option<&LinkedTable> {
        match self.case {
            NameCase::Matters => self.tables.get(name),
            NameCase::Ignored => self.tables.get(&self.case.name(name.clone())),
        }
    }

    /// The tables that cascades may change.
    pub fn children(&self) -> impl Iterator<Item = &TableName> {
        self.tables.values().filter(|table| table.is_cascaded_into()).map(|table| &table.name)
    }

    /// The tables that a removal in this one may change.
    pub fn descendants(&self, name: &TableName) -> BTreeSet<TableName> {
        let acting = |table: &TableName| {
            let referring = self.table(table).into_iter().flat_map(|table| &table.referring);
            Vec::from_iter(referring.filter(|key| key.acts()).map(|key| key.child.clone()))
        };
        reached(name, acting)
    }

    /// Whether the keys must be read again after this statement.
    pub fn may_be_changed_by(&self, ddl: &Ddl) -> bool {
        let is_linked = |name: &TableName| self.table(name).is_some() || name.is_schema() && !self.is_empty();
        let mut words = SqlTokens::new(&ddl.statement);
        !words.accept("TRUNCATE")
            && (ddl.tables.iter().any(is_linked)
                || may_change_keys(&ddl.statement)
                || words.any(|word| word.is("RENAME") || self.is_two_way && word.is("REFERENCES")))
    }

    /// The numbers of the delivery's removals, rising. Its raw bytes must be as they were captured.
    pub fn removals(&self, delivery: &Delivery) -> Vec<u32> {
        let silent = silent_rows(&delivery.transaction);
        let rows = delivery.transaction.rows().into_iter().flat_map(|rows| &rows.rows);
        let is_removal = |row: &&RowStamp| {
            let version = &delivery.tables[usize::from(row.table)];
            is_among(row, &silent)
                && self
                    .table(&version.name)
                    .is_some_and(|table| table.acts_on(&delivery.transaction, version, row))
        };
        rows.filter(is_removal).map(|row| row.row).collect()
    }

    /// The tables that may miss a cascade, because the delivery does not say whether its changes cascaded. Release e7a59f37
    /// leaves that out of a frame that it cuts down. `at_target` gives the name that a table of the source has in this graph.
    pub fn may_miss(
        &self,
        delivery: &Delivery,
        at_target: impl Fn(&TableName) -> TableName,
    ) -> BTreeSet<TableName> {
        let (transaction, mut found) = (&delivery.transaction, BTreeSet::new());
        let Some(rows) = transaction.rows().filter(|_| !self.is_empty()) else { return found };
        let mut events = None;
        for (at, version) in delivery.tables.iter().enumerate() {
            let Some(table) = self.table(&at_target(&version.name)) else { continue };
            let is_unknown = |row: &RowStamp| {
                usize::from(row.table) == at
                    && matches!(row.kind, RowKind::Update | RowKind::Delete)
                    && events
                        .get_or_insert_with(|| RowsEventIndex::of(&transaction.raw))
                        .head_of(row.before)
                        .is_none()
                    && table.acts_on(transaction, version, row)
            };
            if !table.referring.is_empty() && rows.rows.iter().any(is_unknown) {
                found.extend(self.descendants(&table.name));
            }
        }
        found
    }

    /// Transforms a delivery, and then gives its rows the scheduling keys of their families. The flags of its events are read
    /// first, because a transform may move row images out of their events.
    pub fn stamped(
        &self,
        delivery: Arc<Delivery>,
        transform: impl FnOnce(Arc<Delivery>) -> Arc<Delivery>,
    ) -> Arc<Delivery> {
        if self.is_empty() {
            return transform(delivery);
        }
        let silent = if self.is_two_way { SilentRows::new() } else { silent_rows(&delivery.transaction) };
        let mut delivery = transform(if self.is_two_way { self.noted(delivery) } else { delivery });
        let stamps = self.stamps(&delivery, &silent);
        if !stamps.is_empty()
            && let Body::Rows(rows) = &mut Arc::make_mut(&mut delivery).transaction.header.body
        {
            rows.parents.extend(stamps);
            rows.parents.sort_by_key(|stamp| stamp.row);
        }
        delivery
    }

    /// Notes which of the rows of linked tables were checked.
    fn noted(&self, mut delivery: Arc<Delivery>) -> Arc<Delivery> {
        let tables: SmallVec<[Option<&LinkedTable>; 4]> =
            delivery.tables.iter().map(|table| self.table(&table.name)).collect();
        let table = |at: u16| tables[usize::from(at)];
        let cascades = |from: u16, into: u16| {
            table(from)
                .zip(table(into))
                .is_some_and(|(from, into)| into.is_cascaded_into() && from.descendants.contains(&into.name))
        };
        if delivery.is_logged() && tables.iter().any(Option::is_some) {
            let Transaction { header, raw } = &mut Arc::make_mut(&mut delivery).transaction;
            if let Body::Rows(rows) = &mut header.body {
                rows.notes = checked::notes(rows, raw, |at| table(at).is_some(), cascades);
            }
        }
        delivery
    }

    fn stamps(&self, delivery: &Delivery, silent: &[(u32, RowKind)]) -> SmallVec<[ParentStamp; 4]> {
        let tables: SmallVec<[Option<&LinkedTable>; 4]> =
            delivery.tables.iter().map(|table| self.table(&table.name)).collect();
        let stamp = |(row, index): (&RowStamp, u32)| {
            let at = usize::from(row.table);
            let table = tables[at]?;
            let (transaction, version) = (&delivery.transaction, &*delivery.tables[at]);
            let is_removal = match self.is_two_way {
                true => table.reaches_descendants(transaction, version, row),
                false => is_among(row, silent) && table.acts_on(transaction, version, row),
            };
            let side = if is_removal { ParentSide::Parent } else { ParentSide::Child };
            (is_removal || !table.own.is_empty()).then_some(ParentStamp {
                row: index,
                hash: table.family,
                side,
            })
        };
        delivery
            .transaction
            .rows()
            .into_iter()
            .flat_map(|rows| &rows.rows)
            .zip(0..)
            .filter_map(stamp)
            .collect()
    }
}

impl LinkedTable {
    /// Whether one of its own keys changes its rows.
    pub fn is_cascaded_into(&self) -> bool {
        self.own.iter().any(|key| key.acts())
    }

    /// Whether the row of this table at `index` was [stamped](CascadeGraph::stamped) as a removal.
    pub fn is_removal(&self, rows: &Rows, index: u32) -> bool {
        let first = rows.parents.partition_point(|stamp| stamp.row < index);
        let mut stamps = rows.parents[first..].iter().take_while(|stamp| stamp.row == index);
        stamps.any(|stamp| stamp.side == ParentSide::Parent && stamp.hash == self.family)
    }

    /// For a two-way channel: whether the row is a request, or a checked change that removes a value which a
    /// foreign key refers to.
    fn reaches_descendants(&self, transaction: &Transaction, version: &TableVersion, row: &RowStamp) -> bool {
        let after = (row.kind == RowKind::Update).then(|| transaction.bytes(row.after));
        match transaction.rows().and_then(|rows| rows.note(row)) {
            None | Some(RowNote::Restated) => false,
            Some(RowNote::Request) => true,
            Some(_) if row.kind == RowKind::Insert => false,
            Some(_) => self
                .referring
                .iter()
                .any(|key| key.is_removed_by(version, transaction.bytes(row.before), after)),
        }
    }

    /// Whether any key has an action for this delete or update.
    fn acts_on(&self, transaction: &Transaction, version: &TableVersion, row: &RowStamp) -> bool {
        let after = (row.kind == RowKind::Update).then(|| transaction.bytes(row.after));
        self.referring
            .iter()
            .any(|key| key.action_on(version, transaction.bytes(row.before), after).is_some())
    }
}

/// The deletes and updates whose referential actions, if they had any, are not in the binlog.
fn silent_rows(transaction: &Transaction) -> SilentRows {
    let rows = transaction.rows().into_iter().flat_map(|rows| &rows.rows);
    let mut changes = rows.filter(|row| matches!(row.kind, RowKind::Update | RowKind::Delete)).peekable();
    if changes.peek().is_none() {
        return SilentRows::new();
    }
    let events = RowsEventIndex::of(&transaction.raw);
    changes.filter(|row| events.cascades_silently(row.before)).map(|row| (row.row, row.kind)).collect()
}

/// A `where` filter turns an update into a delete when the row leaves it. The source still has that row's children, so such
/// a delete does not count.
fn is_among(row: &RowStamp, silent: &[(u32, RowKind)]) -> bool {
    silent.binary_search_by_key(&row.row, |(number, _)| *number).is_ok_and(|at| silent[at].1 == row.kind)
}

/// The tables that one or more steps lead to.
fn reached(from: &TableName, step: impl Fn(&TableName) -> Vec<TableName>) -> BTreeSet<TableName> {
    let (mut found, mut next) = (BTreeSet::new(), step(from));
    while let Some(table) = next.pop() {
        if !found.contains(&table) {
            next.extend(step(&table));
            found.insert(table);
        }
    }
    found
}

/// Whether an `ON DELETE SET NULL` of a table changes a column that another of its keys has, or that a key refers to.
fn nulls_a_shared_column([own, referring]: &TableLinks) -> bool {
    own.iter().filter(|key| key.on_delete == Some(ReferentialAction::SetNull)).any(|nulling| {
        let of_others = own.iter().filter(|key| !Arc::ptr_eq(key, nulling)).flat_map(|key| &key.columns);
        let mut used = of_others.chain(referring.iter().flat_map(|key| &key.parent_columns));
        used.any(|used| nulling.columns.iter().any(|column| is_same_column(column, used)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `child.column>parent.column`, with `ON DELETE SET NULL` if it ends with `0`.
    fn key(text: &str) -> CascadeKey {
        let names: Vec<&str> = text.trim_end_matches('0').split(['.', '>']).collect();
        let action =
            if text.ends_with('0') { ReferentialAction::SetNull } else { ReferentialAction::Cascade };
        CascadeKey {
            name: text.to_owned(),
            child: TableName::new("s", names[0]),
            columns: vec![names[1].to_owned()],
            parent: TableName::new("s", names[2]),
            parent_columns: vec![names[3].to_owned()],
            on_delete: Some(action),
            on_update: Some(ReferentialAction::Cascade),
        }
    }

    #[test]
    fn connected_tables_share_a_family_and_know_their_descendants() {
        let keys = ["b.a>A.id", "c.b>b.id", "c.z>z.id0", "t.up>t.id", "n.m>m.id0", "o.m>n.m"];
        let graph = CascadeGraph::new(keys.map(key), NameCase::Ignored);
        let table = |name: &'static str| graph.table(&TableName::new("S", name)).expect("a key names it");
        let below = |name: &'static str| {
            Vec::from_iter(table(name).descendants.iter().map(|table| table.table.as_str()))
        };
        assert_eq!([below("a"), below("c"), below("t")], [vec!["b", "c"], vec![], vec!["t"]]);
        assert_eq!(table("a").family, table("z").family);
        assert_ne!(table("a").family, table("t").family);
        assert_eq!(["a", "z", "m"].map(|name| table(name).deletes_commute), [true, true, false]);
    }
}

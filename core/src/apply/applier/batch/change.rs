//! Flattens the units of a batch into a list of changes, with one change for each row and primary key. All
//! planning works on this list.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::apply::applier::compensation_versions::compensations_among;
use crate::apply::applier::literal::write_literal;
use crate::apply::applier::step::{LockBy, LockRow};
use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::capture::key::exact::{inexact_key, is_ambiguous, is_known_by_bytes, primary_with_prefix};
use crate::capture::key::hasher::{legacy_table_wide_value, table_wide_value};
use crate::common::catalog::{Column, TableVersion, UniqueKey};
use crate::common::charset;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::transaction::note::RowNote;
use crate::common::transaction::{RowKind, RowStamp, Span, UniqueStamp};
use crate::common::version::Version;
use crate::transport::delivery::Delivery;
use crate::transport::delivery::Unit;

/// The effect of a row event on one primary key. An update that changes the key is two changes: a delete of
/// the old key and an insert of the new one.
///
/// A batch has many changes, so this struct stays small and reads the rest from the row's stamp.
#[derive(Debug, Clone)]
pub(super) struct Change {
    pub delivery: Arc<Delivery>,
    pub key: KeyHash,
    /// The number of the table within the batch.
    pub table_number: u32,
    /// Index into the transaction's rows.
    pub row: u32,
    /// The after-image, or the before-image if the change deletes the row.
    pub image: Span,
    /// Index into the transaction's tables.
    pub table: u16,
    /// The row exists after the change.
    pub present: bool,
    /// The row existed at the source before the change.
    pub expected: bool,
    /// This is the delete half of a key change. It is counted together with the insert half.
    pub half: bool,
    /// It is a [compensating write](crate::apply::applier::compensation_versions).
    pub is_compensation: bool,
}

impl Change {
    pub fn stamp(&self) -> &RowStamp {
        let rows = self.delivery.transaction.rows().expect("a change is one of rows");
        &rows.rows[self.row as usize]
    }

    pub fn scn(&self) -> Scn {
        self.stamp().scn(self.delivery.transaction.header.scn)
    }

    pub fn version(&self) -> Version {
        if self.half
            && let Some(RowNote::Cascaded { vacated: Some(version), .. }) = self.note()
        {
            return version;
        }
        self.stamp().version
    }

    pub fn note(&self) -> Option<RowNote> {
        self.delivery.transaction.rows()?.note(self.stamp())
    }

    /// Whether another site has made this change as a [correction](crate::transport::cascade).
    pub fn is_correction(&self) -> bool {
        self.note().is_some_and(RowNote::is_correction)
    }

    /// The version that this change overwrote at its origin, if one was known.
    pub fn base(&self) -> Option<Version> {
        let stamp = self.stamp();
        match &stamp.moved {
            Some(moved) if self.half => moved.base,
            _ => stamp.base,
        }
    }

    /// The before-image, if its version is not known. That happens if the row was older than the origin's
    /// ledger, or if the change was read from the source again. The target may well have this very row.
    pub fn made_upon(&self) -> Option<Span> {
        (self.expected && self.base().is_none()).then(|| self.stamp().before)
    }

    /// Whether the release that captured the change could not compute collation keys for the table's keys,
    /// although this release can.
    pub fn is_of_earlier_release(&self) -> bool {
        let before = legacy_table_wide_value(&self.delivery.tables[usize::from(self.table)]);
        let rows = self.delivery.transaction.rows().expect("a change is one of rows");
        before.is_some()
            && rows.unique.iter().any(|unique| unique.row == self.row && Some(unique.hash) == before)
    }

    /// Whether the change is an eviction that another site has decided.
    pub fn evicts(&self) -> bool {
        self.stamp().kind == RowKind::Evict
    }

    /// An image by whose primary key the target finds the row.
    pub fn find_by(&self) -> Span {
        let stamp = self.stamp();
        if self.expected { stamp.before } else { stamp.after }
    }

    /// A request to lock the change's row by its primary key.
    pub fn row_by_primary_key(&self) -> LockRow {
        LockRow {
            delivery: self.delivery.clone(),
            table: self.table,
            image: self.image,
            by: LockBy::PrimaryKey,
        }
    }

    /// The unique values that the row has after the change.
    pub fn unique_after(&self) -> impl Iterator<Item = KeyHash> {
        self.own_unique().filter(|stamp| stamp.after && self.present).map(|stamp| stamp.hash)
    }

    /// The unique values that the row had only before the change.
    pub fn unique_before(&self) -> impl Iterator<Item = KeyHash> {
        self.own_unique().filter(|stamp| !stamp.after).map(|stamp| stamp.hash)
    }

    /// Whether the row may have a unique value after the change, hashed or not.
    pub fn has_unique_value(&self) -> bool {
        self.present && self.unique().any(|stamp| stamp.after)
    }

    /// The unique stamps that another row shares only if it really has the same value.
    fn own_unique(&self) -> impl Iterator<Item = &UniqueStamp> {
        let of_all_rows = table_wide_value(self.table());
        let keyed = self.table().unique_keys.iter().flat_map(UniqueKey::part_columns);
        let is_certain = of_all_rows.is_none() || self.ambiguous_column(self.image, keyed).is_none();
        self.unique().filter(move |stamp| is_certain && Some(stamp.hash) != of_all_rows)
    }

    /// The first of these columns whose value in the image [is ambiguous](is_ambiguous).
    pub fn ambiguous_column(&self, image: Span, mut among: impl Iterator<Item = u16>) -> Option<&Column> {
        let values = self.values(image)?;
        among.find_map(|at| {
            let column = self.table().columns.get(usize::from(at))?;
            let Value::Bytes(bytes) = values[usize::from(at)] else { return None };
            is_ambiguous(column, bytes).then_some(column)
        })
    }

    /// The value of each column, or `None` if the image cannot be read.
    pub fn values(&self, image: Span) -> Option<Vec<Value<'_>>> {
        Values::new(&self.table().columns, self.delivery.transaction.bytes(image))
            .collect::<Result<_, _>>()
            .ok()
    }

    fn unique(&self) -> impl Iterator<Item = &UniqueStamp> {
        let unique = self.delivery.transaction.rows().map_or(&[][..], |rows| &rows.unique);
        let first = unique.partition_point(|stamp| stamp.row < self.row);
        unique[first..].iter().take_while(|stamp| stamp.row == self.row)
    }

    /// A sort key that roughly follows the first column of the primary key. Rows that are written in this
    /// order touch each page of the target's index once. It is only a hint, and is 0 if it cannot be
    /// computed.
    pub fn place(&self) -> u64 {
        let table = &self.delivery.tables[usize::from(self.table)];
        let Some(first) = table.primary_key.first() else { return 0 };
        let image = self.delivery.transaction.bytes(self.image);
        match Values::new(&table.columns, image).nth(usize::from(*first)) {
            // Negative numbers sort first.
            Some(Ok(Value::Int(value))) => value.cast_unsigned() ^ (1 << 63),
            Some(Ok(Value::UInt(value))) => value,
            Some(Ok(Value::Bytes(value))) => {
                let head = value.iter().copied().chain(std::iter::repeat(0));
                head.take(8).fold(0, |place, byte| place << 8 | u64::from(byte))
            }
            _ => 0,
        }
    }

    pub fn counted(&self) -> u64 {
        u64::from(!self.half)
    }

    pub fn table(&self) -> &TableVersion {
        &self.delivery.tables[usize::from(self.table)]
    }

    /// The row's primary key columns and their values, for messages.
    fn key_named(&self) -> Option<String> {
        let table = Some(self.table()).filter(|table| !table.is_keyless())?;
        let values = self.values(self.image)?;
        let named = table.primary_key.iter().map(|at| {
            let at = usize::from(*at);
            let (column, value) = (table.columns.get(at)?, values.get(at)?);
            let text = match value {
                Value::Bytes(bytes) => {
                    column.text_collation().and_then(|collation| charset::text(collation, bytes))
                }
                _ => None,
            };
            let mut literal = text.map(|text| format!("'{text}'")).unwrap_or_default();
            if literal.is_empty() {
                write_literal(&mut literal, value, column).ok()?;
            }
            Some(format!("{} = {literal}", column.name))
        });
        Some(named.collect::<Option<Vec<String>>>()?.join(", "))
    }
}

/// Numbers tables from 0 in the order in which they appear. All versions of an altered table get the same
/// number.
#[derive(Default)]
struct TableNumbers<'a> {
    /// Keyed by the address of the version. The deliveries of one connection share it, whereas catalog ids
    /// are valid only within one connection.
    of_version: HashMap<*const TableVersion, usize>,
    of_name: HashMap<&'a TableName, usize>,
}

impl<'a> TableNumbers<'a> {
    /// Returns the table's number, and whether this version of it is seen for the first time.
    fn of(&mut self, name: &'a TableName, version: &'a Arc<TableVersion>) -> (usize, bool) {
        let version = Arc::as_ptr(version);
        if let Some(number) = self.of_version.get(&version) {
            return (*number, false);
        }
        let next = self.of_name.len();
        let number = *self.of_name.entry(name).or_insert(next);
        self.of_version.insert(version, number);
        (number, true)
    }

    /// The number of distinct tables.
    fn len(&self) -> usize {
        self.of_name.len()
    }
}

/// The changes of some units, in the order in which they were pulled.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The changes of tables that have a primary key.
    pub all: Vec<Change>,
    /// The changes of the other tables. See [`super::keyless`].
    pub keyless: Vec<Change>,
    /// By table number: whether the changes of each row can be *folded*, so that only its last state is
    /// written. That requires that no unique value moves between rows in the batch, and that Weft can compute
    /// collation keys for all keys. A system-versioned table needs every state.
    pub foldable: Vec<bool>,
    /// By table number: whether two key hashes may mean the same row. That is so if Weft, or the release that
    /// captured a change, cannot compute exact collation keys for a key of the table.
    pub inexact_key: Vec<bool>,
}

impl Changes {
    pub fn of(units: &[Unit]) -> Changes {
        let mut changes = Changes::default();
        // An update that changes its key needs two entries, but those are rare.
        changes.all.reserve(units.iter().map(|unit| unit.rows.len()).sum());
        let mut tables = TableNumbers::default();
        let mut before: Vec<Option<KeyHash>> = Vec::new();
        for units in units.chunk_by(|one, next| Arc::ptr_eq(&one.delivery, &next.delivery)) {
            let delivery = &units[0].delivery;
            let Some(rows) = delivery.transaction.rows() else { continue };
            let mut numbers: SmallVec<[usize; 4]> = SmallVec::new();
            for (used, table) in rows.tables.iter().zip(&delivery.tables) {
                let (number, is_new) = tables.of(&used.name, table);
                if is_new {
                    changes.foldable.resize(tables.len(), true);
                    changes.inexact_key.resize(tables.len(), false);
                    let is_compared_exactly = inexact_key(table).is_none();
                    changes.foldable[number] &= is_compared_exactly && !table.is_versioned();
                    changes.inexact_key[number] |= !is_compared_exactly;
                    before.resize(tables.len(), None);
                    before[number] = before[number].or_else(|| legacy_table_wide_value(table));
                }
                numbers.push(number);
            }
            let is_compensation = compensations_among(rows);
            let is_change = |(_, stamp): &(u32, &RowStamp)| rows.note(stamp) != Some(RowNote::Request);
            for (index, stamp) in units.iter().flat_map(Unit::stamps).filter(is_change) {
                changes.push(
                    delivery,
                    (index, stamp),
                    numbers[usize::from(stamp.table)] as u32,
                    is_compensation(stamp),
                );
            }
            let first_of = |row: u32| rows.unique.partition_point(|unique| unique.row < row);
            for unique in
                units.iter().flat_map(|unit| &rows.unique[first_of(unit.rows.start)..first_of(unit.rows.end)])
            {
                let stamp = &rows.rows[unique.row as usize];
                let number = numbers[usize::from(stamp.table)];
                let is_of_earlier = before[number] == Some(unique.hash);
                changes.inexact_key[number] |= is_of_earlier;
                if unique.changed || stamp.creates_or_removes_row() || is_of_earlier {
                    changes.foldable[number] = false;
                }
            }
        }
        changes
    }

    fn push(
        &mut self,
        delivery: &Arc<Delivery>,
        (row, stamp): (u32, &RowStamp),
        table_number: u32,
        is_compensation: bool,
    ) {
        let present = matches!(stamp.kind, RowKind::Insert | RowKind::Update);
        let change = Change {
            delivery: delivery.clone(),
            key: stamp.key,
            table_number,
            row,
            image: if present { stamp.after } else { stamp.before },
            table: stamp.table,
            present,
            expected: stamp.kind != RowKind::Insert,
            half: false,
            is_compensation,
        };
        if stamp.key == KeyHash::NONE && change.table().is_keyless() {
            self.keyless.push(change);
            return;
        }
        let Some(old_key) = stamp.old_key().filter(|_| present) else {
            self.all.push(change);
            return;
        };
        let (image, present) = (stamp.before, false);
        self.all.push(Change { key: old_key, image, present, half: true, ..change.clone() });
        self.all.push(Change { expected: false, ..change });
    }

    /// Describes the written rows for a message: the row itself if there is only one, and otherwise their
    /// tables.
    pub fn named(&self) -> String {
        let comes: Vec<&Change> =
            self.all.iter().chain(&self.keyless).filter(|change| change.present).collect();
        if let [one] = comes.as_slice()
            && let Some(key) = one.key_named()
        {
            return format!("the row ({key}) of {}", one.table().name);
        }
        let tables: BTreeSet<String> = comes.iter().map(|change| change.table().name.to_string()).collect();
        format!("a row of {}", tables.into_iter().collect::<Vec<_>>().join(", "))
    }

    /// Removes and returns the postponed changes of earlier parts whose rows these changes touch too.
    pub fn take_earlier(&self, earlier: &mut Vec<Change>) -> Vec<Change> {
        if earlier.is_empty() {
            return Vec::new();
        }
        let changed: KeyMap<()> = self.all.iter().map(|change| (change.key, ())).collect();
        earlier.extract_if(.., |change| changed.contains_key(&change.key)).collect()
    }

    /// Puts changes of earlier parts before these. Returns how many rows they count as.
    pub fn follow(&mut self, mut earlier: Vec<Change>) -> u64 {
        let table_number = self.foldable.len() as u32;
        earlier.iter_mut().for_each(|change| change.table_number = table_number);
        self.foldable.push(false);
        self.inexact_key.push(false);
        let counted = earlier.iter().map(Change::counted).sum();
        self.all.splice(0..0, earlier);
        counted
    }

    /// Both keys of each key change, if either key has other changes too. Folding those would lose track of
    /// which row moved where.
    pub fn keys_of_tangled_moves(&self) -> KeyMap<()> {
        let moves: Vec<[KeyHash; 2]> =
            self.all.iter().filter(|change| change.half).map(|old| [old.key, old.stamp().key]).collect();
        if moves.is_empty() {
            return KeyMap::default();
        }
        let mut changed: KeyMap<u32> = KeyMap::default();
        self.all.iter().for_each(|change| *changed.entry(change.key).or_default() += 1);
        let tangled = moves.into_iter().filter(|keys| keys.iter().any(|key| changed[key] > 1));
        tangled.flatten().map(|key| (key, ())).collect()
    }

    /// Whether a delete could hit another row, which the server takes for equal in the primary key. A relay passes on deletes
    /// of rows that it never had, such as one that was evicted for that very row.
    pub fn may_delete_another_row(&self) -> bool {
        let deletes = self.all.iter().filter(|change| !change.present);
        let mut tables =
            deletes.filter(|change| !self.foldable[change.table_number as usize]).map(Change::table);
        tables.any(|table| is_known_by_bytes(table) || primary_with_prefix(table).is_some())
    }

    /// Returns one lock request for each distinct key, and the keys in the same order.
    pub fn lock_rows(&self) -> (Vec<LockRow>, Vec<KeyHash>) {
        let mut seen: KeyMap<()> = KeyMap::default();
        self.all
            .iter()
            .filter(|change| seen.insert(change.key, ()).is_none())
            .map(|change| (change.row_by_primary_key(), change.key))
            .unzip()
    }

    /// Whether the batch deletes a row that `there` shows as missing. Only a gap lock can protect the key of
    /// such a row.
    pub fn deletes_missing(&self, there: &KeyMap<bool>) -> bool {
        let mut last: KeyMap<bool> = KeyMap::default();
        for change in &self.all {
            last.insert(change.key, change.present);
        }
        last.iter().any(|(key, &present)| !present && there.get(key) == Some(&false))
    }
}

//! Replaces concurrent changes in a batch with merged ones, at the site that [merges](crate::apply::applier::merge).
//!
//! A row is *contested* if one of its changes was not based on what the target has. Before the batch is
//! planned, all changes of such a row are replaced by a single change. That change has a newer version than
//! the row, and is planned like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::cannot_plan::CannotPlan;
use super::change::{Change, Changes};
use super::plan::Plan;
use crate::apply::applier::batch::carried_events::{RowToCarry, row_events};
use crate::apply::applier::merge::{
    CheckFallback, Credit, IncomingChange, MergeAccount, MergeError, MergingRow, MergingTable, RowProgress,
    RowResult, Sums, TargetRow, TargetRowLayout, compose,
};
use crate::capture::binlog::image::Values;
use crate::capture::binlog::rows::RowsKind;
use crate::capture::binlog::value::Value;
use crate::capture::key::TableKeys;
use crate::capture::ledger::LedgerView;
use crate::capture::ledger::columns::INSERTS_ARE_WHOLE;
use crate::capture::mark::{Carried, NamedKeys};
use crate::capture::stamp::{self, scan::push_unique};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::TableVersion;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::transaction::{
    Body, RowKind, RowStamp, Rows, Span, TableUse, Transaction, TransactionHeader,
};
use crate::common::version::Version;
use crate::transport::delivery::Delivery;
use crate::transport::filter::verdict::Verdict;

/// What the transaction at the target has read or learnt for merging.
#[derive(Debug, Default)]
pub(super) struct MergeFacts {
    /// The target's rows that were read for the batch, or for this part.
    pub held: KeyMap<TargetRow>,
    pub credits: KeyMap<Option<Credit>>,
    pub restraints: KeyMap<CheckFallback>,
    /// The rows that were contested in earlier parts.
    pub taken: KeyMap<RowProgress>,
}

/// The contested rows in the order of their keys, each with the indexes of its changes.
pub(super) type Contested = BTreeMap<KeyHash, Vec<usize>>;

/// What merging adds to the plan of a batch.
#[derive(Debug, Default)]
pub(super) struct Merged {
    /// The versions of columns, in the order of their changes. Entries with the same version are adjacent.
    named: Vec<(KeyHash, Version)>,
    carried: Vec<Carried>,
    to_carry: Vec<RowToCarry>,
    credits: Vec<(KeyHash, Option<Credit>)>,
    /// The conflicts to record, each with the version that the row had.
    conflicts: Vec<(Change, Verdict, Option<Version>, Option<MergeAccount>)>,
    /// How many contested changes were applied and skipped, and how many changes the plan counts in their
    /// place.
    applied: u64,
    skipped: u64,
    planned: u64,
    /// What later parts must know: entries for the ledger, and for [`MergeFacts::taken`].
    pub versions: Vec<(KeyHash, Version)>,
    pub taken: Vec<(KeyHash, RowProgress)>,
    /// Rows that several changes were merged into.
    pub of_several: Vec<KeyHash>,
}

/// Whether the row will probably have to be read. The ledger may still be behind, so this is only an
/// estimate.
pub(super) fn may_be_contested(change: &Change, ledger: Option<&dyn LedgerView>) -> bool {
    change.made_upon().is_some() || ledger.is_some_and(|ledger| ledger.newest(&change.key) > change.base())
}

impl MergeFacts {
    pub fn contested(&self, changes: &Changes, there: &KeyMap<bool>, ledger: &dyn LedgerView) -> Contested {
        let mut contested = Contested::new();
        let mut left: KeyMap<(Option<Version>, bool)> = KeyMap::default();
        left.reserve(changes.all.len());
        let mut alike: Option<(&Arc<TargetRowLayout>, &TableVersion, bool)> = None;
        for change in &changes.all {
            let earlier = left.insert(change.key, (Some(change.version()), change.present));
            let (version, is_there) = earlier
                .unwrap_or_else(|| (ledger.newest(&change.key), there.get(&change.key) == Some(&true)));
            let is_upon_it = match (change.made_upon(), self.held.get(&change.key)) {
                (None, _) => change.base() == version && change.expected == is_there,
                (Some(before), Some(held)) if version.is_none() => {
                    let is_same = |(own, other, _): &(&Arc<TargetRowLayout>, &TableVersion, bool)| {
                        Arc::ptr_eq(own, &held.table) && std::ptr::eq(*other, change.table())
                    };
                    alike = alike.filter(is_same).or_else(|| {
                        Some((&held.table, change.table(), held.table.is_laid_out_as(change.table())))
                    });
                    alike.is_some_and(|(.., is_alike)| is_alike)
                        && is_same_image(
                            change.table(),
                            &held.image,
                            change.delivery.transaction.bytes(before),
                        )
                }
                (Some(_), _) => false,
            };
            // An earlier part wrote the whole row, or the row is restated.
            let goes_on =
                earlier.is_none() && change.base() == Some(change.version()) && version < change.base();
            if !(is_upon_it || goes_on) || !self.taken.is_empty() && self.taken.contains_key(&change.key) {
                contested.entry(change.key).or_default();
            }
        }
        if !contested.is_empty() {
            for (index, change) in changes.all.iter().enumerate() {
                contested.entry(change.key).and_modify(|of_key| of_key.push(index));
            }
        }
        contested
    }

    /// Merges the contested rows. Those that exist at the target must have been read. Returns the changes to
    /// plan if they differ from `changes`.
    ///
    /// `is_written_singly` means that each uncontested change is logged as an event of its own kind.
    pub fn merge(
        &self,
        changes: &Changes,
        contested: &Contested,
        (origin, sums): (InstanceId, &Sums),
        ledger: &dyn LedgerView,
        is_written_singly: bool,
    ) -> Result<(Option<Changes>, Merged), CannotPlan> {
        let mut merged = Merged::default();
        // This excludes a row that a repair restates, because that row may exist already.
        let shows = |change: &&Change| {
            let inserts = !change.expected && change.base() != Some(change.version());
            inserts && is_written_singly && contested.is_empty()
        };
        merged
            .named
            .extend(changes.all.iter().find(shows).map(|change| (INSERTS_ARE_WHOLE, change.version())));
        for change in
            changes.all.iter().filter(|change| !shows(change) && !contested.contains_key(&change.key))
        {
            let IncomingChange { version, before, after, .. } = incoming(change);
            stamp::columns::written(change.table(), change.key, before, after, |key| {
                merged.named.push((key, version))
            });
        }
        if contested.is_empty() {
            return Ok((None, merged));
        }
        let mut tables: BTreeMap<(*const TableVersion, bool), MergingTable<'_>> = BTreeMap::new();
        let mut instead: BTreeMap<usize, Change> = BTreeMap::new();
        for (key, of_key) in contested {
            let of_row: Vec<&Change> = of_key.iter().map(|index| &changes.all[*index]).collect();
            let (table, held) = (of_row[0].table(), self.held.get(key));
            if of_row.iter().any(|change| !std::ptr::eq(change.table(), table) && change.table() != table) {
                return Err(CannotPlan::AlteredMeanwhile(table.name.clone()));
            }
            let table = tables
                .entry((std::ptr::from_ref(table), held.is_some()))
                .or_insert_with(|| MergingTable::new(table, held.map(|held| &*held.table), sums));
            let change = self.merge_row(table, &of_row, origin, ledger, &mut merged)?;
            instead.extend(change.map(|change| (of_key[of_key.len() - 1], change)));
        }
        let all = changes.all.iter().enumerate().filter_map(|(index, change)| {
            match contested.contains_key(&change.key) {
                true => instead.remove(&index),
                false => Some(change.clone()),
            }
        });
        let Changes { foldable, inexact_key, .. } = changes;
        Ok((
            Some(Changes {
                all: all.collect(),
                keyless: changes.keyless.clone(),
                foldable: foldable.clone(),
                inexact_key: inexact_key.clone(),
            }),
            merged,
        ))
    }

    /// Returns the single change that replaces all changes of one row, or `None` if the row stays as it is.
    fn merge_row<'a>(
        &'a self,
        table: &'a MergingTable<'a>,
        changes: &[&'a Change],
        origin: InstanceId,
        ledger: &dyn LedgerView,
        merged: &mut Merged,
    ) -> Result<Option<Change>, CannotPlan> {
        let (key, last) = (changes[0].key, changes[changes.len() - 1]);
        let unreadable = |cause| CannotPlan::Unreadable(last.scn(), cause);
        let (held, local) = (self.held.get(&key), ledger.newest(&key));
        let images = held.map(|held| (&held.image[..], last.delivery.transaction.bytes(last.image)));
        let mut row = MergingRow::new(table, (key, origin), images, ledger).map_err(unreadable)?;
        let credit = self.credits.get(&key).cloned().flatten();
        (row.credit, row.restraint) = (credit.clone(), self.restraints.get(&key).copied());
        row.progress = self.taken.get(&key).copied().unwrap_or_default();
        for &change in changes {
            let mut came = incoming(change);
            // A restated row adds nothing to a sum. It replaces only the version that it was made upon.
            if change.present && !change.expected && change.is_correction() {
                (came.before, came.is_compensation) = (came.after, true);
                came.base = if came.base == local { Some(came.version) } else { came.base };
            }
            let taken = row.take(&came).map_err(|error| match error {
                MergeError::TooOld => CannotPlan::TooOld(change.scn(), change.table().name.clone()),
                MergeError::Unreadable(cause) => CannotPlan::Unreadable(change.scn(), cause),
            })?;
            *(if taken.counts { &mut merged.applied } else { &mut merged.skipped }) += change.counted();
            merged.conflicts.extend(taken.verdict.map(|verdict| (change.clone(), verdict, local, None)));
        }
        if let Some(&shown) = changes.iter().rfind(|change| change.present)
            && let Some(account) = row.account(shown.delivery.transaction.bytes(shown.image))
        {
            merged.conflicts.push((shown.clone(), Verdict::Merged, local, Some(account)));
        }
        merged.named.extend(&row.named);
        merged.versions.extend(&row.named);
        merged.taken.push((key, row.progress));
        merged.credits.extend((row.credit != credit).then(|| (key, row.credit.clone())));
        merged.of_several.extend((changes.len() > 1).then_some(key));
        let change = match row.result {
            RowResult::Untouched => return Ok(None),
            RowResult::AsChange(number) => changes[number].clone(),
            RowResult::Merged(version) => {
                if row.may_be_as_found() && held.is_some() {
                    merged.to_carry.push(RowToCarry::of(changes[0], version));
                } else if row.may_be_as_found() {
                    let events = row_events(&last.delivery, last.table, last.image, RowsKind::Delete);
                    merged.carried.push(Carried { key, version, events: events.map_err(unreadable)? });
                }
                let row = row.cells.as_deref().map(|cells| compose(last.table(), cells));
                of_merged(last, row, held.is_some(), (version, local)).map_err(unreadable)?
            }
        };
        merged.versions.push((key, change.version()));
        merged.planned += change.counted();
        Ok(Some(change))
    }
}

/// Whether a row that was read equals an image. Servers leave generated columns out of some images.
fn is_same_image(table: &TableVersion, held: &[u8], image: &[u8]) -> bool {
    let values = |image| Values::new(&table.columns, image);
    held == image
        || table
            .columns
            .iter()
            .zip(values(held).zip(values(image)))
            .all(|(column, (a, b))| column.generated || a.is_ok() && a == b)
}

fn incoming(change: &Change) -> IncomingChange<'_> {
    let bytes = |span| change.delivery.transaction.bytes(span);
    // A compensating write only appears to change a value, which was replaced for a moment so that the server
    // logs the row.
    let before = if change.is_compensation { change.image } else { change.find_by() };
    IncomingChange {
        version: change.version(),
        base: change.base(),
        before: change.expected.then(|| bytes(before)),
        after: change.present.then(|| bytes(change.image)),
        evicts: change.evicts(),
        is_compensation: change.is_compensation,
    }
}

/// Whether a unique key has a generated column. The image of a merged row has only one side's value for such
/// a column.
pub(super) fn has_computed_key(table: &TableVersion) -> bool {
    let keyed = table.unique_keys.iter().flat_map(|key| key.part_columns());
    keyed.map(|at| &table.columns[usize::from(at)]).any(|column| column.generated && !column.is_system())
}

/// A merged change with the generated values that the server has `stored` for it.
pub(super) fn as_computed(merged: &Change, stored: &TargetRow) -> Result<Change, CannotPlan> {
    let unreadable = |cause| CannotPlan::Unreadable(merged.scn(), cause);
    let table = MergingTable::new(merged.table(), Some(&stored.table), &Sums::default());
    let cells = table
        .cells_computed(merged.delivery.transaction.bytes(merged.image), &stored.image)
        .map_err(unreadable)?;
    let row = compose(merged.table(), &cells);
    of_merged(merged, Some(row), merged.expected, (merged.version(), merged.base())).map_err(unreadable)
}

/// Builds the change that replaces `last` with a merged row. `row` has the row's layout, if that differs from
/// the source's, and its image. It is `None` if the row is deleted.
fn of_merged(
    last: &Change,
    row: Option<(Option<TableVersion>, Vec<u8>)>,
    is_there: bool,
    (version, base): (Version, Option<Version>),
) -> Result<Change, Malformed> {
    let (source, present) = (&last.delivery, row.is_some());
    let (layout, mut raw) = row.unwrap_or_else(|| (None, source.transaction.bytes(last.image).to_vec()));
    let table = layout.map_or_else(|| source.tables[usize::from(last.table)].clone(), Arc::new);
    let mut rows = Rows::default();
    if present {
        let values: Vec<Value<'_>> = Values::new(&table.columns, &raw).collect::<Result<_, _>>()?;
        let unique: Vec<Option<KeyHash>> = TableKeys::new(&table).unique(&table.columns, &values).collect();
        push_unique(&mut rows.unique, 0, &[], &unique);
    }
    let image = Span { at: 0, len: raw.len() as u32 };
    let used = &source.transaction.rows().expect("a change is one of rows").tables[usize::from(last.table)];
    raw.extend_from_slice(source.transaction.bytes(used.table_map));
    rows.tables.push(TableUse { table_map: Span { at: image.len, ..used.table_map }, ..used.clone() });
    let kind = match (is_there, present) {
        (_, false) => RowKind::Delete,
        (false, true) => RowKind::Insert,
        (true, true) => RowKind::Update,
    };
    let (row, key) = (last.scn().row, last.key);
    rows.rows.push(RowStamp {
        row,
        table: 0,
        kind,
        key,
        moved: None,
        version,
        base,
        before: image,
        after: image,
    });
    let TransactionHeader { scn, server_id, commit_time, format, .. } = source.transaction.header;
    let header =
        TransactionHeader { scn, server_id, gtid: None, commit_time, format, body: Body::Rows(rows) };
    let delivery = Arc::new(Delivery {
        transaction: Transaction { header, raw: Bytes::from(raw) },
        tables: [table].into(),
        format: source.format.clone(),
        refused: None,
        merged: true,
    });
    Ok(Change {
        delivery,
        row: 0,
        image,
        table: 0,
        present,
        expected: is_there,
        half: false,
        is_compensation: false,
        ..last.clone()
    })
}

impl Merged {
    /// Keeps only the greatest version of each key.
    fn name_each_once(&mut self) {
        let mut greatest: KeyMap<Version> = KeyMap::default();
        greatest.reserve(self.named.len());
        for (key, version) in &self.named {
            greatest.entry(*key).and_modify(|known| *known = (*version).max(*known)).or_insert(*version);
        }
        self.named
            .retain(|(key, version)| greatest.get(key) == Some(version) && greatest.remove(key).is_some());
    }

    /// Whether any row was contested.
    pub fn has_contested(&self) -> bool {
        !self.taken.is_empty()
    }

    /// Adds the results of merging to the plan of the remaining changes.
    pub fn complete(&mut self, plan: &mut Plan) {
        // Fewer rows are named than applied if some row changes several times.
        let rows_named: usize = plan.named.iter().map(|named| named.keys.len()).sum();
        if self.has_contested() || (rows_named as u64) < plan.applied {
            self.name_each_once();
        }
        for of_version in std::mem::take(&mut self.named).chunk_by(|a, b| a.1 == b.1) {
            plan.named.push(NamedKeys {
                version: of_version[0].1,
                keys: of_version.iter().map(|(key, _)| *key).collect(),
            });
        }
        plan.carried.append(&mut self.carried);
        plan.to_carry.append(&mut self.to_carry);
        plan.credits.append(&mut self.credits);
        for (change, verdict, local, account) in self.conflicts.drain(..) {
            plan.record(&change, verdict, local, change.row_by_primary_key());
            plan.conflicts.last_mut().expect("just recorded").merged = account;
        }
        plan.applied = (plan.applied + self.applied).saturating_sub(self.planned);
        plan.skipped += self.skipped;
    }
}

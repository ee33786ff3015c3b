//! Rewrites the units of a batch for tables that have a new name or primary key. It also collects the
//! versions that the ledger has under the rows' former key hashes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;

use super::table::{TableRekey, VersionRekey};
use crate::apply::applier::batch::flavour_of;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::capture::key::TableKeys;
use crate::capture::ledger::LedgerView;
use crate::common::catalog::TableVersion;
use crate::common::key_hash::{KeyHash, KeyMap, compensated, upon_compensation};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Moved, RowKind, RowStamp, Rows, SilentKey, Span};
use crate::common::version::Version;
use crate::transport::delivery::{Delivery, Unit};

/// By the names that the tables have in the source's rows.
pub type TableRekeys = BTreeMap<TableName, Arc<TableRekey>>;

/// The target's present primary key cannot hold a value of the row with this SCN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfitKey {
    pub scn: Scn,
    /// By its present name.
    pub table: TableName,
}

#[derive(Debug, Default)]
pub struct RekeyedUnits {
    /// None: the units are applied as they came.
    pub units: Option<Vec<Unit>>,
    pub inherited: InheritedVersions,
}

/// By the present hashes of rows, the newest versions that the ledger has under their former hashes. Nothing is recorded under
/// those any more, so they can be read before the rows are locked.
#[derive(Debug, Default)]
pub struct InheritedVersions(KeyMap<Version>);

impl InheritedVersions {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ledger with these versions in it.
    pub fn over<'a>(&'a self, ledger: &'a dyn LedgerView) -> impl LedgerView {
        InheritingLedger { inherited: self, ledger }
    }
}

struct InheritingLedger<'a> {
    inherited: &'a InheritedVersions,
    ledger: &'a dyn LedgerView,
}

impl LedgerView for InheritingLedger<'_> {
    fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.inherited.0.get(key).copied().max(self.ledger.newest(key))
    }

    fn horizon(&self) -> Micros {
        self.ledger.horizon()
    }

    fn now(&self) -> Option<Micros> {
        self.ledger.now()
    }

    fn eviction_floor(&self) -> Micros {
        self.ledger.eviction_floor()
    }
}

/// # Errors
/// A row cannot get its present key.
pub fn rekey_units(
    units: &[Unit],
    tables: &TableRekeys,
    ledger: &dyn LedgerView,
) -> Result<RekeyedUnits, UnfitKey> {
    let mut rekeyer = BatchRekeyer { tables, ledger, versions: Vec::new(), inherited: KeyMap::default() };
    let (mut rewritten, mut is_changed) = (Vec::with_capacity(units.len()), false);
    for units in units.chunk_by(|one, next| Arc::ptr_eq(&one.delivery, &next.delivery)) {
        let delivery = rekeyer.delivery(&units[0].delivery)?;
        is_changed |= !Arc::ptr_eq(&delivery, &units[0].delivery);
        let again = |unit: &Unit| Unit::new(delivery.clone(), unit.rows.clone(), unit.scn, unit.sequence);
        rewritten.extend(units.iter().map(again));
    }
    Ok(RekeyedUnits {
        units: is_changed.then_some(rewritten),
        inherited: InheritedVersions(rekeyer.inherited),
    })
}

struct BatchRekeyer<'a> {
    tables: &'a TableRekeys,
    ledger: &'a dyn LedgerView,
    /// What was worked out for each version of a table in the batch.
    versions: Vec<(Arc<TableVersion>, Option<Arc<VersionRekey>>)>,
    inherited: KeyMap<Version>,
}

/// A row before or after its change.
struct RekeyedImage {
    span: Span,
    key: KeyHash,
}

impl BatchRekeyer<'_> {
    fn delivery(&mut self, delivery: &Arc<Delivery>) -> Result<Arc<Delivery>, UnfitKey> {
        let source_rows =
            delivery.transaction.rows().filter(|_| delivery.is_logged() && delivery.refused.is_none());
        let Some(source_rows) = source_rows else { return Ok(delivery.clone()) };
        let plans: Vec<_> = delivery.tables.iter().map(|table| self.plan(table, &delivery.format)).collect();
        if plans.iter().all(Option::is_none) {
            return Ok(delivery.clone());
        }
        let scn = delivery.transaction.header.scn;
        let (mut rows, mut tables) = (source_rows.clone(), delivery.tables.clone());
        let mut raw = BytesMut::from(&delivery.transaction.raw[..]);
        for ((used, table), plan) in rows.tables.iter_mut().zip(&mut tables).zip(&plans) {
            let Some(plan) = plan.as_ref().filter(|plan| plan.rewrites()) else { continue };
            let map =
                plan.table_map(delivery.transaction.bytes(used.table_map), flavour_of(&delivery.format));
            let map = map.and_then(|map| append(&mut raw, &map));
            used.table_map = map.ok_or_else(|| UnfitKey { scn, table: plan.table.name.clone() })?;
            (used.name, *table) = (plan.table.name.clone(), plan.table.clone());
        }
        let mut keys: Vec<TableKeys> = tables.iter().map(|table| TableKeys::new(table)).collect();
        for row in &mut rows.rows {
            let at = usize::from(row.table);
            let Some(plan) = &plans[at] else { continue };
            let rekeyed = self.row(delivery, (&**plan, &mut keys[at]), row, &mut raw);
            *row = rekeyed.ok_or_else(|| UnfitKey { scn: row.scn(scn), table: plan.table.name.clone() })?;
        }
        if !plans.iter().flatten().any(|plan| plan.rewrites()) {
            return Ok(delivery.clone());
        }
        carry_silent_keys(source_rows, &mut rows);
        let mut rewritten = Delivery { tables, ..Delivery::clone(delivery) };
        (rewritten.transaction.header.body, rewritten.transaction.raw) = (Body::Rows(rows), raw.freeze());
        Ok(Arc::new(rewritten))
    }

    fn plan(&mut self, table: &Arc<TableVersion>, format: &[u8]) -> Option<Arc<VersionRekey>> {
        let rekey = self.tables.get(&table.name)?;
        if let Some((_, known)) = self.versions.iter().find(|(source, _)| Arc::ptr_eq(source, table)) {
            return known.clone();
        }
        let plan = rekey.of_version(table, flavour_of(format)).map(Arc::new);
        self.versions.push((table.clone(), plan.clone()));
        plan
    }

    /// Converted images are appended to `raw`.
    fn row(
        &mut self,
        delivery: &Delivery,
        (plan, keys): (&VersionRekey, &mut TableKeys),
        row: &RowStamp,
        raw: &mut BytesMut,
    ) -> Option<RowStamp> {
        let mut image = |span: Span| {
            let bytes = delivery.transaction.bytes(span);
            let values = decode(&plan.source, bytes)?;
            let rekeyed = if plan.converts() {
                let converted = plan.converted_image(bytes, &values)?;
                let key = keys.primary(&plan.table.columns, &decode(&plan.table, &converted)?);
                RekeyedImage { span: append(raw, &converted)?, key }
            } else {
                RekeyedImage { span, key: keys.primary(&plan.table.columns, &values) }
            };
            if row.version.time <= plan.inherits_until {
                self.inherit(rekeyed.key, plan, &values);
            }
            // A new key column may have been NULL.
            (rekeyed.key != KeyHash::NONE || plan.table.primary_key.is_empty()).then_some(rekeyed)
        };
        // Versions rose only for each former key, so a row that comes to a key may meet its own version there.
        let arrives = if plan.has_other_key() { Some(row.version) } else { None };
        // Without a key, successive changes of one row can have the same version, and must not be taken for repeats.
        let former_base = arrives.filter(|_| plan.source.is_keyless()).or(row.base);
        Some(match row.kind {
            RowKind::Insert => {
                let after = image(row.after)?;
                RowStamp { key: after.key, base: row.base.or(arrives), after: after.span, ..row.clone() }
            }
            RowKind::Delete | RowKind::Evict => {
                let before = image(row.before)?;
                RowStamp { key: before.key, base: former_base, before: before.span, ..row.clone() }
            }
            RowKind::Update => {
                let (before, after) = (image(row.before)?, image(row.after)?);
                let left = row.moved.as_ref().map_or(former_base, |moved| moved.base);
                let (moved, base) = match before.key == after.key {
                    true => (None, left),
                    false => {
                        let moved = Box::new(Moved { key: before.key, base: left });
                        (Some(moved), row.base.filter(|_| row.moved.is_some()).or(arrives))
                    }
                };
                RowStamp {
                    key: after.key,
                    moved,
                    base,
                    before: before.span,
                    after: after.span,
                    ..row.clone()
                }
            }
        })
    }

    fn inherit(&mut self, key: KeyHash, plan: &VersionRekey, values: &[Value<'_>]) {
        let version = |(hash, floor): (KeyHash, Option<Micros>)| {
            self.ledger.newest(&hash).filter(|version| floor.is_none_or(|floor| version.time <= floor))
        };
        let newest = plan.former_hashes(values).filter_map(version).max();
        if let Some(newest) = newest.filter(|_| key != KeyHash::NONE) {
            let known = self.inherited.entry(key).or_insert(newest);
            *known = newest.max(*known);
        }
    }
}

/// What the frame says about [compensating writes](crate::apply::applier::compensation_versions) is looked up by the rows' hashes.
fn carry_silent_keys(source: &Rows, rewritten: &mut Rows) {
    let (is_silent, compensated_change, upon) = (source.also_silent(), source.compensated(), source.upon());
    for (old, new) in source.rows.iter().zip(&rewritten.rows).filter(|(old, new)| old.key != new.key) {
        let own = is_silent(old).then(|| new.as_silent());
        let compensation = compensated_change(old)
            .map(|one| SilentKey { key: compensated(new.key, new.version.origin), ..one });
        let below = upon(old.key).map(|one| SilentKey { key: upon_compensation(new.key), ..one });
        rewritten.silent.extend([own, compensation, below].into_iter().flatten());
    }
}

fn decode<'a>(table: &'a TableVersion, image: &'a [u8]) -> Option<Vec<Value<'a>>> {
    Values::new(&table.columns, image).map(Result::ok).collect()
}

/// None: the bytes would be more than a span can point into.
fn append(raw: &mut BytesMut, bytes: &[u8]) -> Option<Span> {
    let span = Span { at: u32::try_from(raw.len()).ok()?, len: u32::try_from(bytes.len()).ok()? };
    span.at.checked_add(span.len)?;
    raw.extend_from_slice(bytes);
    Some(span)
}

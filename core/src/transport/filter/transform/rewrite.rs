//! Applies transforms to deliveries: it renames tables, drops filtered rows, masks values and recomputes key
//! hashes.
//!
//! New table maps and masked images are appended to the delivery's raw bytes. Its original images stay where
//! they are, so unchanged rows are not copied one by one.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::BytesMut;

use super::Transforms;
use super::fit::{BoundTransform, TransformError};
use super::follow::{Exposure, Followed};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::image::{ValueRanges, Values};
use crate::capture::binlog::missing_rows::{MissingRows, lacks_columns};
use crate::capture::binlog::table_map_names;
use crate::capture::binlog::value::Value;
use crate::capture::key::TableKeys;
use crate::capture::stamp::scan::push_unique;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{CatalogId, TableVersion};
use crate::common::key_hash::{KeyHash, time_ended, upon_compensation};
use crate::common::stop::StopCode;
use crate::common::tables::TableName;
use crate::common::transaction::{
    Body, Moved, ParentSide, ParentStamp, RowKind, RowStamp, Rows, SilentKey, Span, UniqueStamp,
};
use crate::transport::delivery::Delivery;

/// Bytes that a masked value takes in an image at most, its length in front included.
const MASKED_BYTES_MAX: u64 = 65;

/// Transforms the deliveries of one direction.
#[derive(Debug, Default)]
pub struct Transformer {
    transforms: Transforms,
    /// Whether rows are delivered although the transforms have names from before a DDL statement.
    follows_renames: bool,
    /// The bound transforms of the table versions that were seen so far.
    known: HashMap<CatalogId, Known>,
}

#[derive(Debug)]
struct Known {
    source: Arc<TableVersion>,
    /// None: the table is not transformed.
    fitted: Result<Option<FittedTable>, CannotTransform>,
}

#[derive(Debug)]
struct FittedTable {
    fitted: BoundTransform,
    keys: TableKeys,
}

/// Why a delivery cannot be transformed. The direction stops at it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum CannotTransform {
    #[error(
        "the transform of {table} does not match the definition that the table had at the source at that \
         time: {cause}; correct the transform, or skip this change"
    )]
    DoesNotFit { table: String, cause: TransformError },
    #[error("the rows of {table} are not delivered, because {cause}")]
    Exposed { table: String, cause: Exposure },
    #[error("a row to be transformed cannot be read: {0}; skip this change, then copy its table again")]
    Unreadable(#[from] Malformed),
    #[error("the transformed rows are larger than 4 GiB; skip this change, then copy its tables again")]
    TooLarge,
}

impl Transformer {
    pub fn new(transforms: Transforms) -> Transformer {
        Transformer { transforms, follows_renames: false, known: HashMap::new() }
    }

    /// For a feed, whose masks and filters keep applying to data that DDL has moved. A channel stops instead.
    pub fn following(transforms: Transforms) -> Transformer {
        Transformer { follows_renames: true, ..Transformer::new(transforms) }
    }

    /// The delivery as the target is to get it. One that cannot be transformed keeps its rows and says
    /// why in [`Delivery::refused`].
    pub fn transform(&mut self, delivery: Arc<Delivery>) -> Arc<Delivery> {
        let Some(rows) = delivery.transaction.rows() else { return delivery };
        if self.transforms.is_empty() {
            return delivery;
        }
        let mut is_transformed = false;
        for (table, source) in rows.tables.iter().zip(&delivery.tables) {
            is_transformed |= !matches!(self.fit(table.version, source).fitted, Ok(None));
        }
        if !is_transformed {
            return delivery;
        }
        match self.rewrite_delivery(&delivery, rows) {
            Ok(transformed) => Arc::new(transformed),
            Err(cause) => {
                let code = match cause {
                    CannotTransform::DoesNotFit { .. } | CannotTransform::Exposed { .. } => {
                        StopCode::TransformFailed
                    }
                    CannotTransform::Unreadable(_) | CannotTransform::TooLarge => StopCode::RowUnreadable,
                };
                let unfit = rows.tables.iter().find(|table| self.known[&table.version].fitted.is_err());
                let refused =
                    Some(Box::new(code.because(cause.to_string()).about(unfit.map(|table| &table.name))));
                Arc::new(Delivery { refused, ..Delivery::clone(&delivery) })
            }
        }
    }

    /// Removes the text of a change that was logged as a statement, if the transforms hide any data. The text has values, and a
    /// direction quotes it in its status and stores it at the target. Such a change may have read any table.
    pub fn without_values(&self, delivery: Arc<Delivery>) -> Arc<Delivery> {
        let Body::Ddl(ddl) = &delivery.transaction.header.body else { return delivery };
        if !self.transforms.hides_data() || matches!(classify(&ddl.schema, &ddl.statement), Statement::Ddl(_))
        {
            return delivery;
        }
        let mut ddl = ddl.clone();
        ddl.statement = if lacks_columns(&ddl) && !ddl.tables.is_empty() {
            let mut partial = MissingRows::default();
            ddl.tables.iter().for_each(|table| partial.add_partial(table.clone()));
            partial.into_statement(Default::default()).statement
        } else {
            let tables: Vec<String> = ddl.tables.iter().map(TableName::quoted).collect();
            format!("/* text withheld because of a mask or filter */ UPDATE {}", tables.join(", "))
        };
        let mut delivery = Arc::unwrap_or_clone(delivery);
        delivery.transaction.header.body = Body::Ddl(ddl);
        Arc::new(delivery)
    }

    fn rewrite_delivery(&mut self, delivery: &Delivery, rows: &Rows) -> Result<Delivery, CannotTransform> {
        let mut out = RewrittenDelivery {
            raw: BytesMut::from(&delivery.transaction.raw[..]),
            rows: Rows {
                part: rows.part,
                tables: rows.tables.clone(),
                notes: rows.notes.clone(),
                ..Rows::default()
            },
        };
        let mut tables = delivery.tables.clone();
        for (table, version) in out.rows.tables.iter_mut().zip(&mut tables) {
            let known = self.known.get(&table.version).expect("every table was fitted above");
            let fitted = known.fitted.as_ref().map_err(CannotTransform::clone)?;
            let Some(FittedTable { fitted, .. }) = fitted else { continue };
            let event = delivery.transaction.bytes(table.table_map);
            let names: Vec<&str> = fitted.target.columns.iter().map(|column| column.name.as_str()).collect();
            let event = table_map_names::with_names(event, &fitted.target.name, &names)?;
            table.table_map = append(&mut out.raw, &event)?;
            table.name = fitted.target.name.clone();
            *version = Arc::clone(&fitted.target);
        }
        let mut unique = rows.unique.iter().peekable();
        let mut parents = rows.parents.iter().peekable();
        let (is_silent, upon) = (rows.also_silent(), rows.upon());
        for (index, row) in rows.rows.iter().enumerate() {
            let version = rows.tables[usize::from(row.table)].version;
            let known = self.known.get_mut(&version).expect("every table was fitted above");
            let new_row = out.rows.rows.len() as u32;
            let unique = std::iter::from_fn(|| unique.next_if(|stamp| stamp.row as usize <= index));
            if let Ok(Some(table)) = &mut known.fitted {
                out.row(delivery, &known.source, table, row)?;
                out.keep_as_parent(new_row, row, unique);
            } else {
                out.rows.rows.push(row.clone());
                out.rows.unique.extend(unique.map(|stamp| UniqueStamp { row: new_row, ..*stamp }));
            }
            if is_silent(row) {
                out.rows.silent.extend(out.rows.rows.get(new_row as usize).map(RowStamp::as_silent));
            }
            if let Some((new, upon)) = out.rows.rows.get(new_row as usize).zip(upon(row.key)) {
                out.rows.silent.push(SilentKey { key: upon_compensation(new.key), ..upon });
            }
            while let Some(stamp) = parents.next_if(|stamp| stamp.row as usize <= index) {
                if out.rows.rows.len() as u32 > new_row {
                    out.rows.parents.push(ParentStamp { row: new_row, ..*stamp });
                }
            }
        }
        let mut transaction = delivery.transaction.clone();
        transaction.header.body = Body::Rows(out.rows);
        transaction.raw = out.raw.freeze();
        Ok(Delivery {
            transaction,
            tables,
            format: Arc::clone(&delivery.format),
            refused: None,
            merged: false,
        })
    }

    fn fit(&mut self, id: CatalogId, source: &Arc<TableVersion>) -> &Known {
        match self.known.get_mut(&id) {
            Some(known) if Arc::ptr_eq(&known.source, source) => {}
            Some(known) if known.source == *source => known.source = Arc::clone(source),
            _ => {
                let fitted = self.fitted(source);
                self.known.insert(id, Known { source: Arc::clone(source), fitted });
            }
        }
        &self.known[&id]
    }

    fn fitted(&self, source: &TableVersion) -> Result<Option<FittedTable>, CannotTransform> {
        let exposed = |cause| CannotTransform::Exposed { table: source.name.to_string(), cause };
        let Followed { transform, outdated } = self.transforms.follow(source).map_err(exposed)?;
        if let Some(cause) = outdated.filter(|_| !self.follows_renames) {
            return Err(exposed(cause));
        }
        let Some(transform) = transform else { return Ok(None) };
        let mut fitted = BoundTransform::new(&transform, source)
            .map_err(|cause| CannotTransform::DoesNotFit { table: source.name.to_string(), cause })?;
        // A generated column that is masked only because of its expression stays one that the target may lack.
        let configured = self.transforms.of(&source.name);
        for (column, at_source) in Arc::make_mut(&mut fitted.target).columns.iter_mut().zip(&source.columns) {
            column.generated |=
                at_source.generated && configured.is_some_and(|own| own.mask(&column.name).is_none());
        }
        let keys = TableKeys::new(&fitted.target);
        Ok(Some(FittedTable { fitted, keys }))
    }
}

/// Appends bytes to `raw`, and returns their span.
fn append(raw: &mut BytesMut, bytes: &[u8]) -> Result<Span, CannotTransform> {
    let end = raw.len() as u64 + bytes.len() as u64;
    if end > u64::from(u32::MAX) {
        return Err(CannotTransform::TooLarge);
    }
    let span = Span { at: raw.len() as u32, len: bytes.len() as u32 };
    raw.extend_from_slice(bytes);
    Ok(span)
}

/// A delivery while it is being rewritten.
struct RewrittenDelivery {
    raw: BytesMut,
    rows: Rows,
}

/// The row before or after a change.
struct ChangeSide {
    /// The condition holds for it.
    wanted: bool,
    image: Span,
    key: KeyHash,
    unique: Vec<Option<KeyHash>>,
}

impl RewrittenDelivery {
    fn row(
        &mut self,
        delivery: &Delivery,
        source: &TableVersion,
        table: &mut FittedTable,
        row: &RowStamp,
    ) -> Result<(), CannotTransform> {
        let has_before = row.kind != RowKind::Insert;
        let has_after = matches!(row.kind, RowKind::Insert | RowKind::Update);
        let mut side =
            |has: bool, image: Span| has.then(|| self.side(delivery, source, table, image)).transpose();
        let before = side(has_before, row.before)?.filter(|side| side.wanted);
        let after = side(has_after, row.after)?.filter(|side| side.wanted);
        let stamp = match (&before, &after) {
            (None, None) => return Ok(()),
            (Some(before), Some(after)) => RowStamp {
                key: after.key,
                moved: row.moved.as_ref().map(|moved| Box::new(Moved { key: before.key, ..**moved })),
                before: before.image,
                after: after.image,
                ..row.clone()
            },
            (None, Some(after)) => RowStamp {
                kind: RowKind::Insert,
                key: after.key,
                moved: None,
                before: Span::NONE,
                after: after.image,
                ..row.clone()
            },
            (Some(before), None) => RowStamp {
                kind: if row.kind == RowKind::Evict { RowKind::Evict } else { RowKind::Delete },
                key: before.key,
                moved: None,
                base: row.moved.as_ref().map_or(row.base, |moved| moved.base),
                before: before.image,
                after: Span::NONE,
                ..row.clone()
            },
        };
        let index = self.rows.rows.len() as u32;
        self.rows.rows.push(stamp);
        let values = |side: Option<ChangeSide>| side.map(|side| side.unique).unwrap_or_default();
        push_unique(&mut self.rows.unique, index, &values(before), &values(after));
        Ok(())
    }

    /// Keeps the keys that an inserted or deleted row has at the source, because child rows refer to their
    /// parents by the source's table names. A delete also keeps the time at which it ended a system-versioned
    /// row.
    fn keep_as_parent<'a>(
        &mut self,
        new_row: u32,
        source: &RowStamp,
        unique: impl Iterator<Item = &'a UniqueStamp>,
    ) {
        let made = self.rows.rows.get(new_row as usize);
        let keeps = |kind: RowKind| kind == RowKind::Update;
        let creates_or_removes_row =
            made.is_some_and(|made| !keeps(made.kind) || !keeps(source.kind) || source.moved.is_some());
        // Always consume the iterator, so that the values of a row that is left out are skipped too.
        let values: Vec<&UniqueStamp> = unique.collect();
        let ended = values.iter().filter(|value| made.is_some() && time_ended(value.hash).is_some());
        self.rows.unique.extend(ended.map(|value| UniqueStamp { row: new_row, ..**value }));
        let any = made.is_some() && (creates_or_removes_row || values.iter().any(|value| value.changed));
        let keys = source.keys().chain(values.into_iter().map(|value| value.hash)).filter(|_| any);
        let stamp = |hash| ParentStamp { row: new_row, hash, side: ParentSide::Parent };
        self.rows.parents.extend(keys.map(stamp));
    }

    fn side(
        &mut self,
        delivery: &Delivery,
        source: &TableVersion,
        table: &mut FittedTable,
        image: Span,
    ) -> Result<ChangeSide, CannotTransform> {
        let bytes = delivery.transaction.bytes(image);
        let values = Values::new(&source.columns, bytes).collect::<Result<Vec<Value<'_>>, _>>()?;
        let wanted = match &table.fitted.condition {
            Some(condition) => condition.holds(&source.columns, &values)?,
            None => true,
        };
        if !wanted {
            return Ok(ChangeSide { wanted, image, key: KeyHash::NONE, unique: Vec::new() });
        }
        let columns = &table.fitted.target.columns;
        let masked;
        let (image, values) = if table.fitted.masks.iter().any(Option::is_some) {
            let room = bytes.len() as u64 + MASKED_BYTES_MAX * columns.len() as u64;
            if self.raw.len() as u64 + room > u64::from(u32::MAX) {
                return Err(CannotTransform::TooLarge);
            }
            masked = masked_image(source, &table.fitted, bytes, &values)?;
            (append(&mut self.raw, &masked)?, Values::new(columns, &masked).collect::<Result<Vec<_>, _>>()?)
        } else {
            (image, values)
        };
        let key = table.keys.primary(columns, &values);
        let unique = table.keys.unique(columns, &values).collect();
        Ok(ChangeSide { wanted, image, key, unique })
    }
}

/// The image with masked values in place of those of masked columns.
fn masked_image(
    source: &TableVersion,
    fitted: &BoundTransform,
    image: &[u8],
    values: &[Value<'_>],
) -> Result<Vec<u8>, Malformed> {
    let places = ValueRanges::new(&source.columns, image);
    let mut out = vec![0; source.columns.len().div_ceil(8)];
    for (at, ((place, value), mask)) in places.zip(values).zip(&fitted.masks).enumerate() {
        let place = place?;
        let masked = mask.map(|mask| mask.apply(value)).transpose()?;
        match (place, masked) {
            (Some(place), None) => out.extend_from_slice(&image[place]),
            (Some(_), Some(Some(text))) => {
                // At most 64 characters of ASCII: one byte says how many.
                out.push(text.len() as u8);
                out.extend_from_slice(text.as_bytes());
            }
            (None, _) | (Some(_), Some(None)) => out[at / 8] |= 1 << (at % 8),
        }
    }
    Ok(out)
}

#[cfg(test)]
#[path = "rewrite_tests.rs"]
mod tests;

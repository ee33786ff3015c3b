//! The compact layout of row stamps in a frame. Each row has a fixed slot of 48 bytes. Fields that only some
//! rows have are in separate arrays, in the order of the rows. If every slot had space for all fields, three
//! times as much would be stored, sent and read.

use rkyv::rancor::{Fallible, Source, fail};
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Place, Serialize};

use super::{ArchivedSpan, Moved, RowKind, RowStamp, RowStamps, Span};
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::time::Micros;
use crate::common::version::{ArchivedVersion, Version};

/// Archives rows as [`Columns`].
pub struct PackedRows;

/// The fields that every row has. There is no padding, so many slots can be copied at once.
#[derive(Archive, Serialize, Debug, Clone, Copy)]
#[repr(C)]
pub struct PackedStamp {
    key: KeyHash,
    time: Micros,
    origin: InstanceId,
    row: u32,
    /// The row's after image, or its before image if it has no after image.
    image: Span,
    table: u32,
    /// The [`RowKind`] in the lowest two bits, and the flags that are defined below.
    has: u32,
}

const REMOVED: u32 = 1 << 2;
const IMAGE_AFTER: u32 = 1 << 3;
const BOTH_IMAGES: u32 = 1 << 4;
const BASE: u32 = 1 << 5;
const MOVED: u32 = 1 << 6;
const OLD_BASE: u32 = 1 << 7;
const ALL: u32 = (1 << 8) - 1;

const KINDS: [RowKind; 4] = [RowKind::Insert, RowKind::Update, RowKind::Delete, RowKind::Evict];

#[derive(Archive, Serialize, Debug, Default)]
pub struct Columns {
    slots: Vec<PackedStamp>,
    /// The images before the change, of rows that have both.
    before: Vec<Span>,
    old_keys: Vec<KeyHash>,
    /// For each row, its base and then the base of its old key, if it has them.
    bases: Vec<Version>,
}

/// The flags in the slots do not match the lengths of the other arrays.
#[derive(Debug, thiserror::Error)]
#[error("the rows of a stored transaction are inconsistent")]
struct InconsistentRows;

impl Columns {
    fn of(rows: &[RowStamp]) -> Columns {
        let mut columns = Columns { slots: Vec::with_capacity(rows.len()), ..Columns::default() };
        for row in rows {
            let is_after = row.after != Span::NONE;
            let has_both = is_after && row.before != Span::NONE;
            let old_base = row.moved.as_ref().and_then(|moved| moved.base);
            let has = [
                (row.version.removed, REMOVED),
                (is_after, IMAGE_AFTER),
                (has_both, BOTH_IMAGES),
                (row.base.is_some(), BASE),
                (row.moved.is_some(), MOVED),
                (old_base.is_some(), OLD_BASE),
            ];
            columns.slots.push(PackedStamp {
                key: row.key,
                time: row.version.time,
                origin: row.version.origin,
                row: row.row,
                image: if is_after { row.after } else { row.before },
                table: row.table.into(),
                has: has.iter().fold(row.kind as u32, |all, (has, bit)| if *has { all | bit } else { all }),
            });
            columns.before.extend(has_both.then_some(row.before));
            columns.old_keys.extend(row.old_key());
            columns.bases.extend(row.base.into_iter().chain(old_base));
        }
        columns
    }
}

impl ArchivedColumns {
    pub fn slots(&self) -> &[ArchivedPackedStamp] {
        &self.slots
    }

    fn rows(&self) -> Option<RowStamps> {
        let mut before = self.before.iter().map(read_span);
        let mut old_keys = self.old_keys.iter().map(|key| KeyHash(key.0.to_native()));
        let mut bases = self.bases.iter().map(read_version);
        let mut rows = RowStamps::with_capacity(self.slots.len());
        for slot in self.slots.iter() {
            let has = slot.has.to_native();
            let image = read_span(&slot.image);
            if has > ALL {
                return None;
            }
            let has = |what: u32| has & what != 0;
            let base = if has(BASE) { Some(bases.next()?) } else { None };
            let old_base = if has(OLD_BASE) { Some(bases.next()?) } else { None };
            let moved = match has(MOVED) {
                true => Some(Box::new(Moved { key: old_keys.next()?, base: old_base })),
                false if old_base.is_some() => return None,
                false => None,
            };
            rows.push(RowStamp {
                row: slot.row.to_native(),
                table: slot.table.to_native().try_into().ok()?,
                kind: slot.kind(),
                key: KeyHash(slot.key.0.to_native()),
                version: Version {
                    time: Micros(slot.time.0.to_native()),
                    origin: slot.origin(),
                    removed: has(REMOVED),
                },
                after: if has(IMAGE_AFTER) { image } else { Span::NONE },
                before: match has(BOTH_IMAGES) {
                    true => before.next()?,
                    false if has(IMAGE_AFTER) => Span::NONE,
                    false => image,
                },
                moved,
                base,
            });
        }
        let is_over = before.next().is_none() && old_keys.next().is_none() && bases.next().is_none();
        is_over.then_some(rows)
    }
}

fn read_span(span: &ArchivedSpan) -> Span {
    Span { at: span.at.to_native(), len: span.len.to_native() }
}

fn read_version(version: &ArchivedVersion) -> Version {
    Version {
        time: Micros(version.time.0.to_native()),
        origin: InstanceId(version.origin.0.to_native()),
        removed: version.removed,
    }
}

impl ArchivedPackedStamp {
    pub fn table(&self) -> usize {
        self.table.to_native() as usize
    }

    pub fn kind(&self) -> RowKind {
        KINDS[(self.has.to_native() & 3) as usize]
    }

    /// As [`RowStamp::is_for_feeds_only`].
    pub fn is_for_feeds_only(&self) -> bool {
        self.time.0 == 0 && self.key.0 == 0
    }

    pub fn origin(&self) -> InstanceId {
        InstanceId(self.origin.0.to_native())
    }
}

impl ArchiveWith<RowStamps> for PackedRows {
    type Archived = ArchivedColumns;
    type Resolver = (Columns, ColumnsResolver);

    fn resolve_with(_: &RowStamps, (columns, resolver): Self::Resolver, out: Place<ArchivedColumns>) {
        columns.resolve(resolver, out);
    }
}

impl<S: Fallible + ?Sized> SerializeWith<RowStamps, S> for PackedRows
where
    Columns: Serialize<S>,
{
    fn serialize_with(rows: &RowStamps, serializer: &mut S) -> Result<Self::Resolver, S::Error> {
        let columns = Columns::of(rows);
        let resolver = columns.serialize(serializer)?;
        Ok((columns, resolver))
    }
}

impl<D: Fallible + ?Sized> DeserializeWith<ArchivedColumns, RowStamps, D> for PackedRows
where
    D::Error: Source,
{
    fn deserialize_with(columns: &ArchivedColumns, _: &mut D) -> Result<RowStamps, D::Error> {
        match columns.rows() {
            Some(rows) => Ok(rows),
            None => fail!(InconsistentRows),
        }
    }
}

#[cfg(test)]
mod tests {
    use rkyv::rancor::Failure;

    use super::*;

    fn row() -> RowStamp {
        RowStamp {
            row: 1,
            table: 0,
            kind: RowKind::Update,
            key: KeyHash(5),
            moved: Some(Box::new(Moved { key: KeyHash(4), base: None })),
            version: Version::new(Micros(9), InstanceId(1)),
            base: Some(Version::new(Micros(8), InstanceId(2)).evicted()),
            before: Span { at: 10, len: 3 },
            after: Span { at: 13, len: 4 },
        }
    }

    fn read(columns: &Columns) -> Option<RowStamps> {
        let bytes = rkyv::to_bytes::<Failure>(columns).expect("it fits");
        rkyv::access::<ArchivedColumns, Failure>(&bytes).expect("sound").rows()
    }

    #[test]
    fn slots_have_no_room_to_spare() {
        assert_eq!((size_of::<ArchivedPackedStamp>(), align_of::<ArchivedPackedStamp>()), (48, 16));
        assert!(<PackedStamp as Archive>::COPY_OPTIMIZATION.is_enabled());
    }

    #[test]
    fn columns_that_do_not_fit_their_slots_are_no_rows() {
        let rows = [row(), RowStamp { moved: None, base: None, ..row() }];
        assert_eq!(read(&Columns::of(&rows)), Some(RowStamps::from(rows.to_vec())));
        let spoil: [fn(&mut Columns); 7] = [
            |columns| columns.before.truncate(1),
            |columns| columns.old_keys.clear(),
            |columns| columns.bases.clear(),
            |columns| columns.bases.push(Version::new(Micros(1), InstanceId(1))),
            |columns| columns.slots[0].has |= ALL + 1,
            |columns| columns.slots[1].has |= OLD_BASE,
            |columns| columns.slots[1].table = 1 << 16,
        ];
        for (number, spoil) in spoil.iter().enumerate() {
            let mut columns = Columns::of(&rows);
            spoil(&mut columns);
            assert_eq!(read(&columns), None, "{number}");
        }
    }
}

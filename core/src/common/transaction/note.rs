//! What a two-way channel with [cascading keys](crate::transport::cascade) must know of a row change, beyond its version.
//!
//! A mark gives a note to a row, and capture puts it into the frame. Both store it in the same way:
//!
//! | byte 0 | note | what follows |
//! |---|---|---|
//! | 1 | checked | nothing |
//! | 2 | rekeyed | the new key |
//! | 3 | cascaded | the key and the version of the removal |
//! | 4 | cascaded, to another primary key | the same, then the version of the old key |
//! | 5 | restated | nothing |
//! | 6 | request | nothing |
//!
//! A key has 16 bytes. A version has 8 for its time and 4 for its origin. All are big-endian.

use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::time::Micros;
use crate::common::version::Version;

/// An application's delete of a parent row, or change of its referenced columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RemovalId {
    /// The row's key before the change.
    pub key: KeyHash,
    pub version: Version,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RowNote {
    /// An application made the change with `foreign_key_checks = 1`. The flags of a relay's events do not show that.
    Checked,
    /// The same for a change of the primary key, which a relay has written as this delete and an insert.
    Rekeyed { to: KeyHash },
    /// Weft has carried out a referential action. If that changed the primary key, the old key has the version `vacated`.
    Cascaded { cause: RemovalId, vacated: Option<Version> },
    /// Weft has logged the row as it is, because another site may have changed it without logging that.
    Restated,
    /// This is no change. It asks the receiver to restate the descendants of the row.
    Request,
}

/// The note of one row of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoteStamp {
    /// The row's [number](super::RowStamp::row).
    pub row: u32,
    pub note: RowNote,
}

impl RowNote {
    /// Whether Weft has made the change, and no application.
    pub const fn is_correction(self) -> bool {
        matches!(self, RowNote::Cascaded { .. } | RowNote::Restated)
    }

    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            RowNote::Checked => out.push(1),
            RowNote::Rekeyed { to } => {
                out.push(2);
                out.extend(to.0.to_be_bytes());
            }
            RowNote::Cascaded { cause, vacated } => {
                out.push(if vacated.is_some() { 4 } else { 3 });
                out.extend(cause.key.0.to_be_bytes());
                for version in [cause.version].into_iter().chain(vacated) {
                    out.extend(version.time.0.to_be_bytes());
                    out.extend(version.origin.0.to_be_bytes());
                }
            }
            RowNote::Restated => out.push(5),
            RowNote::Request => out.push(6),
        }
    }

    /// Reads a note from the start of `bytes`. Returns `None` if they are damaged.
    pub fn read(bytes: &mut &[u8]) -> Option<RowNote> {
        let key = |bytes: &mut &[u8]| take(bytes).map(u128::from_be_bytes).map(KeyHash);
        let version = |bytes: &mut &[u8]| {
            let time = Micros(u64::from_be_bytes(take(bytes)?));
            Some(Version::new(time, InstanceId(u32::from_be_bytes(take(bytes)?))))
        };
        Some(match take(bytes)? {
            [1] => RowNote::Checked,
            [2] => RowNote::Rekeyed { to: key(bytes)? },
            [tag @ (3 | 4)] => RowNote::Cascaded {
                cause: RemovalId { key: key(bytes)?, version: version(bytes)? },
                vacated: if tag == 4 { Some(version(bytes)?) } else { None },
            },
            [5] => RowNote::Restated,
            [6] => RowNote::Request,
            _ => return None,
        })
    }
}

impl NoteStamp {
    /// The row's number in four bytes, then the note.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.row.to_be_bytes());
        self.note.write(out);
    }

    pub fn read(bytes: &mut &[u8]) -> Option<NoteStamp> {
        Some(NoteStamp { row: u32::from_be_bytes(take(bytes)?), note: RowNote::read(bytes)? })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*first)
}

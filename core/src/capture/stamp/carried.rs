//! Selects which of the row events that are embedded in marks become rows of the frame.
//!
//! An applied change can leave no row event in the binlog, for example if the row was already equal. The mark
//! then carries the event, so that the change still reaches further sites. See
//! [`Mark::carried`](crate::capture::mark::Mark::carried) and [`Eviction::events`](crate::capture::mark::Eviction::events).

use std::collections::HashMap;

use super::PlacedMark;
use crate::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use crate::capture::mark::NotedKeys;
use crate::common::key_hash::KeyHash;
use crate::common::transaction::note::RowNote;
use crate::common::transaction::{RowKind, RowStamp};
use crate::common::version::Version;

/// The event that separates the server's own events in a frame from the carried ones, whose rows did not
/// change at the instance. Earlier releases find rows by their spans, so they can read such frames too.
pub(crate) fn divider() -> [u8; HEADER_BYTES] {
    let (kind, event_size) = (EventType::IgnorableLog, HEADER_BYTES as u32);
    EventHeader { timestamp: 0, kind, server_id: 0, event_size, log_pos: 0, flags: 0 }.to_bytes()
}

/// Where the server's own events end in the raw bytes of a captured frame.
pub fn own_events_end(raw: &[u8]) -> usize {
    let mut at = 0;
    while let Some(Ok(header)) = raw.get(at..).map(EventHeader::parse) {
        if header.kind == EventType::IgnorableLog {
            return at;
        }
        at += (header.event_size as usize).max(HEADER_BYTES);
    }
    raw.len()
}

/// A change that has no row event of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CarriedChange<'a> {
    pub key: KeyHash,
    pub version: Version,
    pub events: &'a [u8],
}

impl CarriedChange<'_> {
    /// Whether the carried event may be of this kind. An eviction must be a delete, and any other change a
    /// delete or an insert.
    pub fn may_be(&self, kind: RowKind) -> bool {
        match kind {
            RowKind::Delete => true,
            RowKind::Insert => !self.version.removed,
            RowKind::Update | RowKind::Evict => false,
        }
    }
}

/// The changes that the marks of a chunk carry, in order, without the obsolete ones. A change is obsolete if
/// the marks name its key with a greater version. Unless it is one of the mark's evictions, it is also
/// obsolete if it or a later change of its key did leave a row event.
pub fn current_changes<'a>(marks: &'a [PlacedMark], rows: &[RowStamp]) -> Vec<CarriedChange<'a>> {
    let all = carried(marks);
    if all.is_empty() {
        return Vec::new();
    }
    let mut greatest: HashMap<KeyHash, Version> = HashMap::new();
    for (_, one) in &all {
        let known = greatest.entry(one.key).or_insert(one.version);
        *known = one.version.max(*known);
    }
    let named = marks.iter().flat_map(|placed| &placed.mark.named);
    let named = named.flat_map(|named| named.keys.iter().map(|key| (*key, named.version)));
    let evicted = marks.iter().flat_map(|placed| &placed.mark.evictions);
    let evicted = evicted.map(|eviction| (eviction.key, eviction.version.evicted()));
    for (key, version) in named.chain(evicted) {
        greatest.entry(key).and_modify(|known| *known = version.max(*known));
    }
    // The last row event of each key.
    let mut left: HashMap<KeyHash, usize> = HashMap::new();
    for (index, row) in rows.iter().enumerate() {
        left.extend(row.keys().filter(|key| greatest.contains_key(key)).map(|key| (key, index)));
    }
    let is_silent = |since: Option<usize>, key| match (since, left.get(&key)) {
        (Some(since), Some(last)) => *last < since,
        (None, _) | (_, None) => true,
    };
    all.into_iter()
        .filter(|(_, one)| greatest.get(&one.key) == Some(&one.version))
        .filter(|(since, one)| is_silent(*since, one.key))
        .map(|(_, one)| one)
        .collect()
}

/// The [`current_changes`] changes with their notes, followed by the marks' requests, which never become obsolete.
pub(super) fn with_notes<'a>(
    marks: &'a [PlacedMark],
    rows: &[RowStamp],
) -> Vec<(CarriedChange<'a>, Option<RowNote>)> {
    let noted = marks.iter().filter(|placed| !placed.mark.carried.is_empty());
    let notes: HashMap<(KeyHash, Version), RowNote> =
        noted.flat_map(|placed| &placed.mark.notes).flat_map(NotedKeys::entries).collect();
    let current_changes = current_changes(marks, rows)
        .into_iter()
        .map(|one| (one, notes.get(&(one.key, one.version)).copied()));
    let requests = marks.iter().flat_map(|placed| &placed.mark.requests);
    let requests =
        requests.map(|one| CarriedChange { key: one.key, version: one.version, events: &one.events });
    current_changes.chain(requests.map(|one| (one, Some(RowNote::Request)))).collect()
}

/// All changes that the marks carry. A change that is carried only in case it left no event is paired with
/// the number of rows before the mark that named it. That mark may be in the previous chunk, in which case
/// the number is 0.
fn carried(marks: &[PlacedMark]) -> Vec<(Option<usize>, CarriedChange<'_>)> {
    let (mut all, mut named_at) = (Vec::new(), 0);
    for PlacedMark { rows_before, mark } in marks {
        if mark.carried.is_empty() {
            named_at = *rows_before;
        }
        let evictions = mark.evictions.iter().filter(|eviction| !eviction.events.is_empty());
        all.extend(evictions.map(|one| {
            (None, CarriedChange { key: one.key, version: one.version.evicted(), events: &one.events })
        }));
        all.extend(mark.carried.iter().map(|one| {
            (Some(named_at), CarriedChange { key: one.key, version: one.version, events: &one.events })
        }));
    }
    all
}

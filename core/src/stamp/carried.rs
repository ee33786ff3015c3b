//! Which of the events that marks carry count: see [`Mark::carried`](crate::mark::Mark::carried) and
//! [`Eviction::events`](crate::mark::Eviction::events).

use std::collections::HashMap;

use super::PlacedMark;
use crate::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use crate::key_hash::KeyHash;
use crate::mark::Noted;
use crate::transaction::note::RowNote;
use crate::transaction::{RowKind, RowStamp};
use crate::version::Version;

/// Stands in the raw bytes of a frame before the events that were carried: those rows did not change at the instance. Earlier
/// releases go by the spans alone, and read such frames too.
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
    /// Whether its event may say this: an evicted row is deleted, any other is deleted or written.
    pub fn may_be(&self, kind: RowKind) -> bool {
        match kind {
            RowKind::Delete => true,
            RowKind::Insert => !self.version.removed,
            RowKind::Update | RowKind::Evict => false,
        }
    }
}

/// The changes whose events the marks of a chunk carry, in order, but for those that say nothing any more:
/// one that a later change made void, which the marks name with a greater version; and one that is no
/// eviction of its mark's own and left a row event after all, or another change of its key did behind it.
pub fn standing<'a>(marks: &'a [PlacedMark], rows: &[RowStamp]) -> Vec<CarriedChange<'a>> {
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

/// The [`standing`] changes with their notes, and then the marks' requests, which nothing makes void.
pub(super) fn with_notes<'a>(
    marks: &'a [PlacedMark],
    rows: &[RowStamp],
) -> Vec<(CarriedChange<'a>, Option<RowNote>)> {
    let noted = marks.iter().filter(|placed| !placed.mark.carried.is_empty());
    let notes: HashMap<(KeyHash, Version), RowNote> =
        noted.flat_map(|placed| &placed.mark.notes).flat_map(Noted::entries).collect();
    let standing =
        standing(marks, rows).into_iter().map(|one| (one, notes.get(&(one.key, one.version)).copied()));
    let requests = marks.iter().flat_map(|placed| &placed.mark.requests);
    let requests =
        requests.map(|one| CarriedChange { key: one.key, version: one.version, events: &one.events });
    standing.chain(requests.map(|one| (one, Some(RowNote::Request)))).collect()
}

/// What the marks carry; and, where a mark says so only in case, how many rows came before the mark that
/// names those it may have left. That one may be in the chunk before: then all rows came behind it.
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

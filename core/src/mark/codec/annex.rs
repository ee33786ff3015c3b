//! The GTIDs of a mark. No format has a part for them, and a node of an earlier release reads no other format: so their
//! bytes go in groups of named keys that name none, which such a node passes over, and drops with its first write.
//!
//! Each group is a `removed` version with eleven bytes, little-endian: seven as its time, four as its origin. The last is
//! filled with zeros. The bytes are:
//!
//! | part | content |
//! |---|---|
//! | byte 0 | 1; any other is passed over |
//! | from 1 | varints: the first epoch of which anything is said, and the count of series |
//! | series | `u64` little-endian; varints: epoch, newest commit time, count of intervals |
//! | interval | varint: twice the numbers since the interval before, and 1 if its length less one follows as a varint |
//! | extension | optional, and passed over by earlier releases: the byte 1; a varint count of doubted series, each as above; receipts |
//! | details | optional, after the receipts: the byte 1; varints: 1 more than the first commit time, or 0; the last change of each series and each doubted one. Without it, all numbers count as changes |
//! | receipts | varint count; each: *SCN*, series `u64` little-endian; varints: twice the number and 1 for a change, server id, commit time |

use super::{Input, MarkError, TIME_MAX, put_scn, put_varint};
use crate::gtid::{Interval, Intervals};
use crate::instance::InstanceId;
use crate::mark::gtids::{AppliedGtids, GtidSeries, SeriesApplied};
use crate::mark::receipts::{Receipt, Receipts};
use crate::scn::Scn;
use crate::time::Micros;
use crate::version::Version;

const FORMAT: u8 = 1;
/// Not 0, which fills the last group.
const EXTENDED: u8 = 1;
const TIME_BYTES: usize = 7;
const GROUP_BYTES: usize = TIME_BYTES + 4;
const WHAT: &str = "GTIDs";

/// The versions of the groups; none where nothing is said.
pub(super) fn encode(gtids: &AppliedGtids) -> Vec<Version> {
    to_bytes(gtids).chunks(GROUP_BYTES).map(version_of).collect()
}

/// None where nothing is said.
pub(crate) fn to_bytes(gtids: &AppliedGtids) -> Vec<u8> {
    if *gtids == AppliedGtids::default() {
        return Vec::new();
    }
    let mut out = vec![FORMAT];
    put_varint(&mut out, gtids.from_epoch.into());
    put_series(&mut out, &gtids.all);
    let has_details = gtids.first_commit.is_some() || gtids.entries().any(|one| one.last_change != one.top());
    if has_details || !gtids.doubted.is_empty() || !gtids.receipts.is_empty() {
        out.push(EXTENDED);
        put_series(&mut out, &gtids.doubted);
        put_receipts(&mut out, &gtids.receipts);
    }
    if has_details {
        out.push(EXTENDED);
        put_varint(&mut out, gtids.first_commit.map_or(0, |time| time.0.saturating_add(1)));
        gtids.entries().for_each(|one| put_varint(&mut out, one.last_change));
    }
    out
}

fn put_series(out: &mut Vec<u8>, all: &[SeriesApplied]) {
    put_varint(out, all.len() as u64);
    for SeriesApplied { epoch, series, newest, numbers, .. } in all {
        out.extend_from_slice(&series.0.to_le_bytes());
        put_varint(out, (*epoch).into());
        put_varint(out, newest.0.min(TIME_MAX.0 - 1));
        put_varint(out, numbers.iter().len() as u64);
        let mut before = 0;
        for Interval { first, last } in numbers.iter() {
            put_varint(out, (first - before) << 1 | u64::from(last > first));
            if last > first {
                put_varint(out, last - first);
            }
            before = last;
        }
    }
}

fn put_receipts(out: &mut Vec<u8>, receipts: &Receipts) {
    put_varint(out, receipts.iter().len() as u64);
    let mut before = Scn::ZERO;
    for receipt in receipts.iter() {
        put_scn(out, std::mem::replace(&mut before, receipt.scn), receipt.scn);
        out.extend_from_slice(&receipt.series.0.to_le_bytes());
        put_varint(out, receipt.number << 1 | u64::from(receipt.is_change));
        put_varint(out, receipt.server_id.into());
        put_varint(out, receipt.commit_time.0);
    }
}

impl Receipts {
    /// As they are sent to the source's node: the format's byte, then the receipts.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        put_receipts(&mut out, self);
        out
    }

    /// None if the bytes are damaged or of another format.
    pub fn decode(bytes: &[u8]) -> Option<Receipts> {
        receipts(&mut Input { bytes: bytes.strip_prefix(&[FORMAT])? }).ok()
    }
}

fn version_of(bytes: &[u8]) -> Version {
    let mut all = [0; 16];
    all[..bytes.len()].copy_from_slice(bytes);
    let all = u128::from_le_bytes(all);
    let time = Micros(all as u64 & u64::MAX >> 8);
    Version::new(time, InstanceId((all >> (8 * TIME_BYTES)) as u32)).evicted()
}

/// From the versions of all groups without keys.
pub(super) fn decode(versions: impl Iterator<Item = Version>) -> Result<AppliedGtids, MarkError> {
    let mut bytes = Vec::new();
    for version in versions.filter(|version| version.removed) {
        bytes.extend_from_slice(&version.time.0.to_le_bytes()[..TIME_BYTES]);
        bytes.extend_from_slice(&version.origin.0.to_le_bytes());
    }
    from_bytes(&bytes)
}

/// What follows the last known part is passed over.
pub(crate) fn from_bytes(bytes: &[u8]) -> Result<AppliedGtids, MarkError> {
    let Some((&FORMAT, bytes)) = bytes.split_first() else { return Ok(AppliedGtids::default()) };
    let mut input = Input { bytes };
    let (from_epoch, all) = (small(&mut input)?, all_series(&mut input)?);
    let Some(bytes) = input.bytes.strip_prefix(&[EXTENDED]) else {
        return Ok(AppliedGtids { from_epoch, all, ..AppliedGtids::default() });
    };
    let mut input = Input { bytes };
    let (doubted, receipts) = (all_series(&mut input)?, receipts(&mut input)?);
    let mut gtids = AppliedGtids { from_epoch, all, doubted, first_commit: None, receipts };
    if let Some(bytes) = input.bytes.strip_prefix(&[EXTENDED]) {
        let mut input = Input { bytes };
        gtids.first_commit = input.varint(WHAT)?.checked_sub(1).map(Micros);
        for one in gtids.all.iter_mut().chain(&mut gtids.doubted) {
            one.last_change = input.varint(WHAT)?;
        }
    }
    Ok(gtids)
}

fn small(input: &mut Input<'_>) -> Result<u32, MarkError> {
    u32::try_from(input.varint(WHAT)?).map_err(|_| MarkError::OutOfRange(WHAT))
}

fn receipts(input: &mut Input<'_>) -> Result<Receipts, MarkError> {
    let (mut receipts, mut scn) = (Receipts::default(), Scn::ZERO);
    for _ in 0..input.count(12, WHAT)? {
        scn = input.scn(scn, WHAT)?;
        let (series, number) = (GtidSeries(u64::from_le_bytes(input.array(WHAT)?)), input.varint(WHAT)?);
        let (server_id, commit_time) = (small(input)?, Micros(input.varint(WHAT)?));
        let (number, is_change) = (number >> 1, number & 1 == 1);
        receipts.note(Receipt { scn, server_id, series, number, commit_time, is_change });
    }
    Ok(receipts)
}

fn all_series(input: &mut Input<'_>) -> Result<Vec<SeriesApplied>, MarkError> {
    (0..input.count(11, WHAT)?).map(|_| series(input)).collect()
}

fn series(input: &mut Input<'_>) -> Result<SeriesApplied, MarkError> {
    let series = GtidSeries(u64::from_le_bytes(input.array(WHAT)?));
    let (epoch, newest) = (small(input)?, input.time(WHAT)?);
    let (mut numbers, mut before) = (Intervals::default(), 0);
    for _ in 0..input.count(1, WHAT)? {
        let step = input.varint(WHAT)?;
        let more = if step & 1 == 1 { input.varint(WHAT)? } else { 0 };
        let first = before + (step >> 1);
        let interval = Interval::new(first, first.saturating_add(more)).ok_or(MarkError::OutOfRange(WHAT))?;
        numbers.add(interval);
        before = interval.last;
    }
    Ok(SeriesApplied { epoch, series, newest, numbers, last_change: before })
}

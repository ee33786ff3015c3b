//! The encoding of the GTIDs that a direction has applied. Marks and stored watermarks contain these bytes.
//!
//! | part | content |
//! |---|---|
//! | byte 0 | 1; with any other value, there are no GTIDs |
//! | from 1 | varints: the first epoch of which anything is said, and the count of series |
//! | series | `u64` little-endian; varints: epoch, newest commit time, count of intervals |
//! | interval | varint: twice the numbers since the interval before, and 1 if its length less one follows as a varint |
//! | extension | optional, and ignored by release e7a59f37: the byte 1; a varint count of doubted series, each as above; receipts |
//! | details | optional, after the receipts: the byte 1; varints: 1 more than the first commit time, or 0; the last change of each series and each doubted one. Without it, all numbers count as changes |
//! | receipts | varint count; each: *SCN*, series `u64` little-endian; varints: twice the number and 1 for a change, server id, commit time |

use super::{Input, MarkError, TIME_MAX, put_scn, put_varint};
use crate::capture::mark::gtids::{AppliedGtids, GtidSeries, SeriesApplied};
use crate::capture::mark::receipts::{Receipt, Receipts};
use crate::common::gtid::{Interval, Intervals};
use crate::common::scn::Scn;
use crate::common::time::Micros;

const FORMAT: u8 = 1;
/// Begins an optional part. It is not 0, because the legacy formats pad the bytes with zeros.
const EXTENDED: u8 = 1;
const WHAT: &str = "GTIDs";

impl AppliedGtids {
    /// Returns no bytes if there are no GTIDs.
    pub(crate) fn encode(&self) -> Vec<u8> {
        if *self == AppliedGtids::default() {
            return Vec::new();
        }
        let mut out = vec![FORMAT];
        put_varint(&mut out, self.from_epoch.into());
        put_series(&mut out, &self.all);
        let has_details =
            self.first_commit.is_some() || self.entries().any(|one| one.last_change != one.top());
        if has_details || !self.doubted.is_empty() || !self.receipts.is_empty() {
            out.push(EXTENDED);
            put_series(&mut out, &self.doubted);
            put_receipts(&mut out, &self.receipts);
        }
        if has_details {
            out.push(EXTENDED);
            put_varint(&mut out, self.first_commit.map_or(0, |time| time.0.saturating_add(1)));
            self.entries().for_each(|one| put_varint(&mut out, one.last_change));
        }
        out
    }

    /// Ignores whatever follows the last known part.
    pub(crate) fn decode(bytes: &[u8]) -> Result<AppliedGtids, MarkError> {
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

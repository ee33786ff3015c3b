//! How release e7a59f37 saves a watermark and sends it to followers.
//!
//! Its record has no field for GTIDs. Their bytes follow the commits, twelve at a time, as SCNs of epoch 0 with the highest
//! row number. The last of these is padded with zeros.

use rkyv::{Archive, Deserialize, Serialize};

use super::WatermarkRecord;
use crate::common::scn::Scn;
use crate::common::time::Micros;

/// The row number of an SCN that holds bytes of GTIDs.
const HOLDS_GTIDS: u32 = u32::MAX;

/// The layout of this record must not change.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct PackedWatermark {
    direction: String,
    watermark: Scn,
    time: Micros,
    epoch: u64,
    commits_and_gtids: Vec<Scn>,
}

impl From<WatermarkRecord> for PackedWatermark {
    fn from(record: WatermarkRecord) -> PackedWatermark {
        let WatermarkRecord { direction, watermark, time, epoch, committed, gtids } = record;
        let holding = |bytes: &[u8]| {
            let mut all = Scn::ZERO.with_row(HOLDS_GTIDS).to_bytes();
            all[4..4 + bytes.len()].copy_from_slice(bytes);
            Scn::from_bytes(&all)
        };
        let commits_and_gtids = committed.into_iter().chain(gtids.chunks(12).map(holding)).collect();
        PackedWatermark { direction, watermark, time, epoch, commits_and_gtids }
    }
}

impl From<PackedWatermark> for WatermarkRecord {
    fn from(packed: PackedWatermark) -> WatermarkRecord {
        let PackedWatermark { direction, watermark, time, epoch, commits_and_gtids: mut committed } = packed;
        let holding = committed.extract_if(.., |scn| scn.epoch == 0 && scn.row == HOLDS_GTIDS);
        let gtids: Vec<u8> = holding.flat_map(|scn| scn.to_bytes().into_iter().skip(4).take(12)).collect();
        WatermarkRecord { direction, watermark, time, epoch, committed, gtids }
    }
}

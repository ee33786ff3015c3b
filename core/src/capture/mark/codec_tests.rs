//! Tests that marks survive encoding and decoding, that their bytes stay stable, and that damaged marks are
//! refused.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::capture::mark::gtids::{AppliedGtids, GtidSeries, PulledGtid};
use crate::capture::mark::receipts::{Receipt, Receipts};
use crate::common::formats::Formats;
use crate::common::gtid::NUMBER_MAX;

fn scn() -> impl Strategy<Value = Scn> {
    (0..=3_u32, 0..=3_u32, prop_oneof![0..=9_u64, 0..=Scn::LOG_POS_MAX], 0..=3_u32)
        .prop_map(|(epoch, log_index, log_pos, row)| Scn { epoch, log_index, log_pos, row })
}

fn version() -> impl Strategy<Value = Version> {
    (0..TIME_MAX.0, any::<u32>(), any::<bool>()).prop_map(|(time, origin, removed)| Version {
        time: Micros(time),
        origin: InstanceId(origin),
        removed,
    })
}

fn run() -> impl Strategy<Value = ScnRange> {
    (scn(), scn()).prop_map(|(a, b)| ScnRange { first: a.min(b), last: a.max(b) })
}

fn named() -> impl Strategy<Value = NamedKeys> {
    (version(), vec(any::<u128>().prop_map(KeyHash), 1..4))
        .prop_map(|(version, keys)| NamedKeys { version, keys })
}

fn eviction() -> impl Strategy<Value = Eviction> {
    (any::<u128>(), version(), vec(any::<u8>(), 0..40)).prop_map(|(key, version, events)| Eviction {
        key: KeyHash(key),
        version,
        events,
    })
}

fn gtids() -> impl Strategy<Value = AppliedGtids> {
    let (series, number) = (prop_oneof![0..2_u64, any::<u64>()], prop_oneof![1..20_u64, 1..=NUMBER_MAX]);
    vec((1..20_u32, series, number, 0..TIME_MAX.0, any::<bool>()), 0..12).prop_map(|all| {
        let mut gtids = AppliedGtids::default();
        for (epoch, series, number, time, is_alone) in all {
            let (series, last_change) = (GtidSeries(series), number * (time % 2));
            let gtid = PulledGtid { epoch, series, number, commit_time: Micros(time), last_change };
            if is_alone { gtids.add(&gtid) } else { gtids.add_in_turn(&gtid) }
        }
        gtids
    })
}

prop_compose! {
    fn mark()(
        source in any::<u32>(),
        watermark in scn(),
        time in 0..TIME_MAX.0,
        runs in vec(run(), 0..5),
        gtids in gtids(),
        named in vec(named(), 0..4),
        evictions in vec(eviction(), 0..3),
        carried in vec(eviction(), 0..3),
    ) -> Mark {
        let (source, watermark_time) = (InstanceId(source), Micros(time));
        let carried = carried.into_iter().map(|Eviction { key, version, events }| Carried { key, version, events });
        let carried = carried.collect();
        Mark { runs, gtids, named, evictions, carried, ..Mark::at(source, watermark, watermark_time) }
    }
}

proptest! {
    #[test]
    fn a_mark_comes_back_as_it_went(mark in mark()) {
        prop_assert_eq!(Mark::decode(&mark.encode()), Ok(mark));
    }

    #[test]
    fn a_mark_for_the_previous_release_has_one_of_its_formats_and_loses_nothing(mark in mark()) {
        let bytes = mark.encode_for(Formats::Previous);
        prop_assert!([FORMAT_BARE, FORMAT_CARRYING].contains(&bytes[0]));
        prop_assert_eq!(Mark::decode(&bytes), Ok(mark));
    }

    #[test]
    fn no_bytes_make_the_decoder_panic(mut bytes in vec(any::<u8>(), 0..200)) {
        let _ = Mark::decode(&bytes);
        if let Some(first) = bytes.first_mut() {
            *first = FORMAT;
        }
        let _ = Mark::decode(&bytes);
    }

    #[test]
    fn a_damaged_mark_is_read_without_a_panic(mark in mark(), at in any::<usize>(), byte in any::<u8>()) {
        let mut bytes = mark.encode();
        let at = at % bytes.len();
        bytes[at] = byte;
        let _ = Mark::decode(&bytes);
    }

    #[test]
    fn a_mark_that_was_cut_is_refused(mark in mark(), at in any::<usize>()) {
        let bytes = mark.encode();
        prop_assert!(Mark::decode(&bytes[..at % bytes.len()]).is_err());
    }
}

#[test]
fn a_newer_format_and_trailing_bytes_are_named_as_such() {
    let mark = Mark::at(InstanceId(7), Scn::of_transaction(1, 2, 1234), Micros(5));
    let mut bytes = mark.encode();
    bytes.push(0);
    assert_eq!(Mark::decode(&bytes), Err(MarkError::TrailingBytes(1)));
    bytes[0] = FORMAT + 1;
    assert_eq!(Mark::decode(&bytes), Err(MarkError::UnknownFormat(FORMAT + 1)));
}

#[test]
fn the_bytes_of_all_formats_stay_as_they_are() {
    let mark = Mark {
        runs: vec![ScnRange { first: Scn::of_transaction(1, 2, 201), last: Scn::of_transaction(1, 2, 201) }],
        named: vec![NamedKeys { version: Version::new(Micros(1), InstanceId(9)), keys: vec![KeyHash(1)] }],
        ..Mark::at(InstanceId(0x0403_0201), Scn::of_transaction(1, 2, 200), Micros(300))
    };
    let mut expected = vec![3, 1, 2, 3, 4];
    expected.extend([0, 1, 2, 0xc8, 1, 0]);
    // Growth of the epoch from the zero SCN could be tag 0 only: fields as they are.
    expected.extend([0xac, 2]);
    expected.extend([1, 8, 1]);
    expected.extend([1, 1, 9, 0, 0, 0, 0, 1]);
    expected.extend(1_u128.to_be_bytes());
    expected.push(0);
    assert_eq!(mark.encode(), expected);
    assert_eq!(Mark::decode(&expected).as_ref(), Ok(&mark));
    // The same mark with a carried row.
    let version = Version::new(Micros(1), InstanceId(9));
    let carried = vec![Carried { key: KeyHash(2), version, events: vec![7, 8] }];
    let carries = [vec![1], 2_u128.to_be_bytes().to_vec(), vec![1, 9, 0, 0, 0, 0, 2, 7, 8]].concat();
    expected[0] = 4;
    expected.extend(&carries);
    let mark = Mark { carried, ..mark };
    assert_eq!(mark.encode(), expected);
    assert_eq!(Mark::decode(&expected), Ok(mark));
}

#[test]
fn gtids_have_their_own_part_or_go_in_groups_without_keys_for_the_previous_release() {
    let gtid = |number| PulledGtid {
        epoch: 1,
        series: GtidSeries(5),
        number,
        commit_time: Micros(6),
        last_change: number,
    };
    let mut mark = Mark::at(InstanceId(7), Scn::ZERO, Micros::ZERO);
    mark.gtids.add_up_to(&gtid(40));
    mark.gtids.add(&gtid(42));
    let mut current = vec![FORMAT, 7, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];
    current.extend([17, 1, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 1, 6, 2, 3, 0x27, 4]);
    assert_eq!(mark.encode_for(Formats::Current), current);
    assert_eq!(Mark::decode(&current).as_ref(), Ok(&mark));

    let bytes = mark.encode_for(Formats::Previous);
    assert_eq!(bytes[..8], [FORMAT_BARE, 7, 0, 0, 0, 4, 0, 0]);
    let group = |time, origin| NamedKeys {
        version: Version::new(Micros(time), InstanceId(origin)).evicted(),
        keys: vec![],
    };
    let expected = [group(0x05_01_00_01, 0), group(0x04_27_03_02_06_01, 0)];
    assert_eq!(Input { bytes: &bytes[8..] }.named(), Ok(expected.to_vec()));
    assert_eq!(Mark::decode(&bytes), Ok(mark));
}

/// Release e7a59f37 reads the series, and ignores whatever follows them.
#[test]
fn doubts_and_receipts_follow_the_series_and_are_read_back() {
    let gtid = |number| PulledGtid {
        epoch: 1,
        series: GtidSeries(5),
        number,
        commit_time: Micros(6),
        last_change: number,
    };
    let mut mark = Mark::at(InstanceId(7), Scn::ZERO, Micros::ZERO);
    mark.gtids.add_up_to(&gtid(40));
    let as_before = mark.gtids.encode();
    mark.gtids.doubt_up_to(&gtid(42));
    for (number, is_change) in [(40, true), (41, false)] {
        let (scn, series) = (Scn::of_transaction(1, 2, 100 * number), GtidSeries(5));
        mark.gtids.receipts.note(Receipt {
            scn,
            server_id: 5,
            series,
            number,
            commit_time: Micros(6),
            is_change,
        });
    }
    assert!(mark.gtids.encode().starts_with(&as_before));
    assert_eq!(Receipts::decode(&mark.gtids.receipts.encode()).as_ref(), Some(&mark.gtids.receipts));
    assert_eq!(Mark::decode(&mark.encode()), Ok(mark));
}

#[test]
fn a_count_that_the_bytes_cannot_hold_reserves_nothing() {
    let mut bytes = vec![FORMAT, 0, 0, 0, 0, 4, 0];
    bytes.extend([0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]);
    assert_eq!(Mark::decode(&bytes), Err(MarkError::CutShort("runs")));
}

#[test]
fn transactions_near_each_other_take_two_bytes_and_no_others() {
    let at = |log_index, log_pos, row| Scn { row, ..Scn::of_transaction(1, log_index, log_pos) };
    let bytes_of = |first: Scn, last: Scn| {
        let mark = Mark {
            runs: vec![ScnRange { first, last }],
            ..Mark::at(InstanceId(7), at(2, 1_000, 3), Micros(5))
        };
        let bytes = mark.encode();
        assert_eq!(Mark::decode(&bytes).as_ref(), Ok(&mark));
        bytes.len() - Mark { runs: Vec::new(), ..mark }.encode().len()
    };
    let longest = u64::from(u16::MAX - SHORT);
    for near in [at(2, 1_001, 0), at(2, 1_000 + longest, 0)] {
        assert_eq!(bytes_of(near, near), 2, "{near}");
    }
    for far in [at(2, 1_001 + longest, 0), at(2, 1_001, 1), at(3, 1_001, 0)] {
        assert!(bytes_of(far, far) > 2, "{far}");
    }
    assert!(bytes_of(at(2, 1_001, 0), at(2, 1_002, 0)) > 2);
}

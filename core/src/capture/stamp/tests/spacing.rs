//! Tests that consecutive versions of a row leave space for compensating writes between them.

use super::*;
use crate::capture::ledger::compensations::{
    LAST_COMPENSATED, may_be_compensation, room_mark, room_renewal_us,
};

fn at_hour(hour: u64) -> Micros {
    Micros::from_secs(3_600 * (2_400 + hour))
}

/// Nodes of different builds must agree on stamps, whatever their horizons.
#[test]
fn a_change_leaves_room_on_the_day_of_an_answer_and_the_next_or_for_a_shorter_window() {
    for (compensated, window_hours, now, raised_by) in [
        (None, 168, 5, 1),
        (Some(5), 168, 5, 16),
        (Some(5), 168, 47, 16),
        (Some(5), 168, 48, 1),
        (Some(5), 4, 7, 16),
        (Some(5), 4, 8, 1),
    ] {
        let (mut ledger, now, window_us) = (Ledger::default(), at_hour(now), window_hours * 3_600_000_000);
        ledger.set_window(window_us);
        if let Some(time) = compensated.map(at_hour) {
            ledger.note_heartbeat(time);
            let marks = [mark(&[(there(time.0), &[LAST_COMPENSATED.0])], &[])];
            stamp(&mut Rows::default(), &marks, &mut ledger, HERE, time);
        }
        ledger.note_heartbeat(now);
        ledger.raise_horizon(Ledger::horizon_at(now, now, window_us));
        let stamped = |commit_time| stamp_time(commit_time, None, Some(now), &ledger).time;
        assert_eq!(stamped(now), now.plus(raised_by), "{compensated:?}, {window_hours}, {now:?}");
        assert_eq!(stamped(now.plus(20)), now.plus(20), "a later commit keeps its time");
    }
}

#[test]
fn changes_leave_room_from_the_first_room_mark_on_while_it_is_renewed_and_no_answer_ever_arrives() {
    for window_hours in [4, 168] {
        let (mut ledger, window_us) = (Ledger::default(), window_hours * 3_600_000_000);
        ledger.set_window(window_us);
        let mut now = at_hour(23);
        ledger.note_heartbeat(now);
        assert_eq!(
            stamp_time(now, None, Some(now), &ledger).time,
            now.plus(1),
            "older binlog keeps its stamps"
        );
        for _ in 0..50 {
            let mut placed = mark(&[], &[]);
            placed.mark = Mark::decode(&room_mark(HERE).encode()).expect("a sound mark");
            stamp(&mut Rows::default(), &[placed], &mut ledger, HERE, now);
            now = now.plus(room_renewal_us(window_us));
            ledger.note_heartbeat(now);
            ledger.raise_horizon(Ledger::horizon_at(now, now, window_us));
            assert_eq!(stamp_time(now, None, Some(now), &ledger).time, now.plus(16), "{now:?}");
            assert!(!may_be_compensation(there(now.0), &ledger));
        }
    }
}

/// An instance may have heartbeats off, and has none when it begins.
#[test]
fn commits_tell_the_days_of_answers_until_a_heartbeat_does() {
    for (now, raised_by) in [(at_hour(5), 16), (at_hour(47), 16), (at_hour(48), 1)] {
        let mut ledger = Ledger::default();
        let marks = [mark(&[(there(at_hour(5).0), &[LAST_COMPENSATED.0])], &[])];
        stamp(&mut Rows::default(), &marks, &mut ledger, HERE, at_hour(5));
        assert_eq!(stamp_time(now, None, Some(now), &ledger).time, now.plus(raised_by), "{now:?}");
        ledger.note_heartbeat(now);
        assert_eq!(stamp_time(now, None, Some(now), &ledger).time, now.plus(raised_by), "{now:?}");
    }
}

/// Frames and checkpoints have it: with another hash, a later build would give other stamps than the node that it takes over from.
#[test]
fn the_key_of_a_day_with_answers_is_the_one_that_is_stored() {
    let (mut ledger, mut rows, noon) = (Ledger::default(), Rows::default(), Micros::from_secs(36 * 3_600));
    ledger.note_heartbeat(noon);
    stamp(&mut rows, &[mark(&[(there(noon.0), &[LAST_COMPENSATED.0])], &[])], &mut ledger, HERE, noon);
    let key = KeyHash(0xc522_5368_fc89_99b5_98b5_4a7c_d9fe_7ebb);
    let day = SilentKey { key, version: Version::new(Micros::from_secs(24 * 3_600), HERE) };
    assert_eq!(rows.silent.first(), Some(&day));
}

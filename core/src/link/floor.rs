//! How far what an instance passes on has come, by its origins' times.
//!
//! A ledger evicts entries once every inbound direction has passed their time. A direction that brings
//! changes of other origins by way of its source has passed no more of them than the source had: by the
//! source's own time alone, a change that the source gets late would come to a ledger that has forgotten
//! its key. So the source's node says its *floor*: a time up to which it has applied all that it passes
//! on in this direction. What was applied before the floor was asked for is in the source's binlog
//! before a heartbeat that is written after that: from that heartbeat on the floor holds.

use crate::scn::Scn;
use crate::time::Micros;

/// The side that says it.
#[derive(Debug, Default)]
pub struct SaidFloor {
    /// When a floor was asked for, and it.
    asked: Option<(Micros, Micros)>,
    said: Option<(Scn, Micros)>,
}

impl SaidFloor {
    /// The floor is `floor` at `now`, by the clock of who writes the heartbeats. What was asked for before
    /// and has met no heartbeat yet stays: or it never would.
    pub fn ask(&mut self, now: Micros, floor: Micros) {
        self.asked.get_or_insert((now, floor));
    }

    /// A heartbeat is passed.
    pub fn heartbeat(&mut self, scn: Scn, written: Micros) {
        if let Some((_, floor)) = self.asked.take_if(|(asked_at, _)| written > *asked_at) {
            self.said = Some((scn, floor));
        }
    }

    /// The newest floor, and the SCN at which it holds.
    pub fn said(&self) -> Option<(Scn, Micros)> {
        self.said
    }
}

/// The side that hears it.
#[derive(Debug, Default)]
pub struct HeardFloor {
    floor: Micros,
    /// Holds once the watermark is there.
    ahead: Option<(Scn, Micros)>,
}

impl HeardFloor {
    /// The source says that from `scn` on the floor is `floor`.
    pub fn hear(&mut self, scn: Scn, floor: Micros) {
        self.ahead.get_or_insert((scn, floor));
    }

    /// The watermark is here.
    pub fn passed(&mut self, watermark: Scn) {
        if let Some((_, floor)) = self.ahead.take_if(|(scn, _)| *scn <= watermark) {
            self.floor = self.floor.max(floor);
        }
    }

    /// What the direction has passed of all origins, where it is at `watermark_time` by the source's time.
    /// [`Micros::ZERO`] until a floor was heard.
    pub fn cap(&self, watermark_time: Micros) -> Micros {
        watermark_time.min(self.floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn scn(pos: u64) -> Scn {
        Scn::of_transaction(1, 1, pos)
    }

    #[test]
    fn a_floor_holds_from_the_first_heartbeat_that_was_written_after_it_was_asked_for() {
        let mut said = SaidFloor::default();
        said.ask(Micros(100), Micros(7));
        said.heartbeat(scn(10), Micros(99));
        said.heartbeat(scn(20), Micros(100));
        assert_eq!(said.said(), None, "what is behind these may have come before");
        said.ask(Micros(150), Micros(9));
        said.heartbeat(scn(30), Micros(120));
        assert_eq!(said.said(), Some((scn(30), Micros(7))), "the first one is not deferred for ever");
        said.heartbeat(scn(40), Micros(160));
        assert_eq!(said.said(), Some((scn(30), Micros(7))), "nothing was asked since");
    }

    #[test]
    fn a_floor_that_is_heard_counts_when_the_watermark_has_passed_its_place() {
        let mut heard = HeardFloor::default();
        assert_eq!(heard.cap(Micros(50)), Micros::ZERO);
        heard.hear(scn(10), Micros(5));
        heard.hear(scn(20), Micros(8));
        heard.passed(scn(9));
        assert_eq!(heard.cap(Micros(50)), Micros::ZERO);
        heard.passed(scn(30));
        assert_eq!(heard.cap(Micros(50)), Micros(5));
        assert_eq!(heard.cap(Micros(3)), Micros(3), "the source's own changes count too");
        heard.hear(scn(30), Micros(12));
        heard.passed(scn(30));
        assert_eq!(heard.cap(Micros(50)), Micros(12));
    }
}

//! Tracks how far a relaying instance has received the changes that it forwards, measured in the commit times
//! at their origins.
//!
//! A ledger evicts entries once every inbound direction has passed their time. For relayed changes, the
//! source's own time does not show that. A change that the source receives late would reach a ledger that has
//! already forgotten its key.
//!
//! The source's node therefore announces a *floor*: a time up to which the source has applied everything that
//! it relays in this direction. Whatever was applied when the floor was measured is in the source's binlog
//! before the next heartbeat, so the floor is valid from that heartbeat on.

use crate::common::scn::Scn;
use crate::common::time::Micros;

/// The state of the source's node, which announces the floor.
#[derive(Debug, Default)]
pub struct AnnouncedFloor {
    /// The time of a measurement that awaits its heartbeat, and the measured floor.
    asked: Option<(Micros, Micros)>,
    announced: Option<(Scn, Micros)>,
}

impl AnnouncedFloor {
    /// Records that the floor is `floor` at `now`, by the clock of the node that writes the heartbeats. An
    /// earlier measurement that still awaits its heartbeat is kept, because otherwise none might ever get
    /// one.
    pub fn ask(&mut self, now: Micros, floor: Micros) {
        self.asked.get_or_insert((now, floor));
    }

    /// Records a heartbeat in the stream.
    pub fn heartbeat(&mut self, scn: Scn, written: Micros) {
        if let Some((_, floor)) = self.asked.take_if(|(asked_at, _)| written > *asked_at) {
            self.announced = Some((scn, floor));
        }
    }

    /// Returns the SCN from which the newest floor is valid, and that floor.
    pub fn announced(&self) -> Option<(Scn, Micros)> {
        self.announced
    }
}

/// The state of the direction, which receives the floor.
#[derive(Debug, Default)]
pub struct ReceivedFloor {
    floor: Micros,
    /// A floor that becomes valid once the watermark reaches its SCN.
    ahead: Option<(Scn, Micros)>,
}

impl ReceivedFloor {
    /// Records the source's announcement that the floor is `floor` from `scn` on.
    pub fn hear(&mut self, scn: Scn, floor: Micros) {
        self.ahead.get_or_insert((scn, floor));
    }

    /// Records the direction's current watermark.
    pub fn passed(&mut self, watermark: Scn) {
        if let Some((_, floor)) = self.ahead.take_if(|(scn, _)| *scn <= watermark) {
            self.floor = self.floor.max(floor);
        }
    }

    /// Returns the time up to which the direction has applied the changes of all origins. `watermark_time` is
    /// the source's time at the watermark. Returns [`Micros::ZERO`] until a floor is valid.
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
        let mut announced = AnnouncedFloor::default();
        announced.ask(Micros(100), Micros(7));
        announced.heartbeat(scn(10), Micros(99));
        announced.heartbeat(scn(20), Micros(100));
        assert_eq!(announced.announced(), None, "what is behind these may have come before");
        announced.ask(Micros(150), Micros(9));
        announced.heartbeat(scn(30), Micros(120));
        assert_eq!(
            announced.announced(),
            Some((scn(30), Micros(7))),
            "the first one is not deferred for ever"
        );
        announced.heartbeat(scn(40), Micros(160));
        assert_eq!(announced.announced(), Some((scn(30), Micros(7))), "nothing was asked since");
    }

    #[test]
    fn a_floor_that_is_heard_counts_when_the_watermark_has_passed_its_place() {
        let mut heard = ReceivedFloor::default();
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

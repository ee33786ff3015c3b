//! Decides whether the row that lost a conflict may be restored at an operator's request.

use super::case::{Close, ConflictCase, Resolution, Ruling};
use crate::transport::filter::resolver::ruling_reason::RulingReason;

/// Why the losing row is not restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReplayRefusal {
    #[error("this conflict is no longer in the conflict log; check the newer conflicts of the row")]
    Gone,
    #[error("the channel's rule has not resolved this conflict yet; wait until it has")]
    Open,
    #[error("the row that lost has already been restored")]
    Overturned,
    #[error(
        "the row was changed after this conflict; inspect it, and correct it with ordinary SQL if necessary"
    )]
    Changed,
}

impl ConflictCase {
    /// The resolution that restores the row which lost conflict `id`, provided that the table still has the
    /// row that won.
    ///
    /// # Errors
    /// The row must stay as it is.
    pub fn replay(&self, id: u64) -> Result<Resolution, ReplayRefusal> {
        let entry = self.entries.iter().find(|entry| entry.id == id).ok_or(ReplayRefusal::Gone)?;
        match entry.ruling {
            Ruling::Open => return Err(ReplayRefusal::Open),
            Ruling::Overturned => return Err(ReplayRefusal::Overturned),
            Ruling::None | Ruling::Upheld | Ruling::Superseded | Ruling::Abandoned => {}
        }
        let is_current = match self.newest {
            Some(newest) => newest == entry.winner().version,
            // The row has not changed within the conflict window, so its values must decide.
            None => self.row == entry.winner().row,
        };
        if !is_current {
            return Err(ReplayRefusal::Changed);
        }
        let stands_for = Some(entry.loser().version);
        let close = Close { entry: id, ruling: Ruling::Overturned, why: RulingReason::Operator, stands_for };
        Ok(Resolution { write: Some(id), closes: vec![close] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::instance::InstanceId;
    use crate::common::scn::Scn;
    use crate::common::time::Micros;
    use crate::common::version::Version;
    use crate::transport::filter::resolver::{ConflictingRow, Entry};
    use crate::transport::filter::verdict::Verdict;

    fn at(time: u64, origin: u32) -> Version {
        Version::new(Micros(time), InstanceId(origin))
    }

    fn row(text: &str) -> Option<crate::transport::filter::resolver::Row> {
        Some([("v".to_owned(), Some(text.to_owned()))].into())
    }

    /// The change of instance 2 came in and won.
    fn case() -> ConflictCase {
        let entry = Entry {
            id: 7,
            scn: Scn::ZERO,
            age_us: 0,
            incoming: ConflictingRow { version: at(20, 2), row: row("new") },
            base: None,
            local: ConflictingRow { version: at(10, 1), row: row("old") },
            verdict: Verdict::IncomingWon,
            ruling: Ruling::None,
            stands_for: None,
        };
        ConflictCase {
            entries: vec![entry],
            newest: Some(at(20, 2)),
            last_verdict: None,
            verdicts: [].into(),
            overwritten: Vec::new(),
            row: row("new"),
        }
    }

    #[test]
    fn the_row_that_lost_is_written_while_the_one_that_won_stands() {
        let ruled = case().replay(7).expect("nothing happened since");
        assert_eq!(ruled.write, Some(7));
        assert_eq!(ruled.closes[0].stands_for, Some(at(10, 1)));
        let long_ago = ConflictCase { newest: None, ..case() };
        assert!(long_ago.replay(7).is_ok());
    }

    #[test]
    fn a_row_that_was_changed_since_stays_as_it_is() {
        for newest in [at(30, 1), at(20, 2).evicted()] {
            assert_eq!(
                ConflictCase { newest: Some(newest), ..case() }.replay(7),
                Err(ReplayRefusal::Changed)
            );
        }
        let long_ago = ConflictCase { newest: None, row: None, ..case() };
        assert_eq!(long_ago.replay(7), Err(ReplayRefusal::Changed));
    }

    #[test]
    fn a_conflict_is_turned_over_once_and_not_before_its_rule_has_decided() {
        assert_eq!(case().replay(8), Err(ReplayRefusal::Gone));
        for (ruling, objection) in
            [(Ruling::Open, ReplayRefusal::Open), (Ruling::Overturned, ReplayRefusal::Overturned)]
        {
            let mut case = case();
            case.entries[0].ruling = ruling;
            assert_eq!(case.replay(7), Err(objection));
        }
    }
}

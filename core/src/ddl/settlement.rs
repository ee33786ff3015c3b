//! What becomes of a statement at the target, and when it is done with although it is not run now.

use super::history::Precedent;
use super::origin::StatementId;

/// What is on record of a statement of the direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementRecord {
    /// It was about to be run, when its tables had the definitions with this digest.
    Begun(String),
    Settled,
}

/// A statement that some direction into the target is done with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettledStatement {
    /// See [`Settlement::twin`].
    pub twin: Option<StatementId>,
}

/// What became of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settlement {
    Ran,
    /// It changed nothing, or the table was so already.
    Needless,
    /// The table was so already, by this one of the target, which has other words.
    DoneBy(StatementId),
    /// The target has run this one, which says the same.
    Twin(StatementId),
    /// It only said that the source has run what came from here, or gets here by another way; with the one of the target that
    /// stands for it, where that very one is not run here.
    Echo(Option<StatementId>),
    Skipped,
}

impl Settlement {
    /// The statement of the target that stands for it: the source has done what that one does.
    pub fn twin(self) -> Option<StatementId> {
        match self {
            Settlement::DoneBy(twin) | Settlement::Twin(twin) => Some(twin),
            Settlement::Echo(twin) => twin,
            Settlement::Ran | Settlement::Needless | Settlement::Skipped => None,
        }
    }

    /// Of the echo of one that no direction is done with. It may never come: a site on its way that had done the same
    /// passes on its own statement alone.
    pub fn of_early_echo(precedent: &Precedent) -> Option<Settlement> {
        match precedent {
            Precedent::Twin(twin) => Some(Settlement::Echo(Some(*twin))),
            Precedent::None | Precedent::Itself | Precedent::Rival(..) => None,
        }
    }

    /// Of one that the target's history has, in these or the same words.
    pub fn by_history(precedent: &Precedent) -> Option<Settlement> {
        match precedent {
            Precedent::Itself => Some(Settlement::Ran),
            Precedent::Twin(twin) => Some(Settlement::Twin(*twin)),
            Precedent::None | Precedent::Rival(..) => None,
        }
    }

    /// Of one that is held or refused, while the target's table is defined as the source's. That alone is not enough: a table
    /// that was altered and altered back looks as before, and has other rows. `is_last_word`: the source has not
    /// altered it again. `has_other_shape`: the target refused it, as what it adds is there, or what it changes is not.
    pub fn of_equal_tables(
        precedent: &Precedent,
        is_last_word: bool,
        has_other_shape: bool,
    ) -> Option<Settlement> {
        match precedent {
            // The source will not run the rival either, so no echo of it comes.
            Precedent::Rival(rival, _) if is_last_word => Some(Settlement::DoneBy(*rival)),
            _ => (is_last_word || has_other_shape).then_some(Settlement::Needless),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instance::InstanceId;
    use crate::scn::Scn;

    #[test]
    fn equal_tables_settle_a_statement_unless_the_source_may_have_taken_it_back() {
        let other = StatementId { origin: InstanceId(2), scn: Scn::ZERO };
        let rival = Precedent::Rival(other, "ALTER TABLE t ADD w INTEGER".to_owned());
        for (precedent, is_last_word, has_other_shape, settlement) in [
            (&Precedent::None, true, false, Some(Settlement::Needless)),
            (&Precedent::None, false, true, Some(Settlement::Needless)),
            (&Precedent::None, false, false, None),
            (&rival, true, false, Some(Settlement::DoneBy(other))),
            (&rival, false, true, Some(Settlement::Needless)),
            (&rival, false, false, None),
        ] {
            let found = Settlement::of_equal_tables(precedent, is_last_word, has_other_shape);
            assert_eq!(found, settlement, "{precedent:?} {is_last_word} {has_other_shape}");
        }
    }
}

//! The possible outcomes of a replicated DDL statement at a target. A statement is *settled* once the
//! direction has finished with it. This file also decides when one can be settled without running it.

use super::history::Precedent;
use super::origin::StatementId;

/// What the target has recorded about a statement of the direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementRecord {
    /// The statement was about to run, and its tables had definitions with this digest.
    Begun(String),
    Settled,
}

/// A statement that some direction into the target has settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettledStatement {
    /// See [`Settlement::twin`].
    pub twin: Option<StatementId>,
}

/// The outcome of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settlement {
    Ran,
    /// The statement would change nothing, or the table already had that definition.
    Needless,
    /// This differently worded statement of the target already gave the table that definition.
    DoneBy(StatementId),
    /// The target has run this equivalent statement.
    Twin(StatementId),
    /// The statement only confirms that the source has run one that came from the target, or that reaches the
    /// target by another route. If the target does not run that very statement, this has the id of its own
    /// equivalent.
    Echo(Option<StatementId>),
    Skipped,
}

impl Settlement {
    /// The target's statement that is equivalent to what the source has done.
    pub fn twin(self) -> Option<StatementId> {
        match self {
            Settlement::DoneBy(twin) | Settlement::Twin(twin) => Some(twin),
            Settlement::Echo(twin) => twin,
            Settlement::Ran | Settlement::Needless | Settlement::Skipped => None,
        }
    }

    /// Settles the echo of a statement that no direction has settled yet. The original may never arrive,
    /// because a relay that had already done the same forwards only its own statement.
    pub fn of_early_echo(precedent: &Precedent) -> Option<Settlement> {
        match precedent {
            Precedent::Twin(twin) => Some(Settlement::Echo(Some(*twin))),
            Precedent::None | Precedent::Itself | Precedent::Conflicting(..) => None,
        }
    }

    /// Settles a statement that the target's history already contains, either itself or as an equivalent.
    pub fn by_history(precedent: &Precedent) -> Option<Settlement> {
        match precedent {
            Precedent::Itself => Some(Settlement::Ran),
            Precedent::Twin(twin) => Some(Settlement::Twin(*twin)),
            Precedent::None | Precedent::Conflicting(..) => None,
        }
    }

    /// Settles a held or refused statement when the target's table has the same definition as the source's.
    /// That alone is not enough, because a table that was altered and altered back looks as before, but has
    /// other rows.
    ///
    /// `is_latest_at_source` means that the source has not altered the table again. `has_other_shape` means that the
    /// target refused the statement, because what it adds exists or what it changes does not.
    pub fn of_equal_tables(
        precedent: &Precedent,
        is_latest_at_source: bool,
        has_other_shape: bool,
    ) -> Option<Settlement> {
        match precedent {
            // The source will not run the conflicting statement either, so no echo of it arrives.
            Precedent::Conflicting(rival, _) if is_latest_at_source => Some(Settlement::DoneBy(*rival)),
            _ => (is_latest_at_source || has_other_shape).then_some(Settlement::Needless),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::instance::InstanceId;
    use crate::common::scn::Scn;

    #[test]
    fn equal_tables_settle_a_statement_unless_the_source_may_have_taken_it_back() {
        let other = StatementId { origin: InstanceId(2), scn: Scn::ZERO };
        let rival = Precedent::Conflicting(other, "ALTER TABLE t ADD w INTEGER".to_owned());
        for (precedent, is_latest_at_source, has_other_shape, settlement) in [
            (&Precedent::None, true, false, Some(Settlement::Needless)),
            (&Precedent::None, false, true, Some(Settlement::Needless)),
            (&Precedent::None, false, false, None),
            (&rival, true, false, Some(Settlement::DoneBy(other))),
            (&rival, false, true, Some(Settlement::Needless)),
            (&rival, false, false, None),
        ] {
            let found = Settlement::of_equal_tables(precedent, is_latest_at_source, has_other_shape);
            assert_eq!(found, settlement, "{precedent:?} {is_latest_at_source} {has_other_shape}");
        }
    }
}

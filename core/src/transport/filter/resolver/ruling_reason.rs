//! The reasons that the conflict resolver stores with its rulings in `weft.conflict`.

/// The reason for a ruling.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RulingReason {
    LastWriteWins,
    Column,
    SitePriority,
    Home,
    Webhook,
    /// The webhook gave no usable reply, so the fallback rule decided.
    Fallback,
    /// The rule makes no difference between the two.
    Equal,
    /// Both rows are the same.
    SameRow,
    /// One of the changes was based on the other.
    Followed,
    /// The incoming change is based on one that has not arrived. The conflict is decided again when it does.
    BaseMissing,
    /// A newer change arrived before the conflict was decided.
    NewerChange,
    /// The conflict is older than the conflict window.
    Expired,
    /// Another row now has one of the losing row's unique values.
    DuplicateKey,
    /// The table has been altered, and the losing row no longer fits.
    DoesNotFit,
    /// An operator has restored the losing row.
    Operator,
}

impl RulingReason {
    /// As `weft.conflict` spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            RulingReason::LastWriteWins => "last-write-wins",
            RulingReason::Column => "column",
            RulingReason::SitePriority => "site-priority",
            RulingReason::Home => "home",
            RulingReason::Webhook => "webhook",
            RulingReason::Fallback => "webhook failed: fallback",
            RulingReason::Equal => "equal: last-write-wins",
            RulingReason::SameRow => "both rows are the same",
            RulingReason::Followed => "one change followed the other",
            RulingReason::BaseMissing => "a change between the two is missing",
            RulingReason::NewerChange => "a newer change came first",
            RulingReason::Expired => "older than the conflict window",
            RulingReason::DuplicateKey => "another row has its unique value",
            RulingReason::DoesNotFit => "the row does not fit the table any more",
            RulingReason::Operator => "an operator",
        }
    }
}

//! By what a conflict was decided.

/// By what a ruling was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Why {
    LastWriteWins,
    Column,
    SitePriority,
    Home,
    Webhook,
    /// The webhook gave no answer that could be used; by the fallback.
    Fallback,
    /// The rule makes no difference between the two.
    Equal,
    /// Both rows are the same.
    SameRow,
    /// One of the changes was made upon the other.
    Followed,
    /// The incoming change was made upon one that has not come. The conflict is heard again when it does.
    BaseMissing,
    /// A newer change came before the verdict.
    NewerChange,
    /// The conflict is older than the conflict window.
    Expired,
    /// A row with one of its unique values is there by now.
    DuplicateKey,
    /// The table has another shape by now.
    DoesNotFit,
    /// An operator wanted the other row.
    Operator,
}

impl Why {
    /// As `weft.conflict` spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Why::LastWriteWins => "last-write-wins",
            Why::Column => "column",
            Why::SitePriority => "site-priority",
            Why::Home => "home",
            Why::Webhook => "webhook",
            Why::Fallback => "webhook failed: fallback",
            Why::Equal => "equal: last-write-wins",
            Why::SameRow => "both rows are the same",
            Why::Followed => "one change followed the other",
            Why::BaseMissing => "a change between the two is missing",
            Why::NewerChange => "a newer change came first",
            Why::Expired => "older than the conflict window",
            Why::DuplicateKey => "another row has its unique value",
            Why::DoesNotFit => "the row does not fit the table any more",
            Why::Operator => "an operator",
        }
    }
}

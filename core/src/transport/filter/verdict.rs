//! The kinds of outcome that the conflict log and the metrics record for a conflict.

/// How a conflict was decided when the change was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Verdict {
    /// The incoming change has the greater version.
    IncomingWon,
    /// The local row has the greater version.
    LocalWon,
    /// The incoming row was evicted: the holder of its unique key is newer.
    IncomingEvicted,
    /// The local holder of the unique key was evicted.
    LocalEvicted,
    /// The row was merged from both changes.
    Merged,
    /// Another site wrote the row while this one deleted its parent, and the delete has cascaded to it.
    ParentDeleted,
    /// The incoming delete or key change was undone, because a row of the target refers to its row and the
    /// change cannot cascade to it.
    Restricted,
}

impl Verdict {
    /// As `weft.conflict` and the metrics spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Verdict::IncomingWon => "incoming-won",
            Verdict::LocalWon => "local-won",
            Verdict::IncomingEvicted => "incoming-evicted",
            Verdict::LocalEvicted => "local-evicted",
            Verdict::Merged => "merged",
            Verdict::ParentDeleted => "parent-deleted",
            Verdict::Restricted => "restricted",
        }
    }
}

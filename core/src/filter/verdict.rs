//! How a change that met another was decided.

/// How a change that met another was decided.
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
    /// Both count: the row is made of the two.
    Merged,
    /// Another site wrote the row while this one deleted its parent, and the delete has cascaded to it.
    ParentDeleted,
    /// The incoming delete or key change was undone, because a row here that it cannot cascade to refers to its row.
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

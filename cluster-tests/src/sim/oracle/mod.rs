//! The simulator's oracles, which check the invariants that must hold under all faults.
//!
//! | Module | What it checks |
//! |---|---|
//! | `serving` | Which nodes believe that they serve an instance. |
//! | `frames` | The frames in every node's event buffer. |
//! | `versions` | The versions in those frames, and the rows that they belong to. |
//! | `lost_writes` | That writes which lost are recorded in `weft.conflict`. |
//! | `gaps` | The same for writes that were never captured. |
//! | `foreign_keys` | Orphans, and lost writes in tables with foreign keys. |
//! | `ddl` | How often each DDL statement runs, and its order among the rows. |
//! | `rules` | Which row a conflict rule keeps. |
//! | `feeds` | The messages at a sink. |
//! | `archive` | What a replica would read from an archive. |
//! | `binlogs` | What the databases commit. |
//! | `stops` | The reasons for which capture or a direction has stopped. |

pub(super) mod archive;
pub(super) mod binlogs;
pub(super) mod ddl;
pub(super) mod feeds;
pub(super) mod foreign_keys;
pub(super) mod frames;
pub(super) mod gaps;
mod lost_writes;
pub(super) mod rules;
pub(super) mod serving;
pub(super) mod stops;
pub(super) mod versions;

/// The invariant that an oracle found broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// This is not a failure. A node has reported that it dropped its versions, so nothing is guaranteed from
    /// here on.
    AtLimit,
    /// A task of a node panicked.
    Panicked,
    /// Two nodes serve one instance.
    ServedTwice,
    /// A node keeps serving after its lease has ended.
    Overstayed,
    /// A transaction was stamped differently when it was read again.
    StampsDiffer,
    /// The version of a key fell along a site's binlog: order per key.
    VersionFell,
    /// A transaction's first change of a row claims to follow another of its own version.
    OwnBase,
    /// A foreign row was taken for a change of the site's own: a loop.
    ForeignTakenForLocal,
    /// A row came to a target twice, or out of order, or back to where it was written.
    Repeated,
    /// A version is of a time that no clock has reached, and the clock that once said so is right again.
    FromTheFuture,
    /// A change never came to a target, or the greatest version of a key is not what the sites have.
    Lost,
    /// A write was replaced by one that had not seen it, and no site has a record of that.
    NotRecorded,
    /// Sites hold different rows.
    SitesDiffer,
    /// A row lacks its parent, and no site has an open record of that.
    Orphan,
    /// A merged sum is not what applications added to it.
    WrongSum,
    /// A transaction was split.
    Split,
    /// After quiet a binlog grew by more than heartbeats.
    NotQuiet,
    /// The sites never become idle.
    NoEnd,
    /// Something stopped without a cause.
    StoppedForNothing,
    /// A server lacks what was captured of it, and capture went on.
    LossNotSeen,
    /// A node says that it has captured what its event buffer does not show.
    ClaimsTooMuch,
    /// Rows were decided by a ledger that had not read the server's binlog.
    StaleLedger,
    /// A DDL statement ran twice at one site.
    StatementRepeated,
    /// A row was applied on the wrong side of a DDL statement.
    StatementOutOfOrder,
    /// A table is defined differently at two sites.
    DefinitionsDiffer,
    /// The sites have kept another row than the conflict rule prefers.
    WrongWinner,
    /// A repair has lost or changed a correct row.
    WronglyRepaired,
    /// The messages of a feed do not lead to the rows of its instance.
    FeedDiffers,
    /// An exactly-once sink has a message twice.
    FeedRepeats,
    /// An archive does not have the same transactions as its instance.
    ArchiveDiffers,
}

/// What an oracle saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub broken: Violation,
    pub what: String,
}

impl Failure {
    pub fn new(broken: Violation, what: impl Into<String>) -> Failure {
        Failure { broken, what: what.into() }
    }
}

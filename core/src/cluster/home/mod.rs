//! Home maps, which give each key one site where applications are meant to write it. Keys are grouped into
//! buckets, which can move between sites.
//!
//! The sites share no consensus group. Each stores the greatest claim that it knows for every bucket, and two
//! copies merge by taking maxima. A site that claims a bucket opens it for writes only after a [`BucketMove`]
//! has finished.
//!
//! | Module | Purpose |
//! |---|---|
//! | `buckets` | Sets of bucket numbers. |
//! | `rule` | Maps a key to its bucket. |
//! | `claims` | The state that the sites exchange. |
//! | `site_map` | The state that one instance stores, and every change to it. |
//! | `moves` | The steps of a move. |
//! | `misrouted` | Finds writes that were made at the wrong site. |
//! | `ranks` | Decides which site wins a conflict under the rule `home`. |

mod buckets;
mod claims;
mod misrouted;
mod moves;
mod ranks;
mod rule;
mod site_map;

pub use buckets::{BUCKETS_MAX, BucketSet, NotBuckets};
pub use claims::{AtRisk, BucketState, HomeClaim, SharedMap};
pub use misrouted::{
    KeyColumns, MISROUTED_ROWS_MAX, MisroutedKind, MisroutedWrite, WriteJudge, written_by_applications,
};
pub use moves::{BucketMove, MoveStep};
pub use ranks::{bucket_of_case, is_overdue, rule_for, writers_of_case};
pub use rule::BucketRule;
pub use site_map::{LateWindow, MapChange, SiteMap};

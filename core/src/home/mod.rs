//! Home sites: a map that gives each key one site where it is written.
//!
//! The sites share no consensus group. Each stores the greatest claim that it knows for every bucket, and two copies
//! merge by taking maxima. A site that claims a bucket opens it only after a [`BucketMove`] has finished.
//!
//! | file | what |
//! |---|---|
//! | `buckets` | sets of bucket numbers |
//! | `rule` | which bucket a key belongs to |
//! | `claims` | the state that the sites exchange |
//! | `site_map` | what one instance stores, and every change to it |
//! | `moves` | the steps of a move |
//! | `misrouted` | finds writes that were made at the wrong site |
//! | `ranks` | which site wins a conflict under the rule `home` |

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

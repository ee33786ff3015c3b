//! Row versions. Every row change has a version, which consists of its time and the instance where it was
//! made. Versions are totally ordered, and the greater one wins a conflict.

use rkyv::{Archive, Deserialize, Serialize};

use crate::common::instance::InstanceId;
use crate::common::time::Micros;

/// The version of one row: when it was written, where, and whether Weft removed it afterwards.
///
/// Compared in the order of the fields. `removed` is set on the version of a row that was *evicted*
/// because a newer row took one of its unique keys: greater than the change that it undoes, smaller
/// than any later change of the row.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
)]
#[rkyv(derive(Debug))]
pub struct Version {
    /// The time at the origin, raised where needed so that the versions of a key only increase.
    pub time: Micros,
    /// The instance at which an application first committed the change.
    pub origin: InstanceId,
    /// The row was evicted.
    pub removed: bool,
}

impl Version {
    /// The version of an ordinary change.
    pub const fn new(time: Micros, origin: InstanceId) -> Version {
        Version { time, origin, removed: false }
    }

    /// The placeholder version that a mark gives to a [copied](crate::apply::copy) row. Such a row enters neither
    /// the ledger nor the event buffer.
    pub const fn copied(source: InstanceId) -> Version {
        Version::new(Micros::ZERO, source)
    }

    pub fn is_copied(self) -> bool {
        self == Version::copied(self.origin)
    }

    /// The smallest version of `origin` that is greater than this one. If `origin` is another instance, the
    /// result is smaller than the next change at this version's own origin.
    pub fn least_above(self, origin: InstanceId) -> Version {
        Version::new(self.time.plus((origin <= self.origin).into()), origin)
    }

    /// The version of the same row once it is evicted.
    pub const fn evicted(self) -> Version {
        Version { removed: true, ..self }
    }
}

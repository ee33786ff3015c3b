//! Tracks the changes that no conflict rule may restore, because a writer who had seen them has changed the
//! row since.
//!
//! The conflict log cannot show this, because a change without a conflict leaves no record. Yet its base may
//! still be in transit from a third site, and an earlier change of its own site may be waiting for the
//! resolver. The deciding instance's marks therefore tell the ledger, for each origin, up to which version a
//! row's changes are overwritten.

use crate::common::version::Version;

/// The base of a change that finds the version `local`. Returns `None` if the change shows nothing new,
/// because it only follows its own site's last change, is a repeat, or is an eviction.
pub fn made_upon(incoming: Version, base: Option<Version>, local: Option<Version>) -> Option<Version> {
    let goes_on = |base: Version| base == incoming || Some(base) == local && base.origin == incoming.origin;
    base.filter(|base| !goes_on(*base) && !incoming.removed && local != Some(incoming))
}

/// The last version of each origin that such a change has overwritten: its base, and all that its own site wrote before it.
pub fn overwritten_by(incoming: Version, base: Version) -> impl Iterator<Item = Version> {
    let own = Version::new(incoming.time.minus(1), incoming.origin);
    [own].into_iter().chain(Some(base).filter(|base| base.origin != own.origin))
}

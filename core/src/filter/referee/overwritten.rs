//! Changes that no rule is to bring back, as someone has changed the row who had them before him.
//!
//! The records cannot tell. A change leaves none if it meets nothing, or what it was made upon. Yet its base may be still on the way
//! from a third site, and an earlier change of its site may wait for its hearing. So the deciding instance's marks have the ledger
//! keep, for each origin, up to which version that is so.

use crate::version::Version;

/// The base of a change that meets `local`; None: the change tells nothing new, as it only goes on from its own site's last one,
/// comes again, or is an eviction.
pub fn made_upon(incoming: Version, base: Option<Version>, local: Option<Version>) -> Option<Version> {
    let goes_on = |base: Version| base == incoming || Some(base) == local && base.origin == incoming.origin;
    base.filter(|base| !goes_on(*base) && !incoming.removed && local != Some(incoming))
}

/// The last version of each origin that such a change has overwritten: its base, and all that its own site wrote before it.
pub fn overwritten_by(incoming: Version, base: Version) -> impl Iterator<Item = Version> {
    let own = Version::new(incoming.time.minus(1), incoming.origin);
    [own].into_iter().chain(Some(base).filter(|base| base.origin != own.origin))
}

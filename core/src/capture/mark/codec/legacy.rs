//! How release e7a59f37 stores GTIDs in marks of formats 3 and 4, which have no part for them.
//!
//! The bytes are spread over groups of named keys that have no keys. Each group is a `removed` version that holds eleven
//! bytes, little-endian: seven as its time, and four as its origin. The last group is padded with zeros.

use super::MarkError;
use crate::capture::mark::gtids::AppliedGtids;
use crate::capture::mark::{Mark, NamedKeys};
use crate::common::formats::Formats;
use crate::common::instance::InstanceId;
use crate::common::time::Micros;
use crate::common::version::Version;

const TIME_BYTES: usize = 7;
const GROUP_BYTES: usize = TIME_BYTES + 4;

impl Mark {
    /// The bytes of the body, for nodes that read `formats`. A mark with notes always has format 5.
    pub fn encode_for(&self, formats: Formats) -> Vec<u8> {
        if formats == Formats::Current || self.has_notes() {
            return self.encode();
        }
        self.encode_with(&[], &Vec::from_iter(self.gtids.encode().chunks(GROUP_BYTES).map(version_of)))
    }
}

fn version_of(bytes: &[u8]) -> Version {
    let mut all = [0; 16];
    all[..bytes.len()].copy_from_slice(bytes);
    let all = u128::from_le_bytes(all);
    let time = Micros(all as u64 & u64::MAX >> 8);
    Version::new(time, InstanceId((all >> (8 * TIME_BYTES)) as u32)).evicted()
}

/// Removes the groups without keys, and returns the GTIDs in them.
pub(super) fn take_gtids(named: &mut Vec<NamedKeys>) -> Result<AppliedGtids, MarkError> {
    let mut bytes = Vec::new();
    let versions = named.extract_if(.., |named| named.keys.is_empty()).map(|named| named.version);
    for version in versions.filter(|version| version.removed) {
        bytes.extend_from_slice(&version.time.0.to_le_bytes()[..TIME_BYTES]);
        bytes.extend_from_slice(&version.origin.0.to_le_bytes());
    }
    AppliedGtids::decode(&bytes)
}

//! Recognises broker messages that arrive again, so that they can be counted.
//!
//! QUIC encrypts each packet with a new number, also when it retransmits the contents. Two equal messages are therefore
//! copies of one. Correctness does not depend on this module, because QUIC discards any copy that it misses.

use std::collections::VecDeque;

use hashbrown::HashSet;

/// How many messages are remembered.
pub const REMEMBERED_MAX: usize = 1 << 15;

/// The checksums of the latest messages.
#[derive(Debug, Default)]
pub struct RecentMessages {
    known: HashSet<u64>,
    oldest_first: VecDeque<u64>,
}

impl RecentMessages {
    /// Records a message, and returns false if it was seen recently.
    pub fn is_new(&mut self, checksum: u64) -> bool {
        if !self.known.insert(checksum) {
            return false;
        }
        if self.oldest_first.len() == REMEMBERED_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.known.remove(&oldest);
        }
        self.oldest_first.push_back(checksum);
        true
    }
}

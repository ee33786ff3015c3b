//! A reusable buffer for the batch of events that one read from a binlog dump returns.

/// How many bytes of memory are kept from one read to the next. A single event can be a thousand times as
/// large.
const KEPT_BYTES: usize = 2 << 20;

/// Events in canonical form, in the order of the binlog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Events {
    /// All events, concatenated.
    bytes: Vec<u8>,
    /// The offset at which each event ends.
    ends: Vec<usize>,
}

impl Events {
    pub fn push(&mut self, event: &[u8]) {
        self.bytes.extend_from_slice(event);
        self.ends.push(self.bytes.len());
    }

    /// Removes all events, and keeps some of the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
        self.ends.clear();
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Length of all of them in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let begins = std::iter::once(0).chain(self.ends.iter().copied());
        begins.zip(&self.ends).map(|(begin, end)| &self.bytes[begin..*end])
    }
}

impl<E: AsRef<[u8]>> Extend<E> for Events {
    fn extend<I: IntoIterator<Item = E>>(&mut self, events: I) {
        events.into_iter().for_each(|event| self.push(event.as_ref()));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn events_come_back_as_they_were_and_none_from_before(
            sent in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9), 0..9),
            before in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9), 0..9),
        ) {
            let mut events = Events::default();
            events.extend(&before);
            events.clear();
            events.extend(&sent);
            prop_assert!(events.iter().eq(sent.iter().map(Vec::as_slice)));
            prop_assert_eq!((events.len(), events.is_empty()), (sent.len(), sent.is_empty()));
            prop_assert_eq!(events.bytes(), sent.concat().len());
        }
    }
}

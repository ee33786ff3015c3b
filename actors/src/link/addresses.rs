//! Chooses the node from which a pull reads its source. The preferred node is tried first, and the other
//! nodes of its site after failures.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

/// How often a waiting pull checks whether another node is preferred now.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The peer addresses of the nodes that may serve a source, with the preferred one first. They are requested
/// for each attempt, and while a pull waits. The order should be stable, because a pull switches to a new
/// first address.
#[derive(Clone)]
pub struct Addresses(Arc<dyn Fn() -> Vec<String> + Send + Sync>);

impl Addresses {
    /// Takes the addresses from `ask`, which must not block. An empty list means that no node is known to
    /// serve the source.
    pub fn by(ask: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Addresses {
        Addresses(Arc::new(ask))
    }

    /// A list that never changes.
    pub fn fixed(addresses: Vec<String>) -> Addresses {
        Addresses::by(move || addresses.clone())
    }

    pub(super) fn best(&self) -> Option<String> {
        (self.0)().into_iter().next()
    }

    /// Waits until the preferred address is no longer `best`.
    pub(super) async fn best_is_not(&self, best: Option<&str>) {
        while self.best().as_deref() == best {
            sleep(ASK_EVERY).await;
        }
    }
}

impl fmt::Debug for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Addresses").field(&(self.0)()).finish()
    }
}

/// Chooses the address for each attempt: first the preferred one, and after failures the others in turn.
#[derive(Debug, Default)]
pub(super) struct AddressRotation {
    best: Option<String>,
    failures: usize,
    /// The index of the address that was chosen last.
    tried: usize,
}

impl AddressRotation {
    /// The address to try next.
    pub(super) fn next(&mut self, addresses: &Addresses) -> Option<String> {
        let mut listed = (addresses.0)();
        if listed.first() != self.best.as_ref() {
            *self = AddressRotation { best: listed.first().cloned(), ..AddressRotation::default() };
        }
        self.tried = self.failures.checked_rem(listed.len())?;
        Some(listed.swap_remove(self.tried))
    }

    /// Whether the last attempt used the preferred address, or had none.
    pub(super) fn tried_best(&self) -> bool {
        self.tried == 0
    }

    /// The address that was preferred at the last attempt.
    pub(super) fn best(&self) -> Option<&str> {
        self.best.as_deref()
    }

    /// Records the outcome of the last attempt.
    pub(super) fn note(&mut self, was_good: bool) {
        self.failures = if was_good { 0 } else { self.failures + 1 };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn the_best_is_tried_first_then_the_others_and_a_new_best_at_once() {
        let listed = Arc::new(Mutex::new(vec!["a".to_owned(), "b".to_owned()]));
        let asked = listed.clone();
        let addresses = Addresses::by(move || asked.lock().expect("no panic").clone());
        let mut turns = AddressRotation::default();
        let mut tried = |was_good| {
            let next = turns.next(&addresses);
            turns.note(was_good);
            next.unwrap_or_default()
        };
        assert_eq!(
            [tried(false), tried(false), tried(false), tried(true), tried(false)],
            ["a", "b", "a", "b", "a"]
        );
        *listed.lock().expect("no panic") = vec!["c".to_owned(), "a".to_owned()];
        assert_eq!([tried(false), tried(false)], ["c", "a"]);
        listed.lock().expect("no panic").clear();
        assert_eq!(tried(false), "");
    }
}

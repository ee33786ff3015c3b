//! Where a source is served now.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

/// Whether another node is the best now is asked so often while a pull waits.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Peer addresses of the nodes that may serve a source, the best first: asked for at each attempt, and while a
/// pull waits. An answer should change only when something did, as a pull turns to a new best one.
#[derive(Clone)]
pub struct Addresses(Arc<dyn Fn() -> Vec<String> + Send + Sync>);

impl Addresses {
    /// Those that `ask` gives, which never waits; none: nobody is known to serve the source now.
    pub fn by(ask: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Addresses {
        Addresses(Arc::new(ask))
    }

    /// Always the same.
    pub fn fixed(addresses: Vec<String>) -> Addresses {
        Addresses::by(move || addresses.clone())
    }

    pub(super) fn best(&self) -> Option<String> {
        (self.0)().into_iter().next()
    }

    /// Waits until another address than this is the best.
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

/// Whose turn it is: the best one's, and after failures the others' as well.
#[derive(Debug, Default)]
pub(super) struct Turns {
    best: Option<String>,
    failures: usize,
    /// Place in the list of the one that was chosen last.
    tried: usize,
}

impl Turns {
    /// The address to try next.
    pub(super) fn next(&mut self, addresses: &Addresses) -> Option<String> {
        let mut listed = (addresses.0)();
        if listed.first() != self.best.as_ref() {
            *self = Turns { best: listed.first().cloned(), ..Turns::default() };
        }
        self.tried = self.failures.checked_rem(listed.len())?;
        Some(listed.swap_remove(self.tried))
    }

    /// Whether the last one was the best, or there was none.
    pub(super) fn tried_best(&self) -> bool {
        self.tried == 0
    }

    /// The address that was the best when the last one was chosen.
    pub(super) fn best(&self) -> Option<&str> {
        self.best.as_deref()
    }

    /// How the last one did.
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
        let mut turns = Turns::default();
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

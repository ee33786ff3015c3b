//! Flow control for a pull, the stream of frames from a source's node to a direction.
//!
//! The receiver has a window of bytes. Bytes that it has received and not yet released fill the window, and
//! the rest is granted to the sender as credit. The sender stops when its credit is used up. The last frame
//! may overdraw the credit, so a window that is smaller than one frame still makes progress.
//!
//! The window starts small. It grows only when the consumer runs short while the sender is blocked, as
//! happens with high latency or large rows. Buffering more for a slow target would only waste memory and
//! time.

/// The initial size of a window in bytes, unless its limit is lower.
const FIRST_BYTES: u64 = 8 << 20;

/// The receiver's flow control state. All numbers are bytes of frames.
#[derive(Debug, Clone)]
pub struct Window {
    window: u64,
    /// The size to which the window may grow.
    window_max: u64,
    /// The bytes that were received and not yet released.
    held: u64,
    /// The sender's remaining credit. It is negative once the sender has overdrawn it.
    granted: i64,
}

impl Window {
    /// Creates an empty window that may grow to `window_bytes_max`, which is raised to at least 1.
    pub fn new(window_bytes_max: u64) -> Window {
        let window_max = window_bytes_max.clamp(1, 1 << 62);
        Window { window: window_max.min(FIRST_BYTES), window_max, held: 0, granted: 0 }
    }

    /// Doubles the window, because the consumer could process more than the sender may send.
    pub fn widen(&mut self) {
        self.window = (2 * self.window).min(self.window_max);
    }

    /// Starts a new connection, and returns the credit for its first message. The old connection's credit is
    /// discarded, but unreleased bytes still count.
    pub fn connect(&mut self) -> u64 {
        let grant = self.window.saturating_sub(self.held);
        self.granted = signed(grant);
        grant
    }

    /// Records that a frame has arrived.
    pub fn receive(&mut self, bytes: u64) {
        self.held = self.held.saturating_add(bytes);
        self.granted = self.granted.saturating_sub(signed(bytes));
    }

    /// Releases bytes that the consumer has finished with.
    pub fn give_back(&mut self, bytes: u64) {
        self.held = self.held.saturating_sub(bytes);
    }

    /// Returns the credit to grant now, if it is worth a message. It is if it amounts to a sixteenth of the
    /// window, or if the sender is blocked without it.
    pub fn grant(&mut self) -> Option<u64> {
        let due = signed(self.window) - signed(self.held) - self.granted;
        let worth = due >= least(self.window) || self.is_shut();
        if due <= 0 || !worth {
            return None;
        }
        self.granted += due;
        Some(due as u64)
    }

    /// Returns whether the sender has no credit left.
    pub fn is_shut(&self) -> bool {
        self.granted <= 0
    }

    /// Returns the bytes that were received and not yet released.
    pub fn held(&self) -> u64 {
        self.held
    }
}

/// Returns the smallest credit that is worth a message.
fn least(window: u64) -> i64 {
    signed(window / 16).max(1)
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum CreditEvent {
        Frame(u64),
        GiveBack(u64),
        Widen,
        Reconnect,
    }

    fn any_event() -> impl Strategy<Value = CreditEvent> {
        prop_oneof![
            4 => (1u64..400).prop_map(CreditEvent::Frame),
            4 => (1u64..800).prop_map(CreditEvent::GiveBack),
            1 => Just(CreditEvent::Widen),
            1 => Just(CreditEvent::Reconnect),
        ]
    }

    proptest! {
        /// The modelled sender sends a frame whenever it has credit, and never otherwise.
        #[test]
        fn held_bytes_stay_within_the_window_and_one_frame_and_the_server_never_starves(
            first in 1u64..1000,
            window_max in 1u64..4000,
            events in proptest::collection::vec(any_event(), 1..200),
        ) {
            let mut account = Window { window: first.min(window_max), ..Window::new(window_max) };
            let mut server = signed(account.connect());
            for event in events {
                match event {
                    CreditEvent::Frame(bytes) if server > 0 => {
                        server -= signed(bytes);
                        account.receive(bytes);
                    }
                    CreditEvent::Frame(_) => {}
                    CreditEvent::GiveBack(bytes) => account.give_back(bytes.min(account.held())),
                    CreditEvent::Widen => account.widen(),
                    CreditEvent::Reconnect => server = signed(account.connect()),
                }
                if let Some(grant) = account.grant() {
                    server += signed(grant);
                }
                let window = account.window;
                prop_assert!(window <= window_max && account.held() < window + 400, "{account:?}");
                let open = signed(window) - signed(account.held());
                prop_assert!(open - server < least(window), "{account:?} {server}");
                prop_assert!(account.held() >= window || server > 0, "{account:?} {server}");
            }
        }
    }

    #[test]
    fn small_returns_are_gathered_into_one_grant() {
        let mut account = Window::new(1600);
        assert_eq!(account.connect(), 1600);
        account.receive(400);
        account.give_back(60);
        assert_eq!(account.grant(), None);
        account.give_back(60);
        assert_eq!(account.grant(), Some(120));
    }
}

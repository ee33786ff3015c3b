//! Byte credit of a pull: how much the serving side may send before the pulling side has room.
//!
//! The pulling side owns a window of bytes. What it received and did not give back fills the window;
//! what is left has been granted to the server. The server stops when its grant is used up; the
//! frame that uses it up may overdraw it, so a window smaller than one frame still moves.
//!
//! The window begins small and grows only when the consumer runs short while the server stands still: on a
//! long line, or with large rows. What waits for a slow target would only take memory, and time to fill it.

/// A window's first length in bytes, where it may become longer.
const FIRST_BYTES: u64 = 8 << 20;

/// The pulling side's account. All numbers are bytes of frames.
#[derive(Debug, Clone)]
pub struct Window {
    window: u64,
    /// How long it may become.
    window_max: u64,
    /// Received and not given back.
    held: u64,
    /// What the server may still send as far as it was told; below 0 once it overdrew.
    granted: i64,
}

impl Window {
    /// An empty window that may become so many bytes long, at least 1.
    pub fn new(window_bytes_max: u64) -> Window {
        let window_max = window_bytes_max.clamp(1, 1 << 62);
        Window { window: window_max.min(FIRST_BYTES), window_max, held: 0, granted: 0 }
    }

    /// The consumer could do with more than the server may send.
    pub fn widen(&mut self) {
        self.window = (2 * self.window).min(self.window_max);
    }

    /// A new connection begins: the grant that its first message carries. What the old connection's
    /// server was granted is forgotten, what is held is not.
    pub fn connect(&mut self) -> u64 {
        let grant = self.window.saturating_sub(self.held);
        self.granted = signed(grant);
        grant
    }

    /// A frame came.
    pub fn receive(&mut self, bytes: u64) {
        self.held = self.held.saturating_add(bytes);
        self.granted = self.granted.saturating_sub(signed(bytes));
    }

    /// The consumer is done with so many bytes.
    pub fn give_back(&mut self, bytes: u64) {
        self.held = self.held.saturating_sub(bytes);
    }

    /// What to grant now, if it is worth a message: at least a sixteenth of the window, or the server
    /// would stand still without it.
    pub fn grant(&mut self) -> Option<u64> {
        let due = signed(self.window) - signed(self.held) - self.granted;
        let worth = due >= least(self.window) || self.is_shut();
        if due <= 0 || !worth {
            return None;
        }
        self.granted += due;
        Some(due as u64)
    }

    /// Whether the server may send nothing, as far as it was told.
    pub fn is_shut(&self) -> bool {
        self.granted <= 0
    }

    /// Received and not given back, in bytes.
    pub fn held(&self) -> u64 {
        self.held
    }
}

/// The least that is worth a message.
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
        /// The server model sends whenever it has credit; frames that it may not send do not happen.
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

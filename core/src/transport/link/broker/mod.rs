//! The peer link between sites that share only a message broker. Nodes run QUIC over the broker, whose messages carry
//! the datagrams.
//!
//! | Module | Purpose |
//! |---|---|
//! | `address` | The address of a node behind a broker. |
//! | `message` | The format of a broker message. |
//! | `repeats` | Recognises messages that arrive again. |
//! | `window` | Decides how many bytes may be on their way. |

pub mod address;
pub mod message;
pub mod repeats;
pub mod window;

use hmac::{Hmac, Mac};
use sha2::Sha256;

/// The round trips until a new connection has delivered its first reply: one for TLS, two for the proof of the token,
/// and one for the request.
pub const CONNECT_ROUND_TRIPS: u32 = 4;

/// Derives the secret with which a restarted node ends a connection of its previous run (RFC 9000, 10.3.2).
pub fn reset_token(key: &[u8; 32], connection_id: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.update(connection_id);
    mac.finalize().into_bytes().into()
}

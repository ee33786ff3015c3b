//! A client's place in a shape, and its signed text. Clients keep their own offsets, so any node of the site can serve
//! any request.
//!
//! The text has these parts, separated by dots:
//!
//! | Part | Contents |
//! |---|---|
//! | 1 | The format, `1`. |
//! | 2 | An HMAC of the application's name and the following parts. |
//! | 3 | An HMAC of the shape: its table, condition, columns and their types. |
//! | 4 | During a snapshot, the key of the last selected row: `k`, and each value with its length, in base64. |
//! | 5 | A [`FeedPosition`]. |
//!
//! The shape has its own HMAC because it depends on the position. A node first learns that the position is genuine, then
//! waits until it has reached it, and only then compares the shape.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, Mac};
use sha2::Sha256;

use super::shape::Shape;
use crate::outputs::feed::position::FeedPosition;

const FORMAT: &str = "1.";
/// An HMAC is cut to this length.
const MAC_BYTES: usize = 16;

/// The values of a primary key, as the server printed them.
pub type PageCursor = Vec<Vec<u8>>;

/// How far a client has read a shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShapeOffset {
    pub position: FeedPosition,
    /// The key after which the snapshot continues, or `None` once it is complete.
    pub cursor: Option<PageCursor>,
}

/// Identifies a shape without revealing its condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShapeTag(String);

/// Signs and verifies the offsets of one application.
#[derive(Clone)]
pub struct OffsetKey(Hmac<Sha256>);

impl OffsetKey {
    pub fn new(secret: &[u8], app: &str) -> OffsetKey {
        let mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of every length");
        OffsetKey(mac.chain_update(app).chain_update([0]))
    }

    fn mac(&self, purpose: u8, text: &str) -> Hmac<Sha256> {
        self.0.clone().chain_update([purpose]).chain_update(text)
    }

    fn mac_text(&self, purpose: u8, text: &str) -> String {
        URL_SAFE_NO_PAD.encode(&self.mac(purpose, text).finalize().into_bytes()[..MAC_BYTES])
    }

    pub fn tag(&self, shape: &Shape) -> ShapeTag {
        let (layout, condition) = (&shape.layout, shape.condition_text());
        let mut text =
            format!("{} {} {:?} {condition}", layout.version.name.quoted(), layout.signature, shape.columns);
        // A row's hash covers all exposed columns.
        for (column, wire) in layout.version.columns.iter().zip(&layout.types).take(layout.exposed) {
            text.extend(["\0", column.name.as_str(), "\0", wire.name()]);
        }
        ShapeTag(self.mac_text(b's', &text))
    }

    pub fn sign(&self, tag: &ShapeTag, offset: &ShapeOffset) -> String {
        let cursor = offset.cursor.as_ref().map(|values| {
            let with_length =
                |value: &Vec<u8>| [&(value.len() as u32).to_le_bytes()[..], &value[..]].concat();
            format!("k{}", URL_SAFE_NO_PAD.encode(values.iter().flat_map(with_length).collect::<Vec<u8>>()))
        });
        let signed = format!("{}.{}.{}", tag.0, cursor.unwrap_or_default(), offset.position);
        format!("{FORMAT}{}.{signed}", self.mac_text(b'o', &signed))
    }

    /// Returns `None` unless the text was signed with this key.
    pub fn verify(&self, text: &str) -> Option<(ShapeTag, ShapeOffset)> {
        let (mac, signed) = text.strip_prefix(FORMAT)?.split_once('.')?;
        let mac = URL_SAFE_NO_PAD.decode(mac).ok().filter(|mac| mac.len() == MAC_BYTES)?;
        self.mac(b'o', signed).verify_truncated_left(&mac).ok()?;
        parse_signed(signed)
    }
}

/// Parses the parts after the first HMAC. Only fuzzing needs this without [`OffsetKey::verify`].
pub fn parse_signed(text: &str) -> Option<(ShapeTag, ShapeOffset)> {
    let (tag, rest) = text.split_once('.')?;
    let (cursor, position) = rest.split_once('.')?;
    let cursor = match cursor {
        "" => None,
        cursor => Some(cursor_values(&URL_SAFE_NO_PAD.decode(cursor.strip_prefix('k')?).ok()?)?),
    };
    Some((ShapeTag(tag.to_owned()), ShapeOffset { position: position.parse().ok()?, cursor }))
}

fn cursor_values(mut bytes: &[u8]) -> Option<PageCursor> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        values.push(value.to_vec());
        bytes = rest;
    }
    Some(values)
}

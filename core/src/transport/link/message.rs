//! The messages of the peer protocol between nodes, version 1.
//!
//! Each connection serves one purpose, which its first message names. A message is an rkyv archive of at most
//! [`MESSAGE_BYTES_MAX`], preceded by its length as a little-endian `u32`. [`codec`](super::codec) has the
//! layout.

use rkyv::{Archive, Deserialize, Serialize};

use super::follow::{Follow, ToFollower};
use crate::capture::buffer::row_filter::RowFilter;
use crate::common::catalog::CatalogEntry;
use crate::common::scn::Scn;
use crate::common::time::Micros;

/// The protocol that this release speaks.
pub const PROTOCOL: u16 = 1;
/// The size limit of a message in bytes. Large transactions are split into frames well below it.
pub const MESSAGE_BYTES_MAX: u32 = 256 << 20;

/// The size limit of a call's request or reply in bytes.
pub const CALL_BYTES_MAX: u32 = 64 << 20;

/// First message of the side that connects.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Hello {
    pub protocol: u16,
    pub cluster: String,
    pub node: String,
    pub purpose: Purpose,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum Purpose {
    Pull(Pull),
    /// Ask for the node's own part of `/v1/status`, once per `StatusRequest`.
    Status,
    /// Requests from a node of the same site. They are sent one at a time, and each gets one reply.
    Calls,
    /// Copy the history of an instance from the node that captures it.
    Follow(Follow),
}

/// A direction's request for the changes of its source.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Pull {
    /// Full name of the source instance, `site.instance`.
    pub source: String,
    pub channel: String,
    pub filter: RowFilter,
    /// Start after this SCN (exclusive). With `None`, start at the position that the source's node stored
    /// when the channel was first started.
    pub after: Option<Scn>,
    /// The target has already received everything up to this SCN (inclusive) once. Of those changes, only the
    /// ones that no later change of the same row has replaced are sent again.
    pub renews_to: Option<Scn>,
    /// Bytes of frames that may be sent before more credit comes.
    pub credit_bytes: u64,
    /// [Compress](super::compression) everything after the welcome, because the nodes are at different sites.
    pub packed: bool,
}

/// The messages from the node that accepted the connection.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum FromServer {
    /// The connection is accepted.
    Welcome { protocol: u16, node: String },
    /// The request is refused, with a one-line reason.
    Refused { reason: String, retry: bool },
    /// The first reply to a pull. It has the starting SCN (exclusive), and the id of the source's current
    /// server, or 0 if that is not known yet.
    Begins { after: Scn, server_id: u32 },
    /// Catalog entries that the next frames name.
    Catalog(Vec<CatalogEntry>),
    /// Concatenated frames, each as the event buffer stores it or reduced to the wanted rows. The sent parts
    /// of a large transaction are numbered from 0 without gaps. If any part was sent, the last one is sent
    /// too, even without rows.
    Frames(Vec<u8>),
    /// Everything up to `scn` (inclusive) has been read, and the wanted rows have been sent. `source_time` is
    /// the source's time at that SCN, `sent_at` is the sender's clock now, and `behind_bytes` is how far the
    /// source's event buffer is ahead.
    Progress { scn: Scn, source_time: Micros, sent_at: Micros, behind_bytes: u64 },
    /// The reply to a `StatusRequest`, as JSON.
    Status(String),
    /// Every change that the source relays in this direction, and that is older than `floor` at its origin,
    /// is in the history up to `scn`. Only a relaying source sends this, before `Progress`.
    Floor { scn: Scn, floor: Micros },
    /// The reply to a `Call`, of at most [`CALL_BYTES_MAX`].
    Answer(Vec<u8>),
    /// A message to a follower. Followers also get `Catalog` and `Frames`, exactly as the event buffer stores
    /// them.
    ToFollower(Box<ToFollower>),
    /// The sender of a pull is blocked until it gets credit.
    OutOfCredit,
}

/// The messages that the connecting node sends after `Hello`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum FromClient {
    /// Grants more credit, in bytes of frames. A credit of 0 is a keepalive.
    Credit {
        bytes: u64,
    },
    StatusRequest,
    /// A request of at most [`CALL_BYTES_MAX`].
    Call(Vec<u8>),
}

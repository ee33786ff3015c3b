//! What a publisher reports about its feed.

use weft_core::common::stop::Reason;
use weft_core::common::time::Micros;
use weft_core::outputs::feed::position::FeedPosition;

use crate::status::ChannelState;

#[derive(Debug, Clone)]
pub struct SinkStatus {
    pub state: ChannelState,
    pub reason: Option<Reason>,
    /// What `weft feed skip` would do.
    pub skip: Option<Skippable>,
    pub position: Option<FeedPosition>,
    /// The sink has everything that was committed by this time. It is None if that is unknown.
    pub time: Option<Micros>,
    pub messages: u64,
}

#[derive(Debug, Clone)]
pub struct Skippable {
    pub to: SkipTo,
    /// What stopped the feed, for the audit log.
    pub cause: String,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SkipTo {
    /// Continue without the message that has this id.
    Message(String),
    Position(FeedPosition),
}

impl Default for SinkStatus {
    fn default() -> SinkStatus {
        let state = ChannelState::Starting;
        SinkStatus { state, reason: None, skip: None, position: None, time: None, messages: 0 }
    }
}

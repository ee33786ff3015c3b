//! The settings of QUIC for a path that reorders much and queues instead of dropping, and the congestion controller.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory};
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::crypto::{CryptoError, HmacKey};
use quinn::{
    ClientConfig, Connection, ConnectionIdGenerator, EndpointConfig, ServerConfig, TransportConfig, VarInt,
    rustls,
};
use quinn_proto::{RandomConnectionIdGenerator, RttEstimator};
use weft_core::transport::link::broker::message::DATAGRAM_BYTES_MAX;
use weft_core::transport::link::broker::reset_token;
use weft_core::transport::link::broker::window::{BrokerWindow, WINDOW_BYTES_MIN};

use crate::timing::DEAD_AFTER;

/// The most connections that have not authenticated yet.
pub(super) const HALF_OPEN_MAX: usize = 1024;
/// The most streams that one node may have open to this one.
const STREAMS_MAX: u32 = 4096;
/// The most unread bytes of one stream.
const STREAM_BYTES_MAX: u32 = 8 << 20;
/// The most unread bytes of a connection. It is large, so that stalled pulls leave room for calls.
const RECEIVE_BYTES_MAX: u32 = 1 << 30;
/// The most unacknowledged bytes of a connection.
const SEND_BYTES_MAX: u64 = 64 << 20;
/// The most bytes that a caller may send before it has authenticated.
const PROOF_BYTES_MAX: u32 = 16 << 10;
const CONNECTION_ID_BYTES: usize = 12;

/// `reset_key` must be the same after a restart, and differ between nodes.
pub(super) fn endpoint(reset_key: [u8; 32]) -> EndpointConfig {
    let mut config = EndpointConfig::new(Arc::new(ResetKey(reset_key)));
    config.max_udp_payload_size(DATAGRAM_BYTES_MAX).expect("QUIC allows datagrams of this size");
    // The default generator marks its ids, so a restarted node would ignore old connections instead of resetting them.
    config.cid_generator(|| {
        Box::new(RandomConnectionIdGenerator::new(CONNECTION_ID_BYTES)) as Box<dyn ConnectionIdGenerator>
    });
    config
}

pub(super) fn client(tls: Arc<rustls::ClientConfig>, delay_max: Duration) -> ClientConfig {
    let tls = QuicClientConfig::try_from(tls).expect("the settings have the standard cipher suites");
    let mut transport = transport(delay_max);
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .receive_window(VarInt::from_u32(RECEIVE_BYTES_MAX));
    let mut config = ClientConfig::new(Arc::new(tls));
    config.transport_config(Arc::new(transport));
    config
}

/// A caller gets one small stream, until [`admit`] is called.
pub(super) fn server(tls: Arc<rustls::ServerConfig>, delay_max: Duration) -> ServerConfig {
    let tls = QuicServerConfig::try_from(tls).expect("the settings have the standard cipher suites");
    let mut transport = transport(delay_max);
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(1))
        .receive_window(VarInt::from_u32(PROOF_BYTES_MAX));
    let mut config = ServerConfig::with_crypto(Arc::new(tls));
    config.transport_config(Arc::new(transport)).migration(false).max_incoming(HALF_OPEN_MAX);
    config
}

/// Raises the limits for a caller that has authenticated.
pub(super) fn admit(connection: &Connection) {
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
    connection.set_receive_window(VarInt::from_u32(RECEIVE_BYTES_MAX));
}

fn transport(delay_max: Duration) -> TransportConfig {
    let idle_max = (delay_max + DEAD_AFTER).try_into().expect("delay_max is at most a minute");
    let mut config = TransportConfig::default();
    config
        // After loss, QUIC shrinks its datagrams to the minimum, so that must be the full size too.
        .initial_mtu(DATAGRAM_BYTES_MAX)
        .min_mtu(DATAGRAM_BYTES_MAX)
        .mtu_discovery_config(None)
        // A packet counts as lost only when it is late, and not because others have overtaken it.
        .packet_threshold(u32::MAX)
        .time_threshold(2.0)
        .max_idle_timeout(Some(idle_max))
        .stream_receive_window(VarInt::from_u32(STREAM_BYTES_MAX))
        .send_window(SEND_BYTES_MAX)
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .congestion_controller_factory(Arc::new(DelayControllerFactory));
    config
}

struct ResetKey([u8; 32]);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature_out: &mut [u8]) {
        signature_out.copy_from_slice(&reset_token(&self.0, data));
    }

    fn signature_len(&self) -> usize {
        32
    }

    /// QUIC only signs with a reset key, and compares the results itself.
    fn verify(&self, _: &[u8], _: &[u8]) -> Result<(), CryptoError> {
        Err(CryptoError)
    }
}

struct DelayControllerFactory;

impl ControllerFactory for DelayControllerFactory {
    fn build(self: Arc<Self>, now: Instant, _: u16) -> Box<dyn Controller> {
        Box::new(DelayController { began: now, window: BrokerWindow::default() })
    }
}

/// Lets a [`BrokerWindow`] control a connection.
#[derive(Clone)]
struct DelayController {
    began: Instant,
    window: BrokerWindow,
}

impl Controller for DelayController {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, _: &RttEstimator) {
        // A packet without bytes in flight holds only acknowledgements, which the other end does not answer at once.
        if bytes > 0 {
            let since_start = |at: Instant| at.saturating_duration_since(self.began);
            let (sent, now) = (since_start(sent), since_start(now));
            self.window.acknowledged(sent, now, !app_limited);
        }
    }

    fn on_congestion_event(&mut self, _: Instant, _: Instant, _: bool, _: u64) {}

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        self.window.bytes()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        WINDOW_BYTES_MIN
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

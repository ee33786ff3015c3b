//! Passes bytes to a response body at the speed at which its client reads them.
//!
//! The HTTP server cannot be told to drop a connection whose client does not read. So it is given only small pieces,
//! and the rest of a message stays here, where it is counted and can be freed.

use std::io;
use std::time::Duration;

use actix_web::body::{BodyStream, BoxBody};
use bytes::Bytes;
use metrics::Counter;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{Instant, timeout};

use crate::gateway::tree_usage::{ByteShare, TreeUsage};

const PIECE_BYTES: usize = 16 << 10;

/// While the application's unsent messages exceed their budget, a client has this long to take one.
const WAIT_OVER_BUDGET: Duration = Duration::from_secs(1);

/// A client that takes nothing for this long is disconnected in any case.
const STALL_MAX: Duration = Duration::from_secs(120);

/// The connection has ended, or must be ended.
#[derive(Debug)]
pub(super) struct Disconnect;

/// The sending end of a response body. The body ends when this is dropped.
pub(super) struct Outlet {
    pieces: Sender<Bytes>,
    unsent: ByteShare,
    slow_clients_closed: Counter,
}

impl Outlet {
    pub fn new(usage: &TreeUsage) -> (Outlet, BoxBody) {
        let (pieces, mut receiver) = mpsc::channel::<Bytes>(1);
        let body = futures::stream::poll_fn(move |context| {
            receiver.poll_recv(context).map(|piece| piece.map(io::Result::Ok))
        });
        let unsent = ByteShare::new(&usage.unsent);
        let outlet = Outlet { pieces, unsent, slow_clients_closed: usage.slow_clients_closed.clone() };
        (outlet, BoxBody::new(BodyStream::new(body)))
    }

    /// Returns when the server has taken all but the last piece.
    pub async fn send(&mut self, bytes: Bytes) -> Result<(), Disconnect> {
        if bytes.len() <= PIECE_BYTES
            && let Ok(permit) = self.pieces.try_reserve()
        {
            permit.send(bytes);
            return Ok(());
        }
        self.unsent.set(bytes.len());
        // Boxing keeps the timer out of the memory of idle connections.
        let outcome = Box::pin(self.send_in_pieces(&bytes)).await;
        self.unsent.set(0);
        outcome
    }

    async fn send_in_pieces(&self, bytes: &[u8]) -> Result<(), Disconnect> {
        let began = Instant::now();
        for piece in bytes.chunks(PIECE_BYTES) {
            let offered = Instant::now();
            let permit = loop {
                let is_too_slow = began.elapsed() >= WAIT_OVER_BUDGET && self.unsent.is_over_budget();
                if is_too_slow || offered.elapsed() >= STALL_MAX {
                    self.slow_clients_closed.increment(1);
                    return Err(Disconnect);
                }
                if let Ok(reserved) = timeout(WAIT_OVER_BUDGET, self.pieces.reserve()).await {
                    break reserved.map_err(|_| Disconnect)?;
                }
            };
            // A slice would keep the whole message in memory.
            permit.send(Bytes::copy_from_slice(piece));
        }
        Ok(())
    }

    /// Returns when the connection has ended.
    pub async fn closed(&self) {
        self.pieces.closed().await;
    }
}

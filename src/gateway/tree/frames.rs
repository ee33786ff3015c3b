//! The WebSocket under a connection of the tree, with limits on the memory that either direction holds.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;

use actix_web::body::{BoxBody, MessageBody};
use actix_web::error::PayloadError;
use actix_web::{FromRequest, HttpRequest, HttpResponse, dev, web};
use actix_ws::{AggregatedMessage, AggregatedMessageStream, CloseCode, CloseReason, Session};
use bytes::Bytes;
use futures::{Stream, StreamExt};

use crate::gateway::outlet::{Disconnect, Outlet};
use crate::gateway::tree_usage::{ByteShare, TreeUsage};

/// Firebase's SDK sends at most 16,384 UTF-16 code units in a frame, which are at most 48 KiB.
const FRAME_BYTES_MAX: usize = 64 << 10;

/// The most that may arrive without a complete frame. It allows for all that the server reads at once.
const UNPARSED_BYTES_MAX: usize = 1 << 20;

/// Receives the frames of a client.
pub(super) struct FrameReader {
    messages: AggregatedMessageStream,
    /// The library checks a frame's length only when all of it has arrived, so the bytes are counted before it.
    unparsed: Rc<RefCell<ByteShare>>,
}

/// Sends frames to a client.
pub(super) struct FrameWriter {
    session: Session,
    /// The library's response body. It would buffer whole messages, so it only encodes them, and the outlet sends them.
    encoded: BoxBody,
    /// Frames that [`FrameWriter::flush`] will send.
    unsent: Vec<u8>,
    outlet: Outlet,
}

/// Answers a request to open a WebSocket.
pub(super) fn upgrade(
    request: &HttpRequest,
    payload: web::Payload,
    usage: &TreeUsage,
) -> Result<(HttpResponse, FrameReader, FrameWriter), actix_web::Error> {
    let unparsed = Rc::new(RefCell::new(ByteShare::new(&usage.received)));
    let counter = unparsed.clone();
    let count = move |chunk: Result<Bytes, PayloadError>| {
        let (chunk, mut share) = (chunk?, counter.borrow_mut());
        let bytes = share.bytes() + chunk.len();
        let fits = (share.set(bytes) || bytes <= FRAME_BYTES_MAX) && bytes <= UNPARSED_BYTES_MAX;
        if fits { Ok(chunk) } else { Err(PayloadError::Overflow) }
    };
    let counted: Pin<Box<dyn Stream<Item = Result<Bytes, PayloadError>>>> = Box::pin(payload.map(count));
    let payload =
        web::Payload::from_request(request, &mut dev::Payload::Stream { payload: counted }).into_inner()?;
    let (response, session, messages) = actix_ws::handle(request, payload)?;
    let messages = messages
        .max_frame_size(FRAME_BYTES_MAX)
        .aggregate_continuations()
        .max_continuation_size(FRAME_BYTES_MAX);
    let ((response, encoded), (outlet, body)) = (response.into_parts(), Outlet::new(usage));
    let writer = FrameWriter { session, encoded, unsent: Vec::new(), outlet };
    Ok((response.set_body(body), FrameReader { messages, unparsed }, writer))
}

impl FrameReader {
    /// Returns the next frame. It is safe to cancel.
    pub async fn next(&mut self) -> Result<AggregatedMessage, Disconnect> {
        let message = self.messages.next().await.and_then(Result::ok).ok_or(Disconnect)?;
        self.unparsed.borrow_mut().set(0);
        Ok(message)
    }
}

impl FrameWriter {
    /// Adds a text frame to those that the next [`FrameWriter::flush`] sends.
    pub async fn push(&mut self, json: Vec<u8>) -> Result<(), Disconnect> {
        let text = String::from_utf8(json).expect("JSON is UTF-8");
        self.session.text(text).await.map_err(|_| Disconnect)?;
        self.collect().await
    }

    pub async fn ping(&mut self) -> Result<(), Disconnect> {
        self.session.ping(b"").await.map_err(|_| Disconnect)?;
        self.collect().await
    }

    pub async fn pong(&mut self, payload: &[u8]) -> Result<(), Disconnect> {
        self.session.pong(payload).await.map_err(|_| Disconnect)?;
        self.collect().await
    }

    /// Adds the frame that ends the connection.
    pub async fn close(&mut self, code: CloseCode, description: String) -> Result<(), Disconnect> {
        let reason = CloseReason { code, description: Some(description) };
        self.session.clone().close(Some(reason)).await.map_err(|_| Disconnect)?;
        self.collect().await
    }

    async fn collect(&mut self) -> Result<(), Disconnect> {
        let frame = poll_fn(|context| Pin::new(&mut self.encoded).poll_next(context)).await;
        let frame = frame.and_then(Result::ok).ok_or(Disconnect)?;
        if self.unsent.is_empty() {
            self.unsent = frame.into();
        } else {
            self.unsent.extend_from_slice(&frame);
        }
        Ok(())
    }

    /// Sends the frames, and waits for a client that reads slowly.
    pub async fn flush(&mut self) -> Result<(), Disconnect> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        self.outlet.send(std::mem::take(&mut self.unsent).into()).await
    }
}

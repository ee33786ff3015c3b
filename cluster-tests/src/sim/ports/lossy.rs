//! A deliberately faulty peer link that drops evictions from frames. It implements
//! [`Mutation::NoEvictionForwarding`](crate::sim::mutation::Mutation).

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::{PeerError, PeerStream, Peers};
use weft_core::capture::buffer::frame;
use weft_core::common::transaction::{Body, RowKind};
use weft_core::transport::link::message::{FromClient, FromServer, Hello};

pub struct LossyPeers(pub Arc<dyn Peers>);

struct LossyStream(Box<dyn PeerStream>);

impl Peers for LossyPeers {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async { Ok(Box::new(LossyStream(self.0.connect(address, hello).await?)) as Box<dyn PeerStream>) }
            .boxed()
    }
}

impl PeerStream for LossyStream {
    fn receive(&mut self) -> BoxFuture<'_, Result<FromServer, PeerError>> {
        async {
            Ok(match self.0.receive().await? {
                FromServer::Frames(frames) => FromServer::Frames(without_evictions(frames.into())),
                other => other,
            })
        }
        .boxed()
    }

    fn send(&mut self, message: FromClient) -> BoxFuture<'_, Result<(), PeerError>> {
        self.0.send(message)
    }
}

fn without_evictions(mut frames: Bytes) -> Vec<u8> {
    let mut left = Vec::new();
    while let Some(bytes) = frame::split_first(&mut frames).expect("whole frames") {
        let mut transaction = frame::decode(&bytes).expect("a sound frame");
        if let Body::Rows(rows) = &mut transaction.header.body
            && rows.rows.iter().any(|row| row.kind == RowKind::Evict)
        {
            // Unique stamps go by the row's place; without them it is only scheduled less well.
            rows.unique.clear();
            rows.rows.retain(|row| row.kind != RowKind::Evict);
        }
        left.extend(frame::encode(&transaction).expect("it has only become smaller"));
    }
    left
}

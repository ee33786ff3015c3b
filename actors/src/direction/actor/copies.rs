//! Handles a table copy's requests to open a chunk or a reload. The copy gets no reply unless the direction
//! is running and the table is not held.

use ractor::RpcReplyPort;
use tokio::sync::oneshot;
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::copy::reload::Reload;
use weft_core::common::tables::TableName;
use weft_core::transport::delivery::ChunkId;

use super::{DirectionState, RunState};
use crate::direction::chunks::ChunkOutcome;
use crate::direction::message::Incarnation;
use crate::direction::reloads::ReloadPort;

impl DirectionState {
    pub(super) fn open_chunk(
        &mut self,
        table: TableName,
        reply: RpcReplyPort<(Incarnation, ChunkId, oneshot::Receiver<ChunkOutcome>)>,
    ) {
        if let (RunState::Running(run), None) = (&mut self.run_state, self.lines.owner(&table)) {
            let (id, outcome) = run.chunks.open(table);
            let _ = reply.send((self.incarnation, id, outcome));
        }
    }

    pub(super) fn open_reload(&mut self, table: TableName, size: ChunkSize, reply: RpcReplyPort<ReloadPort>) {
        if let (RunState::Running(run), None) = (&mut self.run_state, self.lines.owner(&table)) {
            let into = self.args.at_target(&table);
            let _ = reply.send(run.chunks.reloads.open(Reload::new(table, into, size)));
        }
    }
}

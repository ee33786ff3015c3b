//! A running binlog dump of a model database, which streams events to capture.

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::{EventStream, SourceError};
use weft_core::capture::binlog::event_batch::Events;
use weft_core::common::scn::LogPosition;

use super::{ServerRoute, events};
use crate::sim::coverage::{Situation, saw};
use crate::sim::instance::ModelServer;
use crate::sim::time::now_ms;

/// A dump that hears nothing for so long is given up.
const SILENT_MAX_MS: u64 = 8_000;
/// Transactions that come at once.
const AT_ONCE: usize = 20;

pub struct ModelDump {
    way: ServerRoute,
    /// Transaction of the binlog that comes next.
    next: usize,
    /// These three are the server's, when the dump was opened.
    server_id: u32,
    incarnation: u64,
    dumps_cut: u64,
    /// Number of the file that the reader knows to be in.
    file: u32,
    /// Where it began, until that was said.
    begins: Option<LogPosition>,
    /// What was read last.
    events: Events,
}

impl ModelDump {
    pub fn open(
        way: ServerRoute,
        server: &ModelServer,
        next: usize,
        begins: Option<LogPosition>,
    ) -> ModelDump {
        let (server_id, incarnation, dumps_cut) =
            (server.database.server_id, server.database.incarnation, server.dumps_cut);
        ModelDump { way, next, server_id, incarnation, dumps_cut, file: 0, begins, events: Events::default() }
    }

    /// Takes what is there now; nothing: wait.
    fn read(&mut self) -> Result<(), SourceError> {
        self.events.clear();
        let instance = self.way.instance.clone();
        let server = &mut *instance.server();
        let is_retired = server.database.server_id != self.server_id;
        let database = server.retired.as_ref().filter(|_| is_retired).unwrap_or(&server.database);
        if (database.server_id, database.incarnation, server.dumps_cut)
            != (self.server_id, self.incarnation, self.dumps_cut)
        {
            saw(Situation::DumpCut);
            return Err(SourceError::Unreachable("the server ended the dump".into()));
        }
        if let Some(at) = self.begins.take() {
            self.events.extend(events::file(self.server_id, at));
            self.file = at.log_index;
        }
        for logged in database.binlog[self.next..].iter().take(AT_ONCE) {
            self.enter(logged.end.log_index);
            self.events.extend(events::transaction(instance.place, self.server_id, logged));
            self.next += 1;
            server.sent = server.sent.max(self.next);
            if is_retired {
                saw(Situation::OldServerRead);
                server.is_set_back |= server.has_lost(logged);
            }
        }
        if self.next == database.binlog.len() {
            self.enter(database.position().log_index);
        }
        Ok(())
    }

    /// Goes to the next file, if this is one.
    fn enter(&mut self, log_index: u32) {
        if log_index != self.file {
            self.file = log_index;
            self.events.extend(events::file(self.server_id, LogPosition { log_index, log_pos: 4 }));
        }
    }
}

impl EventStream for ModelDump {
    fn next(&mut self) -> BoxFuture<'_, Result<&Events, SourceError>> {
        async {
            let mut heard_ms = now_ms();
            loop {
                if !self.way.net.is_cut(&self.way.instance.name, &self.way.node) {
                    heard_ms = now_ms();
                    self.read()?;
                    if !self.events.is_empty() {
                        return Ok(&self.events);
                    }
                } else if now_ms() - heard_ms > SILENT_MAX_MS {
                    return Err(SourceError::Unreachable("the dump is silent".into()));
                }
                self.way.pause(self.way.setup.dump_ticks).await;
                self.way.be_slow().await;
            }
        }
        .boxed()
    }
}

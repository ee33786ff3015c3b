//! Stores where the capture of a global binlog and its channels start. The rows go into the members' `weft.capture` and
//! `weft.start`, under the name of the global instance. The first member decides between nodes that store a start at the
//! same time. The others get a copy, so that any member can leave or be down.

use futures::future::join_all;
use weft_actors::ports::{CaptureStart, ChannelStart, EpochStart, SourceError};
use weft_core::capture::binlog::resume::split_log_name;
use weft_core::capture::binlog::start_position::StartPosition;
use weft_core::common::scn::LogPosition;

use super::members::{GlobalMembers, MemberServers};
use crate::install;

/// What the members that replied have stored. Without any, a member that does not reply may have the only copy.
fn found<T: Clone>(replies: &[Result<Option<T>, SourceError>]) -> Result<Vec<T>, SourceError> {
    let found: Vec<T> = replies.iter().flatten().flatten().cloned().collect();
    match replies.iter().find_map(|reply| reply.as_ref().err()) {
        Some(error) if found.is_empty() => Err(error.clone()),
        _ => Ok(found),
    }
}

impl GlobalMembers {
    /// The `server_id` of the result is that of a member.
    pub(super) async fn history(&self) -> Result<Option<CaptureStart>, SourceError> {
        let replies = join_all(self.all.iter().map(|member| self.history_at(member))).await;
        let Some(start) = found(&replies)?.into_iter().max_by_key(|start| start.epoch) else {
            return Ok(None);
        };
        for (member, reply) in self.all.iter().zip(replies) {
            if reply.is_ok_and(|own| own.is_none_or(|own| own.epoch < start.epoch)) {
                self.copy_history(member, &start).await?;
            }
        }
        Ok(Some(start))
    }

    async fn history_at(&self, member: &MemberServers) -> Result<Option<CaptureStart>, SourceError> {
        install::history(member.control().await?, &self.instance).await
    }

    async fn copy_history(&self, member: &MemberServers, start: &CaptureStart) -> Result<(), SourceError> {
        let CaptureStart { epoch, file, position, gtid, versions_to, earlier, .. } = start.clone();
        let at = StartPosition { file: file.clone(), position, gtids: gtid.clone() };
        let stored = install::begin(member.control().await?, &self.instance, Some(at)).await?;
        let Some((base, log_index)) = split_log_name(&file).filter(|_| stored.epoch < epoch) else {
            return Ok(());
        };
        let (log_base, at) = (base.to_owned(), LogPosition { log_index, log_pos: position });
        self.store_epoch(member, EpochStart { epoch, server_id: 0, log_base, at, gtid, versions_to, earlier })
            .await
    }

    async fn store_epoch(&self, member: &MemberServers, start: EpochStart) -> Result<(), SourceError> {
        // An epoch is stored only on the server that it names.
        let server_id = member.servers.find(None).await?.server.server_id;
        install::begin_epoch(member.control().await?, &self.instance, EpochStart { server_id, ..start }).await
    }

    pub(super) async fn begin(&self, at: StartPosition) -> Result<CaptureStart, SourceError> {
        let start = install::begin(self.all[0].control().await?, &self.instance, Some(at)).await?;
        self.history().await.map(|_| start)
    }

    pub(super) async fn begin_epoch(&self, start: EpochStart) -> Result<(), SourceError> {
        self.store_epoch(&self.all[0], start).await?;
        self.history().await.map(drop)
    }

    pub(super) async fn channel_start(&self, channel: &str) -> Result<Option<ChannelStart>, SourceError> {
        let replies = join_all(self.all.iter().map(|member| self.channel_start_at(member, channel))).await;
        let Some(start) = found(&replies)?.into_iter().next() else { return Ok(None) };
        for (member, reply) in self.all.iter().zip(replies) {
            if reply == Ok(None) {
                install::begin_channel(member.control().await?, &self.instance, channel, start.clone())
                    .await?;
            }
        }
        Ok(Some(start))
    }

    async fn channel_start_at(
        &self,
        member: &MemberServers,
        channel: &str,
    ) -> Result<Option<ChannelStart>, SourceError> {
        install::channel_start(member.control().await?, &self.instance, channel).await
    }

    pub(super) async fn begin_channel(
        &self,
        channel: &str,
        start: ChannelStart,
    ) -> Result<ChannelStart, SourceError> {
        let stored =
            install::begin_channel(self.all[0].control().await?, &self.instance, channel, start).await?;
        self.channel_start(channel).await.map(|_| stored)
    }
}

//! The Redis sink, which writes to Redis streams. For each batch, one script atomically adds the entries and
//! stores the progress.
//!
//! Delivery is exactly once as long as Redis loses nothing. If Redis loses its newest writes, it loses their
//! progress with them.
//!
//! The hash `weft:CLUSTER:{FEED}` has the fields `progress`, `fence` and `epoch`. `fence` counts takeovers,
//! and a script from an earlier owner is refused. The braces are part of the name. In a Redis Cluster they
//! put the hash into the same slot as the streams whose names contain `{FEED}`.

mod connection;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use redis::Cmd;

use crate::error::SinkError;
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions, timeout_for};
use connection::RedisConnection;

/// The eviction policy can be changed while Redis runs, so it is read again before a batch when it is this old.
const POLICY_VALID_FOR: Duration = Duration::from_secs(1);

/// The script that fences earlier owners. Its key is the hash and its argument is the epoch. It returns the
/// new fence, and the progress or nil.
const TAKE_OVER: &str = "
local fence = redis.call('HINCRBY', KEYS[1], 'fence', 1)
redis.call('HSET', KEYS[1], 'epoch', ARGV[1])
return {fence, redis.call('HGET', KEYS[1], 'progress')}";

/// The script that appends a batch, and returns an outcome and its detail.
///
/// Its keys are the hash and then the streams. Its arguments are the fence, the expected progress and the new
/// progress. Each message adds four more: the index of its stream among the keys, its id, its key (empty for
/// none) and its value.
///
/// A failing script keeps what it has written. Redis checks `maxmemory` only before a script's first write
/// and key permissions before its start, and the script checks the types first. If an `XADD` still fails, the
/// script deletes the earlier entries, which nobody can have seen yet.
const APPEND: &str = "
local stored = redis.call('HMGET', KEYS[1], 'fence', 'progress', 'epoch')
if stored[1] and tonumber(stored[1]) > tonumber(ARGV[1]) then return {'owner', stored[3] or ''} end
if stored[1] ~= ARGV[1] or (stored[2] or '') ~= ARGV[2] then return {'progress', ''} end
for place = 2, #KEYS do
    local kind = redis.call('TYPE', KEYS[place]).ok
    if kind ~= 'stream' and kind ~= 'none' then return {'type', KEYS[place]} end
end
local added = {}
for at = 4, #ARGV, 4 do
    local stream, entry = KEYS[tonumber(ARGV[at])], nil
    if ARGV[at + 2] == '' then
        entry = redis.pcall('XADD', stream, '*', 'id', ARGV[at + 1], 'value', ARGV[at + 3])
    else
        entry = redis.pcall('XADD', stream, '*', 'id', ARGV[at + 1], 'key', ARGV[at + 2], 'value', ARGV[at + 3])
    end
    if type(entry) == 'table' then
        for earlier, id in ipairs(added) do redis.call('XDEL', KEYS[tonumber(ARGV[4 * earlier])], id) end
        return entry
    end
    added[at / 4] = entry
end
redis.call('HSET', KEYS[1], 'progress', ARGV[3])
return {'done', ''}";

/// The script that tests the permissions without changing anything. Its keys are the hash and then the streams. Deleting an
/// entry that cannot exist counts as a write, which a replica refuses.
const CHECK_ACCESS: &str = "
local needed = {{'HINCRBY', KEYS[1], 'f', 1}, {'HSET', KEYS[1], 'f', 1}, {'HGET', KEYS[1], 'f'}, {'HMGET', KEYS[1], 'f'}}
for place = 2, #KEYS do
    redis.call('TYPE', KEYS[place])
    redis.call('XDEL', KEYS[place], '0-0')
    needed[#needed + 1] = {'XADD', KEYS[place], '*', 'f', 1}
end
for _, command in ipairs(needed) do
    if redis.REDIS_VERSION and not redis.acl_check_cmd(unpack(command)) then
        return redis.error_reply('NOPERM this user may not run ' .. command[1] .. ' on ' .. command[2])
    end
end
return 1";

pub(crate) struct RedisPublisher {
    connection: RedisConnection,
    timeout: Duration,
    epoch: u64,
    /// This is 0 before `recover`. Redis never stores that value.
    fence: u64,
    /// The progress that Redis has, unless another owner has written or Redis has lost writes. It is empty if
    /// there is none.
    progress: String,
    policy_read_at: Option<Instant>,
}

impl RedisPublisher {
    pub async fn connect(
        url: &SinkUrl,
        options: &SinkOptions,
        epoch: u64,
        timeout: Duration,
    ) -> Result<Self, SinkError> {
        let connection = RedisConnection::open(url, options, timeout).await?;
        Ok(RedisPublisher {
            connection,
            timeout,
            epoch,
            fence: 0,
            progress: String::new(),
            policy_read_at: None,
        })
    }

    /// Under `allkeys-*` a Redis that is short of memory deletes whole streams, read or not, and reports no error.
    /// `volatile-*` only deletes keys that expire, which ours do not. Hosted services disable CONFIG, but not INFO.
    async fn require_no_eviction(&mut self) -> Result<(), SinkError> {
        if self.policy_read_at.is_some_and(|at| at.elapsed() < POLICY_VALID_FOR) {
            return Ok(());
        }
        let mut command = redis::cmd("INFO");
        command.arg("memory");
        let info: String = self.connection.ask(&command, self.timeout).await?;
        match info.lines().find_map(|line| line.strip_prefix("maxmemory_policy:")) {
            Some(policy) if policy.starts_with("allkeys") => {
                return Err(self.connection.broker.stopped(format!(
                    "has the maxmemory-policy {}, which deletes streams with unread entries when memory is short. \
                     Run `CONFIG SET maxmemory-policy noeviction`, and set the same in redis.conf",
                    self.connection.broker.quote(policy)
                )));
            }
            None if self.policy_read_at.is_none() => {
                tracing::warn!(
                    feed = self.connection.options.feed,
                    "Redis does not report its eviction policy. Make sure that it never evicts streams"
                );
            }
            _ => {}
        }
        self.policy_read_at = Some(Instant::now());
        Ok(())
    }

    async fn take_over(&mut self) -> Result<Option<String>, SinkError> {
        self.require_no_eviction().await?;
        let mut script = redis::cmd("EVAL");
        script.arg(TAKE_OVER).arg(1).arg(&self.connection.hash).arg(self.epoch);
        let (fence, progress): (u64, Option<String>) = self.connection.ask(&script, self.timeout).await?;
        // A cluster may have redirected the script to a node with another policy.
        self.policy_read_at = self.policy_read_at.filter(|_| !self.connection.was_redirected);
        (self.fence, self.progress) = (fence, progress.clone().unwrap_or_default());
        Ok(progress)
    }

    async fn append(&mut self, messages: &[Message], progress: &str) -> Result<(), SinkError> {
        self.require_no_eviction().await?;
        let (script, bytes) = self.script_for(messages, progress);
        let (outcome, detail): (String, String) =
            self.connection.ask(&script, timeout_for(self.timeout, bytes)).await?;
        let (broker, hash) = (&self.connection.broker, &self.connection.hash);
        match outcome.as_str() {
            "done" => {
                progress.clone_into(&mut self.progress);
                Ok(())
            }
            "owner" => {
                Err(broker
                    .fenced(format!("has a newer owner of this feed, with epoch {}", broker.quote(detail))))
            }
            "type" => Err(broker.stopped(format!(
                "has a key {detail} that is not a stream: delete the key, or choose \
                     another name for the stream"
            ))),
            _ => Err(broker.fenced(format!(
                "no longer has the position that Weft last stored in {hash}: Redis may have lost writes"
            ))),
        }
    }

    /// Returns the command and its approximate size in bytes. The command includes the script's text, which
    /// is small compared with a batch, so no retry is needed if Redis has flushed its scripts.
    fn script_for(&self, messages: &[Message], progress: &str) -> (Cmd, usize) {
        let entries = || messages.iter().filter_map(|message| Some((message, message.value.as_deref()?)));
        let (mut keys, mut places, mut bytes) = (vec![self.connection.hash.as_str()], HashMap::new(), 0);
        for (message, value) in entries() {
            places.entry(&*message.topic).or_insert_with(|| {
                keys.push(&message.topic);
                keys.len()
            });
            bytes += message.id.len() + message.key.as_ref().map_or(0, |key| key.len()) + value.len();
        }
        let mut script = redis::cmd("EVAL");
        script.arg(APPEND).arg(keys.len()).arg(&keys).arg(self.fence).arg(&self.progress).arg(progress);
        for (message, value) in entries() {
            let key = message.key.as_deref().unwrap_or_default();
            script.arg(places[&*message.topic]).arg(&message.id).arg(key).arg(value);
        }
        (script, bytes)
    }

    async fn try_access(&mut self, streams: &[Arc<str>]) -> Result<(), SinkError> {
        let mut script = redis::cmd("EVAL");
        script.arg(CHECK_ACCESS).arg(1 + streams.len()).arg(&self.connection.hash);
        for stream in streams {
            script.arg(&**stream);
        }
        self.connection.ask::<u8>(&script, self.timeout).await?;
        self.require_no_eviction().await
    }
}

impl Publisher for RedisPublisher {
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>> {
        Box::pin(self.take_over())
    }

    fn publish<'a>(
        &'a mut self,
        messages: &'a [Message],
        progress: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.append(messages, progress))
    }

    fn check_access<'a>(&'a mut self, topics: &'a [Arc<str>]) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(self.try_access(topics))
    }
}

//! The connection to the Redis server that holds a feed's keys. It finds that server through Sentinel, or by the
//! redirections of a Redis Cluster.

use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, ErrorKind, FromRedisValue, RedisConnectionInfo, RedisError};

use crate::SinkOptions;
use crate::error::{Broker, SinkError};
use crate::socket::{self, ShutdownOnDrop};
use crate::url::SinkUrl;

const REDIRECTIONS_MAX: usize = 5;
/// A Sentinel that hangs must not keep the others from being asked for long.
const SENTINEL_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct RedisConnection {
    pub broker: Broker,
    pub options: SinkOptions,
    /// The key of the feed's hash.
    pub hash: String,
    pub was_redirected: bool,
    url: SinkUrl,
    connection: MultiplexedConnection,
    _hangup: ShutdownOnDrop,
    timeout: Duration,
}

impl RedisConnection {
    pub async fn open(url: &SinkUrl, options: &SinkOptions, timeout: Duration) -> Result<Self, SinkError> {
        let Some(name) = &url.sentinel else { return Self::direct(url.clone(), options, timeout).await };
        let mut first_error = None;
        for host in &url.hosts {
            let sentinel = SinkUrl { path: String::new(), ..at_host(url, host.clone()) };
            let opened = match primary_known_to(sentinel, name, options, timeout.min(SENTINEL_WITHIN)).await {
                Ok(primary) => Self::direct(at_host(url, primary), options, timeout).await,
                Err(error) => Err(error),
            };
            match opened {
                Ok(connection) => return Ok(connection),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.expect("a URL has at least one host"))
    }

    async fn direct(url: SinkUrl, options: &SinkOptions, timeout: Duration) -> Result<Self, SinkError> {
        let broker = Broker::at(&url);
        broker.require_safe_password(&url, options)?;
        let mut login =
            RedisConnectionInfo::default().set_db(url.path.parse().unwrap_or(0)).set_skip_set_lib_name();
        if let Some(user) = &url.user {
            // A user without a password still has to log in, or would be taken for `default`.
            login = login.set_username(user).set_password("");
        }
        if let Some(password) = &url.password {
            login = login.set_password(password);
        }
        let (socket, hangup) = broker.within(timeout, socket::open(&url, options, &broker)).await??;
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let opened =
            broker.within(timeout, MultiplexedConnection::new_with_config(&login, socket, config)).await?;
        let (connection, driver) = opened.map_err(|error| failure(&error, &broker, options))?;
        // Ends when the connection does.
        tokio::spawn(driver);
        let (hash, options) = (hash_of(options), options.clone());
        Ok(RedisConnection {
            broker,
            options,
            hash,
            was_redirected: false,
            url,
            connection,
            _hangup: hangup,
            timeout,
        })
    }

    /// Runs a command. If a cluster replies `MOVED`, the command has not run, and it is repeated at the node that is named.
    pub async fn ask<T: FromRedisValue>(&mut self, command: &Cmd, timeout: Duration) -> Result<T, SinkError> {
        let mut redirections = 0;
        loop {
            let error = match self.broker.within(timeout, command.query_async(&mut self.connection)).await? {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let Some(node) = self.moved_to(&error).filter(|_| redirections < REDIRECTIONS_MAX) else {
                return Err(failure(&error, &self.broker, &self.options));
            };
            let moved = Self::direct(at_host(&self.url, node), &self.options, self.timeout).await?;
            *self = RedisConnection { was_redirected: true, ..moved };
            redirections += 1;
        }
    }

    fn moved_to(&self, error: &RedisError) -> Option<(String, u16)> {
        let (address, _) = error.redirect_node().filter(|_| error.code() == Some("MOVED"))?;
        let (host, port) = address.rsplit_once(':')?;
        // A node that does not know its address leaves the host out.
        let host = if host.is_empty() { self.url.hosts[0].0.as_str() } else { host };
        Some((host.to_owned(), port.parse().ok()?))
    }
}

/// Asks one Sentinel for the address of the primary. It gets the sink's login only if it asks for one.
async fn primary_known_to(
    sentinel: SinkUrl,
    name: &str,
    options: &SinkOptions,
    timeout: Duration,
) -> Result<(String, u16), SinkError> {
    let mut question = redis::cmd("SENTINEL");
    question.arg("get-master-addr-by-name").arg(name);
    let question = &question;
    let ask = |url: SinkUrl| async move {
        let mut connection = RedisConnection::direct(url, options, timeout).await?;
        connection.ask::<Option<(String, u16)>>(question, timeout).await
    };
    let primary = match ask(SinkUrl { user: None, password: None, ..sentinel.clone() }).await {
        Err(SinkError::Stopped(_)) if sentinel.password.is_some() => ask(sentinel.clone()).await,
        answer => answer,
    };
    primary?.ok_or_else(|| {
        Broker::named("Redis Sentinel", &sentinel)
            .stopped(format!("knows no primary with the name {name}: correct the name in the sink's url"))
    })
}

/// The same URL for one other server.
fn at_host(url: &SinkUrl, (host, port): (String, u16)) -> SinkUrl {
    let host = if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host };
    SinkUrl { hosts: vec![(host, port)], sentinel: None, ..url.clone() }
}

fn hash_of(options: &SinkOptions) -> String {
    format!("weft:{}:{{{}}}", options.cluster, options.feed)
}

fn failure(error: &RedisError, broker: &Broker, options: &SinkOptions) -> SinkError {
    let (hash, feed) = (hash_of(options), &options.feed);
    let detail = error.detail().unwrap_or_default();
    let said = match error.code() {
        Some(code) => broker.quote(format!("{code} {detail}")),
        None => broker.quote(error),
    };
    let advice = match (error.kind(), error.code().unwrap_or_default()) {
        (ErrorKind::Io, _) => return broker.lost(error),
        (ErrorKind::AuthenticationFailed, _) | (_, "NOAUTH" | "WRONGPASS") => {
            return broker.wrong_login(said);
        }
        // Before the login, Redis takes only short commands.
        _ if detail.contains("unauthenticated") => return broker.wrong_login(said),
        _ if detail.contains("invalid bulk length") => {
            return broker
                .refused(None, "rejected a message as too large: raise proto-max-bulk-len in Redis");
        }
        (
            _,
            "LOADING" | "BUSY" | "TRYAGAIN" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS" | "ASK" | "MOVED",
        ) => {
            return broker.unreachable(format!("is temporarily not accepting writes ({said})"));
        }
        _ if detail.contains("max number of clients") => {
            return broker.unreachable(format!("is busy ({said})"));
        }
        (ErrorKind::Parse, _) => "check that the sink's url points to a Redis server, and use rediss:// if \
             that server requires TLS"
            .to_owned(),
        (_, "OOM") => "trim the streams (XTRIM), or raise maxmemory in Redis".to_owned(),
        (_, "READONLY") => "set the sink's url to the Redis primary, or use redis+sentinel://".to_owned(),
        (_, "CROSSSLOT") => format!("in a Redis Cluster, the name of each stream must contain {{{feed}}}"),
        (_, "WRONGTYPE") => format!("delete the key {hash}, because Weft needs it to be a hash"),
        _ if error.code() == Some("NOPERM") || detail.contains("user executing the script") => {
            format!(
                "grant the user +info +eval +hincrby +hset +hget +hmget +type +xadd +xdel on {hash} and the \
                 streams"
            )
        }
        _ => "check the Redis log".to_owned(),
    };
    broker.stopped(format!("rejected a command ({said}): {advice}"))
}

//! Opens database sessions, and classifies connection errors as temporary or as needing an operator.
//!
//! Every session variable that could change the effect of a statement is set explicitly.

use std::io;
use std::time::Duration;

use mysql_async::{Error, IoError, Opts, OptsBuilder};
use weft_actors::ports::SourceError;
use weft_core::common::stop::{Reason, StopCode};

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::dialect::Dialect;
pub use super::endpoint::{ApplyAccount, Endpoint, SessionRole};
use super::galera::{self, GaleraNode};
use super::schema::account;
use super::wire::{PACKET_BYTES_MAX, WireSession};

/// The total time for name resolution, the handshake and the session's settings.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The idle time after which the kernel sends TCP keepalive probes.
const TCP_KEEPALIVE: Duration = Duration::from_secs(10);

/// The default for transactions that do not set their own isolation level.
const ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ WRITE";

/// Why a session could not be opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The server cannot be reached. The caller should retry.
    #[error(
        "cannot reach a database server at {address}: {cause}; start the server, or correct the instance's \
         url"
    )]
    Unreachable { address: String, cause: String },
    /// The server responds, but does not accept a session now. The caller should retry.
    #[error(
        "the server at {address} is not accepting new sessions: {cause}; {advice}; Weft retries \
         automatically"
    )]
    Busy { address: String, cause: String, advice: &'static str },
    /// The login was denied. An operator must fix this.
    #[error(
        "the server at {address} denied access to user '{user}': {cause}; correct the instance's user or \
         password"
    )]
    AccessDenied { address: String, user: String, cause: String },
    /// The account or host is blocked, although the password may be correct. An operator must fix this.
    #[error(
        "the server at {address} has blocked user '{user}': {cause}; {advice}; Weft retries automatically"
    )]
    ShutOut { address: String, user: String, cause: String, advice: String },
    /// The server responds, but the session cannot be set up as Weft needs it. An operator must fix this.
    #[error(
        "cannot open a session on the server at {address}: {cause}; set up the server as described in \
         docs/quick-start.md"
    )]
    Refused { address: String, cause: String },
    /// The server works, but one of its settings makes it unsafe to use.
    #[error("Weft cannot use the server at {address}: {cause}")]
    Unfit { address: String, cause: String },
}

impl ConnectError {
    pub fn reason(&self) -> Reason {
        let code = match self {
            ConnectError::Unreachable { .. } | ConnectError::Busy { .. } => StopCode::DatabaseUnavailable,
            ConnectError::AccessDenied { .. }
            | ConnectError::ShutOut { .. }
            | ConnectError::Refused { .. } => StopCode::LoginRefused,
            ConnectError::Unfit { .. } => StopCode::ServerSetting,
        };
        code.because(self.to_string())
    }
}

impl From<ConnectError> for SourceError {
    fn from(error: ConnectError) -> SourceError {
        match error {
            ConnectError::Unreachable { .. } | ConnectError::Busy { .. } => {
                SourceError::Unreachable(error.to_string())
            }
            ConnectError::AccessDenied { .. }
            | ConnectError::ShutOut { .. }
            | ConnectError::Refused { .. }
            | ConnectError::Unfit { .. } => SourceError::Refused(error.reason()),
        }
    }
}

/// Opens a session for this role. `UPDATE` counts the rows it found, not those it changed.
pub async fn connect(endpoint: &Endpoint, role: SessionRole) -> Result<Conn, ConnectError> {
    let (conn, node) = opened(endpoint, open(endpoint, role)).await?;
    match node.as_ref().and_then(GaleraNode::refusal) {
        Some(cause) => Err(ConnectError::Unfit { address: endpoint.address(), cause }),
        None => Ok(conn),
    }
}

/// Opens a session that only examines the server, even if that is [unfit](ConnectError::Unfit) for replication.
pub async fn connect_to_examine(endpoint: &Endpoint) -> Result<Conn, ConnectError> {
    Ok(opened(endpoint, open(endpoint, SessionRole::Control)).await?.0)
}

/// Opens a session for a binlog dump, with Weft's own protocol client.
pub(super) async fn connect_dump(endpoint: &Endpoint) -> Result<WireSession, ConnectError> {
    opened(endpoint, open_dump(endpoint)).await
}

async fn opened<T>(
    endpoint: &Endpoint,
    session: impl Future<Output = Result<T, Error>>,
) -> Result<T, ConnectError> {
    match tokio::time::timeout(CONNECT_TIMEOUT, session).await {
        Ok(Ok(session)) => Ok(session),
        Ok(Err(error)) => Err(classify(endpoint, &error)),
        Err(_) => Err(ConnectError::Unreachable {
            address: endpoint.address(),
            cause: format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()),
        }),
    }
}

async fn open(endpoint: &Endpoint, role: SessionRole) -> Result<(Conn, Option<GaleraNode>), Error> {
    let mut conn = Conn::open(options(endpoint, role)).await?;
    set_up(&mut conn, role).await?;
    let node = if conn.is_galera() { Some(galera::enter(&mut conn).await?) } else { None };
    Ok((conn, node))
}

/// Gives the session the settings of this role.
pub(super) async fn set_up(conn: &mut Conn, role: SessionRole) -> Result<(), Error> {
    let settings = settings(conn.dialect(), role);
    // Weft's own binlog server refuses this among other statements, so it is never taken for a database.
    conn.query_drop(settings.join("; ") + "; SELECT CONNECTION_ID()").await
}

async fn open_dump(endpoint: &Endpoint) -> Result<WireSession, Error> {
    let mut session = WireSession::open(endpoint).await?;
    for statement in settings(session.dialect(), SessionRole::Dump) {
        session.run(&statement).await?;
    }
    Ok(session)
}

fn settings(dialect: Dialect, role: SessionRole) -> [String; 3] {
    ["SET NAMES utf8mb4".to_owned(), dialect.settings(role), ISOLATION.to_owned()]
}

fn options(endpoint: &Endpoint, role: SessionRole) -> Opts {
    let password = Some(endpoint.password.clone()).filter(|password| !password.is_empty());
    OptsBuilder::default()
        .ip_or_hostname(endpoint.host.clone())
        .tcp_port(endpoint.port)
        .user(Some(endpoint.user.clone()))
        .pass(password)
        // Never switch to a Unix socket, which could belong to another server on this machine.
        .prefer_socket(false)
        .tcp_keepalive(Some(TCP_KEEPALIVE))
        .client_found_rows(true)
        // The server's limit applies to each value of a result, but the driver's applies to the whole row. A
        // conflict record has several large values.
        .max_allowed_packet(matches!(role, SessionRole::Apply).then_some(PACKET_BYTES_MAX))
        .ssl_opts(endpoint.tls.options())
        .into()
}

fn classify(endpoint: &Endpoint, error: &Error) -> ConnectError {
    let address = endpoint.address();
    let cause = cause(error);
    match error {
        Error::Server(server) if ACCESS_DENIED.contains(&server.code) => {
            ConnectError::AccessDenied { address, user: endpoint.user.clone(), cause }
        }
        Error::Server(server) if let Some(advice) = unblock_advice(server.code, &endpoint.user) => {
            ConnectError::ShutOut { address, user: endpoint.user.clone(), cause, advice }
        }
        Error::Server(server) if let Some(advice) = advice(server.code) => {
            ConnectError::Busy { address, cause, advice }
        }
        error if is_connection_lost(error) => ConnectError::Unreachable { address, cause },
        _ => ConnectError::Refused { address, cause },
    }
}

/// Wrong password, no right to the default schema, no account for this host, no password given.
/// Source of all numbers here: <https://mariadb.com/kb/en/mariadb-error-code-reference/> and
/// <https://dev.mysql.com/doc/mysql-errors/9.7/en/server-error-reference.html>.
const ACCESS_DENIED: [u16; 4] = [1044, 1045, 1130, 1698];

/// Returns how to unblock the account, if this error means that it is blocked.
fn unblock_advice(code: u16, user: &str) -> Option<String> {
    let account = account(user);
    Some(match code {
        // The account was locked by an administrator, or by MySQL after wrong passwords.
        3118 | 3955 | 4151 => format!("run ALTER USER {account} ACCOUNT UNLOCK on that server"),
        // MariaDB's max_password_errors.
        4150 => "run FLUSH PRIVILEGES on that server".to_owned(),
        // The password has expired. The server reports that at login or at the first statement.
        1820 | 1862 => {
            format!("run ALTER USER {account} IDENTIFIED BY '…' on that server, with the instance's password")
        }
        // max_connect_errors.
        1129 => "flush the server's host cache, as its message describes".to_owned(),
        _ => return None,
    })
}

/// Returns advice, if this error means that a working server does not accept a session now.
fn advice(code: u16) -> Option<&'static str> {
    Some(match code {
        // The limit for all accounts together is reached.
        1040 => "raise max_connections on that server, or close sessions that are not needed",
        // This account has reached its limit of concurrent sessions, or of sessions or statements per hour.
        1203 | 1226 => "raise the account's resource limit on that server",
        3032 => "when maintenance is over, run SET GLOBAL offline_mode = OFF on that server",
        1184 => "correct init_connect on that server, or grant the account the privileges that it needs",
        galera::NOT_READY => {
            "wait until the Galera node has joined its cluster, or check that no proxy rejects Weft's commands"
        }
        // The server is out of memory or threads.
        1037 | 1041 | 1135 => "check what is using up the memory on that server's machine",
        _ => return None,
    })
}

/// Whether this error means that the session is lost, or that the server accepts none for now.
fn is_gone(code: u16) -> bool {
    match code {
        // Shutdown; connection killed, aborted or silent for too long; query killed by shutdown.
        1053 | 1077 | 1079 | 1080 | 1152 | 1158..=1161 | 1317 | 1927 | 3169 | 4031 => true,
        // Not available yet.
        3168 => true,
        // A proxy has lost the server or cannot reach it. The last code is ProxySQL's.
        2002 | 2003 | 2006 | 2013 | 9001 => true,
        _ => advice(code).is_some(),
    }
}

/// Whether the session is lost or the server is too busy, so that the caller should reconnect later.
pub fn is_connection_lost(error: &Error) -> bool {
    match error {
        Error::Server(server) => is_gone(server.code),
        Error::Io(IoError::Io(error)) => is_link_failure(error),
        Error::Driver(mysql_async::DriverError::ConnectionClosed) => true,
        Error::Io(IoError::Tls(_)) | Error::Driver(_) | Error::Other(_) | Error::Url(_) => false,
    }
}

/// Distinguishes a broken connection from bytes that the driver could not parse. It reports both as I/O
/// errors.
fn is_link_failure(error: &io::Error) -> bool {
    match error.kind() {
        // These are the driver's messages for an end of stream between packets and inside a packet. Its
        // parser uses the same error kinds with other messages.
        io::ErrorKind::UnexpectedEof => error.to_string() == "connection closed",
        io::ErrorKind::Other if error.raw_os_error().is_none() => {
            let text = error.to_string();
            text == "bytes remaining on stream" || text.contains("failed to lookup address")
        }
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => false,
        _ => true,
    }
}

/// What went wrong, in one line.
pub fn cause(error: &Error) -> String {
    let text = match error {
        Error::Server(server) => format!("{} (error {})", server.message, server.code),
        Error::Io(IoError::Io(error)) => error.to_string(),
        Error::Other(error) => error.to_string(),
        other => other.to_string(),
    };
    text.replace(['\n', '\r'], " ")
}

#[cfg(test)]
mod tests {
    use mysql_async::ServerError;

    use super::*;
    use crate::tls::Tls;

    fn endpoint(port: u16) -> Endpoint {
        Endpoint {
            host: "127.0.0.1".into(),
            port,
            user: "weft".into(),
            password: "correct horse battery staple".into(),
            tls: Tls::default(),
        }
    }

    #[test]
    fn the_password_is_never_printed() {
        let text = format!("{:?}", endpoint(3306));
        assert!(text.contains("weft@127.0.0.1:3306") && !text.contains("horse"), "{text}");
    }

    /// Neither error needs an operator, so neither may be reported as a refusal.
    #[test]
    fn a_server_that_has_no_session_to_give_is_tried_again_and_its_limit_is_named() {
        let failed = |code| {
            let error = ServerError { code, message: "said so".into(), state: "HY000".into() };
            SourceError::from(classify(&endpoint(3306), &error.into()))
        };
        for (code, advice) in [
            (1040, "max_connections"),
            (1203, "resource limit"),
            (1226, "resource limit"),
            (3032, "offline_mode = OFF"),
            (1135, "memory"),
            (1047, "Galera"),
        ] {
            let SourceError::Unreachable(text) = failed(code) else { panic!("{code} is tried again") };
            assert!(text.contains("said so") && text.contains(advice) && !text.contains("reach"), "{text}");
        }
        assert!(matches!(failed(1053), SourceError::Unreachable(_)));
        for code in [1045, 1129, 4151, 3159] {
            assert!(matches!(failed(code), SourceError::Refused(_)), "{code} needs a person");
        }
    }

    #[test]
    fn bytes_that_cannot_be_parsed_are_not_a_broken_link() {
        let parse = io::Error::new(io::ErrorKind::UnexpectedEof, "can't parse: buf doesn't have enough data");
        assert!(!is_link_failure(&parse));
        assert!(is_link_failure(&io::Error::new(io::ErrorKind::UnexpectedEof, "connection closed")));
        assert!(is_link_failure(&io::Error::other("bytes remaining on stream")));
        assert!(!is_link_failure(&io::Error::other("bytes remaining on stream while reading TableMapEvent")));
        assert!(is_link_failure(&io::Error::from_raw_os_error(104)));
    }

    #[tokio::test]
    async fn a_port_where_nobody_listens_is_unreachable_and_said_in_one_line() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a loopback port");
        let port = listener.local_addr().expect("it is bound").port();
        drop(listener);
        let error = connect(&endpoint(port), SessionRole::Control).await.expect_err("nobody listens");
        assert!(matches!(error, ConnectError::Unreachable { .. }), "{error:?}");
        assert!(error.to_string().contains("refused") && !error.to_string().contains('\n'), "{error}");
    }
}

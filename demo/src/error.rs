//! The errors that end `weft demo` early.

use std::io;
use std::path::PathBuf;

use weft_mysql::connect;

/// Each message is one line for the user.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error(
        "{program} is not installed; install the package mariadb-server (on Debian or Ubuntu: apt-get \
         install mariadb-server)"
    )]
    NoMariaDb { program: &'static str },
    #[error("cannot use {path}: {cause}; choose another directory with --dir", path = path.display())]
    Files { path: PathBuf, cause: io::Error },
    #[error("{path} is not empty; choose another directory with --dir", path = .0.display())]
    NotEmpty(PathBuf),
    #[error(
        "not enough ports are free on 127.0.0.1 between {first} and {last}; stop the programs that \
         listen on them"
    )]
    NoPorts { first: u16, last: u16 },
    #[error("cannot start {program}: {cause}")]
    Start { program: String, cause: io::Error },
    #[error("{what} exited unexpectedly ({status}); its log ends with: {log}")]
    Ended { what: String, status: String, log: String },
    #[error("{what} was not ready within {waited_s} s: {seen}; its log ends with: {log}")]
    NotReady { what: String, waited_s: u64, seen: String, log: String },
    #[error("a query failed on the server of site {site} while {doing}: {}", connect::cause(cause))]
    Query { site: &'static str, doing: &'static str, cause: mysql_async::Error },
    #[error("the initial copy did not finish: {0}")]
    NotCopied(String),
    #[error("the replica cannot follow the global binlog: {0}")]
    Replica(String),
    #[error("cannot create an HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    #[error("{0} did not exit with status 0 within 10 s of SIGTERM: {1}")]
    NotDrained(String, String),
    #[error("cannot listen on a port of 127.0.0.1: {0}; start the demo again")]
    Listen(io::Error),
    #[error("interrupted")]
    Interrupted,
    #[error("cannot install signal handlers: {0}")]
    Signals(io::Error),
}

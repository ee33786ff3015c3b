//! The errors that keep the HTTP server at the admin address from starting.

use std::io;

use crate::config::Address;

/// Why the HTTP server cannot start.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error(
        "config key {key}: the address {address} is in use; stop the program that uses it, or choose another port"
    )]
    InUse { key: String, address: Address },
    #[error("config key {key}: cannot listen on {address}: {cause}; choose an address of this machine")]
    Bind { key: String, address: Address, cause: io::Error },
    #[error(
        "another metrics recorder is already installed in this process; run the node in a process of its own"
    )]
    OtherRecorder,
}

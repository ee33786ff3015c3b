//! The errors that keep an HTTP server of the node from starting.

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

impl AdminError {
    /// Explains why the address in the configuration key `key` cannot be bound.
    pub fn of_bind(key: &str, address: &Address, cause: io::Error) -> AdminError {
        let (key, address) = (key.to_owned(), address.clone());
        match cause.kind() {
            io::ErrorKind::AddrInUse => AdminError::InUse { key, address },
            _ => AdminError::Bind { key, address, cause },
        }
    }
}

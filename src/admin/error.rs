//! Why admin HTTP does not start.

use std::io;

use crate::config::Address;

/// Why there is no admin HTTP.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error(
        "config key {key}: the address {address} is in use; stop what listens there or choose another port"
    )]
    InUse { key: String, address: Address },
    #[error("config key {key}: cannot listen at {address}: {cause}; choose an address of this machine")]
    Bind { key: String, address: Address, cause: io::Error },
    #[error("another metrics recorder is installed in this process; start the node in its own")]
    OtherRecorder,
}

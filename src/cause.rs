//! Extracts the underlying cause from a chain of errors, because libraries often wrap it in a less
//! informative message.

use std::error::Error;
use std::io;
use std::iter::successors;

/// The innermost cause, in one line.
pub fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the TLS error in the chain, if there is one.
pub fn of_tls<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    successors(Some(error), |cause| inner(*cause)).find_map(|cause| cause.downcast_ref())
}

/// Returns the next error in the chain. `io::Error` needs special handling, because `source` skips the error
/// that it wraps.
fn inner<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(held) => Some(held),
        None => error.source(),
    }
}

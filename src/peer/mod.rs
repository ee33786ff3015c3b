//! The peer link over TCP.
//!
//! | file | what |
//! |---|---|
//! | `listener` | serves other nodes |
//! | `connect` | calls them |
//! | `line` | how far away they are |
//! | `security` | what both sides prove to each other before anything is said |
//! | `pem` | certificates and keys in files |
//! | `watched` | files that are read again when they change |

pub mod connect;
mod line;
pub mod listener;
pub mod pem;
pub mod security;
#[cfg(test)]
mod site_tests;
#[cfg(test)]
mod tests;
pub mod watched;

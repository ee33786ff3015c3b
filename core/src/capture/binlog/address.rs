//! Formats values of MariaDB's UUID, INET4 and INET6 types ([`ADDRESSES`](crate::common::catalog::ADDRESSES)) as
//! text. Row images hold them as bytes.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::common::gtid::Uuid;

/// The text form of a value of this type. Returns `None` for any other type, or if there are too many bytes.
pub fn text(type_name: &str, bytes: &[u8]) -> Option<String> {
    match type_name {
        "uuid" => Some(Uuid(filled(bytes)?).to_string()),
        "inet4" => Some(Ipv4Addr::from(filled::<4>(bytes)?).to_string()),
        "inet6" => Some(Ipv6Addr::from(filled::<16>(bytes)?).to_string()),
        _ => None,
    }
}

/// Restores the trailing zero bytes that the binlog omits.
fn filled<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    (bytes.len() <= N).then(|| std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

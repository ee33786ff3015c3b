//! Values of MariaDB's [`ADDRESSES`](crate::catalog::ADDRESSES).

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::gtid::Uuid;

/// The text of an image's bytes in a column of this type; None: it is another type, or they are too many.
pub fn text(type_name: &str, bytes: &[u8]) -> Option<String> {
    match type_name {
        "uuid" => Some(Uuid(filled(bytes)?).to_string()),
        "inet4" => Some(Ipv4Addr::from(filled::<4>(bytes)?).to_string()),
        "inet6" => Some(Ipv6Addr::from(filled::<16>(bytes)?).to_string()),
        _ => None,
    }
}

/// With the zero bytes that the binlog leaves off its end.
fn filled<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    (bytes.len() <= N).then(|| std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

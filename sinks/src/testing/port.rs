//! Reserves free loopback ports for tests. It uses the same range and lock files as `cluster-tests`, so that
//! the two never take the same port.

use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Below those that the kernel gives to outgoing connections.
const PORTS: Range<u16> = 22_000..32_000;

/// A port of 127.0.0.1 that nobody listens on, and that no other test gets while this is held.
#[derive(Debug)]
pub struct FreePort {
    number: u16,
    _lock: File,
}

impl FreePort {
    pub fn take() -> FreePort {
        let locks = std::env::temp_dir().join("weft-test-ports");
        std::fs::create_dir_all(&locks).expect("the temporary directory can be written");
        // Processes begin at different places, so that they seldom try the same ports.
        let begin = std::process::id() as usize * 13 % PORTS.len();
        let held = |number: u16| {
            let lock = File::create(locks.join(number.to_string())).ok()?;
            lock.try_lock().ok()?;
            TcpListener::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
            Some(FreePort { number, _lock: lock })
        };
        PORTS.cycle().skip(begin).take(PORTS.len()).find_map(held).expect("some port is free")
    }

    pub fn number(&self) -> u16 {
        self.number
    }
}

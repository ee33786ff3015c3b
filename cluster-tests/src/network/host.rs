//! A host of a test network: a network namespace with its own address, in which tests start servers and
//! nodes.

use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::{namespace, run, shell};

/// A host with an address of its own. Programs that are started in it see no other network. Clones are the same
/// host.
#[derive(Debug, Clone)]
pub struct NetworkHost {
    pub address: Ipv4Addr,
    namespace: Arc<OwnedFd>,
}

impl NetworkHost {
    /// Creates the host and connects it to its site's bridge.
    pub(super) fn attach(site: u8, number: u8, address: Ipv4Addr) -> NetworkHost {
        let namespace = namespace().expect("one was made before");
        let place = format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
        let cable = format!(
            "
            ip link add host{number} type veth peer name eth0 netns {place}
            ip link set host{number} master site{site} up
            "
        );
        run(&mut shell(&cable)).unwrap_or_else(|error| panic!("{error}"));
        let host = NetworkHost { address, namespace: Arc::new(namespace) };
        host.run(&format!(
            "
            ip link set lo up
            ip addr add {address}/24 dev eth0
            ip link set eth0 up
            ip route add default via {}
            echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet
            ",
            super::address(site, 1)
        ));
        host
    }

    /// Has the command run in this host.
    pub fn enter(&self, command: &mut Command) {
        let namespace = self.namespace.clone();
        // SAFETY: the closure makes one system call and touches no memory of the parent.
        unsafe {
            command.pre_exec(move || {
                Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
            });
        }
    }

    /// Lets the test, as if it were on this host, reach a port that is open on the loopback address alone.
    pub fn publish(&self, port: u16) {
        self.run(&format!(
            "iptables -w -t nat -A PREROUTING -p tcp --dport {port} -j DNAT --to-destination 127.0.0.1:{port}"
        ));
    }

    /// Gives the host another address, which no other host can reach.
    pub fn add_address(&self, address: Ipv4Addr) {
        self.run(&format!("ip addr add {address}/32 dev lo"));
    }

    /// Runs shell commands in this host.
    ///
    /// # Panics
    /// If one fails.
    pub(super) fn run(&self, script: &str) {
        let mut command = shell(script);
        self.enter(&mut command);
        run(&mut command).unwrap_or_else(|error| panic!("{script}: {error}"));
    }
}

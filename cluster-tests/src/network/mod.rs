//! Private networks for tests, built from Linux network namespaces. They put sites far apart, and can cut
//! links in one or both directions.
//!
//! The test's thread moves into its own namespace, where each site is a bridge and each [`NetworkHost`] is
//! connected to one bridge. The kernel carries packets within a site. Packets between sites pass the
//! [`WanLink`], which delays and drops some. No namespace has a name, so everything ends with the test
//! process, and nothing else on the machine is touched.

mod host;
mod wan;

use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::process::Command;
use std::thread;

use rustix::thread::{UnshareFlags, unshare_unsafe};

pub use host::NetworkHost;
pub use wan::WanLink;

/// Sites in a network, and its hosts.
pub struct Network {
    /// All that goes from site to site.
    pub line: WanLink,
    hosts: Vec<NetworkHost>,
}

impl Network {
    /// Creates a network with this many sites. The test must run on one thread, because the calling thread
    /// stays in the network. If privileges or programs are missing, it reports that `test` is skipped and
    /// returns `None`.
    ///
    /// # Panics
    /// Instead of skipping, if `CI=true`.
    pub fn lay(test: &str, sites: u8) -> Option<Network> {
        match Network::try_lay(sites) {
            Ok(network) => Some(network),
            Err(cause) => {
                let why = format!("{cause}; it needs root, and what scripts/install-deps test installs");
                let required = std::env::var("CI").is_ok_and(|ci| ci == "true");
                assert!(!required, "{test} cannot run: {why}");
                eprintln!("skipped: {test}: {why}");
                None
            }
        }
    }

    fn try_lay(sites: u8) -> Result<Network, String> {
        unshare().map_err(|cause| format!("no network namespace can be made: {cause}"))?;
        let line = WanLink::open().map_err(|cause| format!("/dev/net/tun cannot be used: {cause}"))?;
        let mut script = "
            ip link set lo up
            echo 1 > /proc/sys/net/ipv4/ip_forward
            ip link set wan up txqueuelen 10000
            ip route add default dev wan table 1
            iptables -w -L INPUT > /dev/null
            "
        .to_owned();
        for site in 0..sites {
            // What comes from a host and is not for its own site goes to the line; what the line gives back,
            // and what the test itself sends, goes straight to the host that it is for.
            script += &format!(
                "
                ip link add site{site} type bridge
                ip addr add {}/24 dev site{site}
                ip link set site{site} up
                ip rule add iif site{site} table 1
                ",
                address(site, 1)
            );
        }
        run(&mut shell(&script))?;
        Ok(Network { line, hosts: Vec::new() })
    }

    /// A new host at a site, counted from 0.
    ///
    /// # Panics
    /// If it cannot be made.
    pub fn host(&mut self, site: u8) -> NetworkHost {
        let number = u8::try_from(self.hosts.len()).expect("a few hosts");
        let host = NetworkHost::attach(site, number, address(site, 10 + number));
        self.hosts.push(host.clone());
        host
    }

    /// Removes the routes between two sites. Both still reach the test's own addresses.
    pub fn separate(&self, site: u8, other: u8) {
        for (from, to) in [(site, other), (other, site)] {
            let rule = format!("ip rule add priority 1 iif site{from} to {}/24 unreachable", address(to, 0));
            run(&mut shell(&rule)).unwrap_or_else(|error| panic!("{error}"));
        }
    }

    /// Drops all packets from `from` to `to`. Their connections stay open but silent.
    pub fn cut(&self, from: &[&NetworkHost], to: &[&NetworkHost]) {
        for host in to {
            let drop = |from: &&NetworkHost| format!("iptables -w -A INPUT -s {} -j DROP\n", from.address);
            host.run(&from.iter().map(drop).collect::<String>());
        }
    }

    /// The same in both directions.
    pub fn part(&self, some: &[&NetworkHost], others: &[&NetworkHost]) {
        self.cut(some, others);
        self.cut(others, some);
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.hosts.iter().for_each(|host| host.run("iptables -w -F INPUT"));
    }
}

fn address(site: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, site, host)
}

/// Moves this thread, and those that it starts from now on, into a new network namespace.
fn unshare() -> io::Result<()> {
    // SAFETY: file descriptors stay shared; only the network is new.
    unsafe { unshare_unsafe(UnshareFlags::NEWNET)? };
    Ok(())
}

/// A new network namespace, which lasts as long as somebody holds it or is in it.
fn namespace() -> io::Result<OwnedFd> {
    let made = thread::spawn(|| {
        unshare()?;
        Ok(File::open("/proc/thread-self/ns/net")?.into())
    });
    made.join().expect("it does not panic")
}

fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-e", "-c", script]).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
    if output.status.success() { Ok(()) } else { Err(format!("the network cannot be laid: {said}")) }
}

//! Uses the kernel's round-trip time of a TCP connection to tell whether the other node is on the local
//! network. Changes are not compressed on such a link.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;

/// A shorter round trip indicates a local network, which carries data faster than a processor compresses it.
const BESIDE_MAX: Duration = Duration::from_millis(1);

/// Returns whether a new connection leads to a node on the local network.
pub(super) fn is_short(stream: &TcpStream) -> bool {
    round_trip(stream).is_ok_and(|round_trip| round_trip < BESIDE_MAX)
}

/// Returns the kernel's estimate, which is available from the handshake on.
#[cfg(target_os = "linux")]
fn round_trip(stream: &TcpStream) -> io::Result<Duration> {
    use std::mem::{size_of, zeroed};
    use std::os::fd::AsRawFd;

    // SAFETY: the structure consists only of integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { zeroed() };
    let mut bytes = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: the socket is open as long as the stream lives, and the kernel writes at most `bytes` bytes.
    let answer = unsafe {
        libc::getsockopt(
            stream.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut bytes,
        )
    };
    if answer == 0 {
        Ok(Duration::from_micros(u64::from(info.tcpi_rtt)))
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(not(target_os = "linux"))]
fn round_trip(_: &TcpStream) -> io::Result<Duration> {
    Err(io::ErrorKind::Unsupported.into())
}

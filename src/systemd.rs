//! Notifies systemd when the node is ready or stopping, with the protocol of sd_notify(3). Each message is
//! one datagram.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The environment variable in which the service manager names its socket.
const SOCKET: &str = "NOTIFY_SOCKET";

/// Sends a message such as `READY=1` to the service manager, if there is one. A failure is only logged.
pub fn tell(message: &str) {
    let Some(socket) = std::env::var_os(SOCKET).filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, message) {
        tracing::warn!(socket = %socket.display(), %error, "cannot send {message} to the service manager");
    }
}

/// A leading `@` denotes a socket in the abstract namespace.
fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let to = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &to).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_hears_at_a_path_and_at_a_name_outside_of_the_file_system() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notify");
        let name = format!("weft-test-{}", std::process::id());
        let hidden = SocketAddr::from_abstract_name(&name).expect("short");
        for (manager, socket) in [
            (UnixDatagram::bind(&path), path.clone().into_os_string()),
            (UnixDatagram::bind_addr(&hidden), format!("@{name}").into()),
        ] {
            let manager = manager.expect("free");
            send(&socket, "READY=1").expect("heard");
            let mut heard = [0; 64];
            let length = manager.recv(&mut heard).expect("there");
            assert_eq!(&heard[..length], b"READY=1");
        }
    }
}

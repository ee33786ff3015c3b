//! The remedies that Weft appends to error messages about files, which tell an operator what to do.

use std::fmt::Display;
use std::io;

use super::records::RecordError;
use super::stamps::StampError;

/// The remedy for files whose content is unusable. Their content can be rebuilt while the binlogs exist.
pub const REBUILD_DATA: &str = "stop the node, delete everything in its data directory except the directory \
     `archive` and the files `identity` and `raft`, and start the node again; it will rebuild the deleted \
     data from the other nodes of its site or from the database";

/// A file error that has a remedy for the operator.
pub trait Remedy: Display {
    fn fix(&self) -> &'static str;

    /// Returns the error and its remedy in one line. The caller puts the path in front.
    fn line(&self) -> String {
        format!("{self}; {}", self.fix())
    }
}

impl Remedy for io::Error {
    fn fix(&self) -> &'static str {
        use io::ErrorKind::*;
        const EMFILE: i32 = 24;
        const ENFILE: i32 = 23;
        match self.kind() {
            StorageFull | QuotaExceeded => {
                "free space on that disk, and a running node will resume automatically"
            }
            PermissionDenied => "give the node's operating system user permission to write to that path",
            ReadOnlyFilesystem => {
                "the file system is mounted read-only, so check the system log for disk errors, and then \
                 remount it for writing"
            }
            NotFound | NotADirectory | IsADirectory => {
                "the data directory was changed while the node was using it, so restart the node"
            }
            InvalidData | UnexpectedEof => REBUILD_DATA,
            _ if matches!(self.raw_os_error(), Some(EMFILE | ENFILE)) => {
                "raise the node's limit of open files (`ulimit -n`, or `LimitNOFILE=` in its systemd unit)"
            }
            _ => "check the system log for disk errors; the node resumes when the disk works again",
        }
    }
}

impl Remedy for RecordError {
    fn fix(&self) -> &'static str {
        match self {
            RecordError::Io(error) => error.fix(),
            RecordError::Kind | RecordError::Torn { .. } => REBUILD_DATA,
        }
    }
}

impl Remedy for StampError {
    fn fix(&self) -> &'static str {
        match self {
            StampError::Io(error) => error.fix(),
            StampError::Kind | StampError::NotRising { .. } | StampError::Damaged(_) => REBUILD_DATA,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_fails_says_what_to_do_in_one_line() {
        let failed = |code| io::Error::from_raw_os_error(code).line();
        let (denied, failing, full, read_only, many) = (13, 5, 28, 30, 24);
        assert!(failed(full).contains("free space"), "{}", failed(full));
        assert!(failed(denied).contains("permission to write"), "{}", failed(denied));
        assert!(failed(read_only).contains("mount it for writing"), "{}", failed(read_only));
        assert!(failed(many).contains("ulimit -n"), "{}", failed(many));
        assert!(failed(failing).contains("disk errors"), "{}", failed(failing));
        let torn = RecordError::Torn { at: 16 }.line();
        assert!(torn.contains("at byte 16") && torn.contains(REBUILD_DATA), "{torn}");
    }
}

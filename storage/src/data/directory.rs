//! Opens and locks a node's data directory, and names the files in it.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::files::{remove_unfinished, write_atomically};
use super::remedy::Remedy;
use super::spill::SpillFile;

/// It rises whenever a file in the directory gets a new format, so that older releases refuse the directory. They would
/// treat such a file as damaged.
const DIRECTORY_FORMAT: u16 = 2;

/// Why a data directory cannot be used. An operator must fix each of these.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("data directory {path} cannot be used: {cause}; {}", fix(.cause))]
    NotWritable { path: String, cause: io::Error },
    #[error(
        "data directory {path} is in use by another process; stop that process, or give this node its own \
         data directory"
    )]
    InUse { path: String },
    #[error(
        "data directory {path} belongs to node {node} of cluster {cluster}; give this node its own data \
         directory"
    )]
    OtherNode { path: String, cluster: String, node: String },
    #[error(
        "data directory {path} has format version {format} and was written by another release of Weft; run \
         that release, or use a new directory"
    )]
    OtherRelease { path: String, format: u16 },
    #[error(
        "the file `identity` in data directory {path} is damaged ({cause}); if the directory belongs to \
         this node, delete that file and start the node, otherwise give this node its own data directory"
    )]
    Damaged { path: String, cause: serde_json::Error },
    #[error(
        "directory {path} is not empty and is not a Weft data directory; set the node's `data` to an empty \
         directory, or to one that does not exist yet"
    )]
    NotOurs { path: String },
}

/// Returns the remedy for an error. It is the same as for any file, except for problems with the directory's
/// own path.
fn fix(cause: &io::Error) -> &'static str {
    match cause.kind() {
        io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
            "the path is not a directory, so set the node's `data` to another path"
        }
        io::ErrorKind::NotFound => {
            "the directory cannot be created, so set the node's `data` to another path"
        }
        _ => cause.fix(),
    }
}

/// A node's data directory, locked by this process until it is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
}

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Identity {
    format: u16,
    cluster: String,
    node: String,
}

#[derive(serde::Deserialize)]
struct Format {
    format: u16,
}

impl DataDir {
    /// Opens or creates this node's data directory, and locks it for this process.
    ///
    /// # Errors
    /// The error is one line that names the problem, the path and the remedy.
    pub fn open(path: &Path, node: &str, cluster: &str) -> Result<DataDir, DataError> {
        let shown = || path.display().to_string();
        let not_writable = |cause| DataError::NotWritable { path: shown(), cause };
        fs::create_dir_all(path).map_err(not_writable)?;
        if belongs_to_others(path).map_err(not_writable)? {
            return Err(DataError::NotOurs { path: shown() });
        }
        let lock = lock_file(path).map_err(not_writable)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(DataError::InUse { path: shown() }),
            Err(TryLockError::Error(cause)) => return Err(not_writable(cause)),
        }
        let own = Identity { format: DIRECTORY_FORMAT, cluster: cluster.to_owned(), node: node.to_owned() };
        match read_identity(path)? {
            Some(found) if found == own => {}
            Some(Identity { cluster, node, .. }) if cluster != own.cluster || node != own.node => {
                return Err(DataError::OtherNode { path: shown(), cluster, node });
            }
            // The directory is new, or has an older format.
            _ => {
                let text = serde_json::to_vec(&own).expect("plain strings become JSON");
                write_atomically(&path.join("identity"), &text).map_err(not_writable)?;
            }
        }
        for room in ["buffer", "ledger", "stamps", "binlogs", "copying", "spill"] {
            fs::create_dir_all(path.join(room)).map_err(not_writable)?;
            remove_unfinished(&path.join(room)).map_err(not_writable)?;
        }
        remove_unfinished(path).map_err(not_writable)?;
        Ok(DataDir { path: path.to_owned(), _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Directory of the event buffer of the instance with this full name.
    pub fn buffer(&self, instance: &str) -> PathBuf {
        self.path.join("buffer").join(file_name(instance))
    }

    /// Returns the directory of the instance's binlog archive.
    pub fn archive(&self, instance: &str) -> PathBuf {
        self.path.join("archive").join(file_name(instance))
    }

    /// The ledger checkpoint of the instance.
    pub fn ledger(&self, instance: &str) -> PathBuf {
        self.path.join("ledger").join(file_name(instance))
    }

    /// The list of the instance's binlog files.
    pub fn binlogs(&self, instance: &str) -> PathBuf {
        self.path.join("binlogs").join(file_name(instance))
    }

    /// Returns the path of the copy that replaces the instance's local data. While that file exists, the
    /// local data is invalid.
    pub fn copying(&self, instance: &str) -> PathBuf {
        self.path.join("copying").join(file_name(instance))
    }

    /// The stamp log of the instance.
    pub fn stamps(&self, instance: &str) -> PathBuf {
        self.path.join("stamps").join(file_name(instance))
    }

    /// The channels' watermarks.
    pub fn watermarks(&self) -> PathBuf {
        self.path.join("watermarks")
    }

    /// The log of the site's Raft group.
    pub fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// Creates a spill file.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn spill(&self) -> io::Result<SpillFile> {
        SpillFile::create(&self.path.join("spill"))
    }
}

/// Returns whether the directory holds something else, such as a user's home. Weft must not restrict its
/// permissions or add files to it.
fn belongs_to_others(path: &Path) -> io::Result<bool> {
    let names = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
    let names: Vec<OsString> = names.collect::<io::Result<_>>()?;
    let is_ours = names.iter().any(|name| name == "identity" || name == "lock");
    // A freshly formatted disk already has some of these.
    let is_empty = names.iter().all(|name| name == "lost+found" || name.as_encoded_bytes().starts_with(b"."));
    Ok(!is_ours && !is_empty)
}

fn lock_file(path: &Path) -> io::Result<File> {
    const ALL_BUT_THE_OWNER: u32 = 0o077;
    let lock =
        OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path.join("lock"))?;
    // The directory contains rows and the site's shared state, which may include passwords.
    let is_open = fs::metadata(path)?.permissions().mode() & ALL_BUT_THE_OWNER != 0;
    if is_open && let Err(cause) = fs::set_permissions(path, Permissions::from_mode(0o700)) {
        let path = path.display();
        tracing::warn!(
            "other users may be able to read data directory {path}, because its permissions cannot be \
             changed ({cause}); run `chmod 700 {path}`"
        );
    }
    Ok(lock)
}

fn read_identity(path: &Path) -> Result<Option<Identity>, DataError> {
    let shown = || path.display().to_string();
    let text = match fs::read(path.join("identity")) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(DataError::NotWritable { path: shown(), cause }),
    };
    let damaged = |cause| DataError::Damaged { path: shown(), cause };
    // Read the format first, because another release may have more fields.
    let Format { format } = serde_json::from_slice(&text).map_err(damaged)?;
    if !(1..=DIRECTORY_FORMAT).contains(&format) {
        return Err(DataError::OtherRelease { path: shown(), format });
    }
    serde_json::from_slice(&text).map(Some).map_err(damaged)
}

/// Encodes a name as one safe path component. Bytes other than letters, digits, `_`, `-` and inner dots
/// become `%` and two hexadecimal digits.
fn file_name(name: &str) -> String {
    let mut safe = String::new();
    for (at, byte) in name.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' => safe.push(char::from(byte)),
            b'.' if at > 0 => safe.push('.'),
            _ => safe.push_str(&format!("%{byte:02x}")),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_another_node_or_in_use_is_refused_in_one_line() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let path = parent.path().join("data");
        let held = DataDir::open(&path, "sh-1", "shop").expect("new");
        let refused = DataDir::open(&path, "sh-1", "shop").expect_err("locked").to_string();
        assert!(refused.contains("in use by another process") && !refused.contains('\n'), "{refused}");
        drop(held);
        let refused = DataDir::open(&path, "sh-2", "shop").expect_err("another node's").to_string();
        assert!(refused.contains("belongs to node sh-1 of cluster shop"), "{refused}");
        assert!(matches!(DataDir::open(&path, "sh-1", "crm"), Err(DataError::OtherNode { .. })));
        DataDir::open(&path, "sh-1", "shop").expect("its own again");
    }

    #[test]
    fn nobody_but_the_owner_looks_into_it() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        fs::set_permissions(parent.path(), Permissions::from_mode(0o755)).expect("its own");
        let _held = DataDir::open(parent.path(), "sh-1", "shop").expect("new");
        assert_eq!(fs::metadata(parent.path()).expect("there").permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn a_path_that_is_no_directory_is_refused() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let path = parent.path().join("file");
        fs::write(&path, b"").expect("writable");
        let refused = DataDir::open(&path, "sh-1", "shop").expect_err("a file").to_string();
        assert!(refused.contains("cannot be used") && refused.contains("set the node's `data`"), "{refused}");
    }

    #[test]
    fn a_damaged_or_newer_identity_is_refused() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let identity = parent.path().join("identity");
        for (text, words) in [
            ("", "delete that file"),
            ("{\"format\":1", "delete that file"),
            ("{\"format\":1,\"cluster\":\"shop\"}", "delete that file"),
            ("{\"format\":3,\"cluster\":\"shop\",\"node\":\"sh-1\"}", "run that release"),
            ("{\"format\":3,\"more\":true}", "run that release"),
        ] {
            fs::write(&identity, text).expect("writable");
            let refused = DataDir::open(parent.path(), "sh-1", "shop").expect_err("not readable").to_string();
            assert!(refused.contains(words) && !refused.contains('\n'), "{text}: {refused}");
        }
        fs::remove_file(&identity).expect("it is there");
        drop(DataDir::open(parent.path(), "sh-1", "shop").expect("as the first message advises"));
        assert!(identity.exists(), "it is there again");
    }

    #[test]
    fn a_directory_of_an_older_release_gets_the_new_format_unless_it_is_another_nodes() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let old = r#"{"format":1,"cluster":"shop","node":"sh-1"}"#;
        fs::write(parent.path().join("identity"), old).expect("writable");
        let format = || read_identity(parent.path()).expect("readable").map(|identity| identity.format);
        assert!(matches!(DataDir::open(parent.path(), "sh-2", "shop"), Err(DataError::OtherNode { .. })));
        assert_eq!(format(), Some(1));
        drop(DataDir::open(parent.path(), "sh-1", "shop").expect("its own"));
        assert_eq!(format(), Some(DIRECTORY_FORMAT));
    }

    #[test]
    fn a_directory_that_holds_something_else_is_left_as_it_is() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let notes = parent.path().join("notes.unfinished");
        fs::write(&notes, "precious").expect("writable");
        fs::set_permissions(parent.path(), Permissions::from_mode(0o755)).expect("its own");
        let refused = DataDir::open(parent.path(), "sh-1", "shop").expect_err("not ours").to_string();
        assert!(refused.contains("is not a Weft data directory"), "{refused}");
        assert_eq!(fs::read_dir(parent.path()).expect("readable").count(), 1);
        assert_eq!(fs::metadata(parent.path()).expect("there").permissions().mode() & 0o777, 0o755);
        fs::remove_file(&notes).expect("it is there");
        fs::create_dir(parent.path().join("lost+found")).expect("writable");
        DataDir::open(parent.path(), "sh-1", "shop").expect("a disk of its own");
    }

    #[test]
    fn names_become_single_components_of_a_path() {
        assert_eq!(file_name("sh.main"), "sh.main");
        assert_eq!(file_name("../x/y"), "%2e.%2fx%2fy");
        assert_ne!(file_name("a/b"), file_name("a%2fb"));
    }
}

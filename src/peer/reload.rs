//! Caches a value that is loaded from files, such as certificates and tokens, and reloads it when the files
//! change. They can therefore be renewed without a restart.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};

use crate::config::{ConfigProblem, SecurityFile};

type Reload<T> = Box<dyn Fn() -> Result<T, ConfigProblem> + Send + Sync>;

/// A value loaded from files. The files are checked for each connection, which is cheap because they are few,
/// small and local, and connections are rare.
pub struct Watched<T> {
    files: Vec<SecurityFile>,
    /// The configuration keys of the files, for the log.
    keys: &'static str,
    read: Reload<T>,
    held: Mutex<WatchedContent<T>>,
}

struct WatchedContent<T> {
    stamps: Vec<Stamp>,
    content: Arc<T>,
}

/// The metadata that changes whenever a file is modified or replaced. It is `None` if the file cannot be
/// inspected.
type Stamp = Option<[i64; 6]>;

impl<T> Watched<T> {
    /// Loads the value with `read`, which is called again after each change.
    ///
    /// # Errors
    /// A file is missing or invalid.
    pub fn open(
        keys: &'static str,
        files: Vec<SecurityFile>,
        read: impl Fn() -> Result<T, ConfigProblem> + Send + Sync + 'static,
    ) -> Result<Watched<T>, ConfigProblem> {
        let held = WatchedContent { stamps: stamps(&files), content: Arc::new(read()?) };
        Ok(Watched { files, keys, read: Box::new(read), held: Mutex::new(held) })
    }

    /// Returns the current value. If the changed files are invalid, such as a new certificate whose key is
    /// not there yet, it keeps the previous value and logs that once.
    pub fn get(&self) -> Arc<T> {
        // The metadata is taken before the files are read, so that a change in between is noticed next time.
        let stamps = stamps(&self.files);
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        if held.stamps != stamps {
            held.stamps = stamps;
            match (self.read)() {
                Ok(content) => {
                    held.content = Arc::new(content);
                    tracing::info!("the files of {} changed; new connections use them", self.keys);
                }
                Err(problem) => {
                    tracing::warn!(%problem, "a changed file cannot be used, so the node keeps using its previous contents");
                }
            }
        }
        held.content.clone()
    }
}

fn stamps(files: &[SecurityFile]) -> Vec<Stamp> {
    let stamp = |file: &SecurityFile| {
        let now = fs::metadata(&file.path).ok()?;
        let (inode, size) = (now.ino().cast_signed(), now.size().cast_signed());
        Some([inode, size, now.mtime(), now.mtime_nsec(), now.ctime(), now.ctime_nsec()])
    };
    files.iter().map(stamp).collect()
}

/// Logs a warning if every user of the machine can read the secret file.
pub fn warn_if_open(file: &SecurityFile) {
    const READ_BY_OTHERS: u32 = 0o004;
    if fs::metadata(&file.path).is_ok_and(|now| now.mode() & READ_BY_OTHERS != 0) {
        let path = file.path.display();
        tracing::warn!(
            "config key {}: every user of this machine can read {path}; to prevent that, run chmod o-r {path}",
            file.key
        );
    }
}

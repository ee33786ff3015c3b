//! What files hold, read again when they change.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};

use crate::config::{ConfigProblem, SecurityFile};

type Reload<T> = Box<dyn Fn() -> Result<T, ConfigProblem> + Send + Sync>;

/// Files that are looked at for each connection. They are few, small and local, and so are connections.
pub struct Watched<T> {
    files: Vec<SecurityFile>,
    /// The keys that name them, for the log.
    keys: &'static str,
    read: Reload<T>,
    held: Mutex<WatchedContent<T>>,
}

struct WatchedContent<T> {
    stamps: Vec<Stamp>,
    content: Arc<T>,
}

/// Changes whenever a file does, and when another takes its place; None: it cannot be looked at.
type Stamp = Option<[i64; 6]>;

impl<T> Watched<T> {
    /// `read` makes of the files what they are for.
    ///
    /// # Errors
    /// The first file that is of no use.
    pub fn open(
        keys: &'static str,
        files: Vec<SecurityFile>,
        read: impl Fn() -> Result<T, ConfigProblem> + Send + Sync + 'static,
    ) -> Result<Watched<T>, ConfigProblem> {
        let held = WatchedContent { stamps: stamps(&files), content: Arc::new(read()?) };
        Ok(Watched { files, keys, read: Box::new(read), held: Mutex::new(held) })
    }

    /// What the files hold now. Where they are of no use, such as a new certificate whose key is still to
    /// come, what they held before goes on, and the log says so once.
    pub fn get(&self) -> Arc<T> {
        // Looked at before they are read: a change in between is seen the next time.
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

/// Tells the log of a secret that anybody on the machine can read.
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

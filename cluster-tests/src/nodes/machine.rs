//! Starts test nodes with a small private disk that can be filled, or with a clock that can be shifted.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::Command;

use super::Deployment;
use crate::process::{MovableClock, on_small_disk};

/// A file that occupies all free space on a disk, until it is dropped.
pub struct DiskFiller(PathBuf);

impl Drop for DiskFiller {
    fn drop(&mut self) {
        // The node may have been killed, and its disk is gone with it.
        let _ = fs::remove_file(&self.0);
    }
}

/// Whether nodes can be given small disks. Says that `test` is skipped where they cannot.
///
/// # Panics
/// With `CI=true` instead.
pub fn has_small_disks(test: &str) -> bool {
    let mounts = Command::new("unshare").args(["--mount", "true"]).output();
    let able = mounts.is_ok_and(|output| output.status.success());
    let required = std::env::var("CI").is_ok_and(|ci| ci == "true");
    assert!(able || !required, "{test} cannot run: mounting a disk needs root");
    if !able {
        eprintln!("skipped: {test}: mounting a disk needs root");
    }
    able
}

impl Deployment {
    /// Starts a node whose data directory is an empty disk of its own, which nobody else sees and which goes with
    /// the process.
    pub fn start_on_small_disk(&mut self, index: usize, mib: u32) {
        let site = &self.sites[index];
        self.start_by(index, on_small_disk(&Command::new(&site.program), &site.data, mib), &[]);
    }

    /// Leaves no room on the small disk of a running node.
    pub fn fill_disk(&self, index: usize) -> DiskFiller {
        let inside = self.sites[index].data.strip_prefix("/").expect("an absolute path").join("filler");
        let path = PathBuf::from(format!("/proc/{}/root", self.process(index).id())).join(inside);
        let mut file = File::create(&path).expect("there is room for a name");
        for bytes in [1 << 20, 1 << 12, 1] {
            let piece = vec![7; bytes];
            let full = loop {
                if let Err(error) = file.write_all(&piece) {
                    break error;
                }
            };
            assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
        }
        DiskFiller(path)
    }

    /// Starts a node whose clock can be moved.
    pub fn start_with_clock(&mut self, index: usize) {
        let clock = self.clock(index);
        clock.move_by("+0");
        self.start_by(index, Command::new(&self.sites[index].program), &clock.environment());
    }

    /// Moves the clock of such a node by so much, for example `+5h`, from what is right.
    pub fn move_clock(&self, index: usize, by: &str) {
        self.clock(index).move_by(by);
    }

    fn clock(&self, index: usize) -> MovableClock {
        MovableClock(self.directory.path().join(format!("{}.clock", self.sites[index].node)))
    }
}

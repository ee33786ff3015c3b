//! Finds the browser that the tests of web pages run, and installs their libraries.

use std::fs;
use std::path::{Path, PathBuf};

use tokio::process::Command;

/// Returns the path of Chromium: the file that `WEFT_CHROMIUM` names, or Debian's.
pub fn chromium() -> Option<PathBuf> {
    let named = std::env::var_os("WEFT_CHROMIUM").map(PathBuf::from);
    let installed = ["/usr/bin/chromium-headless-shell", "/usr/bin/chromium"].map(PathBuf::from);
    named.or_else(|| installed.into_iter().find(|path| path.is_file())).filter(|path| path.is_file())
}

/// Like [`chromium`], but reports that the test is skipped if there is none.
///
/// # Panics
/// If Chromium is missing and `CI` is set.
pub fn chromium_or_skip() -> Option<PathBuf> {
    let found = chromium();
    if found.is_none() {
        assert!(
            std::env::var_os("CI").is_none(),
            "chromium is missing: scripts/install-deps test installs it"
        );
        eprintln!("skipped: there is no chromium here; scripts/install-deps test installs it");
    }
    found
}

/// Gets what the tests need of npm, as the lock file says, unless it is there.
pub async fn install(tests: &Path) {
    // Two tests may get here at the same time.
    let turn = fs::File::open(tests.join("package.json")).expect("it belongs to the tests");
    turn.lock().expect("a file can be locked");
    let locked = fs::read(tests.join("package-lock.json")).expect("it belongs to the tests");
    let installed = tests.join("node_modules/installed-lock.json");
    if fs::read(&installed).is_ok_and(|text| text == locked) {
        return;
    }
    let npm = Command::new("npm")
        .args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"])
        .current_dir(tests)
        .output();
    let done = npm.await.expect("scripts/install-deps test installs npm");
    assert!(done.status.success(), "npm ci: {}", String::from_utf8_lossy(&done.stderr));
    fs::write(installed, locked).expect("writable");
}

//! Finds the browser that the tests of web pages run.

use std::path::PathBuf;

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

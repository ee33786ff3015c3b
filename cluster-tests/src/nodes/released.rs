//! Finds and unpacks the binaries of earlier releases, for tests of upgrades and of stored data.

use std::env::consts::ARCH;
use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::program;

/// The program of the current release, from which nodes are upgraded one at a time. See [`find`].
pub fn released(test: &str) -> Option<PathBuf> {
    find("weft-e7a59f37", test)
}

/// The program of the first release, whose stored data must still open. See [`find`].
pub fn first_release(test: &str) -> Option<PathBuf> {
    find("weft-43a3a41", test)
}

/// Released programs are kept beside the repository, compressed. If one is missing, this reports that `test` is
/// skipped and returns `None`.
///
/// # Panics
/// If it is missing and `CI=true`, because nothing else shows that an upgrade works.
fn find(name: &str, test: &str) -> Option<PathBuf> {
    let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../shared/released/{name}.zst"));
    if packed.is_file() && ARCH == "x86_64" {
        return Some(unpack(&packed, name));
    }
    let what = format!("the released program is not at {}, or not for {ARCH}", packed.display());
    let required = std::env::var("CI").is_ok_and(|ci| ci == "true");
    assert!(!required, "{test} cannot run: {what}");
    eprintln!("skipped: {test}: {what}");
    None
}

/// Unpacks it beside the program under test, where `cargo clean` removes it, unless somebody did.
fn unpack(packed: &Path, name: &str) -> PathBuf {
    let unpacked = program().with_file_name(name);
    if !unpacked.exists() {
        let directory = unpacked.parent().expect("a program is in a directory");
        // Other tests may unpack it at the same time. Replacing their identical file is harmless.
        let mut file = tempfile::NamedTempFile::new_in(directory).expect("the build can be written");
        let from = File::open(packed).expect("it is there");
        zstd::stream::copy_decode(from, &mut file).expect("it is whole");
        file.as_file().set_permissions(Permissions::from_mode(0o755)).expect("it is ours");
        file.persist(&unpacked).expect("both names are in one directory");
    }
    unpacked
}

//! Creates the template data directories from which all test servers are copied. Each flavour's template is
//! initialized once on a machine.

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::flavour::{Flavour, installed};

/// Copies a data directory that no server uses to `data`, which must not be there yet.
pub fn copy(flavour: Flavour, from: &Path, data: &Path) {
    // Most of it is zeros.
    run(flavour, Command::new("cp").arg("-a").arg("--sparse=always").arg(from).arg(data));
    // Without it the server makes itself a UUID of its own.
    let uuid = data.join("auto.cnf");
    if uuid.exists() {
        fs::remove_file(&uuid).unwrap_or_else(|error| panic!("cannot remove {}: {error}", uuid.display()));
    }
}

/// The directory of the template, made by whoever comes first, in any process.
pub fn ready(flavour: Flavour) -> PathBuf {
    let cache = cache_directory();
    fs::create_dir_all(&cache).unwrap_or_else(|error| panic!("cannot create {}: {error}", cache.display()));
    let lock_path = cache.join("lock");
    let lock = File::create(&lock_path)
        .unwrap_or_else(|error| panic!("cannot write {}: {error}", lock_path.display()));
    lock.lock().unwrap_or_else(|error| panic!("cannot lock {}: {error}", lock_path.display()));

    let template = cache.join(template_name(flavour));
    if !template.exists() {
        let unfinished = tempfile::tempdir_in(&cache).expect("the lock was written there");
        let [dense, sparse] = ["dense", "sparse"].map(|name| unfinished.path().join(name));
        initialise(flavour, &dense, &[]);
        copy(flavour, &dense, &sparse);
        fs::rename(&sparse, &template).expect("both are on one disk");
    }
    template
}

/// Makes a data directory whose root has no password.
pub fn initialise(flavour: Flavour, data: &Path, arguments: &[&str]) {
    let data_argument = format!("--datadir={}", data.display());
    match (flavour, flavour.unpacked()) {
        (Flavour::MySql, _) => {
            let mut command = flavour.server();
            command.arg("--initialize-insecure").args(flavour.layout_args());
            run(flavour, command.args(arguments).arg(data_argument));
        }
        (_, None) => {
            let mut command = installed("mariadb-install-db");
            // Forced: else it wants the name of the machine to resolve.
            command.args([
                "--no-defaults",
                "--force",
                "--user=root",
                "--auth-root-authentication-method=normal",
            ]);
            run(flavour, command.args(flavour.layout_args()).args(arguments).arg(data_argument));
        }
        (_, Some(unpacked)) => {
            fs::create_dir(data).unwrap_or_else(|error| panic!("cannot create {}: {error}", data.display()));
            let mut command = flavour.server();
            command.args(["--bootstrap", "--log-warnings=0", "--enforce-storage-engine="]);
            command.stdin(temporary(&unpacked.system_tables()));
            run(flavour, command.args(flavour.layout_args()).args(arguments).arg(data_argument));
        }
    }
}

fn temporary(content: &[u8]) -> File {
    let mut file = tempfile::tempfile().expect("the directory for temporary files can be written");
    file.write_all(content).and_then(|()| file.rewind()).expect("a temporary file can be written");
    file
}

/// Beside the build, so that `cargo clean` removes it.
fn cache_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/weft-test-cache")
}

/// Derives the template's name from the server's program and layout, so that a change of either creates a new
/// template. Asking for the version instead would run the program once more at each start.
fn template_name(flavour: Flavour) -> String {
    let command = flavour.server();
    // It is the loader's argument, where it has one.
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let program = words.filter_map(|word| fs::metadata(word).ok()).filter(fs::Metadata::is_file).last();
    let program = program.unwrap_or_else(|| panic!("{command:?} is not there; {}", flavour.package()));
    let name = format!(
        "{}-{}-{}{}",
        flavour.program(),
        program.len(),
        program.mtime(),
        flavour.layout_args().concat()
    );
    name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect()
}

fn run(flavour: Flavour, command: &mut Command) -> Output {
    let what = format!("{command:?}");
    let output =
        command.output().unwrap_or_else(|error| panic!("cannot run {what}: {error}; {}", flavour.package()));
    assert!(
        output.status.success(),
        "{what} failed: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

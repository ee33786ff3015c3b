//! Runs the Python client's tests, so that one command tests both clients.

use std::fs;
use std::path::Path;
use std::process::Command;

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../python");

fn run(command: &mut Command) {
    let output = command.env("PYTHONDONTWRITEBYTECODE", "1").env_remove("PYTHONPATH").output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}:\n{said}");
    eprintln!("{said}");
}

#[test]
fn the_python_client_passes_its_tests() {
    run(Command::new("python3")
        .args(["-m", "unittest", "discover", "-v", "-s", "tests"])
        .current_dir(PACKAGE));
}

#[test]
fn pip_installs_the_python_client() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python-client");
    if folder.exists() {
        fs::remove_dir_all(&folder).unwrap();
    }
    let python = || Command::new(folder.join("venv/bin/python"));
    run(Command::new("python3").args(["-m", "venv"]).arg(folder.join("venv")));
    // From a copy, so that no build leaves anything in the checkout.
    run(Command::new("cp").arg("-R").arg(PACKAGE).arg(folder.join("copy")));
    run(python().args(["-m", "pip", "install", "--disable-pip-version-check"]).arg(folder.join("copy")));
    let check = "from importlib.resources import files; from weft import feed; \
                 assert (files('weft') / 'py.typed').is_file()";
    run(python().args(["-I", "-c", check]));
    fs::remove_dir_all(&folder).unwrap();
}

//! Runs Debezium's embedded engine on MySQL, as the reference with which tests and benchmarks compare Weft's
//! feeds. `scripts/install-debezium` installs it.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

fn jars() -> PathBuf {
    let named = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let cache =
        || named("XDG_CACHE_HOME").unwrap_or_else(|| named("HOME").unwrap_or_default().join(".cache"));
    named("WEFT_DEBEZIUM").unwrap_or_else(|| cache().join("weft/debezium"))
}

/// Returns Debezium's output for a number of row changes of a schema after a binlog position. The last line
/// has its elapsed time and CPU time.
pub fn read(
    port: u16,
    schema: &str,
    (file, position): &(String, u64),
    rows: u64,
    more: &[&str],
) -> Vec<Value> {
    let mut java = java("Engine.java");
    java.args(["--port", &port.to_string(), "--schema", schema, "--rows", &rows.to_string()]);
    printed(java.args(["--from", &format!("{file}:{position}")]).args(more))
}

/// Returns Debezium's output for its snapshot of a schema, and then for the changes up to the first that contains `until`.
/// It locks as it does by default.
pub fn snapshot(port: u16, schema: &str, until: &str, more: &[String]) -> Vec<Value> {
    let mut java = java("Engine.java");
    java.args(["--port", &port.to_string(), "--schema", schema, "--rows", "1000000000", "--until", until]);
    printed(java.args(["snapshot.mode=initial", "snapshot.locking.mode=minimal"]).args(more))
}

/// What Kafka Connect's JSON converter makes of each message, with all values as text. Panics if it refuses one.
pub fn convert(messages: &[String]) -> Vec<Value> {
    let input = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&input, messages.join("\n")).expect("it can be written");
    printed(java("Converter.java").stdin(input.reopen().expect("it can be read")))
}

fn java(source: &str) -> Command {
    assert!(jars().is_dir(), "Debezium is not in {}: run scripts/install-debezium", jars().display());
    let mut java = Command::new("java");
    java.arg("-cp")
        .arg(jars().join("*"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("debezium").join(source));
    java
}

fn printed(java: &mut Command) -> Vec<Value> {
    let output = java.output().expect("Java is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(|line| line.expect("JSON")).collect()
}

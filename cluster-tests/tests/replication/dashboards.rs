//! Validates the files in `grafana/` with promtool and with Grafana's schemas.

use std::env;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use boon::{Compiler, Schemas};
use serde_json::Value;

/// The files of `grafana/`.
pub fn grafana() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../grafana")
}

/// All dashboards, by their files' names.
pub fn dashboards() -> Vec<(String, Value)> {
    let folder = std::fs::read_dir(grafana().join("dashboards")).expect("the folder is part of the project");
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.expect("readable").path();
        let text = std::fs::read_to_string(&path).expect("text");
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        (name, serde_json::from_str(&text).expect("a dashboard is JSON"))
    };
    folder.map(read).collect()
}

/// The elements of an array that must be there.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no array"))
}

#[test]
fn prometheus_takes_the_scrape_configuration_and_alerts_as_the_rules_promise() {
    for (action, kind, file) in [
        ("check", "config", "prometheus.yml"),
        ("check", "rules", "alerts.yml"),
        ("test", "rules", "alerts_test.yml"),
    ] {
        let file = grafana().join(file).display().to_string();
        promtool_accepts(&[action, kind, &file], "");
    }
}

/// What came of starting `program`. None: it is not installed, and `test` is skipped; with `CI=true` that fails.
pub fn installed<T>(program: &str, test: &str, started: io::Result<T>) -> Option<T> {
    match started {
        Ok(started) => Some(started),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let required = env::var("CI").is_ok_and(|ci| ci == "true");
            assert!(!required, "{test} cannot run: {program} is not installed; see scripts/install-deps");
            eprintln!("skipped: {test}: {program} is not installed");
            None
        }
        Err(error) => panic!("{program}: {error}"),
    }
}

/// Has `promtool`, which Debian's package prometheus has, judge what it is given.
pub fn promtool_accepts(arguments: &[&str], input: &str) {
    let started = Command::new("promtool")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let Some(mut promtool) = installed("promtool", &format!("promtool {arguments:?}"), started) else {
        return;
    };
    promtool.stdin.take().expect("piped").write_all(input.as_bytes()).expect("promtool reads");
    let output = promtool.wait_with_output().expect("promtool ends");
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "promtool {arguments:?}: {}", String::from_utf8_lossy(&said));
}

#[test]
fn the_dashboards_are_those_that_their_code_writes() {
    let check = Command::new("python3").arg(grafana().join("dashboards.py")).arg("--check").output();
    let test = "the_dashboards_are_those_that_their_code_writes";
    let Some(output) = installed("python3", test, check) else { return };
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Grafana's schemas are no part of the project. `WEFT_GRAFANA_SCHEMAS` names their folder, which else is looked for
/// beside the checkout.
#[test]
fn grafana_takes_the_dashboards() {
    let beside = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/reference/grafana");
    let folder = env::var_os("WEFT_GRAFANA_SCHEMAS").map_or_else(beside, PathBuf::from);
    if !folder.is_dir() {
        eprintln!("skipped: grafana_takes_the_dashboards: {} is not there", folder.display());
        return;
    }
    let mut judge = Judge { folder, compiler: Compiler::new(), schemas: Schemas::new() };
    let all = dashboards();
    assert_eq!(all.len(), 7);
    for (file, dashboard) in &all {
        judge.accepts("dashboard", "Dashboard", dashboard, file);
        for panel in list(&dashboard["panels"]) {
            let (plugin, at) =
                (panel["type"].as_str().expect("a type"), format!("{file}: {}", panel["title"]));
            let schema = plugin.replace('-', "");
            judge.accepts(&schema, "Options", &panel["options"], &at);
            // The one kind that has no settings of this sort.
            if plugin != "stat" {
                judge.accepts(&schema, "FieldConfig", &panel["fieldConfig"]["defaults"]["custom"], &at);
            }
            for target in list(&panel["targets"]) {
                judge.accepts("prometheus", "Dataquery", target, &at);
            }
        }
    }
}

struct Judge {
    folder: PathBuf,
    compiler: Compiler,
    schemas: Schemas,
}

impl Judge {
    fn accepts(&mut self, schema: &str, definition: &str, value: &Value, what: &str) {
        let file = self.folder.join(format!("{schema}.jsonschema.json"));
        let place = format!("{}#/definitions/{definition}", file.display());
        let compiled = self.compiler.compile(&place, &mut self.schemas);
        let index = compiled.unwrap_or_else(|error| panic!("{place}: {error:#}"));
        if let Err(error) = self.schemas.validate(value, index) {
            panic!("{what}: {error:#}");
        }
    }
}

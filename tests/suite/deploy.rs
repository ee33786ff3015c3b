//! Validates each file under `deploy/` with the program that it is for, or with that program's schema.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use weft::config::{Deployment, TokenHash};
use weft::process::find;

use crate::admin::{get, start};

fn deploy(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy").join(file)
}

/// The program, if it is there; else the test is skipped by name, and fails with `CI=true`, as
/// `scripts/install-deps test` installs it.
fn tool(test: &str, found: Option<PathBuf>, name: &str) -> Option<PathBuf> {
    if found.is_none() {
        let missing = format!("there is no {name}; scripts/install-deps test installs it");
        assert!(std::env::var("CI").as_deref() != Ok("true"), "{test}: {missing}");
        eprintln!("skipped: {test}: {missing}");
    }
    found
}

/// What `scripts/install-deploy-tools` installs.
fn from_pypi(program: &str) -> Option<PathBuf> {
    let named = std::env::var_os("WEFT_DEPLOY_TOOLS").map(PathBuf::from);
    let folder =
        named.or_else(|| Some(Path::new(&std::env::var_os("HOME")?).join(".cache/weft/deploy-tools")));
    folder.map(|folder| folder.join("bin").join(program)).filter(|program| program.is_file())
}

fn run(command: &mut Command) -> Output {
    command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

/// Everything that it said.
fn said(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Cargo builds nothing where one package of the workspace is missing.
#[test]
fn the_image_gets_every_package_of_the_workspace() {
    let (project, folder) = (Path::new(env!("CARGO_MANIFEST_DIR")), tempfile::tempdir().expect("a folder"));
    let ignored = fs::read_to_string(deploy("docker/Dockerfile.dockerignore")).expect("there");
    for kept in ignored.lines().filter_map(|line| line.strip_prefix('!')) {
        std::os::unix::fs::symlink(project.join(kept), folder.path().join(kept)).expect("a link");
    }
    let arguments = ["metadata", "--offline", "--locked", "--no-deps", "--format-version=1"];
    let read = run(Command::new(env!("CARGO")).args(arguments).current_dir(folder.path()));
    assert!(read.status.success(), "{}", said(&read));
}

#[test]
fn systemd_takes_the_unit_and_finds_it_well_locked_up() {
    let name = "systemd_takes_the_unit_and_finds_it_well_locked_up";
    let Some(analyze) = tool(name, find("systemd-analyze"), "systemd-analyze") else { return };
    let unit = fs::read_to_string(deploy("systemd/weft@.service")).expect("there");
    assert!(unit.contains("ExecStart=/usr/local/bin/weft node "));
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("weft@.service");
    fs::write(&path, unit.replace("/usr/local/bin/weft", env!("CARGO_BIN_EXE_weft"))).expect("writable");
    let judged =
        run(Command::new(&analyze).args(["verify", "--man=no"]).arg(folder.path().join("weft@sh-1.service")));
    assert!(judged.status.success() && judged.stderr.is_empty(), "{}", said(&judged));
    // Of 10, where 10 is a service that may do everything; in tenths.
    let judged =
        run(Command::new(&analyze).args(["security", "--offline=true", "--threshold=20"]).arg(&path));
    assert!(judged.status.success(), "{}", said(&judged));
}

#[test]
fn systemd_makes_the_user_that_the_unit_runs_as() {
    let name = "systemd_makes_the_user_that_the_unit_runs_as";
    let Some(sysusers) = tool(name, find("systemd-sysusers"), "systemd-sysusers") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    // A machine without users: here there may be a weft already.
    let root = format!("--root={}", folder.path().display());
    let judged = run(Command::new(sysusers).args(["--dry-run", &root]).arg(deploy("systemd/weft.sysusers")));
    assert!(judged.status.success() && said(&judged).contains("Creating user 'weft'"), "{}", said(&judged));
    let unit = fs::read_to_string(deploy("systemd/weft@.service")).expect("there");
    assert!(unit.contains("\nUser=weft\n"));
}

#[test]
fn mariadb_takes_the_settings_of_the_trial() {
    let name = "mariadb_takes_the_settings_of_the_trial";
    let Some(mariadbd) = tool(name, find("mariadbd"), "mariadbd") else { return };
    let settings = deploy("compose/database.cnf");
    let defaults = format!("--defaults-file={}", settings.display());
    let shown = run(Command::new(mariadbd).args([&defaults, "--help", "--verbose"]));
    assert!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
    let shown = String::from_utf8_lossy(&shown.stdout);
    let settings = fs::read_to_string(settings).expect("there");
    let settings: Vec<_> = settings.lines().filter_map(|line| line.split_once(" = ")).collect();
    assert!(settings.len() >= 5, "{settings:?}");
    for (setting, value) in settings {
        let (setting, value) = (setting.replace('_', "-"), value.replace("ON", "TRUE"));
        let holds = |line: &str| line.split_whitespace().eq([setting.as_str(), value.as_str()]);
        assert!(shown.lines().any(holds), "{setting} is not {value}");
    }
}

#[test]
fn shellcheck_has_nothing_to_say_of_the_scripts() {
    let name = "shellcheck_has_nothing_to_say_of_the_scripts";
    let Some(shellcheck) = tool(name, find("shellcheck"), "shellcheck") else { return };
    let own = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).expect("there");
    let own = own.map(|entry| entry.expect("readable").path());
    let scripts = own.chain(["compose/prepare", "compose/database.sh"].map(deploy));
    let judged = run(Command::new(shellcheck).args(scripts));
    assert!(judged.status.success(), "{}", said(&judged));
}

#[test]
fn hadolint_has_nothing_to_say_of_the_dockerfile() {
    let name = "hadolint_has_nothing_to_say_of_the_dockerfile";
    let Some(hadolint) = tool(name, from_pypi("hadolint"), "hadolint") else { return };
    let judged = run(Command::new(hadolint).arg(deploy("docker/Dockerfile")));
    assert!(judged.status.success() && judged.stdout.is_empty(), "{}", said(&judged));
}

/// `docker compose`, or the program from before that was one.
fn compose() -> Option<Command> {
    let plugin = Command::new("docker").args(["compose", "version"]).output();
    if plugin.is_ok_and(|output| output.status.success()) {
        let mut docker = Command::new("docker");
        docker.arg("compose");
        return Some(docker);
    }
    find("docker-compose").map(Command::new)
}

#[test]
fn compose_takes_its_file_once_the_secrets_are_drawn() {
    let name = "compose_takes_its_file_once_the_secrets_are_drawn";
    let missing = compose().is_none();
    if tool(name, (!missing).then(PathBuf::new), "docker-compose").is_none() {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    for entry in fs::read_dir(deploy("compose")).expect("there").map(|entry| entry.expect("readable")) {
        // What a trial in the project's own folder left.
        if ![".env", "weft.toml", "cluster-token"].map(Into::into).contains(&entry.file_name()) {
            fs::copy(entry.path(), folder.path().join(entry.file_name())).expect("copied");
        }
    }
    let config = || run(compose().expect("seen").args(["config", "--quiet"]).current_dir(folder.path()));
    let judged = config();
    assert!(!judged.status.success() && said(&judged).contains("run ./prepare first"), "{}", said(&judged));
    let prepared = run(&mut Command::new(folder.path().join("prepare")));
    assert!(prepared.status.success(), "{}", said(&prepared));
    let judged = config();
    assert!(judged.status.success(), "{}", said(&judged));

    let deployment = Deployment::load(&folder.path().join("weft.toml")).expect("the nodes take it too");
    assert_eq!(deployment.nodes.len(), 2);
    let secrets = fs::read_to_string(folder.path().join(".env")).expect("written");
    let token = secrets.lines().find_map(|line| line.strip_prefix("WEFT_TOKEN=")).expect("drawn");
    assert_eq!(deployment.accounts[0].hash, Some(TokenHash::of(token)), "the console takes the token");
}

/// By Kubernetes' own schemas: also where there is no kubectl, which puts the parts together.
#[test]
fn kubernetes_knows_every_field_of_the_base() {
    let name = "kubernetes_knows_every_field_of_the_base";
    let Some(validate) = tool(name, from_pypi("kubernetes-validate"), "kubernetes-validate") else { return };
    let parts = ["statefulset", "service", "disruption"].map(|part| format!("kubernetes/base/{part}.yaml"));
    let judged =
        run(Command::new(&validate).args(["--strict", "-k", "1.32"]).args(parts.map(|part| deploy(&part))));
    assert!(judged.status.success(), "{}", said(&judged));
}

#[test]
fn kubernetes_knows_every_field_and_the_nodes_are_the_pods() {
    let name = "kubernetes_knows_every_field_and_the_nodes_are_the_pods";
    let Some(validate) = tool(name, from_pypi("kubernetes-validate"), "kubernetes-validate") else { return };
    // No package of Debian 12 brings one that is new enough.
    let Some(kubectl) = find("kubectl") else {
        eprintln!("skipped: {name}: there is no kubectl");
        return;
    };
    let text = fs::read_to_string(deploy("kubernetes/base/weft.toml")).expect("there");
    let parse = |text: &str| Deployment::parse(Path::new("weft.toml"), text);
    let refused = parse(&text).map(|_| ()).expect_err("there is no token yet").to_string();
    assert!(refused.contains("weft token --name deploy --role admin"), "{refused}");
    let deployment = parse(&text.replace("sha256:…", &TokenHash::of("x").to_string())).expect("accepted");
    let folder = tempfile::tempdir().expect("a folder");
    for site in ["sh", "bj"] {
        let made = run(Command::new(&kubectl).arg("kustomize").arg(deploy("kubernetes").join(site)));
        if said(&made).contains("unknown field") {
            eprintln!("skipped: {name}: this kubectl is too old: {}", said(&made));
            return;
        }
        assert!(made.status.success(), "{}", said(&made));
        let path = folder.path().join("site.yaml");
        fs::write(&path, &made.stdout).expect("writable");
        let judged = run(Command::new(&validate).args(["--strict", "-k", "1.32"]).arg(&path));
        assert!(judged.status.success(), "{}", said(&judged));
        let manifest = String::from_utf8_lossy(&made.stdout);
        assert!(
            manifest.contains(&format!("serviceName: {site}-weft\n")) && manifest.contains("replicas: 3\n")
        );
        let nodes: Vec<&str> = deployment.nodes_of_site(site).map(|node| node.id.as_str()).collect();
        assert_eq!(nodes, [0, 1, 2].map(|number| format!("{site}-weft-{number}")));
    }
}

/// An upgrade waits at each pod until it is ready, and Kubernetes keeps from evicting another one meanwhile.
#[tokio::test]
async fn a_stopped_channel_holds_up_no_upgrade_and_its_node_can_be_reached() {
    let (node, server, address) = start().await;
    let manifest = fs::read_to_string(deploy("kubernetes/base/statefulset.yaml")).expect("there");
    let probes: Vec<&str> = manifest
        .lines()
        .filter_map(|line| line.trim().strip_prefix("path: "))
        .filter(|path| !path.is_empty())
        .collect();
    assert_eq!(probes.len(), 2, "{probes:?}");
    *node.channel.lock().expect("nobody panicked") =
        Some("orders does not run: shop.t was dropped".to_owned());
    assert_eq!(get(&address, "/readyz").await.0, 503);
    for probe in &probes {
        assert_eq!(get(&address, probe).await.0, 200, "{probe}");
    }
    node.reasons.lock().expect("nobody panicked").push("no majority".to_owned());
    assert_eq!(get(&address, probes[1]).await.0, 503, "{}", probes[1]);
    assert_eq!(get(&address, "/readyz?exclude=site").await.0, 400);
    let service = fs::read_to_string(deploy("kubernetes/base/service.yaml")).expect("there");
    assert!(service.contains("\n  publishNotReadyAddresses: true\n"));
    server.stop().await;
}

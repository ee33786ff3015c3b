//! Tests the shell completions and man pages that `weft` generates.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::cli::commands_in;
use crate::program::weft;

/// What bash offers for the last of these words.
fn completed(words: &[&str]) -> Vec<String> {
    let quoted: Vec<String> = words.iter().map(|word| format!("'{word}'")).collect();
    let script = format!(
        r#"source <("$WEFT" completions bash); PATH=${{WEFT%/*}}:$PATH; COMP_WORDS=({}); COMP_CWORD={}
           COMP_LINE="${{COMP_WORDS[*]}}"; COMP_POINT=${{#COMP_LINE}}; _weft_names weft {} {}
           printf '%s\n' "${{COMPREPLY[@]}}""#,
        quoted.join(" "),
        quoted.len() - 1,
        quoted[quoted.len() - 1],
        quoted[quoted.len() - 2],
    );
    let mut bash = Command::new("bash");
    let output = bash.args(["--norc", "-c", &script]).env("WEFT", env!("CARGO_BIN_EXE_weft")).output();
    let output = output.expect("every system that runs this has bash");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_commands_verbs_and_flags() {
    assert_eq!(completed(&["weft", "ch"]), ["check", "channel"]);
    assert_eq!(completed(&["weft", "channel", "pa"]), ["pause"]);
    assert_eq!(completed(&["weft", "verify", "--ch"]), ["--channel"]);
}

#[tokio::test]
async fn bash_completes_the_names_that_the_node_has() {
    let (node, server, address) = crate::admin::start().await;
    node.hold();
    let asking = tokio::task::spawn_blocking(move || {
        // A completion waits a second for the node, and then does without names: a person presses Tab again.
        let offers = |before: &str, word: &str, names: &[&str]| {
            let line = format!("weft {}", before.replace("AT", &format!("--admin http://{address}")));
            let words: Vec<&str> = line.split(' ').chain([word]).collect();
            let began = Instant::now();
            loop {
                let offered = completed(&words);
                if offered == names {
                    break;
                }
                assert!(began.elapsed() < Duration::from_secs(60), "{words:?}: {offered:?}, not {names:?}");
            }
        };
        offers("channel pause AT", "", &["orders"]);
        // Though --file is not there yet.
        offers("channel put AT", "o", &["orders"]);
        offers("channel pause orders AT --to", "b", &["bj.main"]);
        offers("drain AT", "", &["sh-1"]);
        offers("channel pause AT", "--to", &["--to", "--token-file"]);
    });
    asking.await.expect("all are offered");
    server.stop().await;
}

#[test]
fn every_shell_has_a_script() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let ended = weft(&["completions", shell]);
        assert!(ended.status == 0 && ended.stdout.contains("uninstall"), "{ended:?}");
    }
}

#[test]
fn every_command_has_a_man_page_with_its_example() {
    let folder = tempfile::tempdir().expect("a folder");
    let pages = folder.path().join("man1");
    let ended = weft(&["man", "--dir", pages.to_str().expect("UTF-8")]);
    assert_eq!(ended.status, 0, "{ended:?}");
    let entries = std::fs::read_dir(&pages).expect("made");
    let names: BTreeSet<String> =
        entries.map(|entry| entry.expect("readable").file_name().to_string_lossy().into_owned()).collect();
    for command in commands_in(&weft(&["--help"]).stdout) {
        assert!(names.contains(&format!("weft-{command}.1")), "{command}: {names:?}");
    }
    assert!(names.contains("weft.1") && names.contains("weft-channel-pause.1"), "{names:?}");
    for name in names {
        let page = std::fs::read_to_string(pages.join(&name)).expect("written");
        assert!(page.contains(".SH EXAMPLE\n.nf\nweft "), "{name}: {page}");
    }
}

#[test]
fn a_folder_that_cannot_be_made_is_named() {
    let ended = weft(&["man", "--dir", "/dev/null/man1"]);
    assert_eq!(ended.status, 1, "{ended:?}");
    assert!(ended.one_line().contains(" /dev/null/man1: "), "{ended:?}");
}

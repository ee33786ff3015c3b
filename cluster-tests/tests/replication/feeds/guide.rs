//! Runs the feed commands of the quick start and of the demo, exactly as they are written.

use std::process::Stdio;

use cluster_tests::manual::code_block;
use cluster_tests::nodes::{PATIENCE, program};
use cluster_tests::servers::Flavour;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::site::Site;

fn start(command: &mut Command) -> Child {
    command.env("no_proxy", "*").stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it is installed")
}

fn typed(line: &str) -> Child {
    start(Command::new("sh").args(["-c", &format!("exec {line}")]).stderr(Stdio::null()))
}

/// What stands behind this text in the first line that has it.
async fn behind(child: &mut Child, text: &str) -> String {
    let mut lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
    loop {
        let line = tokio::time::timeout(PATIENCE, lines.next_line()).await.expect("in time").expect("text");
        if let Some((_, rest)) = line.unwrap_or_else(|| panic!("it ends without {text}")).split_once(text) {
            return rest.to_owned();
        }
    }
}

#[tokio::test]
async fn the_fifth_step_of_the_quick_start_reads_the_changes() {
    let guide = include_str!("../../../../docs/quick-start.md");
    let file = code_block(guide, "[feeds.");
    let feed = file.split("\n\n").find(|block| block.contains("[feeds.")).expect("the file has one");
    let step = guide.split_once("### 5. Read the changes").expect("there").1;
    let curl = code_block(step, "curl");
    let site =
        Site::start(Flavour::MariaDb, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)", feed)
            .await;
    let mut curl = typed(&curl.replace("http://127.0.0.1:7481", &site.nodes.admin_url(0)));
    assert!(behind(&mut curl, "{\"key\":{\"id\":1}").await.contains("\"op\":\"r\""));
    site.server.execute("INSERT INTO shop.t VALUES (2)").await;
    assert!(behind(&mut curl, "{\"key\":{\"id\":2}").await.contains("\"op\":\"c\""));
}

#[tokio::test]
async fn the_demo_prints_a_command_that_follows_its_writes() {
    let mut demo = start(Command::new(program()).args(["demo", "--for", "3s"]));
    let mut curl = typed(&behind(&mut demo, "in another terminal: ").await);
    behind(&mut curl, "\"origin\":\"bj.main\"").await;
    assert!(demo.wait_with_output().await.expect("it ends").status.success());
}

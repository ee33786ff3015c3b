//! Runs the browser test of a global instance's page.

use std::path::Path;
use std::process::Stdio;

use cluster_tests::browser::{chromium_or_skip, install};
use cluster_tests::servers::Flavour;
use cluster_tests::shards::{Shards, ShardsOptions};
use tokio::process::Command;

#[tokio::test]
async fn a_stalled_log_is_shown_and_skipped_in_a_browser() {
    let Some(chromium) = chromium_or_skip() else { return };
    let shards = Shards::start(ShardsOptions::of(Flavour::MariaDb)).await;
    let alone =
        "ALTER TABLE shop.accounts MODIFY balance VARCHAR(20); INSERT INTO shop.accounts VALUES (1, 'none')";
    shards.servers[1].execute(alone).await;
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../console-tests");
    install(&tests).await;
    let output = tests.join("../target/console/global");
    let mut browser = Command::new("node");
    browser
        .args(["node_modules/@playwright/test/cli.js", "test", "--project=global"])
        .current_dir(&tests)
        .env("WEFT_CHROMIUM", chromium)
        .env("WEFT_CONSOLE_OUTPUT", &output)
        .env("WEFT_CONSOLE_SH", shards.nodes.admin_url(0))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let status = browser.status().await.expect("node is there with chromium");
    assert!(status.success(), "the browser saw something else; its pictures are in {}", output.display());
}

//! Tests real applications that are copied to a second site under load and then used at both. The scenarios
//! are in `cluster-tests/applications`, and `scripts/install-applications` installs what they run.

use std::fs;
use std::process::Command;

use cluster_tests::nodes::program;
use cluster_tests::process::Process;
use cluster_tests::servers::Flavour;

use crate::pair::{Pair, SH};

/// The account of the quick start.
const ACCOUNT: &str = "DROP USER IF EXISTS ''@'localhost'; CREATE USER weft@'%' IDENTIFIED BY 'secret'; \
    GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN, SLAVE MONITOR ON *.* TO weft@'%'; \
    GRANT ALL ON weft.* TO weft@'%'; \
    GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, INDEX, REFERENCES ON app.* TO weft@'%'";

/// Starts two sites without a channel, and runs a scenario there.
async fn run(scenario: &str) {
    let Pair { sh, bj, deployment } =
        &mut Pair::with_of([Flavour::MariaDb; 2], &["--secure-timestamp=SUPER"], "", "").await;
    sh.execute(ACCOUNT).await;
    bj.execute(ACCOUNT).await;
    let config = fs::read_to_string(deployment.config()).expect("readable");
    fs::write(deployment.config(), config.replace("//root@", "//weft:secret@")).expect("writable");
    deployment.start_all().await;

    let mut script = Command::new("python3");
    script.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/applications/main.py"), scenario]);
    script.arg("--weft").arg(program()).arg("--config").arg(deployment.config());
    script.args(["--admin", &deployment.admin_url(SH)]);
    script.args(["--ports", &sh.port().to_string(), &bj.port().to_string()]);
    let status = Process::spawn(script).wait();
    assert!(status.success(), "the scenario {scenario} failed; its output is above");
}

#[tokio::test]
async fn roundcube_is_copied_under_load_and_its_deletes_cascade_both_ways() {
    run("roundcube").await;
}

#[tokio::test]
async fn mediawiki_is_copied_under_load_and_edited_at_both_sites() {
    run("mediawiki").await;
}

#[tokio::test]
async fn wagtail_is_copied_under_load_and_edited_at_both_sites() {
    run("wagtail").await;
}

#[tokio::test]
async fn wagtail_is_upgraded_by_one_command_while_both_sites_are_in_use() {
    run("wagtail_upgrade").await;
}

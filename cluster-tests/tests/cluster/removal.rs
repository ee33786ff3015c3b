//! Tests removing nodes from a site permanently, and adding them again.

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::wait::wait_until;

use crate::support::{Cluster, NODES};

/// A configuration without these nodes.
fn without(config: &str, nodes: &[&str]) -> String {
    let mut left = true;
    let stays = |line: &&str| {
        if let Some(section) = line.strip_prefix('[') {
            left = !nodes.iter().any(|node| section.ends_with(&format!(".nodes.{node}]")));
        }
        left
    };
    config.lines().filter(stays).map(|line| format!("{line}\n")).collect()
}

impl Cluster {
    /// Has node `asked` apply this text; what it printed.
    pub fn apply(&self, asked: usize, text: &str) -> String {
        let file = self.deployment.directory.path().join("applied.toml");
        std::fs::write(&file, text).expect("writable");
        let (config, admin) = (file.display().to_string(), self.deployment.admin_url(asked));
        let (status, out, err) = run_program(&["apply", "--config", &config, "--admin", &admin]);
        assert_eq!(status, Some(0), "{out}{err}");
        out
    }

    /// Waits until none of the others tells of the node any more, nor counts it among the dead.
    async fn wait_forgotten(&self, gone: &[usize]) {
        let name = |index: usize| self.deployment.sites[index].node.clone();
        for asked in (0..2 * NODES).filter(|asked| !gone.contains(asked)) {
            let look = async || {
                let report = self.deployment.status(asked).await?;
                let told = report.nodes.iter().find(|node| gone.iter().any(|gone| name(*gone) == node.id));
                let metrics = self.deployment.metrics(asked).await?;
                let counted =
                    metrics.lines().find(|line| line.starts_with("weft_gossip_members{state=\"dead\"}"));
                let is_forgotten = told.is_none() && counted.is_some_and(|line| line.ends_with(" 0"));
                if is_forgotten { Ok(()) } else { Err(format!("{told:?} {counted:?}")) }
            };
            wait_until(PATIENCE, &format!("{} forgets {gone:?}", name(asked)), look).await;
        }
    }
}

/// The first to go is the one that serves, and the one that is asked. Its process runs on and does no harm; named
/// again, it comes back by itself.
#[tokio::test]
async fn a_site_goes_on_with_two_nodes_and_with_one_and_takes_them_in_again() {
    let mut cluster = Cluster::start().await;
    cluster.write(9);
    cluster.arrival().await;
    let whole = std::fs::read_to_string(cluster.deployment.config()).expect("readable");
    let first = cluster.serving(NODES, 0).await;
    let first_name = cluster.deployment.sites[first].node.clone();
    let out = cluster.apply(first, &without(&whole, &[&first_name]));
    assert_eq!(out, format!("- sites.sh.nodes.{first_name}\napplied\n"));
    cluster.wait_forgotten(&[first]).await;
    cluster.arrival().await;

    let second = cluster.serving(NODES, 0).await;
    let second_name = cluster.deployment.sites[second].node.clone();
    assert_ne!(first, second);
    cluster.apply(NODES, &without(&whole, &[&first_name, &second_name]));
    // Nobody needs them any more.
    assert_eq!(cluster.deployment.terminate(second), Some(0));
    cluster.wait_forgotten(&[first, second]).await;
    cluster.arrival().await;
    let said = format!("node {first_name} was removed from site sh");
    let ready = format!("{}/readyz", cluster.deployment.admin_url(first));
    let look = async || {
        let answer = cluster.deployment.client.get(&ready).send().await.map_err(|error| error.to_string())?;
        let reasons = answer.text().await.map_err(|error| error.to_string())?;
        if reasons.contains(&said) { Ok(()) } else { Err(reasons) }
    };
    wait_until(PATIENCE, "the removed node says so", look).await;
    assert_eq!(cluster.deployment.log(first).matches(&said).count(), 1, "{}", cluster.logs());

    cluster.deployment.start(second);
    cluster.apply(NODES, &whole);
    cluster.deployment.wait_ready(first).await;
    cluster.deployment.wait_ready(second).await;
    let last = (0..NODES).find(|node| ![first, second].contains(node)).expect("three nodes");
    cluster.deployment.kill9(last);
    cluster.arrival().await;
    cluster.assert_whole().await;
}

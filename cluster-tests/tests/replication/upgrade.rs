//! An installation of the released build goes over to this one.

mod rights;
mod stored;

use std::path::Path;

use cluster_tests::nodes::{program, released, wait_equal};
use cluster_tests::oracle;

use crate::pair::{BJ, SH};
use crate::support::{BOTH_WAYS, Pair, finish};

impl Pair {
    /// Stops the node of a site under load, and starts it as another build.
    async fn go_over(&mut self, site: usize, program: &Path) {
        assert_eq!(self.deployment.terminate(site), Some(0), "{}", self.deployment.log(site));
        self.deployment.sites[site].program = program.to_owned();
        self.deployment.start(site);
        self.deployment.wait_ready(site).await;
    }
}

#[tokio::test]
async fn two_sites_go_over_one_by_one_while_both_write_the_same_rows() {
    let Some(released) = released("two_sites_go_over_one_by_one") else { return };
    let mut pair = Pair::prepare(BOTH_WAYS, false).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute("CREATE TABLE shop.large (id INT PRIMARY KEY, v VARCHAR(400))").await;
    }
    pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    pair.deployment.start_all().await;
    let writers = pair.write_both();
    // It passes every stage in parts.
    let large = |number: u32| {
        format!(
            "USE shop; INSERT INTO large SELECT seq + {number}00000, REPEAT('x', 400) FROM seq_1_to_20000"
        )
    };
    for (number, site) in [(1, BJ), (2, SH)] {
        pair.wait_ms(500, 1_500).await;
        // The node that goes over is amid it.
        pair.sh.execute(&large(number)).await;
        pair.go_over(site, &program()).await;
        pair.bj.execute(&large(number + 2)).await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.large"]).await;
    }
    let journals = finish(writers).await;
    pair.assert_equal(&journals).await;
    pair.wait_running().await;
    for server in [&pair.sh, &pair.bj] {
        oracle::assert_logged_once(server).await;
    }
}

/// No promise, but it holds until a format has a later version. Then the directory's own needs one too, which the released
/// build refuses in plain words, and this test is to expect them: segments and frames that it does not know it takes for
/// damaged, and deletes.
#[tokio::test]
async fn two_sites_go_back_to_the_released_build_while_both_write_the_same_rows() {
    let Some(released) = released("two_sites_go_back_to_the_released_build") else { return };
    let mut pair = Pair::start(BOTH_WAYS, false).await;
    let writers = pair.write_both();
    for site in [BJ, SH] {
        pair.wait_ms(500, 1_500).await;
        pair.go_over(site, &released).await;
        let log = pair.deployment.log(site);
        assert!(!log.contains("the event buffer lost part of its history"), "{log}");
    }
    pair.wait_ms(500, 1_500).await;
    let journals = finish(writers).await;
    pair.assert_equal(&journals).await;
}

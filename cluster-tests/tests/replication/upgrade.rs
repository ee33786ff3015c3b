//! Tests upgrading two sites from the released build to this one, one site at a time and under load.

mod rights;
mod stored;

use std::path::Path;

use cluster_tests::nodes::{program, released, wait_equal};
use cluster_tests::oracle;

use crate::pair::{BJ, SH, wait_rows};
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
        // Marks get the new format when the last node is upgraded, and not before.
        let is_upgraded = if site == SH { "1" } else { "0" };
        for server in [&pair.sh, &pair.bj] {
            wait_rows(server, "SELECT MAX(ASCII(body)) >= 5 FROM weft.mark", &[is_upgraded]).await;
        }
    }
    let journals = finish(writers).await;
    pair.assert_equal(&journals).await;
    pair.wait_running().await;
    for server in [&pair.sh, &pair.bj] {
        oracle::assert_logged_once(server).await;
    }
}

#[tokio::test]
async fn a_rule_decides_whichever_build_each_site_has() {
    let Some(released) = released("a_rule_decides_whichever_build_each_site_has") else { return };
    let rule =
        format!("{BOTH_WAYS}\nconflict = 'site-priority'\nsite_priority = ['bj', 'sh']\ndecides = 'sh'");
    let mut pair = Pair::prepare(&rule, false).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute("CREATE TABLE shop.ruled (id INT PRIMARY KEY, v VARCHAR(20))").await;
    }
    pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    pair.deployment.start_all().await;
    let this = program();
    for (round, (site, build)) in (1..).zip([(SH, &released), (SH, &this), (BJ, &this)]) {
        for site in [SH, BJ] {
            assert_eq!(pair.deployment.terminate(site), Some(0), "{}", pair.deployment.log(site));
        }
        // The last write is sh's.
        for (server, name, ahead) in [(&pair.bj, "bj", 0), (&pair.sh, "sh", 5)] {
            let second = format!("SET timestamp = UNIX_TIMESTAMP() + {}", 10 * round + ahead);
            server.execute(&format!("{second}; REPLACE INTO shop.ruled VALUES (1, '{name} {round}')")).await;
        }
        pair.deployment.sites[site].program.clone_from(build);
        pair.deployment.start_all().await;
        let verdicts = "SELECT COUNT(*) FROM weft.conflict WHERE ruling = 'overturned'";
        wait_rows(&pair.sh, verdicts, &[&round.to_string()]).await;
        // It is the verdict that bj writes upon next.
        pair.sh.execute(&format!("INSERT INTO shop.ruled VALUES (1 + {round}, 'behind it')")).await;
        wait_equal(&[&pair.sh, &pair.bj], &["shop.ruled"]).await;
        assert_eq!(pair.sh.text("SELECT v FROM shop.ruled WHERE id = 1").await, [format!("bj {round}")]);
    }
}

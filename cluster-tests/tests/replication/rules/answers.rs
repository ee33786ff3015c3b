//! Tests conflict rules together with compensating writes, while a column is dropped site by site. gz drops
//! it last, and so makes the compensating writes. sh decides conflicts, and has the lowest priority.

use cluster_tests::nodes::{Deployment, wait_equal};
use cluster_tests::servers::Server;
use weft_actors::status::ChannelState;

use super::mesh::{CHANNELS, SH_LAST, SITES, start, start_by};
use super::support::wait_closed;
use crate::copy::weft;
use crate::pair::wait_rows;
use crate::relay::wait_quiet;

const ROW: &str = "SELECT v FROM shop.t WHERE id = 1";

struct Migration {
    deployment: Deployment,
    servers: [Server; 3],
}

impl Migration {
    async fn begin() -> Migration {
        let (servers, deployment) = start(SH_LAST).await;
        for server in &servers {
            server.execute("ALTER TABLE shop.t ADD old INT").await;
        }
        servers[1].execute("UPDATE shop.t SET old = 7").await;
        wait_equal(&servers.each_ref(), &["shop.t"]).await;
        for server in &servers[..2] {
            server.execute("ALTER TABLE shop.t DROP old").await;
        }
        Migration { deployment, servers }
    }

    /// Pauses or resumes one direction.
    async fn tell(&self, verb: &str, from: &str, to: &str) {
        let joins = |(_, a, b): &&(&str, &str, &str)| [(*a, *b), (*b, *a)].contains(&(from, to));
        let (channel, ..) = CHANNELS.iter().find(joins).expect("it is a mesh");
        weft(&self.deployment, &format!("channel {verb} {channel} --to {to}.main"), 0).await;
        if verb == "pause" {
            let node = SITES.iter().position(|site| *site == to).expect("one of them");
            self.deployment.wait_state(node, channel, &format!("{from}.main"), ChannelState::Paused).await;
        }
    }

    /// gz writes the row, and bj writes it later without having seen that. gz then has bj's row, and has made
    /// a compensating write for it.
    async fn gz_and_bj_write_apart(&self) {
        let [_, bj, gz] = &self.servers;
        self.tell("pause", "gz", "sh").await;
        self.tell("pause", "gz", "bj").await;
        gz.execute("UPDATE shop.t SET v = 'gz' WHERE id = 1").await;
        bj.execute("SET timestamp = UNIX_TIMESTAMP() + 5; UPDATE shop.t SET v = 'bj' WHERE id = 1").await;
        wait_rows(gz, ROW, &["bj"]).await;
    }

    async fn ends_with(&self, value: &str) {
        wait_quiet(&self.servers.each_ref()).await;
        for server in &self.servers {
            wait_rows(server, ROW, &[value]).await;
        }
    }
}

/// The compensating write has a version of gz, so bj's next write seemed to have seen all of gz's earlier
/// writes.
#[tokio::test]
async fn a_write_upon_an_answer_has_not_seen_what_the_answering_site_wrote() {
    let migration = Migration::begin().await;
    let [sh, bj, _] = &migration.servers;
    migration.gz_and_bj_write_apart().await;
    migration.tell("resume", "gz", "bj").await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.conflict", &["1"]).await;
    wait_quiet(&migration.servers.each_ref()).await;
    bj.execute("UPDATE shop.t SET v = 'bj again' WHERE id = 1").await;
    wait_rows(sh, ROW, &["bj again"]).await;
    migration.tell("resume", "gz", "sh").await;
    wait_closed(sh).await;
    migration.ends_with("gz").await;
}

/// gz's write and its compensating write reach sh together, before bj's change. They were mistaken for two
/// writes of one site.
#[tokio::test]
async fn a_write_that_its_own_sites_answer_replaces_is_in_conflict_with_the_answered_change() {
    let migration = Migration::begin().await;
    let sh = &migration.servers[0];
    migration.tell("pause", "bj", "sh").await;
    migration.gz_and_bj_write_apart().await;
    migration.tell("resume", "gz", "sh").await;
    wait_rows(sh, ROW, &["bj"]).await;
    migration.tell("resume", "bj", "sh").await;
    migration.tell("resume", "gz", "bj").await;
    migration.ends_with("gz").await;
    let overturned = "SELECT JSON_VALUE(local, '$.v') FROM weft.conflict WHERE ruling = 'overturned'";
    assert_eq!(sh.text(overturned).await, ["gz"]);
}

/// Nobody writes at the same time as another. sh had bj's change from gz, and took it for news when it came itself.
#[tokio::test]
async fn a_change_that_an_answer_has_brought_does_not_come_back_over_what_was_made_of_it() {
    let migration = Migration::begin().await;
    let [sh, bj, _] = &migration.servers;
    migration.tell("pause", "bj", "sh").await;
    bj.execute("UPDATE shop.t SET v = 'open' WHERE id = 1").await;
    wait_rows(sh, ROW, &["open"]).await;
    sh.execute("SET timestamp = UNIX_TIMESTAMP() + 5; UPDATE shop.t SET v = 'paid' WHERE id = 1").await;
    migration.tell("resume", "bj", "sh").await;
    bj.execute("INSERT INTO shop.t VALUES (6, 'behind it')").await;
    wait_rows(sh, "SELECT COUNT(*) FROM shop.t", &["6"]).await;
    migration.ends_with("paid").await;
    assert_eq!(sh.text("SELECT verdict, ruling FROM weft.conflict").await, [""; 0]);
}

#[tokio::test]
async fn the_last_write_of_a_second_stays_while_all_three_tables_differ() {
    write_twice_in_a_second("heartbeat = \"100ms\"").await.ends_with("paid").await;
}

/// So it is with any instance until its first heartbeat.
#[tokio::test]
async fn the_last_write_of_a_second_stays_without_heartbeats_too() {
    write_twice_in_a_second("heartbeat = \"off\"").await;
}

/// Here bj has one extra column, and gz has two. gz's compensating write for that of bj used to beat the next
/// write of the same second, at all sites. These are the first writes after the `ALTER`s, so sh does not know
/// yet that the tables differ.
async fn write_twice_in_a_second(instance: &str) -> Migration {
    let (servers, deployment) = start_by(instance, "conflict = \"last-write-wins\"").await;
    let migration = Migration { deployment, servers };
    let [sh, bj, gz] = &migration.servers;
    for server in &migration.servers {
        server.execute("ALTER TABLE shop.t ADD old INT, ADD older INT").await;
    }
    sh.execute("UPDATE shop.t SET old = 7, older = 8").await;
    wait_equal(&migration.servers.each_ref(), &["shop.t"]).await;
    sh.execute("ALTER TABLE shop.t DROP old, DROP older").await;
    bj.execute("ALTER TABLE shop.t DROP older").await;

    migration.tell("pause", "sh", "gz").await;
    migration.tell("pause", "gz", "sh").await;
    let second = &sh.text("SELECT UNIX_TIMESTAMP() + 5").await[0];
    let write = |value| format!("SET timestamp = {second}; UPDATE shop.t SET v = '{value}' WHERE id = 1");
    sh.execute(&write("open")).await;
    wait_rows(gz, ROW, &["open"]).await;
    gz.execute("INSERT INTO shop.t (id, v) VALUES (6, 'behind the answer')").await;
    wait_rows(bj, "SELECT COUNT(*) FROM shop.t", &["6"]).await;
    sh.execute(&write("paid")).await;
    for (from, to) in [("gz", "sh"), ("sh", "gz")] {
        migration.tell("resume", from, to).await;
    }
    // gz has its own compensating write by now, and accepts the last write only if that is newer.
    for server in [gz, bj, sh] {
        wait_rows(server, ROW, &["paid"]).await;
    }
    assert_eq!(gz.text("SELECT CONCAT(old, older) FROM shop.t WHERE id = 1").await, ["78"]);
    migration
}

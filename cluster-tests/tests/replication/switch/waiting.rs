//! Tests that an application which waits can read its own writes at the other site, even while the primary
//! changes.

use cluster_tests::nodes::run_program;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;

use super::{Sites, both};
use crate::pair::{BJ, SH};
use crate::waiting::{LONG, WaitClient};

on_both_flavours! {
    no_read_after_a_wait_is_stale_in_a_thousand_rounds
}

async fn write(conn: &mut Conn, round: u32) {
    let sql = format!("INSERT INTO shop.t VALUES (1, '', {round}) ON DUPLICATE KEY UPDATE n = {round}");
    conn.query_drop(sql).await.expect("the primary takes writes");
}

async fn read(conn: &mut Conn) -> u32 {
    conn.query_first("SELECT n FROM shop.t WHERE id = 1").await.expect("it answers").unwrap_or(0)
}

/// Writes, waits and reads. The rounds use all three forms of a wait, at the nodes of both sites.
async fn run_rounds(
    rounds: std::ops::RangeInclusive<u32>,
    flavour: Flavour,
    clients: &[WaitClient; 2],
    writer: &mut Conn,
    reader: &mut Conn,
) {
    let own_gtid = if flavour.is_mariadb() { "SELECT @@last_gtid" } else { "SELECT @@GLOBAL.gtid_executed" };
    for round in rounds {
        write(writer, round).await;
        let point: Option<(&str, String)> = match round % 3 {
            0 => None,
            1 => Some(("position", clients[SH].position("sh.main").await)),
            _ => Some(("gtid", writer.query_first(own_gtid).await.expect("it answers").expect("a GTID"))),
        };
        let mut query = vec![LONG];
        query.extend(point.as_ref().map(|(form, value)| (*form, value.as_str())));
        clients[round as usize % 2].wait("bj.main", &query, 200).await;
        assert_eq!(read(reader).await, round, "the read after {query:?} is stale");
    }
}

async fn no_read_after_a_wait_is_stale_in_a_thousand_rounds(flavour: Flavour) {
    let sites = Sites::start(flavour, both).await;
    let clients = [SH, BJ].map(|node| WaitClient::at(&sites.deployment, node));
    let (mut writer, mut reader) = (sites.primary.conn().await, sites.bj.conn().await);
    run_rounds(1..=498, flavour, &clients, &mut writer, &mut reader).await;

    let direction = |verb: &str| {
        let admin = sites.deployment.admin_url(BJ);
        let ended = run_program(&["channel", verb, "orders", "--to", "bj.main", "--admin", &admin]);
        assert_eq!(ended.0, Some(0), "{ended:?}");
    };
    direction("pause");
    sites.deployment.wait_state(BJ, "orders", "sh.main", ChannelState::Paused).await;
    write(&mut writer, 499).await;
    let old_position = clients[SH].position("sh.main").await;
    let up_to_old = [("position", old_position.as_str()), LONG];
    let across_the_switch = async {
        clients[BJ].wait("bj.main", &up_to_old, 200).await;
        assert!(read(&mut sites.bj.conn().await).await >= 499);
    };
    // The second wait usually starts before Weft has noticed the promotion.
    let after_the_switch = async {
        sites.primary.execute("SET GLOBAL read_only = ON").await;
        sites.wait_replicated().await;
        sites.promote().await;
        write(&mut sites.replica.conn().await, 500).await;
        direction("resume");
        clients[SH].wait("bj.main", &[LONG], 200).await;
        assert_eq!(read(&mut reader).await, 500);
    };
    tokio::join!(across_the_switch, after_the_switch);

    run_rounds(501..=1_000, flavour, &clients, &mut sites.replica.conn().await, &mut reader).await;
    assert!(clients[SH].position("sh.main").await.contains(".00002-"), "the epoch has changed");
    clients[BJ].wait("bj.main", &up_to_old, 200).await;
}

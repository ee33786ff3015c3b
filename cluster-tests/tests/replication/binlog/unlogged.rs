//! Tests the binlog server with a primary that was restored from a backup, and so has transactions that are
//! in no binlog. A client must get the same transactions from Weft as from the database, and never more.

use cluster_tests::servers::{Flavour, Server};
use cluster_tests::{on_both_flavours, on_mariadb11};

use super::site::{Site, options, primary, wait_checkpoint};
use super::wire::{ENDS, ErrorCode, RawClient, by_position, by_set};

on_both_flavours! {
    a_client_begins_wherever_the_restored_database_lets_it
}

on_mariadb11! {
    a_client_begins_wherever_the_restored_database_lets_it
}

const OTHER: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
const REFUSED: ErrorCode = 1236;
const CLOSED: ErrorCode = 0;
/// The types of the events that begin transactions, on MySQL and on MariaDB.
const GTID_EVENTS: [u8; 2] = [33, 162];

/// Where a client is: MySQL's set, or MariaDB's variables.
type Start = String;

/// Asks for a dump, and leaves the answer to be read.
fn ask(flavour: Flavour, port: u16, start: &Start, id: u32) -> RawClient {
    let mut client = RawClient::connect(port);
    let own = if flavour.is_mariadb() {
        format!(", @mariadb_slave_capability = 4, {start}")
    } else {
        String::new()
    };
    client.query(&format!("SET @master_binlog_checksum = 'NONE'{own}")).expect("they are set");
    client.send(&match flavour.is_mariadb() {
        true => by_position(&(String::new(), 0), ENDS, id),
        false => by_set(start, ENDS, id),
    });
    client
}

fn transactions(mut client: RawClient) -> Result<Vec<String>, ErrorCode> {
    let begin = client.list()?.into_iter().filter(|packet| GTID_EVENTS.contains(&packet[5]));
    Ok(begin.map(|packet| packet[..32].escape_ascii().to_string()).collect())
}

/// Gives how many were served, and how many refused.
async fn compare(server: &Server, site: &Site, starts: &[Start]) -> (usize, usize) {
    wait_checkpoint(server).await;
    site.wait_archived(0, server).await;
    // Weft lets who may be ahead wait: all of them at once.
    let asked: Vec<_> = (100..)
        .zip(starts)
        .map(|(id, start)| {
            (
                start,
                transactions(ask(server.flavour(), server.port(), start, id)),
                ask(server.flavour(), site.port(0), start, id),
            )
        })
        .collect();
    let served = asked.iter().filter(|(_, theirs, _)| theirs.is_ok()).count();
    let differences: Vec<String> = asked
        .into_iter()
        .map(|(start, theirs, ours)| (start, theirs, transactions(ours)))
        .filter(|(_, theirs, ours)| theirs != ours && (theirs, ours) != (&Err(REFUSED), &Err(CLOSED)))
        .map(|(start, theirs, ours)| {
            format!("{start}: {:?}, {:?}", theirs.map(|all| all.len()), ours.map(|all| all.len()))
        })
        .collect();
    assert!(differences.is_empty(), "the database's, then Weft's:\n{}", differences.join("\n"));
    (served, starts.len() - served)
}

async fn a_client_begins_wherever_the_restored_database_lets_it(flavour: Flavour) {
    let server = primary(options(flavour, 11)).await;
    let site = Site::quiet(&server).await;
    match flavour.is_mariadb() {
        true => of_mariadb(server, &site).await,
        false => of_mysql(&server, &site).await,
    }
}

/// The backup is of another server in the domain that has a log, of another in a new domain, and of this one in a third.
async fn of_mariadb(server: Server, site: &Site) {
    let logged = server.text("SELECT @@gtid_binlog_pos").await.concat();
    let restored = "11-5-100,8-5-40,9-11-7";
    server.execute(&format!("SET GLOBAL gtid_slave_pos = '{restored}'")).await;
    let starts = |states: &[&str]| -> Vec<Start> {
        let modes = ["strict_mode = 0", "strict_mode = 1", "ignore_duplicates = 1"];
        let each = |state| modes.map(|mode| format!("@slave_connect_state = '{state}', @slave_gtid_{mode}"));
        states.iter().flat_map(each).collect()
    };
    assert_eq!(compare(&server, site, &starts(&[restored, "11-5-100", &logged])).await, (9, 0));

    let write =
        |id| format!("SET gtid_domain_id = {}; INSERT INTO shop.t VALUES ({id}, 'new')", [11, 8, 9][id % 3]);
    let writes = |ids: std::ops::Range<usize>| ids.map(write).collect::<Vec<_>>().join("; ");
    server.execute(&format!("{}; FLUSH BINARY LOGS; {}", writes(0..5), writes(5..9))).await;
    let near = [
        "11-5-99",
        "11-5-101",
        "11-6-100",
        "11-11-100",
        "11-11-102",
        "11-11-999",
        "11-5-100,8-5-39",
        "11-5-100,9-11-6",
    ];
    let (served, refused) =
        compare(&server, site, &starts(&[&[restored, "11-5-100", "8-5-40", &logged], &near[..]].concat()))
            .await;
    assert!(served >= 12 && refused >= 8, "{served} served, {refused} refused");

    // START SLAVE UNTIL, from before its end, behind it, beyond the binlog, and from what was never in it.
    let from =
        [&logged, "11-11-103,8-11-42", "11-11-999", "11-11-999,8-11-41", "11-6-100", "11-5-100,8-5-39"];
    let until = ["11-11-102", "8-11-42", "11-11-102,8-11-42", "11-11-1000", ""];
    let each =
        |from| until.map(|until| format!("@slave_connect_state = '{from}', @slave_until_gtid = '{until}'"));
    let (served, refused) =
        compare(&server, site, &from.into_iter().flat_map(each).collect::<Vec<_>>()).await;
    assert!(served >= 20 && refused >= 3, "{served} served, {refused} refused");

    // Without the primary nobody knows: an error would stop a replica for good.
    let flavour = server.flavour();
    drop(server);
    let strict = "@slave_connect_state = '9-11-7', @slave_gtid_strict_mode = 1".to_owned();
    assert_eq!(transactions(ask(flavour, site.port(0), &strict, 99)), Err(CLOSED));
}

/// The backup is of another server, and of this one in an earlier life.
async fn of_mysql(server: &Server, site: &Site) {
    let own = server.text("SELECT @@server_uuid").await.concat();
    let logged = server.text("SELECT @@gtid_executed").await.concat();
    let restored = format!("{OTHER}:1-50,{own}:100-200");
    server.execute(&format!("SET GLOBAL gtid_purged = '+{restored}'")).await;
    let starts = [
        restored.clone(),
        format!("{restored},{logged}"),
        String::new(),
        logged.clone(),
        format!("{OTHER}:1-49,{own}:100-200"),
    ];
    for more in [
        "DO 0",
        "INSERT INTO shop.t VALUES (1, 'new'); FLUSH BINARY LOGS; INSERT INTO shop.t VALUES (2, 'new')",
    ] {
        server.execute(more).await;
        assert_eq!(compare(server, site, &starts).await, (2, 3));
        // Tools that have no place yet begin behind this.
        let [theirs, ours] = [server.port(), site.port(0)].map(|port| {
            RawClient::connect(port)
                .query("SELECT @@GLOBAL.gtid_purged")
                .map(|rows| rows.concat().replace("\\n", ""))
        });
        assert_eq!(theirs, ours);
    }
    assert_eq!(transactions(ask(server.flavour(), site.port(0), &logged, 99)), Err(REFUSED));
}

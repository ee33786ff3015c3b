//! Tests that masks and `where` filters keep hiding data after DDL, in feeds and in channels.

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use serde_json::json;
use weft_actors::status::{ChannelState, ChannelStatus};
use weft_core::common::stop::StopCode;

use super::site::{FEED, Site, ask_until_served, position, told};
use crate::pair::{BJ, ONE_WAY, Pair, wait_rows};

on_both_flavours! {
    a_feed_hides_the_same_data_after_tables_and_columns_are_renamed
    a_table_from_a_select_stops_a_feed_until_it_has_a_reviewed_transform
}

const USERS: &str =
    "CREATE TABLE u (id INT PRIMARY KEY, phone VARCHAR(20), note VARCHAR(20), region VARCHAR(9))";
const ROWS: &str =
    "INSERT INTO u (id, phone, note, region) VALUES (1, 'hush', 'a', 'east'), (2, 'hush', 'hush', 'west')";

fn transform(owner: &str, table: &str) -> String {
    format!(
        "[[{owner}.orders.transform]]\ntable = 'shop.{table}'\nwhere = \"region = 'east'\"\nmask = {{ phone = 'redact' }}\n"
    )
}

/// The value of `reviewed_at` that a message recommends.
fn recommended(message: &str) -> String {
    let (_, rest) = message.split_once("reviewed_at = ").expect(message);
    rest.trim_start_matches(['\\', '"']).chars().take_while(|c| c.is_ascii_digit() || *c == '-').collect()
}

async fn a_feed_hides_the_same_data_after_tables_and_columns_are_renamed(flavour: Flavour) {
    // The generated columns and the leftover of gh-ost are older than the schema history.
    let create = format!(
        "{USERS}; {ROWS}; CREATE TABLE _u_del SELECT * FROM u; ALTER TABLE _u_del ADD PRIMARY KEY (id); \
         ALTER TABLE u ADD copied VARCHAR(30) AS (CONCAT('x', phone)) STORED, ADD twice INT AS (id * 2) STORED"
    );
    let mut site = Site::start(flavour, &create, &format!("{FEED}{}", transform("feeds", "u"))).await;
    let existing = site.read("after=copy&limit=1").await;
    assert_eq!(told(&existing), ["r u {copied:null,id:1,note:a,phone:***,region:east,twice:2}"]);
    let statements = "USE shop; ALTER TABLE u DROP copied, DROP twice; RENAME TABLE u TO tmp, tmp TO u2; UPDATE u2 SET note = \
                      CONCAT(note, '1'); ALTER TABLE u2 CHANGE phone tel VARCHAR(20) DEFAULT 'hush', CHANGE region area \
                      VARCHAR(9), RENAME TO u3; UPDATE u3 SET note = CONCAT(note, '2')";
    site.server.execute(statements).await;
    let changes = site.read(&format!("after={}&limit=5", position(&existing))).await;
    let last = "u3 {area:east,id:1,note:a12,tel:***}";
    assert_eq!(told(&changes), ["u u2 {id:1,note:a1,phone:***,region:east}".to_owned(), format!("u {last}")]);

    site.nodes.kill9(0);
    site.nodes.start_all().await;
    let again = site.read("after=copy&limit=1").await;
    assert_eq!(told(&again), [format!("r {last}")]);

    // The transform gets the new names, and a reader is still before the statements.
    let updated = transform("feeds", "u3").replace("region", "area").replace("phone", "tel");
    site.server.execute("DROP TABLE shop._u_del").await;
    site.apply(&transform("feeds", "u"), &updated, &[]);
    let replayed = site.read(&format!("after={}&limit=5", position(&existing))).await;
    assert_eq!(told(&replayed), told(&changes));
    assert!(!json!([existing, changes, again, replayed]).to_string().contains("hush"));
}

async fn a_table_from_a_select_stops_a_feed_until_it_has_a_reviewed_transform(flavour: Flavour) {
    let feed = format!("{FEED}{}", transform("feeds", "u"));
    let site = Site::start(flavour, &format!("{USERS}; {ROWS}; CREATE DATABASE work"), &feed).await;
    let mut last = (String::new(), String::new());
    for statements in [
        "CREATE TABLE work.y (PRIMARY KEY (id)) SELECT id, phone AS p FROM u; RENAME TABLE work.y TO y; UPDATE y SET id = id + 9",
        "DROP TABLE y; CREATE TABLE x (PRIMARY KEY (id)) SELECT id, phone AS p FROM u",
    ] {
        let before = position(&site.read("wait=1ms").await);
        site.server.execute(&format!("USE shop; {statements}")).await;
        for after in [before.as_str(), "copy"] {
            let (_, text) =
                ask_until_served(&site.nodes, 0, &format!("orders/changes?after={after}&limit=9")).await;
            assert!(text.contains("422") && !text.contains("hush"), "{text}");
            last = (before.clone(), recommended(&text));
        }
    }
    let (before, scn) = last;
    let reviewed = format!(
        "[[feeds.orders.transform]]\ntable = 'shop.x'\nreviewed_at = '{scn}'\nmask = {{ p = 'null' }}\n"
    );
    site.apply(&feed, &format!("{feed}{reviewed}"), &[]);
    let lines = site.read(&format!("after={before}&limit=4")).await;
    assert_eq!(told(&lines), ["c x {id:1,p:null}", "c x {id:2,p:null}"]);
}

#[tokio::test]
async fn a_feed_stops_if_a_masked_table_was_renamed_before_the_schema_history_began() {
    let create = format!("{USERS}; {ROWS}; RENAME TABLE u TO u2");
    let site = Site::start(Flavour::MariaDb, &create, &format!("{FEED}{}", transform("feeds", "u"))).await;
    for after in ["copy", "now"] {
        let (code, text) =
            ask_until_served(&site.nodes, 0, &format!("orders/changes?after={after}&wait=1s")).await;
        assert!(code == 422 && text.contains("no such table"), "{code} {text}");
    }
    site.apply("shop.u'", "shop.u2'", &[]);
    assert_eq!(told(&site.read("after=copy&limit=1").await), ["r u2 {id:1,note:a,phone:***,region:east}"]);
}

#[tokio::test]
async fn a_channel_quotes_no_values_and_stops_at_swapped_columns() {
    let channel = format!("{ONE_WAY}{}", transform("channels", "u"));
    let mut pair = Pair::start(USERS, &channel).await;
    let seen = "SELECT CONCAT_WS(' ', id, phone, note) FROM shop.u";
    pair.sh.execute(&format!("USE shop; {ROWS}")).await;
    wait_rows(&pair.bj, seen, &["1 *** a"]).await;
    pair.sh.execute("SET SESSION binlog_format = STATEMENT; UPDATE shop.u SET phone = 'hush again'").await;
    let reason = pair.stop(StopCode::RowsNotLogged, &["binlog_format"]).await;
    assert!(!reason.contains("hush"), "{reason}");
    pair.channel("skip");
    pair.state(ChannelState::Running).await;

    let swap = "USE shop; ALTER TABLE u CHANGE note phone VARCHAR(20) AFTER id, CHANGE phone note VARCHAR(20) AFTER phone; \
                UPDATE u SET phone = 'b'";
    pair.sh.execute(swap).await;
    let reason = pair.stop(StopCode::TransformFailed, &["renamed the column phone"]).await;
    assert!(!reason.contains("hush"), "{reason}");
    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    assert_eq!(recommended(&pair.stopped().await), recommended(&reason));
    assert_eq!(pair.bj.text(seen).await, ["1 *** a"]);
}

#[tokio::test]
async fn a_channel_delivers_a_swapped_table_only_once_it_has_the_transform() {
    let channel = format!("{ONE_WAY}ddl = 'ignore'\n{}", transform("channels", "u"));
    let pair = Pair::start(&format!("{USERS}; {}", USERS.replace(" u ", " v ")), &channel).await;
    pair.sh.execute(&format!("USE shop; {ROWS}; RENAME TABLE u TO tmp, v TO u, tmp TO v")).await;
    wait_rows(&pair.bj, "SELECT phone FROM shop.u", &["***"]).await;
    let admin = pair.deployment.admin_url(BJ);
    let start = ["copy", "start", "orders", "--to", "bj.main", "--table", "shop.v", "--admin", &admin];
    let (status, out, err) = run_program(&start);
    assert_eq!(status, Some(0), "{out}{err}");
    wait_until(PATIENCE, "the copy is refused", async || {
        let (_, out, err) = run_program(&["copy", "list", "--admin", &admin]);
        out.contains("from shop.u, which has a mask").then_some(()).ok_or(out + &err)
    })
    .await;
    pair.sh.execute("UPDATE shop.v SET note = 'b'").await;
    let is_held = |now: &ChannelStatus| {
        now.held.iter().any(|held| held.why.contains("rows of shop.v are not delivered"))
    };
    pair.counted(BJ, "orders", is_held).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.v").await, ["0"]);

    let config = pair.deployment.config();
    let text = std::fs::read_to_string(&config).expect("it is there");
    let both = format!("{}{}", transform("channels", "u"), transform("channels", "v"));
    std::fs::write(&config, text.replace(&transform("channels", "u"), &both)).expect("writable");
    let (status, out, err) =
        run_program(&["apply", "--config", &config.display().to_string(), "--admin", &admin]);
    assert_eq!(status, Some(0), "{out}{err}");
    wait_rows(&pair.bj, "SELECT CONCAT_WS(' ', id, phone, note) FROM shop.v", &["1 *** b"]).await;
}

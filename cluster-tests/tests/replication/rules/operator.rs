//! Tests that an operator can restore the row that lost a conflict under last-write-wins.

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft::admin::conflicts::{Conflict, ConflictList};
use weft::admin::verify::{Run, RunState};

use crate::rules::column::{VALUES, WIDE};
use crate::rules::support::{BJ, Pair};

on_both_flavours! {
    the_row_that_lost_comes_back_exactly_at_all_sites_while_nothing_came_after_it
}

/// All columns, to the bit.
const EXACT: &str = "SELECT CONCAT_WS('|', id, n, i, CAST(f AS DOUBLE), d, b+0, e+0, s+0, HEX(t), HEX(u), HEX(vb), HEX(bl), \
                     HEX(j), da, dt, ts, ti, y, HEX(g), uu, ip, upd, gen, bits) FROM shop.wide WHERE id = ";

/// MySQL prints expressions of such numbers with fewer digits than they have, and JSON has no collation there.
const HARD_TO_PRINT: &str = r#"d = -1.2345678901234567e-300, bits = 'b0,b62', j = JSON_ARRAY('it''s "so"')"#;

/// Has the other row of a conflict written by way of the other site's node; gives the status and the answer.
pub async fn replay(pair: &Pair, id: u64) -> (u16, String) {
    let url = format!("{}/v1/conflicts/sh.main/{id}/replay", pair.deployment.admin_url(BJ));
    let answer = pair.deployment.client.post(url).send().await.expect("the node answers");
    (answer.status().as_u16(), answer.text().await.expect("it is text"))
}

/// The conflicts of sh, as the other site's node lists them.
async fn listed(pair: &Pair, query: &str) -> Vec<Conflict> {
    let url = format!("{}/v1/conflicts?instance=sh.main&{query}", pair.deployment.admin_url(BJ));
    let answer = pair.deployment.client.get(url).send().await.expect("the node answers");
    let text = answer.text().await.expect("it is text");
    let list: ConflictList = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    list.conflicts
}

/// Has a node compare the sites; gives the run once it has ended.
async fn compared(pair: &Pair) -> Run {
    let url = format!("{}/v1/verify", pair.deployment.admin_url(BJ));
    let started =
        pair.deployment.client.post(&url).json(&serde_json::json!({ "channel": "orders" })).send().await;
    assert_eq!(started.expect("the node answers").status().as_u16(), 202);
    wait_until(PATIENCE, "the comparison ends", async || {
        let answer = pair.deployment.client.get(&url).send().await.map_err(|error| error.to_string())?;
        let runs: Vec<Run> = answer.json().await.map_err(|error| error.to_string())?;
        let run = runs.into_iter().next().ok_or("there is none")?;
        if run.state == RunState::Running { Err(format!("{run:?}")) } else { Ok(run) }
    })
    .await
}

async fn the_row_that_lost_comes_back_exactly_at_all_sites_while_nothing_came_after_it(flavour: Flavour) {
    let wide = match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => WIDE.to_owned(),
        Flavour::MySql => WIDE.replace("uu UUID, ip INET6", "uu CHAR(36), ip VARCHAR(39)"),
    };
    let labels: Vec<String> = (0..64).map(|bit| format!("'b{bit}'")).collect();
    let wide = format!("{wide}; ALTER TABLE wide ADD bits SET({})", labels.join(","));
    let create =
        format!("{wide}; INSERT INTO wide (id, n) VALUES ('a1', 1), ('a2', 1), ('a3', 1), ('a4', 1)");
    let mut pair = Pair::of(flavour, &create, &["shop.wide"], "").await;
    let full = |id: u8| format!("UPDATE wide SET n = 100.5, {VALUES}, {HARD_TO_PRINT} WHERE id = 'a{id}'");
    let (first, second) = (full(1), full(2));
    let later = "UPDATE wide SET n = 2 WHERE id";
    let (later_first, later_second) = (format!("{later} = 'a1'"), format!("{later} = 'a2'"));
    let long = "UPDATE wide SET j = JSON_QUOTE(REPEAT('x', 2000000)) WHERE id = 'a4'";
    // At sh the row that lost is its own in the first conflict, and the one that came in in the second.
    pair.apart(
        &[(9, long), (10, &first), (50, &later_second), (51, "DELETE FROM wide WHERE id = 'a3'")],
        &[
            (10, &second),
            (11, "UPDATE wide SET n = 3 WHERE id = 'a3'"),
            (50, &later_first),
            (51, "UPDATE wide SET n = 2 WHERE id = 'a4'"),
        ],
    )
    .await;
    let before = [pair.sh.text(&format!("{EXACT}'a1'")).await, pair.bj.text(&format!("{EXACT}'a2'")).await];
    pair.deployment.start_all().await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.wide"]).await;
    let lost: Vec<String> = pair.sh.text("SELECT CONCAT(n) FROM shop.wide ORDER BY id").await;
    assert_eq!(lost, ["2.000", "2.000", "2.000"], "the later changes stand");

    // What was skipped has no recorded row.
    let skipped = "INSERT INTO weft.conflict (channel, source, scn, incoming, verdict) VALUES ('orders', 'bj.main', '', \
                   'no row', 'skipped')";
    pair.sh.execute(skipped).await;
    let long = listed(&pair, "key=a4").await;
    assert_eq!((long.len(), long[0].local.too_long, long[0].replayable), (1, true, false), "{long:?}");
    let (status, text) = replay(&pair, long[0].id).await;
    assert!(status == 409 && text.contains("were not stored"), "{text}");
    let (status, text) = replay(&pair, 987_654).await;
    assert!(status == 404 && text.contains("987654"), "{status} {text}");
    assert!(listed(&pair, "key=a_").await.is_empty(), "it is no pattern");
    assert_eq!(listed(&pair, "key=id%20%3D%20a4").await, long, "a key is found as it is printed");
    assert!(listed(&pair, "key=n%20%3D%20a4").await.is_empty(), "but not in another column");
    let notes = [listed(&pair, "table=shop.row").await.len(), listed(&pair, "table=ro").await.len()];
    assert_eq!(notes, [1, 0], "a note is found by a table that it names");

    let mut all = listed(&pair, "table=wide&channel=orders").await;
    assert!(all.windows(2).all(|pair| pair[0].id > pair[1].id), "the newest first");
    let older = listed(&pair, &format!("limit=1&before={}", all[0].id)).await;
    assert_eq!(older, [all[1].clone()]);
    all.retain(|one| one.replayable);
    // Where the ledger has no version, the row itself tells: here one that never was a change.
    let unknown = "SET sql_log_bin = 0; UPDATE weft.conflict SET key_hash = REVERSE(key_hash)";
    let step =
        |by: i8| format!("SET sql_log_bin = 0; UPDATE shop.wide SET n = n + {by}, upd = upd WHERE id = 'a1'");
    pair.sh.execute(&format!("{unknown}; {}", step(1))).await;
    // A list waits two seconds for the row, and then takes it for unchanged.
    let changed = wait_until(PATIENCE, "the row is seen to be changed", async || {
        let one = listed(&pair, "key=a1").await.remove(0);
        if one.changed_since { Ok(one) } else { Err(format!("{one:?}")) }
    })
    .await;
    let stands = listed(&pair, "key=a2").await.remove(0);
    assert_eq!([changed.replayable, stands.changed_since], [false, false]);
    pair.sh.execute(&format!("{unknown}; {}", step(-1))).await;
    let ids: Vec<u64> = all.iter().map(|one| one.id).collect();
    assert_eq!(ids.len(), 3, "{all:?}");
    for id in &ids {
        let (status, text) = replay(&pair, *id).await;
        assert_eq!(status, 200, "{text}");
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.wide"]).await;
    let after = [pair.bj.text(&format!("{EXACT}'a1'")).await, pair.sh.text(&format!("{EXACT}'a2'")).await];
    assert_eq!(before, after);
    assert_eq!(pair.bj.text("SELECT CONCAT(n) FROM shop.wide WHERE id = 'a3'").await, ["3.000"]);
    let mut rulings = pair.rulings().await;
    rulings.sort();
    let incoming_won = "incoming-won | overturned | an operator";
    let local_won = "local-won | overturned | an operator";
    assert_eq!(
        rulings,
        ["incoming-won", incoming_won, local_won, local_won, "skipped"],
        "a verdict is no conflict"
    );
    let (status, text) = replay(&pair, ids[0]).await;
    assert!(status == 409 && text.contains("already been restored"), "{text}");
    // Each site is read by its own node, which alone may know its password.
    let run = compared(&pair).await;
    assert_eq!((run.state, run.pairs[0].tables[0].rows), (RunState::Identical, 4), "{run:?}");
    pair.bj.execute("SET sql_log_bin = 0; UPDATE shop.wide SET vb = X'01', dt = NULL WHERE id = 'a2'").await;
    let run = compared(&pair).await;
    assert_eq!(run.state, RunState::Different, "{run:?}");
    assert_eq!(run.pairs[0].tables[0].keys[0].columns, ["vb", "dt", "upd"]);
    pair.bj.execute("SET sql_log_bin = 0; DELETE FROM shop.wide WHERE id = 'a1'").await;
    let config = pair.deployment.config().display().to_string();
    let (status, out, err) = run_program(&["verify", "--show", "--config", &config]);
    assert_eq!(status, Some(1), "{out}{err}");
    for said in
        ["at bj.main: vb = '0x01', dt is NULL", "at sh.main: id = 'a1', n = '100.500'", "weft repair orders"]
    {
        assert!(out.contains(said), "{said} in {out}");
    }
}

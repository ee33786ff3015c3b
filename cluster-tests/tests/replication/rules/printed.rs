//! Tests values of every type in a conflict: the text that a rule sees for the incoming row, and the value
//! that it writes back.

use cluster_tests::nodes::Deployment;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::types::{TypeColumn, columns, unknown_types};

use crate::pair::wait_rows;
use crate::rules::support::{Hook, Pair, Reply, channel};
use crate::types::run_all;

on_both_flavours! {
    a_program_gets_a_value_of_any_type_alike_from_both_sites
    a_rule_writes_a_value_of_any_type_again_as_it_was
}

/// Texts in other character sets, documents, UUIDs and compressed values came as the binlog's bytes in the incoming row.
async fn a_program_gets_a_value_of_any_type_alike_from_both_sites(flavour: Flavour) {
    let hook = Hook::start(|_, _| Reply::With(200, r#"{"winner": "local"}"#.into())).await;
    let rule =
        format!("conflict = 'webhook'\nwebhook = {{ url = 'http://127.0.0.1:{}/conflict' }}", hook.port);
    let (mut pair, tried) = pair_with_all_types(flavour, &rule).await;
    let set =
        |n: u8| Vec::from_iter((0..tried.len()).map(|at| format!("UPDATE t{at} SET n = {n}"))).join(";");
    pair.apart(&[(50, &set(1))], &[(10, &set(2))]).await;
    pair.deployment.start_all().await;
    hook.wait_asked(tried.iter().map(|column| column.values.len()).sum()).await;

    let mut unlike = Vec::new();
    for question in hook.questions() {
        let number =
            question["table"].as_str().and_then(|table| table.strip_prefix("shop.t")?.parse::<usize>().ok());
        let definition = tried[number.expect("it is one of these tables")].definition;
        let [incoming, local] =
            ["incoming", "local"].map(|side| question[side]["row"]["v"].as_str().expect("none is NULL"));
        if !are_alike(definition, incoming, local) {
            unlike.push(format!("{definition}: {incoming:.60} for {local:.60}"));
        }
    }
    assert!(unlike.is_empty(), "{unlike:#?}");
}

/// MySQL's -0 came back as 0 where it was the deciding site's own row that had lost.
async fn a_rule_writes_a_value_of_any_type_again_as_it_was(flavour: Flavour) {
    for first in ["sh", "bj"] {
        let second = if first == "sh" { "bj" } else { "sh" };
        let rule = format!("conflict = 'site-priority'\nsite_priority = ['{first}', '{second}']");
        let (mut pair, tried) = pair_with_all_types(flavour, &rule).await;
        let each = |sql: &str| Vec::from_iter((0..tried.len()).map(|at| sql.replace('#', &at.to_string())));
        let (update, delete) = (each("UPDATE t# SET n = 1").join(";"), each("DELETE FROM t#").join(";"));
        let (wanted, later) = ([(10, update.as_str())], [(50, delete.as_str())]);
        if first == "sh" {
            pair.apart(&wanted, &later).await
        } else {
            pair.apart(&later, &wanted).await
        };
        let sums = format!("CHECKSUM TABLE {}", each("shop.t#").join(","));
        let before = if first == "sh" { pair.sh.text(&sums).await } else { pair.bj.text(&sums).await };
        pair.deployment.start_all().await;
        let rows: usize = tried.iter().map(|column| column.values.len()).sum();
        wait_rows(&pair.sh, "SELECT COUNT(ruled_by) FROM weft.conflict", &[&rows.to_string()]).await;
        let after = pair.sh.text(&sums).await;
        let bent = (0..tried.len()).filter(|at| before[*at] != after[*at]).map(|at| tried[at].definition);
        assert_eq!(Vec::from_iter(bent), [""; 0], "{first} is first");
    }
}

/// With a table `t0`, `t1` and so on for each of the types that are given too.
async fn pair_with_all_types(flavour: Flavour, rule: &str) -> (Pair, Vec<&'static TypeColumn>) {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    let (sh, bj) = tokio::join!(start(11), start(12));
    let unknown = unknown_types(&sh).await;
    let is_tried = |column: &&TypeColumn| {
        !column.values.contains(&"DEFAULT") && !unknown.iter().any(|kind| column.definition.starts_with(kind))
    };
    let tried: Vec<&TypeColumn> = columns([flavour; 2]).map(|(_, column)| column).filter(is_tried).collect();
    let settings = "CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci; USE shop; \
                    SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";
    let filled = || tried.iter().enumerate().map(|(number, column)| filled_table(number, column));
    tokio::join!(run_all(&sh, settings, filled()), run_all(&bj, settings, filled()));
    let deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", &channel(rule));
    let mut pair = Pair { deployment, sh, bj, tables: Vec::new() };
    pair.deployment.start_all().await;
    (pair, tried)
}

fn filled_table(number: usize, column: &TypeColumn) -> String {
    let rows = column.values.iter().enumerate().map(|(id, value)| format!("({id}, 0, {value})"));
    format!(
        "CREATE TABLE t{number} (id INT PRIMARY KEY, n INT, v {}); INSERT INTO t{number} VALUES {}",
        column.definition,
        Vec::from_iter(rows).join(",")
    )
}

/// Servers write exponents, six digits of a FLOAT, and the zeros of ZEROFILL.
fn are_alike(definition: &str, incoming: &str, local: &str) -> bool {
    let single = |text: &str| format!("{:.5e}", text.parse::<f32>().expect("it is a number"));
    let double = |text: &str| text.parse::<f64>().expect("it is a number").to_bits();
    match definition {
        _ if definition.starts_with("FLOAT") => single(incoming) == single(local),
        _ if definition.starts_with("DOUBLE") => double(incoming) == double(local),
        _ if definition.contains("ZEROFILL") => {
            incoming.trim_start_matches('0') == local.trim_start_matches('0')
        }
        _ => incoming == local,
    }
}

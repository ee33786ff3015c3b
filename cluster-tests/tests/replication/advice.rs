//! Tests the advice in stop messages. Each test causes a stop, does exactly what the message says, and checks
//! that rows arrive again.

mod binlogs;
mod cases;
mod configuration;
mod connections;
mod copies;
mod nodes;
mod own_tables;
mod servers;
mod tables;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;

use crate::pair::{BJ, Pair};
use crate::statements::command;
use cases::Typed::{self, Command, Create, Everywhere, Run, SkipAndCopy, Statement, Unlogged, With, Words};
use cases::{CASES, Case};

on_both_flavours! {
    what_a_stopped_direction_advises_ends_the_stop
}

async fn what_a_stopped_direction_advises_ends_the_stop(flavour: Flavour) {
    let is_here = |case: &&Case| case.only.is_none_or(|only| only == flavour);
    let cases: Vec<&Case> = CASES.iter().filter(is_here).collect();
    let mut channels = String::new();
    for Case { name, two_ways, .. } in &cases {
        let ends = match two_ways {
            true => "between = [\"sh.main\", \"bj.main\"]",
            false => "from = \"sh.main\"\nto = \"bj.main\"\nconflict = \"none\"",
        };
        channels += &format!("[channels.{name}]\n{ends}\ntables = [\"{name}.*\"]\nshards = 1\n");
    }
    let mut pair = Pair::bare([flavour; 2], &channels).await;
    for Case { name, source, target, .. } in &cases {
        for (server, create) in [(&pair.sh, source), (&pair.bj, target)] {
            server.execute(&format!("CREATE DATABASE `{name}`; USE `{name}`; {create}")).await;
        }
    }
    pair.deployment.accept(&["not-transactional", "key-differs"]);
    pair.deployment.start_all().await;
    for Case { name, write, .. } in &cases {
        pair.sh.execute(&format!("USE {name}; {write}")).await;
    }
    let turns = cases.iter().map(|case| case.advice.len()).max().unwrap_or_default();
    for turn in 0..turns {
        for case in &cases {
            if let Some((code, words, typed)) = case.advice.get(turn) {
                let reason = pair.stop_of(case.name, *code, &[*words]).await;
                follow(&pair, case.name, &reason, *typed).await;
            }
        }
    }
    for Case { name, after, .. } in &cases {
        pair.sh.execute(&format!("USE {name}; {after}")).await;
    }
    for Case { name, columns, .. } in &cases {
        let rows = format!("SELECT {columns} FROM {name}.t ORDER BY 1");
        wait_until(PATIENCE, &rows, async || {
            let (sh, bj) = (pair.sh.text(&rows).await, pair.bj.text(&rows).await);
            if sh == bj && !sh.is_empty() { Ok(()) } else { Err(format!("{sh:?} and {bj:?}")) }
        })
        .await;
        pair.deployment.wait_state(BJ, name, "sh.main", ChannelState::Running).await;
    }
}

/// Types what the reason says.
async fn follow(pair: &Pair, name: &str, reason: &str, typed: Typed) {
    assert!(!reason.contains('\n'), "{reason}");
    let at_target = async |sql: &str| pair.bj.execute(&format!("USE {name}; {sql}")).await;
    let between = |from: &str, to: &str| -> String {
        let (_, behind) = reason.split_once(from).unwrap_or_else(|| panic!("'{from}' in {reason}"));
        behind.split_once(to).unwrap_or_else(|| panic!("'{to}' in {reason}")).0.to_owned()
    };
    match typed {
        Statement => at_target(&between("this on that server: ", "; Weft then continues")).await,
        With(from, sql) => at_target(&sql.replace("{}", &between(from, ", as "))).await,
        Words(sql) => at_target(sql).await,
        Unlogged(sql) => at_target(&format!("SET sql_log_bin = 0; {sql}")).await,
        Create => {
            pair.bj.execute(&format!("CREATE DATABASE IF NOT EXISTS {name}")).await;
            let created: Vec<(String, String)> = pair.sh.query(&format!("SHOW CREATE TABLE {name}.t")).await;
            at_target(&created[0].1).await;
        }
        Everywhere(sql) => {
            at_target(sql).await;
            pair.sh.execute(&format!("USE {name}; {sql}")).await;
        }
        Run => {
            at_target(&between("run this at bj.main: ", "; then run weft ")).await;
            command(pair, &between("; then run weft ", ". "));
        }
        Command => command(pair, &between("; then run weft ", ". ")),
        SkipAndCopy => {
            command(pair, &format!("channel skip {name} --to bj.main"));
            command(pair, &format!("copy start {name} --to bj.main --table {name}.t --right sh.main"));
        }
    }
}

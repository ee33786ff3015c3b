//! Tests of the conflict resolver: single cases, and random runs of models with two and three sites.

mod cases;
mod model;

use model::{Rules, run, run_apart, run_in_turn};

/// In any order of writes, deliveries, resolver runs, lost webhook replies and crashes, all sites end up with
/// the same row. It is the last row that some site has written, no conflict is open, and there were no more
/// resolver writes than conflicts.
#[test]
fn any_interleaving_ends_equal_and_the_verdict_stands() {
    run_worlds(run, &[Rules::Column, Rules::SitePriority, Rules::Webhook]);
}

/// Sites that all get the wrong row are equal too, so this checks which row stays.
#[test]
fn the_last_write_of_the_first_site_stays_whatever_was_decided_before() {
    run_worlds(run_apart, &[Rules::SitePriority]);
}

#[test]
fn no_verdict_keeps_a_row_that_its_own_site_has_changed_since() {
    run_worlds(run_apart, &[Rules::Column, Rules::Webhook]);
}

#[test]
fn no_rule_undoes_a_write_that_has_seen_all_before_it() {
    run_worlds(run_in_turn, &[Rules::Column, Rules::SitePriority, Rules::Webhook]);
}

/// `run` counts what its world has put to the test.
fn run_worlds(run: fn(u64, usize, Rules) -> usize, rules: &[Rules]) {
    let count =
        std::env::var("WEFT_SEEDS").map_or(2_000, |count| count.parse().expect("WEFT_SEEDS is a number"));
    let seeds = match std::env::var("WEFT_SEED") {
        Ok(seed) => {
            let seed: u64 = seed.parse().expect("WEFT_SEED is a number");
            seed..seed + 1
        }
        Err(_) => 0..count,
    };
    let mut tested = 0;
    for seed in seeds.clone() {
        for sites in [2, 3] {
            tested += rules.iter().map(|rules| run(seed, sites, *rules)).sum::<usize>();
        }
    }
    assert!(seeds.end - seeds.start == 1 || tested > 1_000, "only {tested} conflicts show nothing");
}

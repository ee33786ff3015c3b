//! A seeded model of a global binlog, which drives the real order, checkpoints and release rules.
//!
//! Shards with row locks run local and XA transfers, while mergers on three nodes crash, lose power and outlive their
//! replacements. Promotions lose barriers. One shard joins, takes over another's rows, and that one leaves. Each mutation
//! breaks one rule or assumption outside the product, and an oracle must notice it.
//!
//! `WEFT_SEED=17` repeats one run, and `WEFT_SEEDS=30000` runs more.

mod shards;
mod site;
mod world;

use world::{Mutation, World};

fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number =
        |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("it is a number"));
    number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(usual), |seed| seed..seed + 1)
}

#[test]
fn the_log_keeps_its_guarantees_through_crashes_promotions_and_a_split() {
    let (mut rewinds, mut terms) = (0, 0);
    for seed in seeds(150) {
        let mut world = World::new(seed, None);
        if let Err(failure) = world.run() {
            panic!("WEFT_SEED={seed}: {failure}");
        }
        (rewinds, terms) = (rewinds + world.site.rewinds, terms + world.site.terms);
    }
    println!("{terms} terms, {rewinds} rewinds");
    assert!(seeds(150).count() < 100 || rewinds > 0 && terms > 0, "no run overflowed its queues");
}

#[test]
fn each_broken_rule_is_noticed() {
    let unnoticed = Mutation::ALL.into_iter().filter(|mutation| {
        let failure =
            (0..2_000).find_map(|seed| Some((seed, World::new(seed, Some(*mutation)).run().err()?)));
        println!("{mutation:?}: {failure:?}");
        failure.is_none()
    });
    assert_eq!(unnoticed.collect::<Vec<_>>(), []);
}

/// The application misuses XA, so sums may be wrong. Every commit must still appear once.
#[test]
fn skip_ends_every_circular_wait_without_losing_or_repeating_a_commit() {
    let mut skips = 0;
    for seed in seeds(150) {
        let mut world = World::new(seed, Some(Mutation::ReusedXids));
        world.site.skips_circles = true;
        if let Err(failure) = world.run() {
            panic!("WEFT_SEED={seed}: {failure}");
        }
        skips += world.site.skips;
    }
    assert!(seeds(150).count() < 100 || skips > 0, "no waits were circular");
}

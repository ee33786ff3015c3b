//! A seeded model of the sync gateway's reads: paged snapshots, merged changes, offsets, listeners and memberships. It drives
//! the real window, shapes and offsets. `WEFT_SEED` repeats one schedule, and `WEFT_SEEDS` sets how many are run.

mod client;
mod fixture;
mod rules;
mod world;

use std::ops::Range;

use client::{Step, run};

fn seeds() -> Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    number("WEFT_SEED").map_or_else(|| 0..number("WEFT_SEEDS").unwrap_or(600), |seed| seed..seed + 1)
}

#[test]
fn clients_have_the_rows_of_their_position_whatever_the_schedule() {
    let outcome = |seed| run(seed, None).unwrap_or_else(|wrong| panic!("WEFT_SEED={seed}: {wrong}"));
    let compared: usize = seeds().map(outcome).sum();
    assert!(compared >= 3 * (seeds().count() - 1), "the polling client was complete only {compared} times");
}

#[test]
fn the_model_notices_each_step_that_is_left_out() {
    for step in [Step::Barrier, Step::Fence, Step::ShapeCheck, Step::GtidCheck, Step::WaitForLaggingNode] {
        assert!((0..3_000).any(|seed| run(seed, Some(step)).is_err()), "no schedule needs {step:?}");
    }
}

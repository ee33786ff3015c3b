//! Runs the [simulation of a global binlog](cluster_tests::sim::global). `WEFT_SEED=17` repeats one run, and
//! `WEFT_SEEDS=3000` runs more.

#[test]
fn the_simulated_log_is_correct_through_kills_losses_of_power_and_rival_mergers() {
    let number =
        |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("it is a number"));
    for seed in number("WEFT_SEED").map_or(0..number("WEFT_SEEDS").unwrap_or(6), |seed| seed..seed + 1) {
        let files = cluster_tests::sim::global::run(seed)
            .unwrap_or_else(|failure| panic!("WEFT_SEED={seed}: {failure}"));
        assert!(files > 3, "WEFT_SEED={seed}: the log has only {files} files");
    }
}

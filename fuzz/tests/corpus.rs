//! Runs every fuzz target on its corpus and on seeded mutations of it. This works on the stable toolchain,
//! without a fuzzer.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// Of each target.
const MUTATIONS: usize = 5_000;

fn entries(directory: &Path) -> Vec<PathBuf> {
    let listed =
        std::fs::read_dir(directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut paths: Vec<PathBuf> = listed.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    paths
}

fn here(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

#[test]
fn every_input_of_the_corpus_passes() {
    for target in weft_fuzz::TARGETS {
        let inputs = entries(&here("corpus").join(target.name));
        assert!(inputs.len() > 2, "{} has next to no corpus", target.name);
        for input in inputs {
            let data = std::fs::read(&input).expect("a readable input");
            println!("{}", input.display());
            weft_fuzz::run(target.name, &data);
        }
    }
}

/// Changes, cuts out or puts in a few bytes; `other` is another input of the same target.
fn mutate(data: &mut Vec<u8>, other: &[u8], random: &mut StdRng) {
    /// Where lengths and counts change their sign or their encoding.
    const EDGES: [u8; 8] = [0, 1, 0x7f, 0x80, 0xfb, 0xfc, 0xfe, 0xff];
    let mut stretch = |of: &[u8], most: usize| {
        let at = random.random_range(0..=of.len());
        at..of.len().min(at + random.random_range(1..=most))
    };
    let (short, long, foreign) = (stretch(data, 4), stretch(data, 64), stretch(other, 64));
    match random.random_range(0..8) {
        0 | 1 => data[short].iter_mut().take(1).for_each(|byte| *byte ^= 1 << random.random_range(0..8)),
        2 | 3 => data[short].fill(EDGES[random.random_range(0..EDGES.len())]),
        4 => random.fill(&mut data[short]),
        5 => drop(data.drain(long)),
        6 => drop(data.splice(short, other[foreign].iter().copied())),
        _ => data.truncate(long.start),
    }
}

#[test]
fn mutations_of_the_corpus_pass() {
    let seed = std::env::var("WEFT_SEED").map_or(1, |seed| seed.parse().expect("WEFT_SEED is a number"));
    for target in weft_fuzz::TARGETS {
        let read = |input| std::fs::read(input).expect("a readable input");
        let inputs: Vec<Vec<u8>> = entries(&here("corpus").join(target.name)).into_iter().map(read).collect();
        let mut random = StdRng::seed_from_u64(seed);
        for mut data in inputs.iter().cycle().take(MUTATIONS).cloned() {
            for _ in 0..random.random_range(1..4) {
                mutate(&mut data, inputs.choose(&mut random).expect("there is a corpus"), &mut random);
            }
            if std::panic::catch_unwind(|| weft_fuzz::run(target.name, &data)).is_err() {
                let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{}-{seed}", target.name));
                std::fs::write(&kept, data).expect("the build's directory can be written");
                panic!("{} fails with WEFT_SEED={seed}; the input is in {}", target.name, kept.display());
            }
        }
    }
}

#[test]
fn every_target_has_a_program_and_a_corpus() {
    let names: BTreeSet<String> = weft_fuzz::TARGETS.iter().map(|target| target.name.to_owned()).collect();
    let stems = |directory: &str| -> BTreeSet<String> {
        let stem = |path: PathBuf| path.file_stem().expect("a name").to_string_lossy().into_owned();
        entries(&here(directory)).into_iter().map(stem).collect()
    };
    assert_eq!(stems("fuzz_targets"), names);
    assert_eq!(stems("corpus"), names);
}

#[test]
fn memory_that_the_input_does_not_explain_is_noticed() {
    let announced = [0, 0, 0, 0, 4, 0, 0, 0];
    let kept = std::panic::catch_unwind(|| weft_fuzz::run("peer", &announced));
    assert!(kept.is_ok(), "a length that is only announced reserves nothing");
    let greedy =
        std::panic::catch_unwind(|| weft_fuzz::held_within(100, || drop(Vec::<u8>::with_capacity(101))));
    assert!(greedy.is_err());
}

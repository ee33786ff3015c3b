//! Runs a series of differential test cases, chosen by environment variables, and shrinks and reports the
//! first one that fails.

use std::time::{Duration, Instant};

use super::case::{Case, Channel, RemovedParts};
use super::generate;
use super::report::{Difference, script};
use super::rig::{CaseCounts, TestRig};
use super::shrink::{Limits, shrink};
use crate::servers::Flavour;
use crate::unjudged;

const SHRINKING: Limits = Limits { tries_max: 300, time_max: Duration::from_secs(120) };
/// A race may need more than one run to appear.
const RUNS_A_TRY: u32 = 2;

/// Which cases.
#[derive(Debug, Clone)]
pub struct CaseRounds {
    first_seed: u64,
    until: Until,
    /// How often each case runs, because a race does not appear every time.
    times: u64,
    /// From one seed to the next.
    step: usize,
    /// Cases with other channels are skipped.
    channels: Vec<Channel>,
}

#[derive(Debug, Clone, Copy)]
enum Until {
    Count(u64),
    Passed(Duration),
}

impl CaseRounds {
    /// `WEFT_SEED` alone is one case. `WEFT_ROUNDS` is so many, `WEFT_SECONDS` as many as begin within
    /// that time, from `WEFT_SEED` or 1 on. Without any of them it is `count` from 1 on. `WEFT_TIMES` says
    /// how often each of them runs, `WEFT_CHANNELS` of which channels they are to be, `WEFT_STEP` how far their seeds are apart.
    pub fn from_environment(count: u64) -> CaseRounds {
        let number = |name: &str| {
            std::env::var(name).ok().map(|text| match text.parse() {
                Ok(number) => number,
                Err(_) => panic!("{name} is a number, not {text:?}"),
            })
        };
        let seed = number("WEFT_SEED");
        let until = match (number("WEFT_SECONDS"), number("WEFT_ROUNDS")) {
            (Some(seconds), _) => Until::Passed(Duration::from_secs(seconds)),
            (None, Some(rounds)) => Until::Count(rounds),
            (None, None) => Until::Count(if seed.is_some() { 1 } else { count }),
        };
        let all = [Channel::OF_TWO, Channel::OF_THREE].concat();
        let named = |name: &str| {
            let channel = all.iter().copied().find(|channel| channel.name == name);
            channel.unwrap_or_else(|| {
                panic!(
                    "WEFT_CHANNELS: {name:?} is none of {:?}",
                    Vec::from_iter(all.iter().map(|one| one.name))
                )
            })
        };
        let channels =
            std::env::var("WEFT_CHANNELS").map_or(all.clone(), |names| names.split(',').map(named).collect());
        CaseRounds {
            first_seed: seed.unwrap_or(1),
            until,
            channels,
            times: number("WEFT_TIMES").unwrap_or(1),
            step: number("WEFT_STEP").unwrap_or(1) as usize,
        }
    }

    fn seeds(&self, began: Instant) -> impl Iterator<Item = u64> {
        let seeds = (self.first_seed..).step_by(self.step).take_while(move |seed| match self.until {
            Until::Count(count) => seed - self.first_seed < count * self.step as u64,
            Until::Passed(time) => began.elapsed() < time,
        });
        seeds.flat_map(move |seed| (0..self.times).map(move |_| seed))
    }
}

/// Runs them, and prints what they came to.
///
/// # Panics
/// At the first difference, with the seed and the smallest case found that has it.
pub async fn run(flavours: [Flavour; 2], rounds: CaseRounds, test: &str) {
    run_cases(generate::case, Channel::OF_TWO, flavours, rounds, test).await;
}

/// The same of cases whose sides alter their tables at different times.
///
/// # Panics
/// As [`run`].
pub async fn run_altered(flavours: [Flavour; 2], rounds: CaseRounds, test: &str) {
    run_cases(generate::altered, Channel::OF_TWO, flavours, rounds, test).await;
}

/// The same on three sides, of both kinds of cases.
///
/// # Panics
/// As [`run`].
pub async fn run_on_three(flavours: [Flavour; 2], rounds: CaseRounds, test: &str) {
    let draw = |seed: u64, channels: &[Channel], flavours| {
        let draw = if seed.is_multiple_of(4) { generate::case } else { generate::altered };
        draw(seed, channels, flavours)
    };
    run_cases(draw, Channel::OF_THREE, flavours, rounds, test).await;
}

async fn run_cases(
    draw: fn(u64, &[Channel], [Flavour; 2]) -> Case,
    channels: &[Channel],
    flavours: [Flavour; 2],
    rounds: CaseRounds,
    test: &str,
) {
    let chosen: Vec<Channel> =
        channels.iter().copied().filter(|channel| rounds.channels.contains(channel)).collect();
    if chosen.is_empty() {
        return;
    }
    let mut rig = TestRig::start(&chosen, flavours).await;
    let began = Instant::now();
    let mut total = CaseCounts::default();
    let cases = rounds.seeds(began).map(|seed| draw(seed, channels, flavours));
    for case in cases.filter(|case| rounds.channels.contains(&case.channel)) {
        if !rig.can_run(&case) {
            continue;
        }
        if rig.is_full() {
            verify(&rig);
            rig = rig.another().await;
        }
        match rig.run(&case, &RemovedParts::new()).await {
            Ok(ran) => total += ran,
            Err(difference) => fail(rig, &case, difference, test).await,
        }
    }
    verify(&rig);
    let CaseCounts { cases, statements, refused, rows, winners_unjudged, writers_unjudged } = total;
    eprintln!(
        "{cases} cases in {:.1} s: {statements} statements, {refused} of them refused; {rows} rows compared; \
         {} cases not fully judged",
        began.elapsed().as_secs_f32(),
        winners_unjudged + writers_unjudged
    );
    assert!(refused * 2 < statements, "the servers refused too many statements for the run to show anything");
    // Somebody who repeats one seed has not chosen it for its rows, and gets the same case every time.
    if matches!(rounds.until, Until::Count(1)) {
        return;
    }
    assert!(rows > 0, "no rows were compared");
    for (oracle, skipped) in
        [("the oracle for winners", winners_unjudged), ("the oracle for single writers", writers_unjudged)]
    {
        unjudged::check_few(oracle, skipped, cases).unwrap_or_else(|problem| panic!("{problem}"));
    }
}

fn verify(rig: &TestRig) {
    if let Err(difference) = rig.verify() {
        panic!("{difference}the name of a table begins with its seed");
    }
}

async fn fail(mut rig: TestRig, case: &Case, first: Difference, test: &str) -> ! {
    let names: Vec<String> = (0..case.tables.len()).map(|at| format!("t{at}")).collect();
    let again = format!("again: WEFT_SEED={} make one TEST=differential::{test}", case.seed);
    if !first.shrinks() || std::env::var_os("WEFT_WHOLE").is_some() {
        panic!("seed {}: {first}\n{}\n{again}", case.seed, script(case, &RemovedParts::new(), &names));
    }
    // What depends on timing may not come again, and the smaller cases fill the logs.
    eprintln!("seed {}: {first}{again}\n{}now without what it does not need …", case.seed, rig.logs());
    rig.hurry();
    let mut is_stall = first.is_stall();
    let mut last = first.clone();
    let out = shrink(
        &case.parts_from_large_to_small(),
        SHRINKING,
        |out| script(case, out, &names),
        async |out| {
            for _ in 0..RUNS_A_TRY {
                if is_stall && !rig.go_on().await {
                    rig = rig.another().await;
                    rig.hurry();
                }
                let ran = rig.run(case, out).await;
                is_stall = ran.as_ref().is_err_and(Difference::is_stall);
                if let Err(difference) = ran
                    && difference.kind() == first.kind()
                {
                    last = difference;
                    return true;
                }
            }
            false
        },
    )
    .await;
    panic!("seed {}: {first}\n{}\n{last}\n{again}", case.seed, script(case, &out, &names));
}

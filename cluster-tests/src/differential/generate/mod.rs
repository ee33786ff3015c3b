//! Generates a random differential test case from a seed: its channel, tables, DDL and writes.

mod alters;
mod complications;
mod concurrent_writes;
mod tables;
mod writes;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

pub use alters::altered;

use super::case::{Case, CasePart, CasePhase, CaseRows, CaseTopology, Channel, Path, Side};
use crate::servers::Flavour;

/// How many tables, phases and transactions a case has at most. Small: a case is to take a fraction of
/// a second, and one that fails is to be read.
const TABLES_MAX: usize = 2;
const PHASES_MAX: usize = 3;
const TRANSACTIONS_MAX: usize = 12;
/// One in this many seeds gives a case with [very large values](Case::has_huge_values), which takes as long as ten
/// others.
const SEEDS_A_TIGHT_CASE: u64 = 61;

/// The source of all choices of a case.
struct CaseRandom {
    random: StdRng,
    parts: u32,
}

impl CaseRandom {
    fn new(seed: u64) -> CaseRandom {
        CaseRandom { random: StdRng::seed_from_u64(seed), parts: 0 }
    }

    fn part(&mut self) -> CasePart {
        self.parts += 1;
        CasePart(self.parts)
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random.random_range(0..100) < percent
    }

    fn up_to(&mut self, most: usize) -> usize {
        self.random.random_range(1..=most)
    }

    fn one<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        of.choose(&mut self.random).expect("there is something to choose from")
    }

    fn has_own_column(&mut self, channel: Channel) -> bool {
        channel.ways == CaseTopology::One && !channel.replicates_ddl() && self.chance(40)
    }

    /// In which the sides alter their tables. A statement that is to be replicated is run at a source.
    fn order(&mut self, channel: Channel) -> Vec<Side> {
        let mut sides = channel.ways.sides().to_vec();
        if !channel.orders_ddl() {
            sides.shuffle(&mut self.random);
        }
        sides
    }
}

fn zone(seed: u64) -> &'static str {
    ["+00:00", "+08:00", "-03:30"][(seed % 3) as usize]
}

fn has_huge_values(seed: u64) -> bool {
    seed.is_multiple_of(SEEDS_A_TIGHT_CASE)
}

/// The case of this seed, in one of these channels over servers of these flavours. The same seed gives the same case.
pub fn case(seed: u64, channels: &[Channel], flavours: [Flavour; 2]) -> Case {
    let mut dice = CaseRandom::new(seed);
    let channel = *dice.one(channels);
    let ways = channel.ways;
    let path = *dice.one(&[Path::Replay, Path::Sql]);
    let mut tables: Vec<_> =
        (0..dice.up_to(TABLES_MAX)).map(|_| tables::table(&mut dice, channel, flavours)).collect();
    if has_huge_values(seed) {
        tables[0].columns.push(tables::vast(&mut dice));
    }
    tables::relate(&mut dice, &mut tables, flavours);
    let phases = dice.up_to(PHASES_MAX);
    let mut altered: Vec<_> =
        (1..phases).map(|phase| tables::ddl(&mut dice, &mut tables, phase, flavours)).collect();
    altered.insert(0, Vec::new());
    for ddl in altered.iter().flatten() {
        tables::distrust_index(&mut tables[ddl.table], flavours);
    }
    let writers =
        if dice.chance(30) { std::slice::from_ref(dice.one(ways.sources())) } else { ways.sources() };
    let phases = altered.into_iter().enumerate().map(|(phase, ddl)| {
        // A row that is on its way while columns come and go ends alike only where nobody else writes.
        let quiet = ways != CaseTopology::One || ddl.iter().any(tables::needs_quiet) || dice.chance(50);
        let order = dice.order(channel);
        let mut writes = Side::ALL.map(|_| Vec::new());
        for side in writers {
            let count = dice.up_to(TRANSACTIONS_MAX);
            writes[*side as usize] =
                (0..count).map(|_| writes::transaction(&mut dice, &tables, phase)).collect();
        }
        CasePhase {
            ddl,
            early: order.len(),
            ahead: Vec::new(),
            lingers: false,
            order,
            brought: channel.replicates_ddl(),
            quiet: quiet && !channel.orders_ddl(),
            unread: false,
            killed: None,
            pause: Duration::ZERO,
            writes,
        }
    });
    let mut phases: Vec<CasePhase> = phases.collect();
    let old_rows = writes::old_rows(&mut dice, &tables, CaseRows::Shared, ways);
    complications::add_complications(&mut dice, &mut phases, ways);
    // Rows are then read with the keys that the next `ALTER` has left, and written to a table that is still without it.
    for phase in phases.iter_mut().rev().skip(1).filter(|phase| phase.killed.is_none()) {
        phase.unread = channel.orders_ddl() && dice.chance(50);
    }
    // Elsewhere the ends of a TIMESTAMP are out of range, and MariaDB keeps their fraction: a time that no MySQL holds.
    let zone = if flavours[0] == flavours[1] { zone(seed) } else { zone(0) };
    let (rows, has_own_column) = (CaseRows::Shared, dice.has_own_column(channel));
    let case = Case {
        seed,
        zone,
        channel,
        path,
        rows,
        tables,
        old_rows,
        has_plain_values: false,
        has_own_column,
        phases,
        parts: dice.parts,
    };
    concurrent_writes::contest(&mut dice, case)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::case::RemovedParts;
    use crate::differential::case::schema::Table;

    const MARIADB: [Flavour; 2] = [Flavour::MariaDb; 2];

    fn text(case: &Case, out: &RemovedParts) -> Vec<String> {
        let names: Vec<String> = (0..case.tables.len()).map(|table| format!("t{table}")).collect();
        let phases = 0..case.phases.len();
        phases
            .flat_map(|phase| Side::ALL.map(|side| case.writes(phase, side, out, &names)))
            .flatten()
            .flatten()
            .collect()
    }

    #[test]
    fn a_seed_gives_the_same_case_again_and_another_one_another() {
        let of = |seed| text(&case(seed, Channel::OF_TWO, MARIADB), &RemovedParts::new());
        assert_eq!(of(1), of(1));
        assert_ne!(of(1), of(2));
    }

    #[test]
    fn a_case_without_any_of_its_parts_is_empty() {
        for seed in 0..50 {
            let case = case(seed, Channel::OF_TWO, MARIADB);
            let all: RemovedParts = case.parts_from_large_to_small().into_iter().flatten().collect();
            assert!(!text(&case, &RemovedParts::new()).is_empty());
            assert_eq!(text(&case, &all), Vec::<String>::new());
        }
    }

    #[test]
    fn all_kinds_of_cases_are_drawn() {
        let cases: Vec<Case> = (0..400).map(|seed| case(seed, Channel::OF_TWO, MARIADB)).collect();
        let all: String = cases.iter().flat_map(|case| text(case, &RemovedParts::new())).collect();
        for word in [
            "REPLACE",
            "ON DUPLICATE",
            "IGNORE",
            "DELETE",
            "SAVEPOINT",
            "ROLLBACK",
            "SET @a",
            "id = id + ",
            "LIMIT",
            "ballast",
            "XA PREPARE",
            "most",
            "parent",
            tables::WORDS,
        ] {
            assert!(all.contains(word), "{word}");
        }
        for &channel in Channel::OF_TWO {
            for path in [Path::Replay, Path::Sql] {
                assert!(cases.iter().any(|case| (case.channel, case.path) == (channel, path)));
            }
        }
        for channel in Channel::OF_TWO.iter().filter(|channel| channel.precedence().is_some()) {
            assert!(cases.iter().any(|case| (case.channel, case.rows) == (*channel, CaseRows::Contested)));
        }
        assert!(cases.iter().any(|case| case.phases[0].killed.is_some()));
        let large = |table: &Table| table.columns.iter().any(|column| column.name == tables::LARGE);
        assert!(cases.iter().any(|case| case.tables.iter().any(large)));
        let searched = |table: &Table| table.columns.iter().any(|column| column.shown.contains("MATCH"));
        let alters_searched = |case: &Case| {
            case.phases.iter().flat_map(|phase| &phase.ddl).any(|ddl| searched(&case.tables[ddl.table]))
        };
        assert!(cases.iter().any(alters_searched));
        assert!(cases.iter().any(|case| case.writer() == Some(Side::Bj)));
        assert!(cases.iter().any(|case| case.writer().is_none()));
        assert!(cases.iter().any(Case::has_huge_values) && cases.iter().any(|case| case.has_own_column));
    }
}

//! Generates differential test cases in which the sites alter a table at different times, or while no node
//! runs.

use std::time::Duration;

use rand::Rng;
use rand::seq::SliceRandom;

use super::concurrent_writes::contest;
use super::tables::{integer, vast};
use super::{CaseRandom, complications, has_huge_values, writes, zone};
use crate::differential::case::schema::{CaseColumn, Ddl, Table, TableChange};
use crate::differential::case::{
    Case, CasePhase, CaseRows, CaseTopology, Channel, Path, Precedence, RemovedParts, Side, Transaction,
};
use crate::servers::Flavour;

const PHASES: usize = 3;
const TRANSACTIONS_MAX: usize = 8;
const COUNTS_MAX: usize = 50;
const COLUMNS_MAX: usize = 3;
/// The number of columns of a wide table. There are hundreds of pairs of types, so one pair for each case
/// would hardly ever reach a rare code path.
const MANY_COLUMNS: usize = 30;
const PAUSES_MS: [u64; 4] = [0, 3, 8, 20];

/// Types between which a column can be converted, and values that all of them can hold.
struct ConvertibleTypes {
    types: &'static [&'static str],
    values: &'static [&'static str],
    /// What one of the types alone holds.
    finer: &'static [(&'static str, &'static str)],
    only: Option<Flavour>,
}

const fn family(types: &'static [&'static str], values: &'static [&'static str]) -> ConvertibleTypes {
    ConvertibleTypes { types, values, finer: &[], only: None }
}

const FAMILIES: &[ConvertibleTypes] = &[
    ConvertibleTypes {
        finer: &[("DECIMAL(20,6)", "1.123456"), ("BIGINT", "5000000000"), ("DOUBLE", "0.1")],
        ..family(
            &[
                "TINYINT",
                "SMALLINT",
                "MEDIUMINT",
                "INT",
                "BIGINT",
                "INT UNSIGNED",
                "BIGINT UNSIGNED",
                "DECIMAL(10,2)",
                "DECIMAL(20,6)",
                "FLOAT",
                "DOUBLE",
                "VARCHAR(30)",
            ],
            &["0", "1", "5", "100"],
        )
    },
    ConvertibleTypes {
        finer: &[
            ("VARCHAR(300)", "'東京'"),
            ("TEXT", "'a longer text than others hold'"),
            ("ENUM('new','done','open','é')", "'new'"),
        ],
        ..family(
            &[
                "CHAR(10)",
                "VARCHAR(20)",
                "VARCHAR(300)",
                "TEXT",
                "VARCHAR(20) CHARACTER SET latin1",
                "ENUM('open','done','é')",
                "ENUM('new','done','open','é')",
                "ENUM('é','open','new','done') CHARACTER SET latin1",
            ],
            &["'open'", "'done'", "'é'"],
        )
    },
    family(
        &["SET('a','b')", "SET('b','c','a')", "SET('x','a','b') CHARACTER SET latin1"],
        &["'a'", "'b'", "'a,b'", "''"],
    ),
    family(&["BIT(8)", "BIT(20)", "INT", "BIGINT"], &["0", "1", "77"]),
    family(&["VARBINARY(20)", "VARBINARY(300)", "BLOB", "VARCHAR(20)"], &["''", "'abc'", "'x y'"]),
    ConvertibleTypes {
        finer: &[("DATETIME(3)", "'2024-02-03 04:05:06.789'")],
        ..family(
            &["DATE", "DATETIME", "DATETIME(3)", "TIMESTAMP NULL", "TIMESTAMP(3) NULL"],
            &["'2024-02-03'", "'1999-12-31'"],
        )
    },
    family(&["TIME", "TIME(3)", "TIME(6)"], &["'00:00:00'", "'-10:11:12'"]),
    family(&["YEAR", "INT", "SMALLINT"], &["1999", "2026"]),
    ConvertibleTypes {
        only: Some(Flavour::MariaDb),
        ..family(
            &["UUID", "CHAR(36)"],
            &["'123e4567-e89b-12d3-a456-426655440000'", "'00000000-0000-0000-0000-000000000001'"],
        )
    },
];

fn is_on(family: &ConvertibleTypes, flavours: [Flavour; 2]) -> bool {
    family.only.is_none_or(|only| flavours == [only; 2])
}

fn column(dice: &mut CaseRandom, name: String, flavours: [Flavour; 2]) -> CaseColumn {
    let families = FAMILIES.iter().filter(|family| is_on(family, flavours));
    let types: Vec<(&ConvertibleTypes, &str)> =
        families.flat_map(|family| family.types.iter().map(move |one| (family, *one))).collect();
    let (family, definition) = *dice.one(&types);
    CaseColumn {
        part: dice.part(),
        // Each flavour has its own way with bytes that are no UTF-8; in latin1 all are characters.
        shown: format!(
            "IF(CHARSET({name}) = 'binary', CAST(CONVERT({name} USING latin1) AS CHAR), CAST({name} AS CHAR))"
        ),
        name,
        definition: definition.to_owned(),
        values: family.values.iter().map(|value| (*value).to_owned()).collect(),
        phases: 0..usize::MAX,
        later: None,
        renamed: None,
    }
}

/// A case of this seed, in one of these channels over servers of these flavours.
pub fn altered(seed: u64, channels: &[Channel], flavours: [Flavour; 2]) -> Case {
    let mut dice = CaseRandom::new(seed);
    let channel = *dice.one(channels);
    let rows = match channel.ways {
        CaseTopology::One => CaseRows::Own,
        _ if channel.has_sums() && dice.chance(70) => CaseRows::Counted,
        _ if channel.precedence() == Some(Precedence::WrittenLast) || dice.chance(50) => CaseRows::Shared,
        _ => CaseRows::Own,
    };
    let path = *dice.one(&[Path::Replay, Path::Sql]);
    let mut columns = vec![
        integer(&mut dice, "id", "INT NOT NULL", 6),
        integer(&mut dice, "n", channel.definition_of_n(), 5),
    ];
    let is_wide = !has_huge_values(seed) && dice.chance(25);
    for at in 0..if is_wide { MANY_COLUMNS } else { dice.up_to(COLUMNS_MAX) } {
        columns.push(column(&mut dice, format!("c{at}"), flavours));
    }
    if has_huge_values(seed) {
        columns.push(vast(&mut dice));
    }
    let mut primary_key = vec![0];
    if rows == CaseRows::Own {
        primary_key.insert(0, columns.len());
        columns.push(integer(&mut dice, "owner", "INT NOT NULL", 1));
    }
    let part = dice.part();
    let table = Table { part, columns, primary_key, keys: Vec::new(), dropped: RemovedParts::new() };
    let mut tables = vec![table];
    let mut altered: Vec<Vec<Ddl>> = vec![Vec::new()];
    altered.extend((1..PHASES).map(|phase| migration(&mut dice, &mut tables[0], phase, channel, flavours)));
    let mut was_unread = false;
    let phases = altered.into_iter().enumerate().map(|(phase, ddl)| {
        let (order, unread) = (dice.order(channel), dice.chance(15));
        let was_unread = std::mem::replace(&mut was_unread, unread);
        // Of several statements the channel may have brought any number: that changes what a side's own rows hold, and to
        // run them all once more is another migration.
        let is_script = channel.replicates_ddl() && ddl.len() > 1;
        let is_unforeseen = is_script && (rows == CaseRows::Own || unread && !was_unread);
        let apart = phase > 0 && !is_unforeseen && dice.chance(60);
        let early = match apart {
            true if channel.replicates_ddl() => 1,
            true => dice.up_to(order.len() - 1),
            false => order.len(),
        };
        let may_wait = channel.replicates_ddl() && !if apart { unread } else { was_unread };
        let brought = channel.orders_ddl() || may_wait && (is_script || dice.chance(60));
        let mut writes = Side::ALL.map(|_| Vec::new());
        for side in channel.ways.sources() {
            let phase = phase - usize::from(order[early..].contains(side));
            writes[*side as usize] = transactions(&mut dice, &tables, rows, *side, phase);
        }
        let pause = Duration::from_millis(*dice.one(&PAUSES_MS));
        let (ahead, lingers) = (Vec::new(), false);
        CasePhase {
            ddl,
            order,
            brought,
            quiet: false,
            early,
            ahead,
            lingers,
            unread,
            killed: None,
            pause,
            writes,
        }
    });
    let mut phases: Vec<CasePhase> = phases.collect();
    let old_rows = writes::old_rows(&mut dice, &tables, rows, channel.ways);
    // So that they are still without a version when the table is altered.
    if !old_rows[0].is_empty() && dice.chance(60) {
        phases[0].writes = Default::default();
    }
    complications::add_complications(&mut dice, &mut phases, channel.ways);
    // Few: while they linger no row meets an `ALTER` on its way.
    for phase in phases.iter_mut().filter(|phase| phase.early < phase.order.len() && !phase.unread) {
        phase.lingers = dice.chance(15);
    }
    // Own rows are checked at the end, for which their columns have to be there.
    if rows != CaseRows::Own && !channel.replicates_ddl() && dice.chance(50) {
        phases.extend(dropped_in_any_order(&mut dice, &mut tables, rows, channel));
    }
    if has_huge_values(seed) {
        phases.iter_mut().flat_map(|phase| &mut phase.writes).for_each(|all| all.truncate(TRANSACTIONS_MAX));
    }
    let (zone, has_own_column) = (zone(seed), dice.has_own_column(channel));
    let case = Case {
        seed,
        zone,
        channel,
        path,
        rows,
        tables,
        old_rows,
        has_plain_values: true,
        has_own_column,
        phases,
        parts: dice.parts,
    };
    contest(&mut dice, case)
}

/// A last phase, in which each side writes when it has dropped some of several columns; None: there are not several.
fn dropped_in_any_order(
    dice: &mut CaseRandom,
    tables: &mut [Table],
    rows: CaseRows,
    channel: Channel,
) -> Option<CasePhase> {
    let columns = Some(free_columns(&tables[0], PHASES)).filter(|columns| columns.len() > 1)?;
    let mut ddl = Vec::new();
    for at in columns {
        tables[0].columns[at].phases.end = PHASES;
        ddl.push(Ddl { part: dice.part(), table: 0, change: TableChange::DropColumn(at) });
    }
    let (mut ahead, mut writes) = (Vec::new(), Side::ALL.map(|_| Vec::new()));
    for &side in channel.ways.sides() {
        ahead.extend(ddl.iter().map(|ddl| (side, ddl.part)).filter(|_| dice.chance(50)));
        writes[side as usize] = transactions(dice, tables, rows, side, PHASES);
    }
    Some(CasePhase {
        ddl,
        order: dice.order(channel),
        brought: false,
        // What the columns hold is compared while they are there.
        quiet: true,
        early: 0,
        ahead,
        lingers: true,
        unread: false,
        killed: None,
        pause: Duration::from_millis(*dice.one(&PAUSES_MS)),
        writes,
    })
}

/// The statements that alter the table for a phase.
fn migration(
    dice: &mut CaseRandom,
    table: &mut Table,
    phase: usize,
    channel: Channel,
    flavours: [Flavour; 2],
) -> Vec<Ddl> {
    if table.columns.len() > MANY_COLUMNS && dice.chance(70) {
        return retyping(dice, table, phase, channel);
    }
    let Some(first) = ddl(dice, table, phase, channel, flavours) else { return Vec::new() };
    let second = match first.change {
        // The target knows only a column's present default, and nobody sees it give a name away.
        _ if channel.ways == CaseTopology::One && !channel.orders_ddl() => None,
        _ if channel.orders_ddl() && dice.chance(15) => Some(TableChange::Truncate),
        TableChange::AddColumn(at) => another_default(dice, table, at),
        TableChange::DropColumn(at) | TableChange::Rename(at) if dice.chance(40) => {
            let name = table.columns[at].name_in(phase - 1).to_owned();
            Some(add(dice, table, name, phase, flavours))
        }
        _ => None,
    };
    [first].into_iter().chain(second.map(|change| Ddl { part: dice.part(), table: 0, change })).collect()
}

/// Drops a column, and gives most of the others another type.
fn retyping(dice: &mut CaseRandom, table: &mut Table, phase: usize, channel: Channel) -> Vec<Ddl> {
    let mut changes = vec![drop_one(dice, table, phase)];
    for at in free_columns(table, phase) {
        if dice.chance(70) {
            changes.extend(modify(dice, table, at, phase, channel));
        }
    }
    changes.into_iter().map(|change| Ddl { part: dice.part(), table: 0, change }).collect()
}

/// What a side writes while its table is that of a phase.
fn transactions(
    dice: &mut CaseRandom,
    tables: &[Table],
    rows: CaseRows,
    side: Side,
    phase: usize,
) -> Vec<Transaction> {
    let mut all: Vec<Transaction> = if rows == CaseRows::Counted {
        (0..dice.up_to(COUNTS_MAX)).map(|_| writes::upserts(dice, &tables[0], phase)).collect()
    } else {
        (0..dice.up_to(TRANSACTIONS_MAX)).map(|_| writes::transaction(dice, tables, phase)).collect()
    };
    // Where the column is gone already this changes nothing: a mark carries the rows, in the types of this side.
    if let Some(at) = tables[0].columns.iter().position(|column| column.phases.end == phase + 1) {
        all.push(writes::set_alone(dice, &tables[0], at, phase));
    }
    if rows == CaseRows::Own {
        all.extend((0..dice.up_to(COUNTS_MAX)).map(|_| writes::count_up(dice, phase)));
        all[1..].shuffle(&mut dice.random);
        writes::keep_to_own_rows(all.iter_mut().flat_map(|one| &mut one.statements), &tables[0], side);
    }
    all
}

/// The columns that may be altered for a phase.
fn free_columns(table: &Table, phase: usize) -> Vec<usize> {
    let there = |column: &CaseColumn| column.phases.contains(&(phase - 1)) && column.phases.end > phase;
    (2..table.columns.len())
        .filter(|at| there(&table.columns[*at]) && !table.primary_key.contains(at))
        .collect()
}

fn ddl(
    dice: &mut CaseRandom,
    table: &mut Table,
    phase: usize,
    channel: Channel,
    flavours: [Flavour; 2],
) -> Option<Ddl> {
    let free = free_columns(table, phase);
    let change = match dice.random.random_range(0..100) {
        0..45 if !free.is_empty() => {
            let at = *dice.one(&free);
            modify(dice, table, at, phase, channel)?
        }
        45..65 if !free.is_empty() => drop_one(dice, table, phase),
        65..77 if !free.is_empty() => {
            let at = *dice.one(&free);
            let column = table.columns.get_mut(at).filter(|column| column.renamed.is_none())?;
            column.renamed = Some((phase, format!("r{at}")));
            TableChange::Rename(at)
        }
        _ => add(dice, table, format!("c{}", table.columns.len()), phase, flavours),
    };
    Some(Ddl { part: dice.part(), table: 0, change })
}

fn drop_one(dice: &mut CaseRandom, table: &mut Table, phase: usize) -> TableChange {
    let at = *dice.one(&free_columns(table, phase));
    table.columns[at].phases.end = phase;
    TableChange::DropColumn(at)
}

fn add(
    dice: &mut CaseRandom,
    table: &mut Table,
    name: String,
    phase: usize,
    flavours: [Flavour; 2],
) -> TableChange {
    let mut added = column(dice, name, flavours);
    if added.definition == "VARCHAR(20)" || dice.chance(30) {
        (added.definition, added.values) =
            ("VARCHAR(20) DEFAULT 'free'".to_owned(), vec!["'free'".into(), "'paid'".into()]);
    } else if takes_default(&added) && dice.chance(60) {
        added.definition = format!("{} DEFAULT {}", added.definition, dice.one(&added.values));
    }
    added.phases = phase..usize::MAX;
    table.columns.push(added);
    TableChange::AddColumn(table.columns.len() - 1)
}

/// To others MySQL gives one only as an expression.
fn takes_default(column: &CaseColumn) -> bool {
    !["TEXT", "BLOB", "JSON"].iter().any(|kind| column.definition.contains(kind))
}

/// As migrations do: a column is added with one default for the rows that are there, and gets another for new ones.
fn another_default(dice: &mut CaseRandom, table: &Table, at: usize) -> Option<TableChange> {
    let column = &table.columns[at];
    (takes_default(column) && dice.chance(60)).then(|| {
        let default = if dice.chance(50) { "NULL".to_owned() } else { dice.one(&column.values).clone() };
        TableChange::SetDefault(at, default)
    })
}

/// Another type of the column's family; once a column, so that what the new type alone holds stays. None where the channel may
/// have brought it under another's name, while a side wrote that one's values: they are of another family.
fn modify(
    dice: &mut CaseRandom,
    table: &mut Table,
    at: usize,
    phase: usize,
    channel: Channel,
) -> Option<TableChange> {
    let has_taken_a_name = channel.replicates_ddl()
        && channel.ways != CaseTopology::One
        && table.columns[..at].iter().any(|other| other.name == table.columns[at].name);
    let column = &mut table.columns[at];
    let family = FAMILIES.iter().find(|family| {
        family.types.contains(&column.definition.as_str()) && family.values[0] == column.values[0]
    })?;
    if column.later.is_some() || has_taken_a_name {
        return None;
    }
    let others: Vec<&str> = family.types.iter().copied().filter(|one| *one != column.definition).collect();
    let to = *dice.one(&others);
    let finer = family.finer.iter().filter(|(of, _)| *of == to).map(|(_, value)| (*value).to_owned());
    column.later = Some((phase, column.values.iter().cloned().chain(finer).collect()));
    Some(TableChange::Modify(at, to.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many the columns go between in such phases.
    fn pairs_of_types(cases: &[Case], counts: impl Fn(&CasePhase) -> bool) -> usize {
        let mut pairs = std::collections::BTreeSet::new();
        for case in cases {
            for ddl in case.phases.iter().filter(|phase| counts(phase)).flat_map(|phase| &phase.ddl) {
                if let TableChange::Modify(at, to) = &ddl.change {
                    pairs.insert((&case.tables[0].columns[*at].definition, to));
                }
            }
        }
        pairs.len()
    }

    #[test]
    fn sides_alter_apart_and_while_no_node_runs_and_columns_go_between_all_kinds_of_types() {
        let cases: Vec<Case> =
            (0..2000).map(|seed| altered(seed, Channel::OF_TWO, [Flavour::MariaDb; 2])).collect();
        assert!(cases.iter().any(|case| case.phases.iter().any(|phase| phase.early == 1 && phase.unread)));
        for rows in [CaseRows::Shared, CaseRows::Own, CaseRows::Counted] {
            assert!(cases.iter().any(|case| case.channel.has_sums() && case.rows == rows), "{rows:?}");
        }
        for early in [0, 1] {
            let mut phases = cases.iter().flat_map(|case| &case.phases);
            assert!(phases.any(|phase| phase.lingers && phase.early == early), "{early}");
        }
        let pairs = pairs_of_types(&cases, |_| true);
        assert!(pairs > 150, "{pairs}");
    }

    #[test]
    fn the_middle_of_a_chain_has_a_column_less_and_another_type_than_an_end_with_all_kinds_of_types() {
        let chain = &Channel::OF_THREE[..1];
        assert_eq!(chain[0].ways, CaseTopology::Chain);
        let is_drop = |ddl: &Ddl| matches!(ddl.change, TableChange::DropColumn(_));
        let is_ahead = |phase: &CasePhase| {
            let (early, late) = phase.order.split_at(phase.early);
            early.contains(&Side::Bj) && !late.is_empty() && phase.ddl.iter().any(is_drop)
        };
        let cases: Vec<Case> = (0..300).map(|seed| altered(seed, chain, [Flavour::MariaDb; 2])).collect();
        let pairs = pairs_of_types(&cases, is_ahead);
        assert!(pairs > 130, "{pairs}");
    }
}

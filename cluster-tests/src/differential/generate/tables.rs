//! Generates the random tables of a differential test case, with their columns, keys and `ALTER TABLE`
//! statements.

use rand::Rng;

use super::CaseRandom;
use crate::differential::case::schema::{CaseColumn, CaseKey, Ddl, KeyKind, Table, TableChange, VAST};
use crate::differential::case::{CaseTopology, Channel, RemovedParts};
use crate::servers::Flavour;
use crate::types;

const COLUMNS_MAX: usize = 6;
/// Rows have ids below it.
pub(super) const IDS: i32 = 14;
/// A unique column of small numbers, which statements swap.
pub(super) const CODE: &str = "code";

/// A column of values of more than a mebibyte.
pub(super) const LARGE: &str = "large";

/// A column with a FULLTEXT index.
pub(super) const WORDS: &str = "words";

/// Changes of type that keep every value.
const WIDER: [(&str, &str); 7] = [
    ("TINYINT", "SMALLINT"),
    ("SMALLINT", "INT"),
    ("INT", "BIGINT"),
    ("INT UNSIGNED", "BIGINT UNSIGNED"),
    ("VARBINARY(300)", "VARBINARY(400)"),
    ("DATETIME(2)", "DATETIME(4)"),
    ("VARCHAR(60) COLLATE utf8mb4_general_ci", "VARCHAR(70) COLLATE utf8mb4_general_ci"),
];

/// Returns the types that both servers have. It omits types that fit only once in a row, that refer to
/// another column, or that the flavours store differently.
fn pool(flavours: [Flavour; 2], keyed: bool) -> Vec<&'static types::TypeColumn> {
    let across = flavours[0] != flavours[1];
    let own_form =
        |of: &types::TypeColumn| across && (of.definition == "JSON" || of.values.contains(&"-0e0"));
    // Two ways such a table is refused there.
    let unlogged_key = |of: &types::TypeColumn| {
        flavours.contains(&Flavour::MariaDb11) && types::is_generated_key(of.definition)
    };
    types::columns(flavours)
        .map(|(_, column)| column)
        .filter(|column| !column.definition.contains("CHECK") && !column.definition.contains("(4000)"))
        .filter(|column| !own_form(column) && !unlogged_key(column))
        .filter(|column| !keyed || column.key == types::KeyUse::Whole)
        .collect()
}

fn column(dice: &mut CaseRandom, name: String, of: &types::TypeColumn) -> CaseColumn {
    let shown = of.shown(&name);
    // Short values: what a case is about is not their length.
    let values = of.values.iter().filter(|value| !value.contains("REPEAT"));
    let mut values: Vec<String> = values.map(|value| (*value).to_owned()).collect();
    if values.is_empty() {
        values.push("''".to_owned());
    }
    CaseColumn {
        part: dice.part(),
        name,
        definition: of.definition.to_owned(),
        values,
        phases: 0..usize::MAX,
        later: None,
        renamed: None,
        shown,
    }
}

pub(super) fn integer(dice: &mut CaseRandom, name: &str, definition: &str, most: i32) -> CaseColumn {
    CaseColumn {
        part: dice.part(),
        name: name.to_owned(),
        definition: definition.to_owned(),
        values: (0..most).map(|value| value.to_string()).collect(),
        phases: 0..usize::MAX,
        later: None,
        renamed: None,
        shown: name.to_owned(),
    }
}

/// Draws a table.
pub(super) fn table(dice: &mut CaseRandom, channel: Channel, flavours: [Flavour; 2]) -> Table {
    let part = dice.part();
    let mut columns =
        vec![integer(dice, "id", "INT NOT NULL", IDS), integer(dice, "n", channel.definition_of_n(), 5)];
    let primary_key = primary_key(dice, &mut columns, flavours);
    for _ in 0..dice.up_to(COLUMNS_MAX) {
        let of = *dice.one(&pool(flavours, false));
        let column = column(dice, format!("c{}", columns.len()), of);
        columns.push(column);
    }
    if dice.chance(3) {
        columns.push(large(dice));
    }
    let mut keys = Vec::new();
    if dice.chance(50) {
        columns.push(integer(dice, CODE, "INT", 8));
        keys.push(CaseKey {
            part: dice.part(),
            kind: KeyKind::Unique,
            columns: vec![(columns.len() - 1, None)],
        });
    }
    if dice.chance(40) {
        keys.push(unique_key(dice, &mut columns, flavours));
    }
    if dice.chance(30) {
        keys.push(index(dice, &columns));
    }
    if dice.chance(25) {
        keys.push(check(dice, &mut columns));
    }
    if dice.chance(12) {
        columns.push(words(dice));
    }
    // Two ways such a table is refused.
    if channel.ways == CaseTopology::One && dice.chance(15) {
        columns.push(text(dice, "start"));
        keys.push(CaseKey {
            part: dice.part(),
            kind: KeyKind::Unique,
            columns: vec![(columns.len() - 1, Some(3))],
        });
    }
    Table { part, columns, primary_key, keys, dropped: RemovedParts::new() }
}

/// Has rows of the last table name rows of the first, which may be the same.
pub(super) fn relate(dice: &mut CaseRandom, tables: &mut [Table], flavours: [Flavour; 2]) {
    // Older servers do not log what these do, and take them for comments.
    const ACTIONS: [&str; 3] = [
        "",
        " /*!90600 ON DELETE CASCADE ON UPDATE CASCADE */",
        " /*!90600 ON DELETE SET NULL ON UPDATE SET NULL */",
    ];
    if tables[0].primary_key != [0] || tables.iter().any(Table::has_fulltext) || dice.chance(40) {
        return;
    }
    let actions = if flavours == [Flavour::MySql; 2] { dice.one(&ACTIONS) } else { "" };
    let mut parent = integer(dice, "parent", "INT", IDS / 2);
    parent.values.resize(IDS as usize, "NULL".to_owned());
    let child = &mut tables[tables.len() - 1];
    let columns = vec![(child.columns.len(), None)];
    child.columns.push(parent);
    child.keys.push(CaseKey { part: dice.part(), kind: KeyKind::Foreign(actions), columns });
}

/// Longer than what a server reads or writes at once.
fn large(dice: &mut CaseRandom) -> CaseColumn {
    let values =
        ["REPEAT('x', 1200000)", "REPEAT(X'00FF', 900000)", "CONCAT(REPEAT('é', 600000), 'n')", "''"];
    CaseColumn {
        part: dice.part(),
        name: LARGE.to_owned(),
        definition: "LONGBLOB".to_owned(),
        values: values.map(str::to_owned).to_vec(),
        phases: 0..usize::MAX,
        later: None,
        renamed: None,
        shown: format!("CONCAT(LENGTH({LARGE}), ' ', SHA2({LARGE}, 256))"),
    }
}

/// Most of its values are short: each change of a row logs them twice.
pub(super) fn vast(dice: &mut CaseRandom) -> CaseColumn {
    let long =
        ["REPEAT('x', 800000)", "REPEAT(X'00FF', 750000)", "REPEAT('é', 1100000)", "REPEAT('y', 3500000)"];
    let short = ('a'..='h').map(|letter| format!("'{letter}'"));
    CaseColumn {
        definition: (*dice.one(&["LONGBLOB DEFAULT ('-')", "LONGTEXT CHARSET latin1 DEFAULT ('-')"]))
            .to_owned(),
        values: long.map(str::to_owned).into_iter().chain(short).collect(),
        shown: format!("CONCAT(LENGTH({VAST}), ' ', CRC32({VAST}))"),
        ..text(dice, VAST)
    }
}

/// It is shown with what the index finds.
fn words(dice: &mut CaseRandom) -> CaseColumn {
    CaseColumn {
        definition: format!("VARCHAR(20), FULLTEXT ({WORDS})"),
        values: ["'apple'", "'pear'", "'apple pear'", "''"].map(str::to_owned).to_vec(),
        shown: format!("{WORDS}, MATCH ({WORDS}) AGAINST ('apple' IN BOOLEAN MODE) > 0"),
        ..text(dice, WORDS)
    }
}

/// MariaDB damages the FULLTEXT index of a table with a virtual column where it alters that in place: new rows get the numbers
/// of deleted ones, and are not found. So such a table is compared without what its index finds.
pub(super) fn distrust_index(altered: &mut Table, flavours: [Flavour; 2]) {
    if flavours != [Flavour::MySql; 2]
        && altered.columns.iter().any(CaseColumn::is_virtual)
        && let Some(words) = altered.columns.iter_mut().find(|column| column.name == WORDS)
    {
        WORDS.clone_into(&mut words.shown);
    }
}

/// A limit of `n` or of the code: each side's change may keep it, and both together break it.
fn check(dice: &mut CaseRandom, columns: &mut Vec<CaseColumn>) -> CaseKey {
    let limited = columns.iter().position(|column| column.name == CODE).filter(|_| dice.chance(50));
    let mut most = integer(dice, "most", "INT", 9);
    most.values.drain(..3);
    columns.push(most);
    let columns = vec![(limited.unwrap_or(1), None), (columns.len() - 1, None)];
    CaseKey { part: dice.part(), kind: KeyKind::Check, columns }
}

fn text(dice: &mut CaseRandom, name: &str) -> CaseColumn {
    let values = ["NULL", "'abc'", "'abcd'", "'ABC'", "'xyz 1'", "'xyz 2'", "'é'", "''"];
    CaseColumn {
        part: dice.part(),
        name: name.to_owned(),
        definition: "VARCHAR(20) COLLATE utf8mb4_general_ci".to_owned(),
        values: values.map(str::to_owned).to_vec(),
        phases: 0..usize::MAX,
        later: None,
        renamed: None,
        shown: format!("HEX({name})"),
    }
}

/// The id alone, or a column of any type that a key may have, before, behind or without it.
fn primary_key(dice: &mut CaseRandom, columns: &mut Vec<CaseColumn>, flavours: [Flavour; 2]) -> Vec<usize> {
    if dice.chance(40) {
        return vec![0];
    }
    let of = *dice.one(&pool(flavours, true));
    let mut key = column(dice, "k".to_owned(), of);
    key.definition = format!("{} NOT NULL", key.definition.replace(" NULL DEFAULT NULL", ""));
    columns.push(key);
    let key = columns.len() - 1;
    dice.one(&[vec![0, key], vec![key, 0], vec![key], vec![key, 0, 1]]).clone()
}

/// Over one or two columns that may be NULL.
fn unique_key(dice: &mut CaseRandom, columns: &mut Vec<CaseColumn>, flavours: [Flavour; 2]) -> CaseKey {
    let of = *dice.one(&pool(flavours, true));
    let column = column(dice, "u".to_owned(), of);
    columns.push(column);
    let mut of = vec![(columns.len() - 1, None)];
    if dice.chance(40) {
        of.insert(dice.random.random_range(0..=1), (1, None));
    }
    CaseKey { part: dice.part(), kind: KeyKind::Unique, columns: of }
}

/// An index that is no rule, over a beginning of a text or over numbers.
fn index(dice: &mut CaseRandom, columns: &[CaseColumn]) -> CaseKey {
    let texts = (2..columns.len()).filter(|at| columns[*at].definition.contains("VARCHAR(60) COLLATE"));
    let texts: Vec<usize> = texts.collect();
    let columns = match texts.first() {
        Some(at) => vec![(*at, Some(4)), (1, None)],
        None => vec![(1, None), (0, None)],
    };
    CaseKey { part: dice.part(), kind: KeyKind::Plain, columns }
}

/// Draws how a table is altered at the beginning of a phase.
pub(super) fn ddl(
    dice: &mut CaseRandom,
    tables: &mut [Table],
    phase: usize,
    flavours: [Flavour; 2],
) -> Vec<Ddl> {
    let table = dice.random.random_range(0..tables.len());
    let change = match dice.random.random_range(0..100) {
        0..40 => Some(add(dice, &mut tables[table], phase, flavours)),
        40..60 => drop_column(dice, &mut tables[table], phase),
        60..75 => widen(&tables[table], phase),
        75..85 => drop_key(dice, &mut tables[table]),
        _ => {
            let key = index(dice, &tables[table].columns[..2]);
            Some(TableChange::AddKey(key))
        }
    };
    change.map(|change| Ddl { part: dice.part(), table, change }).into_iter().collect()
}

/// Whether rows of before, arriving after it, would be refused or lose a value.
pub(super) fn needs_quiet(ddl: &Ddl) -> bool {
    matches!(ddl.change, TableChange::DropColumn(_) | TableChange::Modify(..) | TableChange::DropKey(_))
}

/// A column whose value in the rows that are there is the same at both sides.
fn add(dice: &mut CaseRandom, table: &mut Table, phase: usize, flavours: [Flavour; 2]) -> TableChange {
    let plain = |definition: &str| {
        !["AS (", "DEFAULT", "UNIQUE", "TIMESTAMP"].iter().any(|word| definition.contains(word))
    };
    let pool: Vec<_> = pool(flavours, false).into_iter().filter(|column| plain(column.definition)).collect();
    let of = *dice.one(&pool);
    let mut column = column(dice, format!("c{}", table.columns.len()), of);
    if column.definition == "INT" && dice.chance(50) {
        column.definition = "INT NOT NULL DEFAULT 5".to_owned();
    }
    column.phases = phase..usize::MAX;
    table.columns.push(column);
    TableChange::AddColumn(table.columns.len() - 1)
}

/// Columns that no key and no generated column needs.
fn free<'a>(table: &'a Table, phase: usize) -> impl Iterator<Item = usize> + 'a {
    let keyed = |at: usize| {
        table.primary_key.contains(&at)
            || table.keys.iter().any(|key| key.columns.iter().any(|(column, _)| *column == at))
    };
    let there = move |at: usize| {
        let column = &table.columns[at];
        column.phases.contains(&(phase - 1))
            && column.phases.contains(&phase)
            && !column.definition.contains("UNIQUE")
    };
    (2..table.columns.len()).filter(move |at| !keyed(*at) && there(*at))
}

fn drop_column(dice: &mut CaseRandom, table: &mut Table, phase: usize) -> Option<TableChange> {
    let free: Vec<usize> = free(table, phase).collect();
    if free.is_empty() {
        return None;
    }
    let at = *dice.one(&free);
    table.columns[at].phases.end = phase;
    Some(TableChange::DropColumn(at))
}

fn drop_key(dice: &mut CaseRandom, table: &mut Table) -> Option<TableChange> {
    let free: Vec<&CaseKey> = table
        .keys
        .iter()
        .filter(|key| {
            matches!(key.kind, KeyKind::Plain | KeyKind::Unique) && !table.dropped.contains(&key.part)
        })
        .collect();
    if free.is_empty() {
        return None;
    }
    let key = (*dice.one(&free)).clone();
    table.dropped.insert(key.part);
    Some(TableChange::DropKey(key))
}

fn widen(table: &Table, phase: usize) -> Option<TableChange> {
    let wider = |at: usize| {
        let found = WIDER.iter().find(|(narrow, _)| *narrow == table.columns[at].definition)?;
        Some(TableChange::Modify(at, found.1.to_owned()))
    };
    free(table, phase).find_map(wider)
}

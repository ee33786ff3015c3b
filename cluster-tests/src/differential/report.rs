//! The ways in which a differential test case can fail, and the printing of a failure together with its SQL
//! script.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::case::{Case, CaseRows, CaseTopology, Path, RemovedParts, Side};

/// Most rows of one table that are printed.
const ROWS_SHOWN: usize = 8;

/// What went wrong with a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    /// All sides have everything, and one has other rows than sh.
    Rows { table: String, sh: Vec<String>, side: Side, has: Vec<String> },
    /// Rows that only one side wrote are others than it wrote.
    OwnRows { table: String, wrote: Vec<String>, has: Vec<String> },
    /// Both sides have other sums than they added. By the rows' ids.
    Sums { table: String, added: BTreeMap<i64, i64>, has: BTreeMap<i64, i64> },
    /// The rows with these ids have lost what they had in this column.
    Emptied { table: String, column: String, ids: Vec<i64> },
    /// All sides have these values in the column, which no statement has.
    Unwritten { table: String, column: String, values: Vec<String> },
    /// All sides have another row of this key than the rule chooses. The rows are named by when or where they were; None: no row.
    Winner { table: String, key: String, rows: Vec<(&'static str, Option<String>)>, rulings: Vec<String> },
    /// No row was written by both sides, and there are conflicts.
    Conflicts(Vec<String>),
    /// The same rows by `SELECT`, but not by `CHECKSUM TABLE`. By [`Side`].
    Checksums { table: String, sums: Vec<Option<i64>> },
    /// What `weft verify` says of all tables of the cases so far.
    Verify(String),
    /// A node panicked.
    Panicked(String),
    /// A side refuses to alter a table that is well-formed at the other.
    Refused(String),
    /// A direction stands still, or a node does not answer.
    Stopped(String),
    /// What a side committed does not arrive.
    NotArriving(Side),
    /// Rows are written at these sides long after the last statement, while the tables differ.
    Endless(Vec<Side>),
}

impl Difference {
    /// Returns the kind of failure. A shrunk case must fail in the same way.
    pub fn kind(&self) -> String {
        match self {
            Difference::Rows { .. } => "rows".to_owned(),
            Difference::OwnRows { .. } => "own rows".to_owned(),
            Difference::Sums { .. } => "sums".to_owned(),
            Difference::Emptied { .. } => "emptied".to_owned(),
            Difference::Unwritten { .. } => "unwritten".to_owned(),
            Difference::Winner { .. } => "winner".to_owned(),
            Difference::Conflicts(_) => "conflicts".to_owned(),
            Difference::Checksums { .. } => "checksums".to_owned(),
            Difference::Verify(_) => "verify".to_owned(),
            Difference::Refused(_) => "refused".to_owned(),
            Difference::Panicked(_) => "panicked".to_owned(),
            // The positions, tables and values in the reason vary between runs.
            Difference::Stopped(reason) => {
                let words =
                    reason.split(' ').filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()));
                words.collect::<Vec<&str>>().join(" ")
            }
            Difference::NotArriving(_) => "not arriving".to_owned(),
            Difference::Endless(_) => "endless".to_owned(),
        }
    }

    /// Whether a direction has to be helped before another case runs.
    pub fn is_stall(&self) -> bool {
        matches!(self, Difference::Stopped(_) | Difference::NotArriving(_))
    }

    /// Returns whether the case can be shrunk. A node that panicked has already failed its test, and endless
    /// writes would disturb the smaller cases.
    pub fn shrinks(&self) -> bool {
        !matches!(self, Difference::Panicked(_) | Difference::Verify(_) | Difference::Endless(_))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Difference::Rows { table, sh, side, has } => {
                writeln!(f, "{table} differs:")?;
                only(f, "sh", sh, has)?;
                only(f, side.name(), has, sh)
            }
            Difference::OwnRows { table, wrote, has } => {
                writeln!(f, "{table} was changed by nobody's statement:")?;
                only(f, "written", wrote, has)?;
                only(f, "there", has, wrote)
            }
            Difference::Sums { table, added, has } => {
                writeln!(f, "{table} has other sums than were added:\n  added {added:?}\n  there {has:?}")
            }
            Difference::Emptied { table, column, ids } => {
                writeln!(f, "{table} has lost its values of {column} in the rows {ids:?}")
            }
            Difference::Unwritten { table, column, values } => {
                writeln!(f, "{table} has in {column} what nobody wrote: {}", values.join(", "))
            }
            Difference::Winner { table, key, rows, rulings } => {
                writeln!(f, "{table} has under {key} what its rule does not choose:")?;
                for (name, row) in rows {
                    writeln!(f, "  {name:6} {:.400}", row.as_deref().unwrap_or("no row"))?;
                }
                rulings.iter().try_for_each(|ruling| writeln!(f, "  {ruling}"))
            }
            Difference::Conflicts(conflicts) => {
                writeln!(f, "conflicts of rows that one side alone wrote:")?;
                conflicts.iter().take(ROWS_SHOWN).try_for_each(|conflict| writeln!(f, "  {conflict}"))
            }
            Difference::Checksums { table, sums } => writeln!(f, "{table} has other checksums: {sums:?}"),
            Difference::Verify(said) => writeln!(f, "weft verify: {said}"),
            Difference::Panicked(panic) => writeln!(f, "a node panicked: {panic}"),
            Difference::Refused(said) => writeln!(f, "{said}"),
            Difference::Stopped(reason) => writeln!(f, "it stands still: {reason}"),
            Difference::NotArriving(side) => writeln!(f, "what {} wrote does not arrive", side.name()),
            Difference::Endless(sides) => writeln!(f, "rows are written without end at {sides:?}"),
        }
    }
}

fn only(f: &mut fmt::Formatter<'_>, name: &str, rows: &[String], others: &[String]) -> fmt::Result {
    let others: BTreeSet<&String> = others.iter().collect();
    let only: Vec<&String> = rows.iter().filter(|row| !others.contains(row)).collect();
    writeln!(f, "  {} rows, of them {} only {name}:", rows.len(), only.len())?;
    only.iter().take(ROWS_SHOWN).try_for_each(|row| writeln!(f, "    {row:.400}"))
}

/// The statements of a case, `names` being its tables.
pub fn script(case: &Case, out: &RemovedParts, names: &[String]) -> String {
    let ways = match case.channel.ways {
        CaseTopology::One => "one way, sh to bj",
        CaseTopology::Two => "two ways",
        CaseTopology::Chain => "a chain",
        CaseTopology::Mesh => "a mesh",
    };
    let path = if case.path == Path::Replay { "by replay" } else { "by SQL" };
    let mut text = format!("-- {ways}, {path}, channel {}\n{};\n", case.channel.name, case.set_zone());
    for (sh, bj) in case.creates(Side::Sh, out, names).into_iter().zip(case.creates(Side::Bj, out, names)) {
        text += &format!("{sh};\n");
        if sh != bj {
            text += &format!("-- at bj:\n{bj};\n");
        }
    }
    for sql in Side::ALL.map(|side| case.old_rows(side, out, names)).concat() {
        text += &format!("-- at all, unlogged:\n{sql};\n");
    }
    if case.has_own_column {
        text += "-- bj's tables get one more column, and these rows a value in it\n";
    }
    if case.has_huge_values() {
        text += "-- max_allowed_packet is 4 MiB, until a stop names another size\n";
    }
    for (number, phase) in case.phases.iter().enumerate() {
        if case.rows == CaseRows::Contested && number + 1 == case.phases.len() {
            text += "-- all has arrived\n";
        }
        for sql in case.alters(number, Side::Sh, out, names) {
            let (early, late) = phase.order.split_at(phase.early);
            let when = if phase.quiet { "when all has arrived" } else { "now" };
            let how = if phase.brought { ", brought from the first" } else { "" };
            let first = if early.is_empty() { "not yet".to_owned() } else { format!("{when} at {early:?}") };
            text += &format!("-- {first}, after what is written next at {late:?}{how}:\n{sql};\n");
        }
        for side in Side::ALL {
            for sql in case.alters_ahead(number, side, out, names) {
                text += &format!("-- at {} before the writes already:\n{sql};\n", side.name());
            }
        }
        if phase.unread {
            text += "-- no node runs until the tables are altered next:\n";
        }
        for side in Side::ALL {
            let writes = case.writes(number, side, out, names);
            if !writes.is_empty() {
                text += &format!("-- {} writes:\n{};\n", side.name(), writes.concat().join(";\n"));
            }
        }
        if let Some((side, victim)) = phase.killed {
            text += &format!("-- killed at {}: {victim:?}\n", side.name());
        }
        if phase.lingers {
            text += "-- nodes run, and the tables stay as they are until nobody writes to them\n";
        }
    }
    text
}

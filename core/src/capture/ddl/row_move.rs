//! Statements that move rows between tables, or between a table and a file, without row events.
//!
//! Rows that such a statement brings into a channel are in no binlog, so their table has to be copied. The target may
//! not even have the table that they came from. It then runs a *substitute*: the part of the statement that concerns the
//! channel's own tables.

use std::collections::BTreeMap;

use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName, WEFT_SCHEMA, quote};
use crate::common::transaction::{Ddl, DdlKind};

/// The longest name of a table, in characters.
const NAME_CHARS_MAX: usize = 64;

/// Partitions are quoted as SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
enum RowMove {
    /// Old and new names, in the order in which the server renames them.
    Rename(Vec<(TableName, TableName)>),
    Exchange {
        partitioned: TableName,
        partition: String,
        plain: TableName,
    },
    /// `CONVERT TABLE … TO PARTITION`, with the name and the values of the new partition.
    Attach {
        partitioned: TableName,
        definition: String,
        plain: TableName,
    },
    /// `CONVERT PARTITION … TO TABLE`.
    Detach {
        partitioned: TableName,
        partition: String,
        plain: TableName,
    },
    /// `DISCARD TABLESPACE`, of some partitions or of the whole table.
    Discard {
        table: TableName,
        partitions: Option<String>,
    },
    Import(TableName),
}

/// What a statement that moves rows across the border of a channel means for a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundaryCrossing {
    /// The channel's tables that got rows from outside.
    pub entered: Vec<TableName>,
    /// The statement to run instead, which uses no table outside the channel. It is `None` if nothing has to
    /// be run.
    pub substitute: Option<String>,
    /// False for tablespaces: the target does not have the file, and would be left with an unusable table.
    pub may_run_as_written: bool,
}

impl BoundaryCrossing {
    /// For a channel with these tables. The source's server may have its names in lower case only.
    pub fn in_channel(ddl: &Ddl, scn: Scn, tables: &TableFilter) -> Option<BoundaryCrossing> {
        let in_lower_case = tables.in_lower_case();
        BoundaryCrossing::of(ddl, scn, |name| tables.chooses(name) || in_lower_case.chooses(name))
    }

    /// Returns `None` if the statement moves no rows, or moves them only between tables for which `is_inside`
    /// is true. `scn` is the statement's SCN. It makes the names unique under which a substitute keeps tables
    /// that leave the channel.
    pub fn of(ddl: &Ddl, scn: Scn, is_inside: impl Fn(&TableName) -> bool) -> Option<BoundaryCrossing> {
        let is_inside = |name: &TableName| !name.is_internal() && is_inside(name);
        let row_move = RowMove::read(ddl)?;
        let may_run_as_written = !matches!(row_move, RowMove::Discard { .. } | RowMove::Import(_));
        if !ddl.tables.iter().any(is_inside) || may_run_as_written && ddl.tables.iter().all(is_inside) {
            return None;
        }
        let alter =
            |table: &TableName, clause: String| Some(format!("ALTER TABLE {} {clause}", table.quoted()));
        let truncate = |table: &TableName| Some(format!("TRUNCATE TABLE {}", table.quoted()));
        let (entered, substitute) = match row_move {
            RowMove::Rename(pairs) => renamed(&pairs, scn, is_inside),
            RowMove::Exchange { partitioned, partition, .. } if is_inside(&partitioned) => {
                (vec![partitioned.clone()], alter(&partitioned, format!("TRUNCATE PARTITION {partition}")))
            }
            RowMove::Exchange { plain, .. } => (vec![plain.clone()], truncate(&plain)),
            RowMove::Attach { partitioned, definition, .. } if is_inside(&partitioned) => (
                vec![partitioned.clone()],
                alter(&partitioned, format!("ADD PARTITION (PARTITION {definition})")),
            ),
            RowMove::Attach { partitioned, plain, .. } => renamed(&[(plain, partitioned)], scn, is_inside),
            RowMove::Detach { partitioned, partition, .. } if is_inside(&partitioned) => {
                (Vec::new(), alter(&partitioned, format!("DROP PARTITION {partition}")))
            }
            RowMove::Detach { plain: table, .. } | RowMove::Import(table) => (vec![table], None),
            RowMove::Discard { table, partitions: Some(partitions) } => {
                (Vec::new(), alter(&table, format!("TRUNCATE PARTITION {partitions}")))
            }
            RowMove::Discard { table, partitions: None } => (Vec::new(), truncate(&table)),
        };
        Some(BoundaryCrossing { entered, substitute, may_run_as_written })
    }

    /// The message that tells an operator which tables will be copied, if any.
    pub fn announcement(&self, target: &str) -> Option<String> {
        let tables = self.entered.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        (!tables.is_empty()).then(|| {
            format!(
                "The statement brought rows into {tables} that are not in the binlog, so Weft afterwards \
                 copies them to {target}"
            )
        })
    }
}

/// The names inside the channel that end up with a table from outside, and a `RENAME` of the channel's own tables alone.
fn renamed(
    pairs: &[(TableName, TableName)],
    scn: Scn,
    is_inside: impl Fn(&TableName) -> bool,
) -> (Vec<TableName>, Option<String>) {
    // By the name that a table has at the source so far: its name at the target, or None if it came from outside.
    let mut moved: BTreeMap<&TableName, Option<TableName>> = BTreeMap::new();
    let mut renames = Vec::new();
    for (from, to) in pairs {
        let at_target = moved.remove(from).unwrap_or_else(|| is_inside(from).then(|| from.clone()));
        let new_name = at_target.map(|old_name| {
            let new_name = if is_inside(to) { to.clone() } else { set_aside(from, scn, renames.len()) };
            renames.push(format!("{} TO {}", old_name.quoted(), new_name.quoted()));
            new_name
        });
        moved.insert(to, new_name);
    }
    let entered = moved.into_iter().filter(|(name, at_target)| at_target.is_none() && is_inside(name));
    let substitute = (!renames.is_empty()).then(|| format!("RENAME TABLE {}", renames.join(", ")));
    (entered.map(|(name, _)| name.clone()).collect(), substitute)
}

/// The source still has the rows under another name, so the target keeps them too.
fn set_aside(table: &TableName, scn: Scn, index: usize) -> TableName {
    let name = format!("old_{}_{}_{}_{index}_{}", scn.epoch, scn.log_index, scn.log_pos, table.table);
    TableName::new(WEFT_SCHEMA, name.chars().take(NAME_CHARS_MAX).collect::<String>().trim_end())
}

impl RowMove {
    /// The names are those of [`Ddl::tables`], which are in the case of the source's server.
    fn read(ddl: &Ddl) -> Option<RowMove> {
        let first = ddl.tables.first().filter(|_| ddl.kind == DdlKind::Destructive)?.clone();
        let tokens = placed_tokens(&ddl.statement);
        let mut words = TokenCursor::new(&ddl.statement, &tokens);
        while words.begins(&["SET"]) {
            words = words.behind("FOR")?;
        }
        if words.begins(&["RENAME"]) {
            let pairs = ddl.tables.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone()));
            return Some(RowMove::Rename(pairs.collect()));
        }
        words.accept(&["ALTER"]).then(|| words.skip(&["ONLINE", "OFFLINE", "IGNORE"]))?;
        words.skip(&["TABLE", "IF", "EXISTS"]);
        words.table("")?;
        let waits = words.accept(&["WAIT"]);
        words.take(waits.into());
        words.accept(&["NOWAIT"]);
        let other = ddl.tables[1..].last();
        // DISCARD may list partitions with commas, and is always the only clause.
        let mut clauses = std::iter::once(words).chain(words.list());
        let of_clause = clauses.find_map(|clause| RowMove::of_clause(clause, &first, other));
        // Only `RENAME TO` is left of the clauses that name a second table.
        of_clause.or_else(|| Some(RowMove::Rename(vec![(first.clone(), other?.clone())])))
    }

    fn of_clause(
        mut clause: TokenCursor<'_>,
        table: &TableName,
        other: Option<&TableName>,
    ) -> Option<RowMove> {
        let (verb, table) = (clause.take(1), table.clone());
        if verb.begins(&["IMPORT"]) {
            Some(RowMove::Import(table))
        } else if verb.begins(&["DISCARD"]) {
            let is_of_partitions = clause.accept(&["PARTITION"]);
            let names = clause.take(clause.tokens().count().saturating_sub(1));
            Some(RowMove::Discard { table, partitions: is_of_partitions.then(|| names.text().to_owned()) })
        } else if verb.begins(&["EXCHANGE"]) && clause.accept(&["PARTITION"]) {
            Some(RowMove::Exchange {
                partitioned: table,
                partition: quote(clause.name()?),
                plain: other?.clone(),
            })
        } else if verb.begins(&["CONVERT"]) && clause.accept(&["PARTITION"]) {
            Some(RowMove::Detach {
                partitioned: table,
                partition: quote(clause.name()?),
                plain: other?.clone(),
            })
        } else if verb.begins(&["CONVERT"]) && clause.accept(&["TABLE"]) {
            let mut definition = clause.behind("PARTITION")?;
            let ends = ["WITH", "WITHOUT"].into_iter().find_map(|word| definition.behind(word));
            let length = ends.map_or(usize::MAX, |rest| definition.before(rest).tokens().count() - 1);
            let definition = definition.take(length).text().to_owned();
            Some(RowMove::Attach { partitioned: table, definition, plain: other?.clone() })
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};

    /// Of a channel for `shop.*`.
    fn crossing(text: &str) -> Option<BoundaryCrossing> {
        let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
        BoundaryCrossing::of(&ddl, Scn::of_transaction(1, 2, 3), |name| name.schema == "shop")
    }

    #[test]
    fn rows_from_outside_are_copied_and_the_substitute_needs_no_outside_table() {
        for (text, entered, substitute) in [
            ("RENAME TABLE work.t TO t", "t", ""),
            ("ALTER TABLE work.t ADD a INT, RENAME TO shop.u", "u", ""),
            ("RENAME TABLE t TO work.old, work.t TO t", "t", "RENAME TABLE shop.t TO weft.old_1_2_3_0_t"),
            ("RENAME TABLE t TO old, work.t TO tmp, tmp TO t", "t", "RENAME TABLE shop.t TO shop.old"),
            ("RENAME TABLE t TO work.t", "", "RENAME TABLE shop.t TO weft.old_1_2_3_0_t"),
            (
                "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE work.u",
                "t",
                "ALTER TABLE shop.t TRUNCATE PARTITION p",
            ),
            ("ALTER TABLE work.t EXCHANGE PARTITION p WITH TABLE u", "u", "TRUNCATE TABLE shop.u"),
            (
                "ALTER TABLE t CONVERT TABLE work.u TO PARTITION p VALUES IN (1, 2) WITHOUT VALIDATION",
                "t",
                "ALTER TABLE shop.t ADD PARTITION (PARTITION p VALUES IN (1, 2))",
            ),
            (
                "ALTER TABLE work.t CONVERT TABLE u TO PARTITION p VALUES IN (1)",
                "",
                "RENAME TABLE shop.u TO weft.old_1_2_3_0_u",
            ),
            ("ALTER TABLE t CONVERT PARTITION p TO TABLE work.u", "", "ALTER TABLE shop.t DROP PARTITION p"),
            ("ALTER TABLE work.t CONVERT PARTITION p TO TABLE u", "u", ""),
            ("ALTER TABLE t DISCARD TABLESPACE", "", "TRUNCATE TABLE shop.t"),
            (
                "ALTER TABLE t DISCARD PARTITION a, b TABLESPACE",
                "",
                "ALTER TABLE shop.t TRUNCATE PARTITION a, b",
            ),
            ("SET STATEMENT a = 1 FOR ALTER TABLE t IMPORT TABLESPACE", "t", ""),
        ] {
            let found = crossing(text).expect(text);
            let names: Vec<&str> = found.entered.iter().map(|name| &*name.table).collect();
            let unquoted = found.substitute.unwrap_or_default().replace('`', "");
            assert_eq!((&*names.join(" "), &*unquoted), (entered, substitute), "{text}");
            assert_eq!(found.may_run_as_written, !text.contains("TABLESPACE"), "{text}");
        }
    }

    #[test]
    fn statements_that_stay_on_one_side_cross_nothing() {
        for text in [
            "RENAME TABLE t TO old, new TO t",
            "RENAME TABLE work.a TO work.b",
            "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
            "ALTER TABLE t DROP PARTITION p",
            "ALTER TABLE t ADD import INT",
            "DROP TABLE t, work.t",
        ] {
            assert_eq!(crossing(text), None, "{text}");
        }
    }

    proptest! {
        /// Each table is known by the name that it had at first.
        #[test]
        fn after_the_substitute_and_the_copy_the_target_has_the_tables_of_the_source(
            steps in prop::collection::vec((0..6_usize, 0..6_usize), 1..8),
        ) {
            let names = ["shop.a", "shop.b", "work.a", "work.b", "shop.c", "work.c"];
            let mut source: BTreeMap<String, &str> = names[..4].iter().map(|name| ((*name).to_owned(), *name)).collect();
            let inside = |all: &BTreeMap<String, &'static str>| -> BTreeMap<String, &'static str> {
                all.clone().into_iter().filter(|(name, _)| name.starts_with("shop.")).collect()
            };
            let (mut target, mut pairs) = (inside(&source), Vec::new());
            for (from, to) in steps.into_iter().map(|(from, to)| (names[from], names[to])) {
                if !source.contains_key(to) && let Some(table) = source.remove(from) {
                    source.insert(to.to_owned(), table);
                    pairs.push(format!("{from} TO {to}"));
                }
            }
            let Some(found) = crossing(&format!("RENAME TABLE {}", pairs.join(", "))) else { return Ok(()) };
            let substitute = found.substitute.unwrap_or_default().replace('`', "").replace("RENAME TABLE ", "");
            for (from, to) in substitute.split(", ").filter_map(|pair| pair.split_once(" TO ")) {
                let table = target.remove(from).expect("the target has the table");
                prop_assert!(target.insert(to.to_owned(), table).is_none(), "{} is taken", to);
            }
            let (copied, own): (BTreeMap<_, _>, BTreeMap<_, _>) =
                inside(&source).into_iter().partition(|(_, first_name)| first_name.starts_with("work."));
            prop_assert_eq!(inside(&target), own);
            let entered: BTreeSet<String> = found.entered.iter().map(ToString::to_string).collect();
            prop_assert_eq!(entered, copied.into_keys().collect::<BTreeSet<_>>());
        }
    }
}

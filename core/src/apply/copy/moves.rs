//! Updates an unfinished copy job when the source renames, swaps, truncates or drops its table.
//!
//! The same statement renames the half-filled table at the target. Once the statement has been run or skipped
//! at the target, the copy must continue under whichever name those rows have then. The job ends with a
//! comparison, which is correct in both cases.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::job::{CopyConditions, CopyStep, TableJob};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::SqlTokens;
use crate::capture::ddl::online_tools::{HelperTables, ToolStep};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::{Ddl, DdlKind};

/// The statements of a source that moved or removed rows without row events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableMoves {
    /// The list is complete up to this SCN (inclusive).
    pub upto: Scn,
    /// In the order of the binlog.
    moves: Vec<(Scn, TableMove)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum TableMove {
    /// Old and new names, one pair after the other.
    Renames(Vec<(TableName, TableName)>),
    /// Rows went from any of these tables to any other, as with `EXCHANGE PARTITION`.
    Exchanges(Vec<TableName>),
    /// Rows were removed from these tables. `*` stands for all tables of a schema.
    Removes(Vec<TableName>),
}

/// What the statements did to one table.
#[derive(Debug, PartialEq, Eq)]
struct Trace {
    /// Where its rows may be now.
    names: BTreeSet<TableName>,
    /// The last statement that concerned it.
    last: Scn,
    /// Its rows were only renamed, and no other rows took their place.
    is_plain_rename: bool,
}

impl TableMoves {
    /// The statements after `after` (exclusive) up to `upto` (inclusive). The cut-over of gh-ost or pt-online-schema-change
    /// is none of them: the table keeps its name and its rows.
    pub fn of<E: Borrow<CatalogEntry>>(catalog: &[E], case: NameCase, after: Scn, upto: Scn) -> TableMoves {
        let mut moves = Vec::new();
        for entry in
            catalog.iter().map(Borrow::borrow).filter(|entry| after < entry.began && entry.began <= upto)
        {
            if let CatalogItem::Ddl { schema, statement } = &entry.what
                && let Statement::Ddl(ddl) = classify(schema, statement)
                && ddl.kind == DdlKind::Destructive
                && HelperTables::before(catalog, entry.began, case).take(&ddl) == ToolStep::None
            {
                moves.push((entry.began, TableMove::of(&ddl, case)));
            }
        }
        TableMoves { upto, moves }
    }

    /// Whether a statement that the job has not followed yet concerns its table.
    pub fn concern(&self, job: &TableJob) -> bool {
        self.trace_job(job).is_some()
    }

    /// Whether any of the statements concerns the table.
    pub fn concern_table(&self, table: &TableName) -> bool {
        self.trace(table, Scn::ZERO).is_some()
    }

    /// The old and new names of all renamed tables.
    pub fn renamed(&self) -> impl Iterator<Item = &TableName> {
        let pairs = self.moves.iter().flat_map(|(_, step)| match step {
            TableMove::Renames(pairs) => pairs.as_slice(),
            TableMove::Exchanges(_) | TableMove::Removes(_) => &[],
        });
        pairs.flat_map(|(old, new)| [old, new])
    }

    /// The job from its start, for a table that was dropped and has been created again.
    pub fn restart(&self, job: &TableJob, terms: CopyConditions) -> TableJob {
        TableJob {
            waits_for: Some(self.upto),
            ..self.restarted(job, job.table.clone(), job.into.clone(), terms)
        }
    }

    /// The jobs that replace or join the unfinished `jobs`. A renamed table also keeps a job under its old name, which ends
    /// if no other table took that name. `place` gives a table's name at the target and its terms, or None if the channel
    /// does not include the table.
    pub fn follow<'a>(
        &self,
        jobs: impl IntoIterator<Item = &'a TableJob>,
        place: impl Fn(&TableName) -> Option<(TableName, CopyConditions)>,
    ) -> Vec<TableJob> {
        let mut followed = BTreeMap::<TableName, TableJob>::new();
        for job in jobs {
            let Some(Trace { mut names, last, is_plain_rename }) = self.trace_job(job) else { continue };
            names.insert(job.table.clone());
            for name in names {
                let Some((into, terms)) = place(&name) else { continue };
                let mut next = self.restarted(job, name.clone(), into, terms);
                next.waits_for = Some(last);
                if let Some(other) = followed.remove(&name) {
                    next.is_stopped &= other.is_stopped;
                    next.waits_for = next.waits_for.max(other.waits_for);
                    next.renamed_from = next.renamed_from.or(other.renamed_from);
                } else if is_plain_rename && name != job.table && next.compares {
                    (next.filled_to, next.rows_filled) = (job.filled_to.clone(), job.rows_filled);
                }
                followed.insert(name, next);
            }
        }
        followed.into_values().collect()
    }

    fn restarted(
        &self,
        job: &TableJob,
        table: TableName,
        into: TableName,
        terms: CopyConditions,
    ) -> TableJob {
        let ordered_as = job.renamed_from.as_ref().unwrap_or(&job.table);
        TableJob {
            is_stopped: job.is_stopped && !job.is_dropped,
            followed_to: Some(self.upto),
            renamed_from: (*ordered_as != table).then(|| ordered_as.clone()),
            fills: job.fills || job.right.is_none(),
            compares: !terms.is_fan_in,
            right: job.right.clone(),
            ..TableJob::plan(table, into, (job.rows_expected, Some(0)), terms)
        }
    }

    fn trace_job(&self, job: &TableJob) -> Option<Trace> {
        self.trace(
            &job.table,
            job.followed_to.filter(|_| job.is_unfinished() && !job.has_pending_step(CopyStep::Bridge))?,
        )
    }

    /// None: no statement after `after` (exclusive) concerns the table.
    fn trace(&self, table: &TableName, after: Scn) -> Option<Trace> {
        let (mut names, mut last, mut is_plain_rename) = (BTreeSet::from([table.clone()]), None, true);
        for (scn, step) in self.moves.iter().filter(|(scn, _)| *scn > after) {
            match step {
                TableMove::Renames(pairs) => {
                    for (old, new) in pairs {
                        if names.remove(old) {
                            names.insert(new.clone());
                            last = Some(*scn);
                        }
                        if new == table {
                            (last, is_plain_rename) = (Some(*scn), false);
                        }
                    }
                }
                TableMove::Exchanges(tables) if tables.iter().any(|table| names.contains(table)) => {
                    names.extend(tables.iter().cloned());
                    (last, is_plain_rename) = (Some(*scn), false);
                }
                TableMove::Removes(tables) if tables.iter().any(|table| is_among(table, &names)) => {
                    (last, is_plain_rename) = (Some(*scn), false);
                }
                TableMove::Exchanges(_) | TableMove::Removes(_) => {}
            }
        }
        Some(Trace { names, last: last?, is_plain_rename })
    }
}

fn is_among(table: &TableName, names: &BTreeSet<TableName>) -> bool {
    names.contains(table) || table.is_schema() && names.iter().any(|name| name.schema == table.schema)
}

impl TableMove {
    fn of(ddl: &Ddl, case: NameCase) -> TableMove {
        let tables: Vec<TableName> = ddl.tables.iter().map(|name| case.name(name.clone())).collect();
        let has = |keyword| SqlTokens::new(&ddl.statement).any(|token| token.is(keyword));
        if tables.len() > 1 && has("RENAME") && tables.len().is_multiple_of(2) {
            TableMove::Renames(tables.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect())
        } else if tables.len() > 1 && has("ALTER") {
            TableMove::Exchanges(tables)
        } else {
            TableMove::Removes(tables)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;

    fn scn(number: usize) -> Scn {
        Scn::of_transaction(1, 1, number as u64)
    }

    fn job(name: &str) -> TableJob {
        let table = TableName::new("shop", name);
        let planned = TableJob::plan(table.clone(), table, (1_500, None), CopyConditions::default());
        TableJob { step: CopyStep::Fill, rows_filled: 150, followed_to: Some(scn(0)), ..planned }
    }

    /// The statements have the SCNs 1, 2 and so on. The channel includes `shop.*`.
    fn follow(jobs: &[TableJob], statements: &[&str]) -> Vec<TableJob> {
        let entry = |(at, statement): (usize, &&str)| CatalogEntry {
            id: CatalogId(0),
            began: scn(at + 1),
            what: CatalogItem::Ddl { schema: "shop".into(), statement: (*statement).into() },
        };
        let catalog: Vec<CatalogEntry> = statements.iter().enumerate().map(entry).collect();
        let moves = TableMoves::of(&catalog, NameCase::Matters, scn(0), scn(statements.len()));
        let followed = moves
            .follow(jobs, |name| (name.schema == "shop").then(|| (name.clone(), CopyConditions::default())));
        assert!(followed.iter().all(|job| !moves.concern(job)), "no statement is followed twice");
        followed
    }

    #[test]
    fn the_copy_follows_the_rows_of_an_unfinished_table() {
        for (statements, wanted) in [
            (&["RENAME TABLE t TO u"][..], &[("t", 0), ("u", 150)][..]),
            (
                &["ALTER TABLE t RENAME TO a", "RENAME TABLE a TO work.b", "RENAME TABLE work.b TO c"],
                &[("c", 150), ("t", 0)],
            ),
            (&["RENAME TABLE t TO swap, u TO t, swap TO u"], &[("t", 0), ("u", 0)]),
            (&["RENAME TABLE t TO work.old, work.new TO t"], &[("t", 0)]),
            (&["ALTER TABLE p EXCHANGE PARTITION p0 WITH TABLE t"], &[("p", 0), ("t", 0)]),
            (&["TRUNCATE t"], &[("t", 0)]),
            (&["DROP TABLE u, t"], &[("t", 0)]),
            (&["DROP DATABASE shop"], &[("t", 0)]),
        ] {
            let followed = follow(&[job("t")], statements);
            let found: Vec<(&str, u64)> =
                followed.iter().map(|job| (&*job.table.table, job.rows_filled)).collect();
            assert_eq!(found, wanted, "{statements:?}");
            for job in followed {
                assert!(
                    job.step == CopyStep::Prepare
                        && job.has_pending_step(CopyStep::Fill)
                        && job.has_pending_step(CopyStep::Compare)
                );
                assert_eq!(job.waits_for, Some(scn(statements.len())));
            }
        }
    }

    #[test]
    fn other_tables_finished_copies_and_online_schema_changes_start_nothing() {
        let gh_ost = [
            "create /* gh-ost */ table shop._t_gho like shop.t",
            "alter /* gh-ost */ table shop._t_gho add c int",
            "rename /* gh-ost */ table shop.t to shop._t_del, shop._t_gho to shop.t",
        ];
        assert_eq!(follow(&[job("t")], &gh_ost), []);
        assert_eq!(follow(&[job("t")], &["RENAME TABLE a TO b", "ALTER TABLE t RENAME COLUMN a TO b"]), []);
        assert_eq!(follow(&[TableJob { step: CopyStep::Done, ..job("t") }], &["RENAME TABLE t TO u"]), []);
    }

    #[test]
    fn a_stopped_copy_stays_stopped_under_the_new_name() {
        let followed = follow(&[TableJob { is_stopped: true, ..job("t") }], &["RENAME TABLE t TO u"]);
        assert!(followed[1].is_stopped && followed[1].is_unfinished());
        assert_eq!(followed[1].renamed_from, Some(TableName::new("shop", "t")));
    }
}

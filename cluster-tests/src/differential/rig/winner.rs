//! Checks that the conflict rule chose the right row, because sites that all have the same wrong row are
//! still equal. The sites write while no node runs, so all writes are concurrent and the rule alone
//! determines the winner.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::Row;
use mysql_async::prelude::Queryable;

use super::{Run, TestRig};
use crate::differential::case::schema::{Table, WRITTEN_AT};
use crate::differential::case::{CaseTopology, Precedence, Side};
use crate::differential::report::Difference;
use crate::servers::row_text;

/// Of one table, by primary key. A row begins with its [`WRITTEN_AT`], so no two writes give the same, and the later is greater.
type RowsByKey = BTreeMap<String, String>;

/// The rows that the sites had before and after their writes, by table.
pub(super) struct Contest {
    before: Vec<RowsByKey>,
    /// By [`Side`].
    left: Vec<Vec<RowsByKey>>,
}

impl TestRig {
    /// Waits until the sides are equal, before the last phase.
    pub(super) async fn begin_contest(&mut self, run: &Run<'_>) -> Result<Contest, Difference> {
        let earlier = run.case.phases.len() - 1;
        if earlier > 0 {
            self.nodes_run(true).await;
            self.settle(run, earlier).await?;
        }
        Ok(Contest { before: self.rows_by_key(Side::Sh, run).await, left: Vec::new() })
    }

    /// Records each site's rows after the writes, before any node runs.
    pub(super) async fn note_what_is_left(&mut self, run: &Run<'_>, contest: &mut Contest) {
        for &side in self.sides() {
            contest.left.push(self.rows_by_key(side, run).await);
        }
    }

    /// Checks that each row is one that the rule may choose. Returns whether every table could be judged.
    pub(super) async fn winners_stayed(
        &mut self,
        run: &Run<'_>,
        contest: &Contest,
    ) -> Result<bool, Difference> {
        let mut are_all_judged = true;
        let channel = run.case.channel;
        let precedence = channel.precedence().expect("only such a channel has contests");
        for (at, has) in self.rows_by_key(Side::Sh, run).await.iter().enumerate() {
            if self.has_unfit_rows(run, at).await {
                eprintln!(
                    "seed {}: winners are not judged, as a row did not fit the altered table",
                    run.case.seed
                );
                are_all_judged = false;
                continue;
            }
            let (before, left) =
                (&contest.before[at], Vec::from_iter(contest.left.iter().map(|all| &all[at])));
            for key in BTreeSet::from_iter(left.iter().chain([&before, &has]).flat_map(|rows| rows.keys())) {
                let left = Vec::from_iter(left.iter().map(|rows| rows.get(key)));
                if !may_stay(precedence, channel.ways, before.get(key), &left).contains(&has.get(key)) {
                    let left = Side::ALL.map(Side::name).into_iter().zip(left);
                    let rows = [("before", before.get(key))]
                        .into_iter()
                        .chain(left)
                        .chain([("there", has.get(key))]);
                    return Err(Difference::Winner {
                        table: run.names[at].clone(),
                        key: key.clone(),
                        rows: rows.map(|(name, row)| (name, row.cloned())).collect(),
                        rulings: self.rulings(run, at).await,
                    });
                }
            }
        }
        Ok(are_all_judged)
    }

    /// Whether the last phase alters the table, and a row that the rule wanted is recorded as one that could not be written.
    async fn has_unfit_rows(&mut self, run: &Run<'_>, table: usize) -> bool {
        let sql = format!(
            "SELECT 1 FROM weft.conflict WHERE table_name = '{}' AND ruling = 'abandoned'",
            run.names[table]
        );
        let found: Option<u8> = self.conns[run.case.channel.decider() as usize]
            .query_first(sql)
            .await
            .expect("the nodes have made it");
        found.is_some() && run.case.phases[run.case.phases.len() - 1].ddl.iter().any(|ddl| ddl.table == table)
    }

    /// Of the table's conflicts, row by row.
    async fn rulings(&mut self, run: &Run<'_>, table: usize) -> Vec<String> {
        let sql = format!(
            "SELECT CONCAT_WS(' ', row_key, id, incoming_time, incoming_origin, 'over', base_time, base_origin, 'met', local_time, \
             local_origin, ruling, ruled_by, ruled_at) FROM weft.conflict WHERE table_name = '{}' ORDER BY key_hash, id",
            run.names[table]
        );
        self.conns[run.case.channel.decider() as usize].query(sql).await.expect("the nodes have made it")
    }

    /// In the columns that the last phase does not alter.
    async fn rows_by_key(&mut self, side: Side, Run { case, out, names }: &Run<'_>) -> Vec<RowsByKey> {
        let last = case.phases.len() - 1;
        let mut all = vec![RowsByKey::new(); names.len()];
        for (at, table) in case.tables.iter().enumerate().filter(|(_, table)| !out.contains(&table.part)) {
            let is_altered =
                |column| case.phases[last].ddl.iter().any(|ddl| ddl.table == at && ddl.change.is_of(column));
            let kept = (0..table.columns.len()).filter(|column| {
                let of = &table.columns[*column];
                of.in_phase(last, out) && !is_altered(*column) && of.name != WRITTEN_AT
            });
            let (key, values) =
                (shown(table, table.primary_key.iter().copied(), last), shown(table, kept, last));
            let sql = format!("SELECT {key}, '{APART}', {WRITTEN_AT}, {values} FROM {}", names[at]);
            let found: Result<Vec<Row>, _> = self.conns[side as usize].query(&sql).await;
            for row in found.unwrap_or_else(|error| panic!("{sql}: {error}")).into_iter().map(row_text) {
                let (key, values) = row.split_once(&format!("|{APART}|")).expect("it was selected");
                all[at].insert(key.to_owned(), values.to_owned());
            }
        }
        all
    }
}

/// A separator that occurs in no key.
const APART: &str = "is the key of";

fn shown(table: &Table, columns: impl Iterator<Item = usize>, phase: usize) -> String {
    columns.map(|at| table.columns[at].shown_in(phase)).collect::<Vec<String>>().join(", ")
}

/// Returns the rows with which a key may end, given its row `before` and the rows that the sites `left`.
/// `None` means no row.
///
/// A site without the row may have had it in between, which nothing shows. Whether that row or its delete
/// conflicts with another site's depends on batching. Of two deletes, the later has only its own site's
/// priority against a third site.
fn may_stay<R: Copy + Ord>(
    precedence: Precedence,
    ways: CaseTopology,
    before: Option<R>,
    left: &[Option<R>],
) -> Vec<Option<R>> {
    let written = || left.iter().copied().filter(|row| *row != before || row.is_none());
    if written().all(|row| row == before) {
        return vec![before];
    }
    match precedence {
        Precedence::WrittenLast if left.contains(&None) => written().collect(),
        Precedence::WrittenLast => written().max().into_iter().collect(),
        Precedence::Sides(sides) => {
            let mut rows = Vec::new();
            for row in sides.iter().map(|side| left[*side as usize]) {
                match row {
                    None if ways == CaseTopology::Mesh => return written().collect(),
                    None if before.is_none() => rows.push(None),
                    _ if row != before => return [rows, vec![row]].concat(),
                    _ => {}
                }
            }
            rows
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GZ_FIRST: Precedence = Precedence::Sides(&[Side::Gz, Side::Sh, Side::Bj]);
    const BJ_FIRST: Precedence = Precedence::Sides(&[Side::Bj, Side::Sh]);

    #[test]
    fn only_the_row_of_the_first_side_that_wrote_may_stay() {
        assert_eq!(may_stay(GZ_FIRST, CaseTopology::Mesh, Some(1), &[Some(2), Some(3), Some(1)]), [Some(2)]);
        assert_eq!(may_stay(GZ_FIRST, CaseTopology::Mesh, Some(1), &[Some(1); 3]), [Some(1)]);
        assert_eq!(may_stay(BJ_FIRST, CaseTopology::Two, Some(1), &[Some(2), None]), [None]);
        assert_eq!(
            may_stay(BJ_FIRST, CaseTopology::Two, None, &[Some(2), None]),
            [None, Some(2)],
            "it may have had one"
        );
    }

    #[test]
    fn only_the_row_that_was_written_last_may_stay_unless_one_went() {
        let of = |left: &[Option<u8>]| may_stay(Precedence::WrittenLast, CaseTopology::Mesh, Some(1), left);
        assert_eq!(of(&[Some(2), Some(3), Some(1)]), [Some(3)]);
        assert_eq!(of(&[Some(2), None, Some(1)]), [Some(2), None]);
    }
}

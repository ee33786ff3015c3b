//! Checks that every value in a table is one that some statement wrote, because sites that all have the same
//! corrupted value are still equal. This works even where the winning write is unknown.

use mysql_async::prelude::Queryable;

use super::{Run, TestRig};
use crate::differential::case::schema::{TableChange, VAST, WRITTEN_AT};
use crate::differential::case::{Case, Side};
use crate::differential::report::Difference;

impl TestRig {
    /// Of the first table, at the end of so many phases.
    pub(super) async fn only_written_values(
        &mut self,
        run: &Run<'_>,
        phases: usize,
    ) -> Result<(), Difference> {
        let Run { case, out, names } = run;
        let (table, last) = (&case.tables[0], phases - 1);
        if !case.has_plain_values || out.contains(&table.part) {
            return Ok(());
        }
        // The server itself rounds what was meant for the type that such a column does not get.
        let keeps_its_type = |at: usize| {
            let mut left_out =
                case.phases.iter().flat_map(|phase| &phase.ddl).filter(|ddl| out.contains(&ddl.part));
            left_out.any(|ddl| matches!(ddl.change, TableChange::Modify(column, _) if column == at))
        };
        for (at, column) in table.columns.iter().enumerate().skip(2) {
            let is_other =
                table.primary_key.contains(&at) || [VAST, WRITTEN_AT].contains(&column.name.as_str());
            if is_other
                || !column.in_phase(last, out)
                || keeps_its_type(at)
                || gets_stray_writes(case, at, last)
            {
                continue;
            }
            let (name, written) = (column.name_in(last), column.values_in(last).join(", "));
            // A SET shows its members in the order of its type.
            let written = written.replace("'a,b'", "'a,b', 'b,a'");
            let sql =
                format!("SELECT DISTINCT QUOTE({name}) FROM {} WHERE {name} NOT IN ({written})", names[0]);
            let found: Result<Vec<Vec<u8>>, _> = self.conns[Side::Sh as usize].query(&sql).await;
            let found = found.unwrap_or_else(|error| panic!("{sql}: {error}"));
            if !found.is_empty() {
                let values = found.iter().map(|value| value.escape_ascii().to_string()).collect();
                return Err(Difference::Unwritten {
                    table: names[0].clone(),
                    column: name.to_owned(),
                    values,
                });
            }
        }
        Ok(())
    }
}

/// Whether the channel may give the column its name at a side that still writes to the one that had it before.
fn gets_stray_writes(case: &Case, at: usize, last: usize) -> bool {
    let columns = &case.tables[0].columns;
    let is_apart = |phase: &usize| case.phases[*phase].early < case.phases[*phase].order.len();
    let takes_a_name = |phase: usize| {
        let others = columns.iter().enumerate().filter(|(other, _)| *other != at);
        let mut there_before = others.filter(|(_, other)| other.phases.contains(&(phase - 1)));
        columns[at].phases.contains(&phase)
            && there_before.any(|(_, other)| other.name_in(phase - 1) == columns[at].name_in(phase))
    };
    case.channel.replicates_ddl() && (1..=last).filter(is_apart).any(takes_a_name)
}

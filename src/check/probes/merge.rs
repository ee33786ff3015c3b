//! Probes for the summed columns and the triggers of channels with `conflict = "merge"`.

use weft_core::apply::applier::merge::{Sums, is_exact_number};
use weft_core::common::catalog::is_same_column;
use weft_core::common::tables::quote;

use super::CheckedInstance;
use crate::check::facts::{ColumnFacts, TableFacts};
use crate::check::finding::Finding;
use crate::config::Channel;

/// Returns the merging channels, with their sums and their tables at this instance. Of channels with the same
/// tables, only the first is returned.
fn merging<'a>(subject: &'a CheckedInstance<'_>) -> Vec<(&'a Channel, &'a [String], Vec<&'a TableFacts>)> {
    let mut all: Vec<(&Channel, &[String], Vec<&TableFacts>)> = Vec::new();
    for &channel in &subject.channels {
        let tables = channel.tables_at(&subject.facts.instance);
        let is_known = all.iter().any(|(other, ..)| other.tables_at(&subject.facts.instance) == tables);
        if let Some(sums) = channel.sums().filter(|_| !is_known) {
            all.push((channel, sums, subject.facts.chosen(&tables).collect()));
        }
    }
    all
}

/// Sums that name no column, or one that cannot add up.
pub(super) fn sums(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let instance = &subject.facts.instance;
    let mut findings = Vec::new();
    for (channel, globs, tables) in merging(subject) {
        let columns =
            || tables.iter().flat_map(|table| table.columns.iter().map(move |column| (*table, column)));
        for glob in globs.iter().filter(|glob| !glob.starts_with('!')) {
            let sum = Sums::new([glob]);
            if !columns().any(|(table, column)| sum.names(&table.name, &column.name)) {
                let what =
                    format!("the channel lists {glob} in sums, but none of its tables has such a column");
                let fix = "write the entry as schema.table.column, or create the table first";
                findings.push(Finding::error("no-such-sum", instance, what, fix).of_channel(&channel.name));
            }
        }
        let sums = Sums::new(globs);
        for (table, column) in columns().filter(|(table, column)| sums.names(&table.name, &column.name)) {
            let Some((code, why, fix)) = unfit(table, column) else { continue };
            let what = format!("column {} of table {} is listed in sums, but {why}", column.name, table.name);
            let finding = Finding::error(code, instance, what, fix).of_channel(&channel.name);
            findings.push(Finding { table: Some(table.name.to_string()), ..finding });
        }
    }
    findings
}

/// Returns the code, cause and fix if the column cannot be summed.
fn unfit(table: &TableFacts, column: &ColumnFacts) -> Option<(&'static str, String, String)> {
    let modify = |how: &str| {
        format!(
            "ALTER TABLE {} MODIFY {} {how}; alternatively, remove the column from sums",
            table.name.quoted(),
            quote(&column.name)
        )
    };
    if let Some(key) = table.keys.iter().find(|key| is_same_column(&key.column, &column.name)) {
        let why = format!(
            "it is part of the key {}. Concurrent changes to a key are not added up, and the later write \
             wins",
            key.key
        );
        Some(("sum-in-key", why, "remove the column from sums, or from the key".to_owned()))
    } else if column.generated {
        Some((
            "sum-generated",
            "it is a generated column".to_owned(),
            "in sums, list the columns from which this column is computed".to_owned(),
        ))
    } else if !is_exact_number(&column.column_type) {
        let why = format!(
            "its type is {}. Only integer and DECIMAL columns can be added up exactly",
            column.column_type
        );
        Some(("sum-type", why, modify("DECIMAL(…) NOT NULL")))
    } else if column.nullable {
        let why =
            "it allows NULL. A change from or to NULL replaces the value instead of adding to it".to_owned();
        Some(("sum-nullable", why, modify(&format!("{} NOT NULL DEFAULT 0", column.column_type))))
    } else {
        None
    }
}

/// Merged rows are written as SQL statements, which fire triggers.
pub(super) fn triggers(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let instance = &subject.facts.instance;
    let decided_here =
        merging(subject).into_iter().filter(|(channel, ..)| channel.decider.as_ref() == Some(instance));
    let found = decided_here.flat_map(|(channel, _, tables)| {
        tables.into_iter().filter(|table| !table.triggers.is_empty()).map(move |table| {
            let what = format!(
                "table {} has triggers ({}). They fire twice for a merged change: once at the site that \
                 made the change, and again at {instance}",
                table.name,
                table.triggers.join(", ")
            );
            let fix = "make the triggers do nothing when USER() is Weft's account, or move the table to a \
                 channel with another conflict rule";
            let finding = Finding::warning("merge-triggers", instance, what, fix).of_channel(&channel.name);
            Finding { table: Some(table.name.to_string()), ..finding }
        })
    });
    found.collect()
}

//! Tracks which column of a table had which name at which SCN, from the `ALTER`s of one site.
//!
//! A name does not identify a column, because a migration may hand it over to another column, by `DROP a` and
//! `ADD a` or by renaming. Sites that run the same migrations agree on how often that happened, and therefore
//! on which column a row refers to.

pub mod movement;
pub mod provenance;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::column_edit::{ColumnEdit, EditKind, Redefinition, TableEdit};
use super::initial_value::InitialValue;
use super::statement::SchemaChange;
use crate::capture::binlog::classify::{Statement, classify};
use crate::common::catalog::{CatalogEntry, CatalogItem, is_same_column};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};

/// For how long after a column gave up its name other sites may still write it under that name: a day, in
/// microseconds.
pub const NAME_LINGERS_US: u64 = 86_400 * 1_000_000;

/// The columns of one table that statements have named.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage {
    columns: Vec<TrackedColumn>,
    vacancies: Vec<VacatedName>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TrackedColumn {
    /// The column's names, oldest first, each with the SCN from which it applied. `None` means that the
    /// column was dropped.
    pub names: Vec<(Scn, Option<String>)>,
    /// `None` if the column is older than the catalog, or is AUTO_INCREMENT.
    pub filling: Option<InitialValue>,
    pub definitions: Vec<(Scn, Redefinition)>,
}

/// Records that a column gave up a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VacatedName {
    name: String,
    /// Index into the lineage's columns.
    column: usize,
    pub since: Scn,
    /// When another column got the name.
    pub handed_over: Option<Scn>,
}

impl TrackedColumn {
    /// The current name, or `None` if the column was dropped.
    pub fn name(&self) -> Option<&str> {
        self.names.last()?.1.as_deref()
    }

    fn named_at(&self) -> Scn {
        self.names.last().map_or(Scn::ZERO, |(since, _)| *since)
    }
}

impl Lineage {
    /// The lineage of the table that had this name at `then`, including its later changes under that name.
    pub fn of<E: Borrow<CatalogEntry>>(catalog: &[E], table: &TableName, then: Scn) -> Arc<Lineage> {
        let is_later_table = |entry: &CatalogEntry| {
            entry.began > then
                && (matches!(edit_of(entry, table), Some(TableEdit::Create))
                    || !renames_of(entry, table).is_empty())
        };
        let mut all = Lineages::default();
        history_of(catalog, table, then)
            .into_iter()
            .take_while(|entry| !is_later_table(entry))
            .for_each(|entry| all.take(entry));
        all.of(table)
    }

    /// The times that the name went to another column, the oldest first.
    pub fn handovers(&self, name: &str) -> impl Iterator<Item = &VacatedName> {
        self.vacancies.iter().filter(move |one| one.handed_over.is_some() && is_same_column(&one.name, name))
    }

    /// When a column gave up this name last.
    pub fn vacancy(&self, name: &str) -> Option<&VacatedName> {
        self.vacancies.iter().rfind(|one| is_same_column(&one.name, name))
    }

    /// The current name of the column that gave up the name, or `None` if it was dropped.
    pub fn name_after(&self, vacancy: &VacatedName) -> Option<&str> {
        self.columns[vacancy.column].name()
    }

    /// When the last column of this name was dropped, under whichever name.
    pub fn dropped(&self, name: &str) -> Option<Scn> {
        let (scn, name) = self.columns[self.vacancy(name)?.column].names.last()?;
        name.is_none().then_some(*scn)
    }

    /// The SCN of the statement that added the column, and the value that it gave to existing rows. Returns
    /// `None` if the catalog has no such statement, or the column is AUTO_INCREMENT.
    pub fn filling(&self, name: &str) -> Option<(Scn, InitialValue)> {
        let column = &self.columns[self.holder(name)?];
        Some((column.names[0].0, column.filling.clone()?))
    }

    /// Since when the column of this name has it; zero for one that is older than the history.
    pub fn named_at(&self, name: &str) -> Scn {
        self.holder(name).map_or(Scn::ZERO, |column| self.columns[column].named_at())
    }

    /// When a column got or gave up a name last.
    pub fn last_named_at(&self) -> Scn {
        self.columns.iter().map(TrackedColumn::named_at).max().unwrap_or(Scn::ZERO)
    }

    /// What the column that had the name `then` is called now. None: it was dropped, or no statement has named it.
    pub fn present_name(&self, name: &str, then: Scn) -> Option<&str> {
        self.column(name, then)?.name()
    }

    /// The column that had the name `then`.
    pub(super) fn column(&self, name: &str, then: Scn) -> Option<&TrackedColumn> {
        self.columns.iter().find(|column| {
            let had = column.names.iter().rfind(|(since, _)| *since <= then);
            had.and_then(|(_, had)| had.as_deref()).is_some_and(|had| is_same_column(had, name))
        })
    }

    fn holder(&self, name: &str) -> Option<usize> {
        self.columns.iter().rposition(|column| column.name().is_some_and(|has| is_same_column(has, name)))
    }

    /// `seen`: the columns of the table's last rows, if it had any.
    fn alter(&mut self, scn: Scn, edits: Vec<ColumnEdit>, seen: Option<&[String]>) {
        let (mut renamed, mut added) = (Vec::new(), Vec::new());
        for ColumnEdit { name, is_conditional, kind } in edits {
            match kind {
                EditKind::Add { filling, .. } => added.push((name, filling, is_conditional)),
                _ if is_conditional && self.has(&name, seen) == Some(false) => {}
                EditKind::Drop => renamed.push((self.named(&name), name, None)),
                // Renaming a column to its own name changes nothing at the server. Operators use it to
                // declare that the names mean the same at all sites.
                EditKind::Change { to, definition: None } if to == name => {
                    self.vacancies.retain(|one| one.handed_over.is_none());
                }
                EditKind::Change { to, definition } => {
                    let column = self.named(&name);
                    self.columns[column].definitions.extend(definition.map(|one| (scn, one)));
                    renamed.extend((!is_same_column(&name, &to)).then_some((column, name, Some(to))));
                }
            }
        }
        let mut given = Vec::new();
        for (column, name, to) in renamed {
            self.vacancies.push(VacatedName { name, column, since: scn, handed_over: None });
            self.columns[column].names.push((scn, to.clone()));
            given.extend(to.map(|to| (column, to)));
        }
        for (name, filling, is_conditional) in added {
            if !is_conditional || self.has(&name, seen) != Some(true) {
                given.push((self.push(scn, &name, filling), name));
            }
        }
        given.into_iter().for_each(|(column, name)| self.give(scn, column, &name));
    }

    fn give(&mut self, scn: Scn, column: usize, name: &str) {
        let is_open = |one: &VacatedName| one.handed_over.is_none() && is_same_column(&one.name, name);
        match self.vacancies.iter().rposition(is_open) {
            Some(at) if self.vacancies[at].column == column => drop(self.vacancies.remove(at)),
            Some(at) => self.vacancies[at].handed_over = Some(scn),
            None => {}
        }
    }

    /// Whether the table has the column, or `None` if that is unknown.
    fn has(&self, name: &str, seen: Option<&[String]>) -> Option<bool> {
        match (self.holder(name), self.vacancy(name)) {
            (None, None) => seen.map(|seen| seen.iter().any(|one| is_same_column(one, name))),
            (holder, _) => Some(holder.is_some()),
        }
    }

    /// The index of the column with this name. A column that no statement has named is assumed to have always
    /// existed.
    fn named(&mut self, name: &str) -> usize {
        self.holder(name).unwrap_or_else(|| self.push(Scn::ZERO, name, None))
    }

    fn push(&mut self, since: Scn, name: &str, filling: Option<InitialValue>) -> usize {
        self.columns.push(TrackedColumn {
            names: vec![(since, Some(name.to_owned()))],
            filling,
            definitions: Vec::new(),
        });
        self.columns.len() - 1
    }
}

/// The lineages of all tables, by their names in lower case.
#[derive(Debug, Default)]
pub struct Lineages(BTreeMap<TableName, KnownColumns>);

#[derive(Debug, Default)]
struct KnownColumns {
    lineage: Arc<Lineage>,
    seen: Option<Vec<String>>,
}

impl Lineages {
    /// Takes the next entry of the schema history.
    pub fn take(&mut self, entry: &CatalogEntry) {
        match &entry.what {
            CatalogItem::Table(table) => {
                let known = self.0.entry(NameCase::Ignored.name(table.name.clone())).or_default();
                known.seen = Some(table.columns.iter().map(|column| column.name.clone()).collect());
            }
            CatalogItem::Ddl { schema, statement } => match TableEdit::read(schema, statement) {
                Some((table, TableEdit::Create)) => drop(self.0.remove(&table)),
                Some((table, TableEdit::Alter(edits))) if !edits.is_empty() => {
                    let known = self.0.entry(table).or_default();
                    Arc::make_mut(&mut known.lineage).alter(entry.began, edits, known.seen.as_deref());
                }
                _ => {}
            },
            CatalogItem::Format(_) | CatalogItem::Server { .. } | CatalogItem::Note { .. } => {}
        }
        let mut take = |name: TableName| self.0.remove(&NameCase::Ignored.name(name)).unwrap_or_default();
        let moved: Vec<_> =
            renames(entry).into_iter().map(|(from, to)| (NameCase::Ignored.name(to), take(from))).collect();
        self.0.extend(moved);
    }

    pub fn of(&self, table: &TableName) -> Arc<Lineage> {
        self.0
            .get(&NameCase::Ignored.name(table.clone()))
            .map(|known| known.lineage.clone())
            .unwrap_or_default()
    }
}

/// Whether a name went to another column of the table within these SCNs.
pub fn is_handed_over<E: Borrow<CatalogEntry>>(
    catalog: &[E],
    table: &TableName,
    within: RangeInclusive<Scn>,
) -> bool {
    // This is called for every table after every statement, so the whole catalog is read only for a table
    // that was altered.
    let mut entries = catalog.iter().map(Borrow::borrow).filter(|entry| within.contains(&entry.began));
    let is_within = |one: &VacatedName| one.handed_over.is_some_and(|scn| within.contains(&scn));
    entries.any(|entry| edit_of(entry, table).is_some())
        && Lineage::of(catalog, table, *within.end()).vacancies.iter().any(is_within)
}

/// The catalog entries of the table that had this name at `then`, including those under its former names.
/// Format entries are included, because they give the flavour. This shortens the list that is read for each
/// column.
pub(super) fn history_of<'a, E: Borrow<CatalogEntry>>(
    catalog: &'a [E],
    table: &TableName,
    then: Scn,
) -> Vec<&'a CatalogEntry> {
    let (mut name, mut entries) = (table.clone(), Vec::new());
    for entry in catalog.iter().rev() {
        let entry: &CatalogEntry = entry.borrow();
        let renames = renames_of(entry, &name);
        let counts = match &entry.what {
            CatalogItem::Format(_) => true,
            CatalogItem::Table(version) => version.name == name,
            _ => !renames.is_empty() || edit_of(entry, &name).is_some(),
        };
        entries.extend(counts.then_some(entry));
        if let Some((from, _)) =
            renames.into_iter().find(|(_, to)| entry.began <= then && is_same_table(to, &name))
        {
            name = from;
        }
    }
    entries.reverse();
    entries
}

/// The old and new names of the tables that a statement renames. Names that begin with an underscore are
/// ignored, because schema change tools use them, and the table's history continues under its own name.
fn renames(entry: &CatalogEntry) -> Vec<(TableName, TableName)> {
    let CatalogItem::Ddl { schema, statement } = &entry.what else { return Vec::new() };
    let Some(Statement::Ddl(ddl)) = may_name(statement, "rename").then(|| classify(schema, statement)) else {
        return Vec::new();
    };
    let mut pairs = SchemaChange::read(ddl).renames();
    pairs.retain(|(from, to)| !from.table.starts_with('_') && !to.table.starts_with('_'));
    pairs
}

/// The renames in which `table` is the old or the new name.
fn renames_of(entry: &CatalogEntry, table: &TableName) -> Vec<(TableName, TableName)> {
    if !matches!(&entry.what, CatalogItem::Ddl { statement, .. } if may_name(statement, &table.table)) {
        return Vec::new();
    }
    let mut pairs = renames(entry);
    pairs.retain(|(from, to)| is_same_table(from, table) || is_same_table(to, table));
    pairs
}

fn is_same_table(one: &TableName, other: &TableName) -> bool {
    NameCase::Ignored.name(one.clone()) == NameCase::Ignored.name(other.clone())
}

fn edit_of(entry: &CatalogEntry, table: &TableName) -> Option<TableEdit> {
    let CatalogItem::Ddl { schema, statement } = &entry.what else { return None };
    let (edited, edit) = may_name(statement, &table.table).then(|| TableEdit::read(schema, statement))??;
    (edited == NameCase::Ignored.name(table.clone())).then_some(edit)
}

/// A quick test that avoids parsing the statements of other tables.
fn may_name(statement: &str, table: &str) -> bool {
    let plain =
        table.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default().as_bytes();
    plain.is_empty() || statement.as_bytes().windows(plain.len()).any(|part| part.eq_ignore_ascii_case(plain))
}

//! Decides how the rule `merge` treats each column of a table: as a sum, as a plain value, or together with
//! the other columns of a unique key.

use super::TargetRowLayout;
use super::cell::{Cell, is_typed_alike};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{Column, TableVersion};
use crate::common::tables::{TableFilter, TableName};

/// The columns that add up, by globs over `schema.table.column`, without regard to case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sums(TableFilter);

impl Sums {
    pub fn new<S: Into<String>>(globs: impl IntoIterator<Item = S>) -> Sums {
        Sums(TableFilter::new(globs).in_lower_case())
    }

    pub fn is_empty(&self) -> bool {
        self.0.globs.is_empty()
    }

    pub fn names(&self, table: &TableName, column: &str) -> bool {
        let rest = format!("{}.{column}", table.table).to_lowercase();
        self.0.chooses(&TableName::new(table.schema.to_lowercase(), rest))
    }
}

/// Whether a column of this type, as the information schema prints it, can be a sum.
pub fn is_exact_number(column_type: &str) -> bool {
    matches!(
        SqlType::read(column_type).name,
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal"
    )
}

/// One version of a source's table, matched to the target's table.
#[derive(Debug)]
pub(in crate::apply::applier) struct MergingTable<'a> {
    pub(super) source: &'a TableVersion,
    /// `None` if no row of the target was read.
    held: Option<&'a TargetRowLayout>,
    /// Parallel to the source's columns.
    pub(super) columns: Vec<MergingColumn<'a>>,
}

#[derive(Debug)]
pub(super) struct MergingColumn<'a> {
    /// The column's name at the target.
    pub name: &'a str,
    pub role: ColumnRole,
    /// Columns with the same number belong to a unique key, and are merged as one value. Merging them
    /// separately could produce a combination that nobody wrote, and evict an unrelated row.
    pub group: usize,
    /// The column records when the row was written, so losing the earlier of two values does not count.
    pub follows_clock: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnRole {
    Value,
    Sum,
    /// The server computes it.
    Generated,
    /// The target lacks the column. Its incoming value is passed on to the write, which handles that case.
    Absent,
}

impl<'a> MergingTable<'a> {
    pub fn new(source: &'a TableVersion, held: Option<&'a TargetRowLayout>, sums: &Sums) -> MergingTable<'a> {
        let keyed = source.unique_keys.iter().flat_map(|key| key.part_columns());
        let keyed: Vec<usize> = keyed.chain(source.primary_key.iter().copied()).map(usize::from).collect();
        let merging = |(at, column): (usize, &'a Column)| {
            let here = held.map_or(Some(column), |held| held.places[at].map(|at| &held.version.columns[at]));
            let is_named = |column: &Column| sums.names(&source.name, &column.name);
            let role = match here {
                None => ColumnRole::Absent,
                Some(here) if here.generated || here.is_system() => ColumnRole::Generated,
                Some(here) if (is_named(column) || is_named(here)) && !keyed.contains(&at) => ColumnRole::Sum,
                Some(_) => ColumnRole::Value,
            };
            let here = here.unwrap_or(column);
            let default = here.default.as_deref().unwrap_or_default().to_ascii_lowercase();
            let follows_clock = default.starts_with("current_timestamp") || default.starts_with("now(");
            MergingColumn { name: &here.name, role, group: at, follows_clock }
        };
        let mut table =
            MergingTable { source, held, columns: source.columns.iter().enumerate().map(merging).collect() };
        for key in &source.unique_keys {
            let members = table.with_inputs(key.part_columns().map(usize::from).collect());
            table.join(&members);
        }
        table
    }

    /// These columns and all that they may be computed from, except sums, which still add up.
    fn with_inputs(&self, mut members: Vec<usize>) -> Vec<usize> {
        let mut open = members.clone();
        while let Some(at) = open.pop() {
            let MergingColumn { name, role: ColumnRole::Generated, .. } = self.columns[at] else { continue };
            for (input, column) in self.columns.iter().enumerate() {
                let is_named = self.held.is_none_or(|held| held.derivations.may_name(name, column.name));
                if is_named && column.role != ColumnRole::Sum && !members.contains(&input) {
                    members.push(input);
                    open.push(input);
                }
            }
        }
        members
    }

    /// See [`Cell::reads_as`].
    pub(super) fn read_alike(&self, a: &Cell<'_>, b: &Cell<'_>) -> bool {
        a.reads_as(b, self.held.map_or([0; 2], |held| held.derivations.utc_offsets_s))
    }

    fn join(&mut self, members: &[usize]) {
        let groups: Vec<usize> = members.iter().map(|at| self.columns[*at].group).collect();
        for column in self.columns.iter_mut().filter(|column| groups.contains(&column.group)) {
            column.group = groups[0];
        }
    }

    /// The columns that are merged together with this one.
    pub(super) fn group_of(&self, at: usize) -> impl Iterator<Item = usize> {
        (0..self.columns.len()).filter(move |other| self.columns[*other].group == self.columns[at].group)
    }

    /// The cells of a row of the target, parallel to the source's columns. Columns that the target lacks are
    /// taken from `other`, which is an image from the source.
    pub(super) fn cells_held(&self, image: &'a [u8], other: &'a [u8]) -> Result<Vec<Cell<'a>>, Malformed> {
        let held = self.held.expect("a row is read with its table");
        let (own, other) =
            (Cell::all(&held.version.columns, image)?, Cell::all(&self.source.columns, other)?);
        Ok(held.places.iter().zip(other).map(|(at, other)| at.map_or(other, |at| own[at].clone())).collect())
    }

    /// The cells of an image of the source, with the generated ones of a row of the target.
    pub fn cells_computed(&self, image: &'a [u8], stored: &'a [u8]) -> Result<Vec<Cell<'a>>, Malformed> {
        let both = Cell::all(&self.source.columns, image)?.into_iter().zip(self.cells_held(stored, image)?);
        let roles = self.columns.iter().map(|column| column.role);
        Ok(both
            .zip(roles)
            .map(|((own, stored), role)| if role == ColumnRole::Generated { stored } else { own })
            .collect())
    }
}

impl TargetRowLayout {
    /// Whether both tables have the same layout, so that equal images mean equal rows.
    pub fn is_laid_out_as(&self, source: &TableVersion) -> bool {
        let columns = self.version.columns.iter().zip(&source.columns).zip(&self.places);
        self.version.columns.len() == source.columns.len()
            && columns
                .enumerate()
                .all(|(at, ((own, other), place))| *place == Some(at) && is_typed_alike(own, other))
    }
}

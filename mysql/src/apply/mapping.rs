//! Matches the columns of a source table to the target's by name, and converts each value to an SQL literal
//! for the target's column. This is used when rows are written as SQL rather than as row events.

use weft_core::apply::applier::fit::{ColumnFit, Unfit};
use weft_core::capture::binlog::value::Value;
use weft_core::capture::ddl::column_history::{is_dispensable, keeps_former_key};
use weft_core::capture::key::PRIMARY;
use weft_core::common::catalog::{Column, TableVersion, is_same_column};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};
use weft_core::common::time::Micros;

use super::errors::StepFailure;
use super::missing_column::MissingColumn;
use super::shape::Shape;
use super::sql::KeyColumn;
use super::{TargetOptions, values};

/// Advice for a primary key that differs. Row versions are stored by key hash, so those under one key do not
/// apply under another.
pub(super) const KEY_CHANGE_ADVICE: &str = "If the key has changed at the source since these rows were \
                                          written, keep the old key only until they have arrived. If two \
                                          sites wrote while their keys differed, run weft repair for the \
                                          table";

/// Maps the columns of one version of a source table to the target's.
pub(super) struct Mapping<'a> {
    options: &'a TargetOptions,
    source: &'a TableVersion,
    target: &'a TableVersion,
    pub key: Vec<KeyColumn>,
    /// Place of each key column in the image.
    pub key_at: Vec<usize>,
    /// Names of the columns written.
    pub columns: Vec<String>,
    /// For each written column, its index in the row image and the conversion to the target's type.
    written: Vec<(usize, ColumnFit)>,
    absent: Vec<MissingColumn>,
    /// The source omits generated columns from some row images, so NULL in them may mean that the value is
    /// missing.
    pub leaves_generated_out: bool,
    /// The indexes of the target's writable columns that the source lacks.
    pub target_only: Vec<usize>,
    /// Those columns of `target_only` that the source is about to get, with the value that its existing rows
    /// will have.
    pub filled: Vec<(String, String)>,
}

impl<'a> Mapping<'a> {
    /// `written` is when the rows were written at the source.
    pub(super) fn new(
        options: &'a TargetOptions,
        source: &'a TableVersion,
        shape: &'a Shape,
        written: Micros,
    ) -> Result<Mapping<'a>, StepFailure> {
        let key_at: Vec<usize> = source.primary_key.iter().map(|at| usize::from(*at)).collect();
        let key = key_of(options, source, &key_at, shape)?;
        masks_fit(options, &source.name, shape)?;
        let mut mapping = Mapping {
            options,
            source,
            target: &shape.table,
            key,
            key_at,
            columns: Vec::new(),
            written: Vec::new(),
            absent: Vec::new(),
            leaves_generated_out: false,
            target_only: Vec::new(),
            filled: Vec::new(),
        };
        let mut met = vec![false; shape.table.columns.len()];
        for (at, column) in source.columns.iter().enumerate() {
            match shape.table.column(&column.name) {
                Some(there) => {
                    met[there] = true;
                    mapping.meets(at, column, &shape.table.columns[there]);
                }
                None if is_dispensable(column) => {}
                None => {
                    let dropped = options.history.has_dropped(&shape.table.name, &column.name, written);
                    mapping.absent.push(MissingColumn::new(source, at, dropped, shape));
                }
            }
        }
        let may_be_written = |at: &usize| !met[*at] && !shape.table.columns[*at].generated;
        mapping.target_only = (0..met.len()).filter(may_be_written).collect();
        if options.by_version {
            let columns = mapping.target_only.iter().map(|at| &shape.table.columns[*at]);
            let filled = |column: &Column| {
                Some((
                    column.name.clone(),
                    options.history.filling(&shape.table.name, column, options.replicates)?,
                ))
            };
            mapping.filled = columns.filter_map(filled).collect();
        }
        Ok(mapping)
    }

    fn meets(&mut self, at: usize, column: &Column, there: &Column) {
        if !there.generated {
            self.columns.push(there.name.clone());
            self.written.push((at, ColumnFit::new(column, there)));
        }
    }

    /// The literals of the values at these places.
    pub(super) fn literals(
        &self,
        places: &[usize],
        values: &[Value<'_>],
    ) -> Result<Vec<String>, StepFailure> {
        let literal = |at: &usize| {
            let fit = self.written.iter().find(|(written, _)| written == at).map(|(_, fit)| fit);
            values::key_literal(self.options, self.source, values, *at, fit)
        };
        places.iter().map(literal).collect()
    }

    /// The literals of the key by which the row is found.
    pub(super) fn key_literals(&self, values: &[Value<'_>]) -> Result<Vec<String>, StepFailure> {
        self.literals(&self.key_at, values)
    }

    /// The literals that the written columns equal in a row of the target that has these values.
    pub(super) fn compared_literals(&self, values: &[Value<'_>]) -> Result<Vec<String>, StepFailure> {
        let literal = |(at, fit): &(usize, ColumnFit)| {
            values::key_literal(self.options, self.source, values, *at, Some(fit))
        };
        self.written.iter().map(literal).collect()
    }

    /// Returns the literals for the written columns, and the number of values that are discarded because the
    /// target has dropped their columns.
    ///
    /// # Errors
    /// The target would alter a value, which would be a silent loss of data.
    pub(super) fn row(&self, values: &[Value<'_>]) -> Result<(Vec<String>, u64), StepFailure> {
        let dropped = self.leave_out(values)?;
        let literal = |((at, fit), name): (&(usize, ColumnFit), &String)| {
            let column = &self.source.columns[*at];
            if self.leaves_generated_out && column.generated && values[*at] == Value::Null {
                return Err(self.left_out(name));
            }
            let mut text = String::new();
            match fit.write(&mut text, &values[*at], column) {
                Ok(()) => Ok(text),
                Err(Unfit::Altered(cause)) => {
                    Err(self.value_does_not_fit(name, column, &values[*at], &cause))
                }
                Err(Unfit::NoLiteral(error)) => Err(values::no_literal(self.options, self.source, &error)),
            }
        };
        Ok((self.written.iter().zip(&self.columns).map(literal).collect::<Result<_, _>>()?, dropped))
    }

    /// Counts the row's values that are discarded because the target has dropped their columns.
    ///
    /// # Errors
    /// A value must wait until the target has its column.
    pub(super) fn leave_out(&self, values: &[Value<'_>]) -> Result<u64, StepFailure> {
        let mut dropped = 0;
        for absent in self.absent.iter().filter(|absent| absent.may_lose_value(values)) {
            if !absent.dropped {
                return Err(absent.failure(self.options, &self.source.name, values));
            }
            dropped += 1;
        }
        Ok(dropped)
    }

    /// The written columns, followed by the filled ones.
    pub(super) fn all_columns(&self) -> Vec<String> {
        self.columns.iter().chain(self.filled.iter().map(|(name, _)| name)).cloned().collect()
    }

    /// The columns of an insert with this many values. A row whose key changes also brings the columns that
    /// only the target has.
    pub(super) fn inserted(&self, values: usize) -> Vec<String> {
        if values == self.columns.len() + self.filled.len() {
            return self.all_columns();
        }
        let target_only = self.target_only.iter().map(|at| &self.target.columns[*at].name);
        self.columns.iter().chain(target_only).cloned().collect()
    }

    /// Whether a change of the source's changes none of the columns that the target has.
    pub(super) fn is_unchanged(&self, before: &[Value<'_>], after: &[Value<'_>]) -> bool {
        self.written.iter().all(|(at, _)| before[*at] == after[*at])
    }

    fn left_out(&self, name: &str) -> StepFailure {
        StepFailure::does_not_fit(StopCode::TableDiffers.because(format!(
            "column {name} of {} is a generated column at the source, which does not log it in updates. \
             Make it a generated column at {} too, or drop it. Weft then continues automatically",
            self.source.name,
            self.options.place()
        )))
    }

    fn value_does_not_fit(&self, name: &str, column: &Column, value: &Value<'_>, cause: &str) -> StepFailure {
        let wanted = match &column.column_type {
            Some(column_type) if *value == Value::Null => {
                format!("to {column_type} NULL, as the source had it then")
            }
            Some(column_type) => format!("to {column_type}, as the source had it then"),
            None if column.may_be_address() => "to the type that the source had then".to_owned(),
            None => "so that it holds the source's values".to_owned(),
        };
        StepFailure::does_not_fit(StopCode::ValueDoesNotFit.because(format!(
            "column {name} of {} at {} cannot hold the value of a row: {cause}. Alter the column {wanted}. \
             Weft then continues automatically",
            self.source.name,
            self.options.place()
        )))
    }
}

fn key_of(
    options: &TargetOptions,
    source: &TableVersion,
    key_at: &[usize],
    shape: &Shape,
) -> Result<Vec<KeyColumn>, StepFailure> {
    let names: Vec<&str> = key_at.iter().map(|at| source.columns[*at].name.as_str()).collect();
    let there = shape.table.primary_key.iter().map(|at| shape.table.columns[usize::from(*at)].name.as_str());
    let is_alike = names.len() == shape.table.primary_key.len()
        && names.iter().zip(there).all(|(name, there)| is_same_column(name, there));
    if !is_alike && !keeps_former_key(source) {
        return Err(another_key(options, source, shape));
    }
    shape.key_columns(names.into_iter()).map_err(|_| another_key(options, source, shape))
}

/// The failure for a target table whose primary key has different columns.
pub(super) fn another_key(options: &TargetOptions, source: &TableVersion, shape: &Shape) -> StepFailure {
    if source.is_keyless() {
        let reason = StopCode::KeyDiffers.because(format!(
            "{} has a primary key at {} (the index {}), but had none at the source when these rows were written. Drop that \
             key until they have arrived, or exclude the table from the channel, give it the same key at all sites, and \
             copy it (see docs/reference/keyless-tables.md)",
            source.name,
            options.place(),
            shape.key_index
        ));
        return StepFailure::does_not_fit(reason.about([&source.name]));
    }
    let is_declared = !shape.table.is_keyless() && shape.key_index == PRIMARY;
    let drop = if is_declared { "DROP PRIMARY KEY, " } else { "" };
    let columns = source.primary_key.iter().map(|at| quote(&source.columns[usize::from(*at)].name));
    let reason = StopCode::KeyDiffers.because(format!(
        "the primary key of {} at {} differs from the source's. Run this on that server: ALTER TABLE {} \
         {drop}ADD PRIMARY KEY ({}); Weft then continues automatically. {KEY_CHANGE_ADVICE}",
        source.name,
        options.place(),
        source.name.quoted(),
        columns.collect::<Vec<_>>().join(", ")
    ));
    StepFailure::does_not_fit(reason.about([&source.name]))
}

/// Checks that masked values fit their columns, because a non-strict server would truncate them.
fn masks_fit(options: &TargetOptions, table: &TableName, shape: &Shape) -> Result<(), StepFailure> {
    let Some(transform) = options.transforms.into_target(table) else { return Ok(()) };
    for column in &shape.table.columns {
        let Some(mask) = transform.mask(&column.name) else { continue };
        mask.fits(column.column_type.as_deref().unwrap_or_default(), column.nullable).map_err(|cause| {
            let reason = StopCode::ValueDoesNotFit.because(format!(
                "column {} of {table} at {} cannot hold the values of the channel's mask: {cause}. Alter \
                 the column on that server. Weft then continues automatically",
                column.name,
                options.place()
            ));
            StepFailure::does_not_fit(reason.about([table]))
        })?;
    }
    Ok(())
}

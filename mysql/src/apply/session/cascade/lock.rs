//! Finds and locks the children of some rows, and works out what becomes of each.
//!
//! The server also prints the new values of a child's key, because only it can convert them to the child's types exactly.

use std::sync::Arc;

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::capture::binlog::pack;
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::catalog::system::is_shown;
use weft_core::common::catalog::{ADDRESSES, Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::unverified::DoubtCause;
use weft_core::transport::cascade::{CascadeRow, CascadeRows, ChildChange, ChildQuery};

use super::{ChildLayout, layout, places_of};
use crate::apply::TargetOptions;
use crate::apply::errors::StepFailure;
use crate::apply::session::{TargetSession, column_names, unverified_marks};
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn, text_literal};
use crate::apply::values::{decode, key_literal, printed_values, row_number};
use crate::checked_query::row_by_row;

/// What becomes of one column of a child's foreign key.
#[derive(Clone, Copy)]
enum NewValue {
    Unchanged,
    Null,
    OfParent,
}

/// The parents of a query, as its statement lists them.
#[derive(Default)]
struct ParentList {
    /// For each, the values by which its children are found. For [`ChildChange::Follow`] its new values come after them.
    literals: Vec<Vec<String>>,
    /// For each parent, its cause and the effect on each column of the foreign key.
    effects: Vec<(u32, Vec<NewValue>)>,
}

pub(super) async fn children(
    session: &mut TargetSession,
    query: &ChildQuery,
) -> Result<Arc<CascadeRows>, StepFailure> {
    let (ChildQuery { key, parents, .. }, options) = (query, Arc::clone(&session.options));
    let shape = session.shape(&key.child).await?;
    session.cascades.require_same(&options, &shape)?;
    let parent = match parents.is_logged {
        true => column_names::at_target(session, &parents.table, parents.time).await?,
        false => Arc::clone(&parents.table),
    };
    let list = ParentList::of(&options, query, &parent, &shape)?;
    let needed = needed_columns(session, query, &shape)?;
    let layout = layout(session, &shape, needed).await?;
    // Without a primary key, a write changes all children of a parent, so all must be known before any is descended from.
    let is_kept = query.change == ChildChange::Keep;
    let is_whole = is_kept || shape.table.is_keyless() && !query.referenced.is_empty();
    let bytes_max = if is_whole { i32::MAX as usize } else { CascadeRows::BYTES_MAX };
    let mut found = parents.children(Arc::clone(&layout.version), bytes_max);
    if is_kept {
        found = found.with_map(layout.packed.map.clone(), session.dialect.flavour());
    }
    if list.literals.is_empty() {
        return Ok(Arc::new(found));
    }
    let is_update = matches!(query.change, ChildChange::SetNull | ChildChange::Follow);
    let changed =
        if is_update { places_of(&options, key, &layout.version, &key.columns)? } else { Vec::new() };
    let by = shape.key_columns(key.columns.iter().map(String::as_str)).map_err(|_| StepFailure::Reshaped)?;
    let what = printed(query, &layout, &changed, &by);
    let statement = sql::select(session.dialect, &what, &key.child, &by, &list.literals);
    let doing = format!("locking rows of {}", key.child);
    session.fits_packet(&statement, &doing)?;
    session.run_deferred().await?;
    let failed = |error| options.failure(&error, &doing);
    let mut answer = row_by_row(&mut session.conn, statement).await.map_err(failed)?;
    while !found.is_full()
        && let Some(row) = answer.next().await.map_err(failed)?
    {
        let (cause, effects) = &list.effects[row_number(&options, &row, list.effects.len())?];
        let mut values = printed_values(row, 1);
        let of_parent = values.split_off(values.len().min(1 + layout.version.columns.len()));
        let before = layout.packed.row_image(&options, &values)?;
        let after = is_update
            .then(|| layout.packed.row_image(&options, &updated(values, &changed, effects, of_parent)));
        let after = after.transpose()?;
        // A key that changes only in case finds its children again when the query is repeated.
        if after.as_ref() != Some(&before) {
            found.push(CascadeRow { before: &before, after: after.as_deref(), cause: *cause });
        }
    }
    answer.drop_result().await.map_err(failed)?;
    // Rows without a key cannot be corrected, and too many cannot be restated.
    if options.by_version
        && (shape.table.is_keyless() && key.acts() && !found.is_empty() || is_kept && found.is_full())
    {
        unverified_marks::mark(session, DoubtCause::CascadesUncertain, &key.child).await?;
    }
    Ok(Arc::new(found))
}

impl ParentList {
    /// `parent` describes the images, with the target's names for their columns.
    fn of(
        options: &TargetOptions,
        query: &ChildQuery,
        parent: &TableVersion,
        child: &Shape,
    ) -> Result<ParentList, StepFailure> {
        let ChildQuery { key, change, parents, among, .. } = query;
        let places = places_of(options, key, parent, &key.parent_columns)?;
        let pairs = places.iter().zip(places_of(options, key, &child.table, &key.columns)?);
        let fits: Vec<ColumnFit> =
            pairs.map(|(at, own)| ColumnFit::new(&parent.columns[*at], &child.table.columns[own])).collect();
        let literals = |values: &[Value<'_>]| -> Result<Vec<String>, StepFailure> {
            places
                .iter()
                .zip(&fits)
                .map(|(at, fit)| key_literal(options, parent, values, *at, Some(fit)))
                .collect()
        };
        let mut list = ParentList::default();
        for row in among.iter().map(|index| parents.get(*index)) {
            if !key.is_removed_by(parent, row.before, row.after) {
                continue;
            }
            let before = decode(options, parent, row.before)?;
            let after =
                row.after.map(|image| decode(options, parent, image)).transpose()?.unwrap_or_default();
            let follows = |at: &usize| match &after[*at] {
                value if *value == before[*at] => NewValue::Unchanged,
                Value::Null => NewValue::Null,
                _ => NewValue::OfParent,
            };
            let (listed, effects) = match change {
                ChildChange::Delete | ChildChange::Keep => (literals(&before)?, Vec::new()),
                ChildChange::MakeRoom => (literals(&after)?, Vec::new()),
                ChildChange::SetNull => (literals(&before)?, vec![NewValue::Null; places.len()]),
                ChildChange::Follow => {
                    ([literals(&before)?, literals(&after)?].concat(), places.iter().map(follows).collect())
                }
            };
            list.literals.push(listed);
            list.effects.push((row.cause, effects));
        }
        Ok(list)
    }
}

/// Returns the ascending indexes of the columns that the children's images must have.
fn needed_columns(
    session: &TargetSession,
    query: &ChildQuery,
    shape: &Shape,
) -> Result<Vec<usize>, StepFailure> {
    let (table, key) = (&shape.table, &query.key);
    if query.change == ChildChange::Keep {
        return Ok((0..table.columns.len()).collect());
    }
    let mut places = places_of(&session.options, key, table, &query.referenced)?;
    places.extend(table.primary_key.iter().map(|at| usize::from(*at)));
    if table.is_keyless() || matches!(query.change, ChildChange::SetNull | ChildChange::Follow) {
        places.extend(places_of(&session.options, key, table, &key.columns)?);
    }
    // MySQL logs a generated column as NULL if the replayed image does not have it.
    if session.dialect.flavour() == Flavour::MySql {
        places.extend((0..table.columns.len()).filter(|at| table.columns[*at].generated));
    }
    places.retain(|at| is_shown(&table.columns[*at]));
    places.sort_unstable();
    places.dedup();
    Ok(places)
}

/// What the statement selects: the parent's number, the child, and the new values of the `changed` columns if it follows.
fn printed(query: &ChildQuery, layout: &ChildLayout, changed: &[usize], by: &[KeyColumn]) -> String {
    let mut what = vec!["k.i".to_owned(), layout.packed.printed()];
    if query.change == ChildChange::Follow {
        for (number, (at, key)) in changed.iter().zip(by).enumerate() {
            let column = &layout.version.columns[*at];
            what.push(pack::printed(column, &as_stored(column, key.listed(by.len() + number))));
        }
    }
    what.join(",")
}

/// An expression for a listed value that prints as it would in the column.
fn as_stored(column: &Column, listed: String) -> String {
    let sql_type = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    let labels: Vec<String> = sql_type.labels().iter().map(|label| text_literal(label)).collect();
    match sql_type.name {
        "enum" => format!("FIELD({listed},{})", labels.join(",")),
        "set" => {
            let bit = |(bit, label): (usize, &String)| format!("(FIND_IN_SET({label},{listed})>0)<<{bit}");
            Vec::from_iter(labels.iter().enumerate().map(bit)).join("|")
        }
        name if ADDRESSES.contains(&name) => format!("CAST({listed} AS {name})"),
        _ => listed,
    }
}

/// Returns a child's printed values after its update. The first value lists the NULL columns, and is cleared
/// because it is out of date.
fn updated(
    mut values: Vec<Option<Vec<u8>>>,
    changed: &[usize],
    effects: &[NewValue],
    of_parent: Vec<Option<Vec<u8>>>,
) -> Vec<Option<Vec<u8>>> {
    values[0] = Some(Vec::new());
    let mut of_parent = of_parent.into_iter();
    for (at, effect) in changed.iter().zip(effects) {
        let new = of_parent.next().flatten();
        match effect {
            NewValue::Unchanged => {}
            NewValue::Null => values[1 + at] = None,
            NewValue::OfParent => values[1 + at] = new,
        }
    }
    values
}

//! Records orphans in `weft.orphan`. Also records, in the conflict log, the child rows that a cascade deletes
//! although the site that deleted their parent had not seen them.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::capture::binlog::value::Value;
use weft_core::capture::key::TableKeys;
use weft_core::common::catalog::is_same_column;
use weft_core::common::key_hash::KeyHash;
use weft_core::transport::cascade::{CascadeKey, CascadeRows, ChildWrite};
use weft_core::transport::filter::verdict::Verdict;

use super::places_of;
use crate::apply::errors::StepFailure;
use crate::apply::json;
use crate::apply::orphan_log::lacks_parent;
use crate::apply::session::{TargetSession, column_names};
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KEYS_MAX, KeyColumn, text_literal};
use crate::apply::values::{decode, key_literal, literal, row_number};

pub(super) async fn orphans(
    session: &mut TargetSession,
    key: &CascadeKey,
    rows: &CascadeRows,
) -> Result<(), StepFailure> {
    let shape = session.shape(&key.child).await?;
    // A parent table outside the channel is maintained by each site separately.
    if shape.table.is_keyless() || !session.cascades.covers(&session.options, &key.parent) {
        return Ok(());
    }
    let keyed = shape.table.columns.iter().zip(0..).filter(|(column, at)| {
        shape.table.primary_key.contains(at)
            || key.columns.iter().any(|name| is_same_column(name, &column.name))
    });
    let what =
        format!("IF({},{},NULL)", lacks_parent(key), json::of_columns(keyed.map(|(column, _)| column)));
    let names = [&*session.options.channel, &*key.child.schema, &*key.child.table, &*key.name]
        .map(text_literal)
        .join(",");
    let doubtful = may_lack_parents(session, (key, &shape), rows).await?;
    for some in doubtful.chunks(KEYS_MAX) {
        let found = read(session, (key, &shape), rows, some, &what).await?;
        let values = Vec::from_iter(
            found.iter().map(|(hash, row)| format!("({names},'{hash:?}',{})", text_literal(row))),
        );
        if !values.is_empty() {
            let insert = format!(
                "INSERT INTO weft.orphan (channel, table_schema, table_name, foreign_key, key_hash, row_json) VALUES {} \
                 ON DUPLICATE KEY UPDATE noted = noted + 1, row_json = VALUES(row_json)",
                values.join(",")
            );
            session.ask(&insert, "recording rows without a parent").await?;
        }
    }
    Ok(())
}

/// The indexes of the rows that must be read to find the orphans. Where the images show what the rows refer to, each parent is
/// looked for once, and the rows of those that are there need not be read.
async fn may_lack_parents(
    session: &mut TargetSession,
    (key, shape): (&CascadeKey, &Shape),
    rows: &CascadeRows,
) -> Result<Vec<usize>, StepFailure> {
    let (options, all) = (Arc::clone(&session.options), 0..rows.len());
    // A merged row may have one column of the key from each site.
    if !rows.is_logged || options.merges {
        return Ok(all.collect());
    }
    let table = column_names::at_target(session, &rows.table, rows.time).await?;
    if !table.images_fit(&shape.table) {
        return Ok(all.collect());
    }
    let places = places_of(&options, key, &table, &key.columns)?;
    let mut children: BTreeMap<Vec<String>, Vec<usize>> = BTreeMap::new();
    for index in all {
        let values = decode(&options, &table, rows.get(index).before)?;
        let parent = places.iter().map(|at| literal(&options, &table, &values[*at], &table.columns[*at]));
        children.entry(parent.collect::<Result<Vec<String>, StepFailure>>()?).or_default().push(index);
    }
    // Both ends of a foreign key have the same collations.
    let own = shape.key_columns(key.columns.iter().map(String::as_str)).map_err(|_| StepFailure::Reshaped)?;
    let by = Vec::from_iter(
        own.into_iter().zip(&key.parent_columns).map(|(own, name)| KeyColumn { name: name.clone(), ..own }),
    );
    let (parents, children): (Vec<Vec<String>>, Vec<Vec<usize>>) = children.into_iter().unzip();
    let mut doubtful = Vec::new();
    for start in (0..parents.len()).step_by(KEYS_MAX) {
        let some = &parents[start..parents.len().min(start + KEYS_MAX)];
        let select = sql::absent(session.dialect, &key.parent, &by, some);
        for row in session.rows_of(&key.parent, &select, "reading rows of").await? {
            doubtful.extend_from_slice(&children[start + row_number(&options, &row, some.len())?]);
        }
    }
    Ok(doubtful)
}

pub(super) async fn lost(session: &mut TargetSession, write: &ChildWrite) -> Result<(), StepFailure> {
    let (options, child) = (Arc::clone(&session.options), &write.key.child);
    let shape = session.shape(child).await?;
    if shape.table.is_keyless() {
        return Ok(());
    }
    let names =
        [&*options.channel, &*options.source, &*child.schema, &*child.table, Verdict::ParentDeleted.as_str()];
    let (names, what) = (names.map(text_literal).join(","), json::bounded(&shape));
    let indexes = Vec::from_iter(write.range.clone());
    for (hash, row) in read(session, (&*write.key, &shape), &write.rows, &indexes, &what).await? {
        let insert = format!(
            "INSERT INTO weft.conflict (channel, source, table_schema, table_name, verdict, scn, key_hash, local) \
             VALUES ({names},'','{hash:?}',{})",
            text_literal(&row)
        );
        session.ask(&insert, "recording conflicts").await?;
        session.conflicts_written += 1;
    }
    Ok(())
}

/// The key hash and the text `what` of each of these rows that is there, unless that text is NULL.
async fn read(
    session: &mut TargetSession,
    (key, shape): (&CascadeKey, &Shape),
    rows: &CascadeRows,
    indexes: &[usize],
    what: &str,
) -> Result<Vec<(KeyHash, String)>, StepFailure> {
    let options = Arc::clone(&session.options);
    let table = match rows.is_logged {
        true => column_names::at_target(session, &rows.table, rows.time).await?,
        false => Arc::clone(&rows.table),
    };
    let columns =
        Vec::from_iter(shape.table.primary_key.iter().map(|at| &shape.table.columns[usize::from(*at)]));
    let names = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
    let places = places_of(&options, key, &table, &names)?;
    let fits =
        Vec::from_iter(places.iter().zip(columns).map(|(at, own)| ColumnFit::new(&table.columns[*at], own)));
    let (mut keys, mut hashes, mut literals) = (TableKeys::new(&rows.table), Vec::new(), Vec::new());
    for &index in indexes {
        let values: Vec<Value<'_>> = decode(&options, &table, rows.get(index).before)?;
        hashes.push(keys.primary(&rows.table.columns, &values));
        let of_key =
            places.iter().zip(&fits).map(|(at, fit)| key_literal(&options, &table, &values, *at, Some(fit)));
        literals.push(of_key.collect::<Result<Vec<String>, StepFailure>>()?);
    }
    let by = shape.row_key(names.iter().map(String::as_str)).map_err(|_| StepFailure::Reshaped)?;
    let select = sql::select(session.dialect, &format!("k.i,{what}"), &key.child, &by, &literals);
    let mut found = Vec::new();
    for row in session.rows_of(&key.child, &select, "reading rows of").await? {
        let hash = hashes[row_number(&options, &row, hashes.len())?];
        found.extend(
            row.get_opt::<Option<String>, _>(1).and_then(Result::ok).flatten().map(|text| (hash, text)),
        );
    }
    Ok(found)
}

//! Locks and reads rows by the key values of images.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_core::apply::applier::fit::ColumnFit;
use weft_core::apply::applier::step::{Found, LockBy, LockRow, ReadRow, RowSeen};
use weft_core::capture::binlog::value::Value;
use weft_core::capture::ddl::column_history::keeps_former_key;
use weft_core::capture::key::exact::{KeysDiffer, check_keys_match};
use weft_core::capture::key::prefix::truncate;
use weft_core::capture::key::rivals::rival_parts;
use weft_core::common::catalog::TableVersion;
use weft_core::common::catalog::index::IndexPart;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;

use super::{TargetSession, compare_rows, merge_rows, unique_holder};
use crate::apply::errors::StepFailure;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KEYS_MAX, KeyColumn};
use crate::apply::values::{decode, key_literal, literal, row_number};
use crate::apply::{TargetOptions, json, mapping, row_literals};
use crate::key_match::{KeyMatch, values_max};

/// A row whose JSON is longer than this many bytes is saved only for a conflict rule, and not for an operator
/// to restore. Recording it twice could exceed the server's packet limit.
pub(super) const SAVED_ROW_BYTES_MAX: usize = 1 << 20;

/// Identifies the requests that can share one statement: those for the same table and columns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct KeyQuery {
    table: TableName,
    columns: Vec<(String, KeyMatch)>,
    /// The columns are a secondary unique key, and the result is the row that holds the value.
    by_unique: bool,
}

/// Key values as literals, and the numbers of the requests that ask for them. Sorted, so that
/// sessions that lock the same rows lock them in the same order.
type KeyRequests = BTreeMap<Vec<String>, Vec<usize>>;

/// Locks the rows, and returns one result for each, in order.
pub(super) async fn lock(session: &mut TargetSession, rows: &[LockRow]) -> Result<Vec<Found>, StepFailure> {
    let mut found = vec![Found::No; rows.len()];
    for (asked, keys) in group(session, rows)? {
        let shape = session.shape(&asked.table).await?;
        let key = key_columns(session, &asked, &shape)?;
        let keys = converted(&session.options, &asked, keys, rows, &shape)?;
        if session.options.by_version && !asked.by_unique {
            let of_key = keys.values().flatten().map(|request| &rows[*request]);
            require_same_key_hashes(&session.options, of_key, &shape)?;
        }
        let as_found = as_found(session, keys.values().flatten().map(|request| &rows[*request]), &shape);
        for (literals, requests) in chunks(&keys, &key) {
            if asked.by_unique {
                let wanted: Vec<&LockRow> = requests.iter().map(|requests| &rows[requests[0]]).collect();
                for (number, holder) in unique_holder::read(session, &wanted, &shape, &key, &literals).await?
                {
                    requests[number].iter().for_each(|request| found[*request] = holder.clone());
                }
            } else if requests.iter().any(|requests| rows[requests[0]].by == LockBy::Reading) {
                let wanted: Vec<&LockRow> = requests.iter().map(|requests| &rows[requests[0]]).collect();
                for (number, held) in merge_rows::lock(session, &shape, &key, literals, &wanted).await? {
                    let (last, others) = requests[number].split_last().expect("a key is asked for");
                    found[*last] = held.map_or_else(|| as_found.clone(), Found::Row);
                    others.iter().for_each(|request| found[*request] = found[*last].clone());
                }
            } else {
                let statement = sql::lock(session.dialect, &asked.table, &key, &literals);
                for row in session.rows_of(&asked.table, &statement, "locking rows of").await? {
                    let number = row_number(&session.options, &row, requests.len())?;
                    requests[number].iter().for_each(|request| found[*request] = as_found.clone());
                }
            }
        }
    }
    Ok(found)
}

/// A table, its key, and as many values of that key as one statement can have.
pub(super) type KeyLiterals = (TableName, Vec<KeyColumn>, Vec<Vec<String>>);

/// The keys by which these rows are locked.
pub(super) async fn listed_keys(
    session: &mut TargetSession,
    rows: &[LockRow],
) -> Result<Vec<KeyLiterals>, StepFailure> {
    let mut lists = Vec::new();
    for (asked, keys) in group(session, rows)? {
        let shape = session.shape(&asked.table).await?;
        let key = key_columns(session, &asked, &shape)?;
        let keys = converted(&session.options, &asked, keys, rows, &shape)?;
        lists.extend(chunks(&keys, &key).map(|(literals, _)| (asked.table.clone(), key.clone(), literals)));
    }
    Ok(lists)
}

/// A row as it was read for the conflict log.
#[derive(Debug, Clone, Default)]
pub(super) struct RowRead {
    /// The row as a JSON object of strings, or `None` if it does not exist.
    pub json: Option<String>,
    /// The row as a JSON object of SQL literals. `None` if it does not exist, or exceeds [`SAVED_ROW_BYTES_MAX`]
    /// or a packet.
    pub exact: Option<String>,
    /// The row equals the request's before-image.
    as_before: bool,
    /// The row equals the incoming image. This is checked only for the tables of `alert_losses`.
    pub as_incoming: bool,
}

impl RowRead {
    pub(super) fn seen(&self) -> RowSeen {
        match (&self.json, self.as_before) {
            (None, _) => RowSeen::Gone,
            (Some(_), false) => RowSeen::There,
            (Some(_), true) => RowSeen::AsBefore,
        }
    }
}

/// Reads the current rows, and returns one result for each request, in order.
pub(super) async fn read(session: &mut TargetSession, rows: &[ReadRow]) -> Result<Vec<RowRead>, StepFailure> {
    let mut read = vec![RowRead::default(); rows.len()];
    let to_find: Vec<LockRow> = rows.iter().map(|row| row.row.clone()).collect();
    for (asked, keys) in group(session, &to_find)? {
        let shape = session.shape(&asked.table).await?;
        let key = key_columns(session, &asked, &shape)?;
        let keys = converted(&session.options, &asked, keys, &to_find, &shape)?;
        let (json, exact) = (json::expression(&shape), row_literals::expression(&shape));
        let what = match session.options.decides {
            true => format!("k.i,{json},{exact}"),
            false => format!("k.i,{json},IF(LENGTH({json})<={SAVED_ROW_BYTES_MAX},{exact},NULL)"),
        };
        for (literals, requests) in chunks(&keys, &key) {
            let statement = sql::select(session.dialect, &what, &asked.table, &key, &literals);
            for row in session.rows_of(&asked.table, &statement, "reading rows of").await? {
                let number = row_number(&session.options, &row, requests.len())?;
                let text = |at: usize| row.get_opt(at).and_then(Result::ok);
                let Some(json) = text(1) else {
                    return Err(
                        session.too_long(&asked.table, &format!("a conflicting row of {}", asked.table))
                    );
                };
                let found = RowRead { json: Some(json), exact: text(2), ..RowRead::default() };
                requests[number].iter().for_each(|request| read[*request] = found.clone());
            }
            let listed = (&*shape, &key[..], &literals[..], &requests[..]);
            for number in compare_rows::rows(session, listed, rows, |row| row.before).await? {
                let compared = requests[number].iter().filter(|request| rows[**request].before.is_some());
                compared.for_each(|request| read[*request].as_before = true);
            }
            if session.options.alert_losses.chooses(&asked.table) {
                for number in compare_rows::rows(session, listed, rows, |row| Some(row.row.image)).await? {
                    read[requests[number][0]].as_incoming = true;
                }
            }
        }
    }
    Ok(read)
}

/// Checks that keys hash alike at the source and the target. Otherwise a row's versions would not be found,
/// and its conflicts would be decided without them.
fn require_same_key_hashes<'a>(
    options: &TargetOptions,
    rows: impl Iterator<Item = &'a LockRow>,
    shape: &Shape,
) -> Result<(), StepFailure> {
    let mut looked_at: Option<&Arc<TableVersion>> = None;
    for row in rows {
        let table = &row.delivery.tables[usize::from(row.table)];
        if looked_at.is_some_and(|before| Arc::ptr_eq(before, table)) {
            continue;
        }
        looked_at = Some(table);
        if keeps_former_key(table) {
            continue;
        }
        check_keys_match(table, &shape.table).map_err(|cause| match cause {
            KeysDiffer::Columns => mapping::another_key(options, table, shape),
            KeysDiffer::Type { .. } | KeysDiffer::Collation { .. } => {
                let reason = StopCode::KeyDiffers.because(format!(
                    "{} at {} cannot be replicated in both directions: {cause}. Alter the column on that \
                     server to match the source. Weft then continues automatically. {}",
                    table.name,
                    options.place(),
                    mapping::KEY_CHANGE_ADVICE
                ));
                StepFailure::does_not_fit(reason.about([&table.name]))
            }
        })?;
    }
    Ok(())
}

/// The result to report for those of these rows that exist.
fn as_found<'a>(
    session: &mut TargetSession,
    rows: impl Iterator<Item = &'a LockRow>,
    shape: &Shape,
) -> Found {
    let mut found = Found::Yes;
    let mut looked_at: Option<(&Arc<[u8]>, &Arc<TableVersion>)> = None;
    for row in rows {
        let of_row = (&row.delivery.format, &row.delivery.tables[usize::from(row.table)]);
        let same = |(format, table)| Arc::ptr_eq(format, of_row.0) && Arc::ptr_eq(table, of_row.1);
        if looked_at.is_some_and(same) {
            continue;
        }
        looked_at = Some(of_row);
        if !session.takes_images(of_row.0, of_row.1, shape) {
            if session.names.is_renamed(of_row.1) {
                return Found::Renamed;
            }
            found = Found::Converted;
        }
    }
    found
}

fn key_columns(
    session: &mut TargetSession,
    asked: &KeyQuery,
    shape: &Shape,
) -> Result<Vec<KeyColumn>, StepFailure> {
    let columns = asked.columns.iter().map(|(name, matching)| (name.as_str(), *matching));
    let mut key = shape.matched_columns(columns).map_err(|column| {
        let reason = StopCode::ColumnMissing.because(format!(
            "{} has no column {column} at {}, but that column is part of a key at the source. Add the \
             column on that server. Weft then continues automatically",
            asked.table,
            session.options.place()
        ));
        StepFailure::does_not_fit(reason.about([&asked.table]))
    })?;
    session.holder_search.choose(&asked.table, &mut key);
    Ok(key)
}

/// Groups the requests by table and key. It omits unique values that contain NULL, which never collide, as
/// well as values that images lack and keys that the target lacks.
fn group(session: &TargetSession, rows: &[LockRow]) -> Result<BTreeMap<KeyQuery, KeyRequests>, StepFailure> {
    let options = &session.options;
    let mut groups: BTreeMap<KeyQuery, KeyRequests> = BTreeMap::new();
    for (request, row) in rows.iter().enumerate() {
        let table = &row.delivery.tables[usize::from(row.table)];
        let (parts, by_unique) = match row.by {
            LockBy::PrimaryKey | LockBy::Reading => (IndexPart::whole(&table.primary_key), false),
            LockBy::UniqueKey(index) => {
                match rival_parts(table, index, &session.shapes.verified(&table.name).table) {
                    Some(parts) => (parts, true),
                    None => continue,
                }
            }
        };
        let values = decode(options, table, row.delivery.transaction.bytes(row.image))?;
        if parts.iter().any(|part| values[usize::from(part.column)] == Value::Null) {
            continue;
        }
        let (mut columns, mut key) = (Vec::with_capacity(parts.len()), Vec::with_capacity(parts.len()));
        for IndexPart { column: at, prefix } in parts {
            let column = &table.columns[usize::from(at)];
            let matching = if by_unique { KeyMatch::of_part(prefix) } else { KeyMatch::of_row_key(column) };
            columns.push((column.name.clone(), matching));
            key.push(literal(options, table, &truncate(column, values[usize::from(at)], prefix), column)?);
        }
        let asked = KeyQuery { table: table.name.clone(), columns, by_unique };
        groups.entry(asked).or_default().entry(key).or_default().push(request);
    }
    Ok(groups)
}

/// Converts key values whose columns have other types at the target, such as a TIMESTAMP that is a DATETIME
/// there.
fn converted(
    options: &TargetOptions,
    asked: &KeyQuery,
    keys: KeyRequests,
    rows: &[LockRow],
    shape: &Shape,
) -> Result<KeyRequests, StepFailure> {
    let table_of = |request: &usize| &rows[*request].delivery.tables[usize::from(rows[*request].table)];
    let fits = |request: &usize| {
        let table = table_of(request);
        asked.columns.iter().filter_map(|(name, _)| {
            let (at, there) = (table.column(name)?, shape.table.column(name)?);
            Some((at, ColumnFit::new(&table.columns[at], &shape.table.columns[there])))
        })
    };
    let mut of_versions: Vec<&usize> = keys.values().flatten().collect();
    of_versions.dedup_by_key(|request| std::sync::Arc::as_ptr(table_of(request)));
    if !of_versions
        .iter()
        .any(|request| fits(request).any(|(at, fit)| fit.may_convert(&table_of(request).columns[at])))
    {
        return Ok(keys);
    }
    let mut converted = KeyRequests::new();
    for request in keys.into_values().flatten() {
        let (row, table) = (&rows[request], table_of(&request));
        let mut values = decode(options, table, row.delivery.transaction.bytes(row.image))?;
        for ((at, _), (_, matching)) in fits(&request).zip(&asked.columns) {
            values[at] = truncate(&table.columns[at], values[at], matching.prefix());
        }
        let key = fits(&request).map(|(at, fit)| key_literal(options, table, &values, at, Some(&fit)));
        converted.entry(key.collect::<Result<_, _>>()?).or_default().push(request);
    }
    Ok(converted)
}

/// Literals and requests, one statement's worth at a time.
fn chunks<'a>(
    keys: &'a KeyRequests,
    columns: &[KeyColumn],
) -> impl Iterator<Item = (Vec<Vec<String>>, Vec<&'a Vec<usize>>)> + use<'a> {
    let count = values_max(columns.iter().map(|column| column.matching), KEYS_MAX);
    let mut rest = keys.iter().peekable();
    std::iter::from_fn(move || {
        rest.peek()?;
        Some(rest.by_ref().take(count).map(|(key, requests)| (key.clone(), requests)).unzip())
    })
}

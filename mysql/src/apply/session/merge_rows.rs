//! Locks rows and reads all their columns, so that they can be [merged](weft_core::apply::applier::merge) with incoming
//! changes.

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::apply::applier::merge::{Derivations, TargetRow, TargetRowLayout};
use weft_core::apply::applier::step::{LockBy, LockRow};
use weft_core::capture::binlog::pack::MapHead;
use weft_core::common::catalog::TableVersion;
use weft_core::common::tables::TableName;

use super::TargetSession;
use crate::apply::dictionary::DictionarySession;
use crate::apply::errors::StepFailure;
use crate::apply::row_packer::PackedTable;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn};
use crate::apply::values::{printed_values, row_number};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// Caches the layouts of the tables whose rows a session has read.
#[derive(Default)]
pub(super) struct MergeLayouts {
    packed: HashMap<TableName, Arc<PackedTable>>,
    /// Read together with each entry of `packed`.
    derivations: HashMap<TableName, Derivations>,
    /// Each description, with the version of the source's table for which it was last built.
    described: HashMap<TableName, (Arc<TableVersion>, Arc<TargetRowLayout>)>,
}

/// Locks the rows with these keys. Returns the index of each existing row, and the row itself if its request
/// asks for that. One statement does both, so that all sessions lock in the same order.
pub(super) async fn lock(
    session: &mut TargetSession,
    shape: &Arc<Shape>,
    key: &[KeyColumn],
    mut literals: Vec<Vec<String>>,
    requests: &[&LockRow],
) -> Result<Vec<(usize, Option<TargetRow>)>, StepFailure> {
    let packed = packed(session, requests[0], shape).await?;
    let reads = |request: &LockRow| request.by == LockBy::Reading;
    let printed = if requests.iter().copied().all(reads) {
        packed.printed()
    } else {
        literals
            .iter_mut()
            .zip(requests)
            .for_each(|(key, request)| key.push(u8::from(reads(request)).to_string()));
        packed.printed_if(&format!("k.k{}", key.len()))
    };
    // This is done now, while the requests are still in the CPU cache.
    let mut last: Option<(&Arc<TableVersion>, Arc<TargetRowLayout>)> = None;
    let mut tables = Vec::with_capacity(requests.len());
    for request in requests {
        let source = &request.delivery.tables[usize::from(request.table)];
        if reads(request) && last.as_ref().is_none_or(|(of, _)| !Arc::ptr_eq(of, source)) {
            last = Some((source, described(session, request, &packed)));
        }
        tables.push(last.as_ref().filter(|_| reads(request)).map(|(_, table)| table.clone()));
    }
    let name = &shape.table.name;
    let statement = sql::select(session.dialect, &format!("k.i,{printed}"), name, key, &literals);
    let mut found = Vec::with_capacity(requests.len());
    for row in session.rows_of(name, &statement, "locking rows of").await? {
        let number = row_number(&session.options, &row, requests.len())?;
        let read = |table| {
            Ok(TargetRow { table, image: packed.row_image(&session.options, &printed_values(row, 1))? })
        };
        let held = tables[number].clone().map(read).transpose()?;
        found.push((number, held));
    }
    Ok(found)
}

/// Returns the layout in which the table's rows are read. `first` is a request for that table.
async fn packed(
    session: &mut TargetSession,
    first: &LockRow,
    shape: &Arc<Shape>,
) -> Result<Arc<PackedTable>, StepFailure> {
    let name = &shape.table.name;
    if let Some(packed) = session.held.packed.get(name).filter(|packed| Arc::ptr_eq(&packed.shape, shape)) {
        return Ok(packed.clone());
    }
    session.run_deferred().await?;
    let head = MapHead {
        flavour: session.dialect.flavour(),
        server_id: session.server_id,
        timestamp: (first.delivery.transaction.header.commit_time.0 / 1_000_000) as u32,
        has_hidden_key: false,
    };
    let mut dictionary = DictionarySession::of(&mut session.conn, &session.deferred, &session.options);
    let conn = dictionary.conn().await?;
    let packed = Arc::new(PackedTable::new(conn, &session.options, shape.clone(), head).await?);
    let derivations = derivations(conn, &shape.table).await;
    let failed = |error| session.options.failure(&error, &format!("describing {name}"));
    session.held.derivations.insert(name.clone(), derivations.map_err(failed)?);
    session.held.described.remove(name);
    session.held.packed.insert(name.clone(), packed.clone());
    Ok(packed)
}

async fn derivations(conn: &mut Conn, table: &TableVersion) -> Result<Derivations, mysql_async::Error> {
    let [winter, summer] = [15, 196].map(|day| {
        let day = format!("MAKEDATE(YEAR(NOW()), {day})");
        format!("IFNULL(TIMESTAMPDIFF(SECOND, {day}, CONVERT_TZ({day}, '+00:00', @@global.time_zone)), 0)")
    });
    let offsets: Option<(i32, i32)> = conn.query_first(format!("SELECT {winter}, {summer}")).await?;
    let mut expressions = Vec::new();
    if table.columns.iter().any(|column| column.generated) {
        let sql = "SELECT COLUMN_NAME, GENERATION_EXPRESSION FROM information_schema.COLUMNS \
                   WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND GENERATION_EXPRESSION <> ''";
        let read: Vec<(String, Vec<u8>)> = conn.exec(sql, (&*table.name.schema, &*table.name.table)).await?;
        expressions
            .extend(read.into_iter().map(|(name, text)| (name, String::from_utf8_lossy(&text).into_owned())));
    }
    Ok(Derivations { expressions, utc_offsets_s: offsets.unwrap_or_default().into() })
}

/// Describes the table for the applier, to accompany the result of `request`.
fn described(session: &mut TargetSession, request: &LockRow, packed: &PackedTable) -> Arc<TargetRowLayout> {
    let (source, shape) = (&request.delivery.tables[usize::from(request.table)], &packed.shape);
    let known = session.held.described.get(&shape.table.name);
    if let Some((_, held)) = known.filter(|(of, _)| Arc::ptr_eq(of, source)) {
        return held.clone();
    }
    let places = source.columns.iter().map(|column| packed.table.column(&column.name));
    let held = Arc::new(TargetRowLayout {
        version: packed.table.clone(),
        map: packed.map.clone(),
        flavour: session.dialect.flavour(),
        places: places.collect(),
        converts: !session.takes_images(&request.delivery.format, source, shape),
        derivations: session.held.derivations[&shape.table.name].clone(),
    });
    session.held.described.insert(shape.table.name.clone(), (source.clone(), held.clone()));
    held
}

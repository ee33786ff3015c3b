//! Runs the applier's steps for a foreign key cascade as statements on a model database.

use std::sync::Arc;

use weft_core::apply::applier::step::Outcome;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;
use weft_core::transport::cascade::{
    CascadeKey, CascadeRow, CascadeRows, CascadeStep, ChildChange, ChildQuery,
};

use super::{copy, events};
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::{BinlogEvent, Database, SessionId, StatementFailure};
use crate::sim::row::{self, Row, TableId};

/// `written` counts the rows that are done: a step that had to wait is run again with it.
pub(super) fn run(
    database: &mut Database,
    session: SessionId,
    step: &CascadeStep,
    written: &mut usize,
) -> Result<Outcome, StatementFailure> {
    match step {
        CascadeStep::Lock(query) => {
            return Ok(Outcome::Children(Arc::new(children(database, session, query)?)));
        }
        CascadeStep::Write(write) => {
            for CascadeRow { before, after, .. } in write.rows().skip(*written) {
                let (table, before) = Row::read(before);
                database.write_row(session, table, Some(before), after.map(|after| Row::read(after).1))?;
                *written += 1;
                saw(Situation::Cascaded);
            }
        }
        CascadeStep::NoteOrphans { key, rows } => {
            while *written < rows.len() {
                note_orphan(database, session, key, rows.get(*written).before)?;
                *written += 1;
            }
        }
        CascadeStep::RecordLost(write) => {
            for (table, row) in write.rows().map(|row| Row::read(row.before)) {
                database.record(session, BinlogEvent::LostWithParent((table, row.id)))?;
            }
        }
        CascadeStep::Admit(_) => unreachable!("the simulated channels have no mass-delete guard"),
    }
    Ok(Outcome::Ok)
}

fn table(name: &TableName) -> TableId {
    row::table_of(name).expect("keys link the model's tables")
}

fn children(
    database: &mut Database,
    session: SessionId,
    query: &ChildQuery,
) -> Result<CascadeRows, StatementFailure> {
    let ChildQuery { key, change, parents, among, .. } = query;
    let child = table(&key.child);
    let mut found = parents.children(Arc::new(copy::version(child)), CascadeRows::BYTES_MAX);
    for parent in among.iter().map(|index| parents.get(*index)) {
        let id = Row::read(parent.before).1.id;
        // A key by which each row refers to itself finds the parent.
        let rows = match key.columns == key.parent_columns {
            true => Vec::from_iter(database.lock_by_id(session, child, id)?),
            false => database.lock_children(session, child, id)?,
        };
        let refers_to = match change {
            ChildChange::Delete | ChildChange::Keep => None,
            ChildChange::SetNull => Some(0),
            ChildChange::Follow => parent.after.map(|after| Row::read(after).1.id),
            ChildChange::MakeRoom => unreachable!("linked tables are not copied"),
        };
        for row in rows {
            let after = refers_to.map(|unique| Row { unique, ..row }.image(child));
            found.push(CascadeRow {
                before: &row.image(child),
                after: after.as_deref(),
                cause: parent.cause,
            });
        }
    }
    if *change != ChildChange::Keep {
        return Ok(found);
    }
    let [map, _] = events::insert(child, Row { id: 0, unique: 0, value: 0 });
    Ok(found.with_map(map, Flavour::MariaDb))
}

fn note_orphan(
    database: &mut Database,
    session: SessionId,
    key: &CascadeKey,
    image: &[u8],
) -> Result<(), StatementFailure> {
    let (child, Row { id, .. }) = Row::read(image);
    let Some(row) = database.lock_by_id(session, child, id)?.filter(|row| row.unique != 0) else {
        return Ok(());
    };
    if !database.share_parent(session, table(&key.parent), row.unique)? {
        saw(Situation::OrphanNoted);
        database.record(session, BinlogEvent::Orphan((child, id)))?;
    }
    Ok(())
}

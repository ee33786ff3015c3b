//! A server that cascades as InnoDB does, one row at a time and depth first, and the frames that are captured from it.

use std::sync::Arc;

use bytes::Bytes;
use rand::Rng;
use rand::rngs::StdRng;
use weft_core::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::rows::NO_FOREIGN_KEY_CHECKS;
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::write::mysql_format;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::buffer::select::{Selection, select};
use weft_core::capture::ledger::Ledger;
use weft_core::capture::stamp::{Resolved, Scanner, stamp};
use weft_core::common::catalog::CatalogId;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Part, Transaction, TransactionHeader};
use weft_core::transport::cascade::{CascadeKey, ReferentialAction};
use weft_core::transport::delivery::Delivery;

use super::database::{
    EXCLUDED, ModelChange, ModelDatabase, ModelRow, TABLES, WriteError, place_of, values_of, with_values,
};
use crate::support::{SOURCE, TARGET, scn};

/// The flag of the rows events of a server that logs cascades.
pub const LOGS_CASCADES: u16 = 0x10;
const PART_ROWS: usize = 4;

/// A change and the flags of its event.
pub type LoggedChange = (ModelChange, u16);

pub struct CascadingSource {
    pub database: ModelDatabase,
    /// What the channel gets.
    pub log: Vec<Arc<Delivery>>,
    keys: Vec<CascadeKey>,
    logs_cascades: bool,
    commits: u64,
    ledger: Ledger,
}

impl CascadingSource {
    pub fn new(keys: Vec<CascadeKey>, logs_cascades: bool) -> CascadingSource {
        let (database, ledger) = (ModelDatabase::default(), Ledger::default());
        CascadingSource { database, log: Vec::new(), keys, logs_cascades, commits: 0, ledger }
    }

    /// Commits some random statements. One that fails is left out.
    pub fn commit(&mut self, rng: &mut StdRng) {
        let (is_large, mut logged) = (rng.random_bool(0.1), Vec::new());
        let statements = if is_large { 16 } else { rng.random_range(1..5) };
        for _ in 0..statements {
            // A part that loses all its rows would not be sent.
            let changes = self.statement(rng.random_range(0..EXCLUDED + usize::from(!is_large)), rng);
            let flags = if rng.random_bool(0.1) { NO_FOREIGN_KEY_CHECKS } else { 0 };
            let (before, length) = (self.database.clone(), logged.len());
            if changes
                .into_iter()
                .try_for_each(|change| self.change(change, flags, false, &mut logged))
                .is_err()
            {
                self.database = before;
                logged.truncate(length);
            }
        }
        self.commits += 1;
        let parts: Vec<&[LoggedChange]> =
            logged.chunks(if is_large { PART_ROWS } else { usize::MAX }).collect();
        for (index, changes) in parts.iter().enumerate() {
            let part =
                (parts.len() > 1).then_some(Part { index: index as u32, last: index + 1 == parts.len() });
            self.capture(changes, part);
        }
    }

    /// An INSERT, DELETE, REPLACE or UPDATE of one row. There are so few values that most rows have relatives.
    fn statement(&self, table: usize, rng: &mut StdRng) -> Vec<ModelChange> {
        let new: ModelRow = std::array::from_fn(|at| {
            (TABLES[table].is_in_key(at) || rng.random_bool(0.9))
                .then(|| rng.random_range(0..if at == 0 { 4 } else { 3 }))
        });
        let change = |before: Option<ModelRow>, after: Option<ModelRow>| ModelChange { table, before, after };
        let rows = self.database.sorted(table);
        if rows.is_empty() || rng.random_bool(0.55) {
            return vec![change(None, Some(new))];
        }
        let old = rows[rng.random_range(0..rows.len())];
        match rng.random_range(0..9) {
            0..3 => vec![change(Some(old), None)],
            3 => vec![change(Some(old), None), change(None, Some(old))],
            _ => {
                let updated: ModelRow =
                    std::array::from_fn(|at| if rng.random_bool(0.4) { new[at] } else { old[at] });
                Vec::from_iter((updated != old).then_some(change(Some(old), Some(updated))))
            }
        }
    }

    fn change(
        &mut self,
        change: ModelChange,
        flags: u16,
        is_cascaded: bool,
        logged: &mut Vec<LoggedChange>,
    ) -> Result<(), WriteError> {
        self.database.write(change)?;
        if self.logs_cascades {
            logged.push((change, flags | LOGS_CASCADES));
        } else if !is_cascaded {
            logged.push((change, flags));
        }
        let Some(before) = change.before.filter(|_| flags == 0) else { return Ok(()) };
        let referring = self.keys.iter().filter(|key| place_of(&key.parent) == change.table);
        let referring: Vec<CascadeKey> = referring.cloned().collect();
        for key in referring {
            let new = change.after.map(|after| values_of(&after, &key.parent_columns));
            let values = match (new.as_ref().map_or(key.on_delete, |_| key.on_update), new) {
                (None, _) => continue,
                (_, Some(new)) if new == values_of(&before, &key.parent_columns) => continue,
                (Some(ReferentialAction::SetNull), _) => Some(vec![None; key.columns.len()]),
                (Some(ReferentialAction::Cascade), new) => new,
            };
            while let Some(child) = self.database.children(&key, &before).first().copied() {
                let after = values.as_ref().map(|values| with_values(child, &key.columns, values));
                self.change(
                    ModelChange { table: place_of(&key.child), before: Some(child), after },
                    flags,
                    true,
                    logged,
                )?;
            }
        }
        Ok(())
    }

    fn capture(&mut self, changes: &[LoggedChange], part: Option<Part>) {
        let format = Format::parse(&mysql_format()).expect("our own");
        let events = Bytes::from(Vec::from_iter(changes.iter().flat_map(events_of)));
        let (rows_before, commit_time) =
            (part.map_or(0, |part| part.index * PART_ROWS as u32), Micros::from_secs(self.commits));
        let mut resolve = |map: &TableMap<'_>| {
            let table = place_of(&map.name());
            Resolved::Wanted(CatalogId(table as u32), Arc::clone(&TABLES[table].version))
        };
        let mut scanned =
            Scanner::new("sh.main").scan(&events, &format, rows_before, &mut resolve).expect("our own");
        stamp(&mut scanned.rows, &[], &mut self.ledger, SOURCE, commit_time);
        scanned.rows.part = part;
        let header = TransactionHeader {
            scn: scn(self.commits).with_row(rows_before),
            server_id: 1,
            gtid: None,
            commit_time,
            format: CatalogId(TABLES.len() as u32),
            body: Body::Rows(scanned.rows),
        };
        let whole = Transaction { header, raw: scanned.raw };
        let filter = RowFilter {
            tables: TableFilter::new(["shop.*", "!shop.excluded"]),
            target: TARGET,
            direct: Vec::new(),
        };
        let transaction = match select(&whole, &filter) {
            Selection::All => whole,
            Selection::Some(cut) => *cut,
            Selection::None => return,
        };
        self.log.push(Arc::new(delivery_of(transaction)));
    }
}

pub fn delivery_of(transaction: Transaction) -> Delivery {
    let used = &transaction.rows().expect("it has rows").tables;
    let tables = used.iter().map(|table| Arc::clone(&TABLES[place_of(&table.name)].version)).collect();
    let format = Format::parse(&mysql_format()).expect("our own").canonical().into();
    Delivery { transaction, tables, format, refused: None, merged: false }
}

/// A table map and a rows event.
pub fn events_of((ModelChange { table, before, after }, flags): &LoggedChange) -> Vec<u8> {
    let (kind, bitmaps): (_, &[u8]) = match (before, after) {
        (None, _) => (EventType::WriteRowsV2, &[15]),
        (Some(_), Some(_)) => (EventType::UpdateRowsV2, &[15, 15]),
        (Some(_), None) => (EventType::DeleteRowsV2, &[15]),
    };
    let table = &TABLES[*table];
    let images: Vec<u8> = [*before, *after].into_iter().flatten().flat_map(|row| table.image(row)).collect();
    // Table id, flags, no extra data, four columns.
    let body =
        [&table.map[HEADER_BYTES..HEADER_BYTES + 6], &flags.to_le_bytes(), &[2, 0, 4], bitmaps, &images]
            .concat();
    let event_size = (HEADER_BYTES + body.len()) as u32;
    let header = EventHeader { timestamp: 0, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
    [&table.map[..], &header.to_bytes(), &body].concat()
}

//! Tracks what the capture engine needs to decode rows: the current binlog format, and the table version for
//! each table map event. A known table map is recognized by its fingerprint. For a new one, the engine
//! requests the definition from the server and adds it to the catalog.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::{HashMap, HashSet};

use super::effect::{CaptureEffect, EffectQueue};
use super::error::EngineError;
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::format::Format;
use crate::capture::binlog::programs::{ProgramEntry, StoredProgram};
use crate::capture::binlog::table_map::{TableMap, TableShape};
use crate::capture::ddl::lineage::is_handed_over;
use crate::capture::ddl::online_tools::{HelperTables, ToolStep, gh_ost_real_table};
use crate::capture::schema_history::existence::{drops_if_exists, was_seen};
use crate::capture::schema_history::table_at::unaltered_version;
use crate::capture::stamp::{Resolved, ScanError, Scanned, Scanner};
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableFilter};
use crate::common::transaction::{Ddl, DdlKind};

/// A format with its place in the catalog.
pub(super) type CatalogedFormat = (CatalogId, Format);

/// A table map whose definition must be requested from the server.
struct UnknownMap {
    event: Vec<u8>,
    /// The flavour of the server that wrote the event. It can differ from the local one, because marks carry
    /// events from other sites unchanged.
    flavour: Flavour,
    /// Where a new version starts.
    began: Scn,
}

/// An item that waits for its catalog id.
enum Uncataloged {
    Format(Format),
    Table { fingerprint: u64, version: Arc<TableVersion> },
}

pub(super) struct StreamSchema {
    /// The tables of the instance's channels and feeds. Rows of other tables are skipped.
    pub wanted: Vec<TableFilter>,
    pub names: NameCase,
    pub format: Option<CatalogedFormat>,
    /// The stored programs that the server has reported since the last DDL statement.
    pub programs: HashMap<ProgramEntry, Vec<StoredProgram>>,
    scanner: Scanner,
    /// By fingerprint.
    known: HashMap<u64, Resolved>,
    unknown: VecDeque<UnknownMap>,
    uncataloged: Option<Uncataloged>,
    /// The unknown table map at which the last scan stopped. Stopping at it twice is an error.
    missed: Option<Vec<u8>>,
}

impl StreamSchema {
    /// `tables` has the tables of channels, those of feeds, and those that use the merge rule.
    pub fn new(instance: &str, tables: [Vec<TableFilter>; 3], names: NameCase) -> StreamSchema {
        let [replicated, fed, merges]: [Vec<TableFilter>; 3] =
            tables.map(|filters| filters.into_iter().map(|filter| names.filter(filter)).collect());
        StreamSchema {
            wanted: [&replicated[..], &fed].concat(),
            names,
            format: None,
            scanner: Scanner::new(instance).merging(merges).feeding(fed, replicated),
            programs: HashMap::new(),
            known: HashMap::new(),
            unknown: VecDeque::new(),
            uncataloged: None,
            missed: None,
        }
    }

    pub fn format(&self) -> Result<&Format, EngineError> {
        self.format.as_ref().map(|(_, format)| format).ok_or(EngineError::RowsBeforeFormat)
    }

    pub fn format_id(&self) -> CatalogId {
        self.format.as_ref().map_or(CatalogId(0), |(id, _)| *id)
    }

    /// Switches to the format in this format description event.
    pub fn take_format(
        &mut self,
        event: &[u8],
        began: Scn,
        catalog: &[Arc<CatalogEntry>],
        effects: &mut EffectQueue,
    ) -> Result<(), EngineError> {
        let format = Format::parse(event)?;
        let what = CatalogItem::Format(format.canonical().to_vec());
        match catalog.iter().rfind(|entry| entry.what == what) {
            Some(entry) => self.format = Some((entry.id, format)),
            None => {
                self.uncataloged = Some(Uncataloged::Format(format));
                effects.push(CaptureEffect::AddToCatalog { began, what });
            }
        }
        Ok(())
    }

    /// Records a DDL statement, and returns it in the form that other sites receive. All cached tables are
    /// forgotten, because a unique key may have been added or dropped without any change in the table map.
    pub fn take_ddl(
        &mut self,
        ddl: Ddl,
        began: Scn,
        catalog: &[Arc<CatalogEntry>],
        effects: &mut EffectQueue,
    ) -> Ddl {
        self.known.clear();
        self.programs.clear();
        let mut record = |ddl: &Ddl| {
            let what = CatalogItem::Ddl { schema: ddl.schema.clone(), statement: ddl.statement.clone() };
            // If the statement were added again when it is reread, it would follow the table versions that it
            // produced, and seem to have altered them.
            if !catalog.iter().any(|entry| entry.began == began && entry.what == what) {
                effects.push(CaptureEffect::AddToCatalog { began, what });
            }
        };
        record(&ddl);
        let mut ddl = match HelperTables::before(catalog, began, self.names).take(&ddl) {
            ToolStep::None if !clears_for_gh_ost(&ddl, began, catalog) => ddl,
            ToolStep::None | ToolStep::Hidden => Ddl { kind: DdlKind::Other, tables: Vec::new(), ..ddl },
            ToolStep::StandsFor(meant) => {
                record(&meant);
                meant
            }
        };
        ddl.tables = ddl.tables.into_iter().map(|name| self.names.name(name)).collect();
        ddl
    }

    /// Supplies the id of the item that was last added to the catalog.
    pub fn cataloged(&mut self, id: CatalogId) {
        match self.uncataloged.take() {
            Some(Uncataloged::Format(format)) => self.format = Some((id, format)),
            Some(Uncataloged::Table { fingerprint, version }) => {
                self.known.insert(fingerprint, Resolved::Wanted(id, version));
            }
            None => {}
        }
    }

    pub fn resolve(&self, map: &TableMap<'_>) -> Resolved {
        resolve(&self.known, map)
    }

    /// Returns `None` if some tables must first be [looked up](StreamSchema::ask). The same events must then
    /// be scanned again.
    pub fn scan(
        &mut self,
        events: &Bytes,
        scn: Scn,
        rows_before: u32,
    ) -> Result<Option<Scanned>, EngineError> {
        let Some((_, format)) = &self.format else { return Err(EngineError::RowsBeforeFormat) };
        let missed = self.missed.take();
        match self.scanner.scan(events, format, rows_before, &mut |map| resolve(&self.known, map)) {
            Err(ScanError::UnknownTable { table_map, flavour, .. })
                if missed.as_ref() != Some(&table_map) =>
            {
                // Queue all unknown tables at once, because each scan starts from the beginning.
                if missed.is_none() {
                    self.queue_unknown_tables(events, scn)?;
                }
                // A table map that a mark carries was not queued above.
                self.unknown.push_back(UnknownMap { event: table_map.clone(), flavour, began: scn });
                self.missed = Some(table_map);
                Ok(None)
            }
            scanned => Ok(Some(scanned?)),
        }
    }

    /// Queues the unknown table maps among these canonical events.
    pub fn queue_unknown_tables(&mut self, mut events: &[u8], began: Scn) -> Result<(), EngineError> {
        let Some((_, format)) = &self.format else { return Err(EngineError::RowsBeforeFormat) };
        let mut met = HashSet::new();
        while !events.is_empty() {
            let header = EventHeader::parse(events)?;
            let (event, rest) = events.split_at((header.event_size as usize).clamp(1, events.len()));
            events = rest;
            if header.kind == EventType::TableMap {
                let fingerprint = TableMap::parse(event, format)?.fingerprint();
                if !self.known.contains_key(&fingerprint) && met.insert(fingerprint) {
                    self.unknown.push_back(UnknownMap {
                        event: event.to_vec(),
                        flavour: format.flavour,
                        began,
                    });
                }
            }
        }
        Ok(())
    }

    #[inline]
    pub fn has_unknown(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// Requests the definition of the first unknown table, if its rows are captured.
    pub fn ask(&mut self, effects: &mut EffectQueue) -> Result<(), EngineError> {
        let Some(unknown) = self.unknown.front() else { return Ok(()) };
        let (format, is_foreign) = self.format_of(unknown)?;
        let map = TableMap::parse(&unknown.event, &format)?;
        let (name, fingerprint) = (map.name(), map.fingerprint());
        if !self.wanted.iter().any(|filter| filter.chooses(&name)) {
            self.known.insert(fingerprint, Resolved::LeftOut);
        } else if is_foreign || !self.known.contains_key(&fingerprint) {
            effects.push(CaptureEffect::Describe(name));
            return Ok(());
        }
        self.unknown.pop_front();
        Ok(())
    }

    /// Supplies the definition that was requested, or `None` if the table no longer exists.
    pub fn described(
        &mut self,
        shape: Option<TableShape>,
        catalog: &[Arc<CatalogEntry>],
        effects: &mut EffectQueue,
    ) -> Result<(), EngineError> {
        let unknown = self.unknown.pop_front().expect("only what was asked about is described");
        let (format, is_foreign) = self.format_of(&unknown)?;
        let map = TableMap::parse(&unknown.event, &format)?;
        let (fingerprint, began) = (map.fingerprint(), unknown.began);
        if HelperTables::hide(catalog, began, self.names, &map.name()) {
            self.known.insert(fingerprint, Resolved::LeftOut);
            return Ok(());
        }
        let shape = if is_foreign { shape.map(of_other_flavour) } else { shape };
        let version = map
            .to_table_version_with_history(shape.as_ref(), unaltered_version(catalog, &map.name(), began))?;
        if version.is_sequence() {
            // Sequences are not replicated, because each instance generates its own values.
            self.known.insert(fingerprint, Resolved::LeftOut);
        } else if let Some(id) = cataloged_as(&version, began, catalog) {
            self.known.insert(fingerprint, Resolved::Wanted(id, Arc::new(version)));
        } else {
            effects.push(CaptureEffect::AddToCatalog { began, what: CatalogItem::Table(version.clone()) });
            self.uncataloged = Some(Uncataloged::Table { fingerprint, version: Arc::new(version) });
        }
        Ok(())
    }

    /// The format that the table map is read with, and whether that is of the other flavour.
    fn format_of(&self, unknown: &UnknownMap) -> Result<(Format, bool), EngineError> {
        let format = self.format()?;
        let is_foreign = format.flavour != unknown.flavour;
        Ok((if is_foreign { format.of_flavour(unknown.flavour) } else { format.clone() }, is_foreign))
    }
}

/// gh-ost begins by dropping its helper tables if they exist. At another site, these names may be in use by another run.
fn clears_for_gh_ost(ddl: &Ddl, scn: Scn, catalog: &[Arc<CatalogEntry>]) -> bool {
    !ddl.tables.is_empty()
        && ddl.tables.iter().all(|table| gh_ost_real_table(table).is_some() && !was_seen(catalog, table, scn))
        && drops_if_exists(ddl)
}

fn resolve(known: &HashMap<u64, Resolved>, map: &TableMap<'_>) -> Resolved {
    known.get(&map.fingerprint()).cloned().unwrap_or(Resolved::Unknown)
}

/// The id of the table's newest version up to `at` (inclusive), if it equals `version`. After `DROP a, ADD a`
/// the versions can look equal, but targets must still be sent a new one.
fn cataloged_as(version: &TableVersion, at: Scn, catalog: &[Arc<CatalogEntry>]) -> Option<CatalogId> {
    let (entry, newest) =
        catalog.iter().rev().filter(|entry| entry.began <= at).find_map(|entry| match &entry.what {
            CatalogItem::Table(table) if table.name == version.name => Some((entry, table)),
            _ => None,
        })?;
    (newest == version && !is_handed_over(catalog, &version.name, entry.began..=at)).then_some(entry.id)
}

/// Keeps only the types of key columns, which are the same in both flavours. Without the other types, a row
/// image from the other flavour is never considered fit to be applied unchanged.
fn of_other_flavour(mut shape: TableShape) -> TableShape {
    let in_keys: Vec<u16> = shape
        .unique_keys
        .iter()
        .flat_map(|key| key.part_columns())
        .chain(shape.primary_key.iter().copied())
        .collect();
    for (column, at) in shape.columns.iter_mut().zip(0..) {
        if !in_keys.contains(&at) {
            column.column_type.clear();
        }
    }
    shape
}

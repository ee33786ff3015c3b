//! Resolves the records of orphaned rows in the simulator. The program does this after its barriers, whereas
//! here all sites do it at once when they are idle.

use weft_core::apply::applier::step::Isolation;
use weft_core::transport::cascade::{OrphanFate, OrphanState, ReferentialAction, settle};

use super::World;
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::StatementFailure;
use crate::sim::oracle::{Failure, Violation};
use crate::sim::row::{ModelRowId, Row, TableId};
use crate::sim::topology::ModelInstanceId;

/// Settling one orphan may make another. And the session of a dead node may keep its locks for some rounds.
const ROUNDS_MAX: usize = 20;

impl World {
    /// Returns when all is at rest again, and every record that is still open would raise the alert.
    pub(super) fn settle_orphans(&mut self) -> Result<(), Failure> {
        for _ in 0..ROUNDS_MAX {
            if self.waits_for_operator() || !self.settle_records() {
                return Ok(());
            }
            self.settle()?;
        }
        Err(Failure::new(Violation::NoEnd, "orphans are settled again and again"))
    }

    /// True: a site has written, or has tried to.
    fn settle_records(&mut self) -> bool {
        let mut writes = Vec::new();
        for place in Vec::from_iter(self.places()) {
            let instance = &self.sites[place.site].instances[place.group].instance;
            let records = instance.server().database.orphan_records().clone();
            for record in records {
                let row = self.row_at(place, record);
                let fate = settle(self.state_of(place, record.0, row));
                let differs = self.others(place).any(|other| self.row_at(other, record) != row);
                match (fate, row) {
                    (OrphanFate::Alert(_), _) => {}
                    (OrphanFate::Act(_), Some(row)) => writes.push((place, record.0, row, fate)),
                    (OrphanFate::Compare, Some(row)) if differs => writes.push((place, record.0, row, fate)),
                    _ => {
                        instance.server().database.orphan_records().remove(&record);
                    }
                }
            }
        }
        let written =
            writes.into_iter().map(|(place, table, row, fate)| self.carry_out(place, (table, row), fate));
        written.fold(false, |any, has_written| any | has_written)
    }

    fn others(&self, place: ModelInstanceId) -> impl Iterator<Item = ModelInstanceId> {
        self.places().filter(move |other| other.group == place.group && *other != place)
    }

    fn row_at(&self, place: ModelInstanceId, (table, id): ModelRowId) -> Option<Row> {
        let server = self.sites[place.site].instances[place.group].instance.server();
        server.database.tables[usize::from(table)].get(&id).copied()
    }

    fn state_of(&self, place: ModelInstanceId, table: TableId, row: Option<Row>) -> OrphanState {
        let key = self.setup.foreign_keys.iter().find(|key| key.child == table);
        let Some((key, row)) = key.zip(row) else { return OrphanState::Gone };
        let has_parent = |place| self.row_at(place, (key.parent, row.unique)).is_some();
        if row.unique == 0 || has_parent(place) {
            return OrphanState::Adopted;
        }
        let is_elsewhere = self.others(place).any(has_parent);
        OrphanState::Orphaned { on_delete: key.on_delete, was_evicted: false, is_elsewhere }
    }

    /// Writes as an application does. False: a descendant restricts the delete.
    fn carry_out(&mut self, place: ModelInstanceId, (table, row): (TableId, Row), fate: OrphanFate) -> bool {
        // An earlier write of this round has cascaded to it.
        if self.row_at(place, (table, row.id)) != Some(row) {
            return true;
        }
        self.values += 1;
        let after = match fate {
            OrphanFate::Act(ReferentialAction::Cascade) => None,
            OrphanFate::Act(ReferentialAction::SetNull) => Some(Row { unique: 0, ..row }),
            // This scene runs no repairs. An update brings the row to the other sites just as well.
            _ => Some(Row { value: self.values, ..row }),
        };
        let instance = &self.sites[place.site].instances[place.group].instance;
        let mut server = instance.server();
        let (database, keys) = (&mut server.database, &self.setup.foreign_keys);
        let session = database.connect();
        let written = database
            .begin(session, Isolation::ReadCommitted, instance.now())
            .and_then(|()| database.write_checked(session, keys, table, (Some(row), after)))
            .and_then(|()| database.commit(session, instance.now()));
        database.disconnect(session);
        if written.is_ok() {
            database.orphan_records().remove(&(table, row.id));
            saw(Situation::OrphanSettled);
        }
        written != Err(StatementFailure::Missing)
    }
}

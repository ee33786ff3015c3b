//! The scene with DDL: administrators alter tables while applications write, and an operator passes the statements that are held.

use rand::Rng;
use rand::seq::SliceRandom;
use weft_actors::direction::message::Command;
use weft_core::apply::hold::release::WayOut;

use super::World;
use super::site::SiteStage;
use crate::sim::database::BinlogEvent;
use crate::sim::database::ddl::AddIndex;
use crate::sim::oracle::{Failure, ddl};
use crate::sim::row::{TABLES, TableId};
use crate::sim::time::now_ms;
use crate::sim::topology::{ModelInstanceId, Shape};

/// Tables are altered at about six moments of a run, whatever its length: at each look, with a chance of this in `load_ms`.
const ALTER_CHANCE_MS: u64 = 600;
/// The chance that the operator passes a hold at one look.
const PASS_CHANCE: f64 = 0.15;

impl World {
    /// One step of the administrators and of the operator.
    pub(super) fn look_after_ddl(&mut self) -> Result<(), Failure> {
        let is_loaded =
            now_ms() < self.setup.load_ms && self.sites.iter().all(|site| site.stage == SiteStage::Runs);
        if is_loaded && self.rng.random_range(0..self.setup.load_ms) < ALTER_CHANCE_MS {
            self.alter_a_table();
        }
        self.pass_holds();
        let mut instances = self.sites.iter().flat_map(|site| &site.instances).map(|one| &one.instance);
        instances.try_for_each(|instance| ddl::none_ran_twice(&instance.name, &instance.server().database))
    }

    /// Runs a statement at one site, different statements at two sites, or the same statement at both sites of a pair.
    fn alter_a_table(&mut self) {
        let (group, table) = (self.rng.random_range(0..self.setup.groups), self.rng.random_range(0..TABLES));
        let mut sites: Vec<usize> =
            (0..self.sites.len()).filter(|site| self.setup.is_source(*site)).collect();
        sites.shuffle(&mut self.rng);
        sites.truncate(if self.rng.random_bool(0.4) { 2 } else { 1 });
        let is_same = self.has_equal_pair(group, table) && self.rng.random_bool(0.5);
        self.values += 1;
        for site in sites {
            self.values += u64::from(!is_same);
            let instance = &self.sites[site].instances[group].instance;
            let mut server = instance.server();
            if !server.is_down && !server.database.has_statement_session(table) {
                let statement = AddIndex::new(table, self.values);
                self.journal.note(format!("{} runs {}", instance.name, statement.text));
                server.database.autocommit(BinlogEvent::Statement(statement), instance.now());
            }
        }
    }

    /// Weft recognizes a script that was run at both sites only if the table's earlier statements had arrived by then.
    fn has_equal_pair(&self, group: usize, table: TableId) -> bool {
        let indexes =
            |site: usize| self.sites[site].instances[group].instance.server().database.added_indexes(table);
        self.setup.shape == Shape::Pair && indexes(0) == indexes(1)
    }

    /// Does what `weft held pass` does, for holds that the status shows as passable.
    fn pass_holds(&mut self) {
        for place in self.places().collect::<Vec<ModelInstanceId>>() {
            let Some((machine, worker)) = self.sites[place.site].serving(place.group) else { continue };
            let Some(process) = machine.awake() else { continue };
            for direction in &worker.directions {
                for held in direction.status_cell.get().held {
                    if let Some(number) = held.shown.number.filter(|_| held.shown.pass.is_some())
                        && self.rng.random_bool(PASS_CHANCE)
                    {
                        self.journal
                            .note(format!("hold {number} of {}>{} is passed", direction.from, direction.to));
                        let direction = direction.clone();
                        // If the command is refused, the hold is still shown at a later look.
                        process.host.handle().spawn(async move {
                            let _ = direction.command(Command::WayOut(number, WayOut::Pass)).await;
                        });
                    }
                }
            }
        }
    }

    /// A direction into the instance that still holds tables, according to the database.
    pub(super) fn held_at(&self, place: ModelInstanceId) -> Option<String> {
        self.setup.ddl?;
        let site = &self.sites[place.site];
        let server = site.instances[place.group].instance.server();
        site.topology.sources(place.site).find_map(|from| {
            let lines = server.database.side_lines(place.at(from).id().0 as u16);
            (!lines.0.is_empty()).then(|| format!("{} has {lines:?}", place.direction(from)))
        })
    }

    /// Call it once everything is at rest.
    pub(super) fn check_ddl(&self) -> Result<(), Failure> {
        (0..self.setup.groups).try_for_each(|group| {
            let servers: Vec<_> =
                self.sites.iter().map(|site| site.instances[group].instance.server()).collect();
            let databases: Vec<_> = servers.iter().map(|server| &server.database).collect();
            ddl::definitions_are_equal(&databases)?;
            ddl::rows_keep_their_order(&databases, self.setup.is_one_way())
        })
    }
}

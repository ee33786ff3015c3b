//! The scene with a conflict rule. Besides the usual load, several sites insert the same row at the same moment and never touch
//! it again, so that it is known which row must win.

use rand::Rng;
use rand::seq::SliceRandom;
use weft_core::apply::applier::step::Isolation;
use weft_core::transport::filter::resolver::Rule;

use super::World;
use super::site::SiteStage;
use crate::sim::instance::Instance;
use crate::sim::oracle::Failure;
use crate::sim::oracle::rules::{CONTESTED_TABLE, right_rows_won};
use crate::sim::row::Row;
use crate::sim::time::now_ms;
use crate::sim::topology::ModelInstanceId;

/// The number of contested rows. They are spread evenly over the run.
const CONTESTS: u64 = 24;

/// Inserts the row, unless the server is down or an application has locked the gap.
fn try_insert(instance: &Instance, row: Row) {
    let (mut server, now) = (instance.server(), instance.now());
    if server.is_down {
        return;
    }
    let database = &mut server.database;
    let session = database.connect();
    database.begin(session, Isolation::ReadCommitted, now).expect("just connected");
    if database.insert(session, CONTESTED_TABLE, row).is_ok() {
        database.commit(session, now).expect("just connected");
    }
    database.disconnect(session);
}

impl World {
    /// Starts the next contest if it is due. The last look was `elapsed_ms` ago.
    pub(super) fn contest_a_row(&mut self, elapsed_ms: u64) {
        let number_at = |ms: u64| ms * CONTESTS / self.setup.load_ms;
        let (number, before) = (number_at(now_ms()), number_at(now_ms() - elapsed_ms));
        if number == before
            || number >= CONTESTS
            || self.sites.iter().any(|site| site.stage != SiteStage::Runs)
        {
            return;
        }
        let (id, group) =
            (self.setup.first_contested_id() + number as u16, self.rng.random_range(0..self.setup.groups));
        let mut sites: Vec<usize> = (0..self.sites.len()).collect();
        sites.shuffle(&mut self.rng);
        // A third row that arrives while the webhook is being asked supersedes the question.
        if matches!(self.setup.rule, Some(Rule::Webhook { .. })) || self.rng.random_bool(0.5) {
            sites.truncate(2);
        }
        for site in sites {
            self.values += 1;
            try_insert(
                &self.sites[site].instances[group].instance,
                Row { id, unique: 0, value: self.values },
            );
        }
    }

    /// The conflicts that the instance has yet to decide.
    pub(super) fn undecided_at(&self, place: ModelInstanceId) -> Option<String> {
        self.setup.rule_at(place.site)?;
        let server = self.sites[place.site].instances[place.group].instance.server();
        let open = server.database.open_conflicts();
        open.first()
            .map(|oldest| format!("{} has {} open conflicts, such as {oldest:?}", place.name(), open.len()))
    }

    /// Call it once everything is at rest.
    pub(super) fn check_rule(&self, rule: &Rule) -> Result<(), Failure> {
        (0..self.setup.groups).try_for_each(|group| {
            let instances = self.sites.iter().map(|site| &site.instances[group].instance);
            let servers: Vec<_> =
                instances.map(|instance| (instance.place.id(), instance.server())).collect();
            let databases: Vec<_> = servers.iter().map(|(id, server)| (*id, &server.database)).collect();
            right_rows_won(rule, self.setup.first_contested_id(), &databases)
        })
    }
}

//! Simulates configuration changes while directions lag, following the manual's procedures. A site joins
//! through one channel after loading a dump, and leaves once its neighbour has all its writes. Each site
//! switches to the new configuration at its own time.

use rand::Rng;

use super::World;
use super::site::{ModelSite, SiteStage};
use crate::sim::coverage::{Situation, saw};
use crate::sim::mutation::Mutation;
use crate::sim::node::NodeProcess;
use crate::sim::setup::{Scene, one_of};
use crate::sim::time::now_ms;

/// A dump takes so much longer to load than clocks differ: what is written upon it is newer than all that is in it.
const LOAD_MS: u64 = 2_000;

impl World {
    /// One step of a change of the configuration; now and then a new one.
    pub(super) fn configure(&mut self) {
        let changing: Vec<usize> = (0..self.sites.len()).filter(|site| self.is_changing(*site)).collect();
        if changing.is_empty() {
            // Some tens of tries in a run of any length; most name two sites that may not change.
            if now_ms() < self.setup.load_ms && self.rng.random_range(0..self.setup.load_ms) < 4_000 {
                self.change_a_channel();
            }
            return;
        }
        let site = one_of(&mut self.rng, &changing);
        match self.sites[site].stage {
            _ if self.rng.random_bool(0.5) => {}
            SiteStage::New => self.load_dump(site),
            SiteStage::Loads(until) if now_ms() < until => {}
            SiteStage::Loads(_) => {
                self.sites[site].stage = SiteStage::Starts;
                saw(Situation::Joined);
                self.go_over(site);
            }
            SiteStage::Leaves if self.sites[site].topology == self.agreed => self.leave(site),
            _ => self.go_over(site),
        }
    }

    /// Whether the site has a step to take before all run the same configuration. Where it waits for one that stands
    /// still until a person comes, it has none.
    pub(super) fn is_changing(&self, site: usize) -> bool {
        let ModelSite { stage, topology, .. } = &self.sites[site];
        match stage {
            SiteStage::New => self.agreed.sources(site).any(|other| !self.sites[other].is_halted()),
            SiteStage::Leaves if !self.waits_for_operator() => true,
            _ => *topology != self.agreed,
        }
    }

    pub(super) fn waits_for_operator(&self) -> bool {
        self.sites.iter().any(ModelSite::is_halted) || self.is_cut_off()
    }

    /// A channel between two sites begins or ends, if it may.
    fn change_a_channel(&mut self) {
        let (a, b) = (self.rng.random_range(0..self.sites.len()), self.rng.random_range(0..self.sites.len()));
        let instance = &self.sites[a].instances[0].instance;
        let ran_before = instance.server().starts.contains_key(&instance.place.channel(b));
        let ends = self.agreed.sources(a).any(|source| source == b);
        if a == b || (ran_before && !ends) || self.waits_for_operator() {
            return;
        }
        let is_on_ring = !self.agreed.may_change(a, b);
        let leaf = [a, b].into_iter().find(|site| self.agreed.sources(*site).count() == 1);
        match ([self.sites[a].stage, self.sites[b].stage], leaf) {
            _ if is_on_ring != self.setup.has(Mutation::NoRingRule) => {}
            ([SiteStage::Runs, SiteStage::Runs], _) if is_on_ring => self.agree(a, b),
            ([SiteStage::Runs, SiteStage::New], _) => self.agree(a, b),
            // Two sites are left at least. Nobody asks sites to be equal that have no way to each other.
            ([SiteStage::Runs, SiteStage::Runs], Some(leaf)) if ends && self.agreed.sites() > 2 => {
                self.sites[leaf].stage = SiteStage::Leaves;
                self.sites[leaf].end_load();
                self.journal.note(format!("site {leaf} is to leave"));
            }
            _ => {}
        }
    }

    fn agree(&mut self, a: usize, b: usize) {
        self.agreed = self.agreed.changed(a, b);
        saw(Situation::ChannelChanged);
        self.journal.note(format!("a channel between {a} and {b} begins or ends"));
    }

    /// The site's nodes end in order, and start with what was agreed on.
    fn go_over(&mut self, site: usize) {
        let here = &mut self.sites[site];
        here.topology = self.agreed.clone();
        here.machines.iter().flat_map(|machine| &machine.process).for_each(NodeProcess::leave);
        self.journal.note(format!("site {site} goes over to the new configuration"));
    }

    /// Makes a dump of the neighbour, once that keeps for this site what is written from then on.
    fn load_dump(&mut self, site: usize) {
        let Some(neighbour) = self.agreed.sources(site).next() else { return };
        let there = &self.sites[neighbour];
        if there.topology != self.agreed || !there.has_begun(&self.setup) {
            return;
        }
        for (from, to) in there.instances.iter().zip(&self.sites[site].instances) {
            let mut from = from.instance.server();
            // What a dump has and its server loses, nobody could miss.
            from.sync();
            to.instance.server().database.load(&from.database.binlog);
        }
        self.sites[site].stage = SiteStage::Loads(now_ms() + self.setup.skew_ms + LOAD_MS);
        self.journal.note(format!("site {site} loads a dump of site {neighbour}"));
    }

    /// The site goes once no direction lags, as the guide says: nobody knows any more by which way its changes go, so
    /// that those on their way come back. Where no entry expires, it waits for its neighbour alone.
    fn leave(&mut self, site: usize) {
        let Some(neighbour) = self.agreed.targets(site).next() else { return };
        let is_hasty = self.setup.scene != Scene::Window;
        let is_ready = self.places().all(|place| match is_hasty {
            false => self.unsettled_at(place).is_none(),
            true => {
                place.site != site || self.is_captured(place) && self.has_applied(site, place.at(neighbour))
            }
        });
        if !is_ready {
            return;
        }
        // Nobody could bring it again.
        self.sites[neighbour].instances.iter().for_each(|one| one.instance.server().sync());
        for machine in &mut self.sites[site].machines {
            self.net.hang_up(&machine.name);
            machine.end_process();
        }
        self.sites[site].stage = SiteStage::Gone;
        saw(Situation::Left);
        self.agree(site, neighbour);
    }
}

//! Sites that all take writes and cascade by themselves must end equal, with no unrecorded orphan and no unrecorded lost write.
//!
//! Each site's binlog goes through the real scanner, stamps, frames, filter, graph and applier. The last column of a row
//! identifies the write that gave it its values.

mod cases;
mod server;
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use weft_core::apply::applier::batch::{ApplyConfig, row_events};
use weft_core::apply::applier::merge::{Merging, Sums};
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::buffer::select::{Selection, select};
use weft_core::common::tables::{NameCase, TableFilter};
use weft_core::common::transaction::{Body, Part};
use weft_core::transport::cascade::{
    CascadeGraph, CascadeKey, OrphanFate, OrphanState, ReferentialAction, settle,
};
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::decide::ConflictRule;

use super::database::{ModelChange, ModelDatabase, ModelRow, TABLES, place_of, with_values};
use super::seeds;
use super::source::delivery_of;
use crate::paths;
use server::ModelServer;
use site::{ModelSite, id_of};

/// Tables of the model, parents first: `a`, `b`, `c`, `d` and `tree`.
const USED: [usize; 5] = [0, 1, 2, 3, 6];
/// Each child with its columns, and the table to whose primary key they refer.
const LINKS: [(usize, &[usize], usize); 5] =
    [(1, &[1], 0), (2, &[0], 1), (3, &[1, 2], 2), (6, &[1], 6), (6, &[2], 0)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Topology {
    Pair,
    /// A pair in which this site merges.
    MergedAt(usize),
    Chain,
    Mesh,
}

const TOPOLOGIES: [Topology; 5] =
    [Topology::Pair, Topology::MergedAt(0), Topology::MergedAt(1), Topology::Chain, Topology::Mesh];

/// The keys, with the actions on delete and on update that `actions` gives for each link.
fn keys_with(mut actions: impl FnMut(usize) -> [Option<ReferentialAction>; 2]) -> Vec<CascadeKey> {
    let key = |(number, (child, columns, parent)): (usize, (usize, &[usize], usize))| {
        let [on_delete, on_update] = actions(number);
        CascadeKey {
            name: format!("k{number}"),
            child: TABLES[child].version.name.clone(),
            columns: columns.iter().map(|at| format!("c{at}")).collect(),
            on_delete,
            on_update: on_update.filter(|_| child != parent),
            ..CascadeKey::of_itself(&TABLES[parent].version)
        }
    };
    LINKS.into_iter().enumerate().map(key).collect()
}

struct TwoWayWorld {
    rng: StdRng,
    topology: Topology,
    sites: Vec<ModelSite>,
    /// By source and target, how many of the source's transactions are applied.
    links: BTreeMap<(usize, usize), usize>,
    /// Transactions are sometimes applied in parts.
    cuts: bool,
    /// Some node could not read corrections.
    is_dormant: bool,
}

impl TwoWayWorld {
    fn new(seed: u64, topology: Topology, server: &ModelServer) -> TwoWayWorld {
        let count: usize = if matches!(topology, Topology::Chain | Topology::Mesh) { 3 } else { 2 };
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let links =
            pairs.filter(|(from, to)| from != to && (topology != Topology::Chain || from.abs_diff(*to) == 1));
        let site = |number| ModelSite::new(number, server.clone(), topology == Topology::MergedAt(number));
        let (sites, links) = ((0..count).map(site).collect(), links.map(|link| (link, 0)).collect());
        TwoWayWorld {
            rng: StdRng::seed_from_u64(seed),
            topology,
            sites,
            links,
            cuts: false,
            is_dormant: false,
        }
    }

    /// Applies the next transactions of a link. False: there are none, or they must wait.
    fn deliver(&mut self, (from, to): (usize, usize)) -> bool {
        let others = Vec::from_iter((0..3).filter(|site| self.links.contains_key(&(*site, to))).map(id_of));
        let mesh = if self.topology == Topology::Mesh { others.clone() } else { Vec::new() };
        let graph = CascadeGraph::two_way(self.sites[to].server.keys.clone(), NameCase::Matters);
        let graph = if self.is_dormant { graph.dormant() } else { graph };
        let (graph, tables) = (Arc::new(graph.in_mesh(mesh)), TableFilter::new(["shop.*"]));
        let direct =
            others.into_iter().filter(|origin| *origin != id_of(from)).map(|origin| (origin, tables.clone()));
        let filter = RowFilter { direct: direct.collect(), tables, target: id_of(to) };
        let merging = match self.topology {
            Topology::MergedAt(site) if site == to => Merging::Here(id_of(to), Arc::new(Sums::default())),
            Topology::MergedAt(_) => Merging::Elsewhere,
            _ => Merging::No,
        };
        let config = paths::config(ConflictRule::LastWriteWins, self.topology == Topology::Chain && to == 1);
        let config = ApplyConfig { source: id_of(from), target: id_of(to), merging, row_events, ..config };
        let start = self.links[&(from, to)];
        for count in [self.rng.random_range(1..4), 1] {
            let log = &self.sites[from].log;
            let end = log.len().min(start + count);
            let selected = log[start..end].iter().filter_map(|whole| match select(whole, &filter) {
                Selection::All => Some(whole.clone()),
                Selection::Some(cut) => Some(*cut),
                Selection::None => None,
            });
            let mut deliveries = Vec::from_iter(selected.map(delivery_of));
            if let [one] = deliveries.as_slice()
                && self.cuts
                && self.rng.random_bool(0.3)
            {
                deliveries = parts_of(one);
            }
            let deliveries =
                deliveries.into_iter().map(|one| graph.stamped(Arc::new(one), std::convert::identity));
            if self.sites[to].apply(&config, &graph, deliveries.collect()) {
                self.links.insert((from, to), end);
                return end > start;
            }
        }
        false
    }

    fn deliver_any(&mut self) -> bool {
        let mut links = Vec::from_iter(self.links.keys().copied());
        let first = self.rng.random_range(0..links.len());
        links.rotate_left(first);
        links.into_iter().any(|link| self.deliver(link))
    }

    fn deliver_all(&mut self) {
        assert!(!(0..2_000).all(|_| self.deliver_any()), "the sites never fall quiet");
        // Where a part ends with a logged delete, only some sites take that for a removal. The others wait for it in vain.
        if self.cuts && self.sites.iter().any(|site| site.server.logs_cascades) {
            self.sites.iter_mut().for_each(ModelSite::let_minutes_pass);
            assert!(!(0..2_000).all(|_| self.deliver_any()), "the sites never fall quiet");
        }
        assert!(
            self.links.iter().all(|((from, _), applied)| self.sites[*from].log.len() == *applied),
            "a link waits for ever"
        );
    }

    /// Delivers everything, and settles orphans as a node does, until nothing changes any more.
    fn come_to_rest(&mut self) {
        for _ in 0..100 {
            self.deliver_all();
            let waiting =
                (0..self.sites.len()).find_map(|site| Some((site, self.sites[site].orphans.pop_first()?)));
            let Some((site, (key, row))) = waiting else { return };
            self.settle(site, &key, row);
        }
        panic!("there are always more orphans");
    }

    fn settle(&mut self, site: usize, key: &CascadeKey, row: ModelRow) {
        let (table, own) = (place_of(&key.child), &self.sites[site].server.database);
        let Some(row) = own.find(table, &row) else { return };
        let databases = || self.sites.iter().map(|site| &site.server.database);
        let is_elsewhere = databases().any(|other| !other.lacks_parent(key, &row));
        let orphaned = OrphanState::Orphaned { on_delete: key.on_delete, was_evicted: false, is_elsewhere };
        let is_settled =
            match settle(if own.lacks_parent(key, &row) { orphaned } else { OrphanState::Adopted }) {
                OrphanFate::Compare if databases().any(|other| other.find(table, &row) != Some(row)) => {
                    let known = self.sites.iter().filter_map(|site| site.version_of(table, row)).max();
                    self.sites[site].repair(table, row, known);
                    true
                }
                OrphanFate::Compare | OrphanFate::Forget => true,
                OrphanFate::Alert(_) => false,
                OrphanFate::Act(action) => {
                    let nulled = with_values(row, &key.columns, &vec![None; key.columns.len()]);
                    let after = (action == ReferentialAction::SetNull).then_some(nulled);
                    let before = writes_in(own);
                    let site = &mut self.sites[site];
                    let is_done = site.execute(&[ModelChange { table, before: Some(row), after }], 40);
                    site.recorded.extend(before.difference(&writes_in(&site.server.database)));
                    is_done
                }
            };
        if !is_settled {
            self.sites[site].alerted.insert((table, row));
        }
    }

    /// Asserts that all sites have the same rows, and returns those.
    fn rows(&self) -> Vec<(usize, ModelRow)> {
        let first = rows_in(&self.sites[0].server.database);
        for (number, site) in self.sites.iter().enumerate() {
            assert_eq!(rows_in(&site.server.database), first, "site {number} differs from the first");
        }
        first
    }

    fn recorded(&self) -> BTreeSet<i64> {
        self.sites.iter().flat_map(|site| site.recorded.iter().copied()).collect()
    }
}

fn rows_in(database: &ModelDatabase) -> Vec<(usize, ModelRow)> {
    USED.into_iter()
        .flat_map(|table| database.sorted(table).into_iter().map(move |row| (table, row)))
        .collect()
}

fn writes_in(database: &ModelDatabase) -> BTreeSet<i64> {
    rows_in(database).into_iter().filter_map(|(_, row)| row[3]).collect()
}

/// The transaction as a large one, with two rows in each part.
fn parts_of(whole: &Delivery) -> Vec<Delivery> {
    let numbers =
        Vec::from_iter(whole.transaction.rows().expect("it has rows").rows.iter().map(|row| row.row));
    let part = |(index, some): (usize, &[u32])| {
        let mut part = whole.keeping(|row| some.contains(&row.row));
        if let Body::Rows(rows) = &mut part.transaction.header.body {
            rows.part = Some(Part { index: index as u32, last: some.last() == numbers.last() });
        }
        part
    };
    numbers.chunks(2).enumerate().map(part).collect()
}

/// A row of the table that mostly refers to existing parents.
fn random_row(server: &ModelServer, table: usize, write: i64, rng: &mut StdRng) -> ModelRow {
    let mut row = [Some(rng.random_range(0..4)), Some(rng.random_range(0..2)), Some(0), Some(write)];
    for key in server.keys.iter().filter(|key| place_of(&key.child) == table) {
        let parents = server.database.sorted(place_of(&key.parent));
        match parents.choose(rng).filter(|_| table == 2 || rng.random_bool(0.85)) {
            Some(parent) => row = with_values(row, &key.columns, parent),
            None if table != 2 => row = with_values(row, &key.columns, &[None, None]),
            None => {}
        }
    }
    row
}

/// An INSERT, DELETE, REPLACE or UPDATE of one row.
fn random_statement(server: &ModelServer, write: i64, rng: &mut StdRng) -> Vec<ModelChange> {
    let table = USED[rng.random_range(0..USED.len())];
    let new = random_row(server, table, write, rng);
    let change = |before: Option<ModelRow>, after: Option<ModelRow>| ModelChange { table, before, after };
    let Some(old) = server.database.sorted(table).choose(rng).copied() else {
        return vec![change(None, Some(new))];
    };
    let written = [old[0], old[1], old[2], new[3]];
    match rng.random_range(0..20) {
        0..6 => vec![change(None, Some(new))],
        6..10 => vec![change(Some(old), None)],
        10..12 => vec![change(Some(old), None), change(None, Some(written))],
        12..15 => vec![change(Some(old), Some(written))],
        15..17 => vec![change(Some(old), Some([new[0], old[1], old[2], new[3]]))],
        _ => vec![change(Some(old), Some([old[0], new[1], new[2], new[3]]))],
    }
}

fn random_server(rng: &mut StdRng) -> ModelServer {
    use ReferentialAction::{Cascade, SetNull};
    let only_restricts = rng.random_bool(0.15);
    let keys = keys_with(|link| {
        if only_restricts {
            return [None; 2];
        }
        let on_delete = [Some(Cascade), Some(Cascade), None, Some(if link == 1 { Cascade } else { SetNull })];
        [on_delete[rng.random_range(0..4)], (link == 4 || rng.random_bool(0.7)).then_some(Cascade)]
    });
    let mut server = ModelServer { keys, database: ModelDatabase::default(), logs_cascades: false };
    for (write, table) in (1..).zip(USED.into_iter().flat_map(|table| [table; 3])) {
        let after = Some(random_row(&server, table, -write, rng));
        server.execute(&[ModelChange { table, before: None, after }]);
    }
    server
}

/// If the writes are `serial`, a site has everything from the others before it writes, though they may lag behind it.
fn run(seed: u64, topology: Topology, serial: bool) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut single = random_server(rng);
    let mut world = TwoWayWorld::new(seed, topology, &single);
    world.cuts = !serial;
    world.sites.iter_mut().for_each(|site| site.server.logs_cascades = !serial && rng.random_bool(0.2));
    let (mut unseen, mut last, pace) =
        (writes_in(&single.database), 0, [0.2, 0.5, 0.7][rng.random_range(0..3)]);
    for number in 1..rng.random_range(4..14) {
        let writer =
            if serial && rng.random_bool(0.6) { last } else { rng.random_range(0..world.sites.len()) };
        if serial && std::mem::replace(&mut last, writer) != writer {
            world.come_to_rest();
        }
        while !serial && rng.random_bool(pace) && world.deliver_any() {}
        let (site, mut changes) = (&mut world.sites[writer], Vec::new());
        let (before, mut trial) = (writes_in(&site.server.database), site.server.clone());
        for write in 0..[1, 1, 3][rng.random_range(0..3)] {
            let statement = random_statement(&trial, 10 * number + write, rng);
            if trial.execute(&statement).is_some() {
                changes.extend(statement);
            }
        }
        assert!(site.execute(&changes, 10 + number as u64 / 3 + writer as u64 * (seed % 2)));
        let after = writes_in(&site.server.database);
        unseen.extend(after.difference(&before));
        unseen.retain(|write| after.contains(write) || !before.contains(write));
        assert!(!serial || single.execute(&changes).is_some(), "one server would have refused this");
    }
    world.come_to_rest();
    let (rows, first) = (world.rows(), &world.sites[0].server);
    for orphan @ (table, row) in &rows {
        let is_orphan = first
            .keys
            .iter()
            .any(|key| place_of(&key.child) == *table && first.database.lacks_parent(key, row));
        assert!(
            !is_orphan || world.sites.iter().any(|site| site.alerted.contains(orphan)),
            "{orphan:?} is an orphan"
        );
    }
    let lost = &(&unseen - &writes_in(&first.database)) - &world.recorded();
    // A site that merges keeps its own account of what it leaves out.
    assert!(lost.is_empty() || matches!(topology, Topology::MergedAt(_)), "the writes {lost:?} are lost");
    if serial {
        assert_eq!(rows, rows_in(&single.database), "one server would have other rows");
        // What a third site restates for a key change may cross a later write or delete of the row.
        let has_asked = world.sites.len() > 2 && world.sites.iter().any(ModelSite::has_asked);
        assert!(has_asked || world.recorded().is_empty(), "nothing was concurrent: {:?}", world.recorded());
    }
}

fn run_all(usual: u64, serial: bool) {
    let runs = seeds(usual).flat_map(|seed| TOPOLOGIES.map(|topology| (seed, topology)));
    let fails = |&(seed, topology): &(u64, Topology)| {
        std::panic::catch_unwind(|| run(seed, topology, serial)).is_err()
    };
    let failed =
        Vec::from_iter(runs.filter(fails).map(|(seed, topology)| format!("WEFT_SEED={seed} {topology:?}")));
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn concurrent_writes_leave_equal_sites_and_no_unrecorded_orphan_or_loss() {
    run_all(150, false);
}

#[test]
fn serial_writes_end_as_at_one_server_and_record_nothing() {
    run_all(100, true);
}

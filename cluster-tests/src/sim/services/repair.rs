//! Runs the product's repair at one node, and answers its requests at the nodes that serve the instances.
//!
//! The search for differing keys is a model: it reads whole tables, where the program compares digests in SQL.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::sleep;
use weft_actors::arrival::{ArrivalProbe, SourceEpochs, arrival_everywhere, current_epochs};
use weft_actors::repair::ports::{RepairCall, RepairedTable, RowsAndTimes};
use weft_actors::repair::rounds::{RepairArgs, RepairRounds, RepairedCopy};
use weft_actors::repair::rows::{RepairKey, RestatedGroup, RowDelta};
use weft_actors::repair::serving;
use weft_core::apply::repair::Authority;
use weft_core::apply::verify::RowKey;
use weft_core::common::scn::Scn;

use super::ServiceHost;
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::instance::Instance;
use crate::sim::mutation::Mutation;
use crate::sim::ports::repair::{ModelRepairSession, committed_rows, id_of_key, key_of_id};
use crate::sim::row::{Row, TABLES, TableId};
use crate::sim::time::now_ms;

const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// A repair fails once a site has not answered so many times.
const ASKED_MAX: usize = 10;

/// A request to the node that serves the first instance of its site.
#[derive(Clone)]
pub enum RepairQuestion {
    Tip,
    /// The watermark of the direction from this instance.
    Watermark(String),
    Look(TableId, Vec<RowKey>),
    Restate(TableId, Vec<RestatedGroup>),
}

pub enum RepairReply {
    Scn(Option<Scn>),
    Looked(RowsAndTimes),
    Handled(usize),
}

/// A node or a server does not answer.
struct SiteAway;

pub(super) fn start(host: &Arc<ServiceHost>) {
    let answering = host.clone();
    host.services.repair_mail.serve(&host.name, move |question| answer(answering.clone(), question).boxed());
    if host.name == host.everyone[0] {
        tokio::spawn(keep_repairing(host.clone()));
    }
}

/// Returns None if the node does not serve the instance, or cannot answer now.
async fn answer(host: Arc<ServiceHost>, question: RepairQuestion) -> Option<RepairReply> {
    let (worker, way) = (&host.workers[0], host.way(&host.instances[0]));
    if !worker.is_served() {
        return None;
    }
    let capture = &*worker.captured.as_ref()?.args;
    Some(match question {
        RepairQuestion::Tip => {
            let mut session = ModelRepairSession::open(way, 0).await?;
            serving::fence(&mut session, capture).await.ok()?;
            RepairReply::Scn(capture.buffer.newest())
        }
        RepairQuestion::Watermark(from) => {
            let status = worker.directions.iter().find(|direction| direction.from == from)?.status_cell.get();
            RepairReply::Scn(status.phase.runs().then_some(status.watermark)?)
        }
        RepairQuestion::Look(table, keys) => {
            let mut session = ModelRepairSession::open(way, table).await?;
            RepairReply::Looked(serving::look(&mut session, Some(capture), &keys).await.ok()?)
        }
        RepairQuestion::Restate(table, groups) => {
            let mut session = ModelRepairSession::open(way, table).await?;
            RepairReply::Handled(serving::restate(&mut session, capture, &groups).await.ok()?)
        }
    })
}

async fn ask(host: &ServiceHost, instance: &str, question: RepairQuestion) -> Result<RepairReply, SiteAway> {
    for _ in 0..ASKED_MAX {
        for node in host.nodes_of(instance) {
            let reply = host.services.repair_mail.ask(&host.net, &host.name, &node, question.clone()).await;
            if let Some(reply) = reply.flatten() {
                return Ok(reply);
            }
        }
        sleep(AGAIN_AFTER).await;
    }
    Err(SiteAway)
}

/// Stands for an operator who runs `weft repair --right FIRST --apply` again whenever it has ended.
async fn keep_repairing(host: Arc<ServiceHost>) {
    loop {
        sleep(AGAIN_AFTER).await;
        let (instances, began_ms) = (host.services.repaired.get(), now_ms());
        if instances.is_empty() {
            continue;
        }
        let mut is_clean = true;
        for table in 0..TABLES {
            let model = ModelRepairedTable { host: host.clone(), instances: instances.clone(), table };
            is_clean &= matches!(repair(model).await, Ok(0));
        }
        if is_clean {
            host.services.clean_repair_ms.set(Some(began_ms));
        }
    }
}

fn note(key: RepairKey) {
    saw_if(key.repaired, Situation::RowRepaired);
}

/// Returns how many rows are not repaired.
async fn repair(table: ModelRepairedTable) -> Result<usize, SiteAway> {
    let suspects = differing(&table.read_all().await?);
    if suspects.is_empty() {
        return Ok(0);
    }
    let copies: Vec<RepairedCopy> = table.instances.iter().map(repaired_copy).collect();
    let (writers, authority) = (copies.len(), Authority::Named(0));
    let args =
        RepairArgs { channel: "repair", copies, writers, authority, applies: true, report: Box::new(note) };
    let mut rounds = RepairRounds::new(table, args);
    rounds.repair(&suspects).await?;
    Ok(rounds.unrepaired())
}

fn repaired_copy(instance: &Instance) -> RepairedCopy {
    RepairedCopy { instance: instance.name.to_string(), id: instance.place.id(), is_filtered: false }
}

/// The rows of a table by id.
type TableRows = BTreeMap<u16, Row>;

fn differing(sites: &[TableRows]) -> Vec<RowKey> {
    let ids: BTreeSet<u16> = sites.iter().flat_map(|rows| rows.keys().copied()).collect();
    let differs = |id: &u16| sites.iter().any(|rows| rows.get(id) != sites[0].get(id));
    ids.into_iter().filter(differs).map(key_of_id).collect()
}

fn rivals_of(sites: &[TableRows], keys: &[RowKey]) -> Vec<(RowKey, RowKey)> {
    let mut rivals = Vec::new();
    for key in keys {
        let id = id_of_key(key);
        for own in sites.iter().filter_map(|rows| rows.get(&id)).filter(|own| own.unique != 0) {
            let holders = sites
                .iter()
                .flat_map(BTreeMap::values)
                .filter(|row| row.unique == own.unique && row.id != id);
            rivals.extend(holders.map(|row| (key.clone(), key_of_id(row.id))));
        }
    }
    rivals
}

fn deltas_of(sites: &[TableRows], key: &RowKey) -> Vec<RowDelta> {
    let id = id_of_key(key);
    let delta = |rows: &TableRows| match (sites[0].get(&id), rows.get(&id)) {
        (first, own) if first == own => RowDelta::Same,
        (_, None) => RowDelta::Missing,
        (None, Some(own)) => RowDelta::Extra(vec![Some(format!("{own:?}"))]),
        (Some(_), Some(own)) => {
            RowDelta::Changed(BTreeMap::from([("row".to_owned(), Some(format!("{own:?}")))]))
        }
    };
    sites.iter().map(delta).collect()
}

struct ModelRepairedTable {
    host: Arc<ServiceHost>,
    /// By site.
    instances: Vec<Instance>,
    table: TableId,
}

impl ModelRepairedTable {
    /// The sites are read one after the other, so changes in flight show as differences.
    async fn read_all(&self) -> Result<Vec<TableRows>, SiteAway> {
        let mut sites = Vec::new();
        for instance in &self.instances {
            let way = self.host.way(instance);
            sites.push(committed_rows(&way, self.table).await.ok_or(SiteAway)?);
        }
        Ok(sites)
    }

    fn probes(&self) -> Vec<DirectionProbe> {
        let mut probes = Vec::new();
        for to in &self.instances {
            for from in self.host.topology.sources(to.place.site) {
                probes.push(DirectionProbe {
                    host: self.host.clone(),
                    from: to.place.at(from).name(),
                    to: to.place.name(),
                });
            }
        }
        probes
    }
}

impl RepairedTable for ModelRepairedTable {
    type Error = SiteAway;

    fn rivals<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<(RowKey, RowKey)>, SiteAway> {
        async move {
            let sites = self.read_all().await?;
            Ok(if self.host.setup.has(Mutation::NoRivals) { Vec::new() } else { rivals_of(&sites, keys) })
        }
        .boxed()
    }

    fn deltas<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<Vec<RowDelta>>, SiteAway> {
        async move {
            let sites = self.read_all().await?;
            Ok(keys.iter().map(|key| deltas_of(&sites, key)).collect())
        }
        .boxed()
    }

    fn look(&mut self, at: usize, keys: Vec<RowKey>) -> RepairCall<'_, RowsAndTimes, SiteAway> {
        async move {
            match ask(&self.host, &self.instances[at].name, RepairQuestion::Look(self.table, keys)).await? {
                RepairReply::Looked(looked) => Ok(looked),
                _ => unreachable!("each question has its own reply"),
            }
        }
        .boxed()
    }

    fn restate(&mut self, at: usize, groups: Vec<RestatedGroup>) -> RepairCall<'_, usize, SiteAway> {
        async move {
            match ask(&self.host, &self.instances[at].name, RepairQuestion::Restate(self.table, groups))
                .await?
            {
                RepairReply::Handled(count) => Ok(count),
                _ => unreachable!("each question has its own reply"),
            }
        }
        .boxed()
    }

    fn pass_barrier(&mut self) -> RepairCall<'_, SourceEpochs, SiteAway> {
        let probes = self.probes();
        let hops = if self.host.setup.shape.has_relays() { self.instances.len() } else { 1 };
        async move { arrival_everywhere(&probes, hops).await }.boxed()
    }

    fn epochs(&mut self) -> RepairCall<'_, SourceEpochs, SiteAway> {
        let probes = self.probes();
        async move { current_epochs(&probes).await }.boxed()
    }

    fn lacking(&self, _: usize) -> Option<(&str, &str)> {
        None
    }

    fn named_key(&self, key: &RowKey) -> Vec<(String, String)> {
        vec![("id".to_owned(), key.0[0].clone())]
    }
}

struct DirectionProbe {
    host: Arc<ServiceHost>,
    from: String,
    to: String,
}

impl DirectionProbe {
    async fn scn(&self, instance: &str, question: RepairQuestion) -> Result<Option<Scn>, SiteAway> {
        match ask(&self.host, instance, question).await? {
            RepairReply::Scn(scn) => Ok(scn),
            _ => unreachable!("each question has its own reply"),
        }
    }
}

impl ArrivalProbe for DirectionProbe {
    type Error = SiteAway;

    fn position(&self) -> RepairCall<'_, Option<Scn>, SiteAway> {
        self.scn(&self.from, RepairQuestion::Tip).boxed()
    }

    fn watermark(&self, wanted: Option<Scn>) -> RepairCall<'_, Option<Scn>, SiteAway> {
        async move {
            loop {
                let watermark = self.scn(&self.to, RepairQuestion::Watermark(self.from.clone())).await?;
                if watermark >= wanted {
                    return Ok(watermark);
                }
                sleep(AGAIN_AFTER).await;
            }
        }
        .boxed()
    }
}

//! Samples an instance's inserts, and reports when it generates the AUTO_INCREMENT values of another site.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::capture::buffer::frame;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::transaction::Transaction;
use weft_core::transport::channel::auto_increment::{AutoIncrementSeries, AutoIncrementWatch, ForeignValue};
use weft_mysql::auto_increment;
use weft_mysql::servers::Servers;

use super::runtime::Runtime;

const LOOK_EVERY: Duration = Duration::from_secs(2);
const REPLY_MAX: Duration = Duration::from_secs(30);
/// The size of one sample. An application with the wrong step keeps inserting, so a busy instance loses nothing by it.
const SAMPLE_BYTES: usize = 1 << 20;
/// A warning is shown for this long after the last such insert.
const SHOWN_FOR: Duration = Duration::from_secs(600);

/// Checks the instance's inserts for as long as the configuration is in use.
pub async fn keep_looking(runtime: &Runtime, worker: &InstanceWorker) {
    let (Some(captured), instance) = (&worker.captured, &worker.instance) else { return };
    let channels = runtime.neighbours.deployment.channels.values();
    let shared =
        channels.filter(|channel| channel.is_two_way() && channel.instances().any(|end| end == instance));
    let shared = Vec::from_iter(shared.map(|channel| (&channel.name, channel.tables_at(instance))));
    if shared.is_empty() {
        return;
    }
    let mut sampler = Sampler::new(&captured.args, &runtime.servers[instance]);
    let mut warnings: BTreeMap<String, (Instant, String)> = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        let frames = sampler.sample();
        if worker.is_served()
            && let Ok(Some((series, found))) = timeout(REPLY_MAX, sampler.check(&frames)).await
        {
            for value in found {
                for (channel, _) in shared.iter().filter(|(_, tables)| tables.chooses(&value.table)) {
                    warnings.insert((*channel).clone(), (Instant::now(), warning(&value, series)));
                }
            }
        }
        warnings.retain(|_, (at, _)| at.elapsed() < SHOWN_FOR);
        let shown = warnings.iter().map(|(channel, (_, text))| (channel.clone(), text.clone())).collect();
        runtime.auto_increment[instance].update(|known| *known = shown);
    }
}

fn warning(ForeignValue { table, value }: &ForeignValue, series: AutoIncrementSeries) -> String {
    let AutoIncrementSeries { step, offset } = series;
    format!(
        "an application inserted the AUTO_INCREMENT value {value} into {table}, which is not one of this instance's \
         values (increment {step}, offset {offset}). Another site can generate the same value, and one of the two rows \
         is then lost. Reconnect applications that were connected before auto_increment_increment was changed"
    )
}

struct Sampler<'a> {
    args: &'a ReplicatorArgs,
    servers: &'a Servers,
    watch: AutoIncrementWatch,
    read_to: Option<Scn>,
    /// The length of the schema history when the watch's columns were looked up.
    catalog_len: usize,
}

impl<'a> Sampler<'a> {
    fn new(args: &'a ReplicatorArgs, servers: &'a Servers) -> Sampler<'a> {
        Sampler {
            args,
            servers,
            watch: AutoIncrementWatch::default(),
            read_to: args.buffer.newest(),
            catalog_len: 0,
        }
    }

    /// Returns the first transactions that were captured since the last call, up to [`SAMPLE_BYTES`].
    fn sample(&mut self) -> Vec<Transaction> {
        let buffer = &self.args.buffer;
        let after = std::mem::replace(&mut self.read_to, buffer.newest()).or_else(|| buffer.oldest());
        let Some(mut reader) = after.and_then(|after| buffer.reader(after).ok()) else { return Vec::new() };
        let (mut frames, mut bytes) = (Vec::new(), 0);
        while bytes < SAMPLE_BYTES
            && let Ok(Some(next)) = reader.next()
        {
            bytes += next.len();
            frames.extend(frame::decode(&next).ok());
        }
        frames
    }

    /// Returns `None` if there is nothing to check, or the server does not answer.
    async fn check(&mut self, frames: &[Transaction]) -> Option<(AutoIncrementSeries, Vec<ForeignValue>)> {
        let catalog = self.args.buffer.catalog();
        if std::mem::replace(&mut self.catalog_len, catalog.len()) != catalog.len() {
            self.watch.columns.clear();
        }
        let tables: BTreeSet<&TableName> =
            frames.iter().flat_map(|frame| self.watch.tables_to_check(frame)).collect();
        if tables.is_empty() {
            return None;
        }
        let unknown =
            Vec::from_iter(tables.into_iter().filter(|table| !self.watch.columns.contains_key(*table)));
        let (series, columns) = auto_increment::look(self.servers, &unknown).await?;
        self.watch.columns.extend(unknown.into_iter().cloned().zip(columns));
        let found = frames.iter().filter_map(|frame| self.watch.look(frame, &catalog, self.args.id, series));
        Some((series, found.collect()))
    }
}

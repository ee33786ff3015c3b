//! Handles operators' requests for a feed: pause, resume, rewind, skip, and listing its tables. Each request
//! is forwarded to the node that serves the feed's instance.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::gap;
use weft_actors::feed::reader::as_compared;
use weft_actors::publisher::status::{SkipTo, Skippable};
use weft_actors::site::Group;
use weft_core::capture::ddl::lineage::provenance::Provenance;
use weft_core::capture::schema_history::table_at::tables_at;
use weft_core::cluster::site::SiteCommand;
use weft_core::cluster::site::feed::FeedChange;
use weft_core::common::catalog::TableVersion;
use weft_core::common::stop::Reason;
use weft_core::outputs::feed::envelope::is_shown;
use weft_core::outputs::feed::outbox::SinkProgress;
use weft_core::outputs::feed::position::{FeedPosition, FeedStart};
use weft_core::transport::filter::transform::BoundTransform;

use super::local::{self, capture, known};
use super::registry::FeedRegistry;
use crate::admin::CommandError;
use crate::admin::feeds::{FeedColumn, FeedCommanded, FeedTable, FeedVerb};
use crate::config::Feed;
use crate::node::peers::forward::{HOPS_MAX, other_release, refused, unserved};
use crate::node::rpc::{NodeRequest, RequestKind, Rpc};
use crate::node::runtime::{CurrentRuntime, Runtime};

/// How long capture may take to restart after a gap.
const RESYNC_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug, Serialize, Deserialize)]
pub struct FeedOrder {
    feed: String,
    what: FeedAction,
    hops: u8,
}

#[derive(Debug, Serialize, Deserialize)]
enum FeedAction {
    Tables(Option<String>),
    Command(FeedVerb),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum FeedCommandReply {
    Tables(Vec<FeedTable>),
    Done(String),
}

impl NodeRequest for FeedOrder {
    const KIND: RequestKind = RequestKind::FeedOrders;
    const IS_SLOW: bool = true;
    type Answer = Result<FeedCommandReply, CommandError>;
}

pub struct FeedOrders {
    pub(super) current: CurrentRuntime,
    pub(super) group: Group,
    pub(super) rpc: Rpc,
    pub(super) registry: Arc<FeedRegistry>,
}

impl FeedOrders {
    pub(super) async fn tables(
        &self,
        feed: String,
        at: Option<String>,
    ) -> Result<Vec<FeedTable>, CommandError> {
        match self.route(FeedOrder { feed, what: FeedAction::Tables(at), hops: 0 }).await? {
            FeedCommandReply::Tables(tables) => Ok(tables),
            FeedCommandReply::Done(_) => Err(other_release()),
        }
    }

    pub(super) async fn command(&self, feed: String, verb: FeedVerb) -> Result<FeedCommanded, CommandError> {
        match self.route(FeedOrder { feed, what: FeedAction::Command(verb), hops: 0 }).await? {
            FeedCommandReply::Done(done) => Ok(FeedCommanded { done }),
            FeedCommandReply::Tables(_) => Err(other_release()),
        }
    }

    /// Carries out the request, or forwards it toward the node that serves the instance.
    pub async fn route(&self, order: FeedOrder) -> Result<FeedCommandReply, CommandError> {
        let runtime = self.current.get();
        let feed = known(&runtime, &order.feed).map_err(|error| CommandError::NotFound(error.detail))?;
        if let Some(args) = capture(&runtime, feed).filter(|_| runtime.serves(&feed.from)) {
            return match order.what {
                FeedAction::Tables(at) => {
                    tables(&runtime, feed, args, at).await.map(FeedCommandReply::Tables)
                }
                FeedAction::Command(verb) => {
                    self.carry_out(&runtime, feed, args, verb).boxed().await.map(FeedCommandReply::Done)
                }
            };
        }
        let away = || refused(unserved(&feed.from));
        let next =
            runtime.neighbours.toward(&feed.from).filter(|_| order.hops < HOPS_MAX).ok_or_else(away)?;
        self.rpc.ask(&next, &FeedOrder { hops: order.hops + 1, ..order }).await.map_err(|error| {
            refused(format!(
                "node {} did not confirm the request ({error}). Check weft feed list before you repeat it",
                next.name
            ))
        })?
    }

    async fn carry_out(
        &self,
        runtime: &Runtime,
        feed: &Feed,
        args: &ReplicatorArgs,
        verb: FeedVerb,
    ) -> Result<String, CommandError> {
        let (name, is_sent) = (&feed.name, feed.to.is_some());
        let gives_up = verb == FeedVerb::Skip || is_sent && matches!(verb, FeedVerb::Rewind(_));
        if gives_up && give_up_lost(runtime, args).await? && verb == FeedVerb::Skip {
            return Ok(format!(
                "capture of {} has restarted at the current position, without the lost changes. Readers \
                 must start again with after=copy",
                feed.from
            ));
        } else if !is_sent {
            return Err(refused(format!(
                "feed {name} has no sink, so it cannot be paused, resumed, rewound or made to skip a \
                 change. Its readers keep their own positions"
            )));
        }
        let moves = self.group.state().borrow().feeds.get(name).map_or(0, |state| state.moves);
        let move_to = |position: FeedPosition| {
            let done = format!("feed {name} continues after position {position}");
            let progress = SinkProgress { moves: moves + 1, position, partly: None }.to_json();
            (FeedChange::Move { over: moves, progress }, done)
        };
        let (change, done) = match verb {
            FeedVerb::Pause => (FeedChange::Pause(true), format!("feed {name} is paused")),
            FeedVerb::Resume => (FeedChange::Pause(false), format!("feed {name} is resumed")),
            FeedVerb::Rewind(to) => {
                let reader =
                    local::open(runtime, name, to, None).await.map_err(|error| refused(error.detail))?;
                move_to(reader.position().clone())
            }
            FeedVerb::Skip => {
                let nothing = || {
                    refused(format!(
                        "feed {name} is not stopped at a change that can be skipped. Check its state with \
                         weft feed list"
                    ))
                };
                let Skippable { to, cause } = self.registry.sink(name).get().skip.ok_or_else(nothing)?;
                let (change, done) = match to {
                    SkipTo::Message(id) => {
                        (FeedChange::Skip(id.clone()), format!("feed {name} continues without message {id}"))
                    }
                    SkipTo::Position(position) => move_to(position),
                };
                (change, format!("{done}. It had stopped for this reason: {cause}"))
            }
        };
        let agreed = self.group.propose(SiteCommand::Feed(name.clone(), change)).await;
        agreed.map(|_| done).map_err(|error| refused(error.to_string()))
    }
}

/// Restarts a capture that is stopped at a gap, at the current end of the binlog. Returns false if it is not
/// stopped at a gap. This is refused if channels read from the instance, because their resynchronization must
/// handle the gap.
async fn give_up_lost(runtime: &Runtime, args: &ReplicatorArgs) -> Result<bool, CommandError> {
    let Some(why) = args.status_cell.get().stop_reason.filter(Reason::is_gap) else { return Ok(false) };
    if runtime.neighbours.deployment.is_read_by_channel(&args.instance) {
        return Err(refused(why.to_string()));
    }
    gap::give_up(args);
    let until = Instant::now() + RESYNC_WITHIN;
    while !args.status_cell.get().running {
        if Instant::now() > until {
            return Err(refused(format!(
                "capture of {} has not restarted yet. Check its state in weft status",
                args.instance
            )));
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(true)
}

async fn tables(
    runtime: &Runtime,
    feed: &Feed,
    args: &ReplicatorArgs,
    at: Option<String>,
) -> Result<Vec<FeedTable>, CommandError> {
    let at = match at.as_deref().map(|at| (at.parse::<FeedStart>(), at.parse())) {
        None | Some((Ok(FeedStart::Now), _)) => args.tip(),
        Some((Ok(FeedStart::After(FeedPosition { scn, .. })), _) | (_, Ok(scn))) => scn.transaction(),
        Some(_) => {
            return Err(refused(
                "the parameter at must be a feed position, the SCN of a line, or now".to_owned(),
            ));
        }
    };
    let view = as_compared(args, runtime.neighbours.deployment.view(feed, None)).await;
    let (view, catalog) = (view.map_err(|error| refused(error.detail))?, args.buffer.catalog());
    let tables =
        tables_at(&catalog, at).into_iter().map(|one| one.table).filter(|table| view.has(&table.name));
    let shown = tables.filter_map(|table| {
        let mut table = table.clone();
        Provenance::of(&catalog, &table, at).attach(&mut table);
        // The columns of a table whose rows are refused are not shown either.
        Some(match view.transforms.follow(&table).ok()?.transform {
            Some(transform) => {
                BoundTransform::new(&transform, &table).map(|fitted| shown(&fitted.target)).map_err(|error| {
                    refused(format!(
                        "the transform of {} does not match the table's definition: {error}",
                        transform.target()
                    ))
                })
            }
            None => Ok(shown(&table)),
        })
    });
    shown.collect()
}

fn shown(table: &TableVersion) -> FeedTable {
    let columns = table.columns.iter().filter(|column| is_shown(column)).map(|column| FeedColumn {
        name: column.name.clone(),
        column_type: column.column_type.clone(),
        nullable: column.nullable,
    });
    let primary_key =
        table.primary_key.iter().map(|at| table.columns[usize::from(*at)].name.clone()).collect();
    FeedTable { table: table.name.to_string(), columns: columns.collect(), primary_key }
}

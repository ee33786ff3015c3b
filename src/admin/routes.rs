//! The table of all HTTP routes, each with its required role, its handler and its description for the OpenAPI
//! document.

mod globals;
mod homes;
mod insights;
mod openapi;
mod schema_changes;
mod switchovers;
mod waits;

use actix_web::body::BoxBody;
use actix_web::dev::ServiceRequest;
use actix_web::http::Method;
use actix_web::middleware::{Next, from_fn};
use actix_web::{HttpRequest, Route, guard, web};
use weft_actors::copier::report::{CopyApproval, CopyOrder, DirectionCopy, PlannedTable};
use weft_actors::status::StatusReport;
use weft_actors::status::archive::ArchiveStatus;
use weft_actors::status::feed::FeedStatus;

use super::audit::{self, AuditEntry};
use super::binlogs::{self, BinlogFile};
use super::channels::{self, ChannelView, Commanded, Settings};
use super::conflicts::{self, ConflictList};
use super::feeds::{self, FeedCommandBody, FeedCommanded, FeedTable};
use super::instances::{self, InstancePlace, InstanceView, SchemaView, SwitchBody};
use super::problem::{self, Refusal, not_served};
use super::state::{self, Alive, Done, Ready};
use super::verify::{self, ChannelFindings, Dismissal, Dismissed, Run, StartRun, Started};
use super::{
    Applied, Caller, CommandBody, Compared, LogLevel, console, copies, denials, log, nodes, repairs,
};
use crate::config::Role::{self, Admin, Operator, Reader, Viewer};
use crate::repair::report::{RepairOrder, RepairRun};
use crate::watch::report::WatchedTable;
use openapi::BodyShape;

/// The default limit for a request's body, in bytes.
const BODY_BYTES_MAX: usize = 16 << 10;
/// The limit for a configuration, in bytes.
const CONFIG_BYTES_MAX: usize = 4 << 20;
/// The limit for the results of a comparison, which has an entry per channel.
const COMPARED_BYTES_MAX: usize = 2 << 20;

/// The definition of one route.
pub struct ApiRoute {
    pub method: Method,
    /// The actix pattern, in which `{name}` matches one segment.
    pub path: &'static str,
    /// The required role, or `None` if everybody may use the route.
    pub needs: Option<Role>,
    answer: fn() -> Route,
    /// The limit for the body, in bytes.
    body_max: usize,
    /// A short summary of what the route does.
    about: &'static str,
    /// The names and descriptions of the query parameters.
    query: &'static [(&'static str, &'static str)],
    /// The accepted forms of the body.
    takes: Vec<BodyShape>,
    answers: BodyShape,
}

impl ApiRoute {
    /// Defines a route whose response only confirms that it succeeded.
    fn of(
        method: Method,
        path: &'static str,
        needs: impl Into<Option<Role>>,
        answer: fn() -> Route,
        about: &'static str,
    ) -> ApiRoute {
        let (needs, answers) = (needs.into(), BodyShape::of::<Done>());
        let (query, takes): (&[_], _) = (&[], Vec::new());
        ApiRoute { method, path, needs, answer, body_max: BODY_BYTES_MAX, about, query, takes, answers }
    }

    fn giving(self, answers: BodyShape) -> ApiRoute {
        ApiRoute { answers, ..self }
    }

    fn with_query(self, query: &'static [(&'static str, &'static str)]) -> ApiRoute {
        ApiRoute { query, ..self }
    }

    fn taking(self, takes: impl IntoIterator<Item = BodyShape>) -> ApiRoute {
        ApiRoute { takes: takes.into_iter().collect(), ..self }
    }

    fn up_to(self, body_max: usize) -> ApiRoute {
        ApiRoute { body_max, ..self }
    }

    /// Marks a route that changes the configuration.
    fn applying(self) -> ApiRoute {
        self.giving(BodyShape::of::<Applied>()).with_query(&[
            ("dry_run", "If true, only report what would change."),
            ("accept", "The error codes of `weft check` to accept, separated by commas."),
            ("version", "The `version` that a dry run returned. The change is refused if the configuration has changed \
                         since then."),
            ("create", "For a channel: if true, the change is refused if the name is taken."),
        ])
    }
}

fn get(
    path: &'static str,
    needs: impl Into<Option<Role>>,
    answer: fn() -> Route,
    about: &'static str,
) -> ApiRoute {
    ApiRoute::of(Method::GET, path, needs, answer, about)
}

fn post(path: &'static str, needs: Role, answer: fn() -> Route, about: &'static str) -> ApiRoute {
    ApiRoute::of(Method::POST, path, needs, answer, about)
}

fn put(path: &'static str, needs: Role, answer: fn() -> Route, about: &'static str) -> ApiRoute {
    ApiRoute::of(Method::PUT, path, needs, answer, about)
}

fn delete(path: &'static str, needs: Role, answer: fn() -> Route, about: &'static str) -> ApiRoute {
    ApiRoute::of(Method::DELETE, path, needs, answer, about)
}

/// Returns every route that the server has.
pub fn routes() -> Vec<ApiRoute> {
    let all = [
        of_the_console(),
        of_the_node(),
        of_the_deployment(),
        insights::routes(),
        of_channels(),
        schema_changes::routes(),
        homes::routes(),
        switchovers::routes(),
        of_data(),
        of_copies(),
        of_feeds(),
        of_binlogs(),
        waits::routes(),
        globals::routes(),
    ];
    all.into_iter().flatten().collect()
}

/// The console's files contain no data, so they need no role.
fn of_the_console() -> Vec<ApiRoute> {
    vec![
        get("/", None, || web::to(console::index), "Open the web console")
            .giving(BodyShape::text("text/html")),
        get("/console/{name}", None, || web::to(console::file), "Get a file of the web console")
            .giving(BodyShape::text("text/plain")),
    ]
}

/// The routes about this node.
fn of_the_node() -> Vec<ApiRoute> {
    vec![
        get("/healthz", None, || web::to(state::healthz), "Check that the node's process is running")
            .giving(BodyShape::of::<Alive>()),
        get(
            "/readyz",
            None,
            || web::to(state::readyz),
            "Check that the node is ready; returns status 503 if it is not",
        )
        .with_query(&[(
            "exclude",
            "Set it to `channels` to ignore problems of channels, such as a stopped direction.",
        )])
        .giving(BodyShape::of::<Ready>()),
        get("/metrics", Viewer, || web::to(state::metrics), "Get the metrics in Prometheus format")
            .giving(BodyShape::text("text/plain")),
        get("/v1/openapi.json", Viewer, || web::to(openapi::document), "Get this OpenAPI document")
            .giving(BodyShape::foreign()),
        get("/v1/session", Viewer, || web::to(state::session), "Get the caller's name and role")
            .giving(BodyShape::of::<Caller>()),
        get("/v1/log", Viewer, || web::to(log::show), "Get this node's log level")
            .giving(BodyShape::of::<LogLevel>()),
        put("/v1/log", Admin, || web::to(log::change), "Change this node's log level until it restarts")
            .taking([BodyShape::of::<LogLevel>()])
            .giving(BodyShape::of::<LogLevel>()),
    ]
}

/// The routes about all sites, their nodes and their instances.
fn of_the_deployment() -> Vec<ApiRoute> {
    vec![
        get("/v1/status", Viewer, || web::to(state::status), "Get the status of the whole deployment")
            .giving(BodyShape::of::<StatusReport>()),
        get("/v1/audit", Viewer, || web::to(audit::list), "List the audit log, newest first")
            .with_query(&[(
                "limit",
                "How many entries to return. The default is 100, and the newest 1000 are kept.",
            )])
            .giving(BodyShape::list_of::<AuditEntry>()),
        get(
            "/v1/config",
            Admin,
            || web::to(state::export),
            "Get the running configuration, without its secrets",
        )
        .giving(BodyShape::text("application/toml")),
        post("/v1/config", Admin, || web::to(state::apply), "Apply a configuration at all sites")
            .applying()
            .taking([BodyShape::text("application/toml")])
            .up_to(CONFIG_BYTES_MAX),
        get("/v1/instances", Viewer, || web::to(instances::list), "List the instances and their servers")
            .giving(BodyShape::list_of::<InstancePlace>()),
        get(
            "/v1/instances/{name}",
            Viewer,
            || web::to(instances::show),
            "Get an instance's servers and positions",
        )
        .giving(BodyShape::of::<InstanceView>()),
        get(
            "/v1/instances/{name}/schema",
            Viewer,
            || web::to(instances::schema),
            "Get an instance's current or past table definitions",
        )
        .with_query(&[
            ("at", "An SCN, or a time in UTC such as 2026-12-17T13:45:07Z. The default is now."),
            ("table", "Return only this table."),
        ])
        .giving(BodyShape::of::<SchemaView>()),
        post(
            "/v1/instances/{name}/switch",
            Admin,
            || web::to(instances::switch),
            "Switch an instance to its new primary server",
        )
        .applying()
        .taking([BodyShape::of::<SwitchBody>()]),
        delete("/v1/nodes/{name}", Admin, || web::to(nodes::remove), "Remove a node permanently").applying(),
        post(
            "/v1/nodes/{name}/{verb}",
            Operator,
            || web::to(nodes::command),
            "Move a node's work to other nodes (drain), or let it take work again (undrain)",
        ),
    ]
}

fn of_copies() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/copies",
            Viewer,
            || web::to(copies::list),
            "List the copies of all sites, with their progress",
        )
        .giving(BodyShape::list_of::<DirectionCopy>()),
        post("/v1/copies", Operator, || web::to(copies::start), "Start copying tables, or making them equal")
            .taking([BodyShape::of::<CopyOrder>()])
            .giving(BodyShape::list_of::<PlannedTable>()),
        post(
            "/v1/copies/approve",
            Operator,
            || web::to(copies::approve),
            "Approve the deletes for which a copy is waiting",
        )
        .taking([BodyShape::of::<CopyApproval>()]),
        delete(
            "/v1/copies",
            Operator,
            || web::to(copies::stop),
            "Stop copies, keeping the rows copied so far",
        )
        .with_query(&[
            ("channel", "Stop only the copies of this channel."),
            ("to", "Stop only the copies into this instance."),
            ("table", "Stop only the copies of this table."),
        ]),
    ]
}

fn of_channels() -> Vec<ApiRoute> {
    vec![
        get("/v1/channels", Viewer, || web::to(channels::list), "List the channels")
            .giving(BodyShape::list_of::<ChannelView>()),
        get("/v1/channels/{name}", Viewer, || web::to(channels::show), "Get a channel's settings and status")
            .giving(BodyShape::of::<ChannelView>()),
        put(
            "/v1/channels/{name}",
            Admin,
            || web::to(channels::set),
            "Add a channel, or replace its settings",
        )
        .applying()
        .taking([BodyShape::text("application/toml"), BodyShape::of::<Settings>()]),
        delete("/v1/channels/{name}", Admin, || web::to(channels::remove), "Remove a channel").applying(),
        post(
            "/v1/channels/{name}/{verb}",
            Operator,
            || web::to(channels::command),
            "Control one direction of a channel; the verb is pause, resume, skip or rewind",
        )
        .taking([BodyShape::of::<CommandBody>()])
        .giving(BodyShape::of::<Commanded>()),
        post(
            "/v1/compared",
            Operator,
            || web::to(state::compared),
            "Publish the result of weft verify in the metrics",
        )
        .taking([BodyShape::list_of::<Compared>()])
        .up_to(COMPARED_BYTES_MAX),
    ]
}

/// Only an admin, or a token that lists the feed, may read its rows and tables.
fn of_feeds() -> Vec<ApiRoute> {
    vec![
        get("/v1/feeds", Viewer, || web::to(feeds::list), "List the feeds")
            .giving(BodyShape::list_of::<FeedStatus>()),
        get(
            "/v1/feeds/{name}",
            Reader,
            || web::to(feeds::show),
            "Get a feed's positions, and its readers with their lag",
        )
        .giving(BodyShape::of::<FeedStatus>()),
        get(
            "/v1/feeds/{name}/changes",
            Reader,
            || web::to(feeds::changes),
            "Read a feed's changes as lines of JSON",
        )
        .with_query(&[
            (
                "after",
                "Where to start: a position, `oldest`, `now` (the default), or `copy` to receive the existing rows \
                 first.",
            ),
            ("tables", "Return only these tables. Separate the patterns with commas."),
            ("limit", "End the response after the transaction that reaches this number of rows."),
            ("wait", "End the response when all available changes have been sent, or when none has arrived within this \
                      time, such as 5s."),
            ("failover", "With true, accept a position from a feed of the same tables at another site. Changes may then repeat."),
            ("format", "The format of rows and statements: `debezium` (the default), `debezium-typed`, `canal` or `maxwell`."),
        ])
        .giving(BodyShape::text("application/x-ndjson")),
        get("/v1/feeds/{name}/tables", Reader, || web::to(feeds::tables), "List a feed's tables that have had changes")
            .with_query(&[("at", "Return the definitions at this position or SCN. The default is now.")])
            .giving(BodyShape::list_of::<FeedTable>()),
        post(
            "/v1/feeds/{name}/{verb}",
            Operator,
            || web::to(feeds::command),
            "Control a feed that goes to a sink; the verb is pause, resume, skip or rewind",
        )
        .taking([BodyShape::of::<FeedCommandBody>()])
        .giving(BodyShape::of::<FeedCommanded>()),
    ]
}

/// Only an admin may download a binlog, because it contains every row.
fn of_binlogs() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/instances/{name}/replicas",
            Viewer,
            || web::to(binlogs::replicas),
            "List each node's binlog archive of an instance, with its clients",
        )
        .giving(BodyShape::list_of::<ArchiveStatus>()),
        get(
            "/v1/instances/{name}/binlogs",
            Viewer,
            || web::to(binlogs::files),
            "List the files in this node's binlog archive",
        )
        .giving(BodyShape::list_of::<BinlogFile>()),
        get(
            "/v1/instances/{name}/binlogs/{file}",
            Admin,
            || web::to(binlogs::read),
            "Download a binlog file as its server wrote it",
        )
        .with_query(&[(
            "until",
            "A time in UTC. Return this and the following files as one binlog that ends before it.",
        )])
        .giving(BodyShape::text("application/octet-stream")),
        get("/v1/instances/{name}/dump", Admin, || web::to(binlogs::dump), "Dump a global instance as SQL")
            .giving(BodyShape::text("application/sql")),
    ]
}

/// The routes for conflicts, comparisons and repairs.
fn of_data() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/conflicts",
            Viewer,
            || web::to(conflicts::list),
            "List an instance's conflict log, newest first",
        )
        .with_query(&[
            ("instance", "The full name of the instance whose conflict log is read."),
            ("channel", "Return only the conflicts of this channel."),
            ("table", "Return only the conflicts of this table."),
            (
                "key",
                "Return only conflicts in which a row contains this value, or has a key such as `id = 7`.",
            ),
            ("before", "Return only conflicts with a smaller id. Use it to get the next page."),
            ("limit", "How many conflicts to return. The default is 50, and the maximum is 200."),
        ])
        .giving(BodyShape::of::<ConflictList>()),
        post(
            "/v1/conflicts/{instance}/{id}/replay",
            Operator,
            || web::to(conflicts::replay),
            "Restore the row that lost a conflict, by writing it as an application would",
        ),
        get(
            "/v1/tables",
            Viewer,
            || web::to(instances::watched),
            "List when continuous comparison last found each table equal",
        )
        .giving(BodyShape::list_of::<WatchedTable>()),
        get("/v1/verify", Viewer, || web::to(verify::runs), "List this node's recent comparisons")
            .giving(BodyShape::list_of::<Run>()),
        post("/v1/verify", Operator, || web::to(verify::start), "Start comparing the tables of a channel")
            .taking([BodyShape::of::<StartRun>()])
            .giving(BodyShape::of::<Started>()),
        get("/v1/verify/{id}", Viewer, || web::to(verify::run), "Get a comparison's progress and result")
            .giving(BodyShape::of::<Run>()),
        delete("/v1/verify/{id}", Operator, || web::to(verify::stop), "Stop a comparison"),
        post(
            "/v1/differences",
            Operator,
            || web::to(verify::report),
            "Store the result of weft verify in the status",
        )
        .taking([BodyShape::of::<ChannelFindings>()]),
        post(
            "/v1/unverified/dismiss",
            Operator,
            || web::to(verify::dismiss),
            "Remove unverified or differing tables from the status without comparing them",
        )
        .taking([BodyShape::of::<Dismissal>()])
        .giving(BodyShape::of::<Dismissed>()),
        get("/v1/repairs", Viewer, || web::to(repairs::runs), "List this node's recent repairs")
            .giving(BodyShape::list_of::<RepairRun>()),
        post(
            "/v1/repairs",
            Operator,
            || web::to(repairs::start),
            "Start finding, and optionally repairing, rows that differ",
        )
        .taking([BodyShape::of::<RepairOrder>()])
        .giving(BodyShape::of::<Started>()),
        get("/v1/repairs/{id}", Viewer, || web::to(repairs::run), "Get a repair's progress and result")
            .giving(BodyShape::of::<RepairRun>()),
        delete("/v1/repairs/{id}", Operator, || web::to(repairs::stop), "Stop a repair"),
    ]
}

/// Registers the routes, each with its authorization check.
pub(super) fn configure(config: &mut web::ServiceConfig) {
    for ApiRoute { method, path, needs, body_max, answer, .. } in routes() {
        let guarded =
            from_fn(move |request: ServiceRequest, next: Next<BoxBody>| denials::guard(needs, request, next));
        let worded = from_fn(move |request: ServiceRequest, next: Next<BoxBody>| {
            problem::as_problem_json(body_max, request, next)
        });
        let resource = web::resource(path)
            .guard(guard::Method(method))
            .app_data(web::PayloadConfig::new(body_max))
            .route(answer())
            .wrap(guarded)
            .wrap(worded);
        config.service(resource);
    }
    config.default_service(web::to(not_found));
}

async fn not_found(request: HttpRequest) -> Result<String, Refusal> {
    Err(not_served(&request))
}

//! The entries of the HTTP route table for the history, table statistics and the resources of nodes.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get};
use crate::admin::insights::{self, ChannelTables, InstanceTables, LogLines, NodeMachine};
use crate::config::Role::{Admin, Viewer};
use crate::history::report::HistoryReport;

/// Only an admin may see tables outside the channels, or a log, which may contain rows of any table.
pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        get("/v1/history", Viewer, || web::to(insights::history), "Get this node's history of the last day")
            .with_query(&[(
                "channel",
                "Return this channel's lag, rows and conflicts, and only the events that concern it.",
            )])
            .giving(BodyShape::of::<HistoryReport>()),
        get(
            "/v1/channels/{name}/tables",
            Viewer,
            || web::to(insights::of_channel),
            "List the tables of a channel",
        )
        .giving(BodyShape::of::<ChannelTables>()),
        get(
            "/v1/instances/{name}/tables",
            Admin,
            || web::to(insights::of_instance),
            "List all tables of an instance",
        )
        .giving(BodyShape::of::<InstanceTables>()),
        get(
            "/v1/nodes/{name}",
            Viewer,
            || web::to(insights::machine),
            "Get a node's version, memory and disk",
        )
        .giving(BodyShape::of::<NodeMachine>()),
        get("/v1/nodes/{name}/log", Admin, || web::to(insights::log), "Get a node's recent log lines")
            .giving(BodyShape::of::<LogLines>()),
    ]
}

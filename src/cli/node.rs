//! Implements `weft node`, which runs a node, and its subcommands that list or remove nodes.

use weft_actors::status::StatusReport;
use weft_core::common::terminal_text::Lines;

use super::apply::change;
use super::args::{CommonArgs, NodeArgs, NodeVerbArgs, RunNodeArgs};
use super::client::AdminClient;
use super::{check_name, out, status};
use crate::config::Deployment;
use crate::error::Failure;
use crate::node;

pub async fn run(args: &NodeArgs) -> Result<u8, Failure> {
    match &args.verb {
        None => serve(&args.run).await,
        Some(NodeVerbArgs::List(common)) => list(common).await,
        Some(NodeVerbArgs::Remove(args)) => {
            check_name("node", &args.id)?;
            let client = AdminClient::new(&args.change.admin)?;
            let request = client.delete(&format!("/v1/nodes/{}", args.id));
            change(&client, request, args.change.dry_run).await
        }
    }
}

async fn serve(args: &RunNodeArgs) -> Result<u8, Failure> {
    let (Some(config), Some(id)) = (&args.config, &args.node) else {
        return Err(Failure::Usage("weft node requires --config and --node".to_owned()));
    };
    let deployment = Deployment::load(config)?;
    deployment.node(id)?;
    node::run(deployment, id).await.map(|()| 0).map_err(Failure::from)
}

async fn list(common: &CommonArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&common.admin)?;
    let report: StatusReport = client.ask(client.get("/v1/status")).await?;
    out::reply(&report.nodes, common.json, |nodes| {
        let mut text = Lines::default();
        status::nodes(&mut text, nodes);
        status::reasons_of_nodes(&mut text, nodes);
        text
    })?;
    Ok(0)
}

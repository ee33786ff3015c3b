//! Implements `weft instance`, which shows instances with their positions and table definitions, switches to
//! a new primary, and resumes capture after a gap.

use weft_core::common::terminal_text::Lines;

use super::apply::change;
use super::args::{AdminArgs, CommonArgs, InstanceArgs, InstanceVerbArgs, SchemaArgs, SwitchArgs};
use super::client::AdminClient;
use super::text::none;
use super::{binlog, check_instance, dump, global, out, status};
use crate::admin::globals::Skipped;
use crate::admin::instances::{
    ColumnView, InstancePlace, InstanceView, SchemaView, StatementView, SwitchBody, TableView,
};
use crate::admin::waits::InstancePosition;
use crate::config::edit::check_host_port;
use crate::error::Failure;

const SKIP_MAX: std::time::Duration = std::time::Duration::from_secs(30);

pub async fn run(args: &InstanceArgs) -> Result<u8, Failure> {
    match &args.verb {
        InstanceVerbArgs::List(common) => list(common).await,
        InstanceVerbArgs::Show(args) => show(&args.name, &args.common).await,
        InstanceVerbArgs::Position(args) => position(&args.name, &args.common).await,
        InstanceVerbArgs::Schema(args) => schema(args).await,
        InstanceVerbArgs::Switch(args) => switch(args).await,
        InstanceVerbArgs::Replicas(args) => binlog::replicas(args).await,
        InstanceVerbArgs::Binlog(args) => binlog::binlog(args).await,
        InstanceVerbArgs::Dump(args) => dump::dump(&args.name, &args.admin).await,
        InstanceVerbArgs::Sync(args) => global::sync(args).await,
        InstanceVerbArgs::Skip(args) => skip(&args.name, &args.admin).await,
    }
}

async fn list(common: &CommonArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&common.admin)?;
    let instances: Vec<InstancePlace> = client.ask(client.get("/v1/instances")).await?;
    out::reply(&instances, common.json, |instances| {
        let mut text = Lines::default();
        let row = |one: &InstancePlace| {
            vec![one.instance.clone(), one.site.clone(), made_of(&one.servers, &one.members)]
        };
        text.table(&["INSTANCE", "SITE", "SERVERS"], instances.iter().map(row));
        text
    })?;
    Ok(0)
}

fn made_of(servers: &[String], members: &[String]) -> String {
    if members.is_empty() { servers.join(", ") } else { format!("global binlog of {}", members.join(", ")) }
}

async fn show(name: &str, common: &CommonArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let client = AdminClient::new(&common.admin)?;
    let instance: InstanceView = client.ask(client.get(&format!("/v1/instances/{name}"))).await?;
    out::reply(&instance, common.json, |instance| {
        let InstanceView { instance: name, site, servers, sources, channels, members, global: merger } =
            instance;
        let mut text = Lines::of(format!("{name} at site {site}: {}", made_of(servers, members)));
        match merger {
            Some(merger) => global::status(&mut text, name, merger),
            None if !members.is_empty() => {
                text.add(format!("no reachable node merges {name}; check its site in weft status"))
            }
            None => {}
        }
        if !members.is_empty() && sources.is_empty() {
            return text;
        }
        status::sources(&mut text, sources);
        for source in sources.iter().filter(|source| !source.gtid.is_empty()) {
            text.add(format!("{} captured GTIDs {}", source.node, source.gtid));
        }
        for source in sources {
            if let Some(oldest) = &source.oldest_scn {
                text.add(format!("the event buffer of {} starts at SCN {oldest}", source.node));
            }
        }
        status::reasons_of_sources(&mut text, sources);
        status::channels(&mut text, channels);
        status::reasons_of_channels(&mut text, channels);
        text
    })?;
    Ok(0)
}

/// Prints nothing but the position, so that scripts can pass it on.
async fn position(name: &str, common: &CommonArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let client = AdminClient::new(&common.admin)?;
    let found: InstancePosition = client.ask(client.get(&format!("/v1/instances/{name}/position"))).await?;
    out::reply(&found, common.json, |found| Lines::of(found.position.clone()))?;
    Ok(0)
}

async fn switch(args: &SwitchArgs) -> Result<u8, Failure> {
    check_instance(&args.name)?;
    check_host_port(&args.to).map_err(|error| Failure::Usage(format!("--to: {error}")))?;
    let client = AdminClient::new(&args.change.admin)?;
    let body = SwitchBody { to: args.to.clone() };
    let request = client.post(&format!("/v1/instances/{}/switch", args.name)).json(&body);
    change(&client, request, args.change.dry_run).await
}

async fn skip(name: &str, admin: &AdminArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let client = AdminClient::new(admin)?;
    let request = client.post(&format!("/v1/instances/{name}/skip"));
    let Skipped { abandoned, .. } = client.ask(request.timeout(SKIP_MAX)).await?;
    let resumes =
        || format!("Weft will resume reading {name} within a few seconds, without the lost changes");
    out::print(&Lines::of(abandoned.unwrap_or_else(resumes))).map(|()| 0)
}

async fn schema(args: &SchemaArgs) -> Result<u8, Failure> {
    check_instance(&args.name)?;
    let client = AdminClient::new(&args.common.admin)?;
    let at = args.at.map(|at| ("at", at.to_string()));
    let query: Vec<_> = at.into_iter().chain(args.table.clone().map(|table| ("table", table))).collect();
    let request = client.get(&format!("/v1/instances/{}/schema", args.name)).query(&query);
    let schema: SchemaView = client.ask(request).await?;
    out::reply(&schema, args.common.json, |schema| {
        let mut text = Lines::of(format!("{} at SCN {}", schema.instance, schema.scn));
        schema.tables.iter().for_each(|table| render_table(&mut text, table));
        if schema.tables.is_empty() {
            text.gap();
            text.add("no definition is known, because no matching table had a row change by that time");
        }
        text
    })?;
    Ok(0)
}

/// Adds one line for each column, then the unique and foreign keys, and any later DDL that may have changed
/// the table.
fn render_table(text: &mut Lines, one: &TableView) {
    text.gap();
    text.add(&one.table);
    let row = |column: &ColumnView| {
        let null = if column.nullable { "yes" } else { "no" };
        let place = one.primary_key.iter().position(|name| *name == column.name);
        let generated = if column.generated { "generated".to_owned() } else { none() };
        vec![
            column.name.clone(),
            column.column_type.clone().unwrap_or_else(none),
            null.to_owned(),
            place.map_or_else(none, |place| (place + 1).to_string()),
            column.default.clone().unwrap_or(generated),
        ]
    };
    text.table(&["COLUMN", "TYPE", "NULL", "PRIMARY KEY", "DEFAULT"], one.columns.iter().map(row));
    for key in &one.unique_keys {
        text.add(format!("unique key {} ({})", key.name, key.columns.join(", ")));
    }
    for key in &one.foreign_keys {
        let columns = key.columns.join(", ");
        text.add(format!("foreign key ({columns}) references key {} of {}", key.parent_key, key.parent));
    }
    for StatementView { scn, statement } in &one.since {
        text.add(format!("a later statement may have changed this definition: {statement} at SCN {scn}"));
    }
}

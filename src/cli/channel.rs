//! Implements `weft channel`, which lists, shows, edits, pauses, resumes, skips and rewinds channels through
//! a node's HTTP API.

use std::io::Read;
use std::path::Path;
use std::time::Duration;

use weft_core::common::terminal_text::Lines;

use super::apply::{accepting, change};
use super::args::{
    ChannelArgs, ChannelVerbArgs, CommonArgs, DirectionArgs, PutChannelArgs, RemoveChannelArgs, ResumeArgs,
    RewindArgs, ShowChannelArgs, SkipArgs,
};
use super::client::AdminClient;
use super::{check_name, out, status};
use crate::admin::{ChannelVerb, ChannelView, CommandBody, Commanded};
use crate::config::edit::read_settings;
use crate::error::Failure;

/// A command may be forwarded between nodes, and a slow database may take long to record it.
const COMMAND_MAX: Duration = Duration::from_secs(30);

pub async fn run(args: &ChannelArgs) -> Result<u8, Failure> {
    match &args.verb {
        ChannelVerbArgs::List(common) => list(common).await,
        ChannelVerbArgs::Show(args) => show(args).await,
        ChannelVerbArgs::Put(args) => put(args).await,
        ChannelVerbArgs::Remove(args) => remove(args).await,
        ChannelVerbArgs::Pause(direction) => {
            command(ChannelVerb::Pause, direction, CommandBody::default()).await
        }
        ChannelVerbArgs::Resume(ResumeArgs { direction, until, scn }) => {
            let (until, scn) = (until.map(|until| until.to_string()), scn.map(|scn| scn.to_string()));
            let body = CommandBody { until, scn, ..CommandBody::default() };
            command(ChannelVerb::Resume, direction, body).await
        }
        ChannelVerbArgs::Skip(SkipArgs { direction, scn, statements }) => {
            let (scn, statements) = (scn.map(|scn| scn.to_string()), *statements);
            let body = CommandBody { scn, statements, ..CommandBody::default() };
            command(ChannelVerb::Skip, direction, body).await
        }
        ChannelVerbArgs::Rewind(RewindArgs { direction, since, dry_run }) => {
            let since = Some(since.to_string());
            let body = CommandBody { since, dry_run: *dry_run, ..CommandBody::default() };
            command(ChannelVerb::Rewind, direction, body).await
        }
    }
}

async fn list(common: &CommonArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&common.admin)?;
    let channels: Vec<ChannelView> = client.ask(client.get("/v1/channels")).await?;
    out::reply(&channels, common.json, |channels| {
        let directions: Vec<_> = channels.iter().flat_map(|channel| channel.directions.clone()).collect();
        let mut text = Lines::default();
        status::channels(&mut text, &directions);
        status::reasons_of_channels(&mut text, &directions);
        for channel in channels.iter().filter(|channel| channel.directions.is_empty()) {
            text.add(format!("{}: no node has reported the state of this channel", channel.name));
        }
        text
    })?;
    Ok(0)
}

async fn show(args: &ShowChannelArgs) -> Result<u8, Failure> {
    check_name("channel", &args.name)?;
    let client = AdminClient::new(&args.common.admin)?;
    let channel: ChannelView = client.ask(client.get(&format!("/v1/channels/{}", args.name))).await?;
    let settings = toml::to_string(&channel.settings).map_err(|error| {
        Failure::Failed(format!("cannot print the settings of channel {} as TOML: {error}", args.name))
    })?;
    if args.toml && !args.common.json {
        out::raw(&settings)?;
        return Ok(0);
    }
    out::reply(&channel, args.common.json, |channel| {
        let mut text = Lines::default();
        settings.lines().for_each(|line| text.add(line));
        status::channels(&mut text, &channel.directions);
        status::reasons_of_channels(&mut text, &channel.directions);
        text
    })?;
    Ok(0)
}

async fn put(args: &PutChannelArgs) -> Result<u8, Failure> {
    check_name("channel", &args.name)?;
    let settings = read(&args.file)?;
    if let Err(cause) = read_settings(&args.name, &settings) {
        let file = args.file.display();
        return Err(Failure::Usage(format!(
            "{file}: {cause}; use the format that weft channel show --toml prints"
        )));
    }
    let client = AdminClient::new(&args.change.admin)?;
    let request = client.put(&format!("/v1/channels/{}", args.name)).body(settings);
    change(&client, accepting(request, &args.accept), args.change.dry_run).await
}

/// Reads the file, or standard input if its name is `-`.
fn read(file: &Path) -> Result<String, Failure> {
    let read = if file == Path::new("-") {
        let mut text = String::new();
        std::io::stdin().read_to_string(&mut text).map(|_| text)
    } else {
        std::fs::read_to_string(file)
    };
    read.map_err(|error| Failure::Usage(format!("cannot read --file {}: {error}", file.display())))
}

async fn remove(args: &RemoveChannelArgs) -> Result<u8, Failure> {
    check_name("channel", &args.name)?;
    let client = AdminClient::new(&args.change.admin)?;
    let request = client.delete(&format!("/v1/channels/{}", args.name));
    change(&client, request, args.change.dry_run).await
}

async fn command(verb: ChannelVerb, direction: &DirectionArgs, body: CommandBody) -> Result<u8, Failure> {
    check_name("channel", &direction.name)?;
    let client = AdminClient::new(&direction.admin)?;
    let is_for_both = direction.to.is_none()
        && matches!(verb, ChannelVerb::Pause | ChannelVerb::Resume)
        && body.until.is_none();
    let to = send(&client, verb, &direction.name, CommandBody { to: direction.to.clone(), ..body }).await?;
    match to.filter(|_| is_for_both) {
        Some(done) => command_other_direction(&client, verb, &direction.name, &done).await.map(|()| 0),
        None => Ok(0),
    }
}

/// Pauses or resumes the channel's other direction too, if it has one. A node applies a command without a
/// target to the direction into its own site, so that direction is handled even if the other site is down.
async fn command_other_direction(
    client: &AdminClient,
    verb: ChannelVerb,
    name: &str,
    done: &str,
) -> Result<(), Failure> {
    let channel: ChannelView = client.ask(client.get(&format!("/v1/channels/{name}"))).await?;
    let ends = channel.settings.0.get("between").and_then(serde_json::Value::as_array).into_iter().flatten();
    for to in ends.filter_map(serde_json::Value::as_str).filter(|to| *to != done) {
        let command = format!("{} {name} to {to}", verb.as_str());
        // Resuming would continue after a statement that the operator may not have seen.
        let is_stopped = channel.directions.iter().any(|one| one.to == to && one.stopped_at.is_some());
        if verb == ChannelVerb::Resume && is_stopped {
            let line = format!(
                "{command}: not resumed, because this direction stopped at a change; read the reason in \
                 weft status, and then resume it with --to {to}"
            );
            out::print(&Lines::of(line))?;
            continue;
        }
        let body = CommandBody { to: Some(to.to_owned()), ..CommandBody::default() };
        send(client, verb, name, body).await.map_err(|why| Failure::Failed(format!("{command}: {why}")))?;
    }
    Ok(())
}

/// Sends a command for one direction, prints the outcome, and returns the direction's target.
async fn send(
    client: &AdminClient,
    verb: ChannelVerb,
    name: &str,
    body: CommandBody,
) -> Result<Option<String>, Failure> {
    let request = client.post(&format!("/v1/channels/{name}/{}", verb.as_str())).json(&body);
    let Commanded { done, to, behind } = client.ask(request.timeout(COMMAND_MAX)).await?;
    let into = to.as_ref().or(body.to.as_ref()).map(|to| format!(" to {to}")).unwrap_or_default();
    let became = match behind {
        Some(scn) if !done => format!("would restart after SCN {scn}; nothing was changed"),
        Some(scn) if verb == ChannelVerb::Resume => {
            format!("will apply the changes before SCN {scn}, and then pause")
        }
        _ => "done".to_owned(),
    };
    out::print(&Lines::of(format!("{} {name}{into}: {became}", verb.as_str())))?;
    Ok(to)
}

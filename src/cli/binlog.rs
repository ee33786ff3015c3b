//! Implements `weft instance replicas`, which lists the clients of the binlog server, and `weft instance
//! binlog`, which lists or downloads archived binlog files.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use tokio::time::timeout;
use weft_actors::status::archive::{ArchiveStatus, ReplicaStatus};
use weft_core::common::terminal_text::Lines;

use super::args::{BinlogArgs, ShowInstanceArgs};
use super::client::AdminClient;
use super::text::{bytes, coded, lag, none, utc};
use super::{check_instance, out};
use crate::admin::binlogs::BinlogFile;
use crate::error::Failure;

/// The program that reads the download may take days, so only the wait for each chunk has a short timeout.
const WHOLE_MAX: Duration = Duration::from_secs(365 * 86_400);
const SILENCE_MAX: Duration = Duration::from_secs(60);
const REPLICA_HEADS: [&str; 9] =
    ["CLIENT", "SERVER ID", "USER", "NODE", "MODE", "SENT UP TO", "ORIGINAL POSITION", "BEHIND", "LAG"];

pub async fn replicas(ShowInstanceArgs { name, common }: &ShowInstanceArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let client = AdminClient::new(&common.admin)?;
    let all: Vec<ArchiveStatus> = client.ask(client.get(&format!("/v1/instances/{name}/replicas"))).await?;
    out::reply(&all, common.json, |all| {
        let mut text = Lines::default();
        archives(&mut text, all);
        text.gap();
        let rows =
            all.iter().flat_map(|archive| archive.replicas.iter().map(|one| replica(&archive.node, one)));
        match all.iter().map(|archive| archive.attached).sum::<u64>() {
            0 => text.add("no clients are connected"),
            _ => text.table(&REPLICA_HEADS, rows),
        }
        for archive in all.iter().filter(|archive| archive.replicas.iter().any(|one| !one.is_behind_known)) {
            text.add(format!(
                "{} cannot compare its archive with the primary of {} now, so its clients may lack transactions that \
                 were never archived",
                archive.node, archive.instance
            ));
        }
        for archive in all.iter().filter(|archive| archive.attached > archive.replicas.len() as u64) {
            text.add(format!(
                "{} has {} clients; only those that are furthest behind are shown",
                archive.node, archive.attached
            ));
        }
        text
    })?;
    Ok(0)
}

/// Adds a table with one row for each archive, and the reason for each one that is stopped.
pub(super) fn archives(text: &mut Lines, all: &[ArchiveStatus]) {
    let row = |one: &ArchiveStatus| {
        let [listen, first, end] =
            [&one.listen, &one.first, &one.end].map(|text| text.clone().unwrap_or_else(none));
        vec![
            one.instance.clone(),
            one.node.clone(),
            listen,
            first,
            end,
            bytes(one.bytes),
            one.attached.to_string(),
        ]
    };
    text.table(&["ARCHIVE", "NODE", "ADDRESS", "FROM", "TO", "ON DISK", "CLIENTS"], all.iter().map(row));
    for ArchiveStatus { instance, node, reason, code, .. } in all {
        let reason = reason.as_deref().map(|reason| coded(*code, reason));
        reason.iter().for_each(|reason| text.add(format!("the archive of {instance} at {node}: {reason}")));
    }
}

fn replica(node: &str, one: &ReplicaStatus) -> Vec<String> {
    let at_server =
        one.place_at_server.as_ref().zip(one.of_server).map(|(place, id)| format!("{place} on server {id}"));
    let behind = match one.behind_bytes {
        _ if one.place.is_none() => "ahead of the archive".to_owned(),
        0 if !one.is_behind_known => "unknown".to_owned(),
        count if !one.is_behind_known => format!("unknown, at least {}", bytes(count)),
        0 => "nothing".to_owned(),
        count => bytes(count),
    };
    vec![
        one.address.clone(),
        one.server_id.to_string(),
        one.user.clone(),
        node.to_owned(),
        if one.by_gtid { "GTID" } else { "position" }.to_owned(),
        one.place.clone().unwrap_or_else(none),
        at_server.unwrap_or_else(none),
        behind,
        lag((one.place.is_some() && one.is_behind_known).then_some(one.behind_ms)),
    ]
}

pub async fn binlog(BinlogArgs { name, file, until, common }: &BinlogArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let (client, path) = (AdminClient::new(&common.admin)?, format!("/v1/instances/{name}/binlogs"));
    let Some(file) = file else {
        let all: Vec<BinlogFile> = client.ask(client.get(&path)).await?;
        return out::reply(&all, common.json, |all| files(all)).map(|()| 0);
    };
    if std::io::stdout().is_terminal() {
        return Err(Failure::Usage(format!(
            "a binlog is binary and cannot be shown in a terminal; redirect it with > {file}, or pipe it to \
             mariadb-binlog -"
        )));
    }
    // The name may include a directory, as in the header of a dump or in the server's binlog index.
    let file = file.rsplit('/').next().unwrap_or(file);
    let file = percent_encoding::utf8_percent_encode(file, percent_encoding::NON_ALPHANUMERIC);
    let query = Vec::from_iter(until.map(|until| ("until", until.to_string())));
    let request = client.get(&format!("{path}/{file}")).query(&query).timeout(WHOLE_MAX);
    let broke = || {
        Failure::Failed(format!(
            "the download from {} was interrupted, so the output is incomplete; check the node's log",
            client.base()
        ))
    };
    let mut reply = timeout(SILENCE_MAX, client.send_checked(request)).await.map_err(|_| broke())??;
    let unwritten = |error| {
        Failure::Failed(format!("cannot write to standard output: {error}; the output is incomplete"))
    };
    while let Some(piece) =
        timeout(SILENCE_MAX, reply.chunk()).await.map_err(|_| broke())?.map_err(|_| broke())?
    {
        std::io::stdout().write_all(&piece).map_err(unwritten)?;
    }
    std::io::stdout().flush().map_err(unwritten).map(|()| 0)
}

fn files(all: &[BinlogFile]) -> Lines {
    let row = |file: &BinlogFile| {
        let served = if file.is_served { "yes" } else { "no" }.to_owned();
        let at_server = format!("{} on server {}", file.name_at_server, file.server_id);
        vec![file.name.clone(), utc(file.made_ms), bytes(file.bytes), at_server, served]
    };
    let mut text = Lines::default();
    text.table(&["FILE", "CREATED (UTC)", "SIZE", "ORIGINAL NAME", "SERVED"], all.iter().map(row));
    text
}

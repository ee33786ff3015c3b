//! Implements `weft conflicts`, which lists the entries of a conflict log, shows both rows of a conflict, and
//! restores the losing row.

use std::collections::BTreeSet;
use std::time::Duration;

use weft_core::common::terminal_text::Lines;

use super::args::{ConflictsArgs, ConflictsVerbArgs, ListConflictsArgs};
use super::client::AdminClient;
use super::text::{none, utc};
use super::{check_instance, out};
use crate::admin::ChannelView;
use crate::admin::conflicts::{Conflict, ConflictList, ConflictQuery, ConflictSide, LostWrite, MergeView};
use crate::error::Failure;
use crate::phrases::no_such_conflict;

/// A request may be forwarded between nodes, and the rows may be large.
const REPLY_MAX: Duration = Duration::from_secs(30);

pub async fn run(args: &ConflictsArgs) -> Result<u8, Failure> {
    match &args.verb {
        ConflictsVerbArgs::List(args) => {
            let ListConflictsArgs { instance, channel, table, key, before, limit, common, all } =
                args.clone();
            let instance = instance.unwrap_or_default();
            let wanted = ConflictQuery { instance, channel, table, key, before, limit: Some(limit) };
            let client = AdminClient::new(&common.admin)?;
            match all {
                true => list_all(&client, &wanted, common.json).await?,
                false => out::reply(&ask(&client, &wanted).await?, common.json, render)?,
            }
        }
        ConflictsVerbArgs::Show(args) => {
            let id = args.id;
            let wanted = ConflictQuery {
                instance: args.instance.clone(),
                before: Some(id.saturating_add(1)),
                limit: Some(1),
                ..ConflictQuery::default()
            };
            let found = ask(&AdminClient::new(&args.common.admin)?, &wanted).await?;
            let found = found.conflicts.into_iter().find(|conflict| conflict.id == id);
            let missing = || Failure::Failed(no_such_conflict(&args.instance, id));
            out::reply(&found.ok_or_else(missing)?, args.common.json, |one| render_one(&args.instance, one))?;
        }
        ConflictsVerbArgs::Replay(args) => {
            check_instance(&args.instance)?;
            let client = AdminClient::new(&args.admin)?;
            let request = client.post(&format!("/v1/conflicts/{}/{}/replay", args.instance, args.id));
            let _: serde_json::Value = client.ask(request.timeout(REPLY_MAX)).await?;
            out::print(&Lines::of(format!("replay conflict {} of {}: done", args.id, args.instance)))?;
        }
    }
    Ok(0)
}

/// Lists the conflicts of all targets. An unreachable instance does not prevent the others from being shown.
async fn list_all(client: &AdminClient, wanted: &ConflictQuery, json: bool) -> Result<(), Failure> {
    let channels: Vec<ChannelView> = client.ask(client.get("/v1/channels")).await?;
    let ends = channels
        .iter()
        .flat_map(|channel| ["to", "between"].map(|key| channel.settings.0.get(key)))
        .flatten();
    let targets = ends.flat_map(|ends| ends.as_array().map_or(std::slice::from_ref(ends), Vec::as_slice));
    let (mut lists, mut missed) = (Vec::new(), Vec::new());
    for instance in BTreeSet::from_iter(targets.filter_map(serde_json::Value::as_str)) {
        match ask(client, &ConflictQuery { instance: instance.to_owned(), ..wanted.clone() }).await {
            Ok(list) => lists.push(list),
            Err(why) => missed.push(format!("cannot read the conflict log of {instance}: {why}")),
        }
    }
    out::reply(&lists, json, |lists| {
        let mut text = Lines::default();
        for (place, list) in lists.iter().enumerate() {
            if place > 0 {
                text.gap();
            }
            if !list.conflicts.is_empty() {
                text.add(format!("conflict log of {}", list.instance));
            }
            render(list).as_str().lines().for_each(|line| text.add(line));
        }
        text
    })?;
    if missed.is_empty() { Ok(()) } else { Err(Failure::Failed(missed.join("; "))) }
}

async fn ask(client: &AdminClient, wanted: &ConflictQuery) -> Result<ConflictList, Failure> {
    check_instance(&wanted.instance)?;
    client.ask(client.get("/v1/conflicts").query(wanted).timeout(REPLY_MAX)).await
}

fn render(found: &ConflictList) -> Lines {
    if found.conflicts.is_empty() {
        return Lines::of(format!("no conflicts found in the conflict log of {}", found.instance));
    }
    let heads = ["ID", "TIME (UTC)", "CHANNEL", "FROM", "TABLE", "KEY", "VERDICT", "RULING"];
    let row = |one: &Conflict| {
        vec![
            one.id.to_string(),
            utc(one.time_ms),
            one.channel.clone(),
            one.source.clone(),
            if one.note.is_some() { none() } else { one.table.clone() },
            key(one),
            verdict(one),
            one.ruling.clone().unwrap_or_else(none),
        ]
    };
    let mut text = Lines::default();
    text.table(&heads, found.conflicts.iter().map(row));
    found.conflicts.iter().filter_map(noted).for_each(|line| text.add(line));
    text
}

/// Describes an entry that records an operator's action. Returns `None` for a conflict between rows.
fn noted(one: &Conflict) -> Option<String> {
    let note = one.note.as_ref()?;
    Some(format!("{}: {} at change {} from {}: {note}", one.id, one.verdict, one.scn, one.source))
}

/// Formats the verdict, and adds the kind of conflict if two different rows had the same key.
fn verdict(conflict: &Conflict) -> String {
    match &conflict.kind {
        Some(kind) => format!("{}, {kind}", conflict.verdict),
        None => conflict.verdict.clone(),
    }
}

fn key(conflict: &Conflict) -> String {
    let parts = conflict.key.iter().map(|(column, value)| match value {
        Some(value) => format!("{column} = {value}"),
        None => format!("{column} is null"),
    });
    let key = parts.collect::<Vec<_>>().join(", ");
    if key.is_empty() { none() } else { key }
}

/// Shows both rows side by side, with one line for each column. A `*` marks the columns that differ.
fn render_one(instance: &str, one: &Conflict) -> Lines {
    if let Some(line) = noted(one) {
        return Lines::of(line);
    }
    let ruling = match (&one.ruling, &one.ruled_by) {
        (Some(ruling), Some(by)) => format!("; {ruling} by {by}"),
        (Some(ruling), None) => format!("; {ruling}"),
        (None, _) => String::new(),
    };
    let what = format!("conflict {} of {}: {}, {}{ruling}", one.id, one.table, key(one), verdict(one));
    let mut text = Lines::of(what);
    text.add(format!("change {} from {}, through channel {}", one.scn, one.source, one.channel));
    let (incoming, local) = (&one.incoming, &one.local);
    let columns =
        || [incoming, local].into_iter().filter_map(|side| side.row.as_ref()).flat_map(|row| row.keys());
    let mut names: Vec<&String> = columns().collect();
    names.sort_unstable();
    names.dedup();
    let value = |side: &ConflictSide, name: &String| match side.row.as_ref().map(|row| row.get(name)) {
        Some(Some(Some(value))) => value.clone(),
        Some(Some(None)) => "NULL".to_owned(),
        Some(None) | None => none(),
    };
    let rows = names.into_iter().map(|name| {
        let (incoming, local) = (value(incoming, name), value(local, name));
        let differs = if incoming == local { "" } else { "*" };
        let merged = one.merged.as_ref().map(|merged| merged_cell(merged, name));
        vec![name.clone(), incoming, local, merged.unwrap_or_else(|| differs.to_owned())]
    });
    let rows = [state(incoming, local)].into_iter().chain(rows);
    text.gap();
    text.table(&["", "INCOMING", "LOCAL", if one.merged.is_some() { "MERGED" } else { "" }], rows);
    if let Some(merged) = &one.merged {
        render_merge(&mut text, merged);
    }
    if one.kind.as_deref() == Some("inserts") {
        text.add(if one.verdict.ends_with("evicted") {
            "two rows had the same value in a unique key; to keep both, insert the losing row again with a \
             different value in that key"
        } else {
            "both sites inserted a row with this primary key; to keep both, insert the losing row again \
             with a new key"
        });
    }
    if one.restored {
        text.add("the losing row was restored, and is the current row");
    } else if one.changed_since {
        text.add("the row has changed since this conflict, so neither of these rows is current");
    }
    if one.replayable {
        text.add(format!("to restore the losing row, run weft conflicts replay {instance} {}", one.id));
    }
    text
}

/// Formats a column's merged value and its origin. The cell is empty if both sides agreed.
fn merged_cell(merged: &MergeView, name: &str) -> String {
    let Some(column) = merged.columns.iter().find(|column| column.column == name) else {
        return String::new();
    };
    let value = column.value.as_deref().unwrap_or("NULL");
    match &column.added {
        Some(added) => format!("{value} (incoming added {added})"),
        None => format!("{value} ({})", column.from),
    }
}

fn render_merge(text: &mut Lines, merged: &MergeView) {
    if merged.changes > 1 {
        text.add(format!("{} incoming changes were merged at once; the last one is shown", merged.changes));
    }
    if merged.lost.is_empty() {
        text.add("nothing was lost");
    }
    for LostWrite { column, value, of, cause } in &merged.lost {
        let why = match cause.as_str() {
            "check" => "the merged row would have violated a CHECK constraint",
            "range" => "the sum would have been out of range",
            _ => "the other site changed the column later",
        };
        text.add(format!("lost: {} in {column} ({of}): {why}", value.as_deref().unwrap_or("NULL")));
    }
}

/// Where and when each row was written, and whether there is one.
fn state(incoming: &ConflictSide, local: &ConflictSide) -> Vec<String> {
    let side = |side: &ConflictSide| {
        let written = side.time_ms.map_or_else(none, |time_ms| format!("{} UTC", utc(time_ms)));
        let at = side.instance.as_ref().map(|instance| format!(" at {instance}")).unwrap_or_default();
        let what = match (&side.row, side.too_long) {
            (None, true) => ", row too large to show",
            (None, false) => ", no row",
            (Some(_), _) => "",
        };
        format!("{written}{at}{what}")
    };
    vec!["written".to_owned(), side(incoming), side(local), String::new()]
}

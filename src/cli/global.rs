//! Implements `weft instance sync`, and prints the status of a global binlog.

use std::time::Duration;

use weft_core::common::terminal_text::Lines;
use weft_core::outputs::global::status::{MergedMember, MergerStatus};

use super::args::SyncInstanceArgs;
use super::client::AdminClient;
use super::text::{coded, none};
use super::{check_instance, out};
use crate::admin::globals::SyncedLog;
use crate::config::Span;
use crate::error::Failure;
use crate::phrases::time;

/// The node's own timeout ends the wait, because its response says what is missing.
const RESPONSE_MARGIN: Duration = Duration::from_secs(10);

pub async fn sync(args: &SyncInstanceArgs) -> Result<u8, Failure> {
    check_instance(&args.name)?;
    let client = AdminClient::new(&args.common.admin)?;
    let request = client.get(&format!("/v1/instances/{}/sync", args.name));
    let request = request.query(&[("timeout", Span(args.timeout).to_string())]);
    let end: SyncedLog = client.ask(request.timeout(args.timeout + RESPONSE_MARGIN)).await?;
    out::reply(&end, args.common.json, |SyncedLog { file, position, gtid, .. }| {
        Lines::of(format!("{file}:{position} {gtid}"))
    })?;
    Ok(0)
}

/// Adds the log's position, a row for each member, and what the log and its schema changes wait for.
pub(super) fn status(text: &mut Lines, instance: &str, status: &MergerStatus) {
    let MergerStatus { node, position, gtid, wait, members, unfinished, .. } = status;
    text.gap();
    text.add(match position {
        Some(position) => format!("{instance} is merged by {node}, up to {position} (GTID {gtid})"),
        None => format!("{instance} is merged by {node}, which is starting"),
    });
    let row = |one: &MergedMember| {
        let state = if one.is_joined { "merged" } else { "joining" };
        let scn = Some(one.scn.clone()).filter(|scn| !scn.is_empty()).unwrap_or_else(none);
        vec![one.name.clone(), state.to_owned(), scn, format!("{:.1} s", one.lag_seconds)]
    };
    text.table(&["MEMBER", "STATE", "SCN", "LAG"], members.iter().map(row));
    if let Some(wait) = wait {
        text.add(format!(
            "{instance} has been waiting for {}: {}",
            time(wait.since_s),
            coded(Some(wait.code), &wait.reason)
        ));
    }
    for change in unfinished {
        let mut line = format!("{instance}: unfinished change of {}: {}", change.table, change.what);
        if !change.waits_for.is_empty() {
            line += &format!(". It waits for {}", change.waits_for.join(", "));
        }
        if change.is_omitted {
            line += ". The table's rows are left out of the log until then";
        }
        text.add(line);
    }
}

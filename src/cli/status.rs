//! Implements `weft status`, which fetches a node's status report and prints it as tables. Other commands
//! reuse its tables of nodes, sources and channels.

use weft_actors::status::broker::BrokerStatus;
use weft_actors::status::{
    ChannelState, ChannelStatus, NodeStatus, SourceStatus, StatusReport, VerifyStatus,
};
use weft_core::capture::quoting::shell_word;
use weft_core::common::terminal_text::Lines;

use super::args::StatusArgs;
use super::client::AdminClient;
use super::out;
use super::text::{bytes, coded, lag, none, utc};
use crate::admin::Problem;
use crate::error::Failure;
use crate::phrases::{counted, time};
use crate::watch::report::WatchedTable;

pub async fn run(args: &StatusArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.admin)?;
    if args.tables {
        let all: Vec<WatchedTable> = client.ask(client.get("/v1/tables")).await?;
        return out::reply(&all, args.json, |all| tables(all)).map(|()| 0);
    }
    let reply = client.send(client.get("/v1/status")).await?;
    let code = reply.status();
    let unexpected_response = || Failure::Failed(client.unexpected_response(code));
    if !code.is_success() {
        return Err(reply
            .json::<Problem>()
            .await
            .map_or_else(|_| unexpected_response(), |problem| Failure::Failed(problem.detail)));
    }
    let text = reply.text().await.map_err(|_| unexpected_response())?;
    if args.json {
        out::raw(&format!("{text}\n"))?;
        return Ok(0);
    }
    let report: StatusReport = serde_json::from_str(&text).map_err(|_| unexpected_response())?;
    out::print(&render(&report))?;
    Ok(0)
}

/// The report as tables, with the reasons of what is stopped in lines of their own below.
fn render(report: &StatusReport) -> Lines {
    let leader = report.leader.as_deref().unwrap_or("none");
    let mut out = Lines::of(format!(
        "cluster {}, seen by {} at {} (weft {}); leader of {}: {leader}",
        report.cluster, report.node, report.site, report.version, report.site
    ));
    nodes(&mut out, &report.nodes);
    sources(&mut out, &report.sources);
    if !report.channels.is_empty()
        || report.feeds.is_empty() && report.archives.is_empty() && report.apps.is_empty()
    {
        channels(&mut out, &report.channels);
    }
    reasons_of_nodes(&mut out, &report.nodes);
    reasons_of_sources(&mut out, &report.sources);
    reasons_of_channels(&mut out, &without_repeats(report));
    doubtful_tables(&mut out, report);
    if !report.feeds.is_empty() {
        out.gap();
        super::feed::feeds(&mut out, &report.feeds);
    }
    if !report.archives.is_empty() {
        out.gap();
        super::binlog::archives(&mut out, &report.archives);
    }
    for archive in &report.archives {
        archive.global.iter().for_each(|merger| super::global::status(&mut out, &archive.instance, merger));
    }
    if !report.apps.is_empty() {
        out.gap();
        super::apps::apps(&mut out, &report.apps);
    }
    out
}

/// The tables that are known to differ, and those that are unverified.
fn doubtful_tables(out: &mut Lines, report: &StatusReport) {
    for one in &report.differences {
        let (channel, table) = (&one.channel, &one.table);
        let rows = (one.rows > 0).then(|| {
            format!("{} found; weft repair {channel} lists the rows", counted(one.rows, "different key"))
        });
        let what = rows.into_iter().chain(one.problem.clone()).collect::<Vec<_>>().join("; ");
        out.add(format!(
            "{channel}: {table} differs between the sites (since {} UTC): {what}",
            utc(one.since_ms)
        ));
    }
    for one in &report.unverified {
        let (channel, table, instance) = (&one.channel, &one.table, &one.instance);
        let differs =
            report.differences.iter().any(|known| (&known.channel, &known.table) == (channel, table));
        let state = match &one.problem {
            Some(problem) => format!("Not compared yet: {problem}"),
            None if differs => "It was compared, and differs".to_owned(),
            None => "It is being compared".to_owned(),
        };
        let what = if table == "*" { "every table" } else { table.as_str() };
        let (since, reason) = (utc(one.since_ms), &one.reason);
        out.add(format!(
            "{channel}: {what} at {instance} is unverified (since {since} UTC), because {reason}. {state}"
        ));
    }
}

/// Returns the directions, with a reason shortened if it only repeats the line of the instance that the
/// direction waits for.
fn without_repeats(report: &StatusReport) -> Vec<ChannelStatus> {
    let is_told = |instance: &&String| {
        let mut living = report.sources.iter().filter(|one| one.last_heard_ms.is_none());
        living.any(|one| one.instance == **instance && one.reason.is_some())
    };
    let shown = |channel: &ChannelStatus| {
        let short =
            channel.waits_for.as_ref().filter(is_told).map(|instance| format!("waiting for {instance}"));
        ChannelStatus { reason: short.or_else(|| channel.reason.clone()), ..channel.clone() }
    };
    report.channels.iter().map(shown).collect()
}

/// Prefixes a node's report with its age if the node is no longer alive.
fn with_age_if_stale(said: &str, last_heard_ms: Option<u64>) -> String {
    last_heard_ms.map_or_else(|| said.to_owned(), |ms| format!("last heard {} ago: {said}", time(ms / 1_000)))
}

/// Returns the state to show. A running direction whose source delivers nothing is shown as waiting.
fn state(channel: &ChannelStatus) -> &'static str {
    match channel.state {
        ChannelState::Running if channel.waits_for.is_some() => "waiting",
        state => state.as_str(),
    }
}

pub(super) fn nodes(out: &mut Lines, nodes: &[NodeStatus]) {
    let row = |node: &NodeStatus| {
        let alive = if node.alive { "yes" } else { "NO" };
        let leads = if node.leader { "yes" } else { "-" };
        vec![node.id.clone(), node.site.clone(), alive.to_owned(), leads.to_owned()]
    };
    out.gap();
    out.table(&["NODE", "SITE", "ALIVE", "LEADER"], nodes.iter().map(row));
    let mut brokers = Vec::new();
    for node in nodes {
        let row = |one: &BrokerStatus| vec![one.name.clone(), node.id.clone(), one.state.as_str().to_owned()];
        brokers.extend(node.brokers.iter().map(row));
    }
    if !brokers.is_empty() {
        out.gap();
        out.table(&["BROKER", "NODE", "STATE"], brokers.into_iter());
    }
}

pub(super) fn reasons_of_nodes(out: &mut Lines, nodes: &[NodeStatus]) {
    for node in nodes {
        if let Some(reason) = &node.reason {
            out.add(format!("{}: {reason}", node.id));
        }
        for broker in &node.brokers {
            if let Some(reason) = &broker.reason {
                out.add(format!("{}: broker {}: {reason}", node.id, broker.name));
            }
        }
    }
    for node in nodes.iter().filter(|node| node.drained) {
        out.add(format!(
            "{}: drained; to let it serve instances again, run weft undrain {}",
            node.id, node.id
        ));
    }
}

pub(super) fn sources(out: &mut Lines, sources: &[SourceStatus]) {
    let heads = ["SOURCE", "NODE", "ROLE", "SCN", "BINLOG", "BUFFER", "TRANSACTIONS", "LAG"];
    let row = |source: &SourceStatus| {
        vec![
            source.instance.clone(),
            source.node.clone(),
            with_age_if_stale(source.role.as_str(), source.last_heard_ms),
            source.scn.clone().unwrap_or_else(none),
            source.file.clone().unwrap_or_else(none),
            bytes(source.buffer_bytes),
            source.buffer_transactions.to_string(),
            lag(source.lag_ms),
        ]
    };
    out.gap();
    out.table(&heads, sources.iter().map(row));
}

pub(super) fn reasons_of_sources(out: &mut Lines, sources: &[SourceStatus]) {
    for source in sources {
        if let Some(reason) = &source.reason {
            let reason = with_age_if_stale(&coded(source.code, reason), source.last_heard_ms);
            out.add(format!("{} at {}: {reason}", source.instance, source.node));
        }
        if let Some(switchover) = &source.switchover {
            out.add(format!(
                "{} at {}: {}",
                source.instance,
                source.node,
                with_age_if_stale(switchover, source.last_heard_ms)
            ));
        }
    }
}

pub(super) fn channels(out: &mut Lines, channels: &[ChannelStatus]) {
    let heads = [
        "CHANNEL",
        "FROM",
        "TO",
        "NODE",
        "STATE",
        "LAG",
        "BEHIND",
        "APPLIED",
        "ROWS",
        "SKIPPED",
        "CONFLICTS (24 h)",
    ];
    let row = |channel: &ChannelStatus| {
        vec![
            channel.name.clone(),
            channel.from.clone(),
            channel.to.clone(),
            channel.node.clone(),
            with_age_if_stale(state(channel), channel.last_heard_ms),
            lag(channel.lag_ms),
            channel.lag_bytes.map_or_else(|| "unknown".to_owned(), bytes),
            channel.transactions_applied.to_string(),
            channel.rows_applied.to_string(),
            channel.rows_skipped.to_string(),
            channel.conflicts_24h.map_or_else(none, |count| count.to_string()),
        ]
    };
    out.gap();
    out.table(&heads, channels.iter().map(row));
}

pub(super) fn reasons_of_channels(out: &mut Lines, channels: &[ChannelStatus]) {
    for channel in channels {
        if let Some(reason) = &channel.reason {
            let reason = with_age_if_stale(&coded(channel.code, reason), channel.last_heard_ms);
            out.add(format!("{} {} to {}: {reason}", channel.name, channel.from, channel.to));
        }
        if let Some(verify) = &channel.verify {
            out.add(format!(
                "{}: {}",
                channel.name,
                with_age_if_stale(&compared(verify), channel.last_heard_ms)
            ));
        }
        if let Some(why) = &channel.not_compared {
            out.add(format!("{}: the tables are never compared, because {why}", channel.name));
        }
    }
}

fn compared(verify: &VerifyStatus) -> String {
    let all = counted(verify.tables, "table");
    let found = match verify.equal_ms {
        _ if verify.tables_unequal > 0 => format!(
            "{} of {all} not found equal, {}; see weft status --tables",
            verify.tables_unequal,
            counted(verify.different, "different key")
        ),
        Some(equal_ms) => format!("{all} found equal at {} UTC or later", utc(equal_ms)),
        None if verify.tables == 0 => "no table has been compared yet".to_owned(),
        None => format!("{all} being compared for the first time"),
    };
    let left_out = (verify.tables_not_compared > 0)
        .then(|| format!("{} cannot be compared", counted(verify.tables_not_compared, "table")));
    let round = verify
        .round_rows
        .zip(verify.round_ms)
        .map(|(rows, ms)| format!("one pass over {} takes {}", counted(rows, "row"), time(ms / 1_000)));
    let needed = verify.load_needed.map(|percent| {
        format!("that is longer than verify.every, which would require load = \"{percent}%\"")
    });
    let problem = verify.problem.as_ref().map(|why| format!("the comparison is waiting: {why}"));
    [Some(found), left_out, round, needed, problem].into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn tables(all: &[WatchedTable]) -> Lines {
    if all.is_empty() {
        return Lines::of(
            "no table has been compared yet; a channel with a delay or with verify = \"off\" is not compared continuously",
        );
    }
    let row = |one: &WatchedTable| {
        let equal = one.equal_ms.map_or_else(none, utc);
        vec![one.channel.clone(), one.table.clone(), one.rows.to_string(), equal, one.different.to_string()]
    };
    let mut out = Lines::default();
    out.table(&["CHANNEL", "TABLE", "ROWS", "LAST FOUND EQUAL (UTC)", "DIFFERENT"], all.iter().map(row));
    for one in all {
        let differs = (one.different > 0).then(|| {
            format!(
                "to list the rows that differ, run weft repair {} --table {}",
                one.channel,
                shell_word(&one.table)
            )
        });
        one.problem.iter().chain(&differs).for_each(|line| out.add(format!("{}: {line}", one.table)));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_reasons_and_lines_up_columns() {
        let json = r#"{ "cluster": "shop", "site": "sh", "node": "sh-1", "version": "0.1.0", "leader": "sh-1",
            "nodes": [{ "id": "sh-1", "site": "sh", "alive": true, "leader": true, "drained": true, "reason": "no password" }],
            "sources": [],
            "channels": [{ "name": "orders", "from": "sh.main", "to": "bj.main", "node": "bj-1", "state": "stopped",
              "reason": "create the table", "code": "table-missing", "watermark": null, "lag_ms": 12000, "lag_bytes": 2048,
              "transactions_applied": 1, "rows_applied": 2, "rows_skipped": 3, "conflicts": 4 }] }"#;
        let report = serde_json::from_str(json).expect("a report");
        let lines = render(&report);
        let text = lines.as_str();
        assert!(text.contains("orders   sh.main  bj.main  bj-1  stopped  12 s  2.0 KiB  1"), "{text}");
        assert!(
            text.ends_with(
                "sh-1: no password\nsh-1: drained; to let it serve instances again, run weft undrain \
                 sh-1\norders sh.main to bj.main: [table-missing] create the table\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn unverified_and_differing_tables_are_named_with_their_causes() {
        let mark = |table: &str, problem: &str| {
            format!(
                r#"{{ "channel": "orders", "instance": "bj.main", "table": "{table}", "cause": "skipped_change",
                "reason": "an operator skipped a change", "since_ms": 0, "problem": {problem} }}"#
            )
        };
        let json = format!(
            r#"{{ "cluster": "shop", "site": "sh", "node": "sh-1", "version": "", "leader": null, "nodes": [],
            "sources": [], "channels": [], "unverified": [{}, {}], "differences": [{{ "channel": "orders",
            "instance": "bj.main", "table": "shop.t", "rows": 2, "since_ms": 0, "problem": null }}] }}"#,
            mark("shop.t", "null"),
            mark("*", r#""sh.main is down""#)
        );
        let lines = render(&serde_json::from_str(&json).expect("a report"));
        for part in [
            "orders: shop.t differs between the sites (since 1970-01-01",
            "2 different keys found; weft repair orders lists the rows\n",
            "orders: shop.t at bj.main is unverified",
            "because an operator skipped a change. It was compared, and differs\n",
            "orders: every table at bj.main is unverified",
            "Not compared yet: sh.main is down\n",
        ] {
            assert!(lines.as_str().contains(part), "{part}: {}", lines.as_str());
        }
    }

    #[test]
    fn a_cause_is_told_once_and_what_a_dead_node_said_is_marked() {
        let direction = |more: &str| {
            format!(
                r#"{{ "name": "orders", "from": "sh.main", "to": "bj.main", "node": "bj-1", "state": "running",
                "watermark": null, "lag_ms": 0, "lag_bytes": 0, "transactions_applied": 0, "rows_applied": 0,
                "rows_skipped": 0, "conflicts": 0, {more} }}"#
            )
        };
        let waiting = direction(r#""reason": "sh.main is not read: refused", "waits_for": "sh.main""#);
        let old = direction(r#""reason": "slow", "last_heard_ms": 180000"#);
        let json = format!(
            r#"{{ "cluster": "shop", "site": "sh", "node": "sh-1", "version": "", "leader": null, "nodes": [],
            "sources": [{{ "instance": "sh.main", "role": "master", "node": "sh-1", "gtid": "", "buffer_bytes": 0,
              "buffer_transactions": 0, "reason": "refused" }}], "channels": [{waiting}, {old}] }}"#
        );
        let lines = render(&serde_json::from_str(&json).expect("a report"));
        let text = lines.as_str();
        assert!(
            text.contains("bj-1  waiting ") && text.contains("bj-1  last heard 3 min ago: running"),
            "{text}"
        );
        let reasons = "sh.main at sh-1: refused\norders sh.main to bj.main: waiting for sh.main\norders \
                       sh.main to bj.main: last heard 3 min ago: slow\n";
        assert!(text.ends_with(reasons), "{text}");
    }
}

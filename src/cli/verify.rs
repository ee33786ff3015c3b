//! Implements `weft verify` without a subcommand, which connects to the databases from this machine and
//! compares their tables. With `--admin`, it also reports the result to a node.

use std::time::Instant;

use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::common::tables::TableName;
use weft_core::common::terminal_text::Lines;

use crate::admin::Compared;
use crate::admin::verify::{ChannelFindings, TableFinding};
use crate::config::Deployment;
use crate::error::Failure;
use crate::repair::findings;
use crate::repair::sites::ComparisonResult;
use crate::verify::report::{ChannelReport, Report, next_step};
use crate::verify::{self, ComparisonListener, pairs};

use super::args::{LocalVerifyArgs, VerifyArgs};
use super::client::AdminClient;
use super::{comparisons, out};

/// The maximum number of tables in one report to a node.
const REPORTED_MAX: usize = 100;

pub async fn run(args: &VerifyArgs) -> Result<u8, Failure> {
    match &args.verb {
        None => compare(&args.here).await,
        Some(verb) => comparisons::run(verb).await,
    }
}

/// Compares the tables of each channel, once for every pair of instances. `Ok` holds the exit status.
async fn compare(args: &LocalVerifyArgs) -> Result<u8, Failure> {
    let missing = || Failure::Usage("weft verify requires --config".to_owned());
    let deployment = Deployment::load(args.config.as_ref().ok_or_else(missing)?)?;
    let node = args.admin.as_deref().map(|url| AdminClient::at(url, &args.credentials)).transpose()?;
    if let Some(name) = args.channel.as_ref().filter(|name| !deployment.channels.contains_key(*name)) {
        let known: Vec<&str> = deployment.channels.keys().map(String::as_str).collect();
        return Err(Failure::Usage(format!(
            "{} has no channel {name}; its channels are {}",
            deployment.file.display(),
            known.join(", ")
        )));
    }
    let pairs = pairs::from_here(&deployment, args.channel.as_deref()).await?;
    let mut printer = Printer { args, shown: Ok(()) };
    let began = Instant::now();
    let report = verify::compare_for(pairs, RecheckLimits::default(), &mut printer).await;
    let mut shown = printer.shown;
    if args.json {
        shown = out::raw(&format!("{}\n", report.to_json()));
    }
    // The exit status reflects the comparison, even if the report to the node fails.
    if let Some(node) = node {
        if let Err(failure) = report_metrics(&node, &report).await {
            out::print_error(format!("the result could not be added to the node's metrics: {failure}"));
        } else if let Err(failure) = report_tables(&node, &deployment, &report, began).await {
            out::print_error(format!("the result could not be added to weft status: {failure}"));
        }
    }
    shown?;
    Ok(report.verdict().exit_status())
}

/// Prints what is found, as it is found.
struct Printer<'a> {
    args: &'a LocalVerifyArgs,
    shown: Result<(), Failure>,
}

impl ComparisonListener for Printer<'_> {
    fn line(&mut self, text: String) {
        if !self.args.json && self.shown.is_ok() {
            self.shown = out::print(&Lines::of(text));
        }
    }

    fn wants_values(&self) -> bool {
        self.args.show
    }

    fn ends(&mut self, report: &Report) {
        let differs =
            |channel: &&ChannelReport| channel.tables.iter().any(|table| !table.differences.is_empty());
        for channel in report.channels.iter().filter(differs) {
            let values = if self.args.show { "" } else { "add --show to see the values; " };
            self.line(format!("{values}{}", next_step(&channel.channel)));
        }
    }
}

/// Reports the result for a node's metrics. The node keeps its earlier values for channels that could not be
/// compared.
async fn report_metrics(node: &AdminClient, report: &Report) -> Result<(), Failure> {
    let compared = |channel: &ChannelReport| {
        Some(Compared {
            channel: channel.channel.clone(),
            left: channel.left.clone(),
            right: channel.right.clone(),
            different: channel.different()?,
        })
    };
    let found: Vec<Compared> = report.channels.iter().filter_map(compared).collect();
    let _: serde_json::Value = node.ask(node.post("/v1/compared").json(&found)).await?;
    Ok(())
}

/// Reports each table's result, so that `weft status` shows the tables that differ and clears those that are
/// equal.
async fn report_tables(
    node: &AdminClient,
    deployment: &Deployment,
    report: &Report,
    began: Instant,
) -> Result<(), Failure> {
    for pairs in report.channels.chunk_by(|one, next| one.channel == next.channel) {
        let channel = &deployment.channels[&pairs[0].channel];
        let reported = |(name, finding): (TableName, ComparisonResult)| {
            let (different, problem) = match finding {
                ComparisonResult::Different { rows, problem } => (rows, problem),
                ComparisonResult::EqualRows { .. } | ComparisonResult::Repaired => (0, None),
            };
            TableFinding { schema: name.schema.into(), table: name.table.into(), different, problem }
        };
        let all: Vec<_> =
            findings::of_pairs(channel, pairs, began.elapsed()).into_iter().map(reported).collect();
        for tables in all.chunks(REPORTED_MAX) {
            let took_ms = began.elapsed().as_millis() as u64;
            let findings =
                ChannelFindings { channel: channel.name.clone(), took_ms, tables: tables.to_vec() };
            let _: serde_json::Value = node.ask(node.post("/v1/differences").json(&findings)).await?;
        }
    }
    Ok(())
}

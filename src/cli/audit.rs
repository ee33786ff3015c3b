//! Implements `weft audit`, which fetches the audit log from a node and prints it.

use weft_core::common::terminal_text::Lines;

use super::args::AuditArgs;
use super::client::AdminClient;
use super::out;
use super::text::utc;
use crate::admin::AuditEntry;
use crate::error::Failure;

pub async fn run(args: &AuditArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.admin)?;
    let entries: Vec<AuditEntry> = client.ask(client.get(&format!("/v1/audit?limit={}", args.limit))).await?;
    out::reply(&entries, args.json, |entries| render(entries))?;
    Ok(0)
}

fn render(entries: &[AuditEntry]) -> Lines {
    let mut lines = Lines::default();
    let rows = entries.iter().map(|entry| {
        let outcome = entry.outcome.clone().unwrap_or_else(|| "in progress or interrupted".to_owned());
        let what = format!("{} {}", entry.action, entry.subject);
        let AuditEntry { who, node, detail, .. } = entry.clone();
        vec![utc(entry.time_ms), who, node, what, detail, outcome]
    });
    lines.table(&["TIME (UTC)", "WHO", "NODE", "ACTION", "DETAIL", "OUTCOME"], rows);
    lines
}

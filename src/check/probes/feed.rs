//! Probes for the tables of feeds. These findings never keep a node from starting, because the feed itself
//! stops or reports the problem.

use weft_core::common::tables::{TableFilter, quote};

use super::transform::{at_source, missing_table};
use super::{CheckedInstance, cascades};
use crate::check::finding::Finding;
use crate::config::Feed;

pub(super) fn tables(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    subject.feeds.iter().flat_map(|feed| of_feed(subject, feed)).collect()
}

fn of_feed(subject: &CheckedInstance<'_>, feed: &Feed) -> Vec<Finding> {
    let (facts, mut findings) = (subject.facts, Vec::new());
    let named = |what: String| format!("feed {}: {what}", feed.name);
    for glob in feed.tables.globs.iter().filter(|glob| !glob.starts_with('!')) {
        let schema = glob.split_once('.').map_or(glob.as_str(), |(schema, _)| schema);
        if !schema.contains(['*', '?']) && !facts.grants.somewhere_in("SELECT", schema) {
            let account = &facts.grants.account;
            let what = named(format!(
                "the account {account} needs SELECT on the schema {schema}. Otherwise a copy of the \
                 existing rows would be empty"
            ));
            let fix = format!("GRANT SELECT ON {}.* TO {account}", quote(schema));
            findings.push(Finding::error("grant-feed", &facts.instance, what, fix));
        } else if facts.chosen(&TableFilter::new([glob.clone()])).next().is_none() {
            let (what, fix) = (
                named(format!("no table matches the pattern '{glob}'")),
                "create the table, or correct the pattern in the feed's list of tables",
            );
            findings.push(Finding::warning("no-match", &facts.instance, what, fix));
        }
    }
    for table in facts.chosen(&feed.tables) {
        if !table.keys.iter().any(|column| column.key == "PRIMARY") {
            let what = named(format!(
                "table {} has no primary key, so its changes have no key in the feed, and its existing \
                 rows cannot be copied",
                table.name
            ));
            findings.push(Finding::warning(
                "feed-no-key",
                &facts.instance,
                what,
                "add a primary key, or exclude the table from the feed",
            ));
        }
        findings.extend(cascades::of_feed(facts, feed, table));
    }
    for transform in &feed.transforms.list {
        // With a misspelled table name, the real table would be published without its masks.
        let missing = || vec![missing_table(transform)];
        let misfits = facts.table(&transform.table).map_or_else(missing, |table| at_source(transform, table));
        let fix = "correct the transform, or alter the table";
        findings.extend(
            misfits
                .into_iter()
                .map(|what| Finding::error("feed-transform", &facts.instance, named(what), fix)),
        );
    }
    findings
}

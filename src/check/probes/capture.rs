//! Probes for setups in which capture would read nothing: an unreadable kind of binlog, or table patterns
//! that match no table.

use weft_core::capture::binlog::resume::split_log_name;
use weft_core::common::tables::TableFilter;

use super::CheckedInstance;
use crate::check::finding::Finding;
use crate::config::Channel;
use weft_mysql::binlog_store;

/// MariaDB 12.3 and later can store the binlog in a storage engine instead of files.
pub(super) fn binlog_in_engine(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let found = binlog_store::objection(facts.variable("binlog_storage_engine"));
    found
        .into_iter()
        .map(|what| Finding::error("binlog-engine", &facts.instance, what, binlog_store::FIX))
        .collect()
}

/// An instance that is only a target just reports its position, so any numeric suffix of the file name is
/// enough.
pub(super) fn binlog_in_one_file(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let file = facts
        .binlog_file
        .as_deref()
        .filter(|file| subject.is_source || subject.is_target && split_log_name(file).is_none());
    let found = file.and_then(binlog_store::unnumbered);
    Vec::from_iter(
        found.map(|what| Finding::error("binlog-name", &facts.instance, what, binlog_store::FIX_NAME)),
    )
}

/// A misspelled pattern matches nothing, and would otherwise go unnoticed.
pub(super) fn patterns_without_tables(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    // With `start = "copy"`, the second instance's tables are yet to be created.
    let sources = |channel: &Channel| if channel.copies { 1 } else { 2 };
    let reads_here = |channel: &&&Channel| {
        channel.directions.iter().take(sources(channel)).any(|one| one.from == facts.instance)
    };
    let mut findings = Vec::new();
    for channel in subject.channels.iter().filter(reads_here) {
        let tables = channel.tables_at(&facts.instance);
        // The account cannot see tables that it may not read. Another finding reports the missing privilege.
        let is_seen = |glob: &&String| {
            let schema = glob.split_once('.').map_or(glob.as_str(), |(schema, _)| schema);
            !glob.starts_with('!') && facts.grants.somewhere_in("SELECT", schema)
        };
        for glob in tables.globs.iter().filter(is_seen) {
            let alone = TableFilter::new([glob.clone()]);
            if facts.chosen(&alone).next().is_none() {
                let what = format!("no table matches the pattern '{glob}'");
                let fix = "create the table, or correct the pattern in the channel's list of tables";
                let finding = Finding::warning("no-match", &facts.instance, what, fix);
                findings.push(finding.of_channel(&channel.name));
            }
        }
    }
    findings
}

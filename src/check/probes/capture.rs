//! What capture would never see.

use weft_core::binlog::resume::split_log_name;
use weft_core::tables::TableFilter;

use super::Subject;
use crate::check::finding::Finding;
use crate::config::Channel;
use weft_mysql::binlog_store;

/// From MariaDB 12.3 on the binlog can be something else than files.
pub(super) fn binlog_in_engine(subject: &Subject<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let found = binlog_store::objection(facts.variable("binlog_storage_engine"));
    found
        .into_iter()
        .map(|what| Finding::error("binlog-engine", &facts.instance, what, binlog_store::FIX))
        .collect()
}

/// A mere target is only asked for its position, for which any number at the end of the name does.
pub(super) fn binlog_in_one_file(subject: &Subject<'_>) -> Vec<Finding> {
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

/// A pattern that is misspelt chooses nothing, and nothing else shows it.
pub(super) fn patterns_without_tables(subject: &Subject<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    // A copy is to make the tables of the second instance.
    let sources = |channel: &Channel| if channel.copies { 1 } else { 2 };
    let reads_here = |channel: &&&Channel| {
        channel.directions.iter().take(sources(channel)).any(|one| one.from == facts.instance)
    };
    let mut findings = Vec::new();
    for channel in subject.channels.iter().filter(reads_here) {
        let tables = channel.tables_at(&facts.instance);
        // Tables that the account may not read are not to be seen; another finding asks for the right.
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

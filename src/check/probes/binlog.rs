//! Probes for the binlog's settings: its format, row images, metadata, filters, GTIDs and retention.

use weft_core::common::tables::WEFT_SCHEMA;

use super::{CheckedInstance, PERSIST, managed};
use crate::check::finding::Finding;

/// A target needs a binlog too, because the applier reads its position while rows are locked.
pub(super) fn off_or_not_rows(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    if !subject.is_source && !subject.is_target {
        return Vec::new();
    }
    if !facts.is_on("log_bin") {
        let fix = "restart the server with log_bin = binlog and binlog_format = ROW";
        return vec![Finding::error("binlog-off", &facts.instance, "binary logging is disabled", fix)];
    }
    let format = facts.variable("binlog_format");
    // The variable is empty on a server that supports only the row format.
    if format.is_empty() || format.eq_ignore_ascii_case("ROW") {
        return Vec::new();
    }
    let what = format!(
        "the server uses binlog_format = {format}, but Weft can replicate only changes that are logged as \
         rows"
    );
    let fix = format!("SET GLOBAL binlog_format = ROW; {PERSIST}, and then reconnect the applications");
    vec![Finding::error("binlog-format", &facts.instance, what, fix)]
}

pub(super) fn row_image_not_full(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let image = facts.variable("binlog_row_image");
    if !subject.is_source || image.eq_ignore_ascii_case("FULL") {
        return Vec::new();
    }
    let what =
        format!("the server uses binlog_row_image = {image}, so the binlog omits columns that Weft needs");
    let fix = format!("SET GLOBAL binlog_row_image = FULL; {PERSIST}, and then reconnect the applications");
    vec![Finding::error("row-image", &facts.instance, what, fix)]
}

/// Changes that arrive by native replication are captured only if the server logs them again.
pub(super) fn native_changes_not_logged(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let replica = facts.native_sources.as_ref().is_some_and(|sources| !sources.is_empty());
    let logged = facts.is_on("log_slave_updates") || facts.is_on("log_replica_updates");
    if !subject.is_source || !replica || logged {
        return Vec::new();
    }
    let what = "the server is a native replica with log_slave_updates = OFF, so the changes that it replicates \
         are missing from its binlog";
    let fix = "restart the server with log_slave_updates = ON";
    vec![Finding::error("log-slave-updates", &facts.instance, what, fix)]
}

/// Filters that hide Weft's marks, or a replicated schema.
pub(super) fn filters(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let Some(filters) = &facts.binlog_filters else { return Vec::new() };
    let mut findings = Vec::new();
    let fix = "restart the server without binlog_do_db and binlog_ignore_db";
    if filters.hide(WEFT_SCHEMA) {
        let what = "a binlog filter excludes the table weft.mark, so Weft would mistake its own writes for new \
             changes and send them back";
        findings.push(Finding::error("binlog-filter", &facts.instance, what, fix));
    }
    let mut schemas: Vec<&str> = facts.tables.iter().map(|table| table.name.schema.as_str()).collect();
    schemas.dedup();
    for schema in schemas {
        if subject.is_source && filters.hide(schema) {
            let what = format!(
                "a binlog filter excludes the replicated schema {schema}, so its changes would not be \
                 replicated"
            );
            findings.push(Finding::error("binlog-filter", &facts.instance, what, fix));
        }
    }
    findings
}

pub(super) fn metadata_not_full(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let metadata = facts.variable("binlog_row_metadata");
    if !subject.is_source || metadata.eq_ignore_ascii_case("FULL") {
        return Vec::new();
    }
    let what = format!(
        "the server uses binlog_row_metadata = {metadata}, so the binlog has no column names. Weft takes \
         them from the current table definitions, which can be wrong for rows written before an ALTER TABLE"
    );
    let fix = format!("SET GLOBAL binlog_row_metadata = FULL; {PERSIST}");
    vec![Finding::warning("row-metadata", &facts.instance, what, fix)]
}

/// MySQL's GTIDs are an option. Without them capture finds its place by file and position.
pub(super) fn no_gtids(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let mode = facts.variable("gtid_mode");
    if !subject.is_source || mode.is_empty() || mode.eq_ignore_ascii_case("ON") {
        return Vec::new();
    }
    let what = format!(
        "the server uses gtid_mode = {mode}. Without GTIDs, Weft cannot resume on another server of the \
         instance after a failover"
    );
    let fix =
        "set gtid_mode = ON and enforce_gtid_consistency = ON in the option file and restart the server";
    vec![Finding::warning("no-gtid", &facts.instance, what, fix)]
}

pub(super) fn short_retention(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let days: f64 = facts.variable("expire_logs_days").parse().unwrap_or(0.0);
    let kept_s = facts.number("binlog_expire_logs_seconds").unwrap_or((days * 86_400.0) as u64);
    let window_s = subject.conflict_window.as_secs();
    if !subject.is_source || kept_s == 0 || kept_s >= window_s || managed::has_own_retention(facts) {
        return Vec::new();
    }
    let what = format!(
        "binlogs expire after {kept_s} s, which is less than the conflict_window of {window_s} s. After an \
         outage that outlasts the binlogs, Weft cannot read the changes that it missed"
    );
    let fix = format!("SET GLOBAL binlog_expire_logs_seconds = {window_s}; {PERSIST}");
    vec![Finding::warning("retention", &facts.instance, what, fix)]
}

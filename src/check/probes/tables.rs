//! Probes for the replicated tables of one instance: their keys, engines, triggers and foreign keys, and the
//! table cache.

use weft_core::capture::quoting::add_invisible_key;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::quote;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::resolver::is_comparable;

use super::{CheckedInstance, EXCLUDE, PERSIST};
use crate::check::facts::{KeyColumnFacts, TableFacts, Unordered};
use crate::check::finding::Finding;
use crate::config::{Channel, PlainRule};

/// The tables of a channel, with the channel.
fn chosen<'a>(subject: &'a CheckedInstance<'_>) -> impl Iterator<Item = (&'a Channel, &'a TableFacts)> {
    subject.channels.iter().flat_map(|&channel| {
        let filter = channel.tables_at(&subject.facts.instance);
        subject.facts.chosen(&filter).map(move |table| (channel, table))
    })
}

/// The tables whose rows a channel reads from this instance.
fn sent<'a>(subject: &'a CheckedInstance<'_>) -> impl Iterator<Item = (&'a Channel, &'a TableFacts)> {
    let reads_here =
        |channel: &Channel| channel.directions.iter().any(|one| one.from == subject.facts.instance);
    chosen(subject).filter(move |(channel, _)| reads_here(channel))
}

/// Checks that the table cache holds all of a channel's tables. Otherwise each batch reopens some, which
/// costs more than writing their rows.
pub(super) fn small_table_cache(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let Some(room) = facts.number("table_open_cache") else { return Vec::new() };
    // MySQL divides `table_open_cache` among its cache instances, and a session uses one. On MariaDB the
    // setting is per instance.
    let instances = match facts.dialect().flavour() {
        Flavour::MySql => facts.number("table_open_cache_instances").unwrap_or(1).max(1),
        Flavour::MariaDb => 1,
    };
    let writes_here = |channel: &&&Channel| channel.directions.iter().any(|one| one.to == facts.instance);
    let found = subject.channels.iter().filter(writes_here).filter_map(|channel| {
        let count = facts.chosen(&channel.tables_at(&facts.instance)).count() as u64;
        let what = format!(
            "the channel writes to {count} tables, but a connection can keep only {} open. The server must \
             reopen the others for every batch, which is slow",
            room / instances
        );
        let fix = format!("SET GLOBAL table_open_cache = {}; {PERSIST}", count * instances);
        let finding = Finding::warning("open-tables", &facts.instance, what, fix).of_channel(&channel.name);
        (room / instances < count).then_some(finding)
    });
    found.collect()
}

/// Primary key, engine, and keys that Weft must compare as the server does.
pub(super) fn keys_and_engines(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let instance = &subject.facts.instance;
    let mut findings = Vec::new();
    for (channel, table) in chosen(subject) {
        if !table.has_primary_key() {
            findings.push(keyless(instance, channel, table));
        }
        let mut found = |code, what: String, fix: String| {
            let finding = Finding::error(code, instance, what, fix).of_channel(&channel.name);
            findings.push(Finding { table: Some(table.name.to_string()), ..finding });
        };
        let name = table.name.quoted();
        if !table.transactional {
            let what = format!(
                "table {} uses the storage engine {}, which does not support transactions",
                table.name, table.engine
            );
            found("not-transactional", what, format!("ALTER TABLE {name} ENGINE = InnoDB"));
        }
        if channel.is_two_way() {
            for part in table.keys.iter().filter(|part| part.column.is_empty()) {
                let what = format!(
                    "key {} of table {} includes an expression. Its values are not in the binlog, so a \
                     two-way channel cannot resolve conflicts in this key",
                    part.key, table.name
                );
                let fix = format!(
                    "move the expression into an invisible generated column at all sites. The key then \
                     rejects the same rows, and the application does not see the column. Fill in the type, \
                     the expression and any other columns of the key: ALTER TABLE {name} ADD COLUMN {column} \
                     TYPE AS (EXPRESSION) STORED INVISIBLE, DROP KEY {key}, ADD UNIQUE KEY {key} ({column})",
                    key = quote(&part.key),
                    column = quote(&format!("{}_value", part.key))
                );
                found("prefix-key", what, fix);
            }
            let is_generated = |key: &&KeyColumnFacts| {
                table.columns.iter().any(|column| column.generated && column.name == key.column)
            };
            let leaves_out = subject.facts.dialect().leaves_generated_out();
            for column in table.keys.iter().filter(|_| leaves_out).filter(is_generated) {
                let what = format!(
                    "key {} of table {} includes the generated column {}, whose value this server does not \
                     write to the binlog for updates",
                    column.key, table.name, column.column
                );
                let fix = format!(
                    "redefine the key of {name} without generated columns, or replicate the table one way"
                );
                found("generated-key", what, fix);
            }
            if table.forbids_overlaps {
                let what = format!(
                    "table {} has a key with WITHOUT OVERLAPS, which Weft does not support in a two-way \
                     channel",
                    table.name
                );
                let fix =
                    format!("redefine the key of {name} on ordinary columns, or replicate the table one way");
                found("period-key", what, fix);
            }
        }
    }
    findings
}

/// For a table that has neither a primary key nor a unique key that serves as one.
fn keyless(instance: &str, channel: &Channel, table: &TableFacts) -> Finding {
    let consequence = match channel.rule {
        ConflictRule::None => {
            "Each updated or deleted row may need a scan of the table, and a repair cannot fix single rows"
        }
        ConflictRule::LastWriteWins => {
            "Inserts are replicated, but the first update or delete will put the table on hold"
        }
    };
    // A table can have only one such column.
    let statement = match table.columns.iter().find(|column| column.auto_increment) {
        Some(column) => {
            format!("ALTER TABLE {} ADD PRIMARY KEY ({})", table.name.quoted(), quote(&column.name))
        }
        None => add_invisible_key(&table.name),
    };
    let fix = format!(
        "{statement}; run this at one site only, while no running channel includes the table, and then copy the table to \
         the other sites (see docs/reference/keyless-tables.md)"
    );
    let what = format!("table {} has no primary key. {consequence}", table.name);
    Finding::warning("no-primary-key", instance, what, fix).of_channel(&channel.name)
}

/// Finds what a channel's patterns match but Weft cannot replicate: tables versioned by transaction id, and
/// sequences.
pub(super) fn left_out(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let (facts, instance) = (subject.facts, &subject.facts.instance);
    let by_transaction = chosen(subject).filter(|(_, table)| table.versioned_by_transaction);
    let by_transaction = by_transaction.map(|(channel, table)| {
        let what = format!(
            "table {} is system-versioned by transaction id (its row start and row end columns are \
             BIGINT), so the server logs its changes as statements instead of rows",
            table.name
        );
        let fix = format!(
            "ALTER TABLE {} DROP SYSTEM VERSIONING; then add versioning by timestamp. Alternatively, \
             {EXCLUDE}",
            table.name.quoted()
        );
        Finding::error("versioned-by-transaction", instance, what, fix).of_channel(&channel.name)
    });
    let sequences = subject.channels.iter().flat_map(|channel| {
        let case = facts.name_case();
        let filter = case.filter(channel.tables_at(instance));
        let sequences = facts.sequences.iter().filter(move |&name| filter.chooses(&case.name(name.clone())));
        sequences.map(|name| {
            let what = format!(
                "sequence {name} is not replicated. Each instance generates its own values, so two \
                 instances can generate the same value"
            );
            let fix = format!(
                "ALTER SEQUENCE {} INCREMENT BY 0; this makes the sequence follow auto_increment_increment \
                 and auto_increment_offset. To silence this warning, add \"!{name}\" to the channel's tables",
                name.quoted()
            );
            Finding::warning("sequence", instance, what, fix).of_channel(&channel.name)
        })
    });
    by_transaction.chain(sequences).collect()
}

/// Checks that the column by which a channel decides conflicts exists, and has an ordered type.
pub(super) fn deciding_columns(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (channel, table) in chosen(subject) {
        let Some(PlainRule::Column(name)) = channel.ruling.as_ref().map(|ruling| ruling.kind.plain()) else {
            continue;
        };
        let place = table.name.quoted();
        let column = table.columns.iter().find(|column| column.name == *name);
        let (code, what, fix) = match column {
            // The fix has two steps, because with one, each site would give the existing rows its own current
            // time.
            None => (
                "no-deciding-column",
                format!(
                    "table {} has no column {name}, which the channel uses to resolve conflicts",
                    table.name
                ),
                format!(
                    "ALTER TABLE {place} ADD COLUMN {0} TIMESTAMP(6) NULL; ALTER TABLE {place} MODIFY {0} \
                     TIMESTAMP(6) NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6); \
                     alternatively, {EXCLUDE}",
                    quote(name)
                ),
            ),
            Some(column) if !is_comparable(&column.column_type) => (
                "deciding-column-type",
                format!(
                    "column {name} of table {} has the type {}, but a column that resolves conflicts must \
                     be a number, a date or a time",
                    table.name, column.column_type
                ),
                "choose a column of such a type in the channel's column setting".to_owned(),
            ),
            Some(_) => continue,
        };
        let finding = Finding::error(code, &subject.facts.instance, what, fix);
        findings.push(finding.of_channel(&channel.name));
    }
    findings
}

/// A child and its parent that share no key: only `ordered` keeps them in order.
pub(super) fn unordered(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (channel, table) in sent(subject).filter(|(channel, _)| channel.consistency != Consistency::Ordered) {
        for Unordered { constraint, parent, why } in &table.unordered {
            let what = format!(
                "foreign key {constraint} of table {} cannot be used to order changes, because {why}. \
                 Child rows may become visible at the target before their parent rows in {parent}",
                table.name
            );
            let fix = "make the foreign key refer to a unique key with the same column types, or set consistency \
                 = \"ordered\" in the channel";
            let finding = Finding::warning("foreign-key", &subject.facts.instance, what, fix);
            findings.push(finding.of_channel(&channel.name));
        }
    }
    findings
}

pub(super) fn triggers(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    if !subject.is_target {
        return Vec::new();
    }
    let firing = chosen(subject).filter(|(_, table)| !table.triggers.is_empty());
    let found = firing.map(|(channel, table)| {
        let what = format!(
            "table {} has triggers ({}). They do not fire when Weft applies row events, because the rows \
             that they wrote at the source are replicated instead. They do fire when Weft applies rows as \
             SQL statements",
            table.name,
            table.triggers.join(", ")
        );
        let mut fix = "make sure that the channel includes the tables that the triggers write to".to_owned();
        // In a two-way channel, the application writes at this instance too, and needs its triggers there.
        if !channel.is_two_way() {
            fix += &format!(", or drop the triggers at {}", subject.facts.instance);
        }
        Finding::warning("triggers", &subject.facts.instance, what, fix).of_channel(&channel.name)
    });
    found.collect()
}

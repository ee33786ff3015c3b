//! Probes that compare the two ends of a direction: their clocks, packet limits, collations and table
//! definitions, and native replication between them.

use weft_core::capture::ddl::DdlPolicy;
use weft_core::capture::key::exact::values_hash_alike;
use weft_core::common::catalog::is_same_column;
use weft_core::common::tables::{TableName, may_be_chosen, quote};
use weft_core::transport::filter::transform::TableTransform;

use super::{CheckedDirection, PERSIST, transform};
use crate::check::facts::{ColumnFacts, InstanceFacts, TableFacts};
use crate::check::finding::Finding;
use crate::phrases::counted;

/// A greater clock difference is reported, in microseconds. MariaDB's event times are whole seconds.
const CLOCKS_APART_US: i64 = 1_000_000;
/// Differing tables that are named one by one; the rest is counted.
const NAMED_MAX: usize = 20;

/// One end replicates natively from the other: every change would come twice.
pub(super) fn native_circle(link: &CheckedDirection<'_>) -> Vec<Finding> {
    if !link.first {
        return Vec::new();
    }
    let ends = [(link.from, link.to), (link.to, link.from)];
    let circles = ends.into_iter().filter(|(replica, other)| replicates_from(replica, other));
    let found = circles.map(|(replica, other)| {
        let what = format!(
            "the server is a native replica of {}, and the channel connects the same two instances, so \
             changes would be applied twice",
            other.instance
        );
        let fix = replica.dialect().leave_replication();
        Finding::error("native-circle", &replica.instance, what, fix).of_channel(&link.channel.name)
    });
    found.collect()
}

fn replicates_from(replica: &InstanceFacts, other: &InstanceFacts) -> bool {
    let id = other.number("server_id");
    replica.native_sources.iter().flatten().any(|source| {
        let by_place = source.host.eq_ignore_ascii_case(&other.host) && source.port == other.port;
        let by_id = source.server_id != 0 && id == Some(u64::from(source.server_id));
        by_place || by_id
    })
}

pub(super) fn clocks_apart(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let apart = (link.from.clock_ahead_us - link.to.clock_ahead_us).abs();
    let unsure = link.from.clock_unsure_us + link.to.clock_unsure_us;
    if !link.first || apart <= CLOCKS_APART_US + unsure {
        return Vec::new();
    }
    let what = format!(
        "the server's clock differs by {} ms from the clock of {}. If a row is changed at both sites \
         within that time, the earlier change can win",
        apart / 1_000,
        link.to.instance
    );
    let fix = "synchronize the clocks of both machines with NTP";
    let finding = Finding::warning("clocks", &link.from.instance, what, fix);
    vec![finding.of_channel(&link.channel.name)]
}

/// A row that the source takes, or passes on, must fit the target's packets.
pub(super) fn packets(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let bytes = |facts: &InstanceFacts| facts.number("max_allowed_packet").unwrap_or(0);
    let largest = link.upstream.iter().copied().chain([link.from]).max_by_key(|facts| bytes(facts));
    let largest = largest.unwrap_or(link.from);
    let (from, to) = (bytes(largest), bytes(link.to));
    if to >= from {
        return Vec::new();
    }
    let what = format!(
        "the server's max_allowed_packet is {to} bytes, but it is {from} bytes at {}, so large rows from \
         that instance may not fit",
        largest.instance
    );
    let fix = format!("SET GLOBAL max_allowed_packet = {from}; {PERSIST}");
    let finding = Finding::error("max-allowed-packet", &link.to.instance, what, fix);
    vec![finding.of_channel(&link.channel.name)]
}

/// A `CREATE TABLE` without a collation takes its schema's, at each site.
pub(super) fn schemas_that_differ(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let CheckedDirection { channel, from, to, first, .. } = *link;
    if !first || channel.ddl != DdlPolicy::Replicate {
        return Vec::new();
    }
    let case = from.name_case();
    let tables = case.filter(channel.tables_at(&from.instance));
    // Also schemas without tables: that is how a new application starts.
    let schemas = from.schema_collations.iter().filter(|&(schema, collation)| {
        to.schema_collations.get(schema).is_some_and(|other| other != collation)
            && may_be_chosen(&tables, &case.name(TableName::new(schema.as_str(), "*")))
    });
    let differing = schemas.filter_map(|(schema, _)| {
        let of =
            |facts: &InstanceFacts| Some(facts.schema_collations.get(schema)?.replace("utf8_", "utf8mb3_"));
        let (theirs, own) = of(from).zip(of(to)).filter(|(theirs, own)| theirs != own)?;
        let what = format!(
            "the default collation of schema {schema} is {own} at {} but {theirs} at {}. New tables would \
             differ between the sites, and Weft may have to hold them",
            to.instance, from.instance
        );
        let set = |collation: &str| {
            let charset = collation.split('_').next().unwrap_or(collation);
            format!("ALTER DATABASE {} CHARACTER SET {charset} COLLATE {collation}", quote(schema))
        };
        let is_of_one_flavour = theirs.contains("_0900_") || theirs.contains("_uca1400_");
        let fix = match is_of_one_flavour && from.dialect().flavour() != to.dialect().flavour() {
            true => format!(
                "{}; run this at both sites, or choose another collation that both servers support",
                set("utf8mb4_general_ci")
            ),
            false => set(&theirs),
        };
        Some(Finding::warning("schema-differs", &to.instance, what, fix).of_channel(&channel.name))
    });
    differing.take(NAMED_MAX).collect()
}

/// Finds tables that are missing at the target, or are defined differently there and so are written as SQL.
/// In both cases, replication waits at the first row that does not fit.
pub(super) fn tables_that_differ(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let tables = link.channel.tables_at(&link.from.instance);
    let chosen = link.from.chosen(&tables);
    let transforms = link.transforms();
    let of = |table| differing(link, table, transforms.of(&table.name));
    let mut findings: Vec<Finding> = chosen.filter_map(of).collect();
    findings.sort_by_key(|finding| finding.level);
    let more = findings.len().saturating_sub(NAMED_MAX);
    findings.truncate(NAMED_MAX);
    if let (true, Some(last)) = (more > 0, findings.last_mut()) {
        last.what = format!("{} (tables that also differ but are not listed: {more})", last.what);
    }
    findings
}

fn differing(
    link: &CheckedDirection<'_>,
    table: &TableFacts,
    transform: Option<&TableTransform>,
) -> Option<Finding> {
    let instance = &link.to.instance;
    let renamed = transform.map(|transform| transform::as_at_target(table, transform));
    let table = renamed.as_ref().unwrap_or(table);
    let name = &table.name;
    let Some(there) = link.to.table(name) else {
        let what = format!("table {name} exists at {} but not at {instance}", link.from.instance);
        let waits = match link.channel.ddl {
            DdlPolicy::Stop => "stop the direction, and all its other tables will wait",
            DdlPolicy::Replicate | DdlPolicy::Ignore => "put the table on hold",
        };
        let fix = format!(
            "create the table with the definition that SHOW CREATE TABLE {} returns at {}, or add \
             \"!{name}\" to the channel's tables. Otherwise the first change to the table will {waits}",
            name.quoted(),
            link.from.instance
        );
        return (!link.channel.copies && link.to.lacks_table(name))
            .then(|| Finding::warning("no-table", instance, what, fix).of_channel(&link.channel.name));
    };
    if !same_primary_key(there, table) {
        let what = format!(
            "table {name} is not identified by the same key at {} and {instance}, so its rows cannot be applied",
            link.from.instance
        );
        let fix = format!(
            "use ALTER TABLE {} to give the table the same primary key at both sites. Without one, the first unique key on \
             NOT NULL columns counts",
            name.quoted()
        );
        return Some(Finding::error("key-differs", instance, what, fix).of_channel(&link.channel.name));
    }
    if let Some(column) = compared_otherwise(table, there).filter(|_| link.channel.is_two_way()) {
        let what = format!(
            "primary key column {column} of table {name} has a different type or collation at {} and \
             {instance}, so the sites would disagree about which changes affect the same row",
            link.from.instance
        );
        let fix = format!(
            "use ALTER TABLE {} to give the column the same type and collation at both sites",
            name.quoted()
        );
        return Some(Finding::error("key-differs", instance, what, fix).of_channel(&link.channel.name));
    }
    if link.from.dialect().flavour() != link.to.dialect().flavour() {
        // Between flavours, rows are always applied as SQL, so only the column names must match.
        return same_names(there, table).err().map(|column| {
            let what = format!(
                "the definition of table {name} differs between {} and {instance} ({column})",
                link.from.instance
            );
            let fix = format!(
                "use ALTER TABLE {} to give the table the same columns and primary key at both sites",
                name.quoted()
            );
            Finding::warning("table-differs", instance, what, fix).of_channel(&link.channel.name)
        });
    }
    let alike = |(own, theirs): (&ColumnFacts, &ColumnFacts)| {
        let masked = transform.is_some_and(|transform| transform.mask(&own.name).is_some());
        own == theirs || (masked && own.name == theirs.name)
    };
    let same_columns =
        there.columns.len() == table.columns.len() && table.columns.iter().zip(&there.columns).all(alike);
    if same_columns {
        return None;
    }
    let column = differing_column(table, there);
    let what = format!(
        "the definition of table {name} differs between {} and {instance} ({column}). Its rows are applied \
         as SQL statements, which is slower and fires triggers",
        link.from.instance
    );
    let fix =
        format!("use ALTER TABLE {} to give the table the same definition at both sites", name.quoted());
    Some(Finding::warning("table-differs", instance, what, fix).of_channel(&link.channel.name))
}

/// The first column of both primary keys whose values the two servers do not distinguish alike.
fn compared_otherwise<'a>(here: &'a TableFacts, there: &TableFacts) -> Option<&'a str> {
    let key = |table: &'a TableFacts| table.keys.iter().filter(|column| column.key == "PRIMARY");
    key(here).map(|column| column.column.as_str()).find(|column| {
        let both = kind_of(here, column).zip(kind_of(there, column));
        both.is_some_and(|(here, there)| !values_hash_alike(here, there))
    })
}

/// Type and collation of a column in the primary key.
fn kind_of<'a>(table: &'a TableFacts, column: &str) -> Option<(&'a str, Option<u16>)> {
    let in_key = table.keys.iter().find(|key| key.key == "PRIMARY" && key.column == column)?;
    let facts = table.columns.iter().find(|own| own.name == column)?;
    Some((&facts.column_type, in_key.collation.as_ref().map(|collation| collation.id)))
}

/// # Errors
/// The first column that only one of them has.
fn same_names(a: &TableFacts, b: &TableFacts) -> Result<(), String> {
    let lacks = |of: &TableFacts, column: &str| !of.columns.iter().any(|other| other.name == column);
    let pairs = [(a, b), (b, a)];
    let alone = pairs.iter().find_map(|(one, other)| {
        one.columns.iter().map(|column| &column.name).find(|name| lacks(other, name))
    });
    alone.map_or(Ok(()), |name| Err(format!("column {name} exists at only one of them")))
}

/// Between the flavours no row can be replayed: a trigger fires for each.
pub(super) fn flavours(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let (from, to) = (link.from.dialect().flavour(), link.to.dialect().flavour());
    let tables = link.channel.tables_at(&link.to.instance);
    let chosen = link.to.chosen(&tables);
    let firing: Vec<&TableFacts> = chosen.filter(|table| !table.triggers.is_empty()).collect();
    let Some(first) = firing.first().filter(|_| from != to) else { return Vec::new() };
    let what = format!(
        "rows from {from} are applied to {to} as SQL statements, which fires triggers. This affects {}, \
         such as {}",
        counted(firing.len(), "table"),
        first.name
    );
    let fix = format!(
        "drop the triggers at {}, or exclude the tables that they write to from the channel",
        link.to.instance
    );
    vec![Finding::warning("flavours", &link.to.instance, what, fix).of_channel(&link.channel.name)]
}

fn same_primary_key(a: &TableFacts, b: &TableFacts) -> bool {
    let columns = |table: &TableFacts| -> Vec<String> {
        let own = table.keys.iter().filter(|column| column.key == "PRIMARY");
        own.map(|column| column.column.clone()).collect()
    };
    let (a, b) = (columns(a), columns(b));
    a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| is_same_column(a, b))
}

/// The first difference between two tables' columns.
fn differing_column(a: &TableFacts, b: &TableFacts) -> String {
    let pair = a.columns.iter().zip(&b.columns).find(|(x, y)| x != y);
    match pair {
        Some((x, y)) if x.name == y.name => format!("column {} is defined differently", x.name),
        Some((x, y)) => format!("the target has column {} where the source has {}", y.name, x.name),
        None => {
            format!("the target has {} columns and the source has {}", b.columns.len(), a.columns.len())
        }
    }
}

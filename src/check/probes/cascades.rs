//! Probes for foreign keys with `CASCADE` or `SET NULL`, on servers that do not log the rows which those
//! change.

use weft_core::capture::quoting::add_invisible_key;
use weft_core::common::catalog::is_same_column;
use weft_core::common::tables::TableFilter;
use weft_core::transport::cascade::{CascadeKey, KeyMismatch, mismatches};
use weft_core::transport::filter::transform::Transforms;

use super::{CheckedDirection, CheckedInstance};
use crate::check::facts::{InstanceFacts, KeyColumnFacts, TableFacts};
use crate::check::finding::Finding;
use crate::config::Feed;

/// The cascades at an end of a two-way channel.
pub(super) fn two_way(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for channel in subject.channels.iter().filter(|channel| channel.is_two_way()) {
        let found = into_two_way(subject.facts, &channel.tables_at(&subject.facts.instance));
        findings.extend(found.into_iter().map(|finding| finding.of_channel(&channel.name)));
    }
    findings
}

/// The cascades that a direction's target cannot carry out as its source does.
pub(super) fn unrepeatable(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let tables = link.from.name_case().filter(link.channel.tables_at(&link.from.instance));
    // The other direction has compared the keys already.
    let is_compared = link.channel.is_two_way() && !link.first && !link.to.logs_cascades();
    let found: Vec<Finding> = if link.from.logs_cascades() || is_compared {
        Vec::new()
    } else {
        let transforms = link.transforms();
        link.from.chosen(&tables).flat_map(|table| of_table(link, (&tables, &transforms), table)).collect()
    };
    let one_sided = if link.channel.is_two_way() { one_sided_keys(link, &tables) } else { Vec::new() };
    found.into_iter().chain(one_sided).map(|finding| finding.of_channel(&link.channel.name)).collect()
}

/// The keys without an action that the source of a direction has, and its target lacks.
fn one_sided_keys(link: &CheckedDirection<'_>, tables: &TableFilter) -> Vec<Finding> {
    let (source, target, transforms) = (&link.from.instance, &link.to.instance, link.transforms());
    let mut findings = Vec::new();
    for key in link.from.chosen(tables).flat_map(|table| table.restricting_keys.iter().flatten()) {
        let wanted = [transforms.key_at_target(key)];
        let at_target = link.to.table(&link.to.name_case().name(wanted[0].child.clone()));
        let Some(own) = at_target.and_then(|table| table.restricting_keys.as_ref()) else { continue };
        let lacking =
            mismatches(&wanted, own).into_iter().find(|one| matches!(one, KeyMismatch::OnlyAtSource(_)));
        if let Some(mismatch) = lacking.filter(|_| tables.chooses(&key.parent)) {
            let what = format!(
                "{source} has foreign key {} of table {}, but {target} has no such key. If an application at {target} deletes \
                 a parent that has children, Weft undoes that delete",
                key.name, key.child
            );
            findings.push(Finding::warning("cascade", target, what, mismatch.fix()));
        }
    }
    findings
}

/// The unlogged cascades that a two-way channel cannot correct.
fn into_two_way(facts: &InstanceFacts, tables: &TableFilter) -> Vec<Finding> {
    let mut findings = Vec::new();
    for table in facts.chosen(tables).filter(|_| !facts.logs_cascades()) {
        for key in &table.cascade_keys {
            let of_key =
                format!("foreign key {} of table {} has {}", key.name, key.child, key.rules().join(" "));
            let mut refuse = |what: String, fix: String| {
                findings.push(Finding::error("cascade", &facts.instance, what, fix))
            };
            if let Some((what, fix)) = key.two_way_obstacle() {
                refuse(what, fix.to_owned());
            }
            if facts.table(&key.parent).is_some_and(|parent| !is_unique(parent, &key.parent_columns)) {
                let what = format!(
                    "{of_key}, and refers to columns of {} that are not unique. The sites of a two-way channel cannot agree on \
                     which parent a child belongs to",
                    key.parent
                );
                refuse(what, "add a unique key on those columns if their values are unique, or replicate these tables one way".to_owned());
            }
            if table.keys.is_empty() {
                let what = format!(
                    "{of_key}, but that table has no primary key. The sites of a two-way channel cannot agree on which rows a cascade changes"
                );
                refuse(what, add_invisible_key(&table.name));
            }
        }
    }
    findings
}

/// Whether all columns of some unique key of the table are among these.
fn is_unique(table: &TableFacts, columns: &[String]) -> bool {
    let is_among = |part: &KeyColumnFacts| columns.iter().any(|name| is_same_column(name, &part.column));
    table.keys.iter().any(|one| table.keys.iter().filter(|part| part.key == one.key).all(is_among))
}

fn of_table(
    link: &CheckedDirection<'_>,
    (tables, transforms): (&TableFilter, &Transforms),
    table: &TableFacts,
) -> Vec<Finding> {
    let (source, target) = (&link.from.instance, &link.to.instance);
    let into = transforms.of(&table.name).map_or(&table.name, |transform| transform.target());
    let at_target = link.to.table(&link.to.name_case().name(into.clone())).or_else(|| link.to.table(into));
    if let Some(finding) = old_node(source, table).or_else(|| old_node(target, at_target?)) {
        return vec![finding];
    }
    let obstacles = table.cascade_keys.iter().filter_map(|key| {
        let obstacle = transforms.obstacle_to(key, tables.chooses(&key.parent))?;
        Some(Finding::error("cascade", source, obstacle.what(key), obstacle.fix(key)))
    });
    let obstacles: Vec<Finding> = obstacles.collect();
    // A copy creates a missing table with the source's keys.
    let Some(at_target) = at_target.filter(|_| obstacles.is_empty()) else { return obstacles };
    let wanted: Vec<CascadeKey> =
        table.cascade_keys.iter().map(|key| transforms.key_at_target(key)).collect();
    // No delete is replicated for a parent table that is outside the channel.
    let brought = link.to.name_case().filter(link.channel.tables_at(target));
    let acting: Vec<CascadeKey> =
        at_target.cascade_keys.iter().filter(|key| brought.chooses(&key.parent)).cloned().collect();
    let found = mismatches(&wanted, &acting).into_iter();
    found
        .map(|mismatch| Finding::error("cascade", target, mismatch.what(source, target), mismatch.fix()))
        .collect()
}

/// A node of an earlier release reports only that a table has cascades, and cannot replicate them.
fn old_node(instance: &str, table: &TableFacts) -> Option<Finding> {
    (table.cascade_keys.is_empty() && !table.cascades.is_empty()).then(|| {
        let what = format!(
            "table {} has a cascading foreign key, and the node that serves {instance} runs an earlier release, which \
             cannot replicate cascades that are not logged",
            table.name
        );
        Finding::error("cascade", instance, what, "upgrade all nodes")
    })
}

/// What the readers of a feed must know of one of its tables.
pub(super) fn of_feed(facts: &InstanceFacts, feed: &Feed, table: &TableFacts) -> Vec<Finding> {
    if table.cascades.is_empty() || facts.logs_cascades() {
        return Vec::new();
    }
    let tables = facts.name_case().filter(feed.tables.clone());
    let of_key = |key: &CascadeKey| match feed.transforms.obstacle_to(key, tables.chooses(&key.parent)) {
        Some(obstacle) => {
            let what = format!("feed {}: {}", feed.name, obstacle.what(key));
            Finding::error("cascade", &facts.instance, what, obstacle.fix(key))
        }
        None => {
            let what = format!(
                "feed {}: foreign key {} of table {} has {}, and the server does not log the rows that this changes. \
                 They get no lines, and the line of their parent has \"unlogged_cascade\": true",
                feed.name,
                key.name,
                key.child,
                key.rules().join(" ")
            );
            let fix = "have the readers apply the foreign key's action, or read the feed from the target of a one-way \
                       channel, whose binlog has every cascaded row";
            Finding::warning("cascade", &facts.instance, what, fix)
        }
    };
    table.cascade_keys.iter().map(of_key).chain(old_node(&facts.instance, table)).collect()
}

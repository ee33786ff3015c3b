//! Chooses the time zone in which a target runs a DDL statement.
//!
//! The binlog records a zone only if the statement used one. A conversion of a TIMESTAMP uses none if the
//! source has no values in the column, and a tool's run ends in a `RENAME`. The target may have values all
//! the same. The source converts values that reach it later in its server's zone, as the tools do, so the
//! target uses that zone too.

use serde::{Deserialize, Serialize};

use super::column_edit::{ColumnEdit, EditKind, TableEdit};
use super::statement::SchemaChange;
use crate::common::catalog::is_same_column;

const SYSTEM: &str = "SYSTEM";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerZones {
    /// The time zone with which the server's sessions start.
    pub default_zone: String,
    /// The offset of the server's `SYSTEM` zone at the statement's time, such as `+08:00`.
    pub system_offset: String,
}

/// A zone that must be looked up at the source's server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceZone {
    System,
    Default,
}

impl SourceZone {
    /// The zone that a statement needs, given the TIMESTAMP columns of the target's table. Returns `None` if
    /// the `logged` zone is enough.
    pub fn needed(change: &SchemaChange, logged: Option<&str>, timestamps: &[String]) -> Option<SourceZone> {
        match logged {
            Some(zone) => (zone == SYSTEM).then_some(SourceZone::System),
            None => may_use_zone(change, timestamps).then_some(SourceZone::Default),
        }
    }

    /// The name of the zone for the target's server.
    pub fn name<'a>(self, source: &'a ServerZones, target: &ServerZones) -> &'a str {
        match self {
            SourceZone::Default if source.default_zone != SYSTEM => &source.default_zone,
            // Prefer `SYSTEM`, because a fixed offset has no daylight saving time.
            _ if source.system_offset == target.system_offset => SYSTEM,
            _ => &source.system_offset,
        }
    }
}

fn may_use_zone(change: &SchemaChange, timestamps: &[String]) -> bool {
    let Some((_, TableEdit::Alter(edits))) = TableEdit::read(&change.ddl.schema, &change.ddl.statement)
    else {
        return false;
    };
    edits.iter().any(|ColumnEdit { name, kind, .. }| {
        let was = timestamps.iter().any(|one| is_same_column(one, name));
        let (becomes, converts) = match kind {
            EditKind::Add { type_name: Some(type_name), .. } => (type_name == "timestamp", false),
            EditKind::Change { definition: Some(new), .. } => (new.type_name == "timestamp", true),
            _ => return false,
        };
        // A default is also read in a zone, which the binlog records except for a tool's run.
        converts && was != becomes || becomes && change.tool().is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};

    /// Of a table whose column `zoned` is a TIMESTAMP.
    fn needed(clauses: &str, logged: Option<&str>) -> Option<SourceZone> {
        let Statement::Ddl(ddl) = classify("shop", &format!("ALTER TABLE t {clauses}")) else {
            panic!("{clauses} alters a table")
        };
        SourceZone::needed(&SchemaChange::read(ddl), logged, &["Zoned".to_owned()])
    }

    #[test]
    fn what_converts_a_timestamp_has_the_default_of_the_source_unless_it_names_a_zone() {
        for clauses in [
            "MODIFY plain TIMESTAMP NULL",
            "ADD other INT, CHANGE zoned day DATE",
            "MODIFY COLUMN IF EXISTS zoned VARCHAR(19)",
            "/* by gh-ost */ ADD other TIMESTAMP DEFAULT '2024-02-03'",
            "/* by gh-ost */ MODIFY zoned TIMESTAMP DEFAULT '2024-02-03'",
        ] {
            assert_eq!(needed(clauses, None), Some(SourceZone::Default), "{clauses}");
            assert_eq!(needed(clauses, Some("+08:00")), None, "{clauses}");
            assert_eq!(needed(clauses, Some(SYSTEM)), Some(SourceZone::System), "{clauses}");
        }
    }

    /// They run while the source's server is down, or has a zone that the target's does not know.
    #[test]
    fn other_statements_need_none() {
        for clauses in [
            "MODIFY plain DATETIME(6)",
            "MODIFY zoned TIMESTAMP(6) NULL",
            "ADD other TIMESTAMP NULL",
            "RENAME COLUMN zoned TO other",
            "DROP zoned",
            "/* by gh-ost */ MODIFY n BIGINT",
        ] {
            assert_eq!(needed(clauses, None), None, "{clauses}");
        }
    }

    #[test]
    fn the_zone_of_the_sources_machine_is_an_offset_where_the_targets_has_another() {
        let zones = |default: &str, offset: &str| ServerZones {
            default_zone: default.to_owned(),
            system_offset: offset.to_owned(),
        };
        for (zone, source, name) in [
            (SourceZone::Default, zones("Europe/Paris", "+00:00"), "Europe/Paris"),
            (SourceZone::Default, zones(SYSTEM, "+08:00"), SYSTEM),
            (SourceZone::Default, zones(SYSTEM, "+01:00"), "+01:00"),
            (SourceZone::System, zones("Europe/Paris", "+08:00"), SYSTEM),
            (SourceZone::System, zones("Europe/Paris", "+01:00"), "+01:00"),
        ] {
            assert_eq!(zone.name(&source, &zones("-03:30", "+08:00")), name, "{zone:?} of {source:?}");
        }
    }
}

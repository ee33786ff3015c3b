//! The definitions of views, triggers, routines and events as a server reports them. They are used to compare
//! two servers, and to create the objects at a target.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::scope::carries;
use super::statement::{ObjectStatement, ObjectVerb};
use super::trigger::ReplayedTable;
use super::{ObjectKind, StoredObject};
use crate::capture::binlog::settings::{SessionCollations, SessionSettings, sql_mode_bits};
use crate::common::flavour::Flavour;
use crate::common::tables::{NameCase, TableFilter, TableName};
use crate::common::time::Micros;

/// The parts that MySQL and MariaDB show differently for one and the same statement.
const OF_ONE_FLAVOUR: [&str; 6] = ["query", "columns", "algorithm", "parameters", "sql_mode", "collation"];
const UTF8MB4_GENERAL_CI: u16 = 45;

/// A request to a server for the definitions of objects.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ObjectRequest {
    pub objects: Vec<StoredObject>,
    /// Whether to also return the statements that create the objects.
    pub prints: bool,
    /// Tables that are to get triggers.
    pub tables: Vec<TableName>,
}

/// The server's reply. Objects that do not exist are omitted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ObjectListing {
    pub flavour: Flavour,
    pub ignores_case: bool,
    /// The default collation of the first object's schema.
    pub schema_collation: Option<String>,
    /// In an order in which they can be created, apart from views that use each other.
    pub definitions: Vec<ObjectDefinition>,
    pub tables: Vec<ReplayedTable>,
}

/// An object as `information_schema` shows it, without what may differ between sites: its times, and an event's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectDefinition {
    pub object: StoredObject,
    /// The table of a trigger.
    pub table: Option<TableName>,
    /// The attributes of the object, under the names that users see.
    pub parts: BTreeMap<String, String>,
    pub printed: Option<PrintedObject>,
}

/// What `SHOW CREATE` returns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrintedObject {
    pub statement: String,
    pub sql_mode: String,
    /// The time zone of an event.
    pub time_zone: Option<String>,
    /// The ids of a collation of `character_set_client`, and of `collation_connection`.
    pub collations: (u16, u16),
}

impl ObjectListing {
    /// The objects that belong to a channel with these tables.
    fn carried(&self, tables: &TableFilter) -> Vec<&ObjectDefinition> {
        let tables = NameCase::of_setting(self.ignores_case.into()).filter(tables.clone());
        self.definitions.iter().filter(|one| carries(&tables, &one.object, one.table.as_ref())).collect()
    }

    /// Whether it has a trigger of a table that is not the channel's.
    pub fn has_foreign_trigger(&self, tables: &TableFilter) -> bool {
        let carried = self.carried(tables);
        self.definitions.iter().any(|one| one.table.is_some() && !carried.contains(&one))
    }

    /// The channel's objects that the target lacks.
    pub fn missing_at(&self, target: &ObjectListing, tables: &TableFilter) -> Vec<&ObjectDefinition> {
        let key = |one: &ObjectDefinition| match one.object.kind {
            ObjectKind::View | ObjectKind::Trigger if !target.ignores_case => one.object.clone(),
            _ => one.object.in_lower_case(),
        };
        let present: BTreeSet<StoredObject> = target.definitions.iter().map(key).collect();
        self.carried(tables).into_iter().filter(|one| !present.contains(&key(one))).collect()
    }

    /// Whether two replies to the same request prove that the objects are the same.
    pub fn has_same_objects(&self, other: &ObjectListing) -> bool {
        self.definitions == other.definitions && !self.definitions.iter().any(ObjectDefinition::is_hidden)
    }

    /// Changes whenever a definition does.
    pub fn digest(&self) -> String {
        let parts: Vec<_> = self.definitions.iter().map(|one| (one.object.to_string(), &one.parts)).collect();
        let text = serde_json::json!(parts).to_string();
        format!("{:016x}", xxhash_rust::xxh3::xxh3_64(text.as_bytes()))
    }
}

impl ObjectDefinition {
    /// Servers list an object without its text to an account that may not read it.
    pub fn is_hidden(&self) -> bool {
        ["query", "body"].iter().any(|part| self.parts.get(*part).is_some_and(String::is_empty))
    }

    /// The statement that creates it elsewhere, and the settings of the session that created it.
    ///
    /// # Errors
    /// Why it cannot be created elsewhere, as a clause that follows "because".
    pub fn creation(&self, flavour: Flavour) -> Result<(ObjectStatement, SessionSettings), &'static str> {
        let printed = self.printed.as_ref().ok_or("SHOW CREATE does not return its definition")?;
        let (mut client, connection) = printed.collations;
        // Unlike the other objects, a view is printed in one character set throughout.
        if self.object.kind == ObjectKind::View && !printed.statement.is_ascii() {
            client = UTF8MB4_GENERAL_CI;
        }
        let settings = SessionSettings {
            sql_mode: sql_mode_bits(&printed.sql_mode).ok_or("its sql_mode is unknown to Weft")?,
            time_zone: printed.time_zone.clone(),
            collations: Some(SessionCollations { client, connection, server: connection }),
            ..SessionSettings::plain(flavour, Micros::ZERO)
        };
        let statement = ObjectStatement::read(&self.object.name.schema, &printed.statement, Some(&settings));
        let is_it = |statement: &ObjectStatement| {
            statement.verb == ObjectVerb::Create
                && statement.objects.iter().map(StoredObject::in_lower_case).eq([self.object.in_lower_case()])
        };
        match statement {
            Some(ObjectStatement { obstacle: Some(why), .. } | ObjectStatement { doubt: Some(why), .. }) => {
                Err(why)
            }
            Some(statement) if is_it(&statement) => Ok((statement, settings)),
            _ => Err("Weft cannot read the definition that SHOW CREATE returns"),
        }
    }
}

/// How an object differs between a left and a right side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectDifference {
    OnlyLeft,
    OnlyRight,
    Parts(Vec<String>),
    /// It is not known, because a side does not show the text.
    Hidden,
}

/// The objects that are not the same at both sides.
pub fn differences(
    left: &[ObjectDefinition],
    right: &[ObjectDefinition],
    is_one_flavour: bool,
) -> Vec<(StoredObject, ObjectDifference)> {
    fn by_name(all: &[ObjectDefinition]) -> BTreeMap<&StoredObject, &ObjectDefinition> {
        all.iter().map(|one| (&one.object, one)).collect()
    }
    let (left, right) = (by_name(left), by_name(right));
    let compare = |object: &StoredObject| {
        let difference = match (left.get(object), right.get(object)) {
            (Some(left), Some(right)) if left.is_hidden() || right.is_hidden() => ObjectDifference::Hidden,
            (Some(left), Some(right)) => {
                let mut parts: Vec<String> = left.parts.keys().cloned().collect();
                parts.retain(|part| is_one_flavour || !OF_ONE_FLAVOUR.contains(&part.as_str()));
                parts.retain(|part| left.parts.get(part) != right.parts.get(part));
                (!parts.is_empty()).then_some(ObjectDifference::Parts(parts))?
            }
            (Some(_), None) => ObjectDifference::OnlyLeft,
            (None, _) => ObjectDifference::OnlyRight,
        };
        Some((object.clone(), difference))
    };
    let all: BTreeSet<&StoredObject> = left.keys().chain(right.keys()).copied().collect();
    all.into_iter().filter_map(compare).collect()
}

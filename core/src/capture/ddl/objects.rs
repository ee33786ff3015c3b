//! Replicates stored objects, which are views, triggers, stored routines and events, for channels with
//! `stored_objects = true`.
//!
//! Their statements are handled like other DDL. In a held-table queue and in a copy, all objects of a schema
//! share [one name](TableName::stored_objects_of), so that they stay in order.
//!
//! | file | contents |
//! |---|---|
//! | `scope` | which objects belong to a channel |
//! | `statement` | parses a statement, and builds the text that a target runs |
//! | `signature` | where a statement first ran |
//! | `history` | whether the target has changed the same object at the same time |
//! | `definition` | the definitions of objects on a server, and how they differ between two servers |
//! | `trigger` | whether a trigger would fire a second time at the target |

pub mod definition;
pub mod history;
pub mod scope;
pub mod signature;
pub mod statement;
#[cfg(test)]
mod tests;
pub mod trigger;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::common::tables::{NameCase, TableName};

/// In the order in which a copy creates them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectKind {
    Function,
    Procedure,
    View,
    Event,
    Trigger,
}

impl ObjectKind {
    pub const ALL: [ObjectKind; 5] = [
        ObjectKind::Function,
        ObjectKind::Procedure,
        ObjectKind::View,
        ObjectKind::Event,
        ObjectKind::Trigger,
    ];

    pub const fn keyword(self) -> &'static str {
        match self {
            ObjectKind::Function => "FUNCTION",
            ObjectKind::Procedure => "PROCEDURE",
            ObjectKind::View => "VIEW",
            ObjectKind::Event => "EVENT",
            ObjectKind::Trigger => "TRIGGER",
        }
    }

    pub const fn is_routine(self) -> bool {
        matches!(self, ObjectKind::Function | ObjectKind::Procedure)
    }
}

/// Identifies an object. In a request, the name `*` stands for all objects of that kind in the schema.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoredObject {
    pub kind: ObjectKind,
    pub name: TableName,
}

impl StoredObject {
    pub fn in_lower_case(&self) -> StoredObject {
        StoredObject { kind: self.kind, name: NameCase::Ignored.name(self.name.clone()) }
    }
}

impl fmt::Display for StoredObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.keyword().to_lowercase(), self.name)
    }
}

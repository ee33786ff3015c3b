//! The facts that the servers report for deciding about a DDL statement: the current state of its tables, and
//! why the target refused it.

use serde::{Deserialize, Serialize};

use crate::capture::ddl::history::Precedent;
use crate::capture::ddl::time_zone::ServerZones;
use crate::transport::cascade::CascadeKey;

/// A table as a server has it now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableAtServer {
    /// A digest of its definition without its name and its `AUTO_INCREMENT` counter. None if the table does not exist.
    pub definition: Option<String>,
    /// The columns of its primary key, and whether each has a collation.
    pub key: Vec<(String, bool)>,
    /// Its TIMESTAMP columns.
    pub timestamps: Vec<String>,
    pub zones: ServerZones,
    /// Its cascading foreign keys. None if the server logs cascades, or if a node of an earlier release has replied.
    #[serde(default)]
    pub unlogged_cascades: Option<Vec<CascadeKey>>,
}

/// The state of a statement's tables at the target, before the statement runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablesAtTarget {
    /// The first of the tables.
    pub first: TableAtServer,
    /// The digests of all their definitions, as they are stored in the statement's record.
    pub definitions: String,
    pub precedent: Precedent,
}

impl TablesAtTarget {
    /// The `precedent` must be read after the `looks`, so that it includes every statement that they reflect.
    pub fn new(looks: Vec<TableAtServer>, precedent: Precedent) -> TablesAtTarget {
        let definitions = looks.iter().map(|look| look.definition.as_deref().unwrap_or("-"));
        let definitions = definitions.collect::<Vec<_>>().join(" ");
        TablesAtTarget { first: looks.into_iter().next().unwrap_or_default(), definitions, precedent }
    }
}

/// Why the server did not run a statement, with its error message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementRefusal {
    /// Several rows have the same value in a new unique key.
    Duplicates(String),
    /// What the statement adds exists already, or what it changes or drops does not exist.
    OtherShape(String),
    /// Another session has a lock on one of its tables.
    InUse(String),
    /// It cannot run with `LOCK=NONE`.
    WouldLock(String),
    Other(String),
}

impl StatementRefusal {
    pub fn into_text(self) -> String {
        let (StatementRefusal::Duplicates(text)
        | StatementRefusal::OtherShape(text)
        | StatementRefusal::InUse(text)
        | StatementRefusal::WouldLock(text)
        | StatementRefusal::Other(text)) = self;
        text
    }

    /// Whether a substitute is tried next. A lock goes away by itself, so the original statement is tried again later.
    pub fn allows_substitute(&self) -> bool {
        !matches!(self, StatementRefusal::InUse(_))
    }
}

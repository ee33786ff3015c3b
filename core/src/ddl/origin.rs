//! Where a statement was run first.
//!
//! A statement is in no transaction, so no mark can go with it. Weft signs the text instead, which every binlog keeps,
//! that of a native replica too: `/* weft from-1a2b3c4d-00001-… */ ALTER TABLE …`. Servers log `DROP TABLE` in words of
//! their own, without comments: there the signature is the name of a table in the schema `weft` that is dropped if it
//! exists, and never does. So whoever reads a statement knows its origin from it alone, wherever reading began.

use std::fmt;
use std::str::FromStr;

use crate::instance::InstanceId;
use crate::scn::Scn;
use crate::tables::{TableName, WEFT_SCHEMA};
use crate::transaction::Ddl;

const SIGNED: &str = "/* weft ";

/// Stands before what a copy runs at its target, where the source's table is so already.
pub const OF_A_COPY: &str = "/* weft copy */ ";

/// Names a statement at all sites: the instance where a person ran it, and its SCN there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatementId {
    pub origin: InstanceId,
    pub scn: Scn,
}

impl StatementId {
    /// None: a person ran it where it was logged.
    pub fn signed(ddl: &Ddl) -> Option<StatementId> {
        let mut dropped =
            ddl.tables.iter().filter(|name| name.schema == WEFT_SCHEMA).map(|name| &*name.table);
        StatementId::in_comment(&ddl.statement)
            .or_else(|| dropped.find_map(|signature| signature.parse().ok()))
    }

    /// The signature that the statement begins with.
    pub fn in_comment(statement: &str) -> Option<StatementId> {
        statement.strip_prefix(SIGNED)?.split(' ').next()?.parse().ok()
    }

    /// The statement under this signature, in the place of any that it had.
    pub fn sign(self, statement: &str) -> String {
        let signed = statement.strip_prefix(SIGNED).and_then(|rest| rest.split_once("*/ "));
        format!("{SIGNED}{self} */ {}", signed.map_or(statement, |(_, text)| text))
    }

    /// Drops the tables, under this signature.
    pub(super) fn dropping(self, tables: &[TableName]) -> String {
        let signature = TableName::new(WEFT_SCHEMA, self.to_string());
        let names: Vec<String> = tables.iter().chain([&signature]).map(TableName::quoted).collect();
        format!("DROP TABLE IF EXISTS {}", names.join(", "))
    }
}

impl fmt::Display for StatementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "from-{:08x}-{}", self.origin.0, self.scn)
    }
}

impl FromStr for StatementId {
    type Err = ();

    fn from_str(text: &str) -> Result<StatementId, ()> {
        let (origin, scn) = text.strip_prefix("from-").and_then(|rest| rest.split_once('-')).ok_or(())?;
        let origin = InstanceId(u32::from_str_radix(origin, 16).map_err(drop)?);
        Ok(StatementId { origin, scn: scn.parse().map_err(drop)? })
    }
}

//! Signs replicated DDL statements with the instance and SCN where they first ran, so that they do not loop
//! between sites.
//!
//! DDL runs outside any transaction, so no mark can accompany it. Weft signs the text instead, which every
//! binlog keeps, including that of a native replica: `/* weft from-1a2b3c4d-00001-… */ ALTER TABLE …`.
//! Servers rewrite `DROP TABLE` without its comments, so there the signature is the name of a nonexistent
//! table in the schema `weft` that is dropped too. Any reader thus knows a statement's origin from the
//! statement alone.

use std::fmt;
use std::str::FromStr;

use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{TableName, WEFT_SCHEMA};
use crate::common::transaction::Ddl;

const SIGNED: &str = "/* weft ";

/// The prefix of statements that a copy runs at its target. The source's table already has that definition.
pub const OF_A_COPY: &str = "/* weft copy */ ";

/// Identifies a statement at all sites: the instance where a user ran it, and its SCN there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatementId {
    pub origin: InstanceId,
    pub scn: Scn,
}

impl StatementId {
    /// The statement's signature, or `None` if a user ran it where it was logged.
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

    /// Returns the statement with this signature, which replaces any existing one.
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

//! Finds the helper tables of gh-ost and pt-online-schema-change among the tables that a server lists.
//!
//! Copies, repairs and comparisons leave helper tables out. The binlog tells how a table was made, but a tool may have run
//! before the binlog was first read. Then only the name is left to go by.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{HelperTables, Tool, ToolStep};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::SqlTokens;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::DdlKind;

/// The tools shorten the real table's name to stay within this.
const NAME_CHARS_MAX: usize = 64;
/// The length of the time that `gh-ost --timestamp-old-table` puts into a name.
const TIMESTAMP_DIGITS: usize = 14;

/// What an instance's binlog says about tables whose names begin with an underscore. The default knows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelperFinder {
    /// A tool made these.
    helpers: BTreeSet<TableName>,
    /// A user created these under their present names.
    ordinary: BTreeSet<TableName>,
}

impl HelperFinder {
    pub fn of<E: Borrow<CatalogEntry>>(catalog: &[E], case: NameCase) -> HelperFinder {
        let (mut tools, mut ordinary) = (HelperTables { case, ..HelperTables::default() }, BTreeSet::new());
        for entry in catalog.iter().map(Borrow::borrow) {
            let CatalogItem::Ddl { schema, statement } = &entry.what else { continue };
            let Statement::Ddl(ddl) = classify(schema, statement) else { continue };
            let (step, mut tokens) = (tools.take(&ddl), SqlTokens::new(statement));
            let named = ddl.tables.iter().map(|name| case.name(name.clone()));
            if step == ToolStep::None && tokens.accept("CREATE") && tokens.any(|token| token.is("TABLE")) {
                ordinary.extend(named.filter(|name| name.table.starts_with('_')));
            } else if ddl.kind == DdlKind::Destructive && !tokens.accept("TRUNCATE") {
                named.for_each(|name| _ = ordinary.remove(&name));
            }
        }
        let proven = tools.helpers.into_iter().filter(|(_, helper)| helper.is_proven);
        HelperFinder { helpers: proven.map(|(name, _)| name).collect(), ordinary }
    }

    /// Whether `table`, one of the `listed` ones, is a helper table.
    ///
    /// Users also give their own tables names such as `_orders_old`. If the binlog does not tell, such a table counts as a
    /// helper only if `is_protected` returns true for the real table (`orders`). Callers return true for a table whose rows
    /// must not be delivered as they are.
    pub fn is_helper(
        &self,
        table: &TableName,
        listed: &[TableName],
        is_protected: impl Fn(&TableName) -> bool,
    ) -> bool {
        if self.helpers.contains(table) {
            return true;
        }
        let Some((tool, base)) = named_after(table).filter(|_| !self.ordinary.contains(table)) else {
            return false;
        };
        let named = |name: &str| TableName::new(table.schema.clone(), name);
        let is_shortened = table.table.chars().count() == NAME_CHARS_MAX;
        // pt-online-schema-change adds underscores until the name is free.
        let names = [base, base.trim_start_matches('_')];
        let is_real = |other: &&TableName| {
            other.schema == table.schema
                && names
                    .iter()
                    .any(|name| other.table == *name || is_shortened && other.table.starts_with(name))
        };
        let mut real = listed.iter().filter(is_real);
        names.iter().any(|name| is_protected(&named(name)))
            || real.any(|real| tool == Tool::GhOst || is_protected(real))
    }
}

/// The tool that gives its tables such names, and the name of the real table.
pub(super) fn named_after(table: &TableName) -> Option<(Tool, &str)> {
    let (base, suffix) = table.table.strip_prefix('_')?.rsplit_once('_')?;
    let is_timestamp =
        |part: &str| part.len() == TIMESTAMP_DIGITS && part.bytes().all(|byte| byte.is_ascii_digit());
    match (suffix, base.rsplit_once('_')) {
        ("del", Some((real, time))) if is_timestamp(time) => Some((Tool::GhOst, real)),
        ("gho" | "ghc" | "del", _) => Some((Tool::GhOst, base)),
        ("new" | "old", _) => Some((Tool::PtOsc, base)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::scn::Scn;

    /// The helpers among `names`, where only `users` is masked.
    fn helpers<'a>(statements: &[&str], names: &[&'a str]) -> Vec<&'a str> {
        let entry = |statement: &&str| CatalogEntry {
            id: CatalogId(0),
            began: Scn::ZERO,
            what: CatalogItem::Ddl { schema: "shop".into(), statement: (*statement).into() },
        };
        let finder = HelperFinder::of(&Vec::from_iter(statements.iter().map(entry)), NameCase::Matters);
        let listed: Vec<TableName> = names.iter().map(|name| TableName::new("shop", *name)).collect();
        let is_helper = |name: &&str| {
            finder.is_helper(&TableName::new("shop", *name), &listed, |real| real.table == "users")
        };
        names.iter().copied().filter(is_helper).collect()
    }

    #[test]
    fn helpers_that_are_older_than_the_binlog_are_found_by_their_names() {
        let of_gh_ost = ["_orders_gho", "_orders_ghc", "_orders_del", "_orders_20260101120000_del"];
        assert_eq!(helpers(&[], &[&["orders", "_to_del"][..], &of_gh_ost].concat()), of_gh_ost);
        let names = ["orders", "_orders_old", "_users_old", "__users_new", "_users_del"];
        assert_eq!(helpers(&[], &names), names[2..]);
        let (long, shortened) = ("x".repeat(64), format!("_{}_del", "x".repeat(59)));
        assert_eq!(helpers(&[], &[&long, &shortened]), [&shortened]);
    }

    #[test]
    fn the_binlog_overrules_the_name() {
        let statements = [
            "CREATE TABLE _users_del (id INT)",
            "TRUNCATE _users_del",
            "CREATE TABLE _users_old (id INT)",
            "DROP TABLE _users_old",
            "RENAME TABLE users TO _users_old, _users_new TO users",
            "create /* gh-ost */ table shop._forced like shop.orders",
        ];
        let names = ["users", "orders", "_users_del", "_users_old", "_forced"];
        assert_eq!(helpers(&statements, &names), ["_users_old", "_forced"]);
    }
}

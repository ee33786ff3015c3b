//! Describes one foreign key with `CASCADE` or `SET NULL`, and what it does to child rows when a parent row
//! changes. It also compares such keys between two sites.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::capture::binlog::image::Values;
use crate::capture::binlog::sql::{SqlToken, SqlTokens};
use crate::capture::binlog::value::Value;
use crate::capture::key::KeyHasher;
use crate::capture::key::exact::is_compared_exactly;
use crate::capture::quoting::sql_line;
use crate::common::catalog::{Column, TableVersion, is_same_column};
use crate::common::key_hash::KeyHash;
use crate::common::tables::{NameCase, TableName, quote};

/// An action that changes child rows. `RESTRICT` and `NO ACTION` change none, and InnoDB does not carry out `SET DEFAULT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReferentialAction {
    Cascade,
    SetNull,
}

/// A foreign key. It has at least one such action, except in a [two-way graph](super::CascadeGraph::two_way).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CascadeKey {
    pub name: String,
    pub child: TableName,
    pub columns: Vec<String>,
    pub parent: TableName,
    /// Parallel to `columns`.
    pub parent_columns: Vec<String>,
    pub on_delete: Option<ReferentialAction>,
    pub on_update: Option<ReferentialAction>,
}

/// The referenced columns of one row, with their values.
type Referenced<'a> = SmallVec<[(&'a Column, Value<'a>); 2]>;

impl CascadeKey {
    /// A key by which each row of the table refers to itself, so that a query for children finds the rows themselves.
    pub fn of_itself(table: &TableVersion) -> CascadeKey {
        let columns = table.primary_key.iter().map(|at| table.columns[usize::from(*at)].name.clone());
        let (columns, name) = (Vec::from_iter(columns), table.name.clone());
        CascadeKey {
            name: "PRIMARY".to_owned(),
            child: name.clone(),
            columns: columns.clone(),
            parent: name,
            parent_columns: columns,
            on_delete: None,
            on_update: None,
        }
    }

    /// Whether it ever changes a row.
    pub fn acts(&self) -> bool {
        self.on_delete.or(self.on_update).is_some()
    }

    /// Its actions as SQL, such as `ON DELETE CASCADE`.
    pub fn rules(&self) -> Vec<String> {
        let rule = |(event, action): (&str, Option<ReferentialAction>)| match action? {
            ReferentialAction::Cascade => Some(format!("ON {event} CASCADE")),
            ReferentialAction::SetNull => Some(format!("ON {event} SET NULL")),
        };
        [("DELETE", self.on_delete), ("UPDATE", self.on_update)].into_iter().filter_map(rule).collect()
    }

    /// Why a two-way channel cannot replicate it from a server that does not log cascades, and what to do.
    pub fn two_way_obstacle(&self) -> Option<(String, &'static str)> {
        let actions = (self.on_delete, self.on_update);
        (actions == (Some(ReferentialAction::Cascade), Some(ReferentialAction::SetNull))).then(|| {
            let what = format!(
                "foreign key {} of table {} has ON DELETE CASCADE with ON UPDATE SET NULL. In a two-way channel, a child that \
                 arrives after its parent's key has changed could be deleted instead of being set to NULL",
                self.name, self.child
            );
            (what, "replicate these tables one way, or use ON UPDATE RESTRICT if the application never changes that key")
        })
    }

    /// The clause that defines it, without its name.
    pub fn clause(&self) -> String {
        let list = |columns: &[String]| Vec::from_iter(columns.iter().map(|name| quote(name))).join(", ");
        let (columns, parent, referenced) =
            (list(&self.columns), self.parent.quoted(), list(&self.parent_columns));
        format!("FOREIGN KEY ({columns}) REFERENCES {parent} ({referenced}) {}", self.rules().join(" "))
    }

    /// Whether both keys of a table change the same rows. Their names do not matter, and one of their servers may ignore
    /// the case of table names.
    fn acts_like(&self, other: &CascadeKey) -> bool {
        let are_same = |a: &[String], b: &[String]| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same_column(a, b))
        };
        (self.on_delete, self.on_update) == (other.on_delete, other.on_update)
            && NameCase::Ignored.name(self.parent.clone()) == NameCase::Ignored.name(other.parent.clone())
            && are_same(&self.columns, &other.columns)
            && are_same(&self.parent_columns, &other.parent_columns)
    }

    /// What happens to the children of a row of `parent` that is deleted, or that is updated to `after`.
    ///
    /// If the images do not have the referenced columns under these names, the action is assumed to apply. The session at the
    /// target knows which columns were renamed, and decides.
    pub fn action_on(
        &self,
        parent: &TableVersion,
        before: &[u8],
        after: Option<&[u8]>,
    ) -> Option<ReferentialAction> {
        let action = if after.is_some() { self.on_update? } else { self.on_delete? };
        self.is_removed_by(parent, before, after).then_some(action)
    }

    /// Whether such a change takes away what the row's children refer to, whatever the key's actions are.
    pub fn is_removed_by(&self, parent: &TableVersion, before: &[u8], after: Option<&[u8]>) -> bool {
        let Some(old) = self.referenced(parent, before) else { return true };
        // InnoDB compares bytes here, so a change of case cascades too.
        let is_unchanged = after
            .and_then(|after| self.referenced(parent, after))
            .is_some_and(|new| old.iter().zip(&new).all(|((_, old), (_, new))| old == new));
        let has_null = old.iter().any(|(_, value)| *value == Value::Null);
        !is_unchanged && !has_null
    }

    /// Whether a row of `child` that is written as `after` refers to a parent, and to another one than `before`.
    pub fn refers_anew(&self, child: &TableVersion, before: Option<&[u8]>, after: &[u8]) -> bool {
        let Some(new) = values_in(child, &self.columns, after) else { return true };
        let old = before.and_then(|before| values_in(child, &self.columns, before));
        new.iter().all(|(_, value)| *value != Value::Null) && old != Some(new)
    }

    /// A hash for each referenced column of a row of `parent`, which is equal for values that the server takes for equal.
    /// NULLs are left out. None: Weft cannot compare these values as the server does.
    pub fn hashes(&self, parent: &TableVersion, image: &[u8]) -> Option<Vec<KeyHash>> {
        let mut hashes = Vec::with_capacity(self.parent_columns.len());
        for (column, value) in self.referenced(parent, image)? {
            if !is_compared_exactly(column) {
                return None;
            }
            let mut hasher = KeyHasher::new(&self.parent, &column.name);
            hasher.push(column, &value);
            hashes.extend(hasher.finish());
        }
        Some(hashes)
    }

    fn referenced<'a>(&self, parent: &'a TableVersion, image: &'a [u8]) -> Option<Referenced<'a>> {
        values_in(parent, &self.parent_columns, image)
    }
}

fn values_in<'a>(table: &'a TableVersion, names: &[String], image: &'a [u8]) -> Option<Referenced<'a>> {
    let read = |name: &String| {
        let at = table.column(name)?;
        Some((&table.columns[at], Values::new(&table.columns, image).nth(at)?.ok()?))
    };
    names.iter().map(read).collect()
}

/// A key that only one of two sites has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyMismatch<'a> {
    OnlyAtSource(&'a CascadeKey),
    OnlyAtTarget(&'a CascadeKey),
}

/// Compares the keys of one table. Both lists have the target's names.
pub fn mismatches<'a>(source: &'a [CascadeKey], target: &'a [CascadeKey]) -> Vec<KeyMismatch<'a>> {
    let only_in = |own: &'a [CascadeKey], others: &'a [CascadeKey]| {
        own.iter().filter(move |key| !others.iter().any(|other| key.acts_like(other)))
    };
    let at_source = only_in(source, target).map(KeyMismatch::OnlyAtSource);
    at_source.chain(only_in(target, source).map(KeyMismatch::OnlyAtTarget)).collect()
}

impl KeyMismatch<'_> {
    /// What is wrong. The arguments are the full names of the instances.
    pub fn what(self, source: &str, target: &str) -> String {
        let (key, has, lacks) = match self {
            KeyMismatch::OnlyAtSource(key) => (key, source, target),
            KeyMismatch::OnlyAtTarget(key) => (key, target, source),
        };
        format!(
            "foreign key {} of table {} has {} at {has}, but {lacks} has no such key. {source} does not log cascades, so \
             Weft carries them out with the foreign keys of {target}",
            key.name,
            key.child,
            key.rules().join(" ")
        )
    }

    /// The statement that makes the target like the source.
    pub fn fix(self) -> String {
        sql_line(&match self {
            KeyMismatch::OnlyAtSource(key) => {
                format!("ALTER TABLE {} ADD {}", key.child.quoted(), key.clause())
            }
            KeyMismatch::OnlyAtTarget(key) => {
                format!("ALTER TABLE {} DROP FOREIGN KEY {}", key.child.quoted(), quote(&key.name))
            }
        })
    }
}

/// A number that changes with the cascading keys of one table, and is 0 if it has none. It does not depend on their order, on the
/// table's name or schema, or on the case of names.
pub fn digest<'a>(keys: impl IntoIterator<Item = &'a CascadeKey>) -> u64 {
    let of = |key: &CascadeKey| {
        let parts = [
            key.columns.join(","),
            key.parent.table.to_string(),
            key.parent_columns.join(","),
            key.rules().concat(),
        ];
        xxh3_64(parts.join("\0").to_lowercase().as_bytes())
    };
    keys.into_iter().filter(|key| key.acts()).map(of).fold(0, u64::wrapping_add)
}

/// Whether a DDL statement may add or drop a cascading foreign key.
pub fn may_change_keys(statement: &str) -> bool {
    let tokens: Vec<SqlToken> = SqlTokens::new(statement).collect();
    let has = |words: &[&str]| {
        tokens.windows(words.len()).any(|some| some.iter().zip(words).all(|(token, word)| token.is(word)))
    };
    let acts = ["DELETE", "UPDATE"]
        .into_iter()
        .any(|event| has(&["ON", event, "CASCADE"]) || has(&["ON", event, "SET", "NULL"]));
    acts || has(&["DROP", "FOREIGN"]) || has(&["DROP", "CONSTRAINT"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_add_or_drop_a_cascading_key_are_recognized() {
        for (statement, changes) in [
            ("ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p (id) on delete cascade", true),
            ("CREATE TABLE c (p INT REFERENCES p (id) ON UPDATE SET NULL)", true),
            ("ALTER TABLE c DROP FOREIGN KEY up", true),
            ("ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p (id) ON DELETE RESTRICT", false),
            ("ALTER TABLE c DROP `foreign` CASCADE, COMMENT 'ON DELETE CASCADE'", false),
        ] {
            assert_eq!(may_change_keys(statement), changes, "{statement}");
        }
    }
}

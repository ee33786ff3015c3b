//! Table names, and the glob patterns such as `shop.*` with which channels and feeds select their tables.

mod schema_glob;

use std::fmt;

use compact_str::CompactString;
use rkyv::{Archive, Deserialize, Serialize};

use schema_glob::could_choose_in;
pub use schema_glob::selects_whole_schema;

/// The schema that holds Weft's own tables in every instance.
pub const WEFT_SCHEMA: &str = "weft";
/// Schemas that belong to the server or to Weft itself and are never replicated.
pub const INTERNAL_SCHEMAS: [&str; 5] =
    ["mysql", "information_schema", "performance_schema", "sys", WEFT_SCHEMA];

/// See [`TableName::stored_objects_of`].
pub const STORED_OBJECTS: &str = "(stored objects)";

/// A table of an instance.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Debug,
    Clone,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
)]
#[rkyv(derive(Debug))]
pub struct TableName {
    pub schema: CompactString,
    pub table: CompactString,
}

impl TableName {
    pub fn new(schema: impl Into<CompactString>, table: impl Into<CompactString>) -> TableName {
        TableName { schema: schema.into(), table: table.into() }
    }

    /// Whether the table belongs to the server or to Weft itself and is never replicated.
    pub fn is_internal(&self) -> bool {
        INTERNAL_SCHEMAS.contains(&self.schema.as_str())
    }

    /// Whether this name stands for all tables of its schema.
    pub fn is_schema(&self) -> bool {
        self.table == "*"
    }

    /// Stands for the views, triggers, routines and events of a schema, where tables are held, copied and compared.
    pub fn stored_objects_of(schema: &str) -> TableName {
        TableName::new(schema, STORED_OBJECTS)
    }

    pub fn is_stored_objects(&self) -> bool {
        self.table == STORED_OBJECTS
    }

    /// The name as SQL, each part in backticks.
    pub fn quoted(&self) -> String {
        format!("{}.{}", quote(&self.schema), quote(&self.table))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.table)
    }
}

/// How a server compares schema and table names, as set by `lower_case_table_names`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NameCase {
    /// The setting 0: names are case-sensitive.
    #[default]
    Matters,
    /// The settings 1 and 2: names are case-insensitive. The binlog has them in lower case, except in the
    /// text of statements.
    Ignored,
}

impl NameCase {
    /// Converts the value of the server variable.
    pub const fn of_setting(lower_case_table_names: u8) -> NameCase {
        if lower_case_table_names == 0 { NameCase::Matters } else { NameCase::Ignored }
    }

    /// The name as the server compares it.
    pub fn name(self, name: TableName) -> TableName {
        match self {
            NameCase::Matters => name,
            NameCase::Ignored => TableName::new(name.schema.to_lowercase(), name.table.to_lowercase()),
        }
    }

    /// The filter for names as the server compares them.
    pub fn filter(self, filter: TableFilter) -> TableFilter {
        match self {
            NameCase::Matters => filter,
            NameCase::Ignored => filter.in_lower_case(),
        }
    }
}

/// An identifier as SQL: in backticks, its own backticks doubled.
pub fn quote(identifier: &str) -> String {
    format!("`{}`", identifier.replace('`', "``"))
}

/// Selects tables by globs on `schema.table`. `*` matches any sequence of characters, and `?` matches one. A
/// leading `!` excludes tables. A table is selected if some glob includes it and none excludes it. The
/// server's and Weft's own tables are never selected.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Debug,
    Clone,
    PartialEq,
    Eq,
    Default,
)]
#[rkyv(derive(Debug))]
pub struct TableFilter {
    pub globs: Vec<String>,
}

impl TableFilter {
    pub fn new<S: Into<String>>(globs: impl IntoIterator<Item = S>) -> TableFilter {
        TableFilter { globs: globs.into_iter().map(Into::into).collect() }
    }

    /// The same filter for a server whose names are all in lower case.
    pub fn in_lower_case(&self) -> TableFilter {
        TableFilter { globs: self.globs.iter().map(|glob| glob.to_lowercase()).collect() }
    }

    /// Whether this filter selects every table that `other` selects. It only compares the globs pairwise, so
    /// it can miss some such cases.
    pub fn covers(&self, other: &TableFilter) -> bool {
        let within = |wide: &str, narrow: &str| {
            wide == narrow || !wide.contains('?') && glob_matches(wide.as_bytes(), narrow.as_bytes())
        };
        let globs = |filter: &'_ TableFilter, out: bool| -> Vec<String> {
            let some = filter.globs.iter().filter(|glob| glob.starts_with('!') == out);
            some.map(|glob| glob[usize::from(out)..].to_owned()).collect()
        };
        let all_within = |narrow: Vec<String>, wide: Vec<String>| {
            narrow.iter().all(|narrow| wide.iter().any(|wide| within(wide, narrow)))
        };
        all_within(globs(other, false), globs(self, false))
            && all_within(globs(self, true), globs(other, true))
    }

    /// Whether the table is chosen.
    pub fn chooses(&self, name: &TableName) -> bool {
        if name.is_internal() {
            return false;
        }
        let text = name.to_string();
        let hit = |glob: &str| glob_matches(glob.as_bytes(), text.as_bytes());
        self.globs.iter().any(|glob| !glob.starts_with('!') && hit(glob))
            && !self.globs.iter().any(|glob| glob.strip_prefix('!').is_some_and(hit))
    }
}

/// Matches without backtracking over more than the last star, so that no pattern is slow.
fn glob_matches(glob: &[u8], text: &[u8]) -> bool {
    let (mut g, mut t) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    while t < text.len() {
        if g < glob.len() && glob[g] == b'*' {
            star = Some((g, t));
            g += 1;
        } else if g < glob.len() && (glob[g] == b'?' || glob[g] == text[t]) {
            g += 1;
            t += 1;
        } else if let Some((star_at, taken)) = star {
            star = Some((star_at, taken + 1));
            g = star_at + 1;
            t = taken + 1;
        } else {
            return false;
        }
    }
    glob[g..].iter().all(|&b| b == b'*')
}

/// Whether the filter selects the table. For a name that stands for a whole schema, whether it could select
/// any table in it.
pub fn may_be_chosen(filter: &TableFilter, name: &TableName) -> bool {
    match name.table.as_str() {
        "*" | STORED_OBJECTS => could_choose_in(filter, &name.schema),
        _ => filter.chooses(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_take_in_and_take_out() {
        let filter = TableFilter::new(["shop.*", "!shop.audit_*"]);
        assert!(filter.chooses(&TableName::new("shop", "orders")));
        assert!(!filter.chooses(&TableName::new("shop", "audit_2024")));
        assert!(!filter.chooses(&TableName::new("shops", "orders")));
        assert!(!TableFilter::new(["*"]).chooses(&TableName::new("weft", "mark")));
        assert!(!TableFilter::new(["!shop.a"]).chooses(&TableName::new("shop", "b")));
        assert!(TableFilter::new(["s?op.*_x*"]).chooses(&TableName::new("shop", "a_b_x")));
    }

    #[test]
    fn a_server_that_ignores_case_chooses_by_names_in_lower_case() {
        let (filter, name) =
            (TableFilter::new(["Shop.*", "!Shop.Audit"]), |name| TableName::new("SHOP", name));
        let chosen = |case: NameCase, table| case.filter(filter.clone()).chooses(&case.name(name(table)));
        assert!(chosen(NameCase::of_setting(1), "Orders") && !chosen(NameCase::of_setting(2), "AUDIT"));
        assert!(!chosen(NameCase::of_setting(0), "Orders"));
    }

    #[test]
    fn identifiers_are_quoted_so_that_they_cannot_escape() {
        assert_eq!(TableName::new("a`b", "c").quoted(), "`a``b`.`c`");
    }
}

//! The tables, columns and keys of a differential test case, and the `ALTER TABLE` statements that change
//! them.

use super::{CasePart, RemovedParts};

/// The column whose values are so large that the smallest packet holds only one of them, without encoding. No
/// statement sets it to NULL.
pub const VAST: &str = "vast";

/// A column in which the server keeps the microsecond of a row's last write.
pub const WRITTEN_AT: &str = "written_at";

/// A table. Its columns `id` and `n`, integers, are the first two and always there: the conditions of
/// statements are about them.
#[derive(Debug, Clone)]
pub struct Table {
    pub part: CasePart,
    pub columns: Vec<CaseColumn>,
    /// Indexes of columns.
    pub primary_key: Vec<usize>,
    pub keys: Vec<CaseKey>,
    /// The keys that a phase drops.
    pub dropped: RemovedParts,
}

/// A column.
#[derive(Debug, Clone)]
pub struct CaseColumn {
    pub part: CasePart,
    pub name: String,
    /// What stands behind its name.
    pub definition: String,
    /// SQL expressions of its values.
    pub values: Vec<String>,
    /// The phases in which it is there, end exclusive.
    pub phases: std::ops::Range<usize>,
    /// Its values from a phase on, in which it got another type.
    pub later: Option<(usize, Vec<String>)>,
    /// Its name from a phase on.
    pub renamed: Option<(usize, String)>,
    /// An expression that distinguishes its values.
    pub shown: String,
}

/// A key beside the primary key, or a CHECK.
#[derive(Debug, Clone)]
pub struct CaseKey {
    pub part: CasePart,
    pub kind: KeyKind,
    /// Indexes of columns, and of how many characters, or all.
    pub columns: Vec<(usize, Option<u32>)>,
}

/// What it does with its columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyKind {
    Plain,
    Unique,
    /// The first is not above the second.
    Check,
    /// It names an `id` of the case's first table, with these actions.
    Foreign(&'static str),
}

/// A statement that alters a table, at all sides.
#[derive(Debug, Clone)]
pub struct Ddl {
    pub part: CasePart,
    pub table: usize,
    pub change: TableChange,
}

/// What it alters.
#[derive(Debug, Clone)]
pub enum TableChange {
    AddColumn(usize),
    DropColumn(usize),
    Rename(usize),
    /// A column gets another type.
    Modify(usize, String),
    /// A column gets another default.
    SetDefault(usize, String),
    AddKey(CaseKey),
    DropKey(CaseKey),
    Truncate,
}

impl TableChange {
    /// Whether it alters this column.
    pub fn is_of(&self, column: usize) -> bool {
        use TableChange::{AddColumn, DropColumn, Modify, Rename, SetDefault};
        matches!(self, AddColumn(at) | DropColumn(at) | Rename(at) | Modify(at, _) | SetDefault(at, _) if *at == column)
    }
}

impl CaseColumn {
    /// Whether the server computes it, so that statements must not give it values.
    pub fn is_generated(&self) -> bool {
        self.definition.contains(" AS (")
    }

    /// Whether the server computes it each time that it is read.
    pub fn is_virtual(&self) -> bool {
        self.is_generated() && self.definition.contains("VIRTUAL")
    }

    /// Whether it is there in this phase.
    pub fn in_phase(&self, phase: usize, out: &RemovedParts) -> bool {
        self.phases.contains(&phase) && !out.contains(&self.part)
    }

    /// What statements of the phase may give it.
    pub fn values_in(&self, phase: usize) -> &[String] {
        match &self.later {
            Some((since, values)) if phase >= *since => values,
            _ => &self.values,
        }
    }

    /// What statements of the phase call it.
    pub fn name_in(&self, phase: usize) -> &str {
        match &self.renamed {
            Some((since, name)) if phase >= *since => name,
            _ => &self.name,
        }
    }

    /// [`shown`](Self::shown), by its name in the phase.
    pub fn shown_in(&self, phase: usize) -> String {
        self.shown.replace(&self.name, self.name_in(phase))
    }

    fn sql(&self) -> String {
        format!("{} {}", self.name, self.definition)
    }
}

impl CaseKey {
    /// Its name.
    pub fn name(&self) -> String {
        format!("key{}", self.part.0)
    }

    /// None: a column of it is left out, or its parent.
    fn sql(&self, table: &Table, parent: Option<&str>, out: &RemovedParts) -> Option<String> {
        if self.columns.iter().any(|(column, _)| out.contains(&table.columns[*column].part)) {
            return None;
        }
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|(column, prefix)| {
                let name = &table.columns[*column].name;
                prefix.map_or_else(|| name.clone(), |characters| format!("{name}({characters})"))
            })
            .collect();
        Some(match self.kind {
            KeyKind::Plain => format!("KEY {} ({})", self.name(), columns.join(", ")),
            KeyKind::Unique => format!("UNIQUE KEY {} ({})", self.name(), columns.join(", ")),
            KeyKind::Check => format!("CHECK ({})", columns.join(" <= ")),
            KeyKind::Foreign(actions) => {
                format!("FOREIGN KEY ({}) REFERENCES {} (id){actions}", columns[0], parent?)
            }
        })
    }
}

impl Table {
    /// The statement that creates it, with its columns in their order or the other way round.
    pub fn create(&self, name: &str, parent: Option<&str>, is_reversed: bool, out: &RemovedParts) -> String {
        let mut columns: Vec<String> =
            self.columns.iter().filter(|column| column.in_phase(0, out)).map(CaseColumn::sql).collect();
        if is_reversed {
            columns.reverse();
        }
        let key: Vec<&str> =
            self.primary_key.iter().map(|column| self.columns[*column].name.as_str()).collect();
        columns.push(format!("PRIMARY KEY ({})", key.join(", ")));
        let keys = self.keys.iter().filter(|key| !out.contains(&key.part));
        columns.extend(keys.filter_map(|key| key.sql(self, parent, out)));
        format!("CREATE TABLE {name} ({}) DEFAULT CHARSET utf8mb4 COLLATE utf8mb4_bin", columns.join(", "))
    }

    /// Servers corrupt a FULLTEXT index by themselves: at a rollback to a savepoint, when a multi-row
    /// statement meets a duplicate, and when a new row gets a lower key in its transaction. Such a case
    /// therefore has no savepoints, is written row by row, and changes no key by `REPLACE` or assignment.
    pub fn has_fulltext(&self) -> bool {
        self.columns.iter().any(|column| column.definition.contains("FULLTEXT"))
    }

    /// All columns that nothing else needs.
    pub fn columns_to_leave_out(&self) -> impl Iterator<Item = CasePart> {
        let others = self.columns.iter().enumerate().skip(2);
        others.filter(|(at, _)| !self.primary_key.contains(at)).map(|(_, column)| column.part)
    }

    /// The query of all its rows in the last of so many phases.
    pub fn select(&self, name: &str, phases: usize, out: &RemovedParts) -> String {
        let last = phases - 1;
        // Left in the tables if the statement that drops it is left out; not looked at then.
        let shown = self.columns.iter().filter(|column| column.in_phase(last, out));
        let shown: Vec<String> = shown.map(|column| column.shown_in(last)).collect();
        format!("SELECT {} FROM {name}", shown.join(", "))
    }
}

impl Ddl {
    /// The statement at a side; None: what it is about is left out.
    pub fn sql(
        &self,
        tables: &[Table],
        phase: usize,
        names: &[String],
        is_reversed: bool,
        out: &RemovedParts,
    ) -> Option<String> {
        let table = &tables[self.table];
        let column = |index: usize| Some(&table.columns[index]).filter(|column| !out.contains(&column.part));
        if out.contains(&self.part) || out.contains(&table.part) {
            return None;
        }
        let change = match &self.change {
            TableChange::AddColumn(index) => {
                let place = if is_reversed { " FIRST" } else { "" };
                format!("ADD COLUMN {}{place}", column(*index)?.sql())
            }
            TableChange::DropColumn(index) => format!("DROP COLUMN {}", column(*index)?.name_in(phase)),
            TableChange::Rename(index) => {
                let column = column(*index)?;
                format!("RENAME COLUMN {} TO {}", column.name, column.name_in(phase))
            }
            TableChange::Modify(index, definition) => {
                format!("MODIFY COLUMN {} {definition}", column(*index)?.name_in(phase))
            }
            TableChange::SetDefault(index, default) => {
                format!("ALTER COLUMN {} SET DEFAULT {default}", column(*index)?.name_in(phase))
            }
            TableChange::Truncate => return Some(format!("TRUNCATE {}", names[self.table])),
            TableChange::AddKey(key) => format!("ADD {}", key.sql(table, None, out)?),
            TableChange::DropKey(key) => {
                format!("DROP KEY {}", key.sql(table, None, out).map(|_| key.name())?)
            }
        };
        Some(format!("ALTER TABLE {} {change}", names[self.table]))
    }
}

//! The effects of a DDL statement: whether it deletes rows, changes their keys, or blocks applications that
//! write to its tables.

use super::clause::{Clause, FillKind};
use super::lineage::movement::net_renames;
use super::row_move::BoundaryCrossing;
use super::statement::{SchemaChange, Verb};
use crate::common::catalog::is_same_column;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use crate::common::transaction::DdlKind;

impl SchemaChange {
    /// Whether it gives tables other names, and removes no rows.
    pub fn is_rename(&self) -> bool {
        self.verb == Verb::Rename || self.clauses().contains(&Clause::RenameTable)
    }

    /// Each renamed table's name before and after the whole statement.
    pub fn renames(&self) -> Vec<(TableName, TableName)> {
        if self.is_rename() { net_renames(&self.ddl.tables) } else { Vec::new() }
    }

    /// Whether it conflicts with a statement of this kind that another site ran on the same table at the same time.
    pub fn alters_or_renames(&self) -> bool {
        self.is_alter() || self.is_rename()
    }

    /// Whether rows leave its tables, provided that they have any.
    pub fn may_delete_rows(&self) -> bool {
        self.ddl.kind == DdlKind::Destructive && !self.is_rename()
    }

    /// Whether a channel with these tables may lose rows by it, so that passing it requires the role `admin`.
    pub fn destroys(&self, tables: &TableFilter) -> bool {
        self.may_delete_rows()
            || self.is_rename() && BoundaryCrossing::in_channel(&self.ddl, Scn::ZERO, tables).is_some()
    }

    /// Whether it is `DROP DATABASE`.
    pub fn drops_schema(&self) -> bool {
        matches!(self.verb, Verb::MayDeleteRows(_)) && self.tables().any(TableName::is_schema)
    }

    /// Whether it drops a column of this primary key, and defines no other key.
    pub fn drops_key_column(&self, key: &[(String, bool)]) -> bool {
        let is_in_key = |name: &str| key.iter().any(|(column, _)| is_same_column(column, name));
        let drops = |clause: &Clause| matches!(clause, Clause::DropColumn(name) if is_in_key(name));
        self.clauses().iter().any(drops) && !self.clauses().contains(&Clause::PrimaryKey)
    }

    /// Whether the server may block writes for a time that grows with the size of the table.
    pub fn may_block_writes(&self) -> bool {
        let is_brief = |clause: &Clause| matches!(clause, Clause::Hint | Clause::RenameTable | Clause::Keys);
        !self.clauses().iter().all(is_brief)
    }

    /// Whether it can be run with `LOCK=NONE`, so that the server refuses it if it would block writes. MariaDB has no such
    /// syntax for partitions and for `DROP INDEX`.
    pub fn accepts_lock_none(&self) -> bool {
        let drops_primary_index = matches!(
            &self.verb,
            Verb::Alter { clauses, text } if text.is_empty() && clauses.contains(&Clause::PrimaryKey)
        );
        !drops_primary_index && !self.clauses().contains(&Clause::Partitioning)
    }

    /// Whether a row may have another key hash afterwards. The hash covers the table's name, and the columns, types and
    /// collations of the primary key. Only the statement is looked at, so any column may be part of the key.
    pub fn may_rekey(&self) -> bool {
        let may_change_key = |clause: &Clause| {
            matches!(clause, Clause::PrimaryKey | Clause::ChangeColumn(_) | Clause::Convert)
        };
        let has_tables = self.tables().next().is_some();
        has_tables
            && (self.is_rename() || self.may_promote_key() || self.clauses().iter().any(may_change_key))
    }

    /// Whether it may add or drop a unique key. In a table without a primary key, the first one on `NOT NULL` columns
    /// identifies the rows.
    pub fn may_promote_key(&self) -> bool {
        let words: Vec<&str> = self.wording.split(' ').collect();
        let adds = words.iter().any(|word| matches!(*word, "unique" | "serial"));
        let drops = words.windows(2).any(|pair| matches!(pair, ["drop", "index" | "key" | "constraint"]));
        self.is_alter() && (adds || drops)
    }

    /// Whether each server fills a new column with values of its own, as with `UUID()` or `AUTO_INCREMENT`.
    pub fn fills_differently(&self) -> bool {
        self.clauses().iter().any(|clause| match clause {
            Clause::AddColumn(FillKind::Volatile) => true,
            // A tool copies each row at another time.
            Clause::AddColumn(FillKind::Now) => self.tool().is_some(),
            _ => false,
        })
    }

    /// Whether it does that while the table has no key or gets a new one. Rows cannot be matched between the sites then.
    pub fn confuses_rows(&self, key: &[(String, bool)]) -> bool {
        (key.is_empty() || self.clauses().contains(&Clause::PrimaryKey)) && self.fills_differently()
    }

    /// Whether it may leave every definition as it was, and undo itself when it is run twice.
    pub fn may_swap(&self) -> bool {
        let renames = self.renames();
        match self.verb {
            Verb::MayDeleteRows(_) => self.tables().count() > 1,
            _ => {
                !renames.is_empty()
                    && renames.iter().all(|(_, to)| renames.iter().any(|(from, _)| from == to))
            }
        }
    }

    fn clauses(&self) -> &[Clause] {
        match &self.verb {
            Verb::Alter { clauses, .. } => clauses,
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};

    fn change(text: &str) -> SchemaChange {
        let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
        SchemaChange::read(ddl)
    }

    /// `d` may delete rows, `b` may block writes, `k` may change key hashes, `f` fills differently, `s` may swap.
    #[test]
    fn the_impact_of_a_statement_follows_from_all_its_clauses() {
        for (text, expected) in [
            ("RENAME TABLE t TO u", "k"),
            ("RENAME TABLE t TO old, new TO t", "k"),
            ("RENAME TABLE t TO x, u TO t, x TO u", "ks"),
            ("ALTER TABLE t RENAME u", "k"),
            ("ALTER TABLE t ADD a INT, RENAME AS other.u, LOCK = NONE", "bk"),
            ("ALTER TABLE t RENAME TO u, ENGINE = BLACKHOLE", "ds"),
            ("ALTER IGNORE TABLE t ADD UNIQUE (a)", "d"),
            ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", "ds"),
            ("DROP TABLE t, u", "d"),
            ("/*!40000 ALTER TABLE `t` DISABLE KEYS */", ""),
            ("ALTER TABLE t ENABLE KEYS", ""),
            ("ALTER TABLE t RENAME COLUMN a TO b", "bk"),
            ("ALTER TABLE t RENAME INDEX a TO b, ROW_FORMAT = DYNAMIC", "b"),
            ("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4", "bk"),
            ("ALTER TABLE t ADD INDEX (a), DROP FOREIGN KEY f", "b"),
            ("ALTER TABLE t ADD CONSTRAINT u UNIQUE (a)", "bk"),
            ("ALTER TABLE t ADD a INT NOT NULL UNIQUE", "bk"),
            ("ALTER TABLE t DROP CONSTRAINT u", "bk"),
            ("CREATE UNIQUE INDEX u ON t (a)", "bk"),
            ("DROP INDEX u ON t", "bk"),
            ("ALTER TABLE t DROP KEY k, ADD PRIMARY KEY (a, b)", "bk"),
            ("ALTER TABLE t ADD COLUMN id INT UNSIGNED NOT NULL AUTO_INCREMENT PRIMARY KEY FIRST", "bkf"),
            ("ALTER TABLE t ADD u CHAR(36) DEFAULT (UUID())", "bf"),
            ("ALTER TABLE t ADD at DATETIME DEFAULT NOW()", "b"),
            ("/* by gh-ost */ ALTER TABLE t ADD at DATETIME DEFAULT NOW()", "bf"),
        ] {
            let change = change(text);
            let found = [
                ('d', change.may_delete_rows()),
                ('b', change.may_block_writes()),
                ('k', change.may_rekey()),
                ('f', change.fills_differently()),
                ('s', change.may_swap()),
            ];
            let found: String =
                found.into_iter().filter(|(_, is_so)| *is_so).map(|(letter, _)| letter).collect();
            assert_eq!(found, expected, "{text}");
        }
    }
}

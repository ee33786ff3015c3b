//! Parses a captured DDL statement into a [`SchemaChange`], and builds the text that a target runs. That text
//! is signed, and its `LOCK` and `ALGORITHM` clauses may be rewritten.

use std::ops::Range;

use super::clause::{self, Clause};
use super::online_tools::Tool;
use super::origin::{OF_A_COPY, StatementId};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::{SqlToken, TokenCursor, placed_tokens};
use crate::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};
use crate::common::transaction::{Ddl, DdlKind};

/// A parsed DDL statement from a binlog.
#[derive(Debug, Clone, PartialEq)]
pub struct SchemaChange {
    pub ddl: Ddl,
    pub(super) verb: Verb,
    /// The tables that the statement depends on: the one that it copies, and the parents of its foreign keys.
    pub related: Vec<TableName>,
    /// The normalized text. It is equal for statements that differ only in spacing, quoting, comments or
    /// locking.
    pub(super) wording: String,
    /// The edits that make the statement run with `LOCK=NONE`: ranges of the text, in order, each with its
    /// replacement.
    lock_none_edits: Vec<(Range<usize>, &'static str)>,
    /// The edits that leave the lock and the algorithm to the server.
    default_lock_edits: Vec<(Range<usize>, &'static str)>,
    /// The length of the part of the text that is run.
    end: usize,
}

/// Whether a statement may block applications that write to its table at the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locking {
    /// The server refuses the statement if applications would have to wait.
    Never,
    AsWritten,
    /// The statement's own hints are ignored, because a server of another kind, or a relay, may have needed a
    /// weaker lock.
    AsNeeded,
}

impl Locking {
    /// `is_large` says that the table has more rows than the channel's `ddl_rows_max`. An operator who passes a statement has
    /// agreed that applications wait.
    pub fn of(two_way: bool, is_passed: bool, is_large: bool) -> Locking {
        if is_large && !is_passed {
            Locking::Never
        } else if two_way || is_passed {
            Locking::AsNeeded
        } else {
            Locking::AsWritten
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Verb {
    /// `CREATE DATABASE`, `ALTER DATABASE`.
    Schema,
    Create {
        like: Option<TableName>,
    },
    /// `CREATE INDEX` and `DROP INDEX` too. `text`: the clauses as they were written.
    Alter {
        clauses: Vec<Clause>,
        text: String,
    },
    /// `RENAME TABLE`.
    Rename,
    Truncate,
    Drop,
    /// `CREATE OR REPLACE SEQUENCE`, which drops a table of that name.
    ReplaceWithSequence,
    /// The statement may delete rows in some other way, which the text describes.
    MayDeleteRows(&'static str),
    /// The statement replaces changes whose rows the binlog lacks.
    MissingRows,
}

impl SchemaChange {
    pub fn read(ddl: Ddl) -> SchemaChange {
        let (text, tokens) = (ddl.statement.clone(), placed_tokens(&ddl.statement));
        let mut words = TokenCursor::new(&text, &tokens);
        let (related, wording, lock_none_edits, default_lock_edits) = Default::default();
        let mut change = SchemaChange {
            ddl,
            verb: Verb::MissingRows,
            related,
            wording,
            lock_none_edits,
            default_lock_edits,
            end: text.len(),
        };
        if words.begins(&["SET"]) {
            words = words.behind("FOR").unwrap_or(words);
        }
        let is_several =
            words.tokens().zip(words.tokens().skip(1)).any(|(one, _)| *one == SqlToken::Mark(';'));
        if !is_several {
            change.verb = change.verb_of(words);
        }
        change.relate(words);
        change
    }

    fn verb_of(&mut self, mut words: TokenCursor<'_>) -> Verb {
        let (all, is_destructive) = (words, self.ddl.kind == DdlKind::Destructive);
        let is_schema = self.ddl.tables.iter().any(TableName::is_schema);
        let verb = if words.accept(&["TRUNCATE"]) {
            Verb::Truncate
        } else if words.accept(&["RENAME"]) {
            Verb::Rename
        } else if !words.accept(&["CREATE", "ALTER", "DROP"]) {
            Verb::MissingRows
        } else if is_schema {
            if is_destructive {
                Verb::MayDeleteRows("the statement drops a whole database")
            } else {
                Verb::Schema
            }
        } else if all.begins(&["ALTER"]) {
            return self.alter(words);
        } else if !is_destructive && words.behind("TABLE").is_none() {
            return self.index(all);
        } else if all.begins(&["DROP"]) {
            Verb::Drop
        } else if replaces_with_sequence(words) {
            Verb::ReplaceWithSequence
        } else if words.has(&["SELECT"])
            || words.behind("AS").is_some()
            || is_destructive && !words.begins(&["OR"])
        {
            Verb::MissingRows
        } else if is_destructive {
            Verb::MayDeleteRows("the statement replaces a table")
        } else {
            return self.create(words);
        };
        self.wording = match verb {
            Verb::Drop | Verb::Truncate => wording([all.each().next().unwrap_or(all)]),
            _ => wording([all]),
        };
        verb
    }

    fn create(&mut self, mut words: TokenCursor<'_>) -> Verb {
        words.skip(&["TABLE", "IF", "NOT", "EXISTS"]);
        words.table("");
        // MySQL logs CREATE TABLE … SELECT with this suffix, but accepts it from no client.
        if let Some(begins) = words.behind("START").filter(|rest| rest.begins(&["TRANSACTION"])) {
            let before = words.before(begins);
            words = { before }.take(before.tokens().count() - 1);
            self.end = words.span().end;
        }
        self.wording = format!("create {}", wording([words]));
        words.accept_mark('(');
        Verb::Create { like: words.accept(&["LIKE"]).then(|| words.table(&self.ddl.schema)).flatten() }
    }

    fn alter(&mut self, all: TokenCursor<'_>) -> Verb {
        let mut words = all;
        words.skip(&["ONLINE", "OFFLINE", "IGNORE"]);
        let manner = all.before(words);
        // MariaDB's word for `LOCK=NONE`, which MySQL does not know.
        for online in manner.each().filter(|word| word.begins(&["ONLINE"])) {
            self.lock_none_edits.push((online.span(), ""));
            self.default_lock_edits.push((online.span(), ""));
        }
        words.skip(&["TABLE", "IF", "EXISTS"]);
        words.table("");
        let waits = words.accept(&["WAIT"]);
        words.take(waits.into());
        words.accept(&["NOWAIT"]);
        let head = all.before(words).span().end;
        self.lock_none_edits.push((head..head, if words.is_empty() { " LOCK=NONE" } else { " LOCK=NONE," }));
        self.unlock(words.list());
        let said = || words.list().filter(|clause| !is_hint(*clause));
        self.wording = format!("alter {}", wording(said()));
        if manner.has(&["IGNORE"]) {
            return Verb::MayDeleteRows(
                "ALTER IGNORE deletes the rows that do not fit, and these may differ between the sites",
            );
        } else if self.ddl.kind == DdlKind::Destructive && !self.keeps_rows_in_rename(said()) {
            return Verb::MayDeleteRows("the statement may remove rows or partitions");
        }
        let text = said().map(TokenCursor::text).collect::<Vec<_>>().join(", ");
        Verb::Alter { clauses: said().flat_map(clause::read).collect(), text }
    }

    /// Whether one of the clauses renames the table, and none of the others removes rows.
    fn keeps_rows_in_rename<'a>(&self, clauses: impl Iterator<Item = TokenCursor<'a>>) -> bool {
        let (renames, others): (Vec<_>, Vec<_>) = clauses.partition(|one| clause::renames_table(*one));
        let others = others.into_iter().map(TokenCursor::text).collect::<Vec<_>>().join(", ");
        let rest = classify(&self.ddl.schema, &format!("ALTER TABLE t {others}"));
        renames.len() == 1 && matches!(rest, Statement::Ddl(ddl) if ddl.kind != DdlKind::Destructive)
    }

    /// `CREATE INDEX` or `DROP INDEX`.
    fn index(&mut self, all: TokenCursor<'_>) -> Verb {
        let mut rest = all.behind("ON").unwrap_or(all);
        let head = all.before(rest);
        rest.table("");
        let hints = rest.behind("ALGORITHM").into_iter().chain(rest.behind("LOCK"));
        let before_hints = hints.map(|hint| rest.before(hint).tokens().count() - 1).min();
        let columns = rest.take(before_hints.unwrap_or(usize::MAX));
        let end = all.span().end;
        self.wording = wording([head, columns]);
        self.default_lock_edits.extend((!rest.is_empty()).then(|| (rest.span(), "")));
        // MariaDB's DROP INDEX knows no hint, and needs none.
        if all.begins(&["CREATE"]) {
            self.lock_none_edits.push((if rest.is_empty() { end..end } else { rest.span() }, " LOCK=NONE"));
        }
        let is_primary =
            |token: &SqlToken| token.name().is_some_and(|name| name.eq_ignore_ascii_case("PRIMARY"));
        let clause = if head.tokens().any(is_primary) { Clause::PrimaryKey } else { Clause::Index };
        Verb::Alter { clauses: vec![clause], text: String::new() }
    }

    /// Of two hints the later one counts, and some algorithms take no `LOCK`.
    fn unlock<'a>(&mut self, clauses: impl Iterator<Item = TokenCursor<'a>>) {
        for clause in clauses.filter(|clause| is_hint(*clause)) {
            let mut value = clause;
            value.take(1);
            value.accept_mark('=');
            let other = if clause.begins(&["LOCK"]) { "NONE" } else { "DEFAULT" };
            if !value.is_empty() {
                let value = value.take(1).span();
                self.lock_none_edits.push((value.clone(), other));
                self.default_lock_edits.push((value, "DEFAULT"));
            }
        }
    }

    fn relate(&mut self, mut words: TokenCursor<'_>) {
        let Some(own) = self.ddl.tables.first() else { return };
        // Capture has converted the name of the statement's own table to its server's case.
        let is_as_written = words.tokens().any(|token| token.name() == Some(&own.table));
        let case = if is_as_written { NameCase::Matters } else { NameCase::Ignored };
        if let Verb::Create { like: Some(like) } = &mut self.verb {
            *like = case.name(like.clone());
            self.related.push(like.clone());
        }
        while !words.is_empty() {
            if words.take(1).begins(&["REFERENCES"]) {
                self.related.extend(words.table(&own.schema).map(|parent| case.name(parent)));
            }
        }
    }

    /// The statement's signature, or `None` if a user ran it where it was logged.
    pub fn signature(&self) -> Option<StatementId> {
        StatementId::signed(&self.ddl)
    }

    /// Whether a copy ran the statement, to make its target match the source.
    pub fn is_of_a_copy(&self) -> bool {
        self.ddl.statement.starts_with(OF_A_COPY)
    }

    /// The schema change tool whose run the statement summarizes, or during whose run it was logged.
    pub fn tool(&self) -> Option<Tool> {
        Tool::named_in(&self.ddl.statement)
    }

    /// The user tables that the statement creates, changes or drops. There are none if they are unknown.
    pub fn tables(&self) -> impl Iterator<Item = &TableName> + Clone {
        self.ddl.tables.iter().filter(|name| !name.is_internal())
    }

    /// Those of its tables that a channel with this filter has. The source's server may have its names in lower case only.
    pub fn tables_in(&self, filter: &TableFilter) -> impl Iterator<Item = &TableName> {
        let filters = [filter.clone(), filter.in_lower_case()];
        self.tables().filter(move |name| filters.iter().any(|filter| may_be_chosen(filter, name)))
    }

    /// Whether it creates a table under a name that was free.
    pub fn creates_table(&self) -> bool {
        matches!(self.verb, Verb::Create { .. })
    }

    /// Whether it is `ALTER TABLE`, `CREATE INDEX` or `DROP INDEX`.
    pub fn is_alter(&self) -> bool {
        matches!(self.verb, Verb::Alter { .. })
    }

    /// Whether it changes only indexes, so that rows can be written equally well before and after it.
    pub fn is_of_indexes(&self) -> bool {
        matches!(&self.verb, Verb::Alter { clauses, .. } if clauses.iter().all(|one| *one == Clause::Index))
    }

    /// Whether equal table definitions prove that the statement has run, because it has no other effect on
    /// rows.
    pub fn shows_in_definition(&self) -> bool {
        matches!(self.verb, Verb::Create { .. } | Verb::Alter { .. }) && !self.is_rename()
    }

    /// Whether it is `TRUNCATE`, or drops its tables.
    pub fn removes_all_rows(&self) -> bool {
        matches!(self.verb, Verb::Truncate | Verb::Drop | Verb::ReplaceWithSequence)
    }

    /// Whether there is nothing for it to drop or truncate. `rows` has the row count of each of its tables
    /// that the target has.
    pub fn changes_nothing(&self, rows: &[u64]) -> bool {
        matches!(self.verb, Verb::Drop | Verb::ReplaceWithSequence) && rows.is_empty()
            || self.verb == Verb::Truncate && rows.iter().all(|rows| *rows == 0)
    }

    /// Whether it may write its time into rows.
    pub fn uses_time(&self) -> bool {
        const SIGNS: &str =
            "timestamp now localtime versioning curdate curtime current_date current_time utc_";
        let has_sign = SIGNS.split(' ').any(|sign| self.wording.contains(sign));
        // A TIME that becomes a DATE or DATETIME gets the date of the statement.
        let may_add_date = matches!(&self.verb, Verb::Alter { clauses, .. }
            if self.wording.contains(" date") && clauses.iter().any(|one| matches!(one, Clause::ChangeColumn(_))));
        self.wording.starts_with("alter ") && has_sign || may_add_date
    }

    /// Whether it replaces changes whose rows the binlog lacks.
    pub fn lacks_rows(&self) -> bool {
        self.verb == Verb::MissingRows
    }

    /// What the target runs. `tables`: those of [`SchemaChange::tables`] that it replicates.
    pub fn text(&self, id: StatementId, tables: &[TableName], locking: Locking) -> String {
        if self.verb == Verb::Drop {
            return id.dropping(tables);
        }
        let mut text = self.ddl.statement[..self.end].to_owned();
        let edits = match locking {
            Locking::Never => self.lock_none_edits.as_slice(),
            Locking::AsWritten => &[],
            Locking::AsNeeded => &self.default_lock_edits,
        };
        for (stretch, other) in edits.iter().rev() {
            text.replace_range(stretch.clone(), other);
        }
        id.sign(&text)
    }
}

/// `words` follow `CREATE`.
fn replaces_with_sequence(mut words: TokenCursor<'_>) -> bool {
    words.accept(&["OR"]) && words.accept(&["REPLACE"]) && words.begins(&["SEQUENCE"])
}

fn is_hint(clause: TokenCursor<'_>) -> bool {
    clause.begins(&["LOCK", "ALGORITHM"])
}

/// Names and keywords in one case and without quotes, texts as they are.
fn wording<'a>(parts: impl IntoIterator<Item = TokenCursor<'a>>) -> String {
    let spelled = |word: TokenCursor<'_>| match word.tokens().next() {
        Some(SqlToken::Word(name)) => name.to_lowercase(),
        Some(SqlToken::Quoted(name)) if word.text().starts_with('`') => name.to_lowercase(),
        _ => word.text().to_owned(),
    };
    let said = parts.into_iter().flat_map(TokenCursor::each).filter(|word| !word.begins(&["COLUMN"]));
    said.map(spelled).filter(|word| word != ";").collect::<Vec<_>>().join(" ")
}

//! Whether the target runs a statement by itself.
//!
//! | statement | one way | two ways |
//! |---|---|---|
//! | `CREATE TABLE`, `CREATE DATABASE`, `ALTER DATABASE` | runs | runs |
//! | columns and indexes that come or go, defaults, comments, foreign keys that only refuse | runs | runs, unless it would lock |
//! | other `ALTER`s | runs | held |
//! | `TRUNCATE`, `DROP TABLE` | runs, unless the fuse holds it | held |
//! | a new column whose values would differ by site | held | held |
//! | new names, the primary key, partitions that go, `CREATE OR REPLACE`, `DROP DATABASE` | held | held |

use super::clause::{Clause, FillKind};
use super::history::Precedent;
use super::statement::{SchemaChange, Verb};
use super::tools::Tool;
use crate::binlog::missing_rows::lacks_columns;
use crate::binlog::settings::SessionSettings;
use crate::binlog::text::UNREADABLE;
use crate::catalog::is_same_column;
use crate::charset;
use crate::flavour::Flavour;
use crate::paste::shell_word;
use crate::stop::{Reason, StopCode};
use crate::tables::TableFilter;

/// What is known where a statement is judged.
#[derive(Debug, Clone)]
pub struct Circumstances<'a> {
    /// The full names of the instances.
    pub source: &'a str,
    pub target: &'a str,
    /// Applications write at the target too.
    pub two_way: bool,
    pub tables: &'a TableFilter,
    /// None: the statement came without its event.
    pub settings: Option<&'a SessionSettings>,
    /// The columns of the primary key at the target, and whether each has a collation.
    pub key: &'a [(String, bool)],
    pub precedent: &'a Precedent,
    /// It takes more rows than the channel's fuse allows.
    pub blows_fuse: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementFate {
    Run,
    /// It runs only if an operator passes it.
    Hold(Reason),
    /// Weft cannot run it at all.
    Unrunnable(Reason),
}

pub fn judge(change: &SchemaChange, around: &Circumstances<'_>) -> StatementFate {
    if let Some(why) = unrunnable(change, around.settings) {
        return StatementFate::Unrunnable(why);
    }
    let Circumstances { source, target, .. } = around;
    let why = match (objection(change, around), around.precedent) {
        (_, Precedent::Rival(_, other)) if around.two_way => {
            format!(
                "the table was also altered at {target}, either at the same time or by a statement that \
                 {source} has not run: {other}"
            )
        }
        (Some(why), _) => why,
        (None, _) => return StatementFate::Run,
    };
    StatementFate::Hold(StopCode::DdlNeedsApproval.because(why))
}

/// Why the rows of a write are not in the binlog. None: the statement is ordinary DDL.
pub fn lacking_rows(change: &SchemaChange) -> Option<Reason> {
    change.lacks_rows().then(|| {
        StopCode::RowsNotLogged.because(match lacks_columns(&change.ddl) {
            true => {
                "the binlog lacks some columns of the changed rows, because the session's binlog_row_image \
                 is not FULL"
            }
            false => {
                "the changed rows are not in the binlog, probably because the session's binlog_format is \
                 not ROW"
            }
        })
    })
}

fn unrunnable(change: &SchemaChange, settings: Option<&SessionSettings>) -> Option<Reason> {
    let text = &change.ddl.statement;
    let because = |why: &str| StopCode::DdlUnrunnable.because(why);
    let Some(settings) = settings.filter(|_| !change.lacks_rows()) else {
        let unknown = || Some(because("the settings of the session that ran the statement are not known"));
        return lacking_rows(change).or_else(unknown);
    };
    // It is run in UTF-8: bytes behind the name of a character set would be others.
    let client = settings.collations.and_then(|collations| charset::of_collation(collations.client));
    let has_raw_bytes = || {
        let is_named =
            |before: &str| before.trim_end().rsplit([' ', '(', ',']).next().unwrap_or("").starts_with('_');
        let mut texts = text.split('\'').step_by(2).zip(text.split('\'').skip(1).step_by(2));
        texts.any(|(before, inside)| !inside.is_ascii() && is_named(before))
    };
    let is_recoded = client.is_some_and(|name| !name.starts_with("utf8") && name != "binary");
    (text.contains(UNREADABLE) || is_recoded && has_raw_bytes())
        .then(|| because("the statement contains bytes that are not valid in its session's character set"))
}

fn objection(change: &SchemaChange, around: &Circumstances<'_>) -> Option<String> {
    let Circumstances { source, target, .. } = around;
    let (text, settings) = (&change.ddl.statement, around.settings?);
    if !settings.escapes() && text.contains("\\'") {
        return Some(
            "the statement ran with NO_BACKSLASH_ESCAPES, so it is unclear where its strings end".into(),
        );
    } else if (!settings.escapes() || settings.has_ansi_quotes()) && text.contains("\\\"") {
        return Some(
            "in the statement's sql_mode, it is unclear where a string or name in double quotes ends".into(),
        );
    } else if settings.flavour == Flavour::MySql && text.contains("/*M!") {
        return Some(format!("the statement has a comment that MariaDB would execute, and {source} did not"));
    }
    match &change.verb {
        Verb::Schema | Verb::MissingRows | Verb::Create { like: None } => None,
        Verb::Create { like: Some(like) } => (!around.tables.chooses(like))
            .then(|| format!("the statement copies the definition of {like}, which is not in the channel")),
        Verb::Alter { clauses, .. } => {
            clauses.iter().find_map(|clause| of_clause(clause, change.tool(), around))
        }
        Verb::Drop if change.tool().is_some() => Some(
            "pt-online-schema-change was working on the table, and may have replaced it with a new one"
                .into(),
        ),
        Verb::Truncate | Verb::Drop if around.two_way => Some(format!(
            "the statement would also delete any rows written at {target} after it ran at {source}"
        )),
        Verb::Truncate | Verb::Drop => around.blows_fuse.then(|| {
            format!(
                "the statement would delete more rows at {target} than the channel's mass-delete guard \
                 (fuse) allows"
            )
        }),
        Verb::ReplaceWithSequence => {
            Some("the statement drops the table, and creates a sequence with its name".into())
        }
        Verb::Grave(what) => Some((*what).into()),
    }
}

fn of_clause(clause: &Clause, tool: Option<Tool>, around: &Circumstances<'_>) -> Option<String> {
    let Circumstances { source, target, .. } = around;
    const OF_KEY: &str = "the statement changes the primary key, by which Weft identifies rows";
    let is_in_key = |name: &str| around.key.iter().any(|(column, _)| is_same_column(column, name));
    match clause {
        Clause::PrimaryKey => Some(OF_KEY.into()),
        Clause::DropColumn(name) | Clause::ChangeColumn(name) if is_in_key(name) => Some(OF_KEY.into()),
        Clause::Convert if around.key.iter().any(|(_, is_text)| *is_text) => Some(OF_KEY.into()),
        // A tool copies each row at another time.
        Clause::AddColumn(fill)
            if *fill == FillKind::Volatile || *fill == FillKind::Now && tool.is_some() =>
        {
            Some(format!("a new column would get different values at {target} than it got at {source}"))
        }
        Clause::Hint | Clause::Index | Clause::Rule | Clause::AddColumn(_) | Clause::DropColumn(_) => None,
        Clause::ChangeColumn(_) | Clause::Convert | Clause::Other => around.two_way.then(|| {
            format!(
                "applications that write at {target} may have to wait for the statement, or may fail after \
                 it"
            )
        }),
    }
}

/// The command that does at another site what a tool did at the source; None: no tool did.
pub fn tool_command(change: &SchemaChange) -> Option<String> {
    let (Verb::Alter { text, .. }, Some(tool)) = (&change.verb, change.tool()) else { return None };
    let table = change.tables().next()?;
    let [schema, table, text] = [&*table.schema, &*table.table, text].map(shell_word);
    Some(match tool {
        Tool::GhOst => {
            format!("gh-ost --database={schema} --table={table} --alter={text} --allow-on-master --execute")
        }
        Tool::PtOsc => format!("pt-online-schema-change --execute --alter={text} D={schema},t={table}"),
    })
}

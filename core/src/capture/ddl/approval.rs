//! Decides whether a target runs a replicated DDL statement automatically, or holds it for an operator.
//!
//! | statement | one-way channel | two-way channel |
//! |---|---|---|
//! | one that deletes no rows, such as `CREATE TABLE`, `RENAME TABLE` and most `ALTER`s | runs | runs |
//! | the same, if it would block writes to a table above `ddl_rows_max` | held | held |
//! | an `ALTER` or a rename of a table that the target has altered at the same time | runs | held |
//! | one that would delete rows, where the target has none | runs | held |
//! | a column that each server fills by itself, in a table that has rows and no key or a new key | runs | held |
//! | `TRUNCATE`, `DROP TABLE` | runs, unless the mass-delete guard holds it | held |
//! | dropped partitions, `ALTER IGNORE`, `CREATE OR REPLACE`, `DROP DATABASE`, a dropped column of the key | held | held |
//! | one that moves rows into or out of the channel | held | held |
//!
//! On a two-way channel, an application may write a row between the count and the statement. Only `LOCK
//! TABLES` could prevent that, and Weft's account need not have that privilege.
//!
//! Only the server knows whether most `ALTER`s block writes. On a large table they [run
//! with](super::statement::Locking) `LOCK=NONE`, and are held if the server refuses that.

use super::history::Precedent;
use super::online_tools::Tool;
use super::row_move::BoundaryCrossing;
use super::statement::{SchemaChange, Verb};
use crate::capture::binlog::missing_rows::lacks_columns;
use crate::capture::binlog::settings::SessionSettings;
use crate::capture::binlog::statement_text::UNREADABLE;
use crate::capture::quoting::shell_word;
use crate::common::charset;
use crate::common::flavour::Flavour;
use crate::common::scn::Scn;
use crate::common::stop::{Reason, StopCode};
use crate::common::tables::TableFilter;
use crate::common::transaction::DdlKind;

/// The facts about the channel and the target that the decision needs.
#[derive(Debug, Clone)]
pub struct DdlContext<'a> {
    /// The full names of the instances.
    pub source: &'a str,
    pub target: &'a str,
    /// Applications write at the target too.
    pub two_way: bool,
    pub tables: &'a TableFilter,
    /// `None` if the statement arrived without its query event.
    pub settings: Option<&'a SessionSettings>,
    /// The columns of the primary key at the target, and whether each has a collation.
    pub key: &'a [(String, bool)],
    pub precedent: &'a Precedent,
    /// Whether the statement deletes more rows than the channel's mass-delete guard allows.
    pub trips_delete_guard: bool,
    /// Whether the target has any rows. This matters for a statement that deletes rows, drops a key column,
    /// or makes rows unmatchable.
    pub has_rows: bool,
    /// The channel's `ddl_rows_max`, if the statement may block writes to a table with more rows.
    pub exceeded_limit: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementFate {
    Run,
    /// It runs only if an operator passes it.
    Hold(Reason),
    /// Weft cannot run it at all.
    Unrunnable(Reason),
}

pub fn judge(change: &SchemaChange, around: &DdlContext<'_>) -> StatementFate {
    if let Some(why) = unrunnable(change, around.settings) {
        return StatementFate::Unrunnable(why);
    }
    let DdlContext { source, target, .. } = around;
    let why = match (objection(change, around), around.precedent) {
        (_, Precedent::Conflicting(_, other)) if around.two_way => {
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
    // The statement runs in UTF-8, so a string with a character set introducer would get different bytes.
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

fn objection(change: &SchemaChange, around: &DdlContext<'_>) -> Option<String> {
    let DdlContext { source, target, .. } = around;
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
        _ if change.ddl.kind == DdlKind::Destructive && change.tables().next().is_none() => {
            Some("the statement may remove rows, and Weft cannot tell from which tables".into())
        }
        _ if BoundaryCrossing::in_channel(&change.ddl, Scn::ZERO, around.tables).is_some() => {
            Some("the statement moves rows into or out of the channel's tables".into())
        }
        Verb::Schema | Verb::MissingRows | Verb::Create { .. } | Verb::Rename => None,
        Verb::Alter { .. } if around.has_rows && change.drops_key_column(around.key) => {
            Some("the statement drops a column of the primary key, by which Weft identifies rows".into())
        }
        Verb::Alter { .. } if around.two_way && around.has_rows && change.confuses_rows(around.key) => {
            Some(format!(
                "a new column could get different values at {target} than at {source}, and the table keeps no \
                 primary key by which its rows could be matched, so the rows at {target} must be replaced by a \
                 copy. Before you pass the statement, stop writing to the table at {target} and wait until its \
                 rows have reached {source}"
            ))
        }
        Verb::Alter { .. } => {
            let limit = around.exceeded_limit.filter(|_| !change.accepts_lock_none());
            limit.map(|limit| blocks_writes(target, limit))
        }
        Verb::Drop if change.tool().is_some() => Some(
            "pt-online-schema-change was working on the table, and may have replaced it with a new one"
                .into(),
        ),
        _ if !around.has_rows && !around.two_way => None,
        Verb::Truncate | Verb::Drop if around.two_way => Some(format!(
            "the statement would also delete any rows written at {target} after it ran at {source}"
        )),
        Verb::Truncate | Verb::Drop => around.trips_delete_guard.then(|| {
            format!(
                "the statement would delete more rows at {target} than the channel's mass-delete guard \
                 (fuse) allows"
            )
        }),
        Verb::ReplaceWithSequence => {
            Some("the statement drops the table, and creates a sequence with its name".into())
        }
        Verb::MayDeleteRows(what) => Some((*what).into()),
    }
}

/// Why a statement waits that needs a lock on a table with more than `limit` rows.
pub fn blocks_writes(target: &str, limit: u64) -> String {
    format!(
        "the statement would block writes to the table at {target}, where it has more than {limit} rows (the \
         channel's ddl_rows_max)"
    )
}

/// The command that repeats at another site what a schema change tool did at the source, or `None` if no tool
/// was used.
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

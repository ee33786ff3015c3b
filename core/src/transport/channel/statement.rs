//! Handles a statement of the source that stops a direction, such as a `TRUNCATE` that the channel does not
//! replicate.
//!
//! It works out what the statement would remove at the target, and builds the stop's message with the
//! commands that let an operator continue.

use crate::capture::binlog::classify::{ALL_TABLES, Statement, classify};
use crate::capture::binlog::missing_rows::lacks_columns;
use crate::capture::binlog::sql::SqlTokens;
use crate::capture::ddl::row_move::BoundaryCrossing;
use crate::capture::quoting::sql_line;
use crate::common::scn::Scn;
use crate::common::stop::{Stop, StopCode, StopKind};
use crate::common::tables::may_be_chosen;
use crate::common::tables::{TableFilter, TableName};
use crate::common::transaction::Ddl;
use crate::transport::filter::transform::Transforms;

/// Most characters of a statement that a reason quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// What a statement would remove at the target, by the target's names. If the target has none of it, the
/// statement can be skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemovedByStatement {
    /// These tables; `*` stands for all of a schema.
    Tables(Vec<TableName>),
    /// The rows of this table.
    Rows(TableName),
}

/// The settings of a direction that the message needs.
#[derive(Debug, Clone, Copy)]
pub struct Direction<'a> {
    pub channel: &'a str,
    /// Full name of the target.
    pub target: &'a str,
    /// The channel's tables, by the source's names.
    pub tables: &'a TableFilter,
    pub transforms: &'a Transforms,
}

impl Direction<'_> {
    /// What the statement would remove at the target. Returns `None` if the target cannot show all its
    /// effects, or if it also adds rows.
    pub fn taken_by(&self, statement: &Ddl) -> Option<RemovedByStatement> {
        let mut tokens = SqlTokens::new(&statement.statement);
        let mut tables = self.tables_of(statement);
        if tokens.accept("TRUNCATE") {
            return tables.pop().map(RemovedByStatement::Rows);
        }
        let replaces = tokens.accept("CREATE") && tokens.accept("OR");
        let is_sequence = replaces && tokens.accept("REPLACE") && tokens.accept("SEQUENCE");
        let brings_rows = !is_sequence && tokens.clone().any(|token| token.is("SELECT") || token.is("AS"));
        let drops = tokens.accept("DROP") || (replaces && !brings_rows);
        (drops && !tables.is_empty()).then_some(RemovedByStatement::Tables(tables))
    }

    /// The tables of the channel that it names, as the target calls them.
    fn tables_of(&self, statement: &Ddl) -> Vec<TableName> {
        let chosen = |name: &&TableName| may_be_chosen(self.tables, name);
        let mut tables: Vec<&TableName> = statement.tables.iter().filter(chosen).collect();
        // The statement was sent because it concerns the channel, so the source's server must compare names
        // differently.
        if tables.is_empty() {
            tables = statement.tables.iter().collect();
        }
        let at_target = |name: &TableName| match self.transforms.of(name) {
            Some(transform) => transform.target().clone(),
            None => name.clone(),
        };
        tables.into_iter().map(at_target).collect()
    }

    /// Why the direction stops at the statement, and how an operator ends that.
    pub fn stop_at(&self, scn: Scn, statement: &Ddl) -> Stop {
        let Direction { channel, target, .. } = self;
        let quoted: String = one_line(&statement.statement).chars().take(QUOTED_CHARS_MAX).collect();
        let tables = self.tables_of(statement).iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let changed = if tables.is_empty() { "the tables that it changed" } else { &tables };
        let repeat = format!("Make the same change to {changed} at {target}");
        let cause = match classify(&statement.schema, &statement.statement) {
            _ if lacks_columns(statement) => StopCode::RowsNotLogged.because(format!(
                "the source changed {tables} at SCN {scn} in a session whose binlog_row_image is not FULL, \
                 so the rows cannot be replicated. Make that session use binlog_row_image = FULL. {repeat}"
            )),
            Statement::DataChange(_) | Statement::Begin => StopCode::RowsNotLogged.because(format!(
                "the source logged '{quoted}' at SCN {scn} as a statement, which cannot be replicated. \
                 Make that session use binlog_format = ROW. {repeat}"
            )),
            _ => StopCode::DdlNotReplicated.because(format!(
                "the source ran '{quoted}' at SCN {scn}, which the channel does not replicate{}",
                self.advice_for_ddl(scn, statement)
            )),
        };
        let text = format!(
            "{}; then run weft channel resume {channel} --to {target}. To leave {target} as it is, run \
             weft channel skip {channel} --to {target} instead, and add --statements to skip all \
             statements that are waiting",
            cause.text
        );
        Stop { scn: Some(scn), reason: cause.code.because(text), kind: StopKind::Ddl }
    }

    /// The sentences that say how to repeat the statement at the target, each with a period before it. The target may not
    /// have the tables outside the channel, so they do not use those.
    fn advice_for_ddl(&self, scn: Scn, statement: &Ddl) -> String {
        let target = self.target;
        let run = |sql: String| {
            format!("To make the same change, run this at {target}: SET sql_log_bin = 0; {sql}")
        };
        let by_hand = || format!("Make the same change at {target} in a session with SET sql_log_bin = 0");
        let sentences = match BoundaryCrossing::in_channel(statement, scn, self.tables) {
            Some(crossing) => {
                let substitute =
                    crossing.substitute.as_ref().map(|substitute| match self.transforms.is_empty() {
                        true => run(sql_line(substitute)),
                        false => by_hand(),
                    });
                [crossing.announcement(target), substitute]
            }
            None => [None, Some(self.like_at_target(statement).map_or_else(by_hand, run))],
        };
        one_line(&sentences.into_iter().flatten().flat_map(|one| [". ".to_owned(), one]).collect::<String>())
    }

    /// The statement as an operator can type it at the target, or `None` if it does not fit on one line.
    fn like_at_target(&self, statement: &Ddl) -> Option<String> {
        let names =
            |tables: &[TableName]| tables.iter().map(TableName::quoted).collect::<Vec<_>>().join(", ");
        match self.taken_by(statement) {
            Some(RemovedByStatement::Rows(table)) => {
                Some(sql_line(&format!("TRUNCATE TABLE {}", table.quoted())))
            }
            Some(RemovedByStatement::Tables(tables))
                if SqlTokens::new(&statement.statement).accept("DROP")
                    && tables.iter().all(|table| table.table != ALL_TABLES) =>
            {
                Some(sql_line(&format!("DROP TABLE IF EXISTS {}", names(&tables))))
            }
            _ if !fits_a_line(&statement.statement) || !self.transforms.is_empty() => None,
            _ if statement.schema.is_empty() => Some(sql_line(&statement.statement)),
            _ => {
                // PREPARE does not accept USE, so a name that needs it leaves no statement to paste.
                let schema = format!("USE {}", crate::common::tables::quote(&statement.schema));
                (sql_line(&schema) == schema).then(|| format!("{schema}; {}", sql_line(&statement.statement)))
            }
        }
    }
}

/// Whether it is short, and means the same without its line ends: one of them may end a comment.
fn fits_a_line(text: &str) -> bool {
    text.len() <= QUOTED_CHARS_MAX && !text.contains("--") && !text.contains(['#', '\\'])
}

fn one_line(text: &str) -> String {
    text.replace(['\n', '\r'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::filter::transform::TableTransform;

    fn ddl(text: &str) -> Ddl {
        match classify("shop", text) {
            Statement::Ddl(ddl) | Statement::DataChange(ddl) => ddl,
            other => panic!("{other:?}"),
        }
    }

    /// Of a channel that calls `shop.old` another name at the target.
    fn with<T>(look: impl FnOnce(Direction<'_>) -> T) -> T {
        let renamed = TableTransform {
            rename_table: Some(TableName::new("crm", "new")),
            ..TableTransform::new(TableName::new("shop", "old"))
        };
        let (tables, transforms) = (TableFilter::new(["shop.*"]), Transforms { list: vec![renamed] });
        look(Direction { channel: "orders", target: "bj.main", tables: &tables, transforms: &transforms })
    }

    #[test]
    fn what_a_statement_takes_away_has_the_names_of_the_target() {
        let table = |schema, table| TableName::new(schema, table);
        for (text, taken) in [
            ("TRUNCATE TABLE old", Some(RemovedByStatement::Rows(table("crm", "new")))),
            ("DROP TABLE IF EXISTS t, other.t", Some(RemovedByStatement::Tables(vec![table("shop", "t")]))),
            ("DROP DATABASE shop", Some(RemovedByStatement::Tables(vec![table("shop", ALL_TABLES)]))),
            ("CREATE OR REPLACE TABLE t (a INT)", Some(RemovedByStatement::Tables(vec![table("shop", "t")]))),
            (
                "CREATE OR REPLACE SEQUENCE t AS INT",
                Some(RemovedByStatement::Tables(vec![table("shop", "t")])),
            ),
            // They may bring rows that the target lacks.
            ("CREATE OR REPLACE TABLE t SELECT 1 AS a", None),
            ("CREATE TABLE t AS SELECT 1 AS a", None),
            ("RENAME TABLE other.t TO t", None),
            ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", None),
            ("INSERT INTO t VALUES (1)", None),
        ] {
            assert_eq!(with(|direction| direction.taken_by(&ddl(text))), taken, "{text}");
        }
    }

    #[test]
    fn the_reason_has_what_to_run_at_the_target_and_the_commands_that_go_on() {
        let reason =
            |text: &str| with(|direction| direction.stop_at(Scn::of_transaction(1, 2, 3), &ddl(text)).reason);
        let then = "; then run weft channel resume orders --to bj.main";
        for (text, code, advice) in [
            ("TRUNCATE\nt", StopCode::DdlNotReplicated, "SET sql_log_bin = 0; TRUNCATE TABLE `shop`.`t`"),
            (
                "DROP TABLE t, old",
                StopCode::DdlNotReplicated,
                "SET sql_log_bin = 0; DROP TABLE IF EXISTS `shop`.`t`, `crm`.`new`",
            ),
            ("RENAME TABLE other.t TO t", StopCode::DdlNotReplicated, "copies them to bj.main"),
            ("INSERT INTO t VALUES (1)", StopCode::RowsNotLogged, "shop.t at bj.main"),
        ] {
            let reason = reason(text);
            assert_eq!(reason.code, code, "{reason}");
            assert!(
                reason.text.contains(&format!("{advice}{then}")) && !reason.text.contains('\n'),
                "{reason}"
            );
            assert!(reason.text.contains("weft channel skip orders --to bj.main"), "{reason}");
        }
    }
}

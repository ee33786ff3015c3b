//! Reports the progress and results of continuous comparison, in the status, per table, and in the metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use weft_actors::metrics;
use weft_actors::status::VerifyStatus;
use weft_core::apply::verify::round::{RoundLimits, TableRounds, forecast};
use weft_core::common::tables::TableName;

/// The tables of a channel by their names at its first instance, each with the server's estimate of its rows.
pub type WatchedTables = BTreeMap<TableName, (TableRounds, u64)>;

/// The results of a channel's continuous comparison. It is empty on a node that does not run it.
#[derive(Debug, Clone, Default)]
pub struct WatchReport {
    pub status: Option<VerifyStatus>,
    pub tables: Vec<WatchedTable>,
}

/// One table of a channel that is compared continuously.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct WatchedTable {
    pub channel: String,
    pub table: String,
    /// When the whole table was last found equal at all instances, in milliseconds since 1970. It is null if that has
    /// not happened yet.
    pub equal_ms: Option<u64>,
    pub rows: u64,
    /// The number of keys that differ.
    pub different: u64,
    /// Why the table could not be compared, or which table or column only one instance has.
    pub problem: Option<String>,
}

impl WatchReport {
    /// `problem` says why the comparison is stalled, if it is.
    pub fn of(
        channel: &str,
        limits: RoundLimits,
        tables: &WatchedTables,
        problem: Option<String>,
    ) -> WatchReport {
        let all = || tables.values().map(|(rounds, _)| rounds);
        let round = forecast(tables.values().map(|(rounds, estimate)| (rounds, *estimate)));
        let status = VerifyStatus {
            tables: tables.len() as u64,
            tables_unequal: all().filter(|rounds| rounds.different() > 0 || rounds.problem.is_some()).count()
                as u64,
            tables_not_compared: all().filter(|rounds| rounds.is_left_out).count() as u64,
            different: all().map(TableRounds::different).sum(),
            compared_ms: all().map(|rounds| rounds.compared_ms).min().flatten(),
            equal_ms: all().map(|rounds| rounds.equal_ms).min().flatten(),
            round_rows: round.map(|(rows, _)| rows),
            round_ms: round.map(|(_, worked)| limits.spread(worked).as_millis() as u64),
            load_needed: round.and_then(|(_, worked)| limits.load_needed(worked)),
            problem,
        };
        let shown = |(name, (rounds, _)): (&TableName, &(TableRounds, u64))| WatchedTable {
            channel: channel.to_owned(),
            table: name.to_string(),
            equal_ms: rounds.equal_ms,
            rows: rounds.last.rows.max(rounds.walk.rows),
            different: rounds.different(),
            problem: rounds.problem.clone(),
        };
        WatchReport { status: Some(status), tables: tables.iter().map(shown).collect() }
    }

    /// Sets the metrics, replacing those of `before`. Values that this report lacks become NaN, so that stale
    /// ones raise no alert.
    pub fn measure(&self, before: &WatchReport, channel: &str, limits: RoundLimits) {
        let seconds = |ms: Option<u64>| ms.map_or(f64::NAN, |ms| ms as f64 / 1e3);
        let show = |table: &WatchedTable, equal_s: f64, different: f64| {
            let of = [("channel", channel), ("table", &*table.table)];
            metrics::VERIFY_TABLE_EQUAL.gauge(&of).set(equal_s);
            metrics::VERIFY_TABLE_DIFFERENT.gauge(&of).set(different);
        };
        let is_gone = |table: &&WatchedTable| !self.tables.iter().any(|now| now.table == table.table);
        if before.tables.len() != self.tables.len() {
            before.tables.iter().filter(is_gone).for_each(|table| show(table, f64::NAN, f64::NAN));
        }
        self.tables.iter().for_each(|table| show(table, seconds(table.equal_ms), table.different as f64));
        let (of, status) = ([("channel", channel)], self.status.as_ref());
        let every = status.map_or(f64::NAN, |_| limits.every.as_secs_f64());
        metrics::VERIFY_EVERY.gauge(&of).set(every);
        metrics::VERIFY_ROUND.gauge(&of).set(seconds(status.and_then(|status| status.round_ms)));
        let needed = status.and_then(|status| status.load_needed);
        metrics::VERIFY_LOAD_NEEDED.gauge(&of).set(needed.map_or(f64::NAN, |percent| percent as f64 / 100.0));
    }
}

//! Reads and writes `weft.credit`, which stores the [credits](Credit) of merged rows. A credit commits
//! together with its row, and the row's lock protects it.

use std::collections::HashMap;

use weft_core::apply::applier::merge::Credit;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::TargetSession;
use crate::apply::errors::StepFailure;
use crate::apply::sql::{KEYS_MAX, text_literal};
use crate::checked_query::CheckedQuery;

/// A session trims credits that were never settled after writing this many new ones.
const TRIM_EVERY: usize = 500;

/// What a session has written since it trimmed the table.
#[derive(Debug, Default)]
pub(super) struct CreditsWritten {
    count: usize,
    horizon: Micros,
}

/// Returns one result for each key, in order.
pub(super) async fn read(
    session: &mut TargetSession,
    keys: &[KeyHash],
) -> Result<Vec<Option<Credit>>, StepFailure> {
    let mut found: HashMap<String, String> = HashMap::new();
    for some in keys.chunks(KEYS_MAX) {
        // A locking read is needed, because a plain one may see an old snapshot.
        let statement = format!(
            "SELECT key_hash, body FROM weft.credit WHERE key_hash IN ({}) FOR UPDATE",
            list(some.iter())
        );
        let rows = session.rows(&statement, "reading credits").await?;
        found.extend(rows.iter().filter_map(|row| Some((row.get_opt(0)?.ok()?, row.get_opt(1)?.ok()?))));
    }
    let credit = |key: &KeyHash| {
        let key = format!("{key:?}");
        found.get(&key).map(|body| serde_json::from_str(body)).transpose().map_err(|error| {
            StepFailure::refused(StopCode::WeftSchema.because(format!(
                "a row of weft.credit at {} cannot be read: {error}. Upgrade this node, or run this on \
                 that server: DELETE FROM weft.credit WHERE key_hash = '{key}'; Weft then continues \
                 automatically",
                session.options.place()
            )))
        })
    };
    keys.iter().map(credit).collect()
}

pub(super) async fn write(
    session: &mut TargetSession,
    credits: &[(KeyHash, Option<Credit>)],
    horizon: Micros,
) -> Result<(), StepFailure> {
    for some in credits.chunks(KEYS_MAX) {
        let mut statements = Vec::new();
        let settled = list(some.iter().filter(|(_, credit)| credit.is_none()).map(|(key, _)| key));
        if !settled.is_empty() {
            statements.push(format!("DELETE FROM weft.credit WHERE key_hash IN ({settled})"));
        }
        let open = some.iter().filter_map(|(key, credit)| {
            let credit = credit.as_ref()?;
            let body = text_literal(&serde_json::to_string(credit).expect("texts and numbers are JSON"));
            Some(format!("('{key:?}',{},{body})", credit.version.time.0))
        });
        let open: Vec<String> = open.collect();
        if !open.is_empty() {
            statements
                .push(format!("REPLACE INTO weft.credit (key_hash, opened, body) VALUES {}", open.join(",")));
        }
        session.ask(&statements.join("; "), "writing credits").await.map_err(|failure| match failure {
            // The rows are already written and must not be written twice, so the whole batch restarts.
            StepFailure::LockTimedOut => StepFailure::Deadlock,
            other => other,
        })?;
        session.credits = CreditsWritten { count: session.credits.count + open.len(), horizon };
    }
    Ok(())
}

fn list<'a>(keys: impl Iterator<Item = &'a KeyHash>) -> String {
    keys.map(|key| format!("'{key:?}'")).collect::<Vec<_>>().join(",")
}

/// Occasionally deletes credits that are older than the conflict window, after a commit. If that fails, the
/// next trim tries again.
pub(super) async fn trim(session: &mut TargetSession) {
    if session.credits.count < TRIM_EVERY {
        return;
    }
    let horizon = std::mem::take(&mut session.credits).horizon;
    let delete = "DELETE FROM weft.credit WHERE opened < ? ORDER BY opened, key_hash LIMIT ?";
    if let Err(error) = session.conn.exec_drop(delete, (horizon.0, 4 * TRIM_EVERY)).await {
        tracing::warn!(channel = session.options.channel, instance = session.options.target, %error,
            "cannot delete old rows from weft.credit");
    }
}

//! Checks the feeds. A consumer that applies a feed's messages in order, and drops repeated ids, must end
//! with the database's rows. An exactly-once sink must have no id twice.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use weft_core::outputs::feed::outbox::QueueMessage;

use super::{Failure, Violation};
use crate::sim::coverage::{Situation, saw};
use crate::sim::database::Database;
use crate::sim::row::{ModelRowId, Row, TableId};

/// Checks the messages of a sink so far. Returns what they still lack of the server's binlog, if anything.
///
/// # Errors
/// A message is repeated though it must not be, or does not follow from the messages before it.
pub fn lacking(
    messages: &[QueueMessage],
    is_exactly_once: bool,
    database: &Database,
) -> Result<Option<String>, Failure> {
    let (mut ids, mut gtids) = (BTreeSet::new(), BTreeSet::new());
    let mut rows: BTreeMap<ModelRowId, Row> = BTreeMap::new();
    for message in messages {
        let id = message.id.as_str();
        if !ids.insert(id) {
            if is_exactly_once {
                return Err(Failure::new(
                    Violation::FeedRepeats,
                    format!("message {id} was committed twice"),
                ));
            }
            saw(Situation::MessageRepeated);
            continue;
        }
        let line = message.value.as_deref().expect("the model's sinks get no tombstones");
        let line: Value = serde_json::from_slice(line).expect("a message is JSON");
        gtids.insert(line["source"]["gtid"].as_str().expect("every change has a GTID").to_owned());
        let (before, after) = (row_of(&line["before"]), row_of(&line["after"]));
        let (table, row) = after.or(before).expect("every message has a row");
        let known = rows.remove(&(table, row.id));
        if known != before.map(|(_, row)| row) {
            let what = format!("message {id} changes {before:?}, but earlier messages have left {known:?}");
            return Err(Failure::new(Violation::FeedDiffers, what));
        }
        rows.extend(after.map(|(table, row)| ((table, row.id), row)));
    }
    let mut changes = database.binlog.iter().filter(|logged| !logged.changes().is_empty());
    if let Some(unsent) = changes.find(|logged| !gtids.contains(&logged.gtid.to_string())) {
        return Ok(Some(format!("transaction {}", unsent.gtid)));
    }
    let rows: Vec<(TableId, Row)> = rows.into_iter().map(|((table, _), row)| (table, row)).collect();
    Ok((rows != database.rows())
        .then(|| format!("changes, and leaves {rows:?} instead of {:?}", database.rows())))
}

fn row_of(image: &Value) -> Option<(TableId, Row)> {
    let number = |column: &str| image[column].as_u64();
    let row =
        Row { id: number("id")? as u16, unique: number("u").unwrap_or(0) as u16, value: number("value")? };
    Some((number("t")? as TableId, row))
}

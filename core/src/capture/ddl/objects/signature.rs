//! Where a statement on a stored object was run first.
//!
//! Servers log the `CREATE` statements of these objects in their own words, without the comment that
//! [signs](crate::capture::ddl::origin) other DDL. So the signature is put into settings of the session that every query event records,
//! that a native replica passes on, and that are not stored with an object. Capture turns them back into the comment.
//!
//! | setting | value |
//! |---|---|
//! | `pseudo_thread_id` | the instance where the statement ran first |
//! | `auto_increment_increment` | 50176, plus the upper 13 bits of the token |
//! | `auto_increment_offset` | 1, plus the lower 15 bits of the token |
//!
//! The token is a hash of the statement's SCN at that instance. Token 0 stands for a copy.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use super::statement::ObjectStatement;
use crate::capture::binlog::format::Format;
use crate::capture::binlog::query::Query;
use crate::capture::binlog::settings::{SessionSettings, SessionVariable};
use crate::capture::ddl::origin::{OF_A_COPY, StatementId};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::transaction::Ddl;

/// No application uses these increments, and none of them is a round number that one might try.
const INCREMENTS: Range<u16> = 50_176..58_368;
const OFFSET_BITS: u32 = 15;
const TOKENS: u64 = 1 << 28;
/// Where a query event has the thread id: right after the header that all events have.
const THREAD_ID: Range<usize> = 19..23;

/// Shortens an id to what a signature can hold. All sites identify the statement by the shortened id.
pub fn shortened(id: StatementId) -> StatementId {
    let is_short = (id.scn.epoch, id.scn.log_index) == (0, 0) && (1..TOKENS).contains(&id.scn.log_pos);
    match is_short {
        true => id,
        false => with_token(id.origin, 1 + xxh3_64(id.scn.to_string().as_bytes()) % (TOKENS - 1)),
    }
}

fn with_token(origin: InstanceId, token: u64) -> StatementId {
    StatementId { origin, scn: Scn::of_transaction(0, 0, token) }
}

/// Changes the settings so that the statement is logged with this id. Without an id, no direction replicates
/// the statement.
pub fn sign(settings: &mut SessionSettings, id: Option<StatementId>) {
    let token = id.map_or(0, |id| shortened(id).scn.log_pos);
    settings.auto_increment_increment = INCREMENTS.start + (token >> OFFSET_BITS) as u16;
    settings.auto_increment_offset = 1 + (token % (1 << OFFSET_BITS)) as u16;
    settings.added.extend(id.map(|id| SessionVariable {
        name: "pseudo_thread_id",
        value: id.origin.0.to_string(),
        is_required: true,
    }));
}

/// Gives a captured statement the comment that its query event stands for, if Weft ran it.
pub fn restore(ddl: &mut Ddl, event: &[u8], format: &Format) {
    if ddl.tables.is_empty()
        && let Ok(query) = Query::parse(event, format)
        && let Some(thread) = event.get(THREAD_ID).and_then(|bytes| bytes.try_into().ok())
        && let Some(signed) = signed_text(ddl, u32::from_le_bytes(thread), &query.settings)
    {
        ddl.statement = signed;
    }
}

pub(super) fn signed_text(ddl: &Ddl, thread_id: u32, settings: &SessionSettings) -> Option<String> {
    let increment = Some(settings.auto_increment_increment).filter(|one| INCREMENTS.contains(one))?;
    let lower = settings.auto_increment_offset.checked_sub(1).filter(|lower| lower >> OFFSET_BITS == 0)?;
    ObjectStatement::read(&ddl.schema, &ddl.statement, Some(settings))?;
    Some(match (u64::from(increment - INCREMENTS.start) << OFFSET_BITS) + u64::from(lower) {
        0 => format!("{OF_A_COPY}{}", ddl.statement),
        token => with_token(InstanceId(thread_id), token).sign(&ddl.statement),
    })
}

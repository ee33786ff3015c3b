//! Works out the value for a column that was already added at the target, when an incoming row was written
//! before the source had that column.

use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::initial_value::{InitialValue, zero};
use weft_core::common::catalog::Column;
use weft_core::common::catalog::sql_type::SqlType;

use super::sql::text_literal;

/// Returns, as SQL, the value that existing rows got when the column was added, or `None` if that is unknown.
///
/// `settings` are those of the `ALTER` statement. Its time is used only if it `is_replicated`, because a
/// statement that is run by hand has a different time at each site.
pub(super) fn literal(
    column: &Column,
    filling: InitialValue,
    is_replicated: bool,
    settings: impl FnOnce() -> Option<SessionSettings>,
) -> Option<String> {
    let kind = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    let default = column.default.as_deref().unwrap_or_default().to_ascii_lowercase();
    // A server may give a TIMESTAMP this default implicitly, and MariaDB gives it the column's precision.
    let now = default
        .strip_prefix("current_timestamp")
        .map(|digits| digits.trim_matches(['(', ')']).parse().unwrap_or(0));
    let decimals = match (filling, now) {
        (InitialValue::Literal(literal), _) => return as_meant(literal, kind.name, settings),
        (InitialValue::Computed(_), _) => return None,
        (_, Some(decimals)) | (InitialValue::Now { decimals }, None) => decimals,
        (InitialValue::Null, None) => return column.nullable.then(|| "NULL".to_owned()),
        (InitialValue::Zero, None) => return zero(kind.name).map(str::to_owned),
    };
    let SessionSettings { time, time_zone, .. } = is_replicated.then(settings)??;
    let fraction = format!("{:06}", time.0 % 1_000_000);
    let utc = format!("FROM_UNIXTIME({}.{}0)", time.0 / 1_000_000, &fraction[..decimals.min(6)]);
    Some(match time_zone.filter(|_| kind.name != "timestamp") {
        Some(zone) => format!("CONVERT_TZ({utc}, '+00:00', {})", text_literal(&zone)),
        None => utc,
    })
}

/// Translates a literal from the statement's session to Weft's. Returns `None` if its meaning cannot be
/// preserved.
fn as_meant(
    literal: String,
    type_name: &str,
    settings: impl FnOnce() -> Option<SessionSettings>,
) -> Option<String> {
    if literal.contains(char::REPLACEMENT_CHARACTER) {
        None
    } else if literal.contains('\\') {
        settings()?.escapes().then_some(literal)
    } else if type_name == "timestamp" && literal.contains(|c| matches!(c, '1'..='9')) {
        Some(format!("CONVERT_TZ({literal}, {}, '+00:00')", text_literal(&settings()?.time_zone?)))
    } else {
        Some(literal)
    }
}

//! The values of columns that were added here, for rows that were written before the source had them.

use weft_core::binlog::settings::SessionSettings;
use weft_core::catalog::Column;
use weft_core::catalog::sql_type::SqlType;
use weft_core::ddl::filling::Filling;

use super::sql::text_literal;

/// What the statement that added the column gave to the rows that were there, as SQL; None: that is not known.
/// `settings` are the statement's.
pub(super) fn literal(
    column: &Column,
    filling: Filling,
    settings: Option<SessionSettings>,
) -> Option<String> {
    let kind = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    let default = column.default.as_deref().unwrap_or_default().to_ascii_lowercase();
    // A server may give a TIMESTAMP this default unasked, and MariaDB as many digits as the column has.
    let now = default
        .strip_prefix("current_timestamp")
        .map(|digits| digits.trim_matches(['(', ')']).parse().unwrap_or(0));
    let decimals = match (filling, now) {
        (Filling::Literal(literal), _) => return Some(literal),
        (_, Some(decimals)) | (Filling::Now { decimals }, None) => decimals,
        (Filling::Null, None) => return column.nullable.then(|| "NULL".to_owned()),
        (Filling::Zero, None) => return zero(kind.name).map(str::to_owned),
    };
    let SessionSettings { time, time_zone, .. } = settings?;
    let fraction = format!("{:06}", time.0 % 1_000_000);
    let utc = format!("FROM_UNIXTIME({}.{}0)", time.0 / 1_000_000, &fraction[..decimals.min(6)]);
    Some(match time_zone.filter(|_| kind.name != "timestamp") {
        Some(zone) => format!("CONVERT_TZ({utc}, '+00:00', {})", text_literal(&zone)),
        None => utc,
    })
}

fn zero(type_name: &str) -> Option<&'static str> {
    Some(match type_name {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" | "bit"
        | "year" | "time" => "0",
        "date" | "datetime" | "timestamp" => "'0000-00-00'",
        "enum" => "1",
        "json" => "'null'",
        name if name == "set" || ["char", "text", "binary", "blob"].iter().any(|end| name.ends_with(end)) => {
            "''"
        }
        _ => return None,
    })
}

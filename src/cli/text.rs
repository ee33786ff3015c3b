//! Formats lags, sizes, times and reasons for the human-readable output of commands.

use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

pub fn none() -> String {
    "-".to_owned()
}

pub fn lag(lag_ms: Option<u64>) -> String {
    match lag_ms {
        None => none(),
        Some(ms) if ms < 10_000 => format!("{ms} ms"),
        Some(ms) => format!("{} s", ms / 1_000),
    }
}

pub fn bytes(count: u64) -> String {
    const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let fitting = UNITS.iter().find(|(_, size)| count >= *size);
    fitting.map_or_else(
        || format!("{count} B"),
        |(name, size)| format!("{:.1} {name}", count as f64 / *size as f64),
    )
}

/// Milliseconds since 1970 as `2026-12-17 13:45:07`.
pub fn utc(time_ms: u64) -> String {
    Micros(time_ms.saturating_mul(1_000)).utc().to_string()
}

/// A reason with its code before it, as findings of `weft check` have theirs.
pub(super) fn coded(code: Option<StopCode>, reason: &str) -> String {
    code.map_or_else(|| reason.to_owned(), |code| format!("[{code}] {reason}"))
}

/// A statement without its line breaks and indentation.
pub fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

//! Points in time, in microseconds since the Unix epoch, and their dates in the calendar. Nothing here reads a clock.

use std::fmt;
use std::str::FromStr;

use rkyv::{Archive, Deserialize, Serialize};
use time::{Date, Month};

/// A point in time: microseconds since 1970-01-01 00:00:00 UTC.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
)]
#[rkyv(derive(Debug))]
pub struct Micros(pub u64);

impl Micros {
    /// The start of time; older than every change.
    pub const ZERO: Micros = Micros(0);

    /// From whole seconds since the Unix epoch, as binlog event headers carry them.
    pub const fn from_secs(secs: u64) -> Micros {
        Micros(secs * 1_000_000)
    }

    /// This point plus `us` microseconds.
    pub const fn plus(self, us: u64) -> Micros {
        Micros(self.0.saturating_add(us))
    }

    /// This point minus `us` microseconds, not below the start of time.
    pub const fn minus(self, us: u64) -> Micros {
        Micros(self.0.saturating_sub(us))
    }

    /// Microseconds from `earlier` to here; 0 if `earlier` is later.
    pub const fn since(self, earlier: Micros) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Micros {
    /// Wraps the time for display as a date and time in UTC.
    pub const fn utc(self) -> Utc {
        Utc(self)
    }
}

/// A point in time as date and clock: `2026-12-17 13:45:07`, in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Utc(pub Micros);

const JULIAN_DAY_OF_1970: i32 = 2_440_588;
/// The Gregorian calendar repeats itself every 400 years.
const DAYS_IN_400_YEARS: u64 = 146_097;
const SECONDS_A_DAY: u64 = 86_400;

/// The number of days from 1970-01-01 to a date in the years 0 to 9999.
///
/// Returns None for a date that the Gregorian calendar does not have. MySQL can store such dates, for example `0000-00-00`,
/// `2026-00-01` and `2026-02-30`.
pub(crate) fn days_since_1970(year: u16, month: u8, day: u8) -> Option<i64> {
    let date = Date::from_calendar_date(year.into(), Month::try_from(month).ok()?, day).ok()?;
    Some(i64::from(date.to_julian_day() - JULIAN_DAY_OF_1970))
}

/// The year, month and day that are `days` after 1970-01-01. The date must not be after the year 9999.
pub(crate) fn civil_date(days: u32) -> (u16, u8, u8) {
    let date = Date::from_julian_day(JULIAN_DAY_OF_1970.saturating_add_unsigned(days));
    let (year, month, day) = date.expect("callers stay within 400 years of 1970").to_calendar_date();
    (year as u16, month.into(), day)
}

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.0 / 1_000_000;
        let (days, clock) = (seconds / SECONDS_A_DAY, seconds % SECONDS_A_DAY);
        // A `Micros` can be far beyond the year 9999.
        let (year, month, day) = civil_date((days % DAYS_IN_400_YEARS) as u32);
        let year = u64::from(year) + days / DAYS_IN_400_YEARS * 400;
        let (hour, minute, second) = (clock / 3_600, clock / 60 % 60, clock % 60);
        write!(f, "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
    }
}

/// The text is not a valid time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a time; write it in UTC, for example 2026-12-17T13:45:07Z")]
pub struct NotATime(pub String);

/// Accepts a space or a `T` before the time of day, and an optional `Z` after it.
impl FromStr for Utc {
    type Err = NotATime;

    fn from_str(text: &str) -> Result<Utc, NotATime> {
        let bad = || NotATime(text.to_owned());
        let plain = text.strip_suffix('Z').unwrap_or(text);
        let (date, clock) = plain.split_once(['T', ' ']).ok_or_else(bad)?;
        let numbers = |part: &str, mark: char, digits: [usize; 3]| -> Option<[u64; 3]> {
            let mut parts = part.split(mark);
            let mut number = |digits: usize| {
                let part = parts.next().filter(|part| part.len() == digits)?;
                part.bytes().all(|b| b.is_ascii_digit()).then(|| part.parse().ok())?
            };
            let all = [number(digits[0])?, number(digits[1])?, number(digits[2])?];
            parts.next().is_none().then_some(all)
        };
        let [year, month, day] = numbers(date, '-', [4, 2, 2]).ok_or_else(bad)?;
        let [hour, minute, second] = numbers(clock, ':', [2, 2, 2]).ok_or_else(bad)?;
        if hour > 23 || minute > 59 || second > 59 {
            return Err(bad());
        }
        let days = days_since_1970(year as u16, month as u8, day as u8).ok_or_else(bad)?;
        let days = u64::try_from(days).map_err(|_| bad())?;
        Ok(Utc(Micros::from_secs(days * SECONDS_A_DAY + hour * 3_600 + minute * 60 + second)))
    }
}

/// Ten minutes, in microseconds. A commit time is considered wrong if it is more than this before the last
/// heartbeat in the same binlog, or more than this after the time that the clock had reached. The causes are
/// `SET timestamp`, a clock that was changed, or a statement that ran for hours before its commit.
pub const JUMP_MAX_US: u64 = 600_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_as_dates_and_read_back() {
        // As `date -u -d @SECONDS` has them.
        for (seconds, text) in [
            (0, "1970-01-01 00:00:00"),
            (951_782_399, "2000-02-28 23:59:59"),
            (951_782_400, "2000-02-29 00:00:00"),
            (1_709_251_200, "2024-03-01 00:00:00"),
            (1_797_511_507, "2026-12-17 12:45:07"),
            (4_107_542_400, "2100-03-01 00:00:00"),
        ] {
            let time = Micros::from_secs(seconds);
            assert_eq!(time.plus(999_999).utc().to_string(), text);
            assert_eq!(text.parse(), Ok(time.utc()));
            assert_eq!(text.replace(' ', "T").parse(), Ok(time.utc()));
            assert_eq!(format!("{text}Z").parse(), Ok(time.utc()));
        }
    }

    #[test]
    fn days_are_counted_as_the_calendar_has_them() {
        let days = days_since_1970;
        for count in 0..60_000 {
            let (year, month, day) = civil_date(count);
            assert_eq!(days(year, month, day), Some(i64::from(count)));
        }
        assert_eq!([days(1, 1, 1), days(0, 1, 1)], [Some(-719_162), Some(-719_528)]);
        assert_eq!(days(9999, 12, 31), Some(2_932_896));
        assert_eq!([days(0, 0, 0), days(2026, 0, 1), days(2026, 2, 29), days(1900, 2, 29)], [None; 4]);
        assert_eq!([days(2026, 1, 0), days(2026, 4, 31), days(2026, 13, 1)], [None; 3]);
    }

    #[test]
    fn times_after_the_year_9999_can_be_shown() {
        assert_eq!(Micros::from_secs(253_402_300_800).utc().to_string(), "10000-01-01 00:00:00");
        assert_eq!(Micros(u64::MAX).utc().to_string(), "586524-01-19 08:01:49");
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in [
            "",
            "2026-12-17",
            "13:45:07",
            "2026-12-17 13:45",
            "2026-02-29 00:00:00",
            "2026-13-01 00:00:00",
            "2026-12-00 00:00:00",
            "2026-12-17 24:00:00",
            "2026-12-17 13:45:07+01:00",
            "1969-12-31 23:59:59",
            "2026-12-+7 13:45:07",
            "1-2-1234",
        ] {
            assert_eq!(text.parse::<Utc>(), Err(NotATime(text.to_owned())));
        }
    }
}

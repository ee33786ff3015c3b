//! Formats counts, durations and other phrases that several messages for users share.

use std::fmt::Display;

/// `1 table`, `2 tables`.
pub fn counted<N: Display + From<u8> + PartialEq>(count: N, noun: &str) -> String {
    let plural = if count == N::from(1) { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// `40 s`, `12 min`, `3 h`.
pub fn time(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..10_800 => format!("{} min", (seconds + 30) / 60),
        _ => format!("{} h", (seconds + 1_800) / 3_600),
    }
}

/// The message for an id that is not in an instance's conflict log.
pub fn no_such_conflict(instance: &str, id: u64) -> String {
    format!(
        "the conflict log of {instance} has no conflict {id}; each instance has its own ids, and old \
         conflicts are purged, so look the id up with weft conflicts list {instance}"
    )
}

/// `40 s left`.
pub fn time_left(seconds: u64) -> String {
    format!("{} left", time(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_one_and_none_are_many() {
        assert_eq!([0_u64, 1, 2].map(|count| counted(count, "row")), ["0 rows", "1 row", "2 rows"]);
    }
}

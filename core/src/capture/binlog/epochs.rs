//! The stored list of where an instance's earlier epochs began. A new epoch begins when capture moves to
//! another server, or restarts after a gap.
//!
//! A reader may be in any epoch, and is only known to have what came before that epoch's start. The start of
//! a later epoch says nothing about such a reader, so each start is kept.

use std::fmt;
use std::str::FromStr;

use crate::common::gtid::GtidPosition;

/// Every switch of primaries rewrites the whole list, so it is limited to this many bytes. That is thousands of switches.
const KEPT_BYTES: usize = 256 << 10;
/// This many are kept however long their GTID sets are.
const KEPT_MIN: usize = 16;

/// Where an epoch began.
#[derive(Debug, Clone, PartialEq)]
pub struct EpochBoundary {
    pub epoch: u32,
    /// Whether the epoch began at a file position, because it is the first or follows a gap. An epoch that
    /// follows a switch of primaries begins by GTID.
    pub starts_at_position: bool,
    /// The GTIDs that were captured before the epoch.
    pub gtids: GtidPosition,
}

impl fmt::Display for EpochBoundary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} {} {}",
            self.epoch,
            if self.starts_at_position { "anew" } else { "after" },
            self.gtids
        )
    }
}

/// The starts of earlier epochs, oldest first. The text form has one line for each: `2 after 0-1-100`, or `2
/// anew 0-1-100`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct EarlierEpochs(Vec<EpochBoundary>);

impl EarlierEpochs {
    /// Appends an epoch, and drops the oldest ones if the list is too large.
    #[must_use]
    pub fn then(mut self, next: EpochBoundary) -> EarlierEpochs {
        self.0.retain(|one| one.epoch != next.epoch);
        self.0.push(next);
        let mut bytes = 0;
        let fitting = self.0.iter().rev().take_while(|one| {
            bytes += one.to_string().len();
            bytes <= KEPT_BYTES
        });
        let kept = fitting.count().max(KEPT_MIN);
        self.0.drain(..self.0.len().saturating_sub(kept));
        self
    }

    /// The first epoch between these two (both exclusive) whose beginning is not recorded.
    pub fn first_missing(&self, after: u32, before: u32) -> Option<u32> {
        (after.saturating_add(1)..before).find(|epoch| self.iter().all(|one| one.epoch != *epoch))
    }

    pub fn iter(&self) -> impl Iterator<Item = &EpochBoundary> {
        self.0.iter()
    }
}

impl fmt::Display for EarlierEpochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|one| one.fmt(f))
    }
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("'{0}' is not a valid record of an epoch: expected an epoch number, `after` or `anew`, and GTIDs")]
pub struct InvalidEpochRecord(String);

impl FromStr for EarlierEpochs {
    type Err = InvalidEpochRecord;

    fn from_str(text: &str) -> Result<EarlierEpochs, InvalidEpochRecord> {
        let beginning = |line: &str| {
            let mut words = line.splitn(3, ' ');
            let epoch = words.next()?.parse().ok()?;
            let starts_at_position = words.next().filter(|word| ["after", "anew"].contains(word))? == "anew";
            Some(EpochBoundary {
                epoch,
                starts_at_position,
                gtids: words.next().unwrap_or_default().parse().ok()?,
            })
        };
        let all = text.lines().map(|line| beginning(line).ok_or_else(|| InvalidEpochRecord(line.to_owned())));
        all.collect::<Result<_, _>>().map(EarlierEpochs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beginning(epoch: u32, gtids: &str) -> EpochBoundary {
        EpochBoundary { epoch, starts_at_position: epoch == 1, gtids: gtids.parse().expect("a position") }
    }

    #[test]
    fn the_text_is_stored_and_stays_as_it_is() {
        let mysql = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:7";
        let all = [beginning(1, ""), beginning(2, "0-1-100,5-2-7"), beginning(4, mysql)];
        let earlier = all.into_iter().fold(EarlierEpochs::default(), EarlierEpochs::then);
        let text = format!("1 anew \n2 after 0-1-100,5-2-7\n4 after {mysql}\n");
        assert_eq!((earlier.to_string(), text.parse()), (text, Ok(earlier)));
        assert_eq!("".parse(), Ok(EarlierEpochs::default()));
        for bad in ["x after 0-1-1", "2", "2 0-1-1", "2 after 0-1"] {
            assert_eq!(bad.parse::<EarlierEpochs>(), Err(InvalidEpochRecord(bad.into())));
        }
    }

    #[test]
    fn hundreds_of_switches_are_kept_and_each_once() {
        let twice = (1..=300).flat_map(|epoch| [beginning(epoch, "0-1-9"), beginning(epoch, "0-1-9")]);
        let earlier = twice.fold(EarlierEpochs::default(), EarlierEpochs::then);
        assert!(earlier.iter().map(|one| one.epoch).eq(1..=300));
        assert_eq!(earlier.first_missing(0, 301), None);
    }

    #[test]
    fn the_oldest_are_dropped_when_the_list_is_full_and_then_show_as_missing() {
        let long: Vec<String> = (0..700).map(|domain| format!("{domain}-1-1000000")).collect();
        let all = (1..=40).map(|epoch| beginning(epoch, &long.join(",")));
        let earlier = all.fold(EarlierEpochs::default(), EarlierEpochs::then);
        assert!(earlier.to_string().len() <= KEPT_BYTES);
        assert_eq!((earlier.first_missing(1, 41), earlier.first_missing(20, 41)), (Some(2), None));
    }
}

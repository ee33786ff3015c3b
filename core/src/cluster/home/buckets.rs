//! Sets of bucket numbers, written as `0-99,200`. A bucket is a group of keys that moves between home sites
//! as one unit.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A map has at most this many buckets. They are numbered from 0.
pub const BUCKETS_MAX: u16 = 4_096;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct BucketSet(BTreeSet<u16>);

/// The text is not a list of buckets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a bucket or a rising range of buckets between 0 and {last}", last = BUCKETS_MAX - 1)]
pub struct NotBuckets(pub String);

impl BucketSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, bucket: u16) -> bool {
        self.0.contains(&bucket)
    }

    /// Returns the buckets in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> + '_ {
        self.0.iter().copied()
    }

    pub fn greatest(&self) -> Option<u16> {
        self.0.last().copied()
    }

    #[must_use]
    pub fn union(&self, other: &BucketSet) -> BucketSet {
        BucketSet(&self.0 | &other.0)
    }

    #[must_use]
    pub fn intersection(&self, other: &BucketSet) -> BucketSet {
        BucketSet(&self.0 & &other.0)
    }

    #[must_use]
    pub fn difference(&self, other: &BucketSet) -> BucketSet {
        BucketSet(&self.0 - &other.0)
    }

    pub fn overlaps(&self, other: &BucketSet) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    /// The first and the last bucket of each run of consecutive buckets.
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges: Vec<(u16, u16)> = Vec::new();
        for bucket in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == bucket => *last = bucket,
                _ => ranges.push((bucket, bucket)),
            }
        }
        ranges
    }
}

impl FromIterator<u16> for BucketSet {
    fn from_iter<I: IntoIterator<Item = u16>>(buckets: I) -> BucketSet {
        BucketSet(buckets.into_iter().collect())
    }
}

impl fmt::Display for BucketSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |(first, last): (u16, u16)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        };
        f.write_str(&self.ranges().into_iter().map(text).collect::<Vec<_>>().join(","))
    }
}

/// An empty text is the empty set.
impl FromStr for BucketSet {
    type Err = NotBuckets;

    fn from_str(text: &str) -> Result<BucketSet, NotBuckets> {
        let number = |text: &str| text.trim().parse::<u16>().ok().filter(|bucket| *bucket < BUCKETS_MAX);
        let mut buckets = BTreeSet::new();
        for part in text.trim().split_terminator(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = number(first).zip(number(last)).filter(|(first, last)| first <= last);
            let (first, last) = range.ok_or_else(|| NotBuckets(part.trim().to_owned()))?;
            buckets.extend(first..=last);
        }
        Ok(BucketSet(buckets))
    }
}

impl From<BucketSet> for String {
    fn from(buckets: BucketSet) -> String {
        buckets.to_string()
    }
}

impl TryFrom<String> for BucketSet {
    type Error = NotBuckets;

    fn try_from(text: String) -> Result<BucketSet, NotBuckets> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_buckets_are_read_and_printed_as_ranges() {
        let printed = |text: &str| text.parse::<BucketSet>().map(|buckets| buckets.to_string());
        assert_eq!(printed("7, 0-3,4 ,4095"), Ok("0-4,7,4095".to_owned()));
        assert_eq!(printed(""), Ok(String::new()));
        for bad in ["3-1", "4096", "-1", "1-", "a", "1-2-3"] {
            assert_eq!(printed(bad), Err(NotBuckets(bad.to_owned())));
        }
        assert!(printed("1,,2").is_err());
    }
}

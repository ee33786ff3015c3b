//! The rules with which a home map assigns each key to a bucket: by remainder, CRC-32, range or value.

use serde::{Deserialize, Serialize};

/// Turns a key into a bucket. Routers implement the same rules, so they can never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BucketRule {
    /// The non-negative remainder of an integer, divided by this number of buckets.
    Modulo(u16),
    /// The remainder of the CRC-32 of the key's UTF-8 text, divided by this number of buckets.
    Crc32(u16),
    /// Rising bounds. Bucket 0 has the integers below the first, and each bound starts a bucket.
    Range(Vec<i64>),
    /// Each value has the bucket of its position. Values are compared byte by byte.
    Value(Vec<String>),
}

impl BucketRule {
    /// The value of the configuration key `by`.
    pub fn name(&self) -> &'static str {
        match self {
            BucketRule::Modulo(_) => "modulo",
            BucketRule::Crc32(_) => "crc32",
            BucketRule::Range(_) => "range",
            BucketRule::Value(_) => "value",
        }
    }

    /// The number of buckets.
    pub fn buckets(&self) -> u16 {
        match self {
            BucketRule::Modulo(count) | BucketRule::Crc32(count) => *count,
            BucketRule::Range(bounds) => bounds.len() as u16 + 1,
            BucketRule::Value(values) => values.len() as u16,
        }
    }

    pub fn needs_integers(&self) -> bool {
        matches!(self, BucketRule::Modulo(_) | BucketRule::Range(_))
    }

    /// The bucket of a key, given as the server prints it. Returns `None` for NULL, and for a key that has no bucket.
    pub fn bucket_of(&self, key: Option<&str>) -> Option<u16> {
        let key = key?;
        let integer = || key.parse::<i128>().ok();
        Some(match self {
            BucketRule::Modulo(count) => integer()?.checked_rem_euclid(i128::from(*count))? as u16,
            BucketRule::Crc32(count) => {
                crc32fast::hash(key.as_bytes()).checked_rem(u32::from(*count))? as u16
            }
            BucketRule::Range(bounds) => {
                let number = integer()?;
                bounds.partition_point(|bound| i128::from(*bound) <= number) as u16
            }
            BucketRule::Value(values) => values.iter().position(|value| value == key)? as u16,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// CRC-32 bit by bit, as in RFC 1952.
    fn plain_crc32(text: &str) -> u32 {
        let step = |crc: u32, _| if crc & 1 == 1 { (crc >> 1) ^ 0xEDB8_8320 } else { crc >> 1 };
        !text.bytes().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(byte), step))
    }

    proptest! {
        #[test]
        fn integers_get_the_buckets_of_an_independent_implementation(
            key in prop_oneof![-20i128..20, i128::from(i64::MIN)..=i128::from(u64::MAX)],
            count in 1u16..=4096,
            bounds in prop::collection::btree_set(-10i64..10, 1..6),
        ) {
            let text = key.to_string();
            let remainder = key % i128::from(count);
            let remainder = if remainder < 0 { remainder + i128::from(count) } else { remainder };
            prop_assert_eq!(BucketRule::Modulo(count).bucket_of(Some(&text)), Some(remainder as u16));
            let passed = bounds.iter().filter(|bound| key >= i128::from(**bound)).count();
            let range = BucketRule::Range(bounds.into_iter().collect());
            prop_assert_eq!(range.bucket_of(Some(&text)), Some(passed as u16));
        }

        #[test]
        fn texts_get_the_buckets_of_an_independent_crc32(key in ".{0,20}", count in 1u16..=4096) {
            let expected = (plain_crc32(&key) % u32::from(count)) as u16;
            prop_assert_eq!(BucketRule::Crc32(count).bucket_of(Some(&key)), Some(expected));
        }
    }

    #[test]
    fn null_and_unknown_keys_have_no_bucket() {
        let values = BucketRule::Value(vec!["north".to_owned(), "south".to_owned()]);
        let found = ["north", "south", "North", ""].map(|key| values.bucket_of(Some(key)));
        assert_eq!(found, [Some(0), Some(1), None, None]);
        assert_eq!(BucketRule::Modulo(4).bucket_of(Some("1.5")), None);
        assert_eq!(BucketRule::Range(vec![0]).bucket_of(Some("x")), None);
        for rule in [BucketRule::Modulo(4), BucketRule::Crc32(4), BucketRule::Range(vec![0]), values] {
            assert_eq!(rule.bucket_of(None), None);
        }
    }
}

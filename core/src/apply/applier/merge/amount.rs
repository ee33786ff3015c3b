//! Exact arithmetic for the columns that the rule `merge` adds up. It covers every integer and DECIMAL value
//! that a server can store.

use std::fmt;
use std::ops::{Add, Sub};

use num_bigint::{BigInt, Sign};

use crate::capture::binlog::decimal;
use crate::capture::binlog::image::{INT24, LONG, LONGLONG, NEWDECIMAL, SHORT, TINY};
use crate::capture::binlog::value::Value;
use crate::common::catalog::Column;

/// The maximum number of decimal places of a DECIMAL.
const SCALE: usize = 38;

/// An exact number, multiplied by ten to the power of [`SCALE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Amount(BigInt);

impl Amount {
    /// Returns `None` if the value is NULL or not an exact number.
    pub fn of(value: &Value<'_>) -> Option<Amount> {
        match *value {
            Value::Int(number) => Some(Amount(number * ten_to(SCALE))),
            Value::UInt(number) => Some(Amount(number * ten_to(SCALE))),
            Value::Decimal { packed, precision, scale } => {
                let mut text = String::new();
                decimal::write_text(&mut text, packed, precision, scale).ok()?;
                Amount::parse(&text)
            }
            _ => None,
        }
    }

    /// Parses the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Amount> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        (fraction.len() <= SCALE).then(|| format!("{whole}{fraction:0<SCALE$}").parse().ok().map(Amount))?
    }

    pub fn is_zero(&self) -> bool {
        self.0.sign() == Sign::NoSign
    }

    /// Clamps and truncates the amount to what the column can store. Returns `None` if the column is not of
    /// an exact numeric type.
    pub fn within(&self, column: &Column) -> Option<Amount> {
        let integers = |bits: u32| {
            let count = BigInt::from(1) << bits;
            let least = if column.unsigned { BigInt::ZERO } else { -(&count >> 1_u32) };
            (least.clone(), least + count - 1, 0)
        };
        let (least, greatest, scale): (BigInt, BigInt, usize) = match column.type_code {
            TINY => integers(8),
            SHORT => integers(16),
            INT24 => integers(24),
            LONG => integers(32),
            LONGLONG => integers(64),
            NEWDECIMAL => {
                let [precision, scale] = column.meta.to_le_bytes().map(usize::from);
                let greatest: BigInt = ten_to(precision) - 1;
                (if column.unsigned { BigInt::ZERO } else { -&greatest }, greatest, scale)
            }
            _ => return None,
        };
        let unit = ten_to(SCALE.checked_sub(scale)?);
        Some(Amount((&self.0 / &unit).clamp(least, greatest) * unit))
    }
}

fn ten_to(power: usize) -> BigInt {
    BigInt::from(10).pow(power as u32)
}

impl Add for &Amount {
    type Output = Amount;

    fn add(self, other: &Amount) -> Amount {
        Amount(&self.0 + &other.0)
    }
}

impl Sub for &Amount {
    type Output = Amount;

    fn sub(self, other: &Amount) -> Amount {
        Amount(&self.0 - &other.0)
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:0>width$}", self.0.magnitude().to_string(), width = SCALE + 1);
        let (whole, fraction) = digits.split_at(digits.len() - SCALE);
        let sign = if self.0.sign() == Sign::Minus { "-" } else { "" };
        match fraction.trim_end_matches('0') {
            "" => write!(f, "{sign}{whole}"),
            fraction => write!(f, "{sign}{whole}.{fraction}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::capture::binlog::image::DOUBLE;
    use crate::capture::binlog::testing::column;

    fn within(text: &str, code: u8, meta: [u8; 2], unsigned: bool) -> Option<String> {
        let column = Column { unsigned, ..column("n", code, u16::from_le_bytes(meta), 0) };
        Amount::parse(text).expect("a number").within(&column).map(|amount| amount.to_string())
    }

    #[test]
    fn a_sum_goes_as_far_as_its_column() {
        let nines = "9".repeat(65);
        for (text, code, meta, unsigned, held) in [
            ("-3", LONG, [0, 0], true, "0"),
            ("-129", TINY, [0, 0], false, "-128"),
            ("8388608", INT24, [0, 0], false, "8388607"),
            ("18446744073709551616", LONGLONG, [0, 0], true, "18446744073709551615"),
            ("-1000", NEWDECIMAL, [5, 2], false, "-999.99"),
            ("-0.01", NEWDECIMAL, [5, 2], true, "0"),
            ("-0.129", NEWDECIMAL, [5, 2], false, "-0.12"),
            (&format!("{nines}9"), NEWDECIMAL, [65, 0], false, &nines),
        ] {
            assert_eq!(within(text, code, meta, unsigned).as_deref(), Some(held), "{text}");
        }
        assert_eq!(within("1", DOUBLE, [8, 0], false), None);
    }

    proptest! {
        #[test]
        fn cents_add_up_as_integers_do(a: i64, b: i64) {
            let of = |cents: i128| {
                let sign = if cents < 0 { "-" } else { "" };
                Amount::parse(&format!("{sign}{}.{:02}", cents.abs() / 100, cents.abs() % 100)).expect("a number")
            };
            let sum = &of(a.into()) + &of(b.into());
            prop_assert_eq!(Amount::parse(&sum.to_string()), Some(of(i128::from(a) + i128::from(b))));
            prop_assert_eq!(&sum - &of(b.into()), of(a.into()));
        }
    }
}

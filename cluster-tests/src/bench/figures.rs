//! The results of the benchmarks: repeated measurements with their median and range, and the targets that
//! they should meet.

use std::fmt;

use serde_json::{Value, json};

/// Something measured several times.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Spread {
    /// # Panics
    /// If there is no value.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Spread {
        let mut sorted: Vec<f64> = values.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let (last, middle) = (sorted.len() - 1, sorted.len() / 2);
        let median =
            if sorted.len() % 2 == 1 { sorted[middle] } else { (sorted[middle - 1] + sorted[middle]) / 2.0 };
        Spread { median, min: sorted[0], max: sorted[last] }
    }

    pub fn json(self) -> Value {
        json!({ "median": self.median, "min": self.min, "max": self.max })
    }
}

/// What a figure should be.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
}

impl Target {
    pub fn is_met(self, by: f64) -> bool {
        match self {
            Target::AtLeast(least) => by >= least,
            Target::AtMost(most) => by <= most,
        }
    }

    pub fn value(self) -> f64 {
        match self {
            Target::AtLeast(value) | Target::AtMost(value) => value,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::AtLeast(least) => write!(f, "at least {}", number(*least)),
            Target::AtMost(most) => write!(f, "at most {}", number(*most)),
        }
    }
}

/// One line of the table of targets.
#[derive(Debug, Clone)]
pub struct Figure {
    pub what: String,
    /// Unit, `x` for a ratio.
    pub unit: &'static str,
    pub measured: Spread,
    pub target: Target,
}

impl Figure {
    pub fn is_met(&self) -> bool {
        self.target.is_met(self.measured.median)
    }
}

/// Formats a number with two or three significant digits and with thousands separators.
pub fn number(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.2}").trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    if value < 100.0 {
        return format!("{value:.1}").trim_end_matches(".0").to_owned();
    }
    let digits = format!("{value:.0}");
    let mut apart = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index) % 3 == 0 {
            apart.push(',');
        }
        apart.push(digit);
    }
    apart
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_middle_or_between_the_two_middle_ones() {
        assert_eq!(Spread::of([3.0, 1.0, 2.0]), Spread { median: 2.0, min: 1.0, max: 3.0 });
        assert_eq!(Spread::of([4.0, 1.0, 2.0, 8.0]).median, 3.0);
    }

    #[test]
    fn numbers_are_short_and_thousands_stand_apart() {
        let written = [0.5, 3.456, 22.84, 22.0, 999.6, 1_234_567.0].map(number);
        assert_eq!(written, ["0.5", "3.46", "22.8", "22", "1,000", "1,234,567"]);
    }
}

//! A point in an instance's history as a user types it: an SCN, or a time in UTC.

use std::fmt;
use std::str::FromStr;

use crate::common::scn::Scn;
use crate::common::time::{Micros, Utc};

/// A point in an instance's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// The point at which everything up to this SCN (inclusive) is committed.
    Scn(Scn),
    /// The point at which everything up to this time is committed.
    Time(Micros),
}

/// The text is neither an SCN nor a time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is neither an SCN, as shown by `weft status`, nor a time in UTC such as 2026-12-17T13:45:07Z")]
pub struct NotAMoment(pub String);

impl FromStr for Moment {
    type Err = NotAMoment;

    fn from_str(text: &str) -> Result<Moment, NotAMoment> {
        let scn = text.parse().map(Moment::Scn);
        let time = |_| text.parse().map(|Utc(time)| Moment::Time(time));
        scn.or_else(time).map_err(|_| NotAMoment(text.to_owned()))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Scn(scn) => scn.fmt(f),
            Moment::Time(time) => time.utc().fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scns_and_times_are_distinguished_and_come_back() {
        let scn = Moment::Scn(Scn::of_transaction(1, 2, 1234));
        assert_eq!("1-2-1234".parse(), Ok(scn));
        let time = Moment::Time(Micros::from_secs(1_797_511_507));
        assert_eq!("2026-12-17T12:45:07Z".parse(), Ok(time));
        for moment in [scn, time] {
            assert_eq!(moment.to_string().parse(), Ok(moment));
        }
        assert_eq!("yesterday".parse::<Moment>(), Err(NotAMoment("yesterday".to_owned())));
    }
}

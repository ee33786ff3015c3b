//! The settings of the session that ran a statement: the status variables of its query event.
//!
//! Each is a code byte and a value, whose length only the code tells: behind an unknown one nothing can be read. Servers
//! write new ones last. Sources: `Query_event` in MySQL's `libs/mysql/binlog/event`; MariaDB Knowledge Base,
//! "QUERY_EVENT".
//!
//! | code | bytes | what |
//! |---|---|---|
//! | 0 | 4 | options, as bits |
//! | 1 | 8 | `sql_mode`, as bits |
//! | 4 | 6 | collations of client, connection and server |
//! | 5 | 1 + n | time zone, where the statement used it |
//! | 13, 128 | 3 | microseconds of its time, on MySQL and on MariaDB |
//! | 16 | 1 | `explicit_defaults_for_timestamp`, on MySQL |

use crate::flavour::Flavour;
use crate::time::Micros;

const NO_FOREIGN_KEY_CHECKS: u32 = 1 << 26;
/// On MariaDB, since 10.5.17.
const EXPLICIT_TIMESTAMP_DEFAULTS: u32 = 1 << 24;

/// The bits of `sql_mode` that both flavours have, and with one meaning.
const COMMON_MODES: u64 = 0b1110_0111_1111_1000_0000_0000_1110_1111;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

/// What decides what a statement does, beside its text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSettings {
    pub flavour: Flavour,
    /// What `NOW()` was.
    pub time: Micros,
    pub sql_mode: u64,
    pub checks_foreign_keys: bool,
    /// None: the statement does not hang on it.
    pub explicit_timestamp_defaults: Option<bool>,
    pub collations: Option<SessionCollations>,
    /// None: the statement did not come to use it, with the rows that it found.
    pub time_zone: Option<String>,
}

/// By their ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionCollations {
    pub client: u16,
    pub connection: u16,
    pub server: u16,
}

impl SessionSettings {
    /// Of a session that set nothing.
    pub fn plain(flavour: Flavour, time: Micros) -> SessionSettings {
        SessionSettings {
            flavour,
            time,
            sql_mode: 0,
            checks_foreign_keys: true,
            explicit_timestamp_defaults: None,
            collations: None,
            time_zone: None,
        }
    }

    /// `timestamp_s` is that of the event's header.
    pub(super) fn read(mut status: &[u8], timestamp_s: u32, flavour: Flavour) -> SessionSettings {
        let mut settings = SessionSettings::plain(flavour, Micros::from_secs(u64::from(timestamp_s)));
        while let Some((code, rest)) = status.split_first()
            && let Some((value, rest)) = length(*code, rest).and_then(|bytes| rest.split_at_checked(bytes))
        {
            settings.take(*code, value);
            status = rest;
        }
        settings
    }

    fn take(&mut self, code: u8, value: &[u8]) {
        let number = |bytes: &[u8]| bytes.iter().rev().fold(0, |all, byte| all << 8 | u64::from(*byte));
        match code {
            0 => {
                let options = number(value) as u32;
                self.checks_foreign_keys = options & NO_FOREIGN_KEY_CHECKS == 0;
                if self.flavour == Flavour::MariaDb {
                    self.explicit_timestamp_defaults = Some(options & EXPLICIT_TIMESTAMP_DEFAULTS != 0);
                }
            }
            1 => self.sql_mode = number(value),
            4 => {
                let [client, connection, server] = [0, 2, 4].map(|at| number(&value[at..at + 2]) as u16);
                self.collations = Some(SessionCollations { client, connection, server });
            }
            5 => self.time_zone = Some(String::from_utf8_lossy(&value[1..]).into_owned()),
            13 | 128 => self.time = self.time.plus(number(value)),
            16 => self.explicit_timestamp_defaults = Some(value[0] != 0),
            _ => {}
        }
    }

    /// As a server of this flavour takes it.
    pub fn sql_mode_at(&self, target: Flavour) -> u64 {
        if target == self.flavour { self.sql_mode } else { self.sql_mode & COMMON_MODES }
    }

    /// Whether a backslash in a text escapes what follows.
    pub fn escapes(&self) -> bool {
        self.sql_mode & NO_BACKSLASH_ESCAPES == 0
    }
}

/// Bytes of the value that `rest` begins with; None: the code is not known, or the value is cut off.
fn length(code: u8, rest: &[u8]) -> Option<usize> {
    /// In the place of the number of schemas that a statement touched, where there are too many to be named.
    const TOO_MANY_SCHEMAS: u8 = 254;
    let counted = |at: usize| rest.get(at).map(|count| usize::from(*count) + 1);
    Some(match code {
        16 | 19 | 20 => 1,
        7 | 8 | 18 => 2,
        13 | 128 => 3,
        0 | 3 | 10 => 4,
        4 => 6,
        1 | 9 | 17 | 129 => 8,
        5 | 6 => counted(0)?,
        2 => counted(0)? + 1,
        11 => counted(0)? + counted(counted(0)?)?,
        12 => match *rest.first()? {
            TOO_MANY_SCHEMAS => 1,
            count => {
                let names = rest[1..].split_inclusive(|byte| *byte == 0).take(usize::from(count));
                1 + names.map(<[u8]>::len).sum::<usize>()
            }
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn settings_are_found_behind_those_that_do_not_matter() {
        let status = [
            &[0, 0, 0, 0, 4][..],
            &[1, 4, 0, 0x10, 0, 1, 0, 0, 0],
            &[6, 3, b's', b't', b'd'],
            &[4, 8, 0, 47, 0, 255, 0],
            &[5, 6, b'+', b'0', b'8', b':', b'0', b'0'],
            &[12, 2, b'a', 0, b'b', b'c', 0],
            &[13, 0x40, 0xe2, 1],
            &[16, 0],
            &[200, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        ];
        let settings = SessionSettings::read(&status.concat(), 7, Flavour::MySql);
        assert_eq!(settings.time, Micros(7_123_456));
        assert_eq!(settings.collations, Some(SessionCollations { client: 8, connection: 47, server: 255 }));
        assert_eq!(settings.time_zone.as_deref(), Some("+08:00"));
        assert_eq!(settings.explicit_timestamp_defaults, Some(false));
        assert!(!settings.checks_foreign_keys && !settings.escapes());
        let modes = [Flavour::MySql, Flavour::MariaDb].map(|target| settings.sql_mode_at(target));
        assert_eq!(modes, [0x1_0010_0004, 0x10_0004], "bit 32 means another thing on each");
    }

    proptest! {
        #[test]
        fn what_is_cut_off_or_unknown_is_left_at_its_default(status in prop::collection::vec(0..22_u8, 0..40)) {
            prop_assert!(SessionSettings::read(&status, 7, Flavour::MariaDb).time >= Micros::from_secs(7));
        }
    }
}

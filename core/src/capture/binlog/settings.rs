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
//! | 3 | 4 | `auto_increment_increment` and `auto_increment_offset`, unless both are 1 |
//! | 4 | 6 | collations of client, connection and server |
//! | 5 | 1 + n | time zone, where the statement used it |
//! | 7 | 2 | `lc_time_names`, unless it is `en_US` |
//! | 8 | 2 | `collation_database`, unless it is that of the default schema |
//! | 11 | 2 + n | user and host of the account, where the statement used it |
//! | 13, 128 | 3 | microseconds of its time, on MySQL and on MariaDB |
//! | 16 | 1 | `explicit_defaults_for_timestamp`, on MySQL |
//! | 18 | 2 | `default_collation_for_utf8mb4`, on MySQL |
//! | 19 | 1 | `sql_require_primary_key`, on MySQL |
//! | 20 | 1 | `default_table_encryption`, on MySQL |
//! | 131 | 1 + 4n | `character_set_collations`, on MariaDB 11.2 and later: n pairs of a character set and a collation |

use crate::common::flavour::Flavour;
use crate::common::time::Micros;

const NO_FOREIGN_KEY_CHECKS: u32 = 1 << 26;
const NO_UNIQUE_CHECKS: u32 = 1 << 27;
const AUTO_IS_NULL: u32 = 1 << 14;
/// On MariaDB, since 10.5.17.
const EXPLICIT_TIMESTAMP_DEFAULTS: u32 = 1 << 24;
/// These three options exist on MariaDB only.
const NO_CHECK_CONSTRAINT_CHECKS: u32 = 1 << 15;
const IF_EXISTS: u32 = 1 << 28;
const INSERT_HISTORY: u32 = 1 << 30;

const UTF8MB4_GENERAL_CI: u16 = 45;

/// The bits of `sql_mode` that both flavours have, and with one meaning.
const COMMON_MODES: u64 = 0b1110_0111_1111_1000_0000_0000_1110_1111;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;
const ANSI_QUOTES: u64 = 1 << 2;

/// The modes in the order of their bits, up to the last that both flavours have.
const MODE_NAMES: &str = "REAL_AS_FLOAT,PIPES_AS_CONCAT,ANSI_QUOTES,IGNORE_SPACE,IGNORE_BAD_TABLE_OPTIONS,ONLY_FULL_GROUP_BY,\
    NO_UNSIGNED_SUBTRACTION,NO_DIR_IN_CREATE,POSTGRESQL,ORACLE,MSSQL,DB2,MAXDB,NO_KEY_OPTIONS,NO_TABLE_OPTIONS,\
    NO_FIELD_OPTIONS,MYSQL323,MYSQL40,ANSI,NO_AUTO_VALUE_ON_ZERO,NO_BACKSLASH_ESCAPES,STRICT_TRANS_TABLES,\
    STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ALLOW_INVALID_DATES,ERROR_FOR_DIVISION_BY_ZERO,TRADITIONAL,\
    NO_AUTO_CREATE_USER,HIGH_NOT_PRECEDENCE,NO_ENGINE_SUBSTITUTION,PAD_CHAR_TO_FULL_LENGTH";

/// The bits of an `sql_mode` as a server prints it. None: it has a mode that is not known.
pub fn sql_mode_bits(modes: &str) -> Option<u64> {
    let bit = |mode: &str| match mode {
        "EMPTY_STRING_IS_NULL" | "TIME_TRUNCATE_FRACTIONAL" => Some(32),
        "SIMULTANEOUS_ASSIGNMENT" | "INTERPRET_UTF8_AS_UTF8MB4" => Some(33),
        "TIME_ROUND_FRACTIONAL" => Some(34),
        _ => MODE_NAMES.split(',').position(|name| name == mode),
    };
    modes
        .split(',')
        .filter(|mode| !mode.is_empty())
        .try_fold(0, |all: u64, mode| Some(all | (1_u64 << bit(mode)?)))
}

/// The session state that affects what a statement does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSettings {
    pub flavour: Flavour,
    /// What `NOW()` was.
    pub time: Micros,
    pub sql_mode: u64,
    pub checks_foreign_keys: bool,
    /// `None` if the statement does not depend on this setting.
    pub explicit_timestamp_defaults: Option<bool>,
    pub collations: Option<SessionCollations>,
    /// `None` if the statement did not use the time zone on the rows that it found.
    pub time_zone: Option<String>,
    pub auto_increment_increment: u16,
    pub auto_increment_offset: u16,
    /// The id of `lc_time_names`.
    pub locale: u16,
    /// The option bits. Those that have a field of their own are read from that field.
    pub options: u32,
    pub database_collation: Option<u16>,
    pub utf8mb4_collation: Option<u16>,
    pub requires_primary_key: Option<bool>,
    pub encrypts_tables: Option<bool>,
    /// The ids of the collations that replace the built-in defaults of their character sets.
    pub default_collations: Vec<u16>,
    /// User and host of the account that ran it. None: the statement did not use `CURRENT_USER`.
    pub invoker: Option<(String, String)>,
    /// Further variables that Weft sets when it runs the statement. They do not come from the binlog.
    pub added: Vec<SessionVariable>,
}

/// A session variable that a target sets before it runs a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionVariable {
    pub name: &'static str,
    /// As SQL.
    pub value: String,
    /// The statement must not run with another value, unless the server does not have the variable.
    pub is_required: bool,
}

/// The collation ids of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionCollations {
    pub client: u16,
    pub connection: u16,
    pub server: u16,
}

impl SessionSettings {
    /// The settings of a session that changed nothing.
    pub fn plain(flavour: Flavour, time: Micros) -> SessionSettings {
        SessionSettings {
            flavour,
            time,
            sql_mode: 0,
            checks_foreign_keys: true,
            explicit_timestamp_defaults: None,
            collations: None,
            time_zone: None,
            auto_increment_increment: 1,
            auto_increment_offset: 1,
            locale: 0,
            options: 0,
            database_collation: None,
            utf8mb4_collation: None,
            requires_primary_key: None,
            encrypts_tables: None,
            default_collations: Vec::new(),
            invoker: None,
            added: Vec::new(),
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
                self.options = options;
                self.checks_foreign_keys = options & NO_FOREIGN_KEY_CHECKS == 0;
                if self.flavour == Flavour::MariaDb {
                    self.explicit_timestamp_defaults = Some(options & EXPLICIT_TIMESTAMP_DEFAULTS != 0);
                }
            }
            1 => self.sql_mode = number(value),
            3 => {
                self.auto_increment_increment = number(&value[..2]) as u16;
                self.auto_increment_offset = number(&value[2..]) as u16;
            }
            4 => {
                let [client, connection, server] = [0, 2, 4].map(|at| number(&value[at..at + 2]) as u16);
                self.collations = Some(SessionCollations { client, connection, server });
            }
            5 => self.time_zone = Some(String::from_utf8_lossy(&value[1..]).into_owned()),
            7 => self.locale = number(value) as u16,
            8 => self.database_collation = Some(number(value) as u16),
            11 => {
                let (user, host) = value.split_at(1 + usize::from(value[0]));
                let text = |counted: &[u8]| String::from_utf8_lossy(&counted[1..]).into_owned();
                self.invoker = Some((text(user), text(host)));
            }
            13 | 128 => self.time = self.time.plus(number(value)),
            16 => self.explicit_timestamp_defaults = Some(value[0] != 0),
            18 => self.utf8mb4_collation = Some(number(value) as u16),
            19 => self.requires_primary_key = Some(value[0] != 0),
            20 => self.encrypts_tables = Some(value[0] != 0),
            131 => {
                self.default_collations = value[1..].chunks(4).map(|pair| number(&pair[2..]) as u16).collect()
            }
            _ => {}
        }
    }

    /// The variables for a server of this flavour. The caller sets the time, the time zone, `sql_mode` and
    /// `character_set_collations`, which need its quoting or a question to the server.
    pub fn variables_at(&self, target: Flavour) -> Vec<SessionVariable> {
        let has = |bit: u32| self.options & bit != 0;
        let flag = |is_on: bool| u8::from(is_on).to_string();
        let id = |id: u16| id.to_string();
        let mut required = vec![
            ("auto_increment_increment", id(self.auto_increment_increment)),
            ("auto_increment_offset", id(self.auto_increment_offset)),
            ("lc_time_names", id(self.locale)),
            ("foreign_key_checks", flag(self.checks_foreign_keys)),
            ("unique_checks", flag(!has(NO_UNIQUE_CHECKS))),
            ("sql_auto_is_null", flag(has(AUTO_IS_NULL))),
        ];
        // A collation may not exist on the other flavour, and an account may not be allowed to relax a policy.
        let mut optional = vec![
            ("collation_connection", self.collations.map(|collations| id(collations.connection))),
            ("collation_server", self.collations.map(|collations| id(collations.server))),
            ("collation_database", self.database_collation.map(id)),
            ("explicit_defaults_for_timestamp", self.explicit_timestamp_defaults.map(flag)),
        ];
        match (self.flavour, target) {
            (Flavour::MariaDb, Flavour::MariaDb) => required.extend([
                ("check_constraint_checks", flag(!has(NO_CHECK_CONSTRAINT_CHECKS))),
                ("sql_if_exists", flag(has(IF_EXISTS))),
                ("system_versioning_insert_history", flag(has(INSERT_HISTORY))),
            ]),
            (_, Flavour::MySql) => {
                required.extend(self.utf8mb4_collation.map(|collation| {
                    let name = if collation == UTF8MB4_GENERAL_CI { "general_ci" } else { "0900_ai_ci" };
                    ("default_collation_for_utf8mb4", format!("'utf8mb4_{name}'"))
                }));
                optional.extend([
                    ("sql_require_primary_key", self.requires_primary_key.map(flag)),
                    ("default_table_encryption", self.encrypts_tables.map(flag)),
                    // The source logs the key that it generated, so the target must not add one of its own.
                    ("sql_generate_invisible_primary_key", Some(flag(false))),
                ]);
            }
            (Flavour::MySql, Flavour::MariaDb) => {}
        }
        let required =
            required.into_iter().map(|(name, value)| SessionVariable { name, value, is_required: true });
        let optional = optional
            .into_iter()
            .filter_map(|(name, value)| Some(SessionVariable { name, value: value?, is_required: false }));
        required.chain(optional).chain(self.added.iter().cloned()).collect()
    }

    /// The `sql_mode` bits for a server of this flavour.
    pub fn sql_mode_at(&self, target: Flavour) -> u64 {
        if target == self.flavour { self.sql_mode } else { self.sql_mode & COMMON_MODES }
    }

    /// Whether double quotes enclose a name, in which a backslash escapes nothing.
    pub fn has_ansi_quotes(&self) -> bool {
        self.sql_mode & ANSI_QUOTES != 0
    }

    /// Whether a backslash in a text escapes what follows.
    pub fn escapes(&self) -> bool {
        self.sql_mode & NO_BACKSLASH_ESCAPES == 0
    }
}

/// Bytes of the value that `rest` begins with; None: the code is not known, or the value is cut off.
fn length(code: u8, rest: &[u8]) -> Option<usize> {
    /// This value replaces the number of schemas that a statement touched, if there are too many to list.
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
        131 => 1 + 4 * usize::from(*rest.first()?),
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
            &[11, 2, b'm', b'e', 1, b'%'],
            &[12, 2, b'a', 0, b'b', b'c', 0],
            &[13, 0x40, 0xe2, 1],
            &[16, 0],
            &[200, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        ];
        let settings = SessionSettings::read(&status.concat(), 7, Flavour::MySql);
        assert_eq!(settings.time, Micros(7_123_456));
        assert_eq!(settings.collations, Some(SessionCollations { client: 8, connection: 47, server: 255 }));
        assert_eq!(settings.time_zone.as_deref(), Some("+08:00"));
        assert_eq!(settings.invoker, Some(("me".to_owned(), "%".to_owned())));
        assert_eq!(settings.explicit_timestamp_defaults, Some(false));
        assert!(!settings.checks_foreign_keys && !settings.escapes());
        let modes = [Flavour::MySql, Flavour::MariaDb].map(|target| settings.sql_mode_at(target));
        assert_eq!(modes, [0x1_0010_0004, 0x10_0004], "bit 32 means another thing on each");
    }

    fn variables(status: &[&[u8]], source: Flavour, target: Flavour) -> Vec<String> {
        let all = SessionSettings::read(&status.concat(), 7, source).variables_at(target);
        all.into_iter().map(|one| format!("{} = {}", one.name, one.value)).collect()
    }

    #[track_caller]
    fn assert_sets(variables: &[String], wanted: &[&str]) {
        for one in wanted {
            assert!(variables.iter().any(|set| set == one), "{one} is not among {variables:?}");
        }
    }

    #[test]
    fn every_logged_setting_becomes_a_variable_at_the_target() {
        let mariadb: [&[u8]; 4] = [&[0, 0, 0xc0, 0, 0x18], &[3, 10, 0, 3, 0], &[7, 4, 0], &[8, 47, 0]];
        assert_sets(
            &variables(&mariadb, Flavour::MariaDb, Flavour::MariaDb),
            &[
                "auto_increment_increment = 10",
                "auto_increment_offset = 3",
                "lc_time_names = 4",
                "collation_database = 47",
                "sql_auto_is_null = 1",
                "unique_checks = 0",
                "check_constraint_checks = 0",
                "sql_if_exists = 1",
            ],
        );
        assert_sets(
            &variables(&[&[18, 45, 0], &[19, 1], &[20, 0]], Flavour::MySql, Flavour::MySql),
            &[
                "default_collation_for_utf8mb4 = 'utf8mb4_general_ci'",
                "sql_require_primary_key = 1",
                "default_table_encryption = 0",
            ],
        );
    }

    #[test]
    fn a_setting_that_is_not_logged_had_its_default_whatever_the_target_has() {
        assert_sets(
            &variables(&[], Flavour::MySql, Flavour::MariaDb),
            &["auto_increment_increment = 1", "auto_increment_offset = 1", "lc_time_names = 0"],
        );
    }

    #[test]
    fn the_time_zone_is_found_after_the_default_collations_of_mariadb_11() {
        let status = [&[131, 2, 33, 0, 0, 8, 45, 0, 0, 9][..], &[5, 3, b'U', b'T', b'C']];
        let settings = SessionSettings::read(&status.concat(), 7, Flavour::MariaDb);
        assert_eq!(settings.default_collations, [2048, 2304]);
        assert_eq!(settings.time_zone.as_deref(), Some("UTC"));
    }

    proptest! {
        #[test]
        fn what_is_cut_off_or_unknown_is_left_at_its_default(status in prop::collection::vec(0..22_u8, 0..40)) {
            prop_assert!(SessionSettings::read(&status, 7, Flavour::MariaDb).time >= Micros::from_secs(7));
        }
    }
}

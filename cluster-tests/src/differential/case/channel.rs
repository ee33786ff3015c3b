//! The channels that cases run in.

use super::Side;

/// In which directions the case's tables are replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseWays {
    /// From sh to bj, without conflicts.
    One,
    /// Both ways.
    Two,
}

impl CaseWays {
    pub const ALL: [CaseWays; 2] = [CaseWays::One, CaseWays::Two];

    /// The sides that are sources.
    pub const fn sources(self) -> &'static [Side] {
        match self {
            CaseWays::One => &[Side::Sh],
            CaseWays::Two => &Side::BOTH,
        }
    }
}

/// The channel that a case's tables are in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// Its name, and that of its tables' schema.
    pub name: &'static str,
    pub ways: CaseWays,
    /// More lines of its configuration.
    settings: &'static str,
}

impl Channel {
    /// Where a rule decides, sh does.
    pub const ALL: [Channel; 10] = [
        Channel::new("one", CaseWays::One, "consistency = 'transaction'"),
        Channel::new("two", CaseWays::Two, "consistency = 'transaction'"),
        Channel::new("one_by_row", CaseWays::One, "consistency = 'row'"),
        Channel::new("two_by_row", CaseWays::Two, "consistency = 'row'"),
        Channel::new("one_in_lines", CaseWays::One, "ddl = 'ignore'"),
        Channel::new("two_in_lines", CaseWays::Two, "ddl = 'ignore'"),
        Channel::new("merged", CaseWays::Two, "conflict = 'merge'"),
        Channel::new("summed", CaseWays::Two, "conflict = 'merge'\nsums = ['summed.*.n']"),
        Channel::new("sh_first", CaseWays::Two, "conflict = 'site-priority'\nsite_priority = ['sh', 'bj']"),
        Channel::new("bj_first", CaseWays::Two, "conflict = 'site-priority'\nsite_priority = ['bj', 'sh']"),
    ];

    const fn new(name: &'static str, ways: CaseWays, settings: &'static str) -> Channel {
        Channel { name, ways, settings }
    }

    /// Whether the column `n` of its tables adds up.
    pub fn has_sums(self) -> bool {
        self.settings.contains("sums")
    }

    /// The definition of that column: a sum is never NULL.
    pub fn definition_of_n(self) -> &'static str {
        if self.has_sums() { "INT NOT NULL" } else { "INT" }
    }

    /// Its part of the configuration.
    pub fn toml(self) -> String {
        let Channel { name, settings, .. } = self;
        let ways = match self.ways {
            CaseWays::One => "from = 'sh.main'\nto = 'bj.main'\nconflict = 'none'",
            CaseWays::Two => "between = ['sh.main', 'bj.main']",
        };
        format!("[channels.{name}]\n{ways}\ntables = ['{name}.*']\n{settings}\n")
    }
}

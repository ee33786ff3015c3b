//! The channel configurations in which differential test cases run, with their topology, conflict rule and
//! DDL policy.

use super::Side;
use super::schema::WRITTEN_AT;

/// In which directions the case's tables are replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseTopology {
    /// From sh to bj, without conflicts.
    One,
    /// Both ways.
    Two,
    /// Both ways, and gz by way of bj.
    Chain,
    /// Both ways between every two of three.
    Mesh,
}

impl CaseTopology {
    /// The sides that have the tables.
    pub fn sides(self) -> &'static [Side] {
        match self {
            CaseTopology::One | CaseTopology::Two => &Side::ALL[..2],
            CaseTopology::Chain | CaseTopology::Mesh => &Side::ALL,
        }
    }

    /// The sides that are sources.
    pub fn sources(self) -> &'static [Side] {
        if self == CaseTopology::One { &[Side::Sh] } else { self.sides() }
    }

    /// The longest way of a change.
    pub fn hops(self) -> usize {
        if self == CaseTopology::Chain { 2 } else { 1 }
    }

    fn neighbours(self) -> &'static [(Side, Side)] {
        match self {
            CaseTopology::One | CaseTopology::Two => &[(Side::Sh, Side::Bj)],
            CaseTopology::Chain => &[(Side::Sh, Side::Bj), (Side::Bj, Side::Gz)],
            CaseTopology::Mesh => &[(Side::Sh, Side::Bj), (Side::Bj, Side::Gz), (Side::Sh, Side::Gz)],
        }
    }
}

/// A direction between two sides.
#[derive(Debug, Clone)]
pub struct CaseDirection {
    /// Its channel in the configuration.
    pub name: String,
    pub from: Side,
    pub to: Side,
}

/// Whose row a rule chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precedence {
    /// That of the first of these.
    Sides(&'static [Side]),
    /// That with the greatest [`WRITTEN_AT`].
    WrittenLast,
}

/// The channel that a case's tables are in; with three sides, one for each two neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Channel {
    /// Its name, and that of its tables' schema.
    pub name: &'static str,
    pub ways: CaseTopology,
    /// More lines of its configuration.
    settings: &'static str,
    /// The side that its configuration names to decide by its rule.
    decides: Option<Side>,
    precedence: Option<Precedence>,
}

impl Channel {
    /// Among versions with the same time, sh's is the lowest, then gz's, and bj's is the highest. Each site
    /// is the deciding one in some channel, because that affects which version a ruling needs to beat both
    /// rows.
    pub const OF_TWO: &[Channel] = &[
        Channel::new("one", CaseTopology::One, "consistency = 'transaction'"),
        Channel::new("two", CaseTopology::Two, "consistency = 'transaction'"),
        Channel::new("one_by_row", CaseTopology::One, "consistency = 'row'"),
        Channel::new("two_by_row", CaseTopology::Two, "consistency = 'row'"),
        Channel::new("one_in_lines", CaseTopology::One, "ddl = 'ignore'"),
        Channel::new("two_in_lines", CaseTopology::Two, "ddl = 'ignore'"),
        Channel::new("merged", CaseTopology::Two, "conflict = 'merge'").decided_by(Side::Bj),
        Channel::new("summed", CaseTopology::Two, "conflict = 'merge'\nsums = ['summed.*.n']"),
        Channel::new("sh_first", CaseTopology::Two, "")
            .choosing(Precedence::Sides(&[Side::Sh, Side::Bj]))
            .decided_by(Side::Bj),
        Channel::new("bj_first", CaseTopology::Two, "").choosing(Precedence::Sides(&[Side::Bj, Side::Sh])),
        Channel::new("first_by_row", CaseTopology::Two, "consistency = 'row'")
            .choosing(Precedence::Sides(&[Side::Bj, Side::Sh])),
        Channel::new("latest", CaseTopology::Two, "").choosing(Precedence::WrittenLast),
        Channel::new("one_with_ddl", CaseTopology::One, "ddl = 'replicate'"),
        Channel::new("two_with_ddl", CaseTopology::Two, "ddl = 'replicate'"),
        Channel::new(
            "summed_with_ddl",
            CaseTopology::Two,
            "ddl = 'replicate'\nconflict = 'merge'\nsums = ['summed_with_ddl.*.n']",
        ),
    ];
    pub const OF_THREE: &[Channel] = &[
        Channel::new("chain", CaseTopology::Chain, ""),
        Channel::new("mesh", CaseTopology::Mesh, ""),
        Channel::new("chain_with_ddl", CaseTopology::Chain, "ddl = 'replicate'"),
        Channel::new("mesh_with_ddl", CaseTopology::Mesh, "ddl = 'replicate'"),
        Channel::new("summed_mesh", CaseTopology::Mesh, "conflict = 'merge'\nsums = ['summed_mesh.*.n']")
            .decided_by(Side::Gz),
        Channel::new("gz_first", CaseTopology::Mesh, "")
            .choosing(Precedence::Sides(&[Side::Gz, Side::Sh, Side::Bj]))
            .decided_by(Side::Gz),
        Channel::new("latest_mesh", CaseTopology::Mesh, "")
            .choosing(Precedence::WrittenLast)
            .decided_by(Side::Bj),
    ];

    const fn new(name: &'static str, ways: CaseTopology, settings: &'static str) -> Channel {
        Channel { name, ways, settings, decides: None, precedence: None }
    }

    const fn decided_by(self, side: Side) -> Channel {
        Channel { decides: Some(side), ..self }
    }

    const fn choosing(self, precedence: Precedence) -> Channel {
        Channel { precedence: Some(precedence), ..self }
    }

    /// None: it has no rule that chooses a row.
    pub fn precedence(self) -> Option<Precedence> {
        self.precedence
    }

    /// The side that decides, where a rule does.
    pub fn decider(self) -> Side {
        self.decides.unwrap_or(self.ways.sides()[0])
    }

    /// Whether the column `n` of its tables adds up.
    pub fn has_sums(self) -> bool {
        self.settings.contains("sums")
    }

    /// The definition of that column: a sum is never NULL.
    pub fn definition_of_n(self) -> &'static str {
        if self.has_sums() { "INT NOT NULL" } else { "INT" }
    }

    /// Whether a table that is altered at one side is altered at all.
    pub fn replicates_ddl(self) -> bool {
        self.settings.contains("'replicate'")
    }

    /// Whether rows and statements come to the target in the order of the only source.
    pub fn orders_ddl(self) -> bool {
        self.replicates_ddl() && self.ways == CaseTopology::One
    }

    /// All its directions.
    pub fn directions(self) -> Vec<CaseDirection> {
        let back = self.forth().filter(|_| self.ways != CaseTopology::One);
        self.forth().chain(back.map(|one| CaseDirection { from: one.to, to: one.from, ..one })).collect()
    }

    fn forth(self) -> impl Iterator<Item = CaseDirection> {
        let numbered = self.ways.neighbours().iter().enumerate();
        numbered.map(move |(at, &(from, to))| CaseDirection { name: format!("{}_{at}", self.name), from, to })
    }

    /// Its part of the configuration.
    pub fn toml(self) -> String {
        /// The tables that have these columns are created after the channels have started.
        const ACCEPT: &str = "accept = ['no-such-sum', 'no-deciding-column']\n";
        let decides = self.decides.map_or(String::new(), |side| format!("decides = '{}'\n", side.name()));
        let rule = match self.precedence {
            None => String::new(),
            Some(Precedence::Sides(sides)) => {
                let names = Vec::from_iter(sides.iter().map(|side| side.name()));
                format!("conflict = 'site-priority'\nsite_priority = {names:?}\n")
            }
            Some(Precedence::WrittenLast) => format!("conflict = 'column'\ncolumn = '{WRITTEN_AT}'\n"),
        };
        let section = |CaseDirection { name, from, to }| {
            let (from, to) = (from.name(), to.name());
            let ways = if self.ways == CaseTopology::One {
                format!("from = '{from}.main'\nto = '{to}.main'\nconflict = 'none'")
            } else {
                format!("between = ['{from}.main', '{to}.main']")
            };
            format!(
                "[channels.{name}]\n{ways}\ntables = ['{}.*']\n{}\n{rule}{decides}{ACCEPT}",
                self.name, self.settings
            )
        };
        self.forth().map(section).collect()
    }
}

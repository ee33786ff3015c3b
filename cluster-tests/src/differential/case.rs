//! The description of one differential test case: its tables, and the DDL and writes of each site, divided
//! into phases. It renders them as SQL, without the parts that shrinking has removed.

mod channel;
pub mod schema;
pub mod statement;

use std::collections::BTreeSet;
use std::time::Duration;

pub use channel::{CaseDirection, CaseTopology, Channel, Precedence};
use schema::{Ddl, KeyKind, Table, TableChange, VAST};
use statement::CaseStatement;

/// A part of a case that shrinking may remove. Parts are numbered once for the whole case, so a smaller case
/// is just a set of removed numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CasePart(pub u32);

/// Begins a transaction that ends by [`TransactionEnd::Xa`].
pub const XA_START: &str = "XA START 'x'";

/// What is left out.
pub type RemovedParts = BTreeSet<CasePart>;

/// A site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Sh,
    Bj,
    /// Only some channels have it. Its server is of sh's flavour.
    Gz,
}

impl Side {
    pub const ALL: [Side; 3] = [Side::Sh, Side::Bj, Side::Gz];

    /// The name of its site.
    pub const fn name(self) -> &'static str {
        match self {
            Side::Sh => "sh",
            Side::Bj => "bj",
            Side::Gz => "gz",
        }
    }
}

/// How the applier writes rows into the other site's tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// The tables are alike.
    Replay,
    /// bj has the columns in another order: no row event fits.
    Sql,
}

/// Which rows the sites write. This determines what can be checked at the end, apart from equality.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseRows {
    /// Any.
    Shared,
    /// No row is written by two sides: each ends as its side's statements alone make it.
    Own,
    /// The same ones, and none goes or moves. `n` is a sum that only upserts add to: it ends as what all sides added.
    Counted,
    /// Any rows, written in the last phase while no node runs. Each must end as the site that the conflict
    /// rule prefers left it.
    Contested,
}

/// A transaction, or statements that commit one by one.
#[derive(Debug, Clone)]
pub struct Transaction {
    pub part: CasePart,
    pub end: TransactionEnd,
    pub statements: Vec<CaseStatement>,
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionEnd {
    Commit,
    Rollback,
    /// It is prepared, and then committed.
    Xa,
    /// There is none: each statement commits by itself.
    Each,
}

/// One round of DDL, followed by writes.
#[derive(Debug, Clone)]
pub struct CasePhase {
    /// First of all, at all sides.
    pub ddl: Vec<Ddl>,
    /// In which the sides alter their tables.
    pub order: Vec<Side>,
    /// Only the first of them runs the statements: the others wait for the channel to bring them.
    pub brought: bool,
    /// Whether everything has arrived before the tables are altered.
    pub quiet: bool,
    /// So many sides alter their tables before the phase's writes, and the others after them.
    pub early: usize,
    /// Single statements that a side which is not early runs before the writes all the same.
    pub ahead: Vec<(Side, CasePart)>,
    /// Whether the definitions stay different after the writes, until replication has become idle.
    pub lingers: bool,
    /// No node runs while the phase is written, nor until the tables are altered for the next one.
    pub unread: bool,
    /// What is killed after the writes, while they are still in flight.
    pub killed: Option<(Side, Victim)>,
    /// Before each transaction, so that what the other side makes of the last one may be on its way.
    pub pause: Duration,
    /// What the sides write then, at the same time. By [`Side`].
    pub writes: [Vec<Transaction>; 3],
}

/// What is killed at a side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    /// It is started again.
    Node,
    /// All that the node has at its server.
    Sessions,
}

/// A case.
#[derive(Debug, Clone)]
pub struct Case {
    pub seed: u64,
    /// The time zone of servers and sessions.
    pub zone: &'static str,
    pub channel: Channel,
    pub path: Path,
    pub rows: CaseRows,
    pub tables: Vec<Table>,
    /// Inserts that all sides run first, unlogged: like most rows of a real table, theirs have no version. By the [`Side`]
    /// whose own they count as.
    pub old_rows: [Vec<CaseStatement>; 3],
    /// It has one table, whose columns hold their [values](schema::CaseColumn::values) as they are spelled.
    pub has_plain_values: bool,
    /// One way: bj's tables have one more column, in which its old rows have values.
    pub has_own_column: bool,
    pub phases: Vec<CasePhase>,
    /// How many parts there are.
    pub parts: u32,
}

impl Case {
    /// Gives servers and sessions the case's time zone.
    pub fn set_zone(&self) -> String {
        let zone = self.zone;
        format!("SET GLOBAL time_zone = '{zone}', SESSION time_zone = '{zone}'")
    }

    /// Whether its values are near the size of a packet.
    pub fn has_huge_values(&self) -> bool {
        self.tables[0].columns.iter().any(|column| column.name == VAST)
    }

    /// The only side that writes; None: several do.
    pub fn writer(&self) -> Option<Side> {
        let writes = |side: Side| self.phases.iter().any(|phase| !phase.writes[side as usize].is_empty());
        let mut writers = Side::ALL.into_iter().filter(|side| writes(*side));
        writers.next().filter(|_| writers.next().is_none())
    }

    /// Whether a side may take a parent away while another gives it a child. Where a table is its own parent, one side is
    /// enough: MySQL lets an update give a row another key and name the one that it had.
    pub fn may_leave_orphans(&self) -> bool {
        let is_own_parent = self.tables[0].keys.iter().any(|key| matches!(key.kind, KeyKind::Foreign(_)));
        is_own_parent || self.rows == CaseRows::Shared && self.writer().is_none()
    }

    /// Whether a site that does not merge may make a compensating write for a column that a third site's
    /// change lacks.
    pub fn may_compensate_beside_a_merge(&self) -> bool {
        let mut changes = self.phases.iter().flat_map(|phase| &phase.ddl).map(|ddl| &ddl.change);
        self.channel.ways == CaseTopology::Mesh
            && self.channel.has_sums()
            && changes.any(|change| matches!(change, TableChange::AddColumn(_) | TableChange::DropColumn(_)))
    }

    /// The statements that make the tables at a side.
    pub fn creates(&self, side: Side, out: &RemovedParts, tables: &[String]) -> Vec<String> {
        let parent = Some(tables[0].as_str()).filter(|_| !out.contains(&self.tables[0].part));
        let kept = self.tables.iter().zip(tables).filter(|(table, _)| !out.contains(&table.part));
        kept.map(|(table, name)| table.create(name, parent, self.is_reversed(side), out)).collect()
    }

    /// The statements that alter the tables for a phase at a side. Those that a channel replicates are the same at all.
    pub fn alters(&self, phase: usize, side: Side, out: &RemovedParts, tables: &[String]) -> Vec<String> {
        let CasePhase { ddl, order, .. } = &self.phases[phase];
        let is_reversed = self.is_reversed(if self.channel.replicates_ddl() { order[0] } else { side });
        // Each statement that changes a type copies its table: so there is one for all columns.
        let retypes = |ddl: &Ddl| matches!(ddl.change, TableChange::Modify(..));
        let statement = |together: &[Ddl]| {
            let mut all =
                together.iter().filter_map(|ddl| ddl.sql(&self.tables, phase, tables, is_reversed, out));
            let head = format!("ALTER TABLE {}", tables[together[0].table]);
            all.next().map(|first| all.fold(first, |sql, next| sql + &next.replacen(&head, ",", 1)))
        };
        ddl.chunk_by(|a, b| a.table == b.table && retypes(a) && retypes(b)).filter_map(statement).collect()
    }

    /// Those of them that the side runs [ahead](CasePhase::ahead).
    pub fn alters_ahead(
        &self,
        phase: usize,
        side: Side,
        out: &RemovedParts,
        tables: &[String],
    ) -> Vec<String> {
        let CasePhase { ddl, ahead, .. } = &self.phases[phase];
        let later = ddl.iter().map(|ddl| ddl.part).filter(|part| !ahead.contains(&(side, *part)));
        self.alters(phase, side, &later.chain(out.iter().copied()).collect(), tables)
    }

    fn is_reversed(&self, side: Side) -> bool {
        self.path == Path::Sql && side == Side::Bj
    }

    /// The inserts of a side's old rows as SQL.
    pub fn old_rows(&self, side: Side, out: &RemovedParts, tables: &[String]) -> Vec<String> {
        let kept = self.old_rows[side as usize].iter().filter(|insert| !out.contains(&insert.part));
        kept.flat_map(|insert| insert.sql(self, out, tables)).collect()
    }

    /// The transactions of a phase at a side as SQL, `tables` being the names of its tables.
    pub fn writes(
        &self,
        phase: usize,
        side: Side,
        out: &RemovedParts,
        tables: &[String],
    ) -> Vec<Vec<String>> {
        let transactions = self.phases[phase].writes[side as usize].iter();
        let kept = transactions.filter(|transaction| !out.contains(&transaction.part));
        let texts = kept.map(|transaction| {
            let kept = transaction.statements.iter().filter(|statement| !out.contains(&statement.part));
            let body: Vec<String> = kept.flat_map(|statement| statement.sql(self, out, tables)).collect();
            match transaction.end {
                TransactionEnd::Each => body,
                _ if body.is_empty() => body,
                TransactionEnd::Commit => wrapped("START TRANSACTION", body, &["COMMIT"]),
                TransactionEnd::Rollback => wrapped("START TRANSACTION", body, &["ROLLBACK"]),
                TransactionEnd::Xa => {
                    wrapped(XA_START, body, &["XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'"])
                }
            }
        });
        texts.filter(|transaction| !transaction.is_empty()).collect()
    }

    /// All parts, the larger ones first: what is within a part comes behind it. A column that is added
    /// or renamed later goes with the statement that does so.
    pub fn parts_from_large_to_small(&self) -> Vec<Vec<CasePart>> {
        let transactions = || self.phases.iter().flat_map(|phase| phase.writes.iter().flatten());
        let statements = || {
            transactions()
                .flat_map(|transaction| &transaction.statements)
                .chain(self.old_rows.iter().flatten())
        };
        let ddl = || self.phases.iter().flat_map(|phase| &phase.ddl);
        vec![
            self.tables.iter().map(|table| table.part).collect(),
            transactions().map(|transaction| transaction.part).collect(),
            statements().map(|statement| statement.part).collect(),
            ddl()
                .filter(|ddl| !matches!(ddl.change, TableChange::AddColumn(_) | TableChange::Rename(_)))
                .map(|ddl| ddl.part)
                .collect(),
            self.tables.iter().flat_map(|table| table.keys.iter().map(|key| key.part)).collect(),
            self.tables.iter().flat_map(Table::columns_to_leave_out).collect(),
            statements().flat_map(|statement| statement.rows().map(|(part, _)| *part)).collect(),
        ]
    }
}

fn wrapped(begin: &str, mut body: Vec<String>, end: &[&str]) -> Vec<String> {
    body.insert(0, begin.to_owned());
    body.extend(end.iter().map(ToString::to_string));
    body
}

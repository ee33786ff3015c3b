//! Recognizes the runs of gh-ost and pt-online-schema-change. These tools create a helper table, alter it,
//! copy all rows into it, and give it the real table's name. Other sites receive none of that, and get one
//! `ALTER` of the real table at the end.
//!
//! A helper table is recognized by how it was created, and never by its name alone, so a user's own
//! `_orders_old` is an ordinary table. gh-ost names itself in a comment. If a proxy or a client removes
//! comments, its table names count together with the tables' definitions. pt-online-schema-change creates
//! `_orders_new` from the output of `SHOW CREATE TABLE`, and then creates triggers whose names begin with
//! `pt_osc_`.

pub mod helper_finder;

use std::borrow::Borrow;
use std::collections::BTreeMap;

use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::{Ddl, DdlKind};

const OF_GH_OST: &str = "/* gh-ost */";
pub const TRIGGERS_BEGIN: &str = "pt_osc_";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tool {
    GhOst,
    PtOsc,
}

impl Tool {
    /// The comment that identifies the tool in the statement that other sites receive.
    const fn comment(self) -> &'static str {
        match self {
            Tool::GhOst => "/* by gh-ost */",
            Tool::PtOsc => "/* by pt-online-schema-change */",
        }
    }

    pub(super) fn named_in(statement: &str) -> Option<Tool> {
        [Tool::GhOst, Tool::PtOsc].into_iter().find(|tool| statement.contains(tool.comment()))
    }
}

/// The role of a statement in a tool's run.
#[derive(Debug, Clone, PartialEq)]
pub enum ToolStep {
    None,
    /// The statement affects only helper tables, and is not replicated.
    Hidden,
    /// Other sites receive this statement instead.
    StandsFor(Ddl),
}

/// The helpers that an instance has at some point of its history.
#[derive(Debug, Clone, Default)]
pub struct HelperTables {
    case: NameCase,
    helpers: BTreeMap<TableName, Helper>,
    /// The triggers of pt-online-schema-change, and their tables.
    triggers: BTreeMap<TableName, TableName>,
}

#[derive(Debug, Clone)]
struct Helper {
    tool: Tool,
    /// The table that the helper will replace. It is `None` for the tool's changelog table, and for the old
    /// table that was replaced.
    replaces: Option<TableName>,
    /// Whether it is certain that a tool created the table.
    is_proven: bool,
    /// The `ALTER` clauses that were run on the helper.
    clauses: Vec<String>,
}

impl HelperTables {
    /// The helper tables according to the statements before `scn` (exclusive).
    pub fn before<E: Borrow<CatalogEntry>>(catalog: &[E], scn: Scn, case: NameCase) -> HelperTables {
        let mut tables = HelperTables { case, ..HelperTables::default() };
        for entry in catalog.iter().map(Borrow::borrow).filter(|entry| entry.began < scn) {
            let CatalogItem::Ddl { schema, statement } = &entry.what else { continue };
            let is_at_work = !tables.helpers.is_empty() || !tables.triggers.is_empty();
            let may_begin =
                || [OF_GH_OST, "_gh", "_new`", TRIGGERS_BEGIN].iter().any(|sign| statement.contains(sign));
            if (is_at_work || may_begin())
                && let Statement::Ddl(ddl) = classify(schema, statement)
            {
                tables.take(&ddl);
            }
        }
        tables
    }

    /// Whether the table is a tool's helper at `scn`, so that its rows are not captured.
    pub fn hide<E: Borrow<CatalogEntry>>(catalog: &[E], scn: Scn, case: NameCase, table: &TableName) -> bool {
        table.table.starts_with('_')
            && HelperTables::before(catalog, scn, case).helpers.get(table).is_some_and(|one| one.is_proven)
    }

    /// The tables whose changes pt-online-schema-change follows with triggers.
    pub fn triggered(&self) -> impl Iterator<Item = &TableName> {
        self.triggers.values()
    }

    /// Takes the next statement.
    pub fn take(&mut self, ddl: &Ddl) -> ToolStep {
        let tokens = placed_tokens(&ddl.statement);
        let words = TokenCursor::new(&ddl.statement, &tokens);
        let tables: Vec<TableName> = ddl.tables.iter().map(|name| self.case.name(name.clone())).collect();
        if tables.is_empty() {
            self.trigger(words, &ddl.schema);
            ToolStep::None
        } else if words.begins(&["CREATE"]) && words.behind("TABLE").is_some() {
            self.create(ddl, words, &tables[0])
        } else if words.begins(&["DROP"]) && ddl.kind == DdlKind::Destructive {
            self.drop(ddl, &tables)
        } else if words.behind("RENAME").is_some() && tables.len() > 1 {
            self.rename(ddl, &tables)
        } else if let Some(helper) = self.helpers.get_mut(&tables[0]) {
            helper.clauses.extend(clauses_of(words));
            ToolStep::Hidden
        } else {
            ToolStep::None
        }
    }

    fn trigger(&mut self, words: TokenCursor<'_>, schema: &str) -> Option<()> {
        let mut rest = words.behind("TRIGGER")?;
        rest.skip(&["IF", "NOT", "EXISTS"]);
        let name = rest.table(schema).filter(|name| name.table.starts_with(TRIGGERS_BEGIN))?;
        if words.begins(&["DROP"]) {
            return self.triggers.remove(&name).map(drop);
        }
        let table = self.case.name(rest.behind("ON")?.table(schema)?);
        let copies = self.helpers.values_mut().filter(|helper| helper.replaces.as_ref() == Some(&table));
        copies.for_each(|helper| helper.is_proven = true);
        self.triggers.insert(TableName::new(table.schema.clone(), name.table), table).map(drop)
    }

    fn create(&mut self, ddl: &Ddl, words: TokenCursor<'_>, table: &TableName) -> ToolStep {
        let is_printed =
            ddl.statement.starts_with(&format!("CREATE TABLE {} (\n  `", ddl.tables[0].quoted()));
        let of_pt = table.table.strip_prefix('_').and_then(|name| name.strip_suffix("_new"));
        let like = words
            .behind("LIKE")
            .and_then(|mut like| like.table(&ddl.schema))
            .map(|like| self.case.name(like));
        let (tool, replaces) = match of_pt.filter(|_| is_printed) {
            _ if ddl.statement.contains(OF_GH_OST) || self.is_of_gh_ost(table, like.as_ref(), words) => {
                (Tool::GhOst, like)
            }
            Some(name) => (Tool::PtOsc, Some(TableName::new(table.schema.clone(), name))),
            None => {
                self.helpers.remove(table);
                return ToolStep::None;
            }
        };
        // Where the helper of an earlier run was left, the next one has one more underscore.
        let earlier = |name: &TableName| TableName::new(name.schema.clone(), format!("_{}_new", name.table));
        let mut replaces = replaces.map(|name| self.case.name(name));
        while let Some(name) = replaces.as_ref().filter(|_| tool == Tool::PtOsc)
            && let Some(shorter) =
                name.table.strip_prefix('_').map(|rest| TableName::new(name.schema.clone(), rest))
            && self.helpers.contains_key(&earlier(&shorter))
        {
            replaces = Some(shorter);
        }
        let helper = Helper { tool, replaces, is_proven: tool == Tool::GhOst, clauses: Vec::new() };
        self.helpers.insert(table.clone(), helper);
        ToolStep::Hidden
    }

    /// For a `CREATE TABLE` without gh-ost's comment.
    fn is_of_gh_ost(&self, table: &TableName, like: Option<&TableName>, words: TokenCursor<'_>) -> bool {
        let Some(real) = gh_ost_real_table(table) else { return false };
        match table.table.rsplit('_').next() {
            Some("gho") => like == Some(&real),
            Some("ghc") => words.tokens().any(|token| token.name() == Some("hint")),
            _ => self.has_ghost(&real),
        }
    }

    /// Whether gh-ost has made a copy of the table.
    fn has_ghost(&self, table: &TableName) -> bool {
        self.helpers
            .values()
            .any(|helper| helper.tool == Tool::GhOst && helper.replaces.as_ref() == Some(table))
    }

    fn drop(&mut self, ddl: &Ddl, tables: &[TableName]) -> ToolStep {
        let are_helpers = tables.iter().all(|table| self.helpers.contains_key(table));
        let is_dropped = |name: &TableName| {
            tables.iter().any(|table| table == name || table.is_schema() && table.schema == name.schema)
        };
        let is_copied = self.triggers.values().any(|table| tables.contains(table));
        self.helpers.retain(|name, _| !is_dropped(name));
        self.triggers.retain(|_, table| !is_dropped(table));
        match (are_helpers, is_copied) {
            (true, _) => ToolStep::Hidden,
            // With --alter-foreign-keys-method=drop_swap, the real table is dropped before the helper gets
            // its name.
            (false, true) => ToolStep::StandsFor(Ddl {
                statement: format!("{} {}", Tool::PtOsc.comment(), ddl.statement),
                ..ddl.clone()
            }),
            (false, false) => ToolStep::None,
        }
    }

    /// `tables` are pairs of an old and a new name.
    fn rename(&mut self, ddl: &Ddl, tables: &[TableName]) -> ToolStep {
        let pairs = || tables.chunks_exact(2).map(|pair| (&pair[0], &pair[1]));
        let takes_over = pairs().find(|(from, to)| {
            self.helpers
                .get(from)
                .is_some_and(|helper| helper.is_proven && helper.replaces.as_ref() == Some(to))
        });
        let cut_over = takes_over.and_then(|(from, to)| Some((self.helpers.remove(from)?, to)));
        // gh-ost may rename the two tables in separate statements.
        let tool = cut_over.as_ref().map(|(helper, _)| helper.tool);
        let makes_room = |(from, to): (&TableName, &TableName)| {
            self.has_ghost(from) && gh_ost_real_table(to).as_ref() == Some(from)
        };
        let is_of_gh_ost = ddl.statement.contains(OF_GH_OST) || pairs().all(makes_room);
        let Some(tool) = tool.or(is_of_gh_ost.then_some(Tool::GhOst)) else {
            self.helpers.retain(|name, _| !tables.contains(name));
            return ToolStep::None;
        };
        for (from, old) in pairs().filter(|pair| Some(*pair) != takes_over) {
            self.triggers.retain(|_, table| table != from);
            self.helpers
                .insert(old.clone(), Helper { tool, replaces: None, is_proven: true, clauses: Vec::new() });
        }
        let Some((helper, table)) = cut_over.filter(|(helper, _)| !helper.clauses.is_empty()) else {
            return ToolStep::Hidden;
        };
        let alter =
            format!("{} ALTER TABLE {} {}", tool.comment(), table.quoted(), helper.clauses.join(", "));
        match classify(&ddl.schema, &alter) {
            Statement::Ddl(alter) => ToolStep::StandsFor(alter),
            _ => ToolStep::None,
        }
    }
}

/// The real table for which gh-ost would use this helper name, or `None` if it uses no such name.
pub fn gh_ost_real_table(helper: &TableName) -> Option<TableName> {
    let (tool, real) = helper_finder::named_after(helper)?;
    (tool == Tool::GhOst).then(|| TableName::new(helper.schema.clone(), real))
}

/// The clauses of an `ALTER TABLE`. Returns `None` for other statements, and if it only sets AUTO_INCREMENT,
/// which each site has for itself.
fn clauses_of(mut words: TokenCursor<'_>) -> Option<String> {
    words.accept(&["ALTER"]).then(|| words.skip(&["ONLINE", "IGNORE"]))?;
    words.accept(&["TABLE"]);
    words.table("")?;
    let is_counter = words.begins(&["AUTO_INCREMENT"]) && words.tokens().count() <= 3;
    (!is_counter && !words.is_empty()).then(|| words.text().to_owned())
}

//! Parses statements on views, triggers, routines and events, and builds the text that another site runs.
//!
//! Only the start of a statement is parsed. The rest stays as it is, and the target's server must accept the
//! whole as one statement. Syntax: "Data Definition Statements" in the MySQL manual.

use std::ops::Range;

use super::scope::{carries, has_objects};
use super::{ObjectKind, StoredObject};
use crate::capture::binlog::programs::reads;
use crate::capture::binlog::settings::{SessionSettings, SessionVariable};
use crate::capture::binlog::sql::{SqlToken, SqlTokens, TokenCursor};
use crate::capture::binlog::statement_text::{UNREADABLE, reread_as_utf8};
use crate::common::charset;
use crate::common::flavour::Flavour;
use crate::common::tables::{NameCase, TableFilter, TableName, quote};
use crate::common::time::Micros;
use crate::common::transaction::{Ddl, DdlKind};

/// The status that a native replica gives to an event. MySQL 8.0 and MariaDB have no other word for it.
const RUNS_ELSEWHERE: &str = "DISABLE ON SLAVE";
/// How servers print the comment of a routine.
const PRINTED_COMMENT: &str = "\n    COMMENT ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectVerb {
    Create,
    Alter,
    Drop,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectStatement {
    pub verb: ObjectVerb,
    pub kind: ObjectKind,
    /// Never empty. `DROP VIEW` may name several, and an event that is renamed has its old and its new name.
    pub objects: Vec<StoredObject>,
    /// The table of a trigger that is created.
    pub table: Option<TableName>,
    /// Why no other site can run it, as a clause that follows "because".
    pub obstacle: Option<&'static str>,
    /// Why it runs only if an operator agrees, in the same form.
    pub doubt: Option<&'static str>,
    /// As it was logged, without a signature.
    pub(super) wording: String,
    /// What the query of a view may read.
    reads: Vec<TableName>,
    /// Ranges of `wording`, each with the text that another site runs in its place.
    edits: Vec<(Range<usize>, String)>,
}

/// Parses a captured statement. Returns `None` if it is not about stored objects.
pub fn of(ddl: &Ddl, settings: Option<&SessionSettings>) -> Option<ObjectStatement> {
    let is_of_no_table = ddl.kind == DdlKind::Other && ddl.tables.is_empty();
    is_of_no_table.then(|| ObjectStatement::read(&ddl.schema, &ddl.statement, settings)).flatten()
}

/// Whether a source sends the statement to a direction with this filter, because of its stored objects.
pub fn is_wanted(ddl: &Ddl, tables: &TableFilter) -> bool {
    has_objects(tables) && of(ddl, None).is_some_and(|statement| statement.is_wanted(tables))
}

impl ObjectStatement {
    /// Returns `None` if the statement is not about stored objects. Without `settings`, it can be recognized
    /// but must not be run.
    pub fn read(schema: &str, logged: &str, settings: Option<&SessionSettings>) -> Option<ObjectStatement> {
        let lexer =
            |text| settings.map_or_else(|| SqlTokens::new(text), |of| SqlTokens::of_session(text, of));
        // Most statements are about tables, and may be long.
        let is_of_tables = |token: SqlToken| token.is("TABLE") || token.is("INDEX");
        if lexer(logged).nth(1).is_none_or(is_of_tables) {
            return None;
        }
        let tokens = lexer(logged).placed();
        let mut words = TokenCursor::new(logged, &tokens);
        if words.begins(&["SET"]) {
            words = words.behind("FOR")?;
        }
        let text = &logged[words.span().start..];
        let tokens = lexer(text).placed();
        let all = TokenCursor::new(text, &tokens);
        let mut words = all;
        let verbs =
            [("CREATE", ObjectVerb::Create), ("ALTER", ObjectVerb::Alter), ("DROP", ObjectVerb::Drop)];
        let (_, verb) = verbs.into_iter().find(|(word, _)| words.accept(&[*word]))?;
        let definer = options(&mut words);
        let kind = ObjectKind::ALL.into_iter().find(|kind| words.begins(&[kind.keyword()]))?;
        let keyword = words.take(1).span();
        let mut statement = ObjectStatement {
            verb,
            kind,
            objects: Vec::new(),
            table: None,
            obstacle: None,
            doubt: None,
            wording: text.to_owned(),
            reads: Vec::new(),
            edits: Vec::new(),
        };
        if statement.read_names(&mut words, schema).is_none() {
            statement.objects = vec![StoredObject { kind, name: TableName::new(schema, "?") }];
            statement.obstacle = Some("Weft cannot read the names in it");
        } else if verb == ObjectVerb::Create && kind == ObjectKind::Function && words.begins(&["RETURNS"]) {
            let mut rest = words;
            // A function with SONAME loads a library into the server, and is not a stored routine.
            if rest.take(3).has(&["SONAME"]) {
                return None;
            }
        }
        if kind == ObjectKind::View && verb != ObjectVerb::Drop {
            words = words.behind("AS").unwrap_or(words);
            statement.reads = reads(lexer(text), schema).iter().map(|read| read.name().clone()).collect();
        }
        if let Some(settings) = settings.filter(|_| verb != ObjectVerb::Drop) {
            statement.name_definer(definer, keyword.start, settings);
            statement.open_comments(all, settings);
            let head_end =
                if settings.flavour == Flavour::MySql { all.before(words).span().end } else { keyword.end };
            statement.check_characters(all, head_end, settings);
        }
        if text.contains(UNREADABLE) {
            statement.obstacle = Some("it has bytes that are not valid in its session's character set");
        }
        Some(statement)
    }

    fn read_names(&mut self, words: &mut TokenCursor<'_>, schema: &str) -> Option<()> {
        if words.accept(&["IF"]) {
            words.skip(&["NOT", "EXISTS"]);
        }
        let name = words.table(schema)?;
        self.add(name.clone());
        match (self.verb, self.kind) {
            (ObjectVerb::Drop, _) => {
                while words.accept_mark(',') {
                    self.add(words.table(schema)?);
                }
            }
            (_, ObjectKind::Trigger) => self.table = Some(words.behind("ON")?.table(&name.schema)?),
            (_, ObjectKind::Event) => self.disable_event(*words, schema)?,
            _ => {}
        }
        Some(())
    }

    fn add(&mut self, name: TableName) {
        self.objects.push(StoredObject { kind: self.kind, name });
    }

    /// An event runs only at the site where it was created or last enabled. `words` follow its name.
    fn disable_event(&mut self, mut words: TokenCursor<'_>, schema: &str) -> Option<()> {
        while !words.is_empty() && !words.begins(&["ENABLE", "DISABLE", "COMMENT", "DO"]) {
            if words.accept(&["RENAME"]) && words.accept(&["TO"]) {
                self.add(words.table(schema)?);
            } else if words.group().is_none() {
                words.take(1);
            }
        }
        let at = words.span().start;
        if words.begins(&["ENABLE"]) {
            self.edits.push((words.take(1).span(), RUNS_ELSEWHERE.to_owned()));
        } else if words.accept(&["DISABLE"]) {
            if words.accept(&["ON"]) && !words.is_empty() {
                self.edits.push((words.take(1).span(), "SLAVE".to_owned()));
            }
        } else if self.verb == ObjectVerb::Create && !words.is_empty() {
            self.edits.push((at..at, format!(" {RUNS_ELSEWHERE} ")));
        }
        Some(())
    }

    /// `ALTER EVENT` makes whoever runs it the definer, and is logged without a name. That must not be Weft's account.
    fn name_definer(
        &mut self,
        definer: Option<TokenCursor<'_>>,
        keyword_at: usize,
        settings: &SessionSettings,
    ) {
        let is_named = definer.is_some_and(|account| !account.begins(&["CURRENT_USER", "CURRENT_ROLE"]));
        if is_named || self.verb == ObjectVerb::Alter && self.kind.is_routine() {
            return;
        }
        let is_role = definer.is_some_and(|account| account.begins(&["CURRENT_ROLE"]));
        let Some((user, host)) = settings.invoker.as_ref().filter(|_| !is_role) else {
            self.obstacle = Some("the binlog does not name its definer");
            return;
        };
        let account = format!("{}@{}", quote(user), quote(host));
        self.edits.push(match definer {
            Some(definer) => (definer.span(), account),
            None => (keyword_at..keyword_at, format!(" DEFINER={account} ")),
        });
    }

    /// A server of another version would skip other parts of `/*!80000 … */`, and so read other names than Weft has. Servers
    /// take these comments out of what they print themselves.
    fn open_comments(&mut self, all: TokenCursor<'_>, settings: &SessionSettings) {
        let text = &self.wording;
        if settings.flavour == Flavour::MySql && text.contains("/*M!") {
            self.doubt = Some("it has a /*M! comment, which MariaDB would run although the source did not");
        }
        if self.verb != ObjectVerb::Alter || self.kind == ObjectKind::View {
            return;
        }
        let spans: Vec<Range<usize>> = all.each().map(TokenCursor::span).collect();
        let starts = spans.iter().skip(1).map(|span| span.start).chain([text.len()]);
        let gaps = spans.iter().zip(starts).map(|(span, next)| span.end..next);
        let is_run = |gap: &str| {
            gap.contains("/*!")
                || gap.contains("/*M!")
                || gap.matches("*/").count() > gap.matches("/*").count()
        };
        let opened = gaps.filter(|gap| is_run(&text[gap.clone()]));
        self.edits.extend(opened.map(|gap| (gap, " ".to_owned())));
    }

    /// If the client's character set is not UTF-8, what the server prints itself is in UTF-8 all the same. That is the text up
    /// to `head_end`, and the comment of a routine.
    fn check_characters(&mut self, all: TokenCursor<'_>, head_end: usize, settings: &SessionSettings) {
        let text = &self.wording;
        if !client_charset(settings).is_some_and(is_recoded) {
            return;
        }
        let is_introduced = |(before, word): (TokenCursor<'_>, TokenCursor<'_>)| {
            before.text().starts_with('_') && word.text().starts_with('\'') && !word.text().is_ascii()
        };
        if !text[..head_end].is_ascii() || all.each().zip(all.each().skip(1)).any(is_introduced) {
            self.obstacle = Some(
                "it has a non-ASCII name, or a non-ASCII string with a character set introducer, and its session did not \
                 use UTF-8",
            );
        }
        if self.verb == ObjectVerb::Create
            && self.kind.is_routine()
            && let Some(comment) =
                all.each().find(|word| text[..word.span().start].ends_with(PRINTED_COMMENT))
            && let Some(collations) = settings.collations
            && let Some(meant) = reread_as_utf8(collations.client, comment.text())
        {
            self.edits.push((comment.span(), meant));
        }
    }

    /// `tables` are in lower case if the source's server ignores case.
    pub(super) fn is_wanted(&self, tables: &TableFilter) -> bool {
        let may_ignore_case = *tables == tables.in_lower_case();
        self.objects.iter().any(|object| {
            carries(tables, object, self.table.as_ref())
                || may_ignore_case && self.is_carried_loosely(tables, object)
        })
    }

    fn is_carried_loosely(&self, tables: &TableFilter, object: &StoredObject) -> bool {
        let table = self.table.clone().map(|table| NameCase::Ignored.name(table));
        carries(&tables.in_lower_case(), &object.in_lower_case(), table.as_ref())
    }

    /// Reduces the statement to the objects of a channel with these tables. Returns `None` if none is left.
    pub fn within(mut self, tables: &TableFilter) -> Option<ObjectStatement> {
        let is_exact = |object: &StoredObject| carries(tables, object, self.table.as_ref());
        let mut kept = self.objects.clone();
        kept.retain(|object| is_exact(object) || self.is_carried_loosely(tables, object));
        let has_capitals = |object: &StoredObject| {
            let name =
                self.table.as_ref().map_or_else(|| object.name.schema.to_string(), ToString::to_string);
            name != name.to_lowercase()
        };
        if kept.iter().any(|object| !is_exact(object) && has_capitals(object)) {
            self.doubt = Some("its names match the channel's tables only if case is ignored");
        } else if self.verb != ObjectVerb::Drop && kept.len() < self.objects.len() {
            self.doubt = Some("it moves an event into or out of the channel");
        }
        self.objects = kept;
        self.reads.retain(|table| tables.chooses(table));
        (!self.objects.is_empty()).then_some(self)
    }

    /// The names under which it waits for earlier statements on objects, one for each schema.
    pub fn queues(&self) -> Vec<TableName> {
        let mut all: Vec<_> =
            self.objects.iter().map(|object| TableName::stored_objects_of(&object.name.schema)).collect();
        all.sort();
        all.dedup();
        all
    }

    /// The queues, and the tables whose DDL it must stay in order with. Views and tables share their names.
    pub fn involved(&self) -> Vec<TableName> {
        let views =
            self.objects.iter().filter(|object| object.kind == ObjectKind::View).map(|view| &view.name);
        let tables = views.chain(&self.table).chain(&self.reads).cloned();
        self.queues().into_iter().chain(tables).collect()
    }

    /// What another site runs.
    pub fn text(&self) -> String {
        if self.verb == ObjectVerb::Drop {
            return self.dropping();
        }
        let (mut text, mut done, mut edits) = (String::new(), 0, self.edits.clone());
        edits.sort_by_key(|(stretch, _)| (stretch.start, stretch.end));
        for (stretch, other) in edits {
            // An edit inside a range that was replaced as a whole is skipped.
            if stretch.start >= done {
                text.push_str(&self.wording[done..stretch.start]);
                text.push_str(&other);
                done = stretch.end;
            }
        }
        text + &self.wording[done..]
    }

    /// The statement that drops its objects. Servers log it even if there is none, so the source learns that it was run.
    pub fn dropping(&self) -> String {
        let names: Vec<String> = self.objects.iter().map(|object| object.name.quoted()).collect();
        format!("DROP {} IF EXISTS {}", self.kind.keyword(), names.join(", "))
    }

    /// The settings with which another site runs [`ObjectStatement::text`], given those of its session.
    pub fn settings_elsewhere(&self, mut settings: SessionSettings) -> SessionSettings {
        // A schedule may be relative to the statement's time.
        if self.kind != ObjectKind::Event {
            settings.time = Micros::ZERO;
        }
        // The character set is stored with the object. It can be kept if the text has the same bytes in it as in UTF-8.
        let is_ascii = self.text().is_ascii();
        let kept = client_charset(&settings).filter(|name| is_ascii || !is_recoded(name));
        settings.added.extend(kept.map(|name| SessionVariable {
            name: "character_set_client",
            value: format!("'{name}'"),
            is_required: false,
        }));
        settings
    }
}

/// Skips what stands between the verb and the kind of object, and returns the account after `DEFINER =`.
fn options<'a>(words: &mut TokenCursor<'a>) -> Option<TokenCursor<'a>> {
    words.skip(&["OR", "REPLACE"]);
    if words.accept(&["ALGORITHM"]) {
        words.take(2);
    }
    let definer = (words.accept(&["DEFINER"]) && words.accept_mark('=')).then(|| {
        let account = *words;
        words.take(1);
        let ends = ["SQL", "AGGREGATE", "PACKAGE", "VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "EVENT"];
        while !words.is_empty() && !words.begins(&ends) {
            words.take(1);
        }
        account.before(*words)
    });
    if words.accept(&["SQL"]) {
        words.take(2);
    }
    words.accept(&["AGGREGATE"]);
    definer
}

fn client_charset(settings: &SessionSettings) -> Option<&'static str> {
    charset::of_collation(settings.collations?.client)
}

fn is_recoded(charset: &str) -> bool {
    !charset.starts_with("utf8") && charset != "binary"
}

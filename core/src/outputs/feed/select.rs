//! Decides which tables and DDL statements the reader of a feed receives. It withholds the text of a
//! statement that could reveal masked or excluded data.

mod mentioned;

use xxhash_rust::xxh3::xxh3_64;

use crate::capture::binlog::classify::{ALL_TABLES, Statement, classify};
use crate::capture::binlog::missing_rows::lacks_columns;
use crate::capture::ddl::origin::StatementId;
use crate::capture::ddl::row_move::BoundaryCrossing;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};
use crate::common::transaction::{Ddl, DdlKind, names_chosen_table};
use crate::common::unverified::DoubtCause;
use crate::transport::filter::transform::Transforms;

/// A feed, as one reader asks for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedView {
    pub name: String,
    /// The instance's full name.
    pub instance: String,
    /// The feed's tables, by their names at the instance.
    pub tables: TableFilter,
    pub transforms: Transforms,
    /// The subset of the tables that the reader asked for, by their names after the transforms. `None` means
    /// all of them.
    pub narrowed: Option<TableFilter>,
    /// All instances, by id and full name.
    pub origins: Vec<(InstanceId, String)>,
}

/// A statement, as far as the reader may see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownStatement {
    /// The statement's text, or `None` if it mentions a table that the reader does not get or gets with a
    /// transform.
    pub text: Option<String>,
    /// The default schema of the session, if there is a text and the feed has tables in that schema.
    pub schema: Option<String>,
    pub tables: Vec<TableName>,
    /// Those of the tables that got rows which the reader has never seen, and which no line will bring.
    pub reload: Vec<TableName>,
    /// Why the transaction's lines may not show exactly what it did to the tables, or to any table if none is named.
    pub unverified: Option<DoubtCause>,
    pub truncates: bool,
    pub is_destructive: bool,
    /// The instance where the statement first ran, or `None` if that is the feed's own instance.
    pub origin: Option<InstanceId>,
}

impl ShownStatement {
    /// The last line of a transaction that the binlog may not show exactly. It has no text, which could show values.
    pub fn inexact(cause: DoubtCause, tables: Vec<TableName>) -> ShownStatement {
        ShownStatement {
            text: None,
            schema: None,
            tables,
            reload: Vec::new(),
            unverified: Some(cause),
            truncates: false,
            is_destructive: false,
            origin: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StatementVisibility {
    Nothing,
    Statement(ShownStatement),
    /// Rows were changed without row events. The text is a clause that describes this, because the statement
    /// itself could reveal values.
    RowsAreMissing(String),
}

impl FeedView {
    /// Adapts the view to the way in which the server compares table names.
    #[must_use]
    pub fn comparing(mut self, names: NameCase) -> FeedView {
        self.transforms.list.iter_mut().for_each(|one| one.table = names.name(one.table.clone()));
        FeedView { tables: names.filter(self.tables), ..self }
    }

    /// Whether the reader gets the table's rows; `*` stands for any of a schema.
    pub fn has(&self, table: &TableName) -> bool {
        may_be_chosen(&self.tables, table)
            && self.narrowed.as_ref().is_none_or(|narrowed| may_be_chosen(narrowed, self.called(table)))
    }

    fn called<'a>(&'a self, table: &'a TableName) -> &'a TableName {
        self.transforms.of(table).map_or(table, |transform| transform.target())
    }

    /// Returns the full name of the instance with this id, or `None` if it is not configured.
    pub fn origin(&self, id: InstanceId) -> Option<&str> {
        self.origins.iter().find(|(known, _)| *known == id).map(|(_, name)| name.as_str())
    }

    /// Returns a hash of the tables and transforms. Views with the same digest produce the same lines for a
    /// transaction.
    pub fn digest(&self) -> u64 {
        xxh3_64(format!("{:?} {:?}", self.tables, self.transforms).as_bytes())
    }

    /// Whether everything that the statement mentions reaches the reader unchanged.
    fn may_show_text(&self, ddl: &Ddl, has_hidden_data: impl Fn(&TableName) -> bool) -> bool {
        // The text has names as they were typed, and the server may ignore their case.
        let folded = self.clone().comparing(NameCase::Ignored);
        let is_plain =
            |view: &FeedView, name: &TableName| view.has(name) && view.transforms.of(name).is_none();
        let is_mentionable = |name: &TableName| {
            let lower = NameCase::Ignored.name(name.clone());
            is_plain(self, name)
                && may_be_chosen(&folded.tables, &lower)
                && folded.transforms.of(&lower).is_none()
        };
        mentioned::mentioned_tables(ddl).is_some_and(|mentioned| {
            ddl.tables.iter().all(|name| is_plain(self, name))
                && mentioned.iter().all(is_mentionable)
                && !ddl.tables.iter().chain(&mentioned).any(has_hidden_data)
        })
    }

    /// `has_hidden_data` says whether a table may hold data that is masked or filtered under another name.
    pub fn statement(&self, ddl: &Ddl, has_hidden_data: impl Fn(&TableName) -> bool) -> StatementVisibility {
        let named: Vec<&TableName> = ddl.tables.iter().filter(|name| !name.is_internal()).collect();
        let shown = named.iter().filter(|name| self.has(name));
        let tables: Vec<TableName> = shown.map(|name| self.called(name).clone()).collect();
        if !names_chosen_table(ddl, &self.tables) || tables.is_empty() && !ddl.tables.is_empty() {
            return StatementVisibility::Nothing;
        }
        let listed = tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let listed = if tables.is_empty() { "tables that the binlog does not name" } else { &listed };
        let missing = |how: &str| StatementVisibility::RowsAreMissing(format!("it changed {listed} {how}"));
        if lacks_columns(ddl) {
            return missing("in a session whose binlog_row_image is not FULL");
        } else if !matches!(classify(&ddl.schema, &ddl.statement), Statement::Ddl(_)) || tables.is_empty() {
            return missing(
                "with a statement that was not logged as rows, because that session's binlog_format is not \
                 ROW",
            );
        }
        let is_plain = self.may_show_text(ddl, has_hidden_data);
        let has_schema =
            ddl.schema.is_empty() || may_be_chosen(&self.tables, &TableName::new(&*ddl.schema, ALL_TABLES));
        let mut words = crate::capture::binlog::sql::SqlTokens::new(&ddl.statement);
        let crossing = BoundaryCrossing::of(ddl, Scn::ZERO, |name| self.has(name));
        let entered = crossing.iter().flat_map(|crossing| &crossing.entered);
        let reload = entered.map(|name| self.called(name).clone()).collect();
        StatementVisibility::Statement(ShownStatement {
            text: is_plain.then(|| ddl.statement.clone()),
            schema: (is_plain && has_schema).then(|| ddl.schema.clone()),
            tables,
            reload,
            unverified: None,
            truncates: words.accept("TRUNCATE"),
            is_destructive: ddl.kind == DdlKind::Destructive,
            origin: StatementId::signed(ddl).map(|id| id.origin),
        })
    }
}

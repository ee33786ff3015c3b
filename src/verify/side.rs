//! One side of a comparison. It runs the queries for table definitions, keys and row hashes at one instance,
//! and parses their results.

pub(super) mod objects;

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::Row;
use weft_core::apply::verify::multiset::{BucketSum, BucketSums};
use weft_core::apply::verify::{KeyRange, RangeDigest, RowHash, RowKey, Side as Which};
use weft_core::capture::ddl::online_tools::helper_finder::HelperFinder;
use weft_core::capture::key::PRIMARY;
use weft_core::capture::key::collation::{id_of, misorders_char};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_mysql::key_match::{KeyMatch, values_max};

use super::session::{CompareSession, SideServer};
use super::tables::{ColumnInfo, ComparisonPlan, SHOWN_CHARS_MAX, TableInfo, UniqueParts};
use super::{PairToCompare, VerifyError, sql};
use weft_mysql::checked_query::{FromResultRow, TextRow};
use weft_mysql::definition::{Aspect, ColumnDefinition, Definitions, KeyDefinition, Scope, TableDefinition};
use weft_mysql::dialect::Dialect;
use weft_mysql::table_name_case::NAME_CASE;

pub(super) struct Side {
    /// Full name of the instance.
    pub name: String,
    channel: String,
    session: CompareSession,
    dialect: Dialect,
    /// Digest of the channel's marks when they were looked at last.
    marks: Option<String>,
}

impl Side {
    pub(super) async fn connect(
        (name, place): &(String, SideServer),
        channel: &str,
    ) -> Result<Side, VerifyError> {
        let (session, dialect) = CompareSession::open(place).await?;
        Ok(Side { name: name.clone(), channel: channel.to_owned(), session, dialect, marks: None })
    }

    async fn query<T: FromResultRow>(&mut self, doing: &str, sql: String) -> Result<Vec<T>, VerifyError> {
        self.session.rows(sql, &[]).await.map_err(|error| self.failed(doing, error))
    }

    async fn ask<T: FromResultRow>(
        &mut self,
        doing: &str,
        sql: &str,
        params: (&str, &str),
    ) -> Result<Vec<T>, VerifyError> {
        self.session
            .rows(sql.to_owned(), &[params.0, params.1])
            .await
            .map_err(|error| self.failed(doing, error))
    }

    fn failed(&self, doing: &str, error: String) -> VerifyError {
        VerifyError::Query { side: self.name.clone(), doing: doing.to_owned(), error }
    }

    async fn definitions(
        &mut self,
        doing: &str,
        scope: Scope<'_>,
        aspects: &[Aspect],
    ) -> Result<Definitions, VerifyError> {
        let mut definitions = Definitions::default();
        for aspect in aspects {
            let query = aspect.query(self.dialect, scope);
            let rows = self.session.rows(query.sql.clone(), &query.values).await;
            let rows = rows.map_err(|error| self.failed(doing, error))?;
            definitions.add(&query, rows).map_err(|error| self.failed(doing, error.to_string()))?;
        }
        let mut answers = Vec::new();
        for (table, query) in definitions.key_order_queries() {
            answers.push((table, self.query(doing, query).await?));
        }
        definitions.promote_keys(&answers);
        Ok(definitions)
    }

    /// The base tables that the filter chooses.
    pub(super) async fn tables(&mut self, filter: &TableFilter) -> Result<BTreeSet<TableName>, VerifyError> {
        let all = self.definitions("listing tables", Scope::All, &[Aspect::Storage]).await?;
        let setting = self.query("reading lower_case_table_names", NAME_CASE.to_owned()).await?;
        let case = NameCase::of_setting(setting.first().copied().unwrap_or_default());
        let filter = case.filter(filter.clone());
        let names = all.base_tables().map(|(name, _)| name.clone());
        Ok(names.filter(|name| filter.chooses(&case.name(name.clone()))).collect())
    }

    /// The server's estimate of each table's rows.
    pub(super) async fn sizes(&mut self) -> Result<BTreeMap<TableName, u64>, VerifyError> {
        let sql = "SELECT TABLE_SCHEMA, TABLE_NAME, IFNULL(TABLE_ROWS, 0) FROM information_schema.TABLES";
        let all: Vec<(String, String, u64)> = self.query("reading table sizes", sql.to_owned()).await?;
        Ok(all.iter().map(|(schema, table, rows)| (TableName::new(schema, table), *rows)).collect())
    }

    /// Columns and primary key of the table.
    pub(super) async fn facts(&mut self, table: &TableName) -> Result<TableInfo, VerifyError> {
        let doing = format!("reading the definition of {table}");
        let read =
            self.definitions(&doing, Scope::Table(table), &[Aspect::Columns, Aspect::UniqueKeys]).await?;
        let table = read.asked_as(table);
        let primary_key = table.primary_key().map(|column| column.name.clone()).collect();
        let flavour = self.dialect.flavour();
        let columns =
            table.data_columns().map(|column| information_column(&table, column, flavour)).collect();
        let unique_keys = table.unique_keys.iter().filter_map(|key| contested_parts(&table, key)).collect();
        Ok(TableInfo { columns, primary_key, key_index: table.key_index().to_owned(), unique_keys })
    }

    pub(super) async fn boundary(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        after: Option<&RowKey>,
        rows: u32,
    ) -> Result<Option<RowKey>, VerifyError> {
        let doing = format!("reading keys of {}", plan.table(which));
        let found: Vec<Row> = self.query(&doing, sql::boundary(plan, which, after, rows)).await?;
        Ok(found.into_iter().next().map(|row| key_of(&row, 0, plan)))
    }

    /// The first `rows` keys after `after`.
    pub(super) async fn keys(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        after: Option<&RowKey>,
        rows: usize,
    ) -> Result<Vec<RowKey>, VerifyError> {
        let doing = format!("reading keys of {}", plan.table(which));
        let found: Vec<Row> = self.query(&doing, sql::keys(plan, which, after, rows)).await?;
        Ok(found.iter().map(|row| key_of(row, 0, plan)).collect())
    }

    pub(super) async fn digest(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        range: &KeyRange,
    ) -> Result<RangeDigest, VerifyError> {
        let doing = format!("hashing {}", plan.table(which));
        let found: Vec<(u64, u64, u64, u64)> = self.query(&doing, sql::digest(plan, which, range)).await?;
        let (rows, hashed, high, low) = found.into_iter().next().unwrap_or_default();
        if rows != hashed {
            return Err(self.too_long(plan));
        }
        Ok(RangeDigest { rows, hashes: u128::from(high) << 64 | u128::from(low) })
    }

    /// Returns the bucket sums of a whole table that has no key.
    pub(super) async fn bucket_sums(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
    ) -> Result<BucketSums, VerifyError> {
        let doing = format!("hashing {}", plan.table(which));
        let rows: Vec<TextRow> = self.query(&doing, sql::bucket_sums(plan, which)).await?;
        let bucket = |row: &TextRow| match row.as_slice() {
            [Some(number), Some(rows), Some(hashes)] => {
                let sum = BucketSum { rows: rows.parse().ok()?, hashes: hashes.parse().ok()? };
                Some((u16::from_str_radix(number, 16).ok()?, sum))
            }
            _ => None,
        };
        rows.iter().map(bucket).collect::<Option<_>>().ok_or_else(|| self.too_long(plan))
    }

    /// See [`sql::sample`].
    pub(super) async fn sample(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        one_in: u64,
    ) -> Result<BTreeMap<String, u64>, VerifyError> {
        let doing = format!("hashing rows of {}", plan.table(which));
        let rows: Vec<(String, u64)> = self.query(&doing, sql::sample(plan, which, one_in)).await?;
        Ok(rows.into_iter().collect())
    }

    pub(super) async fn hashes(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        range: &KeyRange,
    ) -> Result<Vec<(RowKey, RowHash)>, VerifyError> {
        let doing = format!("hashing rows of {}", plan.table(which));
        let rows: Vec<Row> = self.query(&doing, sql::hashes(plan, which, range)).await?;
        rows.iter().map(|row| Ok((key_of(row, 1, plan), self.hash_of(row, 0, plan)?))).collect()
    }

    /// The hashes of the rows with these keys; keys that are not there are left out.
    pub(super) async fn hashes_of(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        keys: &[RowKey],
    ) -> Result<Vec<(RowKey, RowHash)>, VerifyError> {
        let doing = format!("hashing rows of {} again", plan.table(which));
        let mut found = Vec::with_capacity(keys.len());
        for keys in keys.chunks(sql::KEYS_MAX) {
            let rows: Vec<Row> = self
                .query(&doing, sql::by_keys(self.dialect, plan, which, &plan.row_hash(which), keys))
                .await?;
            for row in rows {
                let number: usize = row.get_opt(0).and_then(Result::ok).unwrap_or(usize::MAX);
                if let Some(key) = keys.get(number) {
                    found.push((key.clone(), self.hash_of(&row, 1, plan)?));
                }
            }
        }
        Ok(found)
    }

    pub(super) fn is_mysql(&self) -> bool {
        self.dialect.flavour() == Flavour::MySql
    }

    /// See [`sql::normalized_hashes`].
    pub(super) async fn normalized_hashes(
        &mut self,
        texts: &[String],
    ) -> Result<Vec<Option<String>>, VerifyError> {
        self.query("normalizing JSON documents", sql::normalized_hashes(texts)).await
    }

    /// Reads a row's values for display. If `columns` is empty, returns all compared columns. Returns nothing
    /// if the row does not exist.
    pub(super) async fn values(
        &mut self,
        plan: &ComparisonPlan,
        which: Which,
        key: &RowKey,
        columns: &[String],
    ) -> Result<Vec<(String, Option<String>)>, VerifyError> {
        let doing = format!("reading a row of {}", plan.table(which));
        let statement =
            sql::by_keys(self.dialect, plan, which, &plan.column_texts(which), std::slice::from_ref(key));
        let row = self.query::<TextRow>(&doing, statement).await?.pop().unwrap_or_default();
        let cut = |text: String| match text.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        };
        let named = plan.columns.iter().zip(row.into_iter().skip(1));
        let wanted = named.filter(|(column, _)| columns.is_empty() || columns.contains(&column.name));
        Ok(wanted.map(|(column, text)| (column.name.clone(), text.map(cut))).collect())
    }

    /// For each key, selects the expressions `what` from its row.
    pub(super) async fn look_up_keys(
        &mut self,
        (plan, which): (&ComparisonPlan, Which),
        what: &str,
        keys: &[RowKey],
    ) -> Result<Vec<Option<TextRow>>, VerifyError> {
        let columns: Vec<_> = plan.key(which).collect();
        self.look_up((plan, which), what, &columns, keys).await
    }

    /// For each of `values`, selects the expressions `what` from the row that has it in these columns.
    pub(super) async fn look_up(
        &mut self,
        (plan, which): (&ComparisonPlan, Which),
        what: &str,
        columns: &[&ColumnInfo],
        values: &[RowKey],
    ) -> Result<Vec<Option<TextRow>>, VerifyError> {
        let doing = format!("looking up rows of {}", plan.table(which));
        let mut found = vec![None; values.len()];
        let count = values_max(columns.iter().map(|column| column.matching), sql::KEYS_MAX);
        for (values, found) in values.chunks(count).zip(found.chunks_mut(count)) {
            let statement = sql::by_values(self.dialect, plan, which, what, columns, values);
            for mut row in self.query::<TextRow>(&doing, statement).await? {
                if let Some(place) =
                    row.remove(0).and_then(|number| found.get_mut(number.parse::<usize>().ok()?))
                {
                    *place = Some(row);
                }
            }
        }
        Ok(found)
    }

    /// Whether the channel has written a mark at this side since the previous call.
    pub(super) async fn applied_anything(&mut self) -> Result<bool, VerifyError> {
        let channel = self.channel.clone();
        let there: Vec<u8> = self
            .ask(
                "reading weft.mark",
                "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?",
                ("weft", "mark"),
            )
            .await?;
        if there.is_empty() {
            return Ok(false);
        }
        let digests: Vec<Option<String>> = self
            .ask(
                "reading weft.mark",
                "SELECT SHA2(GROUP_CONCAT(SHA2(body, 256) ORDER BY source, shard), 256) FROM weft.mark WHERE channel = ? AND '' = ?",
                (&channel, ""),
            )
            .await?;
        let now = digests.into_iter().next().flatten().unwrap_or_default();
        Ok(self.marks.replace(now.clone()).is_some_and(|before| before != now))
    }

    fn hash_of(&self, row: &Row, at: usize, plan: &ComparisonPlan) -> Result<RowHash, VerifyError> {
        let text: Option<String> = row.get_opt(at).and_then(Result::ok);
        text.and_then(|text| u128::from_str_radix(&text, 16).ok())
            .map(RowHash)
            .ok_or_else(|| self.too_long(plan))
    }

    fn too_long(&self, plan: &ComparisonPlan) -> VerifyError {
        VerifyError::TooLong { side: self.name.clone(), table: plan.table(Which::Right).clone() }
    }
}

/// The channel's tables at the left and at the right side, without the helper tables of gh-ost and
/// pt-online-schema-change. A table such as `_orders_old` that both sides have is a user's own, and is compared.
pub(super) async fn compared_tables(
    pair: &PairToCompare,
    (left, right): (&mut Side, &mut Side),
) -> Result<[BTreeSet<TableName>; 2], VerifyError> {
    let (on_left, on_right) =
        (left.tables(&pair.left_tables).await?, right.tables(&pair.right_tables).await?);
    Ok([(&on_left, &on_right), (&on_right, &on_left)].map(|(own, other)| {
        let listed: Vec<TableName> = own.iter().cloned().collect();
        let is_helper = |table: &TableName| {
            let is_alone = |real: &TableName| own.contains(real) && !other.contains(table);
            HelperFinder::default().is_helper(table, &listed, is_alone)
        };
        listed.iter().filter(|table| !is_helper(table)).cloned().collect()
    }))
}

fn information_column(table: &TableDefinition, column: &ColumnDefinition, flavour: Flavour) -> ColumnInfo {
    let mut primary = table.unique_keys.iter().filter(|key| key.name == PRIMARY).flat_map(|key| &key.parts);
    let has_prefix = primary.any(|part| part.prefix.is_some() && part.column.as_ref() == Some(&column.name));
    let is_misordered_char = column.data_type == "char"
        && column.collation.as_ref().is_some_and(|name| misorders_char(flavour, name));
    let matching = if is_known_by_bytes(column) { KeyMatch::Bytes } else { KeyMatch::Whole };
    let ColumnDefinition { name, column_type, data_type, collation, generated, .. } = column.clone();
    ColumnInfo {
        known_as: name.clone(),
        name,
        mask: None,
        data_type,
        column_type,
        collation,
        generated,
        is_misordered: has_prefix || is_misordered_char,
        matching,
    }
}

/// Whether the column is text in a collation for which Weft computes no collation keys.
fn is_known_by_bytes(column: &ColumnDefinition) -> bool {
    let is_unknown = |name: &str| id_of(&name.replace("utf8_", "utf8mb3_")).is_none();
    !matches!(column.data_type.as_str(), "enum" | "set")
        && column.collation.as_deref().is_some_and(is_unknown)
}

/// Returns the parts of a key in which different rows can collide. Returns `None` for a key on an expression,
/// and for a primary key that identifies rows exactly.
fn contested_parts(table: &TableDefinition, key: &KeyDefinition) -> Option<UniqueParts> {
    let (mut parts, mut is_contested) = (UniqueParts::new(), key.name != PRIMARY);
    for part in &key.parts {
        // The end of a versioned table's period is in all of its keys.
        let Some(column) = table.data_column(part.column.as_ref()?) else { continue };
        is_contested |= part.prefix.is_some() || is_known_by_bytes(column);
        parts.push((column.name.clone(), KeyMatch::of_part(part.prefix)));
    }
    is_contested.then_some(parts)
}

fn key_of(row: &Row, from: usize, plan: &ComparisonPlan) -> RowKey {
    RowKey(
        (from..from + plan.key_width())
            .map(|at| row.get_opt(at).and_then(Result::ok).unwrap_or_default())
            .collect(),
    )
}

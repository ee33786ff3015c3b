//! Compares one table across any number of instances, each against the first. Repairs and copies use this to
//! find the keys that differ, and what each instance has for them.

pub mod surplus;

use std::collections::{BTreeMap, BTreeSet};

use weft_actors::repair::rows::RowDelta;
use weft_core::apply::verify::compare::{Comparison, ComparisonQuery};
use weft_core::apply::verify::multiset::{BucketSums, total_rows};
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::apply::verify::recorded::as_shown;
use weft_core::apply::verify::{ComparisonCursor, RowKey, Side as Which};
use weft_core::common::catalog::is_same_column;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::filter::transform::TableTransform;
use weft_mysql::checked_query::TextRow;
use weft_mysql::key_match::KeyMatch;

use super::session::SideServer;
use super::side::{Side, compared_tables};
use super::tables::{ColumnInfo, ComparisonPlan, TableInfo, UniqueParts};
use super::{PairToCompare, VerifyError, answer, json_documents, keyless};

/// One step of the comparison ends at this many rows, or this many differing keys.
const STRETCH_ROWS: u64 = 50_000;
const STRETCH_KEYS: usize = 1_000;

/// An instance that has the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableCopy {
    /// Full name.
    pub instance: String,
    pub table: TableName,
    /// What is done to rows on their way from the first.
    pub transform: Option<TableTransform>,
}

/// A session at each instance. All lists are in their order.
pub struct Survey {
    sides: Vec<Side>,
    /// How each instance is compared with the first. The first is paired with itself.
    plans: Vec<ComparisonPlan>,
    /// The `known_as` of their columns is the name at the first instance.
    tables: Vec<TableInfo>,
}

/// Lists the tables that either side has, by their names at the left, with their estimated rows there.
///
/// # Errors
/// This and the following functions fail if a server does not respond.
pub async fn tables_of(pair: &PairToCompare) -> Result<Vec<(TableName, u64)>, VerifyError> {
    let mut left = Side::connect(&pair.left, "").await?;
    let mut right = Side::connect(&pair.right, "").await?;
    let [mut all, on_right] = compared_tables(pair, (&mut left, &mut right)).await?;
    let mut sizes = left.sizes().await?;
    for table in on_right {
        all.insert(pair.transforms.into_target(&table).map_or(table, |transform| transform.table.clone()));
    }
    Ok(all.into_iter().map(|table| sizes.remove_entry(&table).unwrap_or((table, 0))).collect())
}

/// The instances that do not have the table.
pub async fn lacking_table(
    copies: &[TableCopy],
    place: impl Fn(&str) -> SideServer,
) -> Result<Vec<String>, VerifyError> {
    let mut lacking = Vec::new();
    for TableCopy { instance, table, .. } in copies {
        let mut side = Side::connect(&(instance.clone(), place(instance)), "").await?;
        if side.facts(table).await?.columns.is_empty() {
            lacking.push(instance.clone());
        }
    }
    Ok(lacking)
}

impl Survey {
    /// # Errors
    /// Also: the table is missing somewhere, or has another primary key.
    pub async fn open(
        copies: &[TableCopy],
        place: impl Fn(&str) -> SideServer,
    ) -> Result<Survey, VerifyError> {
        let mut survey = Survey { sides: Vec::new(), plans: Vec::new(), tables: Vec::new() };
        for TableCopy { instance, table, transform } in copies {
            let mut side = Side::connect(&(instance.clone(), place(instance)), "").await?;
            let mut own = side.facts(table).await?;
            if own.columns.is_empty() {
                return Err(VerifyError::Unfit(format!(
                    "the table is missing at {instance}; create it at {instance}, or grant Weft's account \
                     SELECT on it"
                )));
            }
            let first = survey.tables.first().unwrap_or(&own).clone().transformed(transform.as_ref());
            let plan = ComparisonPlan::new([&copies[0].table, table], &first, &own, transform.as_ref());
            survey.plans.push(plan.map_err(VerifyError::Unfit)?);
            for column in &mut own.columns {
                if let Some(same) =
                    first.columns.iter().find(|one| is_same_column(&one.known_as, &column.name))
                {
                    (column.known_as, column.mask) = (same.name.clone(), same.mask);
                }
            }
            survey.sides.push(side);
            survey.tables.push(own);
        }
        for (at, TableCopy { instance, .. }) in copies.iter().enumerate() {
            survey.expect_documents_of(at, &(instance.clone(), place(instance)));
        }
        Ok(survey)
    }

    /// Has the columns that are JSON at this instance compared as documents between all others.
    fn expect_documents_of(&mut self, at: usize, normalizer: &(String, SideServer)) {
        for json in self.tables[at].columns.iter().filter(|column| column.is_json()) {
            for (plan, table) in self.plans.iter_mut().zip(&self.tables) {
                if let Some(column) = table.columns.iter().find(|column| column.known_as == json.known_as) {
                    plan.expect_documents(&column.name, normalizer.clone());
                }
            }
        }
    }

    /// Resets the cursor to the first row, unless it belongs to these instances and this primary key.
    pub fn aim(&self, cursor: &mut ComparisonCursor) {
        let names: Vec<&str> = self.sides.iter().map(|side| side.name.as_str()).collect();
        let of = format!("{}: {}", names.join(", "), self.tables[0].primary_key.join(", "));
        if cursor.of != of {
            *cursor = ComparisonCursor { of, ..ComparisonCursor::default() };
        }
    }

    /// Whether the table has no key. Its only stretch is then the whole table, and its only key the empty one.
    pub fn is_keyless(&self) -> bool {
        self.plans[0].is_keyless()
    }

    /// Returns the bucket sums of a table without a key, at the first instance and at the instance `at`,
    /// which must not be 0.
    pub async fn bucket_sums(&mut self, at: usize) -> Result<[BucketSums; 2], VerifyError> {
        let (first, others) = self.sides.split_first_mut().expect("a channel has instances");
        keyless::bucket_sums(first, &mut others[at - 1], &self.plans[at]).await
    }

    /// Compares a table without a key at all instances, so that it is a suspect only once.
    async fn suspect_whole(&mut self, cursor: &mut ComparisonCursor) -> Result<Vec<RowKey>, VerifyError> {
        let (mut rows, mut is_suspect) = (0, false);
        for at in 1..self.sides.len() {
            let [first, other] = self.bucket_sums(at).await?;
            (rows, is_suspect) = (rows + total_rows(&first), is_suspect || first != other);
        }
        (cursor.done, cursor.rows) = (self.sides.len() - 1, rows);
        Ok(Vec::from_iter(is_suspect.then(|| RowKey(Vec::new()))))
    }

    /// Compares the next range of rows, and advances the cursor. Returns the keys that differ or have a
    /// change in flight, or `None` if everything has been compared.
    pub async fn suspects(
        &mut self,
        cursor: &mut ComparisonCursor,
    ) -> Result<Option<Vec<RowKey>>, VerifyError> {
        self.aim(cursor);
        if self.is_keyless() && cursor.done + 1 < self.sides.len() {
            return self.suspect_whole(cursor).await.map(Some);
        }
        let (first, others) = self.sides.split_first_mut().expect("a channel has instances");
        let Some(other) = others.get_mut(cursor.done) else { return Ok(None) };
        let patience = RecheckLimits { quiet_us: 0, busy_us: 0, give_up_us: u64::MAX };
        let mut comparison = Comparison::new(patience).behind(cursor.after.take());
        let mut ask = comparison.start();
        while !matches!(ask, ComparisonQuery::Done | ComparisonQuery::Again { .. }) {
            let is_enough =
                comparison.watched() >= STRETCH_KEYS || comparison.findings().rows >= STRETCH_ROWS;
            if is_enough && matches!(ask, ComparisonQuery::Boundary { .. }) {
                break;
            }
            ask = comparison
                .next(answer(first, other, &self.plans[cursor.done + 1], &ask).await?, Micros::ZERO);
        }
        cursor.rows += comparison.findings().rows;
        let (after, mut keys) = comparison.into_suspects();
        (cursor.done, cursor.after) = (cursor.done + usize::from(after.is_none()), after);
        keys.sort();
        Ok(Some(keys))
    }

    /// For each key, what each instance has.
    pub async fn rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<RowDelta>>, VerifyError> {
        let mut rows = vec![vec![RowDelta::Same]; keys.len()];
        let (first, others) = self.sides.split_first_mut().expect("a channel has instances");
        for (other, plan) in others.iter_mut().zip(&self.plans[1..]) {
            let [left, right] = json_documents::column_hashes(first, other, plan, keys).await?;
            for (row, pair) in rows.iter_mut().zip(left.into_iter().zip(right)) {
                row.push(match pair {
                    (left, right) if left == right => RowDelta::Same,
                    (_, None) => RowDelta::Missing,
                    (None, Some(right)) => RowDelta::Extra(right),
                    (Some(left), Some(right)) => {
                        let changed =
                            plan.columns.iter().zip(left.into_iter().zip(right)).filter(|(_, (a, b))| a != b);
                        RowDelta::Changed(
                            changed.map(|(column, (_, hash))| (column.name.clone(), hash)).collect(),
                        )
                    }
                });
            }
        }
        Ok(rows)
    }

    /// Pairs each of these keys with the keys of other rows that hold one of its row's unique values, at any
    /// instance.
    pub async fn rivals(&mut self, keys: &[RowKey]) -> Result<Vec<(RowKey, RowKey)>, VerifyError> {
        let mut rivals = Vec::new();
        for names in self.unique_keys() {
            let mut held = BTreeSet::new();
            for (at, side) in self.sides.iter_mut().enumerate() {
                let (plan, Some(columns)) = (&self.plans[at], columns_of(&self.tables[at], &names)) else {
                    continue;
                };
                let what = columns.iter().map(|column| column.key_text()).collect::<Vec<_>>().join(",");
                let key: Vec<_> = plan.key(Which::Right).collect();
                held.extend(paired(keys, side.look_up((plan, Which::Right), &what, &key, keys).await?));
            }
            let (owners, values): (Vec<RowKey>, Vec<RowKey>) = held.into_iter().unzip();
            for (at, side) in self.sides.iter_mut().enumerate() {
                let (plan, Some(columns)) = (&self.plans[at], columns_of(&self.tables[at], &names)) else {
                    continue;
                };
                let (what, columns) = (plan.key_texts(Which::Right), Vec::from_iter(&columns));
                rivals.extend(paired(
                    &owners,
                    side.look_up((plan, Which::Right), &what, &columns, &values).await?,
                ));
            }
        }
        rivals.retain(|(a, b)| a != b);
        Ok(rivals)
    }

    /// The unique keys of all instances, with the first instance's column names.
    fn unique_keys(&self) -> BTreeSet<UniqueParts> {
        let mut keys = BTreeSet::new();
        for table in &self.tables {
            let known_as = |(name, matching): &(String, KeyMatch)| {
                Some((table.columns.iter().find(|one| one.name == *name)?.known_as.clone(), *matching))
            };
            keys.extend(table.unique_keys.iter().filter_map(|key| key.iter().map(known_as).collect()));
        }
        keys
    }

    /// Returns a column of this instance, and another instance that lacks it. Rows with that column would
    /// stop a direction.
    pub fn lacking(&self, of: usize) -> Option<(&str, &str)> {
        self.tables[of].columns.iter().filter(|column| !column.generated).find_map(|column| {
            let lacks = |table: &TableInfo| table.columns.iter().all(|one| one.known_as != column.known_as);
            Some((column.name.as_str(), self.sides[self.tables.iter().position(lacks)?].name.as_str()))
        })
    }

    /// Column names and values for people.
    pub fn named_key(&self, key: &RowKey) -> Vec<(String, String)> {
        self.plans[0].named_key(key)
    }

    /// The key of a row as the conflict log has it: a JSON object of its columns.
    pub fn key_of(&self, row: &str) -> Option<RowKey> {
        let values: BTreeMap<String, serde_json::Value> = serde_json::from_str(row).ok()?;
        let value = |column: &ColumnInfo| match values.get(&column.name)? {
            serde_json::Value::String(text) => column.typed(&as_shown(text, &column.column_type)?),
            number => column.typed(&number.to_string()),
        };
        self.plans[0].key(Which::Left).map(value).collect::<Option<_>>().map(RowKey)
    }

    /// The inverse of [`Survey::named_key`].
    ///
    /// # Errors
    /// The columns are not those of the primary key, or a value does not fit its column.
    pub fn key_by_columns(&self, values: &BTreeMap<String, String>) -> Result<RowKey, VerifyError> {
        let names = &self.tables[0].primary_key;
        let typed = self.plans[0].key(Which::Left).map(|column| column.typed(values.get(&column.name)?));
        let key = typed.collect::<Option<_>>().filter(|_| values.len() == names.len());
        key.map(RowKey).ok_or_else(|| {
            VerifyError::Unfit(format!(
                "{values:?} is not a valid primary key of this table; give a value for {}",
                names.join(", ")
            ))
        })
    }

    /// Parses a key that an operator typed: see [`values_of`].
    ///
    /// # Errors
    /// It is not a valid key of this table.
    pub fn typed_key(&self, text: &str) -> Result<RowKey, VerifyError> {
        let names = &self.tables[0].primary_key;
        let typed = |values: Vec<&str>| {
            self.plans[0].key(Which::Left).zip(values).map(|(column, value)| column.typed(value)).collect()
        };
        values_of(text, names).and_then(typed).map(RowKey).ok_or_else(|| {
            let form: Vec<String> = names.iter().map(|name| format!("{name} = …")).collect();
            VerifyError::Unfit(format!(
                "{text:?} is not a valid primary key of this table; use the form that weft verify prints: {}",
                form.join(", ")
            ))
        })
    }
}

/// The columns as the key compares them. None: one is missing there, or masked.
fn columns_of(table: &TableInfo, parts: &[(String, KeyMatch)]) -> Option<Vec<ColumnInfo>> {
    let column = |(name, matching): &(String, KeyMatch)| {
        let column = table.columns.iter().find(|one| one.known_as == *name && one.mask.is_none())?;
        Some(ColumnInfo { matching: *matching, ..column.clone() })
    };
    parts.iter().map(column).collect()
}

/// Each key with what was found for it, unless that has a NULL.
fn paired(keys: &[RowKey], found: Vec<Option<TextRow>>) -> impl Iterator<Item = (RowKey, RowKey)> {
    keys.iter()
        .zip(found)
        .filter_map(|(key, row)| Some((key.clone(), RowKey(row?.into_iter().collect::<Option<_>>()?))))
}

/// The values in `a = 1, b = x` or `a=1,b=x`, in any order; or in `1,x`, in the order of the key.
fn values_of<'a>(text: &'a str, names: &[String]) -> Option<Vec<&'a str>> {
    let named = |comma: &str, equals: &str| -> Option<Vec<&'a str>> {
        // Where the name begins, with its comma, and where the value does.
        let place = |name: &String| match (format!("{name}{equals}"), format!("{comma}{name}{equals}")) {
            (first, _) if text.starts_with(&first) => Some((0, first.len())),
            (_, later) => text.find(&later).map(|at| (at, at + later.len())),
        };
        let places: Vec<(usize, usize)> = names.iter().map(place).collect::<Option<_>>()?;
        let end = |from: usize| {
            places.iter().map(|(at, _)| *at).filter(|at| *at >= from).min().unwrap_or(text.len())
        };
        let values = places.iter().map(|(_, from)| &text[*from..end(*from)]);
        places.iter().any(|(at, _)| *at == 0).then(|| values.collect())
    };
    let values =
        [(", ", " = "), (", ", "="), (",", "=")].into_iter().find_map(|(comma, equals)| named(comma, equals));
    Some(values.unwrap_or_else(|| text.splitn(names.len(), ',').collect()))
        .filter(|values| values.len() == names.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_people_type_them() {
        let names = ["a".to_owned(), "b".to_owned()];
        for text in ["a = 1, b = x, y=", "b = x, y=, a = 1", "a=1,b=x, y=", "a=1, b=x, y=", "1,x, y="] {
            assert_eq!(values_of(text, &names), Some(vec!["1", "x, y="]), "{text}");
        }
        assert_eq!(values_of("a = , b = ", &names), Some(vec!["", ""]));
        assert_eq!(values_of("a = 1", &names), None);
        assert_eq!(values_of("x,a=1", &names[..1]), Some(vec!["x,a=1"]));
    }
}

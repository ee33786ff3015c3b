//! Builds the SQL queries of a comparison, which select range boundaries, digests of key ranges and hashes of
//! rows.

use weft_core::apply::applier::literal::hex;
use weft_core::apply::verify::{KeyRange, RowKey, Side as Which};
use weft_core::common::tables::quote;

use super::tables::{ColumnInfo, ComparisonPlan, json_hash};
use weft_mysql::dialect::Dialect;
use weft_mysql::key_match::{KeyComparison, after_key, all_match, candidates, joined};

/// The maximum number of keys in one statement.
pub(super) const KEYS_MAX: usize = 1_000;

/// The key of the `rows`-th row after `after`.
pub(super) fn boundary(plan: &ComparisonPlan, side: Which, after: Option<&RowKey>, rows: u32) -> String {
    format!("{} OFFSET {}", keys(plan, side, after, 1), rows.saturating_sub(1))
}

/// The first `rows` keys after `after`.
pub(super) fn keys(plan: &ComparisonPlan, side: Which, after: Option<&RowKey>, rows: usize) -> String {
    let range = KeyRange { after: after.cloned(), upto: None };
    let order: Vec<String> = plan.key(side).map(|column| column.sorted()).collect();
    format!(
        "SELECT {} {} ORDER BY {} LIMIT {rows}",
        plan.key_texts(side),
        from(plan, side, &range),
        order.join(",")
    )
}

/// Selects the number of rows, the number of hashes, and both halves of the hashes' XOR. There are fewer
/// hashes if a row is too long. The LIMIT keeps the server from inlining `h`, which would hash each row three
/// times.
pub(super) fn digest(plan: &ComparisonPlan, side: Which, range: &KeyRange) -> String {
    format!(
        "SELECT COUNT(*), COUNT(h), IFNULL(BIT_XOR(CAST(CONV(LEFT(h,16),16,10) AS UNSIGNED)),0), \
         IFNULL(BIT_XOR(CAST(CONV(RIGHT(h,16),16,10) AS UNSIGNED)),0) FROM (SELECT {} h {} LIMIT {}) d",
        plan.row_hash(side),
        from(plan, side, range),
        i64::MAX
    )
}

/// For each of 4,096 buckets of a table without a key: its number in hexadecimal, its rows, and the sum of 64 bits of their
/// hashes. Rows that are too long for a hash are in the bucket NULL.
pub(super) fn bucket_sums(plan: &ComparisonPlan, side: Which) -> String {
    let hash = plan.row_hash(side);
    format!(
        "SELECT LEFT({hash},3), COUNT(*), CAST(SUM(CAST(CONV(RIGHT({hash},16),16,10) AS UNSIGNED)) AS CHAR) FROM {} t \
         WHERE {} GROUP BY 1",
        plan.table(side).quoted(),
        plan.condition(side).unwrap_or("TRUE")
    )
}

/// About one in so many of the different rows of a table without a key: the hash, and how often the table has the row.
pub(super) fn sample(plan: &ComparisonPlan, side: Which, one_in: u64) -> String {
    let hash = plan.row_hash(side);
    format!(
        "SELECT {hash}, COUNT(*) FROM {} t WHERE ({}) AND CAST(CONV(LEFT({hash},8),16,10) AS UNSIGNED) MOD {one_in} = 0 \
         GROUP BY 1",
        plan.table(side).quoted(),
        plan.condition(side).unwrap_or("TRUE")
    )
}

/// Hash and key of each row.
pub(super) fn hashes(plan: &ComparisonPlan, side: Which, range: &KeyRange) -> String {
    format!("SELECT {},{} {}", plan.row_hash(side), plan.key_texts(side), from(plan, side, range))
}

/// Selects the list index and `what` for each of these keys whose row exists.
pub(super) fn by_keys(
    dialect: Dialect,
    plan: &ComparisonPlan,
    side: Which,
    what: &str,
    keys: &[RowKey],
) -> String {
    by_values(dialect, plan, side, what, &plan.key(side).collect::<Vec<_>>(), keys)
}

/// Like [`by_keys`], for the columns of any unique key.
pub(super) fn by_values(
    dialect: Dialect,
    plan: &ComparisonPlan,
    side: Which,
    what: &str,
    columns: &[&ColumnInfo],
    keys: &[RowKey],
) -> String {
    let row_word = dialect.row_word();
    let names: Vec<String> = (0..columns.len()).map(|number| format!("k{number}")).collect();
    let rows: Vec<String> = keys
        .iter()
        .enumerate()
        .map(|(number, key)| {
            let literals: Vec<String> =
                columns.iter().zip(&key.0).map(|(column, text)| column.listed_literal(text)).collect();
            format!("{row_word}({number},{})", literals.join(","))
        })
        .collect();
    let listed = columns.iter().zip(&names).map(|(column, name)| compared(column, format!("k.{name}")));
    let mut on = vec![all_match(&Vec::from_iter(listed))];
    on.extend(plan.condition(side).map(str::to_owned));
    let constants = keys.iter().map(|key| {
        Vec::from_iter(
            columns.iter().zip(&key.0).map(|(column, text)| compared(column, column.listed_literal(text))),
        )
    });
    format!(
        "WITH k(i,{}) AS (VALUES {}) SELECT STRAIGHT_JOIN k.i,{what} FROM {}",
        names.join(","),
        rows.join(","),
        joined(&plan.table(side).quoted(), &on.join(" AND "), candidates(constants))
    )
}

/// The column and a value, in the forms in which they are compared.
fn compared(column: &ColumnInfo, value: String) -> KeyComparison {
    let name = format!("t.{}", quote(&column.name));
    let (name, value) = match (column.text_collation(), column.data_type.as_str()) {
        (Some(collation), _) => {
            let charset = collation.split('_').next().unwrap_or(collation);
            (name, format!("CONVERT({value} USING {charset}) COLLATE {collation}"))
        }
        // An invalid date in a string is not looked up in the index.
        (None, "date") => (name, format!("CAST({value} AS DATE)")),
        (None, "datetime") => (name, format!("CAST({value} AS DATETIME(6))")),
        // MySQL prints a FLOAT with too few digits to compare it as a double.
        (None, "float") => (name, format!("CAST({value} AS FLOAT)")),
        // Without the cast, a SET is compared as a floating-point or signed number.
        (None, "set") => (format!("CAST({name} AS UNSIGNED)"), value),
        (None, _) => (name, value),
    };
    KeyComparison { matching: column.matching, column: name, value }
}

/// For MySQL: the hash that each text would have in a JSON column, or NULL if it is not valid JSON.
pub(super) fn normalized_hashes(texts: &[String]) -> String {
    let row = |(number, text): (usize, &String)| {
        let mut literal = String::new();
        hex(&mut literal, "_utf8mb4 ", text.as_bytes(), 0);
        format!("SELECT {number} i,{literal} d")
    };
    let rows: Vec<String> = texts.iter().enumerate().map(row).collect();
    format!(
        "SELECT IF(JSON_VALID(d),{},NULL) FROM ({}) texts ORDER BY i",
        json_hash("CAST(d AS JSON)"),
        rows.join(" UNION ALL ")
    )
}

fn from(plan: &ComparisonPlan, side: Which, range: &KeyRange) -> String {
    let mut bounds: Vec<String> = plan.condition(side).map(str::to_owned).into_iter().collect();
    if let Some(after) = &range.after {
        // The bound on the first column lets the optimizer use a range.
        bounds.push(format!("{} AND ({})", first(plan, side, after, '>'), strictly_after(plan, side, after)));
    }
    if let Some(upto) = &range.upto {
        bounds.push(format!("NOT ({})", strictly_after(plan, side, upto)));
        // Repeats the bound in a form that the optimizer turns into a range.
        bounds.push(first(plan, side, upto, '<'));
    }
    let filter = if bounds.is_empty() { String::new() } else { format!(" WHERE {}", bounds.join(" AND ")) };
    format!("FROM {} t FORCE INDEX ({}){filter}", plan.table(side).quoted(), quote(plan.key_index(side)))
}

fn first(plan: &ComparisonPlan, side: Which, key: &RowKey, sign: char) -> String {
    let mut columns = plan.key(side).zip(&key.0);
    let bound =
        columns.next().map(|(column, text)| format!("{}{sign}={}", column.sorted(), column.literal(text)));
    bound.unwrap_or_default()
}

fn strictly_after(plan: &ComparisonPlan, side: Which, key: &RowKey) -> String {
    let columns = plan.key(side).zip(&key.0).map(|(column, text)| {
        let (name, literal) = (column.sorted(), column.literal(text));
        [format!("{name}>{literal}"), format!("{name}={literal}")]
    });
    after_key(columns).unwrap_or_default()
}

//! Compares JSON documents of which one instance stores the text, as MariaDB does, and another MySQL's normalized form.
//!
//! Hashes are compared first, as for any column. Where they differ, a MySQL server normalizes the text. Only MySQL knows
//! exactly what it would store: it rounds some numbers differently from other parsers.

use std::collections::BTreeMap;

use weft_core::apply::verify::{RowHash, RowKey, Side as Which};
use weft_mysql::checked_query::TextRow;

use super::VerifyError;
use super::side::Side;
use super::tables::ComparisonPlan;

/// Texts are read and normalized in batches of at most this many bytes, or one at a time.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_TEXTS: usize = 250;

/// For each key, one hash for each compared column; None: the side has no such row.
type ColumnHashes = Vec<Option<TextRow>>;

/// The column hashes of these rows at the left and at the right side. Equal documents have equal hashes.
pub(super) async fn column_hashes(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
    keys: &[RowKey],
) -> Result<[ColumnHashes; 2], VerifyError> {
    let (of_left, of_right) = (plan.column_hashes(Which::Left), plan.column_hashes(Which::Right));
    let (at_left, at_right) = tokio::try_join!(
        left.look_up_keys((plan, Which::Left), &of_left, keys),
        right.look_up_keys((plan, Which::Right), &of_right, keys)
    )?;
    let mut hashes = [at_left, at_right];
    for (column, compared) in plan.columns.iter().enumerate() {
        if compared.is_document {
            normalize_column(left, right, (plan, column), keys, &mut hashes).await?;
        }
    }
    Ok(hashes)
}

/// Gives a row of the right side the hash of the left side's row, if only the spelling of their documents differs.
pub(super) async fn reconcile(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
    at_left: &[(RowKey, RowHash)],
    at_right: &mut [(RowKey, RowHash)],
) -> Result<(), VerifyError> {
    if !plan.columns.iter().any(|column| column.is_document) {
        return Ok(());
    }
    let at_left: BTreeMap<RowKey, RowHash> = at_left.iter().cloned().collect();
    let (mut keys, mut places) = (Vec::new(), Vec::new());
    for (place, (key, hash)) in at_right.iter().enumerate() {
        if at_left.get(key).is_some_and(|other| other != hash) {
            keys.push(key.clone());
            places.push(place);
        }
    }
    let [of_left, of_right] = column_hashes(left, right, plan, &keys).await?;
    for (number, place) in places.into_iter().enumerate() {
        if of_left[number].is_some() && of_left[number] == of_right[number] {
            at_right[place].1 = at_left[&keys[number]];
        }
    }
    Ok(())
}

/// Where the column's hashes differ, replaces that of each text by the hash of its normalized form.
async fn normalize_column(
    left: &mut Side,
    right: &mut Side,
    (plan, column): (&ComparisonPlan, usize),
    keys: &[RowKey],
    hashes: &mut [ColumnHashes; 2],
) -> Result<(), VerifyError> {
    let rows = differing_rows(hashes, column);
    let keys: Vec<RowKey> = rows.iter().map(|row| keys[*row].clone()).collect();
    for (index, which) in [(0, Which::Left), (1, Which::Right)] {
        let Some(text) = &plan.columns[column].text[index] else { continue };
        let side = if which == Which::Left { &mut *left } else { &mut *right };
        let lengths = side.look_up_keys((plan, which), &format!("LENGTH({text})"), &keys).await?;
        let lengths: Vec<usize> = lengths
            .into_iter()
            .map(|row| only_value(row).and_then(|n| n.parse().ok()).unwrap_or(0))
            .collect();
        let mut first = 0;
        while first < keys.len() {
            let end = first + batch_length(&lengths[first..]);
            let side = if which == Which::Left { &mut *left } else { &mut *right };
            let texts = side.look_up_keys((plan, which), text, &keys[first..end]).await?;
            // A row that is gone by now gets an empty text, which is no document.
            let texts: Vec<String> =
                texts.into_iter().map(|row| only_value(row).unwrap_or_default()).collect();
            let normalized = normalize(left, right, plan, &texts).await?;
            for (row, hash) in rows[first..end].iter().zip(normalized) {
                if let (Some(found), Some(hash)) = (&mut hashes[index][*row], hash) {
                    found[column] = Some(hash);
                }
            }
            first = end;
        }
    }
    Ok(())
}

/// The places of the rows that have a value in this column at both sides, with different hashes.
fn differing_rows([left, right]: &[ColumnHashes; 2], column: usize) -> Vec<usize> {
    let differs = |row: &usize| match (&left[*row], &right[*row]) {
        (Some(left), Some(right)) => {
            left[column].is_some() && right[column].is_some() && left[column] != right[column]
        }
        _ => false,
    };
    (0..left.len()).filter(differs).collect()
}

fn only_value(row: Option<TextRow>) -> Option<String> {
    row?.pop()?
}

/// How many of the texts with these lengths the next batch has. It has at least one.
fn batch_length(lengths: &[usize]) -> usize {
    let mut bytes = 0;
    let fits = |length: &&usize| {
        bytes += **length;
        bytes <= BATCH_BYTES
    };
    lengths.iter().take(BATCH_TEXTS).take_while(fits).count().max(1)
}

/// The hash that each text would have in a JSON column of MySQL; None: it is not valid JSON.
async fn normalize(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
    texts: &[String],
) -> Result<Vec<Option<String>>, VerifyError> {
    match &plan.normalizer {
        Some(place) => Side::connect(place, "").await?.normalized_hashes(texts).await,
        None if left.is_mysql() => left.normalized_hashes(texts).await,
        None => right.normalized_hashes(texts).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_limited_by_bytes_and_by_texts_but_is_never_empty() {
        assert_eq!(batch_length(&[BATCH_BYTES - 1, 1, 1]), 2);
        assert_eq!(batch_length(&[BATCH_BYTES + 1, 1]), 1);
        assert_eq!(batch_length(&[1; 2 * BATCH_TEXTS]), BATCH_TEXTS);
    }
}

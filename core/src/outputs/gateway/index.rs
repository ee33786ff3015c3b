//! The keys under which the window files changes and listeners. A key is a hash of a column and a value, as the server
//! compares it. Two values may share a key, so a shape still checks each change that it finds.

use smallvec::SmallVec;

use super::condition::comparand_of;
use super::layout::TableLayout;
use super::row::ShapeRow;
use crate::transport::filter::transform::compare::Comparand;
use crate::transport::filter::transform::parse::{ComparisonOperator, Expr, Literal};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct IndexKey(u64);

pub(super) type IndexKeys = SmallVec<[IndexKey; 2]>;

/// Adds the keys of a row's indexed columns, unless they are listed already.
pub(super) fn add_row_keys(keys: &mut IndexKeys, row: &ShapeRow) {
    let TableLayout { version, indexed, .. } = row.layout();
    let width = indexed.iter().max().map_or(0, |last| last + 1);
    for (at, value) in row.values().take(width).enumerate().filter(|(at, _)| indexed.contains(at)) {
        let key =
            Comparand::of_value(&version.columns[at], &value).map(|value| IndexKey(value.digest(at as u64)));
        if let Some(key) = key.filter(|key| !keys.contains(key)) {
            keys.push(key);
        }
    }
}

/// Returns keys among which every row that meets all the conditions is filed, or `None` if there are no such keys.
pub(super) fn condition_keys(layout: &TableLayout, conditions: &[&Expr]) -> Option<IndexKeys> {
    let mut keys = of_all(layout, conditions.iter().copied())?.keys;
    keys.sort_unstable();
    keys.dedup();
    keys.shrink_to_fit();
    Some(keys)
}

/// Keys that cover a condition.
struct KeyChoice {
    /// Lower is better. It is the column's place in [`TableLayout::indexed`].
    rank: usize,
    /// `None` if the keys belong to several columns.
    column: Option<usize>,
    keys: IndexKeys,
}

/// Any one term of a conjunction covers it. The whole primary key is the best choice.
fn of_all<'a>(layout: &TableLayout, terms: impl Iterator<Item = &'a Expr>) -> Option<KeyChoice> {
    let mut choices = Vec::new();
    terms.for_each(|term| add_choices(&mut choices, layout, term));
    let has_whole_key = layout.key().all(|at| choices.iter().any(|choice| choice.column == Some(at)));
    let last = layout.key().last().filter(|_| has_whole_key);
    let is_key = |choice: &KeyChoice| last.is_some() && choice.column == last;
    choices
        .into_iter()
        .min_by_key(|choice| (!choice.keys.is_empty(), !is_key(choice), choice.rank, choice.keys.len()))
}

fn add_choices(choices: &mut Vec<KeyChoice>, layout: &TableLayout, expr: &Expr) {
    match expr {
        Expr::All(list) => list.iter().for_each(|term| add_choices(choices, layout, term)),
        Expr::Any(list) => choices.extend(of_any(layout, list)),
        Expr::Compare(name, ComparisonOperator::Equal, literal) => {
            choices.extend(of_values(layout, name, std::slice::from_ref(literal)));
        }
        Expr::In(name, list) => choices.extend(of_values(layout, name, list)),
        Expr::Not(_) | Expr::IsNull(_) | Expr::Compare(..) => {}
    }
}

/// A disjunction needs the keys of all its terms.
fn of_any(layout: &TableLayout, terms: &[Expr]) -> Option<KeyChoice> {
    let mut union = KeyChoice { rank: 0, column: None, keys: IndexKeys::new() };
    for term in terms {
        let choice = of_all(layout, [term].into_iter())?;
        union.rank = union.rank.max(choice.rank);
        union.keys.extend(choice.keys);
    }
    Some(union)
}

fn of_values(layout: &TableLayout, name: &str, literals: &[Literal]) -> Option<KeyChoice> {
    let at = layout.version.column(name)?;
    let rank = layout.indexed.iter().position(|indexed| *indexed == at)?;
    let values = literals.iter().filter_map(|literal| comparand_of(&layout.version.columns[at], literal));
    Some(KeyChoice {
        rank,
        column: Some(at),
        keys: values.map(|value| IndexKey(value.digest(at as u64))).collect(),
    })
}

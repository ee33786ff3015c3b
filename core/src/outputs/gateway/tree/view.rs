//! What a read or a listener selects, and what a listener is sent when rows change.
//!
//! The database selects a superset of the rows, by the primary key or by one column, with its own collations. The
//! exact match, the order and the limit are applied here. Only a listener with bounds or a limit keeps rows in memory.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use super::error::TreeError;
use super::path::{TreeKey, TreePath};
use super::query::{Rank, TreeQuery};
use super::table::TreeTable;
use super::value::{ObjectWriter, TreeValue, exact_integer};
use super::{RESULT_BYTES_MAX, ROWS_MAX};
use crate::outputs::gateway::row::ShapeRow;
use crate::outputs::gateway::value::WireType;

/// The memory of a kept row besides its texts: its allocations and its entries in two maps.
const ROW_OVERHEAD_BYTES: usize = 320;

/// What a listener is sent. The bytes are JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ViewUpdate {
    /// The whole value at the listener's path.
    Replace(Vec<u8>),
    /// An object of the children that changed. Those that are gone are null.
    Merge(Vec<u8>),
}

/// A row of a shape, and whether it is still in the shape. Only the key of a row that has left may be used.
#[derive(Debug, Clone)]
pub struct TouchedRow {
    pub row: Arc<ShapeRow>,
    pub has_left: bool,
}

/// A path with a query.
#[derive(Debug, Clone)]
pub struct TreeSelection {
    pub path: TreePath,
    pub query: TreeQuery,
}

impl TreeSelection {
    /// Returns columns with the texts that they have in all selected rows.
    pub fn equalities(&self, table: &TreeTable) -> Vec<(usize, String)> {
        let of_key = |key: Option<&TreeKey>| {
            // If no row can have the key, any key selects a superset.
            let parts = key.and_then(|key| table.primary_key(key)).into_iter().flatten();
            table.key_columns().zip(parts.chain(std::iter::repeat("0".to_owned()))).collect::<Vec<_>>()
        };
        if let Some(key) = self.path.keys().get(1) {
            return of_key(Some(key));
        }
        if let Some(key) = self.query.only_key() {
            return of_key(TreeKey::parse(key).ok().as_ref());
        }
        self.equality_of_column(table).into_iter().collect()
    }

    fn equality_of_column(&self, table: &TreeTable) -> Option<(usize, String)> {
        let (name, value) = self.query.only_value().filter(|_| table.document_column().is_none())?;
        let column = table.column(name)?;
        let text = match (table.wire_type(column), value) {
            (WireType::Int4 | WireType::Int8, TreeValue::Number(number)) => {
                exact_integer(*number)?.to_string()
            }
            (WireType::Int8 | WireType::Text, TreeValue::Text(text)) => text.clone(),
            _ => return None,
        };
        Some((column, text))
    }

    /// Returns the value that the selection has in these rows.
    pub fn value(&self, table: &TreeTable, rows: &[Arc<ShapeRow>]) -> TreeValue {
        match self.path.keys().get(1) {
            Some(key) => self.inside_row(table, rows.iter().find(|row| table.key_of(row) == *key)),
            None => {
                let ranked =
                    rows.iter().filter_map(|row| Some((self.rank(table, &table.key_of(row), row)?, row)));
                let kept = self.query.limited(BTreeMap::from_iter(ranked).into_iter());
                let child =
                    |(rank, row): (Rank, &Arc<ShapeRow>)| (rank.key, table.value_at(|at| row.value(at), &[]));
                TreeValue::object(kept.into_iter().map(child))
            }
        }
    }

    /// The path must name a row.
    fn inside_row(&self, table: &TreeTable, row: Option<&Arc<ShapeRow>>) -> TreeValue {
        let Some(row) = row else { return TreeValue::Absent };
        let value = table.value_at(|column| row.value(column), &self.path.keys()[2..]);
        if self.query.keeps_everything() { value } else { self.query.apply(&value) }
    }

    /// The path must name a table.
    fn rank(&self, table: &TreeTable, key: &TreeKey, row: &ShapeRow) -> Option<Rank> {
        let rank = self.query.rank_by(key, |keys| table.value_at(|column| row.value(column), keys))?;
        (table.document_column().is_none() || table.json_of(row) != "null").then_some(rank)
    }
}

/// What a listener has been sent, as far as that is needed to compute its next update.
#[derive(Debug)]
pub struct TreeView {
    table: TreeTable,
    state: ViewState,
}

#[derive(Debug)]
enum ViewState {
    /// The path is in one row. This is the digest of the value that was sent last.
    InsideRow(u128),
    /// The listener shows the rows of its shape, so each change is passed on.
    AllRows,
    Ranked(Box<RankedRows>),
}

impl TreeView {
    /// Starts a view of a shape's rows, and returns the first value. `is_narrowed` tells whether the shape has the
    /// selection's [equalities](TreeSelection::equalities).
    pub fn start(
        selection: &TreeSelection,
        table: TreeTable,
        is_narrowed: bool,
        rows: Vec<Arc<ShapeRow>>,
    ) -> Result<(TreeView, ViewUpdate), TreeError> {
        let query = &selection.query;
        if selection.path.keys().len() > 1 {
            let json = selection.value(&table, &rows).to_json();
            let view = TreeView { table, state: ViewState::InsideRow(xxh3_128(&json)) };
            return Ok((view, ViewUpdate::Replace(within_limit(json)?)));
        }
        let state = if query.keeps_everything() || (is_narrowed && query.limit.is_none()) {
            ViewState::AllRows
        } else {
            ViewState::Ranked(Box::default())
        };
        let mut view = TreeView { table, state };
        let rows: Vec<TouchedRow> = rows.into_iter().map(|row| TouchedRow { row, has_left: false }).collect();
        let mut children = view.changed_children(selection, rows)?;
        children.retain(|(_, row)| row.is_some());
        let json = view.encode(&children)?;
        Ok((view, ViewUpdate::Replace(json)))
    }

    /// Applies the merged changes of the view's shape, and returns what the listener must be sent.
    ///
    /// # Errors
    /// The view has grown beyond a limit.
    pub fn apply(
        &mut self,
        selection: &TreeSelection,
        rows: Vec<TouchedRow>,
    ) -> Result<Option<ViewUpdate>, TreeError> {
        if let ViewState::InsideRow(sent) = &mut self.state {
            let key = &selection.path.keys()[1];
            let Some(own) = rows.iter().find(|touched| self.table.key_of(&touched.row) == *key) else {
                return Ok(None);
            };
            let json = selection.inside_row(&self.table, (!own.has_left).then_some(&own.row)).to_json();
            let digest = xxh3_128(&json);
            let is_new = std::mem::replace(sent, digest) != digest;
            return Ok(is_new.then_some(ViewUpdate::Replace(within_limit(json)?)));
        }
        let children = self.changed_children(selection, rows)?;
        if children.is_empty() {
            Ok(None)
        } else {
            self.encode(&children).map(|json| Some(ViewUpdate::Merge(json)))
        }
    }

    /// Returns the memory that the view's rows take.
    pub fn held_bytes(&self) -> usize {
        if let ViewState::Ranked(ranked) = &self.state { ranked.bytes } else { 0 }
    }

    fn changed_children(
        &mut self,
        selection: &TreeSelection,
        rows: Vec<TouchedRow>,
    ) -> Result<Children, TreeError> {
        let table = &self.table;
        let ranked = rows.into_iter().map(|TouchedRow { row, has_left }| {
            let key = table.key_of(&row);
            let rank = if has_left { None } else { selection.rank(table, &key, &row) };
            (key, rank.map(|rank| (rank, row)))
        });
        match &mut self.state {
            ViewState::Ranked(kept) => kept.apply(&selection.query, table, ranked),
            _ => Ok(ranked.map(|(key, placed)| (key, placed.map(|(_, row)| row))).collect()),
        }
    }

    fn encode(&self, children: &Children) -> Result<Vec<u8>, TreeError> {
        let mut json = Vec::new();
        let mut object = ObjectWriter::new(&mut json);
        for (key, row) in children {
            let out = object.member(key.as_str());
            out.extend_from_slice(row.as_ref().map_or("null", |row| self.table.json_of(row)).as_bytes());
            if out.len() > RESULT_BYTES_MAX {
                return Err(TreeError::ResultTooLarge);
            }
        }
        object.finish();
        Ok(json)
    }
}

/// Keys with the rows that a listener now shows under them.
type Children = Vec<(TreeKey, Option<Arc<ShapeRow>>)>;

/// Passes on JSON that is small enough to send.
pub fn within_limit(json: Vec<u8>) -> Result<Vec<u8>, TreeError> {
    if json.len() > RESULT_BYTES_MAX { Err(TreeError::ResultTooLarge) } else { Ok(json) }
}

/// All rows within a query's bounds. Those beyond the limit move up when others leave.
#[derive(Debug, Default)]
struct RankedRows {
    rows: BTreeMap<Rank, Arc<ShapeRow>>,
    ranks: HashMap<TreeKey, Rank>,
    bytes: usize,
}

impl RankedRows {
    fn apply(
        &mut self,
        query: &TreeQuery,
        table: &TreeTable,
        changes: impl Iterator<Item = (TreeKey, Option<(Rank, Arc<ShapeRow>)>)>,
    ) -> Result<Children, TreeError> {
        // A row's texts are held a second time as JSON.
        let bytes_of = |rank: &Rank, row: &ShapeRow| {
            let texts: usize =
                (0..table.spec.columns.len()).filter_map(|at| row.value(at)).map(str::len).sum();
            ROW_OVERHEAD_BYTES + 2 * (texts + rank.heap_bytes())
        };
        let shown_before: Option<HashSet<TreeKey>> = query
            .limit
            .map(|_| query.limited(self.rows.keys()).into_iter().map(|rank| rank.key.clone()).collect());
        let mut changed = Children::new();
        for (key, placed) in changes {
            let old = self.ranks.remove(&key).and_then(|rank| self.rows.remove_entry(&rank));
            self.bytes -= old.as_ref().map_or(0, |(rank, row)| bytes_of(rank, row));
            if let Some((rank, row)) = placed {
                self.bytes += bytes_of(&rank, &row);
                self.ranks.insert(key.clone(), rank.clone());
                self.rows.insert(rank, row.clone());
                changed.push((key, Some(row)));
            } else if old.is_some() {
                changed.push((key, None));
            }
        }
        if self.rows.len() > ROWS_MAX {
            return Err(TreeError::TooManyRows);
        }
        let Some(mut left) = shown_before else { return Ok(changed) };
        let changed: HashSet<TreeKey> = changed.into_iter().map(|(key, _)| key).collect();
        let mut children = Children::new();
        for (rank, row) in query.limited(self.rows.iter()) {
            if !left.remove(&rank.key) || changed.contains(&rank.key) {
                children.push((rank.key.clone(), Some(row.clone())));
            }
        }
        children.extend(left.into_iter().map(|key| (key, None)));
        Ok(children)
    }
}

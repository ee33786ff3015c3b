//! Evaluates a transform's `where` condition on the decoded rows of one table version, as the server would.
//!
//! Only comparisons that are known to give the server's result are accepted. Any other is refused, with the
//! column's name, when the condition is bound to the table.
//!
//! | column | compared with | how |
//! |---|---|---|
//! | integers, DECIMAL | numbers | exactly |
//! | FLOAT, DOUBLE | numbers | as doubles |
//! | YEAR | whole numbers from 1000 to 9999 | by value |
//! | CHAR, VARCHAR, TEXT, ENUM | text, by `=`, `<>`, IN | by collation key |
//! | BINARY, VARBINARY, BLOB | text | the bytes of its UTF-8 |
//! | DATE, DATETIME | `'YYYY-MM-DD'`, `'YYYY-MM-DD HH:MM:SS[.ffffff]'` | field by field |
//! | TIME | `'[-]HH:MM:SS[.ffffff]'` | as a duration |
//! | any | NULL | unknown |
//!
//! The gateway's dialect also compares BIT with numbers, TIMESTAMP like DATETIME in UTC, UUID and INET with their
//! texts, and binary strings with `'0x…'`.

use std::cmp::Ordering;

use super::compare::{Comparand, NotComparable};
use super::parse::{ComparisonOperator, ConditionDialect, Expr, Literal};
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{Column, TableVersion};

/// Why a predicate does not fit a table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConditionError {
    #[error("the table has no column {0}")]
    NoColumn(String),
    #[error("the comparison of column {column} ({column_type}) is not supported: {cause}")]
    NotComparable { column: String, column_type: String, cause: NotComparable },
}

/// A predicate over the rows of one table version.
#[derive(Debug, Clone, PartialEq)]
pub struct RowPredicate(Node);

#[derive(Debug, Clone, PartialEq)]
enum Node {
    All(Vec<Node>),
    Any(Vec<Node>),
    Not(Box<Node>),
    IsNull(usize),
    /// The literal is `None` if it is NULL.
    Compare(usize, ComparisonOperator, Option<Comparand>),
    /// The column, whether the list has a NULL, and the list's other values.
    In(usize, bool, Vec<Comparand>),
}

impl RowPredicate {
    /// Binds the predicate to a table.
    ///
    /// # Errors
    /// A column does not exist, or cannot be compared exactly.
    pub fn new(expr: &Expr, table: &TableVersion) -> Result<RowPredicate, ConditionError> {
        RowPredicate::in_dialect(expr, table, ConditionDialect::Transform)
    }

    /// Like [`RowPredicate::new`], in either dialect.
    ///
    /// # Errors
    /// A column does not exist, or cannot be compared exactly.
    pub fn in_dialect(
        expr: &Expr,
        table: &TableVersion,
        dialect: ConditionDialect,
    ) -> Result<RowPredicate, ConditionError> {
        node(expr, table, dialect).map(RowPredicate)
    }

    /// Whether the row is wanted: what the predicate says is true, neither false nor unknown.
    ///
    /// # Errors
    /// A value cannot be read.
    pub fn holds(&self, columns: &[Column], row: &[Value<'_>]) -> Result<bool, Malformed> {
        truth(&self.0, columns, row).map(|truth| truth == Some(true))
    }
}

/// The index of the column with this name. Like the server, this ignores case.
pub(super) fn find_column(table: &TableVersion, name: &str) -> Option<usize> {
    table.columns.iter().position(|column| column.name.to_lowercase() == name.to_lowercase())
}

fn node(expr: &Expr, table: &TableVersion, dialect: ConditionDialect) -> Result<Node, ConditionError> {
    let place =
        |name: &String| find_column(table, name).ok_or_else(|| ConditionError::NoColumn(name.clone()));
    let nodes =
        |list: &[Expr]| list.iter().map(|one| node(one, table, dialect)).collect::<Result<Vec<_>, _>>();
    Ok(match expr {
        Expr::All(list) => Node::All(nodes(list)?),
        Expr::Any(list) => Node::Any(nodes(list)?),
        Expr::Not(inner) => Node::Not(Box::new(node(inner, table, dialect)?)),
        Expr::IsNull(name) => Node::IsNull(place(name)?),
        Expr::Compare(name, sign, literal) => {
            let at = place(name)?;
            let ordered = !matches!(sign, ComparisonOperator::Equal | ComparisonOperator::NotEqual);
            Node::Compare(at, *sign, comparand(&table.columns[at], literal, ordered, dialect)?)
        }
        Expr::In(name, list) => {
            let at = place(name)?;
            let of = |literal| comparand(&table.columns[at], literal, false, dialect);
            let all = list.iter().map(of).collect::<Result<Vec<_>, _>>()?;
            let nulls = all.iter().any(Option::is_none);
            Node::In(at, nulls, all.into_iter().flatten().collect())
        }
    })
}

/// Returns `None` for NULL.
pub(crate) fn comparand(
    column: &Column,
    literal: &Literal,
    ordered: bool,
    dialect: ConditionDialect,
) -> Result<Option<Comparand>, ConditionError> {
    Comparand::new(column, literal, ordered, dialect).map_err(|cause| ConditionError::NotComparable {
        column: column.name.clone(),
        column_type: column.column_type.clone().unwrap_or_else(|| format!("type {}", column.type_code)),
        cause,
    })
}

/// Three-valued: `None` is unknown.
fn truth(node: &Node, columns: &[Column], row: &[Value<'_>]) -> Result<Option<bool>, Malformed> {
    Ok(match node {
        Node::All(list) => combined(list, columns, row, false)?,
        Node::Any(list) => combined(list, columns, row, true)?,
        Node::Not(inner) => truth(inner, columns, row)?.map(|truth| !truth),
        Node::IsNull(at) => Some(matches!(value(row, *at)?, Value::Null)),
        Node::Compare(at, sign, comparand) => match comparand {
            Some(comparand) => {
                let order = comparand.order(&columns[*at], value(row, *at)?)?;
                order.map(|order| fits(*sign, order))
            }
            None => None,
        },
        Node::In(_, nulls, list) if list.is_empty() => (!nulls).then_some(false),
        Node::In(at, nulls, list) => match value(row, *at)? {
            Value::Null => None,
            value if list.iter().any(|comparand| comparand.spells(&columns[*at], value)) => Some(true),
            value => {
                let unreadable = Malformed::Short { what: "value of a column in a condition" };
                let is_listed = list.contains(&Comparand::of_value(&columns[*at], value).ok_or(unreadable)?);
                (is_listed || !nulls).then_some(is_listed)
            }
        },
    })
}

/// AND (`decisive` false) and OR (`decisive` true): one decisive term decides, else unknown prevails.
fn combined(
    list: &[Node],
    columns: &[Column],
    row: &[Value<'_>],
    decisive: bool,
) -> Result<Option<bool>, Malformed> {
    let mut unknown = false;
    for one in list {
        match truth(one, columns, row)? {
            Some(truth) if truth == decisive => return Ok(Some(decisive)),
            Some(_) => {}
            None => unknown = true,
        }
    }
    Ok((!unknown).then_some(!decisive))
}

fn value<'a, 'v>(row: &'a [Value<'v>], at: usize) -> Result<&'a Value<'v>, Malformed> {
    row.get(at).ok_or(Malformed::Short { what: "row image" })
}

const fn fits(sign: ComparisonOperator, order: Ordering) -> bool {
    match sign {
        ComparisonOperator::Equal => order.is_eq(),
        ComparisonOperator::NotEqual => order.is_ne(),
        ComparisonOperator::Less => order.is_lt(),
        ComparisonOperator::LessOrEqual => order.is_le(),
        ComparisonOperator::Greater => order.is_gt(),
        ComparisonOperator::GreaterOrEqual => order.is_ge(),
    }
}

#[cfg(test)]
#[path = "condition_tests.rs"]
mod tests;

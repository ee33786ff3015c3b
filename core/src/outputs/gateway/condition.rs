//! A condition whose values are all known, tied to one table. It decides about rows in memory, and gives the SQL that
//! selects the same rows at the server.

use serde::{Deserialize, Serialize};

use crate::capture::binlog::address;
use crate::capture::binlog::image::Values;
use crate::capture::binlog::value::Value;
use crate::common::catalog::{Column, TableVersion};
use crate::common::tables::quote;
use crate::transport::filter::transform::compare::{Comparand, takes_numbers};
use crate::transport::filter::transform::condition::{ConditionError, RowPredicate, comparand};
use crate::transport::filter::transform::parse::{ConditionDialect, Expr, Literal};

/// MariaDB turns a list of 1,000 values into a subquery, which compares by other rules.
const SQL_LIST_VALUES_MAX: usize = 500;

/// A condition on the rows of one table version.
#[derive(Debug, Clone, PartialEq)]
pub struct BoundCondition {
    /// Its lists are sorted, so that their order in a token does not matter.
    expr: Expr,
    predicate: RowPredicate,
    /// The number of leading columns that it needs.
    width: usize,
}

/// A condition as SQL on the table alias `t`. The text has only names from the table's definition, and no values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SqlCondition {
    pub text: String,
    /// One for each `?`.
    pub parameters: Vec<SqlParameter>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum SqlParameter {
    Null,
    Int(i64),
    UInt(u64),
    Double(f64),
    Text(String),
}

impl BoundCondition {
    /// Ties a condition to a table. A text that is compared with a numeric column must be a number, `true` or `false`.
    ///
    /// # Errors
    /// A column does not exist, or a value does not fit its column.
    pub fn new(expr: Expr, table: &TableVersion) -> Result<BoundCondition, ConditionError> {
        let mut expr = expr.substitute(&mut |name, literal| {
            Ok::<_, ConditionError>(vec![typed(column_of(table, name)?, literal.clone())])
        })?;
        sort_lists(&mut expr);
        let predicate = RowPredicate::in_dialect(&expr, table, ConditionDialect::Gateway)?;
        let mut width = 0;
        expr.for_each_column(&mut |name| width = width.max(table.column(name).map_or(0, |at| at + 1)));
        Ok(BoundCondition { expr, predicate, width })
    }

    pub fn expr(&self) -> &Expr {
        &self.expr
    }

    /// Whether the condition is true for a row image with these columns. It is not if the row cannot be read.
    pub fn holds(&self, columns: &[Column], image: &[u8]) -> bool {
        let values = Values::new(columns, image).take(self.width);
        let values = values.collect::<Result<smallvec::SmallVec<[Value<'_>; 8]>, _>>();
        values.and_then(|values| self.predicate.holds(columns, &values)).unwrap_or(false)
    }

    /// `table` is the version to which the condition was tied.
    pub fn sql(&self, table: &TableVersion) -> SqlCondition {
        let mut sql = SqlCondition::default();
        sql.append(&self.expr, table);
        sql
    }
}

pub(super) fn column_of<'a>(table: &'a TableVersion, name: &str) -> Result<&'a Column, ConditionError> {
    let at = table.column(name).ok_or_else(|| ConditionError::NoColumn(name.to_owned()))?;
    Ok(&table.columns[at])
}

/// Turns a text into a number if the column needs one.
fn typed(column: &Column, literal: Literal) -> Literal {
    match literal {
        Literal::Text(text) if takes_numbers(column) => match text.as_str() {
            "true" => Literal::Number("1".to_owned()),
            "false" => Literal::Number("0".to_owned()),
            _ => Literal::number(&text).unwrap_or(Literal::Text(text)),
        },
        other => other,
    }
}

/// Returns `None` for NULL, and for a literal that does not fit the column. An exact text gives its collation key too.
pub(super) fn comparand_of(column: &Column, literal: &Literal) -> Option<Comparand> {
    match literal {
        Literal::Exact(text) => comparand_of(column, &Literal::Text(text.clone())),
        _ => comparand(column, literal, false, ConditionDialect::Gateway).ok().flatten(),
    }
}

fn exact_text(literal: &Literal) -> Option<&str> {
    if let Literal::Exact(text) = literal { Some(text) } else { None }
}

fn sort_lists(expr: &mut Expr) {
    match expr {
        Expr::All(list) | Expr::Any(list) => list.iter_mut().for_each(sort_lists),
        Expr::Not(inner) => sort_lists(inner),
        Expr::In(_, list) => {
            list.sort_unstable();
            list.dedup();
        }
        Expr::IsNull(_) | Expr::Compare(..) => {}
    }
}

impl SqlCondition {
    /// The condition that both hold.
    #[must_use]
    pub fn and(mut self, other: SqlCondition) -> SqlCondition {
        self.parameters.extend(other.parameters);
        SqlCondition { text: format!("({} AND {})", self.text, other.text), parameters: self.parameters }
    }

    fn append(&mut self, expr: &Expr, table: &TableVersion) {
        let column = |name: &str| column_of(table, name).expect("the condition was tied to this table");
        self.text.push('(');
        match expr {
            Expr::All(list) => self.join(list, " AND ", "TRUE", |sql, one| sql.append(one, table)),
            Expr::Any(list) => self.join(list, " OR ", "FALSE", |sql, one| sql.append(one, table)),
            Expr::Not(inner) => {
                self.text.push_str("NOT ");
                self.append(inner, table);
            }
            // For a NOT NULL date, the server's `IS NULL` also finds the zero date.
            Expr::IsNull(name) => self.text += &format!("t.{} <=> NULL", quote(&column(name).name)),
            Expr::Compare(name, sign, literal) => {
                self.text += &format!("t.{} {} ", quote(&column(name).name), sign.text());
                self.value(column(name), literal);
            }
            Expr::In(name, list) => {
                let column = column(name);
                let kinds =
                    list.chunk_by(|one, next| exact_text(one).is_some() == exact_text(next).is_some());
                let parts = kinds.flat_map(|kind| kind.chunks(SQL_LIST_VALUES_MAX));
                self.join(parts, " OR ", "FALSE", |sql, part| sql.list(column, part));
            }
        }
        self.text.push(')');
    }

    /// Either all of the literals are exact texts, or none is. The first comparison lets the server use an index.
    fn list(&mut self, column: &Column, literals: &[Literal]) {
        let name = quote(&column.name);
        self.text += &format!("t.{name} IN (");
        self.join(literals, ",", "", |sql, literal| sql.value(column, literal));
        if literals.first().and_then(exact_text).is_some() {
            self.text += &format!(") AND CAST(t.{name} AS BINARY) IN (");
            self.join(literals.iter().filter_map(exact_text), ",", "", |sql, text| {
                sql.text.push_str("UNHEX(?)");
                sql.parameters.push(SqlParameter::Text(hex::encode(text)));
            });
        }
        self.text.push(')');
    }

    fn join<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        between: &str,
        if_empty: &str,
        mut write: impl FnMut(&mut SqlCondition, T),
    ) {
        let mut is_empty = true;
        for item in items {
            if !std::mem::take(&mut is_empty) {
                self.text.push_str(between);
            }
            write(self, item);
        }
        if is_empty {
            self.text.push_str(if_empty);
        }
    }

    /// The casts keep the server from rounding a parameter to the type of its column.
    fn value(&mut self, column: &Column, literal: &Literal) {
        let written = match literal {
            Literal::Number(text) | Literal::Text(text) | Literal::Exact(text) => text.as_str(),
            Literal::Null => "",
        };
        let text = || SqlParameter::Text(written.to_owned());
        let decimal = || {
            let decimals = written.split_once('.').map_or(0, |(_, decimals)| decimals.len());
            (format!("CAST(? AS DECIMAL(65,{decimals}))"), text())
        };
        let plain = |parameter| ("?".to_owned(), parameter);
        let (placeholder, parameter) = match comparand_of(column, literal) {
            None => plain(SqlParameter::Null),
            Some(Comparand::Integer(number)) => match (i64::try_from(number), u64::try_from(number)) {
                (Ok(number), _) => plain(SqlParameter::Int(number)),
                (_, Ok(number)) => plain(SqlParameter::UInt(number)),
                _ => decimal(),
            },
            Some(Comparand::Number(_)) => decimal(),
            Some(Comparand::Double(number)) => ("CAST(? AS DOUBLE)".to_owned(), SqlParameter::Double(number)),
            Some(Comparand::Weights(_) | Comparand::Spelling(_)) => plain(text()),
            Some(Comparand::Bytes(bytes)) => {
                match address::text(column.column_type.as_deref().unwrap_or_default(), &bytes) {
                    Some(address) => plain(SqlParameter::Text(address)),
                    None => ("UNHEX(?)".to_owned(), SqlParameter::Text(hex::encode(bytes))),
                }
            }
            Some(Comparand::Moment(_)) => ("CAST(CONCAT(?) AS DATETIME(6))".to_owned(), text()),
            // Without CONCAT, MySQL reads the parameter as a date, so that `00:00:00.1` becomes one hour.
            Some(Comparand::Span(_)) => ("CAST(CONCAT(?) AS TIME(6))".to_owned(), text()),
        };
        self.text.push_str(&placeholder);
        self.parameters.push(parameter);
    }
}

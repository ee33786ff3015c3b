//! The rules that say which rows a client may read or write, and how its claims are filled into them.
//!
//! A collation may consider the names of two users equal. So a claim or a membership value grants access only to text with
//! exactly its characters. Where a match takes access away, as with `<>` and `NOT`, the collation decides.

use serde_json::Value;

use super::claims::{Claims, RENEWED_CLAIMS};
use super::condition::{BoundCondition, column_of, comparand_of};
use super::error::GatewayError;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::common::catalog::{Column, TableVersion, is_same_column};
use crate::common::charset::BINARY;
use crate::common::tables::TableName;
use crate::transport::filter::transform::compare::takes_numbers;
use crate::transport::filter::transform::condition::ConditionError;
use crate::transport::filter::transform::parse::{
    ComparisonOperator, ConditionDialect, Expr, Literal, Operand, ParseError, Subquery, parse,
};

/// The most values in a claim that is a list, and in the result of a membership subquery.
pub const MEMBER_VALUES_MAX: usize = 1_000;

/// The result of a membership subquery, as the texts that shapes have. `None` is NULL.
pub type MemberValues = Vec<Option<String>>;

/// A read or write rule. It is `public`, or a condition on a row and the claims of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessRule(Option<Expr<Operand>>);

impl AccessRule {
    /// # Errors
    /// The text is neither `public` nor a condition.
    pub fn parse(text: &str) -> Result<AccessRule, ParseError> {
        if text.trim() == "public" {
            return Ok(AccessRule(None));
        }
        let expr = parse(text, ConditionDialect::Gateway)?;
        match renewed_claim(&expr) {
            Some(name) => {
                let cause = format!("a rule cannot use ${name}, which changes whenever a token is renewed");
                Err(ParseError { at: 1, cause })
            }
            None => Ok(AccessRule(Some(expr))),
        }
    }

    /// Whether the rule admits every row, and needs no token.
    pub fn is_public(&self) -> bool {
        self.0.is_none()
    }

    /// The columns of its own table that the rule names.
    pub fn columns(&self) -> Vec<String> {
        self.0.as_ref().map(named_columns).unwrap_or_default()
    }

    /// The columns that the rule compares by `=` or `IN`.
    pub fn equality_columns(&self) -> Vec<String> {
        self.0.as_ref().map(equality_columns).unwrap_or_default()
    }

    /// The rule's subqueries, from left to right.
    pub fn memberships(&self) -> Vec<&Subquery> {
        let mut found = Vec::new();
        if let Some(expr) = &self.0 {
            expr.for_each_value(&mut |operand| {
                if let Operand::Subquery(subquery) = operand {
                    found.push(&**subquery);
                }
            });
        }
        found
    }

    pub fn membership_tables(&self) -> Vec<TableName> {
        self.memberships().into_iter().map(|subquery| subquery.table.clone()).collect()
    }

    /// # Errors
    /// The rule needs a token, and the client has none.
    pub fn require_token(&self, claims: &Claims) -> Result<(), GatewayError> {
        if claims.is_anonymous() && !self.is_public() { Err(GatewayError::Unauthorized) } else { Ok(()) }
    }

    /// Fills in the claims, and the results of the rule's [subqueries](AccessRule::memberships) in their order.
    ///
    /// # Errors
    /// There is no token, a claim is missing or has the wrong type, or the table lacks a column of the rule.
    pub fn bind(
        &self,
        table: &TableVersion,
        claims: &Claims,
        members: &[MemberValues],
    ) -> Result<BoundCondition, GatewayError> {
        self.require_token(claims)?;
        bind(self.0.as_ref().unwrap_or(&Expr::All(Vec::new())), table, claims, members, false)
    }

    /// # Errors
    /// No token could make the rule fit the table.
    pub fn check(&self, table: &TableVersion) -> Result<(), ConditionError> {
        self.0.as_ref().map_or(Ok(()), |expr| check(expr, table))
    }
}

/// Fills the claims into the condition of a subquery. `table` is the membership table.
///
/// # Errors
/// See [`AccessRule::bind`].
pub fn bind_subquery(
    subquery: &Subquery,
    table: &TableVersion,
    claims: &Claims,
) -> Result<BoundCondition, GatewayError> {
    bind(&subquery.condition, table, claims, &[], subquery.is_negated)
}

fn renewed_claim(expr: &Expr<Operand>) -> Option<&'static str> {
    let mut found = None;
    expr.for_each_value(&mut |operand| {
        found = found.or(match operand {
            Operand::Variable(path) | Operand::List(path) => {
                RENEWED_CLAIMS.into_iter().find(|name| path.first().is_some_and(|first| first == name))
            }
            Operand::Subquery(subquery) => renewed_claim(&subquery.condition),
            Operand::Literal(_) => None,
        });
    });
    found
}

/// Checks the columns and literals of a condition.
pub(super) fn check(expr: &Expr<Operand>, table: &TableVersion) -> Result<(), ConditionError> {
    let literals = expr.substitute(&mut |_, operand| match operand {
        Operand::Literal(literal) => Ok::<_, ConditionError>(vec![literal.clone()]),
        _ => Ok(vec![Literal::Null]),
    })?;
    BoundCondition::new(literals, table).map(drop)
}

pub(super) fn add_name(names: &mut Vec<String>, name: &str) {
    if !names.iter().any(|known| is_same_column(known, name)) {
        names.push(name.to_owned());
    }
}

pub(super) fn named_columns(expr: &Expr<Operand>) -> Vec<String> {
    let mut names = Vec::new();
    expr.for_each_column(&mut |name| add_name(&mut names, name));
    names
}

pub(super) fn equality_columns(expr: &Expr<Operand>) -> Vec<String> {
    let mut names = Vec::new();
    match expr {
        Expr::All(list) | Expr::Any(list) => {
            list.iter().flat_map(equality_columns).for_each(|name| add_name(&mut names, &name));
        }
        Expr::Compare(name, ComparisonOperator::Equal, _) | Expr::In(name, _) => names.push(name.clone()),
        Expr::Not(_) | Expr::IsNull(_) | Expr::Compare(..) => {}
    }
    names
}

fn bind(
    expr: &Expr<Operand>,
    table: &TableVersion,
    claims: &Claims,
    members: &[MemberValues],
    is_negated: bool,
) -> Result<BoundCondition, GatewayError> {
    // The cause could name a hidden column.
    let unfit = || GatewayError::Unavailable(format!("a rule does not fit the table {}", table.name));
    let mut members = members.iter();
    let literals = expr.substitute(&mut |name, operand| {
        let column = column_of(table, name).map_err(|_| unfit())?;
        match operand {
            Operand::Literal(literal) => Ok(vec![literal.clone()]),
            Operand::Variable(path) => {
                let value = claims.get(path).and_then(|value| claim_value(column, value));
                value.map(|value| vec![value]).ok_or_else(|| wrong_claim(path))
            }
            Operand::List(path) => {
                let list = claims.get(path).and_then(Value::as_array).ok_or_else(|| wrong_claim(path))?;
                require_few(list.len())?;
                list.iter().map(|value| claim_value(column, value).ok_or_else(|| wrong_claim(path))).collect()
            }
            Operand::Subquery(_) => {
                let values = members.next().ok_or_else(unfit)?;
                require_few(values.len())?;
                let literal = |text: String| identifying(column, text);
                Ok(values.iter().map(|value| value.clone().map_or(Literal::Null, literal)).collect())
            }
        }
    })?;
    BoundCondition::new(strictest(literals, is_negated), table).map_err(|_| unfit())
}

fn identifying(column: &Column, text: String) -> Literal {
    if column.text_collation().is_some() { Literal::Exact(text) } else { Literal::Text(text) }
}

/// Keeps exact texts only where a match grants access, and there puts them into lists.
fn strictest(expr: Expr, is_negated: bool) -> Expr {
    let each = |list: Vec<Expr>| list.into_iter().map(|one| strictest(one, is_negated)).collect();
    let collated = |literal| if let Literal::Exact(text) = literal { Literal::Text(text) } else { literal };
    match expr {
        Expr::All(list) => Expr::All(each(list)),
        Expr::Any(list) => Expr::Any(each(list)),
        Expr::Not(inner) => Expr::Not(Box::new(strictest(*inner, !is_negated))),
        Expr::Compare(name, ComparisonOperator::Equal, exact @ Literal::Exact(_)) if !is_negated => {
            Expr::In(name, vec![exact])
        }
        Expr::Compare(name, ComparisonOperator::NotEqual, exact @ Literal::Exact(_)) if is_negated => {
            Expr::Not(Box::new(Expr::In(name, vec![exact])))
        }
        Expr::Compare(name, sign, literal) => Expr::Compare(name, sign, collated(literal)),
        Expr::In(name, list) if is_negated => Expr::In(name, list.into_iter().map(collated).collect()),
        Expr::In(..) | Expr::IsNull(_) => expr,
    }
}

/// Returns `None` if the value does not fit the column.
fn claim_value(column: &Column, value: &Value) -> Option<Literal> {
    let literal = match value {
        // A user could otherwise choose a name that is another spelling of somebody's id, such as `042` or `0x616E6E`.
        Value::String(text) if takes_numbers(column) => Literal::Number(
            text.parse::<i128>().ok().map(|number| number.to_string()).filter(|own| own == text)?,
        ),
        Value::String(text)
            if BytesForm::of(column) == BytesForm::Binary(0) && column.collation == BINARY =>
        {
            Literal::Text(format!("0x{}", hex::encode(text)))
        }
        Value::String(text) if matches!(BytesForm::of(column), BytesForm::Binary(1..)) => {
            let digits = text.strip_prefix("0x").filter(|digits| hex::decode(digits).is_ok())?;
            Literal::Text(format!("0x{digits}"))
        }
        Value::String(text) => identifying(column, text.clone()),
        Value::Number(number) => Literal::number(&number.to_string())?,
        Value::Bool(flag) => Literal::Number(u8::from(*flag).to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => return None,
    };
    comparand_of(column, &literal).map(|_| literal)
}

fn wrong_claim(path: &[String]) -> GatewayError {
    GatewayError::Forbidden(format!("the token's claim {} is missing or has the wrong type", path.join(".")))
}

fn require_few(count: usize) -> Result<(), GatewayError> {
    if count > MEMBER_VALUES_MAX { Err(too_many_values()) } else { Ok(()) }
}

pub(super) fn too_many_values() -> GatewayError {
    GatewayError::Forbidden(format!(
        "a list in the table's rule has more than {MEMBER_VALUES_MAX} values for this user"
    ))
}

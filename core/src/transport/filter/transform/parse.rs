//! Parses the `where` condition of a transform, which is a small subset of SQL.
//!
//! ```text
//! any   = all { OR all }
//! all   = not { AND not }
//! not   = NOT not | '(' any ')' | test
//! test  = column IS [NOT] NULL | column [NOT] IN '(' literal {, literal} ')'
//!       | column sign literal | literal sign column
//! sign  = '=' | '<>' | '!=' | '<' | '<=' | '>' | '>='
//! literal = number | 'text' | NULL
//! ```
//!
//! As in the server, `NOT` has a lower precedence than a comparison and a higher one than `AND`. Text is in
//! single quotes, and a quote in it is doubled. A backslash is refused, because its meaning depends on
//! `sql_mode`.
//!
//! The sync gateway's dialect adds names in double quotes, `TRUE`, `FALSE`, variables in place of literals, and
//! two more forms of `IN`:
//!
//! ```text
//! variable = '$' name {'.' name}
//! test     = column [NOT] IN variable
//!          | column [NOT] IN '(' SELECT column FROM name '.' name WHERE any ')'
//! ```

pub use super::tokens::{ComparisonOperator, ConditionDialect, Literal, ParseError};
use super::tokens::{ConditionToken, tokens};
use crate::common::tables::TableName;

/// Longest predicate in bytes.
const TEXT_BYTES_MAX: usize = 4096;
/// Deepest nesting of parentheses and NOT.
const DEPTH_MAX: usize = 50;

/// A predicate, not yet tied to a table. `V` is what its columns are compared with.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Expr<V = Literal> {
    All(Vec<Expr<V>>),
    Any(Vec<Expr<V>>),
    Not(Box<Expr<V>>),
    IsNull(String),
    Compare(String, ComparisonOperator, V),
    In(String, Vec<V>),
}

/// What a column is compared with in the gateway's dialect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operand {
    Literal(Literal),
    /// A variable with one value.
    Variable(Vec<String>),
    /// A variable that is the whole list of an `IN`.
    List(Vec<String>),
    Subquery(Box<Subquery>),
}

/// `SELECT column FROM table WHERE condition`. The condition has no further subquery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subquery {
    pub table: TableName,
    pub column: String,
    pub condition: Expr<Operand>,
    /// An odd number of `NOT`s apply to it, so its rows take access away.
    pub is_negated: bool,
}

impl Expr {
    /// Reads a transform's predicate.
    ///
    /// # Errors
    /// What is not understood, and where.
    pub fn parse(text: &str) -> Result<Expr, ParseError> {
        parse(text, ConditionDialect::Transform)?.substitute(&mut |_, operand| match operand {
            Operand::Literal(literal) => Ok(vec![literal.clone()]),
            _ => Err(ParseError { at: 1, cause: "a transform has no variables or subqueries".to_owned() }),
        })
    }
}

/// Reads a predicate.
///
/// # Errors
/// What is not understood, and where.
pub fn parse(text: &str, dialect: ConditionDialect) -> Result<Expr<Operand>, ParseError> {
    if text.len() > TEXT_BYTES_MAX {
        let cause = format!("it is longer than {TEXT_BYTES_MAX} bytes");
        return Err(ParseError { at: 1, cause });
    }
    let (tokens, end) = (tokens(text, dialect)?, text.chars().count() + 1);
    let allows_subquery = dialect == ConditionDialect::Gateway;
    let mut parser = Parser { tokens, next: 0, end, depth: 0, allows_subquery, is_negated: false };
    let expr = parser.any()?;
    match parser.peek() {
        None => Ok(expr),
        Some(token) => Err(parser.wrong(&format!("unexpected {}", token.shown()))),
    }
}

impl<V> Expr<V> {
    /// Replaces each value, from left to right, with those that `replace` returns for it and its column. Outside of
    /// `IN`, it must return exactly one.
    ///
    /// # Errors
    /// The first error of `replace`.
    pub fn substitute<W, E>(
        &self,
        replace: &mut impl FnMut(&str, &V) -> Result<Vec<W>, E>,
    ) -> Result<Expr<W>, E> {
        Ok(match self {
            Expr::All(list) => {
                Expr::All(list.iter().map(|one| one.substitute(replace)).collect::<Result<_, E>>()?)
            }
            Expr::Any(list) => {
                Expr::Any(list.iter().map(|one| one.substitute(replace)).collect::<Result<_, E>>()?)
            }
            Expr::Not(inner) => Expr::Not(Box::new(inner.substitute(replace)?)),
            Expr::IsNull(column) => Expr::IsNull(column.clone()),
            Expr::Compare(column, sign, value) => {
                let value =
                    replace(column, value)?.pop().expect("only a list is replaced by several values or none");
                Expr::Compare(column.clone(), *sign, value)
            }
            Expr::In(column, list) => {
                let mut values = Vec::with_capacity(list.len());
                for value in list {
                    values.extend(replace(column, value)?);
                }
                Expr::In(column.clone(), values)
            }
        })
    }

    /// Calls `f` with every value, from left to right.
    pub fn for_each_value<'a>(&'a self, f: &mut dyn FnMut(&'a V)) {
        match self {
            Expr::All(list) | Expr::Any(list) => list.iter().for_each(|one| one.for_each_value(f)),
            Expr::Not(inner) => inner.for_each_value(f),
            Expr::IsNull(_) => {}
            Expr::Compare(_, _, value) => f(value),
            Expr::In(_, list) => list.iter().for_each(f),
        }
    }

    /// Calls `f` with the name of every column, as written.
    pub fn for_each_column(&self, f: &mut impl FnMut(&str)) {
        match self {
            Expr::All(list) | Expr::Any(list) => list.iter().for_each(|one| one.for_each_column(f)),
            Expr::Not(inner) => inner.for_each_column(f),
            Expr::IsNull(column) | Expr::Compare(column, ..) | Expr::In(column, _) => f(column),
        }
    }
}

struct Parser {
    tokens: Vec<(usize, ConditionToken)>,
    next: usize,
    /// The position after the last character.
    end: usize,
    depth: usize,
    allows_subquery: bool,
    is_negated: bool,
}

impl Parser {
    fn peek(&self) -> Option<&ConditionToken> {
        self.tokens.get(self.next).map(|(_, token)| token)
    }

    fn wrong(&self, cause: &str) -> ParseError {
        let at = self.tokens.get(self.next).map_or(self.end, |(at, _)| *at);
        ParseError { at, cause: cause.to_owned() }
    }

    fn take_word(&mut self, keyword: &str) -> bool {
        let found = self.peek().is_some_and(|token| token.is_word(keyword));
        self.next += usize::from(found);
        found
    }

    fn expect(&mut self, token: &ConditionToken) -> Result<(), ParseError> {
        if self.peek() != Some(token) {
            return Err(self.wrong(&format!("{} is missing", token.shown())));
        }
        self.next += 1;
        Ok(())
    }

    fn any(&mut self) -> Result<Expr<Operand>, ParseError> {
        let mut list = vec![self.all()?];
        while self.take_word("OR") {
            list.push(self.all()?);
        }
        Ok(if list.len() == 1 { list.remove(0) } else { Expr::Any(list) })
    }

    fn all(&mut self) -> Result<Expr<Operand>, ParseError> {
        let mut list = vec![self.not()?];
        while self.take_word("AND") {
            list.push(self.not()?);
        }
        Ok(if list.len() == 1 { list.remove(0) } else { Expr::All(list) })
    }

    fn not(&mut self) -> Result<Expr<Operand>, ParseError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.wrong(&format!("it is nested more than {DEPTH_MAX} levels deep")));
        }
        let expr = if self.take_word("NOT") {
            self.is_negated ^= true;
            let inner = self.not()?;
            self.is_negated ^= true;
            Expr::Not(Box::new(inner))
        } else if self.peek() == Some(&ConditionToken::Open) {
            self.next += 1;
            let inner = self.any()?;
            self.expect(&ConditionToken::Close)?;
            inner
        } else {
            self.test()?
        };
        self.depth -= 1;
        Ok(expr)
    }

    fn test(&mut self) -> Result<Expr<Operand>, ParseError> {
        if matches!(self.peek(), Some(ConditionToken::Literal(_) | ConditionToken::Variable(_))) {
            let literal = self.literal()?;
            let sign = self.sign()?;
            return Ok(Expr::Compare(self.column()?, sign.mirrored(), literal));
        }
        let column = self.column()?;
        if self.take_word("IS") {
            let not = self.take_word("NOT");
            self.expect(&ConditionToken::Literal(Literal::Null))?;
            return Ok(negated(not, Expr::IsNull(column)));
        }
        let not = self.take_word("NOT");
        if self.take_word("IN") {
            return Ok(negated(not, Expr::In(column, self.list(not)?)));
        }
        if not {
            return Err(self.wrong("IN is missing"));
        }
        let sign = self.sign()?;
        let literal = self.literal()?;
        Ok(Expr::Compare(column, sign, literal))
    }

    fn sign(&mut self) -> Result<ComparisonOperator, ParseError> {
        let Some(&ConditionToken::Sign(sign)) = self.peek() else {
            return Err(self.wrong("a comparison (=, <>, <, <=, >, >=), IN or IS is missing"));
        };
        self.next += 1;
        Ok(sign)
    }

    fn column(&mut self) -> Result<String, ParseError> {
        const RESERVED: [&str; 11] =
            ["AND", "OR", "NOT", "IN", "IS", "TRUE", "FALSE", "LIKE", "BETWEEN", "XOR", "EXISTS"];
        let name = match self.peek() {
            Some(ConditionToken::Name(name)) => name.clone(),
            Some(token @ ConditionToken::Word(word)) if !RESERVED.iter().any(|word| token.is_word(word)) => {
                word.clone()
            }
            _ => return Err(self.wrong("a column name is missing")),
        };
        self.next += 1;
        Ok(name)
    }

    fn literal(&mut self) -> Result<Operand, ParseError> {
        let operand = match self.peek() {
            Some(ConditionToken::Literal(literal)) => Operand::Literal(literal.clone()),
            Some(ConditionToken::Variable(path)) => Operand::Variable(path.clone()),
            _ => return Err(self.wrong("a number, a string in single quotes or NULL is missing")),
        };
        self.next += 1;
        Ok(operand)
    }

    fn expect_word(&mut self, keyword: &str) -> Result<(), ParseError> {
        if self.take_word(keyword) { Ok(()) } else { Err(self.wrong(&format!("{keyword} is missing"))) }
    }

    /// Reads what follows `SELECT`, including the closing parenthesis.
    fn subquery(&mut self, is_negated: bool) -> Result<Subquery, ParseError> {
        let column = self.column()?;
        self.expect_word("FROM")?;
        let schema = self.column()?;
        self.expect(&ConditionToken::Dot).map_err(|_| self.wrong("write the table as schema.table"))?;
        let table = TableName::new(schema, self.column()?);
        self.expect_word("WHERE")?;
        self.allows_subquery = false;
        let condition = self.any()?;
        self.allows_subquery = true;
        self.expect(&ConditionToken::Close)?;
        Ok(Subquery { table, column, condition, is_negated })
    }

    fn list(&mut self, not: bool) -> Result<Vec<Operand>, ParseError> {
        if let Some(ConditionToken::Variable(path)) = self.peek().cloned() {
            self.next += 1;
            return Ok(vec![Operand::List(path)]);
        }
        self.expect(&ConditionToken::Open)?;
        if self.allows_subquery && self.take_word("SELECT") {
            return Ok(vec![Operand::Subquery(Box::new(self.subquery(self.is_negated != not)?))]);
        }
        let mut list = vec![self.literal()?];
        while self.peek() == Some(&ConditionToken::Comma) {
            self.next += 1;
            list.push(self.literal()?);
        }
        self.expect(&ConditionToken::Close)?;
        Ok(list)
    }
}

fn negated(not: bool, expr: Expr<Operand>) -> Expr<Operand> {
    if not { Expr::Not(Box::new(expr)) } else { expr }
}

#[cfg(test)]
#[path = "parse_tests.rs"]
mod tests;

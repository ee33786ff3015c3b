//! Runs queries and converts their rows to Rust types, without panicking.
//!
//! The driver's own conversion panics on an unexpected value, such as a NULL, a word where an earlier server
//! version returned a number, or a name that is not UTF-8. The [`CheckedQuery`] trait returns an error instead. All of
//! Weft's queries use it.

use mysql_async::prelude::{FromValue, Queryable};
use mysql_async::{BinaryProtocol, Conn, Error, Params, QueryResult, Row, TextProtocol, Value};

/// The maximum number of characters of a query, and of a value, that an error message quotes.
const QUERY_CHARS: usize = 300;
const VALUE_CHARS: usize = 60;

/// The server returned a result that Weft does not expect. The session is still usable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the server returned {answer}, which this release of Weft does not expect; the query was: {query_text}"
)]
pub struct UnexpectedResult {
    /// Describes the column and its value, or the number of columns.
    answer: String,
    query_text: String,
}

impl UnexpectedResult {
    pub(crate) fn new(answer: String, query_text: &str) -> UnexpectedResult {
        UnexpectedResult { answer, query_text: query_text.chars().take(QUERY_CHARS).collect() }
    }
}

/// A type to which a result row can be converted.
pub trait FromResultRow: Sized + Send + 'static {
    /// # Errors
    /// Describes what the row contains instead of the expected values.
    fn read(row: Row) -> Result<Self, String>;
}

impl FromResultRow for Row {
    fn read(row: Row) -> Result<Row, String> {
        Ok(row)
    }
}

/// A row of strings and integers, all as text. `None` is NULL.
pub type TextRow = Vec<Option<String>>;

impl FromResultRow for TextRow {
    fn read(row: Row) -> Result<TextRow, String> {
        let text = |at| match row.as_ref(at) {
            Some(Value::Int(number)) => Ok(Some(number.to_string())),
            Some(Value::UInt(number)) => Ok(Some(number.to_string())),
            _ => value(&row, at),
        };
        (0..row.len()).map(text).collect()
    }
}

/// Converts the value of the column at index `at`.
fn value<T: FromValue>(row: &Row, at: usize) -> Result<T, String> {
    let found = row.as_ref(at).cloned().unwrap_or(Value::NULL);
    T::from_value_opt(found.clone()).map_err(|_| {
        let name = row.columns_ref().get(at).map(|column| column.name_str().into_owned());
        let text = match found {
            Value::Bytes(bytes) => format!("'{}'", String::from_utf8_lossy(&bytes).escape_debug()),
            other => other.as_sql(true),
        };
        let text: String = text.chars().take(VALUE_CHARS).collect();
        format!("{text} in column {}", name.unwrap_or_default())
    })
}

/// Checks that the row has the expected number of columns.
fn wide(row: &Row, columns: usize) -> Result<(), String> {
    if row.len() == columns { Ok(()) } else { Err(format!("{} columns instead of {columns}", row.len())) }
}

macro_rules! one_column {
    ($($kind:ty),*) => {
        $(impl FromResultRow for $kind {
            fn read(row: Row) -> Result<Self, String> {
                wide(&row, 1)?;
                value(&row, 0)
            }
        })*
    };
}

one_column!(u8, u32, u64, usize, i64, String, Vec<u8>);
one_column!(Option<u8>, Option<u32>, Option<u64>, Option<i64>, Option<String>, Option<Vec<u8>>);

macro_rules! columns {
    ($count:literal: $($kind:ident $at:literal),*) => {
        impl<$($kind: FromValue + Send + 'static),*> FromResultRow for ($($kind,)*) {
            fn read(row: Row) -> Result<Self, String> {
                wide(&row, $count)?;
                Ok(($(value::<$kind>(&row, $at)?,)*))
            }
        }
    };
}

columns!(1: A 0);
columns!(2: A 0, B 1);
columns!(3: A 0, B 1, C 2);
columns!(4: A 0, B 1, C 2, D 3);
columns!(5: A 0, B 1, C 2, D 3, E 4);
columns!(6: A 0, B 1, C 2, D 3, E 4, F 5);
columns!(7: A 0, B 1, C 2, D 3, E 4, F 5, G 6);
columns!(8: A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7);

fn read<T: FromResultRow>(rows: impl IntoIterator<Item = Row>, query_text: &str) -> Result<Vec<T>, Error> {
    let read = |row| {
        T::read(row).map_err(|answer| Error::Other(Box::new(UnexpectedResult::new(answer, query_text))))
    };
    rows.into_iter().map(read).collect()
}

fn first<T: FromResultRow>(row: Option<Row>, query_text: &str) -> Result<Option<T>, Error> {
    Ok(read(row, query_text)?.pop())
}

/// Runs queries like the driver's `Queryable`, but returns [`UnexpectedResult`] instead of panicking on an
/// unexpected result.
pub trait CheckedQuery {
    /// Checks that the server responds.
    fn ping(&mut self) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns all rows of the first result set.
    fn query<T: FromResultRow, Q: StatementText>(
        &mut self,
        query_text: Q,
    ) -> impl Future<Output = Result<Vec<T>, Error>> + Send;

    /// Returns the first row of the first result set.
    fn query_first<T: FromResultRow, Q: StatementText>(
        &mut self,
        query_text: Q,
    ) -> impl Future<Output = Result<Option<T>, Error>> + Send;

    /// Runs statements separated by semicolons in one round trip. For each statement, appends the number of
    /// rows that it found or changed, and the rows that it returned. If a statement fails, the results of the
    /// earlier ones are still appended.
    fn query_all(
        &mut self,
        statements: &str,
        results: &mut Vec<(u64, Vec<Row>)>,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Runs statements and discards their results.
    fn query_drop<Q: StatementText>(
        &mut self,
        statements: Q,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns all rows of a prepared statement.
    fn exec<T: FromResultRow, Q: StatementText, P: Values>(
        &mut self,
        query_text: Q,
        values: P,
    ) -> impl Future<Output = Result<Vec<T>, Error>> + Send;

    /// Returns the first row of a prepared statement.
    fn exec_first<T: FromResultRow, Q: StatementText, P: Values>(
        &mut self,
        query_text: Q,
        values: P,
    ) -> impl Future<Output = Result<Option<T>, Error>> + Send;

    /// Runs a prepared statement and discards its result.
    fn exec_drop<Q: StatementText, P: Values>(
        &mut self,
        statement: Q,
        values: P,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Streams a result set that may not fit into memory.
pub(crate) async fn row_by_row(
    conn: &mut Conn,
    query_text: String,
) -> Result<QueryResult<'_, 'static, TextProtocol>, Error> {
    conn.query_iter(query_text).await
}

/// Like [`row_by_row`], for a prepared statement.
pub(crate) async fn prepared_row_by_row(
    conn: &mut Conn,
    query_text: String,
    values: Vec<Value>,
) -> Result<QueryResult<'_, 'static, BinaryProtocol>, Error> {
    conn.exec_iter(query_text, Params::from(values)).await
}

/// A statement as text.
pub trait StatementText: AsRef<str> + Send {}
impl<Q: AsRef<str> + Send> StatementText for Q {}

/// The values of a prepared statement's parameters.
pub trait Values: Into<Params> + Send {}
impl<P: Into<Params> + Send> Values for P {}

impl CheckedQuery for Conn {
    async fn ping(&mut self) -> Result<(), Error> {
        Queryable::ping(self).await
    }

    async fn query<T: FromResultRow, Q: StatementText>(&mut self, query_text: Q) -> Result<Vec<T>, Error> {
        let query_text = query_text.as_ref();
        read(Queryable::query(self, query_text).await?, query_text)
    }

    async fn query_first<T: FromResultRow, Q: StatementText>(
        &mut self,
        query_text: Q,
    ) -> Result<Option<T>, Error> {
        let query_text = query_text.as_ref();
        first(Queryable::query_first(self, query_text).await?, query_text)
    }

    async fn query_all(&mut self, statements: &str, results: &mut Vec<(u64, Vec<Row>)>) -> Result<(), Error> {
        let mut result = self.query_iter(statements).await?;
        // `columns` returns `Some` until the last result is consumed, even for a result without columns.
        while result.columns().is_some() {
            let found = result.affected_rows();
            results.push((found, result.collect::<Row>().await?));
        }
        // An error in a later statement also ends the loop. It must be read now, or the next command would
        // receive it.
        result.drop_result().await
    }

    async fn query_drop<Q: StatementText>(&mut self, statements: Q) -> Result<(), Error> {
        Queryable::query_drop(self, statements.as_ref()).await
    }

    async fn exec<T: FromResultRow, Q: StatementText, P: Values>(
        &mut self,
        query_text: Q,
        values: P,
    ) -> Result<Vec<T>, Error> {
        let query_text = query_text.as_ref();
        read(Queryable::exec(self, query_text, values).await?, query_text)
    }

    async fn exec_first<T: FromResultRow, Q: StatementText, P: Values>(
        &mut self,
        query_text: Q,
        values: P,
    ) -> Result<Option<T>, Error> {
        let query_text = query_text.as_ref();
        first(Queryable::exec_first(self, query_text, values).await?, query_text)
    }

    async fn exec_drop<Q: StatementText, P: Values>(&mut self, statement: Q, values: P) -> Result<(), Error> {
        Queryable::exec_drop(self, statement.as_ref(), values).await
    }
}

#[cfg(test)]
mod tests {
    use mysql_async::Column;
    use mysql_common::constants::ColumnType;
    use mysql_common::row::new_row;

    use super::*;

    fn row(values: &[(&str, Value)]) -> Row {
        let column = |(name, _): &(&str, Value)| {
            Column::new(ColumnType::MYSQL_TYPE_VAR_STRING).with_name(name.as_bytes())
        };
        let columns: Vec<Column> = values.iter().map(column).collect();
        new_row(values.iter().map(|(_, value)| value.clone()).collect(), columns.into())
    }

    fn told<T: FromResultRow + std::fmt::Debug>(row: Row) -> String {
        read::<T>([row], "SELECT a, b").expect_err("it does not fit").to_string()
    }

    #[test]
    fn an_answer_that_is_not_as_expected_names_its_column_and_the_question() {
        let key = || row(&[("INDEX_NAME", Value::from("u")), ("COLUMN_NAME", Value::NULL)]);
        let text = told::<(String, String)>(key());
        assert!(text.contains("NULL in column COLUMN_NAME") && text.contains("SELECT a, b"), "{text}");
        let read: (String, Option<String>) = super::read([key()], "").expect("it may be NULL").remove(0);
        assert_eq!(read, ("u".to_owned(), None));
    }

    #[test]
    fn words_for_numbers_bytes_for_text_and_other_columns_are_told_and_never_panic() {
        let word = || row(&[("@@read_only", Value::from("NO_LOCK\n"))]);
        assert!(told::<u8>(word()).contains("'NO_LOCK\\n' in column @@read_only"), "{}", told::<u8>(word()));
        let bytes = || row(&[("c", Value::Bytes(vec![0xe9; 999]))]);
        assert!(told::<String>(bytes()).len() < 400);
        assert!(told::<(u8, u8)>(word()).contains("1 columns instead of 2"));
        assert!(told::<(u8,)>(row(&[("c", Value::Int(1024))])).contains("1024 in column c"));
    }
}

//! Runs a comparison's queries at one instance, either over a direct connection or through a node that can
//! reach it.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use mysql_async::{Column, Params, Row, Value};
use mysql_common::constants::ColumnType;
use mysql_common::row::new_row;
use serde::{Deserialize, Serialize};

use weft_mysql::checked_query::{CheckedQuery, FromResultRow};
use weft_mysql::conn::Conn;
use weft_mysql::connect::{ConnectError, Endpoint, SessionRole, connect};
use weft_mysql::dialect::{Dialect, VERSION};
use weft_mysql::grants::SHOW_GRANTS;

/// Where the statements of a side are run.
#[derive(Clone)]
pub enum SideServer {
    /// This process connects to the server directly.
    Here(Endpoint),
    /// Another process runs the statements on this one's behalf.
    Elsewhere(Arc<dyn Elsewhere>),
}

impl fmt::Debug for SideServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SideServer::Here(endpoint) => endpoint.fmt(f),
            SideServer::Elsewhere(_) => f.write_str("Elsewhere"),
        }
    }
}

/// Runs statements at a server that this process cannot reach.
pub trait Elsewhere: Send + Sync {
    /// # Errors
    /// A one-line description of the failure.
    fn run(&self, statement: ReadStatement) -> BoxFuture<'_, Result<TextRows, String>>;
}

/// One read-only statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadStatement {
    pub sql: String,
    /// The values of the statement's parameters.
    pub values: Vec<String>,
}

/// Rows as texts; None: NULL.
pub type TextRows = Vec<Vec<Option<String>>>;

/// Why a session could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("{0}")]
    Elsewhere(String),
}

pub(super) enum CompareSession {
    Here(Box<Conn>),
    Elsewhere(Arc<dyn Elsewhere>),
}

impl CompareSession {
    pub(super) async fn open(place: &SideServer) -> Result<(CompareSession, Dialect), OpenError> {
        match place {
            SideServer::Here(endpoint) => {
                let conn = connect(endpoint, SessionRole::Compare).await?;
                let dialect = conn.dialect();
                Ok((CompareSession::Here(Box::new(conn)), dialect))
            }
            SideServer::Elsewhere(other) => {
                let mut session = CompareSession::Elsewhere(other.clone());
                let version = session.rows::<String>(VERSION.to_owned(), &[]).await;
                let version = version.map_err(OpenError::Elsewhere)?;
                let dialect = Dialect::from(version.first().map_or("", String::as_str));
                Ok((session, dialect))
            }
        }
    }

    /// # Errors
    /// The error of the server, or of the node that relays the query.
    pub(super) async fn rows<T: FromResultRow>(
        &mut self,
        sql: String,
        values: &[&str],
    ) -> Result<Vec<T>, String> {
        match self {
            CompareSession::Here(conn) if values.is_empty() => {
                conn.query(sql).await.map_err(|error| error.to_string())
            }
            CompareSession::Here(conn) => {
                let values = values.iter().map(Value::from).collect();
                conn.exec(sql, Params::Positional(values)).await.map_err(|error| error.to_string())
            }
            CompareSession::Elsewhere(other) => {
                let values = values.iter().map(|value| (*value).to_owned()).collect();
                let rows = other.run(ReadStatement { sql, values }).await?;
                rows.into_iter().map(from_texts).collect()
            }
        }
    }
}

/// Whether a query finds any row.
///
/// # Errors
/// Why there is no answer.
pub async fn finds_row(place: &SideServer, sql: String) -> Result<bool, String> {
    let (mut session, _) = CompareSession::open(place).await.map_err(|error| error.to_string())?;
    Ok(!session.rows::<u64>(sql, &[]).await?.is_empty())
}

fn from_texts<T: FromResultRow>(texts: Vec<Option<String>>) -> Result<T, String> {
    let columns: Vec<Column> = texts.iter().map(|_| Column::new(ColumnType::MYSQL_TYPE_VAR_STRING)).collect();
    let values =
        texts.into_iter().map(|text| text.map_or(Value::NULL, |text| Value::Bytes(text.into_bytes())));
    T::read(new_row(values.collect(), columns.into()))
        .map_err(|found| format!("the query result unexpectedly contains {found}"))
}

/// Runs queries on behalf of a process that cannot reach the server.
pub struct Reader(Conn);

impl Reader {
    /// # Errors
    /// The server is not reached, or refuses Weft's account.
    pub async fn open(endpoint: &Endpoint) -> Result<Reader, String> {
        let mut conn = connect(endpoint, SessionRole::Compare).await.map_err(|error| error.to_string())?;
        let done = conn.query_drop("SET SESSION TRANSACTION READ ONLY").await;
        done.map_err(|error| error.to_string())?;
        Ok(Reader(conn))
    }

    /// Runs a read-only statement. Nodes may read each other's tables, because any of them can change what is
    /// replicated anyway. They cannot write through this method, because a prepared statement is a single
    /// one, and it must be a query.
    ///
    /// # Errors
    /// The statement fails, or is not a query.
    pub async fn run(&mut self, statement: &ReadStatement) -> Result<TextRows, String> {
        if statement.sql == SHOW_GRANTS {
            let lines: Vec<String> = self.0.query(SHOW_GRANTS).await.map_err(|error| error.to_string())?;
            // MariaDB appends the hash of the account's password.
            let row = |line: &String| vec![line.split(" IDENTIFIED ").next().map(str::to_owned)];
            return Ok(lines.iter().map(row).collect());
        }
        if !["SELECT ", "WITH ", "SHOW INDEX FROM "].iter().any(|word| statement.sql.starts_with(word)) {
            return Err("a node runs only SELECT statements for other nodes".to_owned());
        }
        let values = statement.values.iter().map(Value::from).collect::<Vec<_>>();
        let values = if values.is_empty() { Params::Empty } else { Params::Positional(values) };
        let rows: Vec<Row> = self.0.exec(&*statement.sql, values).await.map_err(|error| error.to_string())?;
        rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect()
    }
}

fn text(value: Value) -> Result<Option<String>, String> {
    Ok(Some(match value {
        Value::NULL => return Ok(None),
        Value::Bytes(bytes) => String::from_utf8(bytes)
            .map_err(|_| "the query result contains a value that is not valid UTF-8".to_owned())?,
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        Value::Date(..) | Value::Time(..) => {
            return Err("the query result contains a date or time that was not converted to text".to_owned());
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_another_node_are_read_like_those_of_a_server() {
        let texts = |texts: &[Option<&str>]| texts.iter().map(|text| text.map(str::to_owned)).collect();
        let row: (u64, bool, Option<String>) =
            from_texts(texts(&[Some("18446744073709551615"), Some("1"), None])).expect("it fits");
        assert_eq!(row, (u64::MAX, true, None));
        assert!(from_texts::<(u64,)>(texts(&[Some("x")])).is_err());
        assert!(from_texts::<(u64, u64)>(texts(&[Some("1")])).is_err());
    }
}

//! Runs the statements of a differential test case at one site, and records those that took effect, so that
//! they can be repeated on tables that are not replicated.

use std::time::Duration;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use super::{CaseCounts, must};
use crate::differential::case::XA_START;

pub(super) const DUPLICATE_ENTRY: u16 = 1062;
const DEADLOCK: u16 = 1213;

/// The statements of a case that took effect at a side, in their order.
#[derive(Debug, Default)]
pub(super) struct Journal(Vec<String>);

impl Journal {
    /// A table was made or altered.
    pub(super) fn note(&mut self, sql: String) {
        self.0.push(sql);
    }

    /// Runs the transactions, with a pause before each. The server may reject some of them.
    pub(super) async fn write(
        &mut self,
        conn: &mut Conn,
        transactions: Vec<Vec<String>>,
        pause: Duration,
    ) -> CaseCounts {
        let mut ran = CaseCounts::default();
        for transaction in transactions {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let (began, is_xa) = (self.0.len(), transaction.first().is_some_and(|sql| sql == XA_START));
            for sql in transaction {
                ran.statements += 1;
                match conn.query_drop(&sql).await {
                    Ok(()) => self.0.push(sql),
                    Err(mysql_async::Error::Server(error)) => {
                        ran.refused += 1;
                        if error.code == DEADLOCK && is_xa {
                            // MySQL wants it, and both answer that it is rolled back already.
                            let _ = conn.query_drop("XA END 'x'").await;
                            must(conn, "XA ROLLBACK 'x'").await;
                            self.0.truncate(began);
                            break;
                        } else if error.code == DEADLOCK {
                            self.0.push("ROLLBACK".to_owned());
                        }
                    }
                    Err(error) => panic!("{sql}: {error}"),
                }
            }
        }
        ran
    }

    /// Runs them again, in the schema that the connection uses now.
    pub(super) async fn repeat(&self, conn: &mut Conn) {
        for sql in &self.0 {
            match conn.query_drop(sql).await {
                // It took effect only as a row was missing: the comparison shows more than this error.
                Err(mysql_async::Error::Server(error)) if error.code == DUPLICATE_ENTRY => {}
                done => done.unwrap_or_else(|error| panic!("{sql}: {error}")),
            }
        }
    }
}

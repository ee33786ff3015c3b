//! A test oracle that rebuilds a table from a feed's lines, and checks that each change starts from the row
//! that the previous one left.

use std::collections::BTreeMap;

use cluster_tests::servers::Server;
use serde_json::Value;

/// Of sysbench's table.
pub const ROWS: &str = "SELECT id, k, c, pad FROM shop.sbtest1 ORDER BY id";

#[derive(Debug, Default)]
pub struct Mirror {
    rows: BTreeMap<u64, Value>,
    /// Inserts and updates.
    pub writes: u64,
}

impl Mirror {
    /// While existing rows are still `copying`, a row may be unknown, or known already.
    pub fn apply(&mut self, line: &Value, copying: bool) {
        let Some(id) = line["key"]["id"].as_u64() else { return };
        let found = match &line["after"] {
            Value::Null => self.rows.remove(&id),
            after => self.rows.insert(id, after.clone()),
        };
        self.writes += u64::from(line["op"] == "c" || line["op"] == "u");
        let found = found.unwrap_or_default();
        let is_of_copy = line["op"] == "r" && found == line["after"] || copying && found.is_null();
        assert!(found == line["before"] || is_of_copy, "missed or repeated: {line} finds {found}");
    }

    /// As the server prints [`ROWS`].
    pub fn text(&self) -> Vec<String> {
        self.rows.values().map(row_text).collect()
    }

    pub async fn equals(&self, server: &Server) -> Result<(), String> {
        same(&self.text(), server).await
    }
}

pub fn row_text(row: &Value) -> String {
    let text = |column: &str| row[column].as_str().unwrap_or_default().to_owned();
    format!("{}|{}|{}|{}", row["id"], row["k"], text("c"), text("pad"))
}

pub async fn same(rows: &[String], server: &Server) -> Result<(), String> {
    let table: Vec<(u64, u64, String, String)> = server.query(ROWS).await;
    let table: Vec<String> = table.into_iter().map(|(id, k, c, pad)| format!("{id}|{k}|{c}|{pad}")).collect();
    let first = rows.iter().zip(&table).find(|(got, is)| got != is);
    match rows == table {
        true => Ok(()),
        false => Err(format!("{} rows of {}, and {first:?}", rows.len(), table.len())),
    }
}
